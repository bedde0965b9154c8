package rafthost

import (
	"cmp"
	"errors"
	"fmt"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A new group starts as if every replica had just received an empty snapshot at this position, with
// the initial members in it. No entry names the members, so the replicas need not agree on anything
// first, and all of them write the same bytes.
const (
	bootstrapIndex = 1
	bootstrapTerm  = 1
)

// GroupConfig describes a replica to open.
type GroupConfig struct {
	ID      base.GroupID
	Name    string // for log lines; default: the ID
	Replica base.ReplicaID
	// Account names the groups that together occupy at most Options.ApplyWorkers.
	Account string
	// Members are the initial voters of a new group, including this replica. They must be the same
	// on all replicas, and are ignored if the log knows the group. If Members is empty, the replica
	// waits until the group's leader adds it, and never campaigns before. A memory replica loses
	// its votes with its process, so it must come back under a new id, without Members.
	Members []base.Replica
	// Others are the replicas that a replica without Members asks for the leader.
	Others []base.Replica
	// Owner names the purpose of the group. Replicas with different owners ignore each other,
	// because a cluster that was set back gives the same IDs to other groups. Host.Origin returns
	// the stored owner.
	Owner string
	// Returning means that this replica may have run before this process, even if the log does not
	// know it.
	Returning bool
	// Verified, if set, reports whether the owner has checked that the group has no later members
	// than this replica knows. Until then, an only voter sends its learners nothing. They may be
	// the real group by now, and would give up their logs for any leader. It must not block.
	Verified func() bool
	// Memory puts the log into Options.MemLog.
	Memory  bool
	Machine Machine
	// Campaign makes the replica campaign at once if the group is new. Set it for the preferred
	// first leader.
	Campaign bool
	// Relaxed, if set, reports whether an entry with this data may be applied before it is durable,
	// while this replica is the only member. A loss of power, but not a crash of the process, may
	// then lose the entries of the last raftlog.RelaxedDelay. The state that Machine makes durable
	// must not be ahead of the log. Relaxed must be fast.
	Relaxed func(data []byte) bool
	// Early, if set, reports whether a committed entry with this data may be applied before this
	// replica's disk has it. Machine must then call raftlog.Log.SyncApplied before it makes any
	// state durable. Early must be fast.
	Early func(data []byte) bool
	// Routine, if set, reports whether the commit of an entry matters only to replicas on which a
	// client waits for commits. Awaited reports whether a client waits on a replica. Other replicas
	// may apply a routine entry a few ticks later than the leader. Both functions must be fast, and
	// must not call the host.
	Routine func(data []byte) bool
	Awaited func(base.ReplicaID) bool
	// KeepsCommit makes the replica write its commit index before it applies entries, without
	// waiting for the disk. The log's next sync covers it, unless it waits behind a large entry. It
	// does not go together with Early.
	KeepsCommit bool
}

// storage implements raft.Storage. It has the log, the state at the start, and the metadata of a
// snapshot. sendSnapshot makes the snapshot itself.
type storage struct {
	*raftlog.Group
	g    *Group
	hard *pb.HardState
	conf *pb.ConfState
	// err is the first error of the log that Raft has encountered.
	err error
}

func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) { return s.hard, s.conf, nil }

func (s *storage) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	e, err := s.Group.Entries(lo, hi, maxSize)
	return e, s.note(err)
}

func (s *storage) Term(i uint64) (uint64, error) {
	t, err := s.Group.Term(i)
	return t, s.note(err)
}

func (s *storage) note(err error) error {
	if err != nil && s.err == nil && !errors.Is(err, raft.ErrCompacted) && !errors.Is(err, raft.ErrUnavailable) {
		s.err = err
	}
	return err
}

func (s *storage) Snapshot() (*pb.Snapshot, error) {
	name, ok := s.g.nextSnapshotMeta()
	if !ok {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return name.snapshot(), nil
}

// Open opens a new replica, or a replica that the log knows. The state machine is called from then
// on. An error that is marked as corruption means that the log or the state machine has lost data.
// Such a replica must not be opened again, and must be replaced by a replica with a new id.
func (h *Host) Open(c GroupConfig) (*Group, error) {
	logs := h.o.FileLog
	if c.Memory {
		logs = h.o.MemLog
	}
	if c.ID == 0 || c.Replica == 0 || c.Machine == nil || logs == nil {
		return nil, fmt.Errorf("open %v: group, replica, machine and log are required", c.ID)
	}
	g := &Group{
		identity: identity{h: h, id: c.ID, name: cmp.Or(c.Name, c.ID.String()), account: c.Account, replica: c.Replica, logs: logs, log: logs.Group(c.ID, c.Replica)},
		machine:  c.Machine, relaxed: c.Relaxed, early: c.Early, routine: c.Routine, awaited: c.Awaited, verified: c.Verified,
		keepsCommit: c.KeepsCommit,
	}
	g.cond.L = &g.mu
	g.node.identity, g.node.g = g.identity, g
	g.node.heard, g.node.applied = map[uint64]uint64{}, map[uint64]uint64{}
	if err := h.reserve(c.ID); err != nil {
		return nil, fmt.Errorf("open %v: %w", c.ID, err)
	}
	fresh, err := g.node.start(c, c.Machine.Applied())
	if err := h.settle(g, err); err != nil {
		g.shut(err)
		return nil, fmt.Errorf("open replica %v of %v: %w", c.Replica, c.ID, err)
	}
	h.setAwake(g, true)
	m := g.members
	if len(m.nodes) > 0 {
		g.enqueueApply(applyTask{call: func() error {
			g.machine.MembersChange(m.voters(), m.learners())
			return nil
		}})
	}
	switch {
	case m.onlyVoter(g.replica):
		g.Campaign()
	case fresh && c.Campaign && !g.node.startsCautious(c, fresh):
		g.control(func() {
			g.node.first = true
			g.node.campaignSoon(0, campaignAttempts)
		})
	default:
		g.control(g.node.findLeaderInTurn)
	}
	return g, nil
}

// reserve keeps other callers from opening the same group until settle is called.
func (h *Host) reserve(id base.GroupID) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.stopped:
		return ErrStopped
	case h.groups[id] != nil || h.opening[id]:
		return ErrGroupExists
	}
	h.opening[id] = true
	return nil
}

// settle ends the reservation. Unless err is set, the group receives messages from then on.
func (h *Host) settle(g *Group, err error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.opening, g.id)
	if err == nil && h.stopped {
		err = ErrStopped
	}
	if err == nil {
		h.groups[g.id] = g
	}
	return err
}

// start checks the log against the state machine, and creates the RawNode. It reports whether the
// group is new.
func (n *raftNode) start(c GroupConfig, applied uint64) (fresh bool, err error) {
	n.raftMu.Lock() // the log's first responses must find a RawNode
	defer n.raftMu.Unlock()
	defer n.recovered(&err)
	n.storage = &storage{Group: n.log, g: n.g, hard: n.log.HardState()}
	mark, err := n.log.ConfState()
	if err != nil {
		return false, err
	}
	n.members = noMembers
	known := stored{members: noMembers}
	if len(mark.Members) > 0 {
		if known, err = decodeStored(mark.Members); err != nil {
			return false, err
		}
		n.members, mark.Members = known.members, known.encode()
	}
	n.origin, n.owner, n.others = known.origin, hashOwner(c.Owner), c.Others
	n.origin.owner = c.Owner
	n.g.conf.last, n.g.conf.origin, n.g.conf.changed = mark, n.origin.append(nil), known.origin.owner != c.Owner
	if fresh = len(mark.Members) == 0 && len(c.Members) > 0; fresh {
		if err := n.bootstrap(c.Members); err != nil {
			return false, err
		}
	}
	n.caution.on = n.startsCautious(c, fresh)
	if fresh && !c.Returning {
		n.awaitedAt = n.h.o.Clock.Now() // by the client that creates the stream
	}
	if err := n.completeRestore(known, applied); err != nil {
		return false, err
	}
	if err := n.checkPosition(applied); err != nil {
		return false, err
	}
	n.setMembers(n.members)
	return fresh, n.makeNode(max(applied, min(n.members.index, bootstrapIndex)))
}

// startsCautious reports whether the replica may have forgotten entries; see caution.go.
func (i *identity) startsCautious(c GroupConfig, fresh bool) bool {
	return i.isStored() && (!fresh || c.Returning)
}

// bootstrap writes the first snapshot mark of a new group. It does not wait for the disk, because
// every message of this replica to the others waits for a later append.
func (n *raftNode) bootstrap(initial []base.Replica) error {
	m := initialMembers(initial)
	if !m.has(n.replica) || len(m.nodes) != len(initial) {
		return fmt.Errorf("initial members %v: want this replica among them, each once", initial)
	}
	n.members = m
	n.storage.hard = &pb.HardState{Term: new(uint64(bootstrapTerm)), Vote: new(uint64(0)), Commit: new(uint64(bootstrapIndex))}
	n.beginsAlone = len(initial) == 1 && n.h.takes(relaxedEntries)
	n.g.write(raftlog.Batch{
		Group: n.id, Replica: n.replica, HardState: n.storage.hard, Snapshot: snapshotMeta{bootstrapIndex, bootstrapTerm, m}.mark(),
		MustSync: !n.beginsAlone, Relaxed: n.beginsAlone,
	}, nil)
	return nil
}

// writeSnapshotMeta restarts the log after a snapshot.
func (n *raftNode) writeSnapshotMeta(i snapshotMeta, hard *pb.HardState) {
	n.g.write(raftlog.Batch{Group: n.id, Replica: n.replica, HardState: hard, MustSync: true, Snapshot: i.mark()}, nil)
}

func (i snapshotMeta) mark() *raftlog.SnapshotMark {
	return &raftlog.SnapshotMark{
		Index: i.index, Term: i.term, ConfState: i.members.state,
		Members: stored{members: i.members}.encode(),
	}
}

// completeRestore finishes a restore that a crash interrupted: the state machine had switched to
// the snapshot, but the log had not restarted after it.
func (n *raftNode) completeRestore(known stored, applied uint64) error {
	i := known.restoring
	if i == nil || i.index != applied {
		return nil
	}
	term, err := n.log.Term(i.index)
	if err == nil && term == i.term || errors.Is(err, raft.ErrCompacted) {
		// The log has the entries up to the snapshot, and its members may be newer than the
		// snapshot's. If they are older, store the snapshot's: the entries that changed them are
		// below the applied index, and will never be applied.
		if i.members.index <= n.members.index {
			return nil
		}
		n.members = i.members
		return n.g.storeMembers(stored{members: i.members})
	}
	hard := &pb.HardState{
		Term:   new(max(n.storage.hard.GetTerm(), i.term)),
		Vote:   new(n.storage.hard.GetVote()),
		Commit: new(i.index),
	}
	if hard.GetTerm() != n.storage.hard.GetTerm() {
		hard.Vote = new(uint64(0))
	}
	n.members, n.storage.hard = i.members, hard
	n.writeSnapshotMeta(*i, hard)
	return nil
}

// checkPosition refuses a replica that has lost data: the state machine and the log do not fit
// together.
func (n *raftNode) checkPosition(applied uint64) error {
	commit := n.storage.hard.GetCommit()
	if err := checkFit(n.log, commit, applied); err != nil {
		return err
	}
	first, err := n.log.FirstIndex()
	if err != nil {
		return err
	}
	// Applied entries are committed, but the stored hard state may have an older commit index.
	if low := max(applied, first-1); commit < low {
		h := n.storage.hard
		n.storage.hard = &pb.HardState{Term: new(h.GetTerm()), Vote: new(h.GetVote()), Commit: new(low)}
	}
	return nil
}

// checkFit returns a corruption error if a log with this commit index does not fit a state machine
// with this applied index.
func checkFit(log *raftlog.Group, commit, applied uint64) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	switch {
	case err != nil:
		return err
	case first > bootstrapIndex+1 && applied+1 < first:
		return base.Corruptf("the machine stands at %d, but the log begins at %d", applied, first)
	case applied > last:
		return base.Corruptf("the machine stands at %d, but the log ends at %d", applied, last)
	case commit > last:
		return base.Corruptf("entry %d was committed, but the log ends at %d", commit, last)
	}
	return nil
}

func (n *raftNode) makeNode(applied uint64) error {
	n.storage.conf = n.members.state
	o := &n.h.o
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        uint64(n.replica),
		ElectionTick:              electionTicks,
		HeartbeatTick:             heartbeatTicks,
		Storage:                   n.storage,
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessageBytes,
		MaxCommittedSizePerReady:  maxApplyingBytes,
		MaxInflightMsgs:           256,
		MaxInflightBytes:          maxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    raftLogger{o.Logger, n.name},
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
	})
	if err != nil {
		return err
	}
	n.rn = rn
	n.hard, n.written = n.storage.hard, n.storage.hard
	n.ledTerm = n.storage.hard.GetTerm()
	n.reads.id = uint64(o.Clock.Now().UnixNano()) // see reads
	n.g.applied.Store(applied)
	n.g.apply.term, err = n.log.Term(applied)
	if err != nil {
		return err
	}
	n.g.appliedTerm = n.g.apply.term
	return nil
}

// storeMembers writes members beside the log and waits until they are durable.
func (g *Group) storeMembers(s stored) error {
	if err := g.appendDurably(s.batch(g.id, g.replica)); err != nil {
		return fmt.Errorf("store members: %w", err)
	}
	return nil
}

func (s stored) batch(group base.GroupID, replica base.ReplicaID) raftlog.Batch {
	return raftlog.Batch{
		Group: group, Replica: replica, MustSync: true,
		ConfState: &raftlog.ConfMark{Index: s.members.index, ConfState: s.members.state, Members: s.encode()},
	}
}

func (g *Group) appendDurably(b raftlog.Batch) error {
	done := make(chan error, 1)
	g.appendLog(b, func(err error) { done <- err })
	return <-done
}

// appendDurably appends to the log of a replica that is not open.
func appendDurably(log *raftlog.Log, b raftlog.Batch) error {
	done := make(chan error, 1)
	log.Append(b, func(err error) { done <- err })
	return <-done
}
