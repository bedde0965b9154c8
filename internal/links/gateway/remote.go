package gateway

import (
	"errors"
	"net"
	"net/url"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/links/cluster"
	"weir/internal/links/textlink"
)

// remote is another cluster.
type remote struct {
	name       string
	configured *config.GatewayRemote // nil if the cluster was learned from other clusters
	tls        *tlsconf.Endpoint
	wake       chan struct{}       // capacity 1; signals a reason to dial at once
	complaints textlink.Complaints // used by the dialling goroutine
	// unlisted means that a server of the cluster has refused the last attempt, because it has not
	// heard of this server yet. It is used by the dialling goroutine.
	unlisted bool

	// Guarded by Gateways.mu:
	// greeted has the address that answered last, and those in its INFO. They are known before a
	// login, so two clusters that each know one address of the other can admit all its servers.
	greeted []string
	learned []string           // addresses that the cluster itself has sent
	nodes   []cluster.PeerInfo // known only for a Weir cluster
	out     *outbound          // nil while there is none
}

func newRemote(name string, configured *config.GatewayRemote, tls *tlsconf.Endpoint) *remote {
	return &remote{name: name, configured: configured, tls: tls, wake: make(chan struct{}, 1)}
}

// Pauses between attempts to reach a cluster.
const (
	retryPause    = time.Second
	longestPause  = 30 * time.Second
	learnedJitter = 100 * time.Millisecond
)

// keepConnected keeps an outbound connection to a cluster open, until the server shuts down or the
// cluster is forgotten.
func (g *Gateways) keepConnected(r *remote) {
	pause := retryPause
	for failures := 0; ; {
		begun, wait := g.cfg.Clock.Now(), g.jitter()
		connected := g.connectAny(r)
		if connected {
			failures, pause = 0, retryPause
		}
		if connected && g.cfg.Clock.Now().Sub(begun) > retryPause {
			wait = 0 // another server of the cluster may be reachable
		} else {
			failures++
			if g.giveUp(r, failures) {
				if g.cfg.NodesChanged != nil && g.ctx.Err() == nil {
					g.cfg.NodesChanged()
				}
				return
			}
			wait += pause
			if g.cfg.Settings.ConnectBackoff {
				pause = min(2*pause, longestPause)
			}
		}
		due, timer := base.Due(g.cfg.Clock, wait)
		select {
		case <-due:
		case <-r.wake:
		case <-g.ctx.Done():
			timer.Stop()
			return
		}
		timer.Stop()
	}
}

// connectAny dials the addresses of a cluster in random order until one answers, and returns when
// that connection has ended. It returns false if none answers.
func (g *Gateways) connectAny(r *remote) bool {
	r.unlisted = false
	for _, a := range g.addressesOf(r) {
		if g.ctx.Err() != nil {
			return false
		}
		out, err := g.dial(r, &a)
		if err != nil {
			r.unlisted = r.unlisted || errors.Is(err, unlisted)
			if !r.complaints.New(a.host, err) {
				continue
			}
			g.cfg.Log.Errorf("Error connecting to %s gateway %q at %s: %v", r.kind(), r.name, a.host, tlsconf.Blame(err, r.tls.Server(), nil))
			continue
		}
		r.complaints.Reached()
		g.runOutbound(out)
		return true
	}
	return false
}

// giveUp forgets a learned cluster that does not answer, unless that cluster has an inbound
// connection. It reports whether to stop dialling.
func (g *Gateways) giveUp(r *remote, failures int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	answers := r.unlisted || g.hasInboundLocked(r.name)
	if r.configured != nil || failures <= g.cfg.Settings.ConnectRetries || answers {
		return g.ctx.Err() != nil
	}
	delete(g.remotes, r.name)
	g.cfg.Log.Noticef("Gateway %q removed: it does not answer", r.name)
	return true
}

func (r *remote) kind() string {
	if r.configured == nil {
		return "implicit"
	}
	return "explicit"
}

// address is where one server of a cluster is dialled.
type address struct {
	host    string // with port
	tlsName string // the name for which the server's certificate must be valid
	user    *url.Userinfo
}

// addressesOf returns the configured and the learned addresses of a cluster in random order.
// Learned addresses get the configured credentials. Learned IP addresses get the configured host
// name as their TLS name.
func (g *Gateways) addressesOf(r *remote) []address {
	var list []address
	var user *url.Userinfo
	name := ""
	if r.configured != nil {
		for _, u := range r.configured.URLs {
			list = append(list, address{u.Host, u.Hostname(), u.User})
			if user == nil {
				user = u.User
			}
			if name == "" && net.ParseIP(u.Hostname()) == nil {
				name = u.Hostname()
			}
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, learned := range r.learned {
		host, _, err := net.SplitHostPort(learned)
		if err != nil || slices.ContainsFunc(list, func(a address) bool { return a.host == learned }) {
			continue
		}
		if name != "" && net.ParseIP(host) != nil {
			host = name
		}
		list = append(list, address{learned, host, user})
	}
	g.random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// Login returns the credentials that are configured for dialling another cluster. If it returns
// nil, the credentials of the gateway's own authorization apply.
func (g *Gateways) Login(cluster string) *url.Userinfo {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r := g.remotes[cluster]; r != nil && r.configured != nil && len(r.configured.URLs) > 0 {
		return r.configured.URLs[0].User
	}
	return nil
}

func (g *Gateways) jitter() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Duration(g.random.Int64N(int64(learnedJitter)))
}
