package replica

import (
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/jetstream/balance"
	"weir/internal/jetstream/runner"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// runnerSet has the runners of the consumers that are appointed to this replica.
type runnerSet struct {
	env       *runner.Env
	load      balance.Load // how many consumers each replica of the group runs
	wait      runnerWait
	cancels   cancelTurn
	handovers handovers

	mu     sync.RWMutex
	byID   map[uint64]*runner.Runner // by consumer ID
	byName map[string]*runner.Runner // so that acks find their runner without the lock of the state machine
	// unanswered has the names for which HoldNewConsumer is in force.
	unanswered map[string]bool
	// byHand has the consumers that an operator has moved here, each with its previous epoch.
	// They do not follow their workers for as long as they stay.
	byHand map[uint64]uint64
	// left has the consumers that have followed their workers from here, each with the elapsed time
	// until which a return counts as a move back and forth.
	left map[uint64]time.Duration

	reappointment reappointment
	staleness     staleness
}

// MayDeliver reports whether this replica has contact with its group and has caught up. Otherwise
// its runners must not deliver, because others may have been appointed.
func (s *Stream) MayDeliver() bool {
	l := s.lead.Load()
	return l.Leader != 0 && (l.Self || s.env.Peers.Linked(l.LeaderNode)) && s.runners.staleness.isCurrent() &&
		!s.env.pauses.WasPaused(s.env.Clock.Now())
}

// get finds the runner of a consumer on this node; nil when it runs elsewhere.
func (rs *runnerSet) get(id uint64) *runner.Runner {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	return rs.byID[id]
}

// selectRunners returns the runners on this node for which is returns true.
func (rs *runnerSet) selectRunners(is func(*runner.Runner) bool) (list []*runner.Runner) {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	for _, r := range rs.byID {
		if is(r) {
			list = append(list, r)
		}
	}
	return list
}

// Runner finds the runner of a consumer by name; nil when it runs elsewhere.
func (s *Stream) Runner(name string) *runner.Runner {
	s.runners.mu.RLock()
	defer s.runners.mu.RUnlock()
	return s.runners.byName[name]
}

func (rs *runnerSet) forgetLocked(c *consumer.Consumer, r *runner.Runner) {
	delete(rs.byID, c.ID)
	if rs.byName[c.Name] == r { // a new consumer of the same name keeps its runner
		delete(rs.byName, c.Name)
	}
}

// syncRunner starts, updates or stops the runner of a changed consumer to match its replicated
// state. It runs on the apply worker, so the consumer cannot change meanwhile. A runner starts only
// with a new appointment; see reappointment.
func (s *Stream) syncRunner(change consumerChange) {
	defer s.refreshIfStale()
	s.runners.mu.Lock()
	defer s.runners.mu.Unlock()
	c := change.Consumer
	old := s.runners.byID[c.ID]
	if !s.runsHere(c) && c.Epoch > s.runners.byHand[c.ID] {
		delete(s.runners.byHand, c.ID)
	}
	if !s.runsHere(c) || s.hasEnded() {
		if old != nil {
			successor := c.Runner
			old.CloseForSuccessor(func(h runner.Handover) { s.handOver(successor, h) })
			s.runners.forgetLocked(c, old)
			s.outbox.Lapse(c.ID)
		}
		return
	}
	switch {
	case change.known:
		return
	case change.Change == groupstate.ConsumerUpdated || change.Change == groupstate.ConsumerPaused:
		if old != nil {
			old.Update(c.Config, c.Options)
		}
		return
	case old != nil && old.Epoch() == c.Epoch:
		return // appointed twice in one batch of entries
	case change.Change == groupstate.ConsumerRestarted:
		s.outbox.Forget(c.ID)
	case old != nil:
		s.outbox.Lapse(c.ID)
	}
	id := runner.Identity{Stream: s.name, Consumer: c.Name, Group: s.id, ID: c.ID, Epoch: c.Epoch, Scope: s.env.scope(s.acc)}
	st := runner.StateOf(c)
	st.RemovesAcked = s.machine.RemovesAcked()
	taken, err := s.machine.Taken(c, s.store.ScanKeys)
	s.ReportCorruption(err) // finished jobs may run again until the replica has stopped
	st.Taken = taken
	st.StreamCreated = s.machine.Stream().Created().UnixNano()
	if change.Change == groupstate.RunnerChanged {
		st.Inherits = s.store.Reader().State().LastSeq
		st.Continues = change.epoch == c.Epoch // else a later entry of this batch may be a reset
		st.CameBack = s.env.Clock.Elapsed() < s.runners.left[c.ID]
	}
	r := runner.New(s.runners.env, s.env.sched, id, c.Config, st)
	r.HoldPushes(s.runners.unanswered[c.Name] && change.Change == groupstate.ConsumerMade)
	s.runners.byID[c.ID], s.runners.byName[c.Name] = r, r
	if old != nil {
		old.ReplaceBy(r)
	}
	r.Wake()
	if c.NumDead() > 0 {
		s.letters.StoreWaiting(c.ID)
	}
}

// scope returns the domain and account tokens that consumers put into their subjects for acks and
// flow control. It is empty if the node uses subjects of version 1.
func (env *Services) scope(acc *account.Account) string {
	if env.AckV2 == nil || !env.AckV2() {
		return ""
	}
	return runner.Scope(env.Domain, acc.Hash())
}

func (s *Stream) dropRunner(c *consumer.Consumer) {
	s.runners.mu.Lock()
	defer s.runners.mu.Unlock()
	if r := s.runners.byID[c.ID]; r != nil {
		r.Close(runner.CloseDeleted)
		s.runners.forgetLocked(c, r)
	}
	delete(s.runners.byHand, c.ID)
	delete(s.runners.left, c.ID)
	s.outbox.Forget(c.ID)
}

func (s *Stream) stopRunners(reason runner.CloseReason) {
	s.runners.mu.Lock()
	defer s.runners.mu.Unlock()
	for id, r := range s.runners.byID {
		r.Close(reason)
		s.outbox.Forget(id)
	}
	clear(s.runners.byID)
	clear(s.runners.byName)
}

// wake wakes the runners that have new messages, or all of them when messages were removed.
func (rs *runnerSet) wake(stored map[uint64]struct{}, trimmed bool) {
	if len(stored) == 0 && !trimmed {
		return
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if trimmed {
		for _, r := range rs.byID {
			r.Stored()
		}
		return
	}
	for id := range stored {
		if r := rs.byID[id]; r != nil {
			r.Stored()
		}
	}
}

// noteReturned tells the runners that have new messages that some may be for other consumers.
func (rs *runnerSet) noteReturned(stored map[uint64]struct{}, upTo uint64) {
	for id := range stored {
		if r := rs.get(id); r != nil {
			r.Returned(upTo)
		}
	}
}

func (rs *runnerSet) wakeAll() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.byID {
		r.Wake()
	}
}

// HasInterest reports whether a message to the subject of a push consumer would reach a client. No
// message is delivered to the subject of a command.
func (env *Services) HasInterest(acc *account.Account, subj string) bool {
	return !router.LeadsToCommand(acc, subj) && env.Router.HasInterest(acc, subj)
}

func (s *Stream) publish(m *router.Msg) { s.env.Router.Publish(s.acc, router.Internal, m) }
