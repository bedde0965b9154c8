// Package jsroute brings the JetStream requests of clients to the node that answers them. Pulls,
// acks and answers to flow control go to the runner of their consumer, and API requests to the
// leader that they concern. Dispatcher does that on servers with JetStream, and Relay on the other
// servers of the cluster.
package jsroute

import (
	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/jetstream/replica"
	"weir/internal/links/cluster"
	"weir/internal/router"
)

// Dispatcher brings requests to the node that answers them. Every server with JetStream has one.
//
// # The way of a request
//
//	client's node                                   answering node
//
//	intercepted → Handle ─ answered here            HandleFrame → Handle ─ answered here
//	                 │                                               │
//	                 └ forward ── frameRequest ───────┘              └ not here: forward
//	                      ↑                                               │
//	                 redirected ←───────────── frameRedirect ─────────────┘
//
// A request goes straight from the client's node to the answering node, on the link that also
// carries interest. So the answering node knows of the client's inbox before the request arrives.
// For the same reason, a node that cannot answer a request never passes it on. It sends the request
// back, and names the node that can.
//
// Nodes that have not applied the same entries yet may disagree about the answering node, and send
// a request back and forth. After patientHops the request waits for a moment before each further
// hop. After maxHops it waits at the client's node.
//
// # States
//
//	state    where                       next
//	fresh    with the caller of Handle   answered, sent or held
//	early    waiting                     fresh, when the client's interest in the answer has arrived
//	held     waiting                     retried, after a moment
//	retried  with the timer of waiting   answered, sent or held; given up when holdLimit is over
//
// A request that was sent to another node has no state here. But sent keeps copies of the latest
// requests that can be repeated, which become fresh again if that node is lost. It also remembers
// the inboxes for which clients pull there; see ../pulls/DESIGN.md.
//
// # Who answers
//
// handleData brings pulls, acks and answers to flow control to the consumer's runner. All other
// requests go to the API, which calls Locate to find the answering node. Plain acks take a
// shortcut, the ackList.
//
// # Goroutines and locks
//
// Requests are handled on the goroutine of the client or link that they came from, or by the timer
// of waiting. Nothing blocks. Each part has its own lock, which is never held while another part is
// called.
type Dispatcher struct {
	cfg  Config
	at   Locator
	edge edge
	api  API // set by Serve

	intercepts intercepts
	hints      hints
	waiting    waiting
	sent       sentRequests
	losses     linkLosses
	watched    watched
	watches    watches
}

// Config gives a Dispatcher or Relay access to the server. Cluster and Domain may be empty.
type Config struct {
	Name            string // of the server
	Cluster, Domain string
	Router          *router.Router
	Accounts        *account.Registry
	Links           Links
	Connections     Connections
	Clock           base.Clock
	Logger          base.Logger
	// Others returns the other clusters of a super cluster, the nearest first. It is nil if there
	// are none.
	Others func() []string
	// IsFar reports whether a node belongs to another cluster. It is nil if no node does.
	IsFar func(base.NodeID) bool
	// RepeatOf looks the subject of a request up in the table of the API's endpoints.
	RepeatOf func(subject string) Repeat
}

// Links sends frames to other nodes. Frames arrive in order, and after every change of interest
// that was announced before them.
type Links interface {
	SendRequest(to base.NodeID, kind byte, frame []byte) error
}

// Locator knows where streams and consumers are. *jetstream.Node implements it.
type Locator interface {
	ID() base.NodeID
	Peers() []base.NodeID
	Linked(node base.NodeID) bool
	IsDraining(node base.NodeID) bool
	Protocol(node base.NodeID) int
	HasStream(account, stream string) bool
	Replicas(account, stream string) []base.NodeID
	Stream(account, stream string) *replica.Stream
	MetaLeader() jetstream.Place
	CatchUpMeta()
	StreamLeader(account, stream string) jetstream.Place
	DirectReader(account, stream string, originOnly bool) jetstream.Place
	ConsumerRunner(account, stream, consumer string, hint base.NodeID) jetstream.Place
}

// API answers the requests that are not for a consumer's runner. *jsapi.Service implements it. Its
// methods must not block.
type API interface {
	// Take answers a request or gives it to Dispatcher.Send.
	Take(r *Request)
	// Refuse answers a held request if waiting is pointless. Otherwise it returns false.
	Refuse(r *Request) bool
	// GiveUp answers a request for which no node was found in time, or whose node was lost.
	GiveUp(r *Request)
	// Dropped counts a request that was dropped for lack of room.
	Dropped()
}

// RequestKinds are the request kinds of the data link that belong to this package.
var RequestKinds = cluster.RequestKinds{First: frameRequest, Last: frameRedirect}

// Frame kinds, from the range RequestKinds. Numbers are wire format: never reused.
const (
	frameRequest  byte = 1 // a request on its way to the node that answers it
	frameRedirect byte = 2 // a request that is sent back because another node answers it
)

// New returns the dispatcher of a node. Call Serve before any request arrives.
func New(at Locator, cfg Config) *Dispatcher {
	d := &Dispatcher{cfg: cfg, at: at, edge: newEdge(at.ID(), &cfg)}
	d.waiting.clock, d.waiting.retry = cfg.Clock, d.retry
	return d
}

// Serve sets the service that answers API requests.
func (d *Dispatcher) Serve(api API) { d.api = api }

// Stop drops the requests that wait.
func (d *Dispatcher) Stop() { d.waiting.stop() }

// Intercept takes the requests that the account's clients on this node send to JetStream, until
// Release.
func (d *Dispatcher) Intercept(acc *account.Account) error {
	return d.intercepts.add(d.cfg.Router, acc, &d.edge, d.intercepted)
}

// Release stops taking the account's requests.
func (d *Dispatcher) Release(acc *account.Account) { d.intercepts.remove(d.cfg.Router, acc) }

// ReleaseAll is Release for all accounts, deleted ones included.
func (d *Dispatcher) ReleaseAll() { d.intercepts.removeAll(d.cfg.Router) }

func (d *Dispatcher) intercepted(sub *router.Sub, from router.Source, m *router.Msg) {
	if d.gatherAck(sub, from, m) {
		return
	}
	subj := string(m.Subject)
	if d.ackHere(sub, from, m, subj) {
		return
	}
	if r := d.edge.read(sub, from, m, subj, d.at.HasStream); r != nil {
		d.sent.pulls.fit(&d.cfg, r)
		d.Handle(r)
	}
}

// Handle takes a request that arrived at this node.
func (d *Dispatcher) Handle(r *Request) {
	r.state = fresh
	d.try(r)
}

// try answers, forwards or holds a request that is fresh or retried.
func (d *Dispatcher) try(r *Request) {
	if s, ok := parseData(r.Subject); ok {
		d.handleData(r, s)
	} else {
		r.wait(d.cfg.Clock)
		d.api.Take(r)
	}
}

// HandleFrame takes a frame that another node sent over the data link.
func (d *Dispatcher) HandleFrame(from base.NodeID, kind byte, frame []byte) {
	switch {
	case kind == frameRedirect:
		d.redirected(from, frame)
	case kind != frameRequest || len(frame) == 0:
	case frame[0] == ackListVersion || frame[0] == anonymousListVersion:
		d.takeAckList(from, frame)
	case frame[0] == watchVersion:
		d.watched.add(&d.cfg, from, frame, d.sendNews)
	case frame[0] == nameVersion || frame[0] == endVersion:
		d.watches.hear(from, frame)
	default:
		r, err := decodeRequest(frame)
		if err != nil {
			return
		}
		r.losses = d.losses.of(r.Origin)
		if d.cfg.IsFar != nil && d.cfg.IsFar(from) {
			d.handleFar(r)
		} else {
			d.Handle(r)
		}
	}
}

// RequestsLost is called when the data link to a node was lost. Requests that were sent there may
// be lost, too.
func (d *Dispatcher) RequestsLost(node base.NodeID) {
	d.losses.add(node)
	d.watches.lose(node)
	d.sent.lost(&d.cfg, node, d.cfg.Clock.Now(), d.Handle, d.api.GiveUp)
}
