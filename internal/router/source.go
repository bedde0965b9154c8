package router

import (
	"time"

	"weir/internal/base"
)

// Kind says what is at the other end of a connection: where a message came from, or what a
// peer is to this node.
type Kind uint8

// The kinds.
const (
	// KindInternal is the server itself: JetStream, monitoring, events.
	KindInternal Kind = iota
	// KindClient is a client connected to this node.
	KindClient
	// KindRoute is another node of the cluster.
	KindRoute
	// KindLeaf is a leaf node that joined one of its accounts to one of this node's.
	KindLeaf
	// KindHub is the server that this node is a leaf of.
	KindHub
	// KindGateway is a node of another cluster.
	KindGateway
	// KindCopy marks copies of the server's own messages, for monitoring: see Shown.
	KindCopy
	numKinds
)

// String returns nats-server's name for the kind.
func (k Kind) String() string {
	switch k {
	case KindInternal, KindCopy:
		return "Internal"
	case KindClient:
		return "Client"
	case KindRoute:
		return "Router"
	case KindLeaf, KindHub:
		return "Leafnode"
	case KindGateway:
		return "Gateway"
	}
	return "Unknown"
}

// ClientInfo is what audit advisories and monitoring say about a client. It
// does not change after the client's CONNECT was accepted.
type ClientInfo struct {
	Start      time.Time // when the connection was accepted
	Host       string    // the client's address without port
	Port       int       // the client's port
	ID         uint64    // connection id, unique on this server
	Account    string
	User       string // user name, public nkey or "[REDACTED]" of a token; empty without authentication
	Name       string // as given in CONNECT
	Lang       string
	Version    string
	Kind       string // "Client"
	ClientType string // "nats"
	MQTT       string // the client ID of an MQTT client
	Proxy      string // public key of the trusted proxy that the client came through, or empty
	// RTT is how long the client took from the greeting to its CONNECT.
	RTT time.Duration
	// Service is the intermediate account of a request that has passed through a chain of imports.
	Service string
}

// Client is the receiving end of a connected client's subscriptions.
type Client interface {
	Flusher
	// Receive queues m for the client as a message on sub, and registers the client with b so that
	// it is flushed when the batch ends. It must not block and must copy what it keeps of m. It
	// returns false if the client does not take the message, because it is closing or may not
	// receive this subject.
	Receive(sub *Sub, b *Batch, m *Msg) bool
	// Ended is called after the router has removed sub because it reached its limit.
	Ended(sub *Sub)
	// WantsNoResponders reports whether the client wants a 503 status when its request has no
	// responders.
	WantsNoResponders() bool
	// Describe returns who the client is.
	Describe() *ClientInfo
}

// Source is where a message comes from. The zero value is Internal.
type Source struct {
	kind     Kind
	may      Command // the highest kind of command that the message may be
	noEcho   bool
	unstored bool   // no stream gets the message; see signed_replies.go and unstored.go
	within   string // if set, the message's subject has to match this pattern
	// returned is set if peer has sent the message back. It says how the message had entered the
	// cluster.
	returned  Kind
	crossings uint8 // number of account boundaries that the message has crossed
	passed    *passage
	client    Client
	peer      Peer
	link      *Link  // the leaf node or gateway that brought the message to this node
	cluster   string // the cluster of the leaf that the message came from
	entry     string // see entryOf
	batch     *Batch
	// answered is the gateway that already has the message, and target is the node that must get
	// it; see gateway_replies.go.
	answered, target Peer
	// info, if set, replaces the client's description. It is set for a message from another
	// account, because the receiver may not see more than that.
	info  *ClientInfo
	trace *Trace // nil if the message is not traced
}

// The sources of messages that the server itself publishes; see commands.go.
var (
	// Internal messages cannot be commands, so it is safe if a user has chosen their subject.
	Internal = Source{}
	// Requesting messages may be any command. The server's own code must have made their subjects.
	Requesting = Source{may: Request}
)

// RequestingAs is Requesting with a description of the sender, for requests that the server makes
// in place of a client.
func RequestingAs(c *ClientInfo) Source { return Source{may: Request, info: c} }

// Within returns the source for a message whose subject the server was told, in a header, a reply
// subject or an answer. The message reaches no receiver unless its subject matches the pattern.
func Within(pattern string) Source { return Source{may: CommandOf(pattern), within: pattern} }

// Shown is the source of copies of the server's own messages, which are published for clients that
// watch the server. Local subscriptions do not get them, because those are the server's own
// services. Neither do servers outside of the cluster, whose services would mistake them for
// requests.
var Shown = Source{kind: KindCopy, may: Request}

// FromClient is the source of a client's messages. With noEcho its own
// subscriptions do not get them. The batch may be nil.
func FromClient(c Client, noEcho bool, b *Batch) Source {
	return Source{kind: KindClient, may: Request, client: c, noEcho: noEcho, batch: b}
}

// FromPeer is the source of messages that another server forwarded.
func FromPeer(p Peer, b *Batch) Source {
	info := p.Info()
	from := Source{kind: info.Kind, may: Request, peer: p, cluster: info.Cluster, entry: entryOf(info.Kind, info.Cluster), batch: b}
	if pinger, ok := p.(Pinger); ok {
		from.link = &Link{pinger}
	}
	return from
}

// InBatch returns s with receivers flushed when b ends instead of at once.
func (s Source) InBatch(b *Batch) Source {
	s.batch = b
	return s
}

// Traced returns s with a trace; nil ends tracing.
func (s Source) Traced(t *Trace) Source {
	s.trace = t
	return s
}

// Trace returns the message's trace, or nil if it is not traced.
func (s Source) Trace() *Trace { return s.trace }

// Kind returns how the message came to this node.
func (s Source) Kind() Kind { return s.kind }

// Client describes the publishing client. It returns nil if no client of this node published the
// message. For a request from another account, the description may contain only the account.
func (s Source) Client() *ClientInfo {
	if s.info != nil {
		return s.info
	}
	if s.client == nil {
		return nil
	}
	return s.client.Describe()
}

// Connection returns the id of the connection to this node over which a client published the
// message, also if the message has crossed into another account. It is 0 for any other source.
func (s Source) Connection() uint64 {
	if s.client == nil {
		return 0
	}
	return s.client.Describe().ID
}

// Crossed reports whether the message comes from another account.
func (s Source) Crossed() bool { return s.crossings > 0 }

// IsRemote reports whether the message comes from another account, or has entered the cluster here
// over a link.
func (s Source) IsRemote() bool { return s.Crossed() || s.peer != nil && s.kind != KindRoute }

// Node returns the node of the cluster that forwarded the message, or 0 if the message entered the
// cluster here.
func (s Source) Node() base.NodeID {
	if s.peer == nil {
		return 0
	}
	return s.peer.Info().Node
}

// Batch returns the batch that the publisher will flush, or nil if receivers are flushed at once.
// A handler that publishes an answer on the same goroutine may pass it on.
func (s Source) Batch() *Batch { return s.batch }
