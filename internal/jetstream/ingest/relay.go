package ingest

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/leaderchange"
	"weir/internal/protocol/apierr"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// # Changes of a stream's leader
//
// The DESIGN.md of package leaderchange describes the protocol. This file has the former leader's
// part, and the next leader's handling of forwarded commands.

const (
	// ForwardTime is how long a replica that has lost leadership takes messages for the next
	// leader. Messages that it has not forwarded by then are refused.
	ForwardTime = 2 * time.Second
	// forwardRetry is the pause before another attempt when the link to the leader is full.
	forwardRetry = 10 * time.Millisecond
	// minDuplicateWindow is the shortest duplicate window with which a message may be published
	// again after the loss of a leader.
	minDuplicateWindow = 5 * time.Second
)

// notKnown is the error for a message that may or may not be stored.
var notKnown = apierr.JSClusterNotAvailErr

// relay is the state of an ingest while it takes messages for the next leader.
type relay struct {
	count int // counts the lost leaderships, to recognize an outdated timer
	// to is the node to which messages were forwarded, or 0. The remaining messages go to no other
	// leader, which could store them before the messages that to has.
	to    base.NodeID
	early []earlyBatch
}

// earlyBatch is a batch that was forwarded to this replica before it knew that it is the next
// leader.
type earlyBatch struct {
	*batch
	from base.NodeID
	term uint64 // the term of the leader that the batch is meant for
}

// relayLocked stops proposing after leadership was lost. The ingest then takes messages for the
// next leader, for ForwardTime.
func (in *Ingest) relayLocked() {
	if in.role == ended || in.role == relaying {
		return
	}
	if in.role == leading {
		in.relay = relay{count: in.relay.count}
	}
	in.role = relaying
	in.endLinesLocked()
	in.relay.count++
	now := in.relay.count
	in.node.Clock.AfterFunc(ForwardTime, func() {
		in.mu.Lock()
		over := in.role == relaying && in.relay.count == now
		in.mu.Unlock()
		if over {
			in.Stop()
		}
	})
}

// LeadershipLost is called when leadership was lost, also if this replica was elected again.
func (in *Ingest) LeadershipLost() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.role == leading {
		in.relayLocked()
	}
}

// refuseAll sends error 10008 to publishers whose messages may or may not be stored.
func (in *Ingest) refuseAll(replies []string) {
	if in.silent.Load() {
		return
	}
	for _, reply := range replies {
		if reply != "" {
			in.reply(reply, in.publishError(notKnown, 0))
		}
	}
}

// TermBegan is called when the first entry of a term was applied and all earlier entries were
// answered. Commands of earlier terms that are still in flight are in no log, so they are proposed
// again or forwarded.
func (in *Ingest) TermBegan(term uint64) {
	in.mu.Lock()
	lost := in.takeUnderWayLocked(term)
	var left []string
	if len(lost) > 0 {
		for _, b := range lost {
			b.drop()
		}
		in.putBack(lost...)
		if !in.role.takes() {
			left = in.stopLocked()
		}
	}
	in.mu.Unlock()
	in.refuseAll(left)
	in.More()
}

// nextLeader returns the node and term of the leader to forward to, or 0 if no such leader is known
// yet.
func (in *Ingest) nextLeader() (node base.NodeID, term uint64) {
	if l := in.replica.Leader(); !l.Self && l.Leader != 0 && in.node.Linked(l.LeaderNode) {
		return l.LeaderNode, l.Term
	}
	return 0, 0
}

// forward sends the gathered commands to the next leader. It waits until the outcome of all
// commands in flight is known.
func (in *Ingest) forward() {
	to, term := in.nextLeader()
	if to == 0 {
		return
	}
	in.supersede() // the next leader does not wait for this replica's predecessors
	in.mu.Lock()
	var left []string
	switch {
	case in.role != relaying || in.isUnderWayLocked() || term < in.laterTerm: // wait: commands are in flight, or to is outdated
	case in.relay.to != 0 && in.relay.to != to:
		left = in.stopLocked()
	default:
		in.forwardLocked(to, term)
	}
	in.mu.Unlock()
	in.refuseAll(left)
}

func (in *Ingest) forwardLocked(to base.NodeID, term uint64) {
	for b := in.nextLocked(); b != nil; b = in.nextLocked() {
		b.drop()
		if b.result != nil && b.result.refused {
			in.reserve(-b.size)
			continue
		}
		if in.node.Send(to, leaderchange.FrameForward, b.encode(in.Group, term)) != nil {
			in.putBack(b)
			in.node.Clock.AfterFunc(forwardRetry, in.More)
			return
		}
		if b.barrier == nil {
			in.relay.to = to
			in.noteForwarded(to, b.replies)
		}
		for _, t := range b.traced {
			t.stored(true)
		}
		in.reserve(-b.size)
		in.recycle(b)
	}
}

// noteForwarded records the forwarded messages of this node's own clients, so that this node
// answers them if the next leader is lost, too.
func (in *Ingest) noteForwarded(to base.NodeID, replies []string) {
	for _, reply := range replies {
		if reply != "" && !in.node.Router.HasPeerInterest(in.Account, reply) {
			in.node.publishers.Sent(in.Account.Name(), in.queueGroup(), to, &router.Msg{Reply: []byte(reply)})
		}
	}
}

// encode returns the frame that forwards b to the leader of a group in a term.
func (b *batch) encode(id base.GroupID, term uint64) []byte {
	if b.barrier != nil {
		return b.barrier.Encode(id)
	}
	buf := make([]byte, 0, len(b.cmd)+64+48*len(b.replies))
	if b.staged {
		buf = leaderchange.AppendForward(buf, id, term, leaderchange.ForwardStaged)
	} else {
		buf = append(leaderchange.AppendForward(buf, id, term, leaderchange.ForwardBatch), byte(b.kind))
		buf = binary.AppendUvarint(buf, uint64(len(b.replies)))
		for _, reply := range b.replies {
			buf = base.AppendBlock(buf, reply)
		}
		for i := range b.parts {
			p := &b.parts[i]
			buf = groupstate.AppendPart(buf, p.FastPart)
			buf = binary.AppendUvarint(buf, p.maxFlow)
		}
	}
	buf = base.AppendBlock(buf, b.id)
	buf = binary.AppendUvarint(buf, uint64(b.count))
	return append(buf, b.cmd[b.room:]...)
}

// decodeForwarded decodes the part of encode's frame after the group, the term and the kind. It
// returns nil for a malformed frame. The batch shares no memory with the frame.
func decodeForwarded(what byte, d *base.Decoder) *batch {
	b := new(batch)
	switch what {
	case leaderchange.ForwardStaged:
		b.staged = true
	case leaderchange.ForwardBatch:
		b.kind = groupstate.Kind(d.Byte())
		for n := d.Uvarint(); n > 0 && !d.Bad; n-- {
			b.replies = append(b.replies, string(d.Block()))
		}
		if b.kind == groupstate.KindFastPublish {
			for range b.replies {
				b.parts = append(b.parts, decodePart(d))
			}
		}
	default:
		d.Fail()
	}
	b.id, b.count = string(d.Block()), int(d.Uvarint())
	if b.kind == groupstate.KindStoreAndAck && len(b.replies) == 1 {
		b, _ := newResult(bytes.Clone(d.Rest), b.replies[0], b.id, b.count)
		return b
	}
	b.cmd = append([]byte(nil), d.Rest...)
	b.size = len(b.cmd)
	if d.Bad || !b.staged && len(b.replies) == 0 {
		return nil
	}
	return b
}

func decodePart(d *base.Decoder) (p fastPart) {
	p.ID = string(d.Block())
	if p.ID != "" {
		p.Seq = d.Uvarint()
		flags := d.Byte()
		p.Op, p.GapOK = stream.FastOp(flags>>1), flags&1 != 0
	}
	p.maxFlow = d.Uvarint()
	return p
}

// takeForward handles a FrameForward from a former leader or from a publisher's node.
func (n *Node) takeForward(from base.NodeID, frame []byte) {
	d := base.Decoder{Rest: frame}
	id, term, what := base.GroupID(d.Uvarint()), d.Uvarint(), d.Byte()
	in := n.Find(id)
	if d.Bad || in == nil {
		return
	}
	switch what {
	case leaderchange.ForwardMessages:
		list, how := leaderchange.DecodeMessages(&d)
		if how == leaderchange.MaybeStored {
			in.takeStoredBefore(from, term, list)
			return
		}
		for _, m := range list {
			in.takeAgain(from, term, m, how)
		}
	case leaderchange.ForwardBarrier:
		switch x, ok := leaderchange.DecodeBarrier(&d); {
		case ok && x.Former == from:
			in.takeForwarded(from, term, &batch{barrier: &x})
		case ok:
			in.order.Passed(x)
		}
	default:
		if b := decodeForwarded(what, &d); b != nil {
			in.takeForwarded(from, term, b)
		}
	}
}

// takeForwarded handles a batch that a former leader has forwarded to the leader of a term.
func (in *Ingest) takeForwarded(from base.NodeID, term uint64, b *batch) {
	in.mu.Lock()
	behind := slices.ContainsFunc(in.relay.early, func(b earlyBatch) bool { return b.from == from })
	early := (term > in.term || behind) && in.role != ended
	taken := !early && in.role.takes() && in.order.TakesFrom(from, term)
	switch {
	case early:
		in.laterTerm = max(in.laterTerm, term)
		in.relayLocked()
		in.relay.early = append(in.relay.early, earlyBatch{b, from, term})
	case taken && b.barrier == nil:
		in.queueLocked(b)
	}
	in.mu.Unlock()
	switch {
	case taken && b.barrier != nil:
		in.order.Passed(*b.barrier)
	case !taken && !early:
		in.refuseAll(b.replies)
	}
	in.More()
}

// queueLocked appends a forwarded batch to the queue.
func (in *Ingest) queueLocked(b *batch) {
	if b.staged && in.role == leading {
		in.restageLocked(b)
		return
	}
	in.endLinesLocked() // b may have later messages of the publishers in these lines
	in.reserve(b.size)
	in.push(b)
}

// takeAgain takes a message that its publisher's node has kept until there was a leader. term is
// the term of the leader that asked for the message.
func (in *Ingest) takeAgain(from base.NodeID, term uint64, m *router.Msg, how leaderchange.Attempt) {
	in.mu.Lock()
	takes := in.role.takes() && (how == leaderchange.PublishedOnce || in.rules.Duplicates >= minDuplicateWindow)
	in.mu.Unlock()
	if !takes || !in.order.HoldFirst(from, term, m, in.room()) {
		in.refuseAll([]string{string(m.Reply)})
	}
}

// takeStoredBefore takes messages that a node sends again after its link to this leader was lost
// for a moment. They may be stored already. They come before the messages that their clients have
// published since.
func (in *Ingest) takeStoredBefore(from base.NodeID, term uint64, list []*router.Msg) {
	in.mu.Lock()
	// A leader that has stepped down for lack of a majority may be elected again, and otherwise
	// forwards the messages. Once it has forwarded any, it no longer knows which of them it had.
	lacksSuccessor := in.role == relaying && in.relay.to == 0 && in.laterTerm <= in.term
	takes := (in.role == leading || lacksSuccessor) && term == in.term && in.rules.Duplicates >= minDuplicateWindow
	in.mu.Unlock()
	if !takes || in.order.Holds() {
		for _, m := range list {
			in.refuseAll([]string{string(m.Reply)})
		}
		return
	}
	for _, m := range in.order.InOrder(list) {
		in.takeOne(from, nil, m, nil)
	}
}

// restageLocked continues with an atomic batch that a former leader had staged.
func (in *Ingest) restageLocked(b *batch) {
	if in.staged[b.id] == nil && in.rules.AllowAtomic && in.admitLocked(&in.node.limits.Load().batches) {
		in.staged[b.id] = &staged{msgs: b.cmd, count: b.count, touched: in.node.Clock.Now(), acking: hasAcks(b.cmd)}
		in.batches.bytes.add(len(b.cmd), maxStagedBytes) // the former leader has accepted these bytes
	}
}

// has reports for each message of a list whether the stream has stored it, or this replica has it
// queued or in flight.
func (in *Ingest) has(list []*router.Msg) []bool {
	taken := make(map[string]bool)
	in.mu.Lock()
	all := slices.Concat(in.inflight.list, in.urgent.list, in.all())
	for _, l := range in.lines {
		all = append(all, l.all()...)
	}
	for _, b := range all {
		for _, reply := range b.replies {
			taken[reply] = reply != ""
		}
	}
	in.mu.Unlock()
	has := make([]bool, len(list))
	for i, m := range list {
		has[i] = taken[string(m.Reply)] || len(m.Header) > 0 && in.replica.HasMessageID(m.Header, string(m.Subject))
	}
	return has
}

// takeHeld takes a message that Order has held back. It refuses the message if this replica has
// stopped taking messages.
func (in *Ingest) takeHeld(node base.NodeID, m *router.Msg) {
	in.mu.Lock()
	takes := in.role.takes()
	in.mu.Unlock()
	if takes {
		in.takeOne(node, nil, m, nil)
	} else {
		in.refuseAll([]string{string(m.Reply)})
	}
}

// room returns how many bytes Order may hold back while it waits for a former leader.
func (in *Ingest) room() int { return in.node.limits.Load().backlog.bytes() }

// succeedLocked starts the Order of a new leadership. It returns the messages that an earlier
// leadership of this replica still held back, the former leader's node, and the nodes to ask for
// barriers.
func (in *Ingest) succeedLocked(lead *rafthost.LeaderInfo) (left []*router.Msg, former base.NodeID, nodes []base.NodeID) {
	if !in.node.Clustered || lead.FormerTerm == in.term { // no other replica has led since this one
		return nil, 0, in.resumeLocked(lead.Term)
	}
	rank := int32(min(lead.FormerTerm, router.MaxRank))
	for _, node := range in.node.Router.GroupNodes(in.Account, in.rules.Subjects, in.queueGroup(), rank) {
		former = node
	}
	before := in.replica.Former()
	nodes = in.node.forwarders()
	far := false
	if former == 0 {
		if others := in.node.farForwarders(before); len(others) > 0 {
			former, far, nodes = others[0], true, append(nodes, others...)
		}
	}
	// A replica that was just opened has seen no leader, but it may have led before a restart, and
	// other nodes may hold messages for its successor.
	if former == 0 && in.term == 0 && before == 0 && lead.IsFirst() {
		return nil, 0, nil
	}
	return in.order.Begin(leaderchange.Leadership{
		Term: lead.Term, Former: former, Far: far, Nodes: nodes, LedBefore: in.term != 0,
	}), former, nodes
}

// resumeLocked continues the Order of this replica's last leadership. It returns the nodes to ask
// for barriers: a node that has lost its link to this one may hold messages for the next term. If
// the last change of leader is not over, its barriers still count, and no node is asked.
func (in *Ingest) resumeLocked(term uint64) (nodes []base.NodeID) {
	in.order.Resume()
	if !in.node.Clustered || in.term == 0 || in.order.Holds() {
		return nil
	}
	nodes = in.node.forwarders()
	in.order.Begin(leaderchange.Leadership{Term: term, Nodes: nodes})
	return nodes
}

// supersede stops waiting for a former leader, because a later leader has replaced this replica.
func (in *Ingest) supersede() {
	term, nodes := in.order.End()
	in.ask(term, 0, nodes)
}

// ask asks nodes for barriers. A node whose link was reported lost is not asked: an old connection
// might still accept the frame, and no answer would come.
func (in *Ingest) ask(term uint64, former base.NodeID, nodes []base.NodeID) {
	frame := leaderchange.EncodeAsk(in.Group, term, former)
	for _, node := range nodes {
		if !in.node.Linked(node) || in.node.send(node, leaderchange.FrameAsk, frame) != nil {
			in.Lost(node, true)
		}
	}
}

// Lost is called when a node stops taking messages for this stream, or, if link is true, when the
// link to the node is lost.
func (in *Ingest) Lost(node base.NodeID, link bool) {
	if term, nodes := in.order.Lost(node, link); len(nodes) > 0 {
		in.ask(term, 0, nodes)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if link {
		in.slowed = slices.DeleteFunc(in.slowed, func(n base.NodeID) bool { return n == node })
	}
	if link && in.role != leading && in.term != 0 {
		in.order.Turned(node)
	}
}

// takeBarrier handles a FrameBarrier on a former leader: the node from will send it no more
// messages of the stream.
func (n *Node) takeBarrier(from base.NodeID, frame []byte) {
	d := base.Decoder{Rest: frame}
	id, term := base.GroupID(d.Uvarint()), d.Uvarint()
	if in := n.Find(id); in != nil && d.Done() {
		in.takeBarrier(leaderchange.Barrier{Node: from, Former: n.Self, Term: term})
	}
}

func (in *Ingest) takeBarrier(x leaderchange.Barrier) {
	in.mu.Lock()
	if x.Term <= in.term { // an outdated barrier: this replica has been elected again
		in.mu.Unlock()
		return
	}
	in.laterTerm = max(in.laterTerm, x.Term) // this replica may not have heard of the term yet
	if in.role == leading {
		in.relayLocked()
	}
	in.mu.Unlock()
	in.supersede() // the node's held messages must be queued before its barrier
	in.mu.Lock()
	in.order.Turned(x.Node)
	if in.role == relaying {
		in.closeOpen()
		for id, b := range in.staged {
			if b.from == x.Node {
				in.unstageLocked(id)
				in.full = append(in.full, &batch{staged: true, id: id, count: b.count, cmd: b.msgs})
			}
		}
		in.full = append(in.full, &batch{barrier: &x})
	}
	in.mu.Unlock()
	in.More()
}

// Forwarding reports whether messages may still come that have to be forwarded.
func (in *Ingest) Forwarding() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.role != relaying {
		return false
	}
	if len(in.full) > 0 || in.open != nil || in.isUnderWayLocked() {
		return true
	}
	// Clients cannot publish to a stream without subjects, such as a mirror.
	return len(in.rules.Subjects) > 0 && !in.order.HaveTurned(in.node.forwarders())
}

// queueGroup returns the queue group in which the stream's replicas subscribe to its subjects. It
// is empty without a cluster.
func (in *Ingest) queueGroup() string {
	if !in.node.Clustered {
		return ""
	}
	return leaderchange.QueueGroup(in.Group)
}
