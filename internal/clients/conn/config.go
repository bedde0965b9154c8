package conn

import (
	"crypto/tls"
	"net"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/jetstream/pulls"
)

// Config configures a Server.
type Config struct {
	Network   base.Network // nil means the system's network
	Host      string
	Port      int    // 0 takes any free port
	Advertise string // "host" or "host:port" to announce in INFO instead

	ServerID   string // public nkey of the server
	ServerName string
	Cluster    string // empty without a cluster
	Domain     string // JetStream domain
	JetStream  bool
	APILevel   int // JetStream API level in INFO

	// TLS holds the TLS settings for clients. Without a TLS block, clients connect unencrypted.
	// UpdateTLS changes the settings.
	TLS         *tlsconf.Endpoint
	AllowNonTLS bool // clients may connect without TLS
	// ProxyProtocol enables PROXY protocol headers, in which a proxy gives its client's address.
	ProxyProtocol bool

	Limits      config.Limits
	AuthTimeout time.Duration
	// PendingOfAll limits the bytes queued for all clients together; 0 means no limit.
	PendingOfAll int64

	// Log says whether every operation is logged, and which parts of its message.
	Log config.Log

	// Congested returns nil while all peers keep up with announcements of interest. Otherwise it
	// returns a channel that is closed when they have caught up. May be nil.
	Congested func() <-chan struct{}

	// Unserved is called for a message that has reached no subscriber. It must not block or keep
	// the subject. May be nil.
	Unserved func(account string, subject []byte)

	// LeafNodes serves a leaf node that connects over WebSocket, and returns when the connection is
	// closed. If LeafNodes is nil, such leaf nodes are refused.
	LeafNodes func(nc net.Conn, id uint64, tls *tls.ConnectionState)

	// Pulls follows the clients' pulls from JetStream. May be nil.
	Pulls *pulls.Tracker

	// Observer may be nil.
	Observer Observer

	// Identity returns the description of this server for replies to user info requests. It may be
	// nil.
	Identity func() any
}

// Observer follows clients: Connected is called after a client has authenticated, and Disconnected
// when its connection is closed. For a client that did not authenticate, only Disconnected is
// called, without an account. Calls come from the connection's goroutine and must not block.
type Observer interface {
	Connected(c *ConnInfo)
	Disconnected(c *ConnInfo)
}

// Defaults of the protocol.
const (
	defaultHandshakeTimeout = 2 * time.Second

	// firstPing comes soon after CONNECT to measure the round trip time.
	firstPing = 2 * time.Second
	// lingerTime is how long a client that is being disconnected may take to read the reason. The
	// client then has the same time again to close its side.
	lingerTime = 250 * time.Millisecond
	// consoleTime is how long a client of the web console may take to log in, and to read why it is
	// refused. It is long because that client runs in this process, and is delayed whenever the
	// server is.
	consoleTime = 10 * time.Second
	// quietTime is how long a client has to be silent before a shutdown closes its connection.
	quietTime = 20 * time.Millisecond
	// shutdownTime is how long a client may take to read what is queued for it when the
	// server shuts down. A worker that has had a message within readingTime then has the same
	// time again to close its side.
	shutdownTime = time.Second
	readingTime  = 5 * time.Second
	// maxStall is how long a publisher waits for a congested receiver after
	// each read.
	maxStall = 10 * time.Millisecond
	// maxStreamStall is how long a publisher waits for a stream that has many messages to store. It
	// is longer than maxStall, because the stream refuses messages that do not fit its queue.
	maxStreamStall = 100 * time.Millisecond
	// maxPeerStall is how long a publisher waits for a congested peer. It is longer still, because
	// a peer whose queue overflows loses the messages for all of its clients.
	maxPeerStall = time.Second
)
