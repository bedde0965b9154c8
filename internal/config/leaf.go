package config

import (
	"net/url"
	"time"

	"github.com/nats-io/nkeys"
)

// LeafNodes is the leafnodes block. It has a listener for leaf nodes, each of which joins one of
// its accounts to an account of this server, and the remotes that this server joins as a leaf.
type LeafNodes struct {
	Host string
	Port int `read:"port"` // 0 means no listener; -1 any free port
	// Advertise is the "host" or "host:port" that leaves get in place of the listener's address.
	Advertise string `read:"advertised"`
	// NoAdvertise hides from leaves which other servers they can connect to.
	NoAdvertise bool

	TLS           *TLS `reload:"live"`
	Authorization LeafAuthorization
	MinVersion    string      `read:"min version"` // lowest version of a leaf's server; empty allows any
	Compression   Compression `reload:"live"`
	// Isolate hides the interest of each leaf from the others.
	Isolate bool `key:"isolate_leafnode_interest"`
	// WriteDeadline is how long a write may take; 0 means the same as for clients. After that time
	// the connection is closed if CloseOnWriteTimeout is set, and otherwise the write continues.
	WriteDeadline       time.Duration
	CloseOnWriteTimeout bool `key:"write_timeout" read:"closes"`
	// PingInterval and PingMax are for leaf node links; 0 means the same as for clients.
	PingInterval time.Duration
	PingMax      int `read:"count"`

	Remotes     []LeafRemote  `reload:"live"`
	Reconnect   time.Duration `read:"seconds" zero:"default"` // pause before a remote is dialled again
	DialTimeout time.Duration `zero:"default"`
}

// Enabled says whether there is a listener.
func (l *LeafNodes) Enabled() bool { return l.Port != 0 }

// LeafAuthorization lists the users that may connect as a leaf node, and their accounts. If it has
// no user or nkey, leaf nodes log in as the users of clients.
type LeafAuthorization struct {
	Username, Password string
	NKey               string        `key:"nkey"`
	Account            string        // empty means $G
	Timeout            time.Duration `read:"seconds"`
	ProxyRequired      bool
	Users              []LeafUser
}

// LeafUser is one of several users of LeafAuthorization. It has a subset of that block's options.
type LeafUser struct {
	Username, Password, Account string
	ProxyRequired               bool
}

// Compression is how a link between servers is compressed.
type Compression struct {
	// Mode is named as on the wire: off, accept, s2_auto, s2_uncompressed, s2_fast, s2_better or
	// s2_best.
	Mode       string
	Thresholds []time.Duration // round-trip times for s2_auto; empty means the default
}

// LeafRemote is a hub: a server, or several of one cluster, that this server joins as a leaf node.
type LeafRemote struct {
	URLs        []*url.URL // each with a port
	NoRandomize bool
	Account     string // the local account; empty means $G
	Credentials string `read:"credentials"` // the path of a credentials file
	NKeySeed    string
	TLS         *TLS `reload:"live" read:"outgoing tls"`
	// Hub makes this server the hub although it dials.
	Hub bool
	// DenyImports and DenyExports are subjects, perhaps with a queue group after a space.
	DenyImports, DenyExports []string      `read:"denied"`
	Compression              Compression   `reload:"live"`
	FirstInfoTimeout         time.Duration `zero:"default"`
	DialTimeout              time.Duration
	Disabled                 bool `reload:"live"`
	IgnoreDiscovered         bool `key:"ignore_discovered_servers"` // only the configured URLs are dialled

	// Isolate keeps the interest of this server's leaves from the hub, and RequestIsolation asks
	// the hub to do the same.
	Isolate          bool `key:"isolate_leafnode_interest"`
	RequestIsolation bool

	WSCompression bool
	WSNoMasking   bool `key:"ws_no_masking"`
	Proxy         *LeafProxy
	Migrate       LeafMigration

	pos Pos
}

// LeafProxy is an HTTP proxy on the way to a hub.
type LeafProxy struct {
	URL                *url.URL
	Username, Password string
	Timeout            time.Duration // 0 means the dial timeout
}

// LeafMigration is jetstream_cluster_migrate: this server's replicas do not lead while the hub is
// unreachable.
type LeafMigration struct {
	Enabled bool
	Delay   time.Duration
}

const (
	blockLeafNodes   = "leafnodes"
	blockLeafAuth    = "leafnodes.authorization"
	blockLeafRemotes = "leafnodes.remotes[]"
	blockLeafProxy   = "leafnodes.remotes[].proxy"

	// DefaultLeafPort is the port of a hub whose URL has no port.
	DefaultLeafPort = 7422

	defaultLeafReconnect   = time.Second
	defaultLeafDialTimeout = time.Second
	defaultFirstInfo       = time.Second
	compressionAuto        = "s2_auto"
)

func defaultLeafNodes() LeafNodes {
	return LeafNodes{Host: "0.0.0.0", Reconnect: defaultLeafReconnect, DialTimeout: defaultLeafDialTimeout, Compression: Compression{Mode: compressionAuto},
		Authorization: LeafAuthorization{Timeout: defaultAuthTimeout(nil)}}
}

func leafSchema() schema[LeafNodes] {
	return schemaOf(blockLeafNodes, map[string]handler[LeafNodes]{
		"listen": listen(func(l *LeafNodes) (*string, *int) { return &l.Host, &l.Port }),
	})
}

func leafAuthSchema() schema[LeafAuthorization] {
	return schemaOf(blockLeafAuth, map[string]handler[LeafAuthorization]{
		"nkey": func(d *decoder, f *field, a *LeafAuthorization) {
			if key, ok := readString(d, f); ok {
				if isPostQuantum(key) {
					d.fault(f, postQuantum)
					return
				}
				if !nkeys.IsValidPublicUserKey(key) {
					d.faults.Addf(f.Value.Pos, "Not a valid public nkey for leafnode authorization")
					return
				}
				a.NKey = key
			}
		},
		"users": func(d *decoder, f *field, a *LeafAuthorization) {
			a.Users = nil
			options := schemaOf[LeafUser](blockLeafAuth, nil)
			readBlocks(d, f, func(v *value) {
				var u LeafUser
				options.decode(d, v.Fields, &u)
				if u.Username == "" {
					d.faults.Addf(v.Pos, "a leafnode user needs a user")
				}
				a.Users = append(a.Users, u)
			})
		},
	})
}
