package cluster

import (
	"errors"
	"net"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
)

// violation begins the refusal of a peer with a wrong password. Peers know it by this text.
const violation = "authorization violation"

// Update changes the configuration while the mesh runs. Only Routes, Advertise, User, Password,
// Authorize, Permissions, MaxBackoff, WriteTimeout, StallTime, Compression, MaxPayload, Tags
// and JetStream can be changed. TLS has its own Update, which must be called first. Links to peers
// that are no longer authorized or pinned are closed.
//
// The nodes of a cluster are changed one after the other, and stay linked meanwhile. A node whose
// password has changed closes the links of peers that logged in with the previous password. Those
// peers cannot log in again until they have the new password too. The node itself dials the nodes
// of its own routes, and uses the previous password if they reject the new password. For other
// nodes see learned.go.
func (m *Mesh) Update(change func(*Config)) {
	m.updateMu.Lock()
	defer m.updateMu.Unlock()
	old := m.present.Load()
	cfg := *old
	change(&cfg)
	if more := largestMessages * (cfg.MaxPayload - old.MaxPayload); more > 0 {
		cfg.MaxPendingData, cfg.MaxPendingRaft = cfg.MaxPendingData+more, cfg.MaxPendingRaft+more
	}
	newLogin := cfg.User != old.User || cfg.Password != old.Password
	if newLogin {
		m.former.Store(&formerLogin{old.User, old.Password, m.cfg.Clock.Now().Add(formerTime)})
	}
	m.present.Store(&cfg)
	m.setRoutes(cfg.Routes)
	m.mu.Lock()
	if newLogin {
		clear(m.silent) // silent peers know only the previous password
	}
	links := m.linksLocked()
	m.mu.Unlock()
	for _, l := range links {
		l.recheck()
	}
	m.mu.Lock()
	m.reviseLearnedLocked()
	m.mu.Unlock()
	m.chooseCompression()
	if newLogin || old.Compression.Mode != cfg.Compression.Mode || !reflect.DeepEqual(old.Tags, cfg.Tags) || old.Advertise != cfg.Advertise || old.JetStream != cfg.JetStream {
		m.Announce()
	}
}

// authorize returns an error if a peer that dialed is not authorized.
func (m *Mesh) authorize(conn net.Conn, user, password string) error {
	if authorize := m.present.Load().Authorize; authorize != nil {
		return authorize(conn, user, password)
	}
	return nil
}

// recheck applies the current configuration to the link, and ends the link if that configuration
// would refuse it.
func (l *link) recheck() {
	l.out.SetMaxPending(int64(l.mesh.present.Load().MaxPendingData))
	if err := l.mesh.checkPinned(l.conn); err != nil {
		l.fail(err)
	}
	if l.kind == linkData {
		l.updatePermissions()
	}
	cfg := l.mesh.present.Load()
	if l.dialed || l.mesh.authorize(l.conn, l.user, l.password) == nil {
		l.admitted.Store(cfg)
	} else {
		l.fail(errors.New(violation))
	}
}

// formerLogin holds the credentials that this node sent before they were changed.
type formerLogin struct {
	user, password string
	until          time.Time
}

// formerTime is how long the nodes of a cluster may take to get a new password.
const formerTime = 10 * time.Minute

// login returns the credentials that this node sends to a target.
func (m *Mesh) login(t *target) (user, password string) {
	if t.user != "" || !t.route {
		return t.user, t.password
	}
	if former := m.former.Load(); t.former && former != nil {
		return former.user, former.password
	}
	cfg := m.present.Load()
	return cfg.User, cfg.Password
}

// triesFormer reports whether a target should be dialed again at once with the previous password.
// Only configured routes are, because a learned address may belong to a server that the new
// password is meant to keep out.
func (m *Mesh) triesFormer(t *target, err error) bool {
	former := m.former.Load()
	var r *refusal
	t.former = !t.former && t.route && t.user == "" && former != nil && m.cfg.Clock.Now().Before(former.until) &&
		errors.As(err, &r) && strings.HasPrefix(r.Reason, violation)
	return t.former
}

// setRoutes dials new routes and drops the routes that are no longer in the list. The nodes of a
// removed route stay linked: a node does not forward messages from one peer to another, so all
// nodes of a cluster must be linked. If such a node goes down, it is not dialed again unless a peer
// reports it.
func (m *Mesh) setRoutes(urls []*url.URL) {
	m.mu.Lock()
	wanted := make([]*route, 0, len(urls))
	var added []*route
	for _, u := range urls {
		r := m.newRoute(u)
		if i := slices.IndexFunc(m.routes, r.equals); i >= 0 {
			r = m.routes[i]
		} else {
			added = append(added, r)
		}
		wanted = append(wanted, r)
	}
	removed := slices.DeleteFunc(slices.Clone(m.routes), func(r *route) bool { return slices.Contains(wanted, r) })
	m.routes = wanted
	started := m.listener != nil && !m.closed
	for _, r := range removed {
		m.dropRouteLocked(r)
	}
	m.mu.Unlock()
	for _, r := range removed {
		m.cfg.Log.Noticef("Removed route %s", r)
	}
	if started {
		for _, r := range added {
			m.resolveLoop(r)
		}
	}
}

func (r *route) equals(other *route) bool {
	return r.host == other.host && r.port == other.port && r.user == other.user && r.password == other.password
}

// dropRouteLocked drops the addresses of a route, unless another route has them too.
func (m *Mesh) dropRouteLocked(r *route) {
	close(r.gone)
	for _, address := range r.addresses {
		t := m.targets[address]
		if t == nil || !t.route || m.isRoutedLocked(address, r) {
			continue
		}
		m.dropLocked(t)
	}
}

// node returns this node's current id, which Rejoin may change.
func (m *Mesh) node() base.NodeID { return m.present.Load().Node }

// Rejoin makes this node leave the cluster and return with another identity, as in a restart, while
// it continues to serve its clients. It first sends the frames that are queued for the peers. When
// no link is left and the handler knows that every peer is down, it calls meanwhile, which returns
// the new Config.Node and Config.JetStream.
func (m *Mesh) Rejoin(meanwhile func() (node base.NodeID, jetStream bool)) {
	m.mu.Lock()
	m.away = true
	links := m.linksLocked()
	m.mu.Unlock()
	m.closeLinks(links)
	node, jetStream := meanwhile()

	former := m.node()
	m.updateMu.Lock()
	cfg := *m.present.Load()
	cfg.Node, cfg.JetStream = node, jetStream
	m.present.Store(&cfg)
	m.updateMu.Unlock()
	// Peers refuse a server name while they still have a link to the node that last used it.
	m.sleep(backoffMin)
	m.mu.Lock()
	for _, t := range m.targets {
		if t.node == former {
			t.node = node
		}
	}
	m.away = false
	m.mu.Unlock()
	m.wakeTargets()
}

// closeLinks sends the queued frames of the links, closes the links and waits until they are down.
// A peer that does not read is cut off after flushTimeout.
func (m *Mesh) closeLinks(links []*link) {
	for _, l := range links {
		l.closeAfterFlush()
	}
	late := m.cfg.Clock.AfterFunc(flushTimeout, func() {
		for _, l := range links {
			l.fail(errShutdown)
		}
	})
	defer late.Stop()
	for _, l := range links {
		<-l.ended
	}
}
