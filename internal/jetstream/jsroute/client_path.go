package jsroute

import (
	"strconv"
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
)

// clientPath is the way by which a pull or an ack has come. It implements runner.PullSource and
// runner.Connection.
type clientPath struct {
	d                    *Dispatcher
	account, subj, reply string
	origin               base.NodeID
	header, client       []byte
	hops                 byte
	losses               uint64 // the losses of the link to origin when the request arrived
}

func (d *Dispatcher) pathOf(r *Request) *clientPath {
	return &clientPath{
		d: d, account: r.Account, subj: r.Subject, reply: r.Reply, header: r.Header, client: r.Client, origin: r.Origin, hops: min(r.Hops, 1), losses: d.losses.of(r.Origin),
	}
}

// Client identifies the client's connection. Its ID is 0 if that is not known.
func (p *clientPath) Client() runner.Client {
	id, _ := strconv.ParseUint(string(p.client), 10, 64)
	return runner.Client{Node: p.origin, ID: id}
}

// connection returns p, or nil if the client's connection is not known.
func (p *clientPath) connection() runner.Connection {
	if p.Client().ID == 0 {
		return nil
	}
	return p
}

// PassOnAck sends an ack to the next runner, by way of the client's node. After a cut it does not
// name the connection.
func (p *clientPath) PassOnAck(subj, reply string, header, payload []byte) {
	r := &Request{Account: p.account, Subject: subj, Reply: reply, Header: header, Body: payload, Client: p.client, Origin: p.origin, Hops: p.hops}
	if p.Cut() {
		r.Client, r.Origin, r.Hops = nil, p.d.edge.node, 0
	}
	p.d.Handle(r)
}

// PassOn sends the rest of the pull to the next runner. It goes by way of the client's node, which
// remembers where its clients' pulls wait.
func (p *clientPath) PassOn(rest []byte) {
	p.d.Handle(&Request{Account: p.account, Subject: p.subj, Reply: p.reply, Header: p.header, Body: rest, Client: p.client, Origin: p.origin, Hops: p.hops, isRest: true})
}

// Cut reports whether the link to the client's node was lost since the request arrived.
func (p *clientPath) Cut() bool { return p.d.losses.of(p.origin) != p.losses }

// Drains reports whether the client's node is about to stop.
func (p *clientPath) Drains() bool { return p.d.at.IsDraining(p.origin) }

// Ended reports whether the same process of that node is linked again, and so has ended its
// clients' pulls. A server that has restarted has told no client.
func (p *clientPath) Ended() bool {
	return p.Cut() && p.d.at.Linked(p.origin) && p.losses >= p.d.losses.beforeProcess(p.origin)
}

// linkLosses counts how often the link to each node was lost.
type linkLosses struct {
	mu        sync.RWMutex
	count     map[base.NodeID]uint64
	processes map[base.NodeID]process
}

// process is the latest known process of a node.
type process struct {
	serverID string
	losses   uint64 // when it was first linked
}

// PeerUp is called before a node counts as linked. A server has a new id after each start.
func (d *Dispatcher) PeerUp(node base.NodeID, serverID string) {
	l := &d.losses
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.processes[node].serverID != serverID {
		base.Put(&l.processes, node, process{serverID, l.count[node]})
	}
}

func (l *linkLosses) beforeProcess(node base.NodeID) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.processes[node].losses
}

func (l *linkLosses) of(node base.NodeID) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.count[node]
}

func (l *linkLosses) add(node base.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	base.Put(&l.count, node, l.count[node]+1)
}
