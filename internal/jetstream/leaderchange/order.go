package leaderchange

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/router"
)

// Order runs on a stream's leader. It passes on the messages of each node in the order in which
// they were published, or refuses them. For each node it knows whether messages that come directly
// may be taken; see stage.
//
// Only one former leader counts: the leader of the previous term in the group's log. Any other node
// that still forwards messages lost its leadership at an earlier change, and its messages may be
// older than messages that are stored.
type Order struct {
	// Take is called with each message that is released, in order and without a lock.
	Take   func(node base.NodeID, m *router.Msg)
	Refuse func(m *router.Msg)
	// Has reports which messages the stream has already, or is about to store.
	Has func([]*router.Msg) []bool
	// Answers reports whether a node sends barriers. The messages of other nodes may be reordered
	// while the leader changes.
	Answers func(node base.NodeID) bool

	holds atomic.Bool // some node is not in the stage current

	mu     sync.Mutex
	term   uint64      // the term in which barriers were asked for
	former base.NodeID // the former leader while it may still forward messages, or 0
	// far means that the former leader is in another cluster. Messages from there may enter this
	// cluster at any node, so no message is released until all barriers have arrived.
	far   bool
	nodes map[base.NodeID]*origin // a node without an entry is in the stage current
	bytes int                     // of the messages that are held
}

// stage says how to treat the messages that arrive directly from a node.
type stage byte

const (
	// current means that the messages were sent to this leadership, and that no older message can
	// arrive by another path. They are taken.
	current stage = iota
	// early means that the messages were sent to this leadership, but older messages may still
	// arrive. They are held.
	early
	// doubtful means that the messages may have been sent to an earlier leadership of this replica,
	// and newer messages to another leader in between. They are refused.
	doubtful
	// past means that the node has turned to a later leader. Messages that still arrive are
	// refused, because that leader may have newer ones. When this replica leads again, the node
	// becomes early.
	past
)

// origin is the state of one node on which messages are published.
type origin struct {
	stage
	owed    int  // barriers that the node was asked for and has not sent
	relayed bool // its barrier by way of the former leader has not arrived
	first   []*router.Msg
	msgs    []*router.Msg // messages that came directly; they are released after first

	releasing bool
}

func (o *origin) waits() bool { return o.owed > 0 || o.relayed }

// Leadership describes the term that a new leader begins.
type Leadership struct {
	Term   uint64
	Former base.NodeID // the former leader's node, or 0
	Far    bool        // the former leader is in another cluster
	// Nodes are the nodes that are asked for barriers. If this replica LedBefore, they may have
	// sent messages to other leaders since.
	Nodes     []base.NodeID
	LedBefore bool
}

// Begin starts the order of a new leadership. It returns the messages that the previous leadership
// still held, which the caller must refuse.
func (o *Order) Begin(s Leadership) (left []*router.Msg) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.nodes
	o.term, o.former, o.far = s.Term, s.Former, s.Far
	o.nodes, o.bytes = make(map[base.NodeID]*origin, len(s.Nodes)), 0
	for _, x := range before {
		left = append(append(left, x.first...), x.msgs...)
		x.first, x.msgs = nil, nil
	}
	for _, node := range s.Nodes {
		x := &origin{stage: early, owed: 1, relayed: s.Former != 0}
		if was := before[node]; s.LedBefore && (was == nil || was.stage != past) {
			x.stage = doubtful
		}
		o.nodes[node] = x
	}
	o.holds.Store(len(o.nodes) > 0)
	return left
}

// Resume continues with the order of this replica's last leadership. No other replica has led
// since.
func (o *Order) Resume() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for node, x := range o.nodes {
		if x.stage == past {
			delete(o.nodes, node)
		}
	}
	o.holds.Store(len(o.nodes) > 0)
}

// Holds reports whether Hold has to be called.
func (o *Order) Holds() bool { return o.holds.Load() }

// Hold keeps a copy of m if m has to wait, or refuses m. It returns false if the caller may take m
// at once. room bounds the bytes of all held messages.
func (o *Order) Hold(node base.NodeID, m *router.Msg, room int) bool {
	o.mu.Lock()
	x := o.nodes[node]
	if x == nil && o.former != 0 && o.Answers(node) {
		// The node's link is new, and the former leader may have older messages of it.
		x = &origin{stage: early, relayed: true}
		o.nodes[node] = x
	}
	if x == nil || x.stage == current {
		o.mu.Unlock()
		return false
	}
	held := x.stage == early && o.hasRoomLocked(m, room)
	if held {
		x.msgs = append(x.msgs, cloneMsg(m))
	}
	o.mu.Unlock()
	if !held {
		o.Refuse(m)
	}
	return true
}

// HoldFirst keeps a copy of m, which the node has sent in answer to the FrameAsk of a term. Such a
// message is released before the messages that the node's clients sent directly. HoldFirst returns
// false if no such FrameAsk is open.
func (o *Order) HoldFirst(node base.NodeID, term uint64, m *router.Msg, room int) bool {
	o.mu.Lock()
	x := o.nodes[node]
	if x == nil || x.owed == 0 || term != o.term {
		o.mu.Unlock()
		return false
	}
	held := o.hasRoomLocked(m, room)
	if held {
		x.first = append(x.first, cloneMsg(m))
	}
	o.mu.Unlock()
	if !held {
		o.Refuse(m)
	}
	return true
}

func (o *Order) hasRoomLocked(m *router.Msg, room int) bool {
	size := sizeOf(m)
	if o.bytes+size > room {
		return false
	}
	o.bytes += size
	return true
}

// Awaits reports whether barriers of a term have yet to come through a former leader.
func (o *Order) Awaits(term uint64, former base.NodeID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return former != 0 && o.former == former && o.term == term
}

// TakesFrom reports whether a former leader may still forward messages to the leader of a term.
func (o *Order) TakesFrom(former base.NodeID, term uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return former != 0 && o.former == former && term >= o.term
}

// Passed is called when a barrier has come.
func (o *Order) Passed(b Barrier) {
	o.mu.Lock()
	if x := o.nodes[b.Node]; x != nil && b.Term == o.term {
		switch {
		case b.Former == o.former && b.Former != 0:
			x.relayed = false
		case b.Former == 0:
			x.owed = max(0, x.owed-1)
			if x.stage == doubtful {
				x.stage = early
			}
		}
	}
	o.mu.Unlock()
	o.release()
}

// Turned is called when a node has turned to a later leader, and none of its messages is still on
// its way to this replica.
func (o *Order) Turned(node base.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.nodes == nil {
		o.nodes = make(map[base.NodeID]*origin)
	}
	x := o.nodes[node]
	if x == nil {
		x = new(origin)
		o.nodes[node] = x
	}
	x.stage = past
	o.holds.Store(true)
}

// HaveTurned reports whether all nodes have turned to a later leader.
func (o *Order) HaveTurned(nodes []base.NodeID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !slices.ContainsFunc(nodes, func(node base.NodeID) bool {
		x := o.nodes[node]
		return x == nil || x.stage != past
	})
}

// Lost is called when the link to a node is lost, or when the node has stopped forwarding. If the
// node is the former leader, no more messages are accepted from it. The caller must then ask the
// returned nodes for another barrier, which they send after the messages that they publish again.
func (o *Order) Lost(node base.NodeID, link bool) (term uint64, ask []base.NodeID) {
	o.mu.Lock()
	if x := o.nodes[node]; x != nil && link {
		x.owed = 0
		if x.stage == doubtful { // no old message can arrive over the lost link
			x.stage = early
		}
	}
	if o.former == node {
		ask = o.closeLocked()
	}
	term = o.term
	o.mu.Unlock()
	o.release()
	return term, ask
}

// closeLocked stops accepting messages from the former leader. It returns the nodes whose messages
// may be lost there.
func (o *Order) closeLocked() (nodes []base.NodeID) {
	o.former = 0
	for id, x := range o.nodes {
		if x.relayed {
			x.relayed = false
			x.owed++
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// End releases all held messages, because another replica leads. From now on, no messages are
// accepted from the former leader, nor messages that nodes have kept, because both may be older
// than the released ones. The results are as for Lost.
func (o *Order) End() (term uint64, ask []base.NodeID) {
	o.mu.Lock()
	ask, term = o.closeLocked(), o.term
	for _, x := range o.nodes {
		x.owed = 0
	}
	o.mu.Unlock()
	o.release()
	return term, ask
}

// release passes on the held messages of the nodes whose barriers have all arrived.
func (o *Order) release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.far {
		for _, x := range o.nodes {
			if x.waits() {
				return
			}
		}
	}
	term, settled := o.term, true
	for node, x := range o.nodes {
		if !x.waits() && !x.releasing {
			o.releaseLocked(node, x)
		}
		if o.term != term { // another leadership began meanwhile
			return
		}
		settled = settled && x.stage != early && !x.waits()
	}
	if settled {
		o.former = 0
	}
	if o.former == 0 {
		maps.DeleteFunc(o.nodes, func(_ base.NodeID, x *origin) bool { return x.stage == current })
	}
	o.holds.Store(len(o.nodes) > 0)
}

func (o *Order) releaseLocked(node base.NodeID, x *origin) {
	x.releasing = true
	for term := o.term; o.term == term && !x.waits() && len(x.first)+len(x.msgs) > 0; {
		first, list := x.first, x.msgs
		x.first, x.msgs = nil, nil
		o.mu.Unlock()
		size := 0
		for _, m := range slices.Concat(first, list) {
			size += sizeOf(m)
		}
		for _, m := range slices.Concat(o.InOrder(first), list) {
			o.Take(node, m)
		}
		o.mu.Lock()
		if o.term == term {
			o.bytes -= size
		}
	}
	x.releasing = false
	if !x.waits() && x.stage == early {
		x.stage = current
	}
}

// InOrder takes a list of repeated messages, and refuses each that the stream lacks although it has
// a later one. A leader had refused these messages before, and its answers were lost. InOrder
// returns the other messages.
func (o *Order) InOrder(list []*router.Msg) []*router.Msg {
	if len(list) == 0 {
		return nil
	}
	has := o.Has(list)
	last := len(list) - 1
	for ; last >= 0 && !has[last]; last-- {
	}
	rest := make([]*router.Msg, 0, len(list))
	for i, m := range list {
		if i < last && !has[i] {
			o.Refuse(m)
		} else {
			rest = append(rest, m)
		}
	}
	return rest
}

func sizeOf(m *router.Msg) int { return len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Payload) }

func cloneMsg(m *router.Msg) *router.Msg {
	all := make([]byte, 0, sizeOf(m)+len(m.To))
	part := func(b []byte) []byte {
		if len(b) == 0 {
			return nil
		}
		at := len(all)
		all = append(all, b...)
		return all[at:len(all):len(all)]
	}
	return &router.Msg{Subject: part(m.Subject), Reply: part(m.Reply), Header: part(m.Header), Payload: part(m.Payload), To: part(m.To), Sender: m.Sender}
}
