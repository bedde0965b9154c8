package config

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Gateway is the block of that name: the connections of this server's cluster to other clusters.
type Gateway struct {
	Name string // the name of this server's cluster
	Host string
	Port int `read:"port"` // 0 means no gateway; -1 any free port
	// Advertise is the "host" or "host:port" that other clusters get in place of the listener's
	// address.
	Advertise     string        `read:"advertised"`
	Authorization Authorization `read:"gateway login"`            // one user and password, for both directions
	TLS           *TLS          `reload:"live" read:"server tls"` // for the listener, and for remotes without their own
	// TrustedNetwork is as in Cluster.
	TrustedNetwork bool `reload:"live"`
	// Remotes are the clusters to connect to, without this cluster. One remote is enough to find
	// all.
	Remotes []GatewayRemote `key:"gateways"`
	// RejectUnknown refuses clusters that are not in Remotes.
	RejectUnknown bool `key:"reject_unknown_cluster"`
	// ConnectRetries is how often a discovered cluster that does not answer is dialled again before
	// it is forgotten.
	ConnectRetries int `read:"limit"`
	// ConnectBackoff increases the pause between attempts to dial an unreachable cluster.
	ConnectBackoff bool
	// WriteDeadline is how long a write may take; 0 means the same as for clients. After that time
	// the connection is closed if CloseOnWriteTimeout is set, and otherwise the write continues.
	WriteDeadline       time.Duration
	CloseOnWriteTimeout bool `key:"write_timeout" read:"closes"`
	// PingInterval and PingMax are for connections between clusters; 0 means the same as for
	// clients.
	PingInterval time.Duration
	PingMax      int `read:"count"`
}

// GatewayRemote is another cluster.
type GatewayRemote struct {
	Name string     `read:"name"`
	URLs []*url.URL // the URLs of its servers, with ports
	TLS  *TLS       `read:"server tls"` // if nil, the gateway block's TLS is used
}

// DefaultGatewayPort is the port of a remote's URL that names none.
const DefaultGatewayPort = 7222

// Enabled says whether the server has gateways.
func (g *Gateway) Enabled() bool { return g.Name != "" && g.Port != 0 }

func gatewaySchema() schema[Gateway] {
	return schemaOf(blockGateway, map[string]handler[Gateway]{
		"name": func(d *decoder, f *field, g *Gateway) {
			g.Name, _ = readString(d, f)
			if strings.ContainsAny(g.Name, " \t\r\n") {
				d.faults.Addf(f.Value.Pos, "gateway name cannot contain spaces")
			}
		},
		"listen":   listen(func(g *Gateway) (*string, *int) { return &g.Host, &g.Port }),
		"gateways": decodeGatewayRemotes,
	})
}

func gatewayAuthSchema() schema[Authorization] {
	s := singleUserSchema(blockAuthorization)
	for key, text := range map[string]string{"token": "support tokens", "users": "allow multiple users"} {
		s.keys[key] = func(d *decoder, f *field, _ *Authorization) {
			d.faults.Addf(f.Pos, "Gateway authorization does not %s", text)
		}
	}
	return s
}

func decodeGatewayRemotes(d *decoder, f *field, g *Gateway) {
	g.Remotes = nil
	readBlocks(d, f, func(v *value) {
		var r GatewayRemote
		faults := len(d.faults)
		gatewayRemoteSchema().decode(d, v.Fields, &r)
		switch {
		case len(d.faults) > faults:
			return
		case r.Name == "":
			d.faults.Addf(v.Pos, "gateway in the list %d has no name", len(g.Remotes))
		case len(r.URLs) == 0:
			d.faults.Addf(v.Pos, "gateway %q has no URL", r.Name)
		}
		g.Remotes = append(g.Remotes, r)
	})
}

func gatewayRemoteSchema() schema[GatewayRemote] {
	urls := func(d *decoder, f *field, r *GatewayRemote) {
		r.URLs = append(r.URLs, readURLs(d, f, func(text string) (*url.URL, error) {
			return parseServerURL(text, "gateway", DefaultGatewayPort, "nats")
		})...)
	}
	return schemaOf(blockGatewayRemote, map[string]handler[GatewayRemote]{
		"url":  urls,
		"urls": urls,
	})
}

// completeGateway sets the values that depend on other keys. All servers of a super cluster may
// share one list of remotes, so this cluster's own entry is left out. Of two remotes with the same
// name, the last one counts.
func (c *Config) completeGateway() {
	g := &c.Gateway
	if !g.Enabled() {
		return
	}
	c.Cluster.Name = cmp.Or(c.Cluster.Name, g.Name)
	var remotes []GatewayRemote
	for i, r := range g.Remotes {
		again := slices.ContainsFunc(g.Remotes[i+1:], func(later GatewayRemote) bool { return later.Name == r.Name })
		if r.Name != g.Name && !again {
			remotes = append(remotes, r)
		}
	}
	g.Remotes = remotes
}

func (v *validator) gateway() {
	g := &v.cfg.Gateway
	a := &g.Authorization
	switch {
	case g.Name == "" && (g.Port != 0 || len(g.Remotes) > 0):
		v.faultf(blockTop, "gateway", "gateway has no name")
	case g.Name == "":
		return
	case g.Port == 0:
		v.faultf(blockTop, "gateway", "gateway %q has no port specified (select -1 for random port)", g.Name)
	case v.cfg.Cluster.Name != g.Name:
		v.faultf(blockGateway, "name", "cluster name conflicts between cluster and gateway definitions: %q and %q", v.cfg.Cluster.Name, g.Name)
	case !a.identifies(g.TLS):
		v.faultf(blockGateway, "authorization", "the gateway's authorization needs both user and password")
	}
}
