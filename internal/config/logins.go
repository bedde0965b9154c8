package config

import (
	"errors"
	"slices"
)

// clientsNeedLogin reports whether the configuration says who may connect to the client port. Users
// of the system account alone do not, because the server then admits every other client, too.
func (c *Config) clientsNeedLogin() bool { return c.namesClients() || c.TLS.asksCertificate() }

// namesClients is clientsNeedLogin without certificates.
func (c *Config) namesClients() bool {
	a := &c.Authorization
	hasUsers := func(a Account) bool { return len(a.Users) > 0 && (a.Name != c.SystemAccount || c.NoAuthUser != "") }
	byUser := a.hasSingle() || len(a.Users) > 0 || slices.ContainsFunc(c.Accounts, hasUsers)
	return byUser || a.Callout != nil || c.Operator.Enabled()
}

// asksCertificate is MayRefuseClients for a t that may be nil.
func (t *TLS) asksCertificate() bool { return t != nil && t.MayRefuseClients() }

// SkipsCertificates reports whether the client port needs a certificate, and a listener with these
// tls settings, which may be nil, does not.
func (c *Config) SkipsCertificates(listener *TLS) bool {
	needsTLS := c.TLS != nil && !c.AllowNonTLS
	needsCertificate := needsTLS && (c.TLS.Verify || len(c.TLS.PinnedCerts) > 0)
	return needsCertificate && !listener.asksCertificate()
}

// sidePort is a listener that falls back on the logins of clients.
type sidePort struct {
	block, host string
	isEnabled   bool
	hasUsers    bool // of its own
	tls         *TLS
	noAuthUser  string
}

func (c *Config) sidePorts() []sidePort {
	l := &c.LeafNodes
	w := &c.WebSocket
	m := &c.MQTT
	return []sidePort{
		{blockLeafNodes, l.Host, l.Enabled(), l.Authorization.HasUsers(), l.TLS, ""},
		{blockWebSocket, w.Host, w.Enabled(), w.Authorization.hasSingle(), w.TLS, w.NoAuthUser},
		{blockMQTT, m.Host, m.Enabled(), m.Authorization.hasSingle(), m.TLS, m.NoAuthUser},
	}
}

func (p sidePort) hasLogin() bool { return p.hasUsers || p.tls.asksCertificate() }

// isOpenToNetwork reports whether other machines reach the port, and it has no login of its own.
func (p sidePort) isOpenToNetwork() bool { return p.isEnabled && !isLoopback(p.host) && !p.hasLogin() }

// HasLogins reports whether any client, device or leaf node needs a login. Another server has the
// rights of them all, so it is then not admitted without a check.
func (c *Config) HasLogins() bool {
	hasUsers := func(a Account) bool { return len(a.Users) > 0 }
	return c.clientsNeedLogin() || slices.ContainsFunc(c.Accounts, hasUsers) || slices.ContainsFunc(c.sidePorts(), sidePort.hasLogin)
}

func (a *Authorization) hasSingle() bool { return a.Username != "" || a.Token != "" }

// namesPeers reports whether a certificate takes the place of a password. t may be nil.
func (t *TLS) namesPeers() bool { return t != nil && (t.VerifyAndMap || t.VerifyKnownURLs) }

// needsNoPassword reports whether a user of clients is meant to have no password: it is a
// no_auth_user, or certificates name the users. Then no listener takes the name alone.
func (c *Config) needsNoPassword(user string) bool {
	isAnybody := slices.Contains([]string{c.NoAuthUser, c.WebSocket.NoAuthUser, c.MQTT.NoAuthUser}, user)
	namesLeaves := c.LeafNodes.TLS.namesPeers() && !c.LeafNodes.Authorization.HasUsers()
	return isAnybody || namesLeaves || slices.ContainsFunc([]*TLS{c.TLS, c.WebSocket.TLS, c.MQTT.TLS}, (*TLS).namesPeers)
}

// The two defaults of Host.
const (
	loopbackHost = "127.0.0.1"
	anyHost      = "0.0.0.0"
)

// OverridePort sets the port for clients as one that the user has chosen; see chooseHost.
func (c *Config) OverridePort(port int) { c.Port, c.portChosen = port, true }

// chooseHost sets Host if the user has not. A server that admits every client stays on loopback,
// unless its user has chosen a port, has opened another one to the network so that loopback would
// close no door, or runs it in the image, where the user publishes ports.
func (c *Config) chooseHost() {
	if c.Host != "" {
		return
	}
	_, hasPort := c.keyPos[blockTop+" port"]
	_, hasListen := c.keyPos[blockTop+" listen"]
	isChosen := hasPort || hasListen || c.portChosen || c.DontListen
	hasPeers := c.Cluster.isOnNetwork() || c.Gateway.isOnNetwork()
	c.hostByLogins = !isChosen && !hasPeers && ImageStoreDir() == ""
	c.Host = anyHost
	hasOpenPort := slices.ContainsFunc(c.sidePorts(), sidePort.isOpenToNetwork)
	if c.hostByLogins && !c.clientsNeedLogin() && !hasOpenPort {
		c.Host = loopbackHost
	}
}

// isOnNetwork reports whether other machines can reach the port for servers.
func (c *Cluster) isOnNetwork() bool { return c.Enabled() && !isLoopback(c.Host) }
func (g *Gateway) isOnNetwork() bool { return g.Enabled() && !isLoopback(g.Host) }

// KnowsPeersByAddress reports whether only its address can tell a peer from a stranger.
func (c *Cluster) KnowsPeersByAddress() bool {
	return !c.Authorization.hasSingle() && c.TLS == nil && !c.TrustedNetwork
}

// KnowsPeersByAddress reports whether only its address can tell a peer from a stranger.
func (g *Gateway) KnowsPeersByAddress() bool {
	return !g.Authorization.hasSingle() && g.TLS == nil && !g.TrustedNetwork
}

// LoopbackNotice is for the operator of a server that StaysOnLoopback.
const LoopbackNotice = "Only this machine can connect to the client port, because clients need no login. " +
	"To accept other machines, add users, or set listen: 0.0.0.0:4222 (the flag -a 0.0.0.0, or Options.Host)"

// StaysOnLoopback reports whether the server listens on loopback for lack of a login.
func (c *Config) StaysOnLoopback() bool { return c.hostByLogins && c.Host == loopbackHost }

// KeepHost prepares c for a reload of a server that runs with old, whose listeners cannot move. The
// first login applies at once, and the server stays on loopback until it restarts. The last login
// cannot be removed, because the server would be open to the network.
func (c *Config) KeepHost(old *Config) (*Config, error) {
	if !c.hostByLogins || c.Host == old.Host {
		return c, nil
	}
	if c.StaysOnLoopback() && old.hostByLogins && old.clientsNeedLogin() {
		return nil, errors.New("without a login, the server would admit every client from the network. " +
			"Keep a login, restart the server to listen on loopback, or set listen: " + anyHost + ":4222")
	}
	if !old.hostByLogins {
		return c, nil // the user has removed a host, which a reload refuses
	}
	kept := *c
	kept.Host = old.Host
	if !c.httpHostChosen {
		kept.HTTPHost = old.Host
	}
	kept.Warnings = slices.Clone(c.Warnings)
	where := "all interfaces"
	if old.StaysOnLoopback() {
		where = "loopback"
	}
	kept.Warnings.Addf(Pos{File: c.File}, "the server listens on %s until it restarts", where)
	return &kept, nil
}

// peerAdvice warns of a port for other servers at which no server of another machine is admitted.
func (c *Config) peerAdvice(warnings *Errors) {
	for _, b := range []struct {
		name, list string
		isOpen     bool // other machines reach the port
		admitsSome bool
	}{
		{blockCluster, "routes", c.Cluster.isOnNetwork(), len(c.Cluster.Routes) > 0 || !c.Cluster.KnowsPeersByAddress()},
		{blockGateway, "gateways", c.Gateway.isOnNetwork(), len(c.Gateway.Remotes) > 0 || !c.Gateway.KnowsPeersByAddress()},
	} {
		if b.isOpen && !b.admitsSome && c.HasLogins() {
			warnings.Addf(c.keyPos[blockTop+" "+b.name],
				"%[1]s admits no server of another machine, because clients need a login. Set %[1]s.%[2]s, %[1]s.authorization or %[1]s.trusted_network: true",
				b.name, b.list)
		}
	}
}

// seedAdvice warns of a cluster whose only route may be a seed, which does not list the others.
func (c *Config) seedAdvice(warnings *Errors) {
	routes := c.Cluster.Routes
	namesOne := len(routes) == 1 && routes[0].User == nil && !isLoopback(routes[0].Hostname())
	checksAddresses := c.Cluster.KnowsPeersByAddress() && c.HasLogins()
	if namesOne && c.Cluster.isOnNetwork() && checksAddresses {
		warnings.Addf(c.keyPos[blockCluster+" routes"], "cluster.routes has only one entry. Because clients need a login, "+
			"a server that no other one lists cannot join. List all servers, or set cluster.authorization or cluster.trusted_network: true")
	}
}

// certificateAdvice warns of a listener that refuses those without credentials, although the
// client port admits them with a certificate.
func (c *Config) certificateAdvice(warnings *Errors) {
	needsNoUser := !c.namesClients() || c.NoAuthUser != ""
	for _, p := range c.sidePorts() {
		hasOwnLogin := p.hasUsers || p.noAuthUser != ""
		skipsCertificates := p.isEnabled && c.SkipsCertificates(p.tls)
		if needsNoUser && skipsCertificates && !hasOwnLogin {
			warnings.Addf(c.keyPos[blockTop+" "+p.block],
				"%[1]s admits no one without credentials, because clients need a certificate. Set verify in %[1]s.tls, or %[1]s.authorization", p.block)
		}
	}
}
