package jsroute

import (
	"encoding/binary"
	"maps"
	"slices"
	"strconv"
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/router"
)

// # Watching the connections of workers
//
// A runner asks the node of a client to watch the client's connection. That node answers with the
// client's name, and later says when the connection has ended. It says so at once if the connection
// is gone already, so no order of events loses the end. A node that shuts down says nothing,
// because its clients reconnect and keep working. The loss of a link ends all watches over it.

// Connections knows the client connections of this server. *conn.Server implements it.
type Connections interface {
	// Describe returns nil if there is no such connection.
	Describe(id uint64) *router.ClientInfo
	// IsLeaving reports whether clients disconnect because the server is about to stop.
	IsLeaving() bool
}

const (
	// These take the place of requestVersion in a frame. The id of a connection follows each.
	watchVersion = 3 // watch this connection
	nameVersion  = 4 // the answer; the client's account and name follow
	endVersion   = 5 // the connection has ended
)

// watched has the connections of this node that runners watch, and the nodes of these runners.
type watched struct {
	mu    sync.Mutex
	nodes map[uint64][]base.NodeID
}

// add handles a frame with watchVersion. send brings news to a node.
func (w *watched) add(cfg *Config, from base.NodeID, frame []byte, send func(base.NodeID, []byte)) {
	id, _ := binary.Uvarint(frame[1:])
	w.mu.Lock()
	if !slices.Contains(w.nodes[id], from) {
		base.Put(&w.nodes, id, append(w.nodes[id], from))
	}
	w.mu.Unlock()
	if c := cfg.Connections.Describe(id); c != nil {
		send(from, base.AppendBlock(base.AppendBlock(newsFrame(nameVersion, id), c.Account), c.Name))
	} else {
		w.end(cfg, id, send)
	}
}

// end tells the nodes that watch a connection that it has ended.
func (w *watched) end(cfg *Config, id uint64, send func(base.NodeID, []byte)) {
	w.mu.Lock()
	nodes := w.nodes[id]
	delete(w.nodes, id)
	w.mu.Unlock()
	if len(nodes) == 0 || cfg.Connections.IsLeaving() {
		return
	}
	for _, node := range nodes {
		send(node, newsFrame(endVersion, id))
	}
}

func newsFrame(version byte, id uint64) []byte { return binary.AppendUvarint([]byte{version}, id) }

// watches has the connections, of any node, that the runners of this node watch.
type watches struct {
	mu sync.Mutex
	of map[runner.Client]map[*watch]struct{}
}

type watch struct {
	account string // of the consumer
	tell    func(runner.News)
}

func (ws *watches) add(c runner.Client, w *watch) (stop func()) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.of[c] == nil {
		base.Put(&ws.of, c, map[*watch]struct{}{})
	}
	ws.of[c][w] = struct{}{}
	return func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		delete(ws.of[c], w)
		if len(ws.of[c]) == 0 {
			delete(ws.of, c)
		}
	}
}

// hear handles a frame with nameVersion or endVersion. A consumer learns only the names of its own
// account's clients.
func (ws *watches) hear(from base.NodeID, frame []byte) {
	in := base.Decoder{Rest: frame[1:]}
	c := runner.Client{Node: from, ID: in.Uvarint()}
	account, name := in.Block(), in.Block()
	ws.mu.Lock()
	list := slices.Collect(maps.Keys(ws.of[c]))
	ws.mu.Unlock()
	for _, w := range list {
		if frame[0] == endVersion {
			w.tell(runner.News{Ended: true})
		} else if w.account == string(account) && len(name) > 0 {
			w.tell(runner.News{Name: string(name)})
		}
	}
}

// lose ends the watches of a node's connections.
func (ws *watches) lose(node base.NodeID) {
	var list []*watch
	ws.mu.Lock()
	for c, of := range ws.of {
		if c.Node == node {
			list = slices.AppendSeq(list, maps.Keys(of))
			delete(ws.of, c)
		}
	}
	ws.mu.Unlock()
	for _, w := range list {
		w.tell(runner.News{Lost: true})
	}
}

// Watch implements runner.Connection. After a cut, the id may be that of another connection, on a
// server that has restarted.
func (p *clientPath) Watch(tell func(runner.News)) (stop func()) {
	d, c := p.d, p.Client()
	if c.Node != d.edge.node && d.cfg.IsFar != nil && d.cfg.IsFar(c.Node) {
		return nil
	}
	stop = d.watches.add(c, &watch{p.account, tell})
	if p.Cut() || d.sendWatchFrame(c.Node, newsFrame(watchVersion, c.ID)) != nil {
		stop()
		return nil
	}
	return stop
}

// sendWatchFrame sends a frame about a connection to a node, which may be this one.
func (d *Dispatcher) sendWatchFrame(to base.NodeID, frame []byte) error {
	if to != d.edge.node {
		return d.cfg.Links.SendRequest(to, frameRequest, frame)
	}
	d.HandleFrame(to, frameRequest, frame)
	return nil
}

// sendNews ignores errors: the consumer then keeps to its ack wait.
func (d *Dispatcher) sendNews(to base.NodeID, frame []byte) { _ = d.sendWatchFrame(to, frame) }
func (r *Relay) sendNews(to base.NodeID, frame []byte) {
	_ = r.cfg.Links.SendRequest(to, frameRequest, frame)
}

// ConnectionEnded is called when a client's connection has ended, after its last request.
func (d *Dispatcher) ConnectionEnded(id uint64) { d.watched.end(&d.cfg, id, d.sendNews) }

// ConnectionEnded is like Dispatcher.ConnectionEnded.
func (r *Relay) ConnectionEnded(id uint64) { r.watched.end(&r.cfg, id, r.sendNews) }

// Received implements router.Receipts.
func (d *Dispatcher) Received(acc, ackSubject string, connection uint64) {
	d.Handle(receipt(acc, ackSubject, d.edge.node, connection))
}

// Received implements router.Receipts.
func (r *Relay) Received(acc, ackSubject string, connection uint64) {
	q := receipt(acc, ackSubject, r.edge.node, connection)
	r.send(q, r.hints.find(consumerOf(q)))
}

func receipt(acc, ackSubject string, node base.NodeID, connection uint64) *Request {
	return &Request{Account: acc, Subject: ackSubject, Body: runner.ReceiptWord, Client: strconv.AppendUint(nil, connection, 10), Origin: node}
}
