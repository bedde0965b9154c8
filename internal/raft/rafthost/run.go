package rafthost

import (
	"fmt"
	"slices"
	"sync"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// raftNode is a group's RawNode and the state beside it, all guarded by raftMu. A Raft worker holds
// raftMu while it runs the group.
type raftNode struct {
	identity
	g *Group

	raftMu  sync.Mutex
	rn      *raft.RawNode
	storage *storage
	members *members
	// hard is Raft's latest hard state, and written the last hard state that went to the log. A
	// change of only the commit index is written when the group is idle (saveCommit), or by
	// keepCommit.
	hard, written *pb.HardState
	soft          raft.SoftState
	ticks         uint64 // since the replica was opened
	reads         reads
	change        *memberChange
	incoming      *snapshotMeta // the snapshot that Raft is about to accept

	leadership
	singleMember
	sleep
	contacts
	candidacy
	turnState
	comparison
	caution caution
	// others are the replicas to ask for the leader while this replica has no members.
	others   []base.Replica
	progress progress
	commits  commitTimes
	early    earlyApply
}

// leadership is state that is reset when the replica stops leading.
type leadership struct {
	ownTerm uint64     // index of the first entry of this leadership, 0 if none
	held    []proposal // proposals that wait for the end of a leadership transfer
	// proposedAt is members.index plus one at the time of the last proposed change, or 0 if none
	// was proposed.
	proposedAt uint64
	news       commitNews
	fetches    map[uint64]fetch     // by follower; see fetched
	large      map[uint64]largeSent // by follower
}

// singleMember is the state with which a group's only member applies entries before they are
// durable.
type singleMember struct {
	// beginsAlone means that the group is new, this replica is its only member, and no data has
	// been proposed yet. Until then its writes, such as its vote, are not synced. They become
	// durable with the first entry for which a client waits.
	beginsAlone bool
	changeAt    uint64 // index of the last change of members that was appended
}

// worker is one worker's scratch space.
type worker struct {
	h     *Host
	in    inbox
	boxes []*outbox // outboxes to flush at the end of the round
	// applies means that this is an apply worker, and owesWrite that it must call Log.WriteHere.
	applies, owesWrite bool
}

func (h *Host) runWorker() {
	w := &worker{h: h}
	var groups []*Group
	for {
		var ok bool
		if groups, ok = h.ready.Pop(groups[:0], 16); !ok {
			return
		}
		for i, g := range groups {
			g.run(w)
			groups[i] = nil
		}
		w.flush()
	}
}

func (w *worker) flush() {
	for i, b := range w.boxes {
		w.h.peers.flush(b)
		w.boxes[i] = nil
	}
	w.boxes = w.boxes[:0]
}

func (w *worker) touch(b *outbox) {
	if !slices.Contains(w.boxes, b) {
		w.boxes = append(w.boxes, b)
	}
}

// run processes the group's inbox.
func (g *Group) run(w *worker) {
	g.mu.Lock()
	g.queued = false
	g.runAndUnlock(w)
}

func (g *Group) runAndUnlock(w *worker) {
	if g.err != nil {
		g.mu.Unlock()
		return
	}
	g.running = true
	w.in, g.in = g.in, w.in
	g.mu.Unlock()

	err := g.node.digest(w)
	w.in.clear()

	g.mu.Lock()
	g.running = false
	if !g.in.empty() && g.err == nil {
		g.scheduleLocked()
	}
	if g.closed {
		g.cond.Broadcast()
	}
	g.mu.Unlock()
	if err != nil {
		g.fail(err)
	}
}

// clear empties the inbox for the next group. It keeps only small slices, so that the large buffers
// of a busy group do not end up with an idle one.
func (in *inbox) clear() {
	const keep = 256
	if cap(in.messages) > keep || cap(in.proposals) > keep {
		*in = inbox{}
		return
	}
	clear(in.messages)
	clear(in.proposals)
	clear(in.controls)
	*in = inbox{messages: in.messages[:0], proposals: in.proposals[:0], controls: in.controls[:0]}
}

func (n *raftNode) digest(w *worker) (err error) {
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	defer n.recovered(&err)
	if n.rn == nil {
		return nil // Open failed
	}
	in := &w.in
	for _, m := range in.messages {
		n.step(m, w)
	}
	for _, f := range in.controls {
		f()
	}
	if len(in.proposals) > 0 || len(n.held) > 0 {
		n.propose(in.proposals)
	}
	for range in.ticks {
		n.doTick()
	}
	n.pursueTurn()
	n.pursueChange()
	n.pursueReads()
	if err := n.drain(w); err != nil {
		return err
	}
	n.maybeQuiesce(w)
	n.pursueChores()
	return nil
}

// recovered turns a panic of the Raft library, including one over an unreadable log, into an error.
// Other panics are bugs, and continue.
func (n *raftNode) recovered(err *error) {
	switch p := recover().(type) {
	case nil:
	case raftPanic:
		*err = p
		if n.storage.err != nil {
			*err = fmt.Errorf("%w (%v)", n.storage.err, p)
		}
	default:
		if n.storage.err == nil {
			panic(p)
		}
		*err = n.storage.err
	}
}

// step passes a message from a peer, or from the group's own storage, to Raft. A message that is
// addressed to a peer has waited for the disk, and is sent now.
func (n *raftNode) step(m *pb.Message, w *worker) {
	from := m.GetFrom()
	if m.GetTo() != uint64(n.replica) {
		n.send(m, w)
		return
	}
	if isAppendResult(m) {
		n.early.noteStored(m)
	}
	if !raft.IsLocalMsg(m.GetType()) && from != uint64(n.replica) {
		h := historyOf(m)
		if n.leaving || n.isForeign(h) {
			return
		}
		if asksForVote(m) {
			delete(n.agreed, from)
		}
		if n.quiesced && !n.wakes(m, w) {
			return
		}
		n.wake()
		n.heardFrom(m)
		if len(m.GetEntries()) > 0 || (m.GetType() != pb.MsgHeartbeat && m.GetType() != pb.MsgHeartbeatResp) {
			n.idle = 0
		}
		n.commitNamedChange(m, h)
		if !n.accepts(m, h, w) || !n.checkAcknowledged(m) {
			return
		}
		n.learnCommit(m.GetTerm(), commitOfLeader(m))
		n.noteLargeArrived(m)
		if n.asksTooEarly(m) {
			return
		}
	}
	// An error only means that the message is out of place, which is normal on a network.
	_ = n.rn.Step(m)
	if n.campaigns > 0 {
		n.leaveLostLeader(from)
	}
}

// checkAcknowledged stops the replica if its log and the leader's contradict each other, because a
// node has returned with an older copy of its disk. Either this replica lacks entries that it has
// acknowledged, which would make Raft panic, or the leader lacks committed entries. The histories
// reveal the second case earlier, unless they do not reach back far enough.
func (n *raftNode) checkAcknowledged(m *pb.Message) (ok bool) {
	if m.GetTerm() < n.hard.GetTerm() {
		return true
	}
	if m.GetType() == pb.MsgHeartbeat {
		if last, err := n.log.LastIndex(); err == nil && m.GetCommit() > last {
			panic(n.storage.note(base.Corruptf("entry %d was acknowledged, but the log ends at %d", m.GetCommit(), last)))
		}
	}
	for _, e := range m.GetEntries() {
		if e.GetIndex() > n.hard.GetCommit() {
			break
		}
		if term, err := n.log.Term(e.GetIndex()); err == nil && term != e.GetTerm() {
			n.diverge(fmt.Sprintf("entry %d was committed in term %d, and the leader has another one of term %d", e.GetIndex(), term, e.GetTerm()))
			return false
		}
	}
	return true
}

func (n *raftNode) propose(ps []proposal) {
	if n.soft.RaftState != raft.StateLeader {
		n.held = nil // LeaderChange informs their callers
		return
	}
	n.startTicks()
	n.idle = 0
	if len(n.held) > 0 {
		ps = append(n.held, ps...)
		n.held = nil
	}
	term := n.hard.GetTerm()
	entries := make([]*pb.Entry, 0, len(ps))
	slab := make([]pb.Entry, len(ps))
	for i, p := range ps {
		if p.term == term {
			slab[i].Data = p.data
			entries = append(entries, &slab[i])
		}
	}
	if len(entries) == 0 {
		return
	}
	m := &pb.Message{Type: pb.MsgProp.Enum(), From: new(uint64(n.replica)), Entries: entries}
	if n.rn.Step(m) != nil {
		// A transfer of leadership is under way. If it succeeds, LeaderChange informs the callers.
		// Otherwise it ends within an election timeout, and the proposals are tried again.
		n.held = append([]proposal(nil), ps...)
	}
}

// drain handles Raft's Ready until there is none.
//
// The library allows a candidate to ask for votes before its own term and vote are durable. If the
// candidate won such an election and then lost power, it could lead the same term again, with other
// entries. So requests for votes are sent like responses: only when all of this replica's appends
// are durable.
func (n *raftNode) drain(w *worker) error {
	for n.rn.HasReady() || n.releaseCommitted() {
		rd := n.rn.Ready()
		commits := rd.HardState.GetCommit() > n.hard.GetCommit() && n.soft.RaftState == raft.StateLeader
		if rd.HardState != nil && !raft.IsEmptyHardState(rd.HardState) {
			termChanged := rd.HardState.GetTerm() != n.hard.GetTerm()
			n.hard = rd.HardState
			n.g.committed.Store(n.hard.GetCommit())
			if termChanged && rd.SoftState == nil {
				n.leaderChanged(n.soft, rd.Entries)
			}
		}
		if rd.SoftState != nil {
			n.leaderChanged(*rd.SoftState, rd.Entries)
		}
		for _, rs := range rd.ReadStates {
			n.readConfirmed(rs)
		}
		var toAppend *pb.Message
		var questions []*pb.Message
		for _, m := range rd.Messages {
			switch {
			case m.GetTo() == raft.LocalAppendThread:
				toAppend = m
			case m.GetTo() == raft.LocalApplyThread:
				n.keepCommit(m.GetEntries())
				n.g.enqueueApply(applyTask{entries: m.GetEntries(), committed: n.h.o.Clock.Now(), responses: m.GetResponses()})
			case asksForVote(m):
				questions = append(questions, m)
			case !commits || !n.withholdsCommit(m):
				n.send(m, w)
			}
		}
		if commits {
			n.news.told = rd.HardState.GetCommit()
		}
		// Append last, because Go runs the goroutine that was woken last first. So the disk starts
		// to work, and committed entries are applied meanwhile.
		if toAppend != nil {
			toAppend.Responses = append(toAppend.Responses, questions...) // this append has the candidate's own vote
			if err := n.append(toAppend, w); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *raftNode) send(m *pb.Message, w *worker) {
	if m.GetType() == pb.MsgSnap {
		n.sendSnapshot(m)
		return
	}
	node := n.address(base.ReplicaID(m.GetTo()))
	if node == 0 || !n.sign(m) {
		return
	}
	n.nameLastChange(m)
	if m.GetType() == pb.MsgHeartbeat {
		n.news.owed = false
		m.Index = new(n.hard.GetCommit()) // see commitOfLeader
	}
	if isResponse(m) {
		m.Commit = new(n.g.applied.Load())
	}
	to, size := destination{node: node}, messageBound(m)
	if m.GetType() == pb.MsgApp {
		_, to.large = n.large[m.GetTo()]
		if size >= largeMessage {
			n.sendLarge(node, m, size)
			return
		}
	}
	w.touch(w.h.peers.add(to, recordMessage, size, func(b []byte) []byte { return appendMessage(b, n.id, m) }))
}

func asksForVote(m *pb.Message) bool {
	return m.GetType() == pb.MsgVote || m.GetType() == pb.MsgPreVote
}

// isResponse reports whether m answers a leader. Raft does not use the Commit field of responses,
// so it carries the sender's applied index.
func isResponse(m *pb.Message) bool {
	return m.GetType() == pb.MsgAppResp || m.GetType() == pb.MsgHeartbeatResp
}

// append writes entries, the hard state and a snapshot mark to the log. The messages that depend on
// them are sent when they are durable (appended), never before.
func (n *raftNode) append(m *pb.Message, w *worker) error {
	b := raftlog.Batch{Group: n.id, Replica: n.replica, Entries: m.GetEntries(), Applied: n.g.applied.Load()}
	if s := m.GetSnapshot(); s != nil && !raft.IsEmptySnap(s) {
		n.snapshotAccepted(s, &b)
	}
	elected := n.hard.GetTerm() != n.written.GetTerm() || n.hard.GetVote() != n.written.GetVote()
	if len(b.Entries) == 0 && b.Snapshot == nil && !elected {
		n.afterAppends(m.GetResponses(), w)
		return nil
	}
	if n.hard.GetCommit() != n.written.GetCommit() || elected {
		b.HardState = n.hard
		n.written = n.hard
	}
	n.beginsAlone = n.beginsAlone && b.Snapshot == nil && !slices.ContainsFunc(b.Entries, func(e *pb.Entry) bool { return len(e.GetData()) > 0 })
	b.Relaxed = n.beginsAlone || n.mayRelax(b.Entries) && b.Snapshot == nil && !elected
	b.MustSync = !b.Relaxed
	if w.applies && (b.Relaxed || !n.isStored()) {
		b.CallerWrites, w.owesWrite = true, true
	}
	if n.soft.RaftState == raft.StateLeader {
		n.noteUrgent(b.Entries)
	}
	if n.soft.RaftState == raft.StateLeader && n.ownTerm == 0 {
		for _, e := range b.Entries {
			if e.GetTerm() == n.hard.GetTerm() {
				n.ownTerm = e.GetIndex()
				break
			}
		}
	}
	n.fenceAppend(&b, m.GetResponses())
	n.g.write(b, m.GetResponses())
	return nil
}

// mayRelax reports whether entries may be applied before they are durable. A new member must never
// receive an entry that this replica could still lose. So from the append of a change of members
// on, entries must be durable first, until the change is applied and has added no replica. The same
// holds for a new leader until its first entry is applied, because earlier entries may change the
// members.
func (n *raftNode) mayRelax(entries []*pb.Entry) bool {
	if n.g.relaxed == nil || !n.h.takes(relaxedEntries) || len(n.members.nodes) != 1 {
		return false
	}
	all := n.ownTerm != 0 && n.g.applied.Load() >= n.ownTerm
	for _, e := range entries {
		if e.GetType() != pb.EntryNormal {
			n.changeAt = e.GetIndex()
		}
		all = all && n.g.relaxed(e.GetData())
	}
	return all && n.changeAt <= n.members.index
}

// write appends to the log; responses are delivered when b is durable.
func (g *Group) write(b raftlog.Batch, responses []*pb.Message) {
	g.mu.Lock()
	g.appends = append(g.appends, responses)
	g.mu.Unlock()
	g.appendLog(b, g.appended)
}

// appended runs on the goroutine that writes the log, once per append, in their order.
func (g *Group) appended(err error) {
	g.mu.Lock()
	responses := g.appends[0]
	g.appends[0] = nil
	g.appends = g.appends[1:]
	if len(g.appends) == 0 {
		g.appends = nil
	}
	if g.closed {
		g.cond.Broadcast()
	}
	if err == nil {
		g.respondLocked(responses, g.commitsHere.Load())
	}
	g.mu.Unlock()
	if err != nil {
		g.fail(fmt.Errorf("append to the log: %w", err))
	}
}

// afterAppends delivers responses that need no new append, but must wait for the appends under way.
func (n *raftNode) afterAppends(responses []*pb.Message, w *worker) {
	if n.g.delayed(responses...) {
		return
	}
	for _, r := range responses {
		n.step(r, w)
	}
}

// delayed queues messages until the appends under way are durable. It returns false, and queues
// nothing, if no append is under way.
func (g *Group) delayed(ms ...*pb.Message) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := len(g.appends)
	if n > 0 {
		g.appends[n-1] = append(g.appends[n-1], ms...)
	}
	return n > 0
}

func (g *Group) appending() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.appends) > 0
}

// leaderChanged publishes a new role, leader or term. It queues the call of LeaderChange after the
// entries that already wait to be applied. entries are the entries that are about to be appended.
func (n *raftNode) leaderChanged(soft raft.SoftState, entries []*pb.Entry) {
	n.soft = soft
	info := LeaderInfo{
		Leader:     base.ReplicaID(soft.Lead),
		LeaderNode: n.address(base.ReplicaID(soft.Lead)),
		Term:       n.hard.GetTerm(),
		Self:       soft.RaftState == raft.StateLeader,
	}
	if info.Self && n.current.term != info.Term {
		n.beginReign(entries)
	}
	if info.Leader != 0 {
		n.campaigns, n.ledTerm = 0, info.Term
	}
	n.g.mu.Lock()
	old := n.g.leader
	if old == info || (old.Leader == 0 && info.Leader == 0) {
		n.g.leader.Term = info.Term
		n.g.mu.Unlock()
		return
	}
	n.g.leader = info
	n.reads.asked = false // the old leader may never answer
	if len(n.g.waits.asked)+len(n.g.waits.read) > 0 {
		n.g.in.kick = true
	}
	if old.Self != info.Self || old.Term != info.Term {
		n.g.pending = 0
	}
	n.g.mu.Unlock()
	n.idle = 0
	if !info.Self {
		n.leadership = leadership{}
		n.failChange(ErrNotLeader)
	}
	if info.Leader == 0 && n.campaigns == 0 {
		n.campaignSoon(campaignRetry+n.turn(), campaignAttempts)
	}
	task := applyTask{leader: &info}
	if info.Self {
		task.before = lastBefore(info.Term, entries)
	}
	n.g.enqueueApply(task)
}

// lastBefore returns the index before the first entry of term in entries, or 0 if entries has none
// of that term.
func lastBefore(term uint64, entries []*pb.Entry) uint64 {
	for _, e := range entries {
		if e.GetTerm() == term {
			return e.GetIndex() - 1
		}
	}
	return 0
}
