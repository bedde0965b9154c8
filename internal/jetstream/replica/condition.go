package replica

import (
	"errors"
	"math"
	"syscall"
	"time"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream/runner"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// Condition says whether a replica works, and otherwise why it has stopped. A replica that has
// stopped never works again: the node closes it, and opens another Stream in its place. The
// condition is one of the facts by which the node decides (jetstream.nextAction).
//
//	Working ─┬─▶ Stopping ─▶ DamagedStore, ForgotMembers    the replica stops its Raft group
//	         ├─▶ Corrupt, Broken, OutOfRoom                 the Raft group fails
//	         └─▶ Surveyed, Closed                           the node stops the replica
type Condition byte

// The conditions. From Surveyed on, the replica has a Failure.
const (
	NotOpen Condition = iota // there is no Stream
	Working
	// Stopping means that the replica starts no new work, and its Raft group is about to stop.
	Stopping
	// Closed means that the node has closed a replica that worked.
	Closed
	// Surveyed means that the replica has stopped to answer a survey (meta.Survey). Nothing is
	// wrong with it.
	Surveyed
	// DamagedStore means that a read has found a damaged message. The rest of the store is usable.
	DamagedStore
	// ForgotMembers means that the replica takes itself for the only voter of a larger group.
	ForgotMembers
	// Corrupt means that the log is damaged, cannot be applied, or differs from the leader's.
	Corrupt
	// OutOfRoom means that disk space or file descriptors ran out. They may become available again.
	OutOfRoom
	// Broken stands for any other failure, such as an I/O error.
	Broken
)

// status is the condition of a replica with its cause. It is never changed, only replaced.
type status struct {
	condition Condition
	failure   error
	// next is the condition that follows Stopping.
	next Condition
}

var working = &status{condition: Working}

// Condition returns the replica's condition. It is NotOpen if s is nil.
func (s *Stream) Condition() Condition {
	if s == nil {
		return NotOpen
	}
	return s.status.Load().condition
}

// Failure is why the replica stopped, or nil if it works or was closed while it worked.
func (s *Stream) Failure() error { return s.status.Load().failure }

// HasFailed reports whether the replica has stopped because something is wrong with it.
func (s *Stream) HasFailed() bool { return s.Condition() > Surveyed }

// HealthyLag is how far a healthy replica may be behind its group. A busy replica is always a
// little behind. Rolling restarts rely on this limit: the next server may stop only if the replicas
// on this one can take over at once.
const HealthyLag = 5 * time.Second

// KeepsUp reports whether the replica works, and is at most HealthyLag behind its group.
func (s *Stream) KeepsUp() bool { return s.Failure() == nil && s.group.Status().Behind <= HealthyLag }

// IsSidelined reports whether the replica has not caught up since it was opened, or needs a
// snapshot. It delivers nothing then, until its leader appoints it again.
func (s *Stream) IsSidelined() bool {
	_, isCopying := s.Copying()
	return isCopying || s.InstallFailure() != nil || s.group.Status().Behind == math.MaxInt64
}

// hasEnded reports whether the replica no longer serves clients, and starts no new work.
func (s *Stream) hasEnded() bool { return s.status.Load() != working }

// beginToStop notes why the caller is about to stop the Raft group with a corruption error. It
// returns false if the replica does not work any more.
func (s *Stream) beginToStop(why Condition) bool {
	return s.status.CompareAndSwap(working, &status{condition: Stopping, next: why})
}

// conditionAfter returns the condition of a replica whose Raft group has failed with err.
func conditionAfter(before *status, err error) Condition {
	switch {
	case base.IsCorrupt(err) && before.condition == Stopping:
		return before.next
	case base.IsCorrupt(err):
		return Corrupt
	case diskwatch.LacksRoom(err), lacksDescriptors(err):
		return OutOfRoom
	}
	return Broken
}

func lacksDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// StopForForgottenMembers stops a replica that believes itself the only voter of a larger group.
// diverged means that it may have acknowledged messages in that belief, so that it must be saved.
func (s *Stream) StopForForgottenMembers(diverged bool) {
	const detail = "it has forgotten that the stream got more replicas, as its disk was set back"
	s.beginToStop(ForgotMembers)
	if diverged {
		s.group.Diverge(detail)
	} else {
		s.group.Fail(base.Corruptf(detail))
	}
}

// errSurveyed is the failure of a replica in the condition Surveyed.
var errSurveyed = errors.New("stopped until it is known what is left of the stream on other servers")

// StopForSurvey ends the replica's part in its group, unless it has stopped already. Its store and
// its log stay as they are.
func (s *Stream) StopForSurvey() {
	if s.Failure() == nil {
		s.status.Store(&status{condition: Surveyed, failure: errSurveyed})
		s.debug("close its log", s.stop(runner.CloseLeadership, s.env.Host.Close))
	}
}

// Stopped implements rafthost.Machine. It is called when the replica's Raft group has failed. The
// replica serves no more data, and the node decides what takes its place.
func (s *Stream) Stopped(err error) {
	s.status.Store(&status{condition: conditionAfter(s.status.Load(), err), failure: err})
	s.env.Logger.Errorf("JetStream replica of %s > %s stopped: %v", s.account, s.name, err)
	_ = s.stop(runner.CloseSilent, func(base.GroupID) error { return nil }) // the group has stopped by itself
	s.env.Peers.ReplicaFailed(meta.LostReplica{Group: s.id, Replica: s.replica}, err)
	if diskwatch.LacksRoom(err) {
		s.env.Events.OutOfSpace(s)
	}
	s.env.Recheck.Add()
}

// stop is the one way in which a replica ends. It stops serving clients, and then calls closeGroup
// to stop the Raft group. Entries that are applied in between still answer their publishers. The
// store is left as it is. stop may be called again.
func (s *Stream) stop(reason runner.CloseReason, closeGroup func(base.GroupID) error) error {
	s.stopServing(reason)
	defer s.failWaiting()
	return closeGroup(s.id)
}

// stopServing is the first half of stop. It ends the timers, the ingest, the mirrors and the
// runners.
func (s *Stream) stopServing(reason runner.CloseReason) {
	s.status.CompareAndSwap(working, &status{condition: Closed})
	s.expiry.Stop()
	s.ingest.Stop()
	isDeleted := reason == runner.CloseDeleted && s.env.Meta.AssignmentByGroup(s.id) == nil
	s.mirrors.Stop(isDeleted)
	s.stopRunners(reason)
	s.withdrawFacts()
}

// failWaiting is the second half of stop, after the Raft group has made its last call. The replica
// no longer counts as the leader, and all waiting publishes and proposals fail.
func (s *Stream) failWaiting() {
	s.lead.Store(&rafthost.LeaderInfo{Term: s.lead.Load().Term})
	s.ingest.Stop() // a step of the reconciler may have started the ingest and the mirrors again
	s.mirrors.Stop(false)
	s.ingest.GiveUp()
	s.deltas.Clear()
	s.proposals.FailAll()
	s.usage.Update()
}
