// Package rafthost runs the Raft groups of one node: many go.etcd.io/raft RawNodes on a few
// goroutines, over one shared write-ahead log and shared links to the peers.
//
// DESIGN.md describes the goroutines and the guarantees.
package rafthost

import (
	"errors"
	"io"

	"weir/internal/base"
)

// Errors that callers tell apart with errors.Is.
var (
	// ErrNotLeader means that this replica does not lead the group. A proposal that was accepted
	// earlier may still be committed.
	ErrNotLeader = errors.New("not the leader of the group")
	// ErrOverloaded means that too many bytes wait to be committed and applied.
	ErrOverloaded = errors.New("group is overloaded")
	// ErrTooLarge means that the entry is too large for the links to the other replicas.
	ErrTooLarge = errors.New("entry is too large")
	// ErrStopped means that the group was closed or its replica has failed.
	ErrStopped = errors.New("group is stopped")
	// ErrChangeInFlight means that an earlier change of members has not finished yet.
	ErrChangeInFlight = errors.New("a membership change is in flight")
	// ErrGroupExists is returned by Open for a group that is open already.
	ErrGroupExists = errors.New("group is open already")
	// ErrDiverged means that the replica has commands that its leader lacks, and that may have been
	// acknowledged. It counts as corruption, but the replica's data is intact and may be the last
	// copy.
	ErrDiverged error = divergedError{}
	// ErrUnknownReplica means that the named replica is not a member, or has the wrong role for the
	// request.
	ErrUnknownReplica = errors.New("unknown replica")
)

type divergedError struct{}

func (divergedError) Error() string {
	return "it has changes that the other servers lack, because they were set back to older disks"
}

func (divergedError) Is(target error) bool { return target == base.ErrCorrupt }

// Transport carries frames to peers. It is best effort and never blocks. Its methods return false
// if they drop the frame.
type Transport interface {
	// Send sends a frame. Frames to one peer keep their order. Send does not keep frame after the
	// call.
	Send(to base.NodeID, frame []byte) bool
	// SendLarge sends a frame of about size bytes, which fill appends to a buffer. Large frames
	// keep their order among themselves, but frames of Send may overtake them.
	SendLarge(to base.NodeID, size int, fill func([]byte) []byte) bool
}

// Entry is one committed entry.
type Entry struct {
	Index uint64
	Term  uint64
	// Data is the proposed data, and is valid only during the call. It is nil for Raft's own
	// entries (a leader's first entry, changes of members), which still take an index.
	Data []byte
}

// Snapshot is a consistent snapshot of a Machine. WriteTo runs on its own goroutine while Apply
// continues. Close is called once, whether or not WriteTo was called.
type Snapshot interface {
	// Index is the last applied index that the snapshot contains.
	Index() uint64
	WriteTo(w io.Writer) (int64, error)
	Close() error
}

// LeaderInfo says who leads, as far as this replica knows.
type LeaderInfo struct {
	Leader     base.ReplicaID // 0: none known
	LeaderNode base.NodeID    // 0: none known
	Term       uint64
	// Self means that this replica leads.
	Self bool
	// Ready means that this replica leads, and has applied all entries of earlier terms.
	Ready bool
	// FormerTerm is the term of the last entry before this leadership, or 0 if there is none. It is
	// set only if Ready is.
	FormerTerm uint64
}

// IsFirst reports whether the log has no entry of an earlier leadership. The leader must be Ready.
func (l *LeaderInfo) IsFirst() bool { return l.FormerTerm <= bootstrapTerm }

// Machine is a group's replicated state machine. Its methods are called on the host's apply
// goroutines, one at a time per group and in log order, and never under a lock of the host. The
// methods may call the group's methods, except those that wait (ChangeMembers, ReadIndex,
// WaitApplied). They must not call Host.Close or Host.Remove for their own group. To take the
// snapshots of a leader, a Machine is also a WholeMachine or a RoundMachine.
type Machine interface {
	// Apply applies committed entries. Their indexes are consecutive and follow Applied, except
	// that a new group's first entry has index 2, because index 1 stands for its initial members.
	// An error stops the replica (see Stopped).
	Apply(entries []Entry) error
	// Applied returns the index of the last applied entry, or 0 for an empty state. It is called
	// once, in Host.Open. It must not be ahead of the entries and snapshots that the machine has
	// been given.
	Applied() uint64
	// Snapshot returns a snapshot of the state as of the last Apply.
	Snapshot() (Snapshot, error)
	// LeaderChange announces a new leader or the loss of one. This replica's own leadership is
	// announced twice: when elected and when Ready.
	LeaderChange(info LeaderInfo)
	// MembersChange announces the members after Open and after every change.
	MembersChange(voters, learners []base.Replica)
	// Stopped reports that the replica has failed, from corruption (base.IsCorrupt) or another
	// error. No method is called afterwards.
	Stopped(err error)
}

// WholeMachine is a Machine that takes a snapshot in one piece.
type WholeMachine interface {
	Machine
	// Restore replaces all state by a snapshot that Snapshot.WriteTo wrote. It runs on a goroutine
	// of its own, and no other method is called meanwhile. It must be atomic across a crash: stage
	// the new state, then switch. If r returns an error other than io.EOF, Restore keeps the old
	// state and returns the error.
	Restore(index uint64, r io.Reader) error
}
