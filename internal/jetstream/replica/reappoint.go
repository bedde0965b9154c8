package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/raft/rafthost"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// reappointment gets a replica its runners back after a restart or a snapshot.
//
// A runner numbers its deltas by tickets within its epoch, and assumes that the replicated state
// has its consumer's whole history. Neither holds for a replica that restarts: its state may be
// that of an old checkpoint, and deltas that it sent before the restart may still be on their way
// through the log. So a runner starts only when an entry appoints it that the replica cannot have
// seen before the restart, which is an entry after the end of the log that it found. A replica that
// finds a log, or that got its state as a snapshot, asks the group's leader to appoint its runners
// again.
type reappointment struct {
	// foundIndex and foundTerm identify the last entry of the log when the replica was opened.
	foundIndex, foundTerm uint64

	required atomic.Int64 // counts the events that require new appointments
	done     atomic.Int64 // the value of required when the last successful request began
	asking   base.Coalescer
}

// leaderRetryPause is the time between two attempts to reach the leader.
const leaderRetryPause = 200 * time.Millisecond

// noteLogEnd records where the log ends, and requires new appointments if the replica has run
// before. It is called before the Raft group is opened.
func (s *Stream) noteLogEnd() (err error) {
	b := &s.runners.reappointment
	g := s.env.Stores.Log(s.memory).Group(s.id, s.replica)
	b.foundIndex, err = g.LastIndex()
	if err != nil {
		return err
	}
	if b.foundIndex > 0 {
		b.foundTerm, err = g.Term(b.foundIndex)
		if err != nil {
			return err
		}
	}
	if b.foundIndex > 0 || s.store.Applied() > 0 {
		b.required.Add(1)
	}
	return nil
}

// wasInLog reports whether an entry may have been in the log when the replica was opened. An entry
// with a later term or a higher index than the last entry of that log was not.
func (b *reappointment) wasInLog(e *rafthost.Entry) bool {
	return e.Index <= b.foundIndex && e.Term <= b.foundTerm
}

// AwaitsAppointment reports whether a consumer that is appointed to this replica may run elsewhere
// by now. A follower's state can be as old as its last stop until a new appointment starts the
// runner.
func (s *Stream) AwaitsAppointment(name string) bool { return s.Runner(name) == nil && !s.Leads() }

// RequireAppointments asks for new appointments, after a snapshot or after the runners were
// stopped.
func (s *Stream) RequireAppointments() {
	b := &s.runners.reappointment
	b.required.Add(1)
	s.requestAppointments()
}

// requestAppointments asks the leader for new appointments if they are required. Without a leader
// it does nothing, and LeaderChange calls it again.
func (s *Stream) requestAppointments() {
	b := &s.runners.reappointment
	if b.done.Load() != b.required.Load() {
		b.asking.Run(func(f func()) { s.group.AfterElections(func() { s.env.Spawn(f) }) }, func() { s.askForAppointments() })
	}
}

func (s *Stream) askForAppointments() {
	b := &s.runners.reappointment
	goal, l := b.required.Load(), s.lead.Load()
	switch {
	case b.done.Load() == goal || s.hasEnded():
	case l.Leader == 0 || l.Self && !l.Ready: // LeaderChange calls requestAppointments when a leader is ready
	case s.requestAgain() == nil:
		b.done.Store(goal)
	case s.env.Pause(leaderRetryPause):
		s.requestAppointments()
	}
}

// replayTime is how long a replica waits until it has replayed its log, before it asks the leader
// anyway.
const replayTime = 2 * time.Second

// idleConsumers returns the consumers that are appointed to this replica but have no runner. all is
// true if the log is not replayed in time, so that any consumer may lack one. On a node with
// thousands of streams most lists are empty, because the consumers moved while the node was
// offline.
func (s *Stream) idleConsumers() (ids []uint64, all bool) {
	ctx, cancel := context.WithTimeout(s.env.Context, replayTime)
	defer cancel()
	if s.group.WaitApplied(ctx, s.runners.reappointment.foundIndex) != nil {
		return nil, true
	}
	s.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if s.runsHere(c) && s.runners.get(c.ID) == nil {
				ids = append(ids, c.ID)
			}
		}
	})
	// A consumer that was created a moment ago gets its runner only at the end of Apply, so wait
	// for that. A needless new epoch would lose its client's first acks.
	if len(ids) == 0 || s.group.WaitApplied(ctx, slices.Max(ids)) != nil {
		return ids, false
	}
	return slices.DeleteFunc(ids, func(id uint64) bool { return s.runners.get(id) != nil }), false
}

// reappointRequest asks a group's leader to appoint the runners of a replica again.
type reappointRequest struct {
	Group   base.GroupID   `json:"group"`
	Replica base.ReplicaID `json:"replica"`
	// Consumers lists the consumers by ID. An empty list means all consumers of the replica.
	Consumers []uint64 `json:"consumers,omitempty"`
}

// maxNamed bounds reappointRequest.Consumers.
const maxNamed = 10_000

var errNotLeading = errors.New("this node does not lead the group")

// requestAgain asks the leader to appoint this replica's runners again.
func (s *Stream) requestAgain() error {
	l := s.lead.Load()
	if l.Self {
		if err := s.endVolatile(); err != nil {
			return err
		}
	}
	idle, all := s.idleConsumers()
	if len(idle) == 0 && !all {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.env.Context, s.patience(CallTimeout))
	defer cancel()
	request := reappointRequest{Group: s.id, Replica: s.replica, Consumers: idle}
	switch {
	case l.Self:
		return s.reappoint(ctx, request)
	case l.LeaderNode == 0:
		return errNotLeading
	case len(idle) > maxNamed:
		request.Consumers = nil
	}
	_, err := methodReappoint.Call(ctx, s.env.Calls, l.LeaderNode, request)
	return err
}

// endVolatile deletes the ephemeral consumers with memory storage after a stream's only replica has
// restarted. Clients rely on this behaviour of nats-server: an ordered consumer takes the silence
// that follows as the sign to start again. Consumers that were created since the restart stay. A
// consumer's ID is the index of the entry that created it, so theirs are above foundIndex.
func (s *Stream) endVolatile() error {
	switch {
	case !s.Leads(): // the log may hold more consumers than were applied so far
		return fmt.Errorf("group %s: %w", s.id, errNotLeading)
	case len(s.Voters()) > 1:
		return nil
	}
	var list []groupstate.ConsumerDelete
	s.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if c.ID <= s.runners.reappointment.foundIndex && consumer.IsVolatile(c.Config) {
				list = append(list, groupstate.ConsumerDelete{Name: c.Name, ID: c.ID})
			}
		}
	})
	for _, d := range list {
		if err := s.propose(&d); err != nil {
			return err
		}
	}
	return nil
}

func (set *Set) handleReappoint(ctx context.Context, _ base.NodeID, r reappointRequest) (answer rpc.None, err error) {
	s := set.ByGroup(r.Group)
	if s == nil {
		return answer, fmt.Errorf("group %s: %w", r.Group, errNotLeading)
	}
	return answer, s.reappoint(ctx, r)
}

// reappoint starts a new epoch for consumers that run on a replica. Only the leader can do so.
func (s *Stream) reappoint(ctx context.Context, r reappointRequest) error {
	if !s.Leads() {
		return fmt.Errorf("group %s: %w", s.id, errNotLeading)
	}
	// The leader may be slow to apply, and not know yet of consumers that the asking replica knows.
	if err := s.group.WaitApplied(ctx, s.group.Committed()); err != nil {
		return err
	}
	slices.Sort(r.Consumers)
	var list groupstate.Runners
	s.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			if _, named := slices.BinarySearch(r.Consumers, c.ID); c.Runner == r.Replica && (named || len(r.Consumers) == 0) {
				list = append(list, groupstate.Appointment{Consumer: c.ID, Epoch: c.Epoch, Runner: c.Runner})
			}
		}
	})
	if len(list) == 0 { // the empty command fails if another replica leads by now, and knows more
		_, err := s.Propose(ctx, list)
		return err
	}
	for part := range slices.Chunk(list, maxAppointments) {
		if _, err := s.Propose(ctx, part); err != nil {
			return err
		}
	}
	return nil
}
