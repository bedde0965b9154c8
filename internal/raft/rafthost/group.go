package rafthost

import (
	"cmp"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Group is one replica of one Raft group.
//
// Three kinds of goroutines use it. Callers and the network add to the inbox and the apply queue,
// under mu, which is held briefly. One worker at a time uses the raftNode, under raftMu. One
// apply worker at a time calls the Machine, without a lock. Lock order: raftMu, then mu.
type Group struct {
	identity
	machine     Machine
	relaxed     func(data []byte) bool    // GroupConfig.Relaxed
	early       func(data []byte) bool    // GroupConfig.Early
	routine     func(data []byte) bool    // GroupConfig.Routine
	awaited     func(base.ReplicaID) bool // GroupConfig.Awaited
	verified    func() bool               // GroupConfig.Verified
	keepsCommit bool                      // GroupConfig.KeepsCommit
	node        raftNode
	conf        confMarks

	mu   sync.Mutex
	cond sync.Cond // on mu: a worker has released the group
	in   inbox
	// queued and running mean that the group waits for a Raft worker, or is being run by one.
	// applyQueued and applying mean the same for the apply workers. holds counts the incoming
	// snapshots that suspend applying.
	queued, running       bool
	applyQueued, applying bool
	holds                 int
	tasks                 []applyTask
	// leftToApply means that the inbox has proposals for which no Raft worker was woken, and
	// commitsHere that the apply worker is appending them; see one_worker.go.
	leftToApply bool
	commitsHere atomic.Bool
	// streaming counts the goroutines that are sending or restoring a snapshot of the state
	// machine.
	streaming int
	// nextWarning is the clock's elapsed time from which logTransfer warns again.
	nextWarning time.Duration
	// err is set once, when the group is closed or its replica fails. The group accepts no input
	// afterwards.
	err error
	// closed means that no Machine method may be called any more.
	closed bool
	// leader is the last value that was queued for LeaderChange.
	leader LeaderInfo
	// pending counts the bytes that were proposed in the term leader.Term and are not applied yet.
	pending int
	// appends has one element for each append that is not durable yet, oldest first. The element
	// lists the messages that Raft sends, to itself or to others, once that append is durable.
	appends [][]*pb.Message
	members *members // a copy of node.members that mu guards
	// strangers has the nodes of replicas that have sent messages and are not in members. The map
	// is replaced, never changed.
	strangers map[base.ReplicaID]base.NodeID
	waits     waiters
	// appliedTerm is the term of the last applied entry.
	appliedTerm uint64

	// rests means that the group gets only few ticks, because this replica can only wait: it has
	// received no message from another member since it was opened.
	rests atomic.Bool
	// waking means that the group has had its turn while others wait, and is expected to fall
	// asleep.
	waking  atomic.Bool
	hurried atomic.Bool   // a control of hurry waits in the inbox
	applied atomic.Uint64 // last index applied to the machine
	// committed is the last index that this replica knows as committed.
	committed atomic.Uint64
	apply     applyState // owned by the apply worker
}

// identity says which replica this is, and where its log is. It does not change.
type identity struct {
	h       *Host
	id      base.GroupID
	name    string // in log lines
	account string
	replica base.ReplicaID
	logs    *raftlog.Log
	log     *raftlog.Group
}

// inbox holds the input that waits for a Raft worker. Messages from peers are bounded by
// MaxInboxBytes, and proposals by MaxUncommittedBytes. Responses of the storage are bounded by the
// appends and applies under way.
type inbox struct {
	messages  []*pb.Message
	proposals []proposal
	controls  []func()
	ticks     int
	bytes     int
	kick      bool // a field under Group.mu has changed, so the group must run
}

func (in *inbox) empty() bool {
	return len(in.messages) == 0 && len(in.proposals) == 0 && len(in.controls) == 0 && in.ticks == 0 && !in.kick
}

// proposal is data to propose. It carries the term in which it was accepted, so that it does not
// outlive the leadership that its caller knew of.
type proposal struct {
	term uint64
	data []byte
}

// ID returns the group's id.
func (g *Group) ID() base.GroupID { return g.id }

// Replica returns the id of this replica.
func (g *Group) Replica() base.ReplicaID { return g.replica }

// Applied returns the index of the last entry that the state machine has applied.
func (g *Group) Applied() uint64 { return g.applied.Load() }

// Committed returns the highest commit index that this replica has seen since it was opened. A
// leader updates it before any follower learns of the commit, so no follower has applied more.
func (g *Group) Committed() uint64 { return g.committed.Load() }

// Leader returns the leader as last announced or about to be announced.
func (g *Group) Leader() LeaderInfo {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leader
}

// maxEntry bounds the data of an entry. It has room for the largest message that can be configured,
// 64 MiB. It must also fit into a frame between servers, because an entry that never arrives would
// block its group for ever.
const maxEntry = 72 << 20

// Propose proposes data as an entry. If this replica stays the leader, the entry is committed and
// applied on every replica. Only Apply shows the outcome: a caller that waits must give up when
// LeaderChange announces another term, or Self false. data must not change until it is applied or a
// later term begins. After an error, data was not accepted. Errors: ErrNotLeader, ErrOverloaded,
// ErrTooLarge, ErrStopped.
func (g *Group) Propose(data []byte) error {
	_, err := g.ProposeInTerm(data)
	return err
}

// ProposeInTerm is Propose, and also returns the term in which data may enter the log. If the first
// entry of a later term is applied before data, data never enters it.
func (g *Group) ProposeInTerm(data []byte) (term uint64, err error) { return g.ProposeWith(data, nil) }

// ProposeWith is ProposeInTerm. If data is accepted and companion is not nil, that small entry
// follows it in the same append, so that both share a sync on every replica.
func (g *Group) ProposeWith(data, companion []byte) (term uint64, err error) {
	base.Assert(len(data) > 0, "empty proposal to %v", g.id)
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.err != nil:
		return 0, g.err
	case !g.leader.Self:
		return 0, ErrNotLeader
	case len(data) > maxEntry:
		return 0, ErrTooLarge
	case g.pending > 0 && g.pending+len(data) > g.h.o.MaxUncommittedBytes:
		return 0, ErrOverloaded
	}
	g.pending += len(data) + len(companion)
	g.in.proposals = append(g.in.proposals, proposal{g.leader.Term, data})
	if companion != nil {
		g.in.proposals = append(g.in.proposals, proposal{g.leader.Term, companion})
	}
	if g.suitsOneWorkerLocked(data) {
		g.leftToApply = true
		g.scheduleApplyLocked()
	} else {
		g.scheduleLocked()
	}
	return g.leader.Term, nil
}

// deliver queues a message from a peer. A full inbox drops the message, as a network may. An empty
// inbox accepts a message of any size, which could never arrive otherwise.
func (g *Group) deliver(m *pb.Message, size int, from base.NodeID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil || g.in.bytes > 0 && g.in.bytes+size > g.h.o.MaxInboxBytes {
		return
	}
	switch id := base.ReplicaID(m.GetFrom()); {
	case m.GetType() == pb.MsgTransferLeader: // its From is the replica that should lead, not the sender
	case g.members.nodes[id] == 0:
		g.meetLocked(id, from)
	case g.members.nodes[id] != from:
		return // another history of the cluster gave the id to a replica on that node
	}
	if g.in.repeats(m) {
		return
	}
	g.in.bytes += size
	g.in.messages = append(g.in.messages, m)
	g.scheduleLocked()
}

// repeats merges a heartbeat, or a heartbeat response, with the previous one of the same sender, if
// that is the sender's last message in the inbox. It reports whether it did. Without that, a
// replica that lags would fall further behind.
func (in *inbox) repeats(m *pb.Message) bool {
	if t := m.GetType(); t != pb.MsgHeartbeat && t != pb.MsgHeartbeatResp || len(m.GetContext()) > 0 {
		return false
	}
	for i := len(in.messages) - 1; i >= max(0, len(in.messages)-maxMergeSearch); i-- {
		before := in.messages[i]
		if before.GetFrom() != m.GetFrom() {
			continue
		}
		if before.GetType() != m.GetType() || before.GetTerm() != m.GetTerm() || len(before.GetContext()) > 0 {
			return false
		}
		in.messages[i] = m
		return true
	}
	return false
}

// maxMergeSearch is how many of the newest messages repeats searches.
const maxMergeSearch = 8

// maxStrangers bounds Group.strangers.
const maxStrangers = 16

// meetLocked records the node of a replica that is not a known member. A replica that waits to be
// added has no members yet, but must be able to answer its leader.
func (g *Group) meetLocked(id base.ReplicaID, node base.NodeID) {
	if g.strangers[id] == node {
		return
	}
	known := make(map[base.ReplicaID]base.NodeID, len(g.strangers)+1)
	if len(g.strangers) < maxStrangers {
		maps.Copy(known, g.strangers)
	}
	known[id] = node
	g.strangers = known
}

// address returns the node of a replica, 0 if unknown.
func (n *raftNode) address(id base.ReplicaID) base.NodeID {
	if node := n.members.nodes[id]; node != 0 {
		return node
	}
	n.g.mu.Lock()
	defer n.g.mu.Unlock()
	return n.g.strangers[id]
}

// respond queues messages that the group itself has produced. Unlike deliver, it never drops any.
func (g *Group) respond(ms ...*pb.Message) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.respondLocked(ms, false)
}

// respondLocked wakes no Raft worker if a call of runHere follows.
func (g *Group) respondLocked(ms []*pb.Message, runsHere bool) {
	if g.err != nil {
		return
	}
	g.in.messages = append(g.in.messages, ms...)
	if !runsHere {
		g.scheduleLocked()
	}
}

// control runs f on a worker, under raftMu. It returns false if the group is stopped.
func (g *Group) control(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return false
	}
	g.in.controls = append(g.in.controls, f)
	g.scheduleLocked()
	return true
}

func (g *Group) tick() {
	g.mu.Lock()
	defer g.mu.Unlock()
	// Ticks do not pile up, so that they start no election after the process was suspended.
	if g.err == nil && g.in.ticks < 2 {
		g.in.ticks++
		g.scheduleLocked()
	}
}

// scheduleLocked has a Raft worker run the group.
func (g *Group) scheduleLocked() {
	if !g.queued && !g.running {
		g.queued = true
		if g.id == base.MetaGroup {
			g.h.ready.PushFirst(g) // its heartbeats must not wait for thousands of streams
		} else {
			g.h.ready.Push(g)
		}
	}
}

// Campaign asks for an election, unless a leader is known.
func (g *Group) Campaign() {
	g.control(func() { g.node.campaignSoon(0, campaignAttempts) })
}

// TransferLeader asks the leader to transfer leadership to a voter. It does not wait; LeaderChange
// shows the outcome. Raft gives the attempt up after an election timeout.
func (g *Group) TransferLeader(to base.ReplicaID) error {
	g.mu.Lock()
	m := g.members
	g.mu.Unlock()
	if !m.isVoter(to) {
		return fmt.Errorf("transfer leadership of %v to %v: %w", g.id, to, ErrUnknownReplica)
	}
	if !g.control(func() { g.node.transfer(to) }) {
		return ErrStopped
	}
	return nil
}

func (n *raftNode) transfer(to base.ReplicaID) {
	n.wake()
	n.rn.TransferLeader(uint64(to))
}

// Compact says that the state machine is durable up to an index, so that the log may release the
// entries up to it. The log keeps the entries that followers still need: those after the slowest
// follower, up to TailEntries, and those that a follower is fetching. It keeps none if all
// followers are known to have caught up. For a while after the link to a member was lost it keeps a
// longer tail, so that a server that was suspended or restarted needs no snapshot. Followers keep
// the tail, too, because each may be the next leader.
func (g *Group) Compact(durable uint64) { g.compact(durable, g.h.o.TailEntries) }

const (
	// For absentTime after the link to a member was lost, the log keeps absentTail times
	// TailEntries.
	absentTail = 64
	absentTime = 10 * time.Minute
)

// CompactAll is like Compact, but keeps no entries for replicas that lag or are receiving a
// snapshot. They get a later snapshot instead.
func (g *Group) CompactAll(durable uint64) { g.compact(durable, 0) }

func (g *Group) compact(durable, tail uint64) {
	if first, err := g.log.FirstIndex(); err == nil && first > durable {
		return // of thousands of groups, most have written nothing since the last call
	}
	g.control(func() {
		for _, node := range g.node.members.nodes {
			if g.h.lostWithin(node, absentTime) {
				tail *= absentTail
				break
			}
		}
		// Raft still reads the entries that it does not know to be applied.
		index := min(durable, g.node.rn.BasicStatus().Applied)
		if behind := g.node.slowest(); behind < index && index-behind > tail {
			index -= tail
		} else {
			index = min(index, behind)
		}
		if tail > 0 {
			index = min(index, g.node.fetched())
			if s, ok := g.h.streams.oldest(g); ok {
				index = min(index, s)
			}
		}
		if first, err := g.log.FirstIndex(); err == nil && index >= first {
			g.log.Compact(index)
		}
	})
}

// shut makes the group refuse further input with err, and waits until no worker is running it.
func (g *Group) shut(err error) {
	g.mu.Lock()
	g.err = cmp.Or(g.err, err)
	g.closed = true
	g.waits.fail(err)
	g.mu.Unlock()
	g.h.streams.end(g, err)
	g.mu.Lock()
	for g.running || g.applying || g.streaming > 0 || len(g.appends) > 0 {
		g.cond.Wait()
	}
	g.tasks, g.in = nil, inbox{}
	g.mu.Unlock()
	g.node.raftMu.Lock()
	g.node.stopTimers()
	g.node.raftMu.Unlock()
	g.h.setAwake(g, false) // last, when nothing can wake the group any more
}

// Fail stops the replica as if its state machine had returned err. It is for an owner that learns
// of a problem before the state machine or the log does. Another replica takes over at once.
func (g *Group) Fail(err error) {
	g.node.standDown()
	g.fail(err)
}

// fail stops the replica, so that it accepts no input and does not vote. It informs the other
// members first, and then the owner. It may be called on any goroutine, but not with a lock held.
func (g *Group) fail(err error) {
	g.mu.Lock()
	if g.err != nil {
		g.mu.Unlock()
		return
	}
	g.err = fmt.Errorf("%w: %w", ErrStopped, err)
	g.waits.fail(g.err)
	g.leader = LeaderInfo{Term: g.leader.Term}
	g.in, g.tasks = inbox{}, nil
	g.mu.Unlock()
	g.h.o.Logger.Debugf("%s stopped: %v", g.name, err) // the owner logs the details
	g.announceGone()
	g.mu.Lock()
	g.tasks = []applyTask{{stopped: err}}
	g.scheduleApplyLocked()
	g.mu.Unlock()
	g.h.setAwake(g, false)
	g.h.streams.end(g, err)
}

func localMessage(t pb.MessageType, from uint64) *pb.Message {
	return &pb.Message{Type: t.Enum(), From: &from}
}

// fromPeer reports whether m is of a kind that peers send.
func fromPeer(m *pb.Message) bool {
	return !raft.IsLocalMsg(m.GetType()) && !raft.IsLocalMsgTarget(m.GetFrom()) &&
		m.GetType() != pb.MsgSnap && m.GetType() != pb.MsgProp
}
