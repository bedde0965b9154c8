package replica

import (
	"slices"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// applyWorker applies entries and reports their effects to the other parts of this node. Only the
// apply worker of the Raft host uses it.
type applyWorker struct {
	effects     groupstate.Effects // of the entry that is being applied
	term        uint64             // of the last applied entry
	store       machineStore
	republisher republisher
	result      applyResult
}

// applyResult collects the effects of all entries of one Apply call. They are reported only after
// the changes are committed to the store, where readers can see them.
type applyResult struct {
	published     []groupstate.Published
	replies       []groupstate.Reply
	deltas        []groupstate.DeltaResult
	changes       []consumerChange
	wake          map[uint64]struct{} // consumers with new messages, by ID
	lost          []groupstate.Lost   // pending messages that consumers here have lost
	blocking      []groupstate.BlockingJob
	settled       []groupstate.Settled
	ended         []groupstate.EndedJob
	owes, holders []base.GroupID // as in groupstate.Effects
	dead          []uint64       // consumers that run here and have further dead letters, by ID
	republished   []republished
	scheduleEnded groupstate.EndedSchedule
	trimmed       bool
	changed       bool
	returnedToOne bool // as in groupstate.Effects
	outgoing      bool // as in groupstate.Effects
	expired       bool // an Expire command was applied
	used          bool // a command other than Expire was applied
	newTerm       bool // the first entry of a term was applied
}

// reset empties r and keeps the memory of its lists.
func (r *applyResult) reset() {
	clear(r.wake)
	*r = applyResult{
		published:   emptied(r.published),
		replies:     emptied(r.replies),
		deltas:      emptied(r.deltas),
		changes:     emptied(r.changes),
		wake:        r.wake,
		lost:        emptied(r.lost),
		settled:     emptied(r.settled),
		ended:       emptied(r.ended),
		owes:        emptied(r.owes),
		holders:     emptied(r.holders),
		dead:        emptied(r.dead),
		republished: emptied(r.republished),
	}
}

// emptied returns list with length 0. It zeroes the elements, so that the garbage collector can
// free their contents.
func emptied[T any](list []T) []T {
	clear(list)
	return list[:0]
}

// consumerChange is a change of a consumer. known is true if its entry was in the log already when
// this replica was opened, so that the replica may have acted on the change before a restart.
type consumerChange struct {
	groupstate.ConsumerChange
	known bool
	epoch uint64 // of the consumer, right after the change
}

// Apply applies committed entries to the state machine and the store, and then reports their
// effects.
func (s *Stream) Apply(entries []rafthost.Entry) error {
	<-s.opened
	if err := s.applyEntries(entries); err != nil {
		return err
	}
	if s.copiesDurables() {
		s.noteDurables(entries[len(entries)-1].Index)
	}
	s.reportEffects()
	return nil
}

func (s *Stream) applyEntries(entries []rafthost.Entry) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	last := entries[len(entries)-1]
	for len(entries) > 0 {
		n, err := s.applyUntilCommit(entries)
		if err != nil {
			return err
		}
		if err := s.store.Commit(entries[n-1].Index); err != nil {
			return err
		}
		entries = entries[n:]
	}
	s.worker.result.newTerm, s.worker.term = last.Term > s.worker.term, last.Term
	return nil
}

// applyUntilCommit applies entries to the state machine until the store is due for a commit. It
// returns how many entries it has applied.
func (s *Stream) applyUntilCommit(entries []rafthost.Entry) (n int, err error) {
	effects := &s.worker.effects
	s.mu.Lock()
	defer s.mu.Unlock()
	for n < len(entries) && (n == 0 || !s.store.IsCommitDue()) {
		e := &entries[n]
		n++
		if e.Data == nil {
			continue
		}
		s.machine.Term = e.Term
		s.store.Applying(e.Index, e.Data)
		// An update of the stream may search halfway through replacing a consumer.
		s.worker.store.unlocks = !groupstate.IsUpdate(e.Data)
		err := s.machine.Apply(e.Index, e.Data, effects)
		s.worker.store.unlocks = false
		if err != nil {
			return 0, err
		}
		s.collectEffects(effects, s.runners.reappointment.wasInLog(e))
	}
	s.noteMachineLocked()
	return n, nil
}

func (s *Stream) collectEffects(e *groupstate.Effects, known bool) {
	a := &s.worker.result
	a.published = append(a.published, e.Published...)
	a.replies = append(a.replies, e.Replies...)
	for _, request := range e.Unfinished {
		s.proposals.KeepPending(request)
	}
	a.deltas = append(a.deltas, e.Deltas...)
	if !s.memory {
		s.env.Stores.NoteApplied(len(e.Stored) + len(e.Deltas))
	}
	for _, c := range e.Consumers {
		a.changes = append(a.changes, consumerChange{c, known, c.Consumer.Epoch})
	}
	a.settled = append(a.settled, e.Settled...)
	a.ended = append(a.ended, e.Ended...)
	a.outgoing = a.outgoing || e.Outgoing
	a.owes, a.holders = append(a.owes, e.Owes...), append(a.holders, e.Holders...)
	for _, c := range e.Dead {
		if s.runsHere(c) {
			a.dead = append(a.dead, c.ID)
		}
	}
	if e.ScheduleEnded.By != "" {
		a.scheduleEnded = e.ScheduleEnded
	}
	a.trimmed = a.trimmed || e.Trimmed
	a.returnedToOne = a.returnedToOne || e.ReturnedToOne
	a.changed = a.changed || e.StreamChanged
	a.expired = a.expired || e.Expired
	a.used = a.used || !e.Expired
	if len(e.Previous) > 0 {
		a.republished = s.worker.republisher.Gather(a.republished, s.machine.Stream(), e)
	}
	if s.machine.NumConsumers() == 0 {
		return
	}
	s.noteSchedules(e)
	for _, l := range e.Lost {
		if s.runsHere(l.Consumer) {
			a.lost = append(a.lost, l)
		}
	}
	for _, job := range e.Blocking {
		if s.runsHere(job.Consumer) {
			a.blocking = append(a.blocking, job)
		}
	}
	for _, c := range e.Affected {
		if s.runsHere(c) {
			base.Put(&a.wake, c.ID, struct{}{})
		}
	}
	for i := range e.Stored {
		for _, c := range s.machine.Matching(e.Stored[i].Subject).Plain {
			if s.runsHere(c) {
				base.Put(&a.wake, c.ID, struct{}{})
			}
		}
	}
}

// reportEffects reports the result of an Apply to the parts of this node that wait for it.
func (s *Stream) reportEffects() {
	a := &s.worker.result
	s.usage.Update()
	if len(a.published) > 0 {
		s.ingest.Answer(a.published)
	}
	if len(a.republished) > 0 && s.Leads() {
		s.worker.republisher.Publish(a.republished)
	}
	if a.changed {
		s.declareFacts()
	}
	s.reportLeft(a)
	// Before consumerChanged, because a runner that is replaced needs these results, too.
	for _, d := range a.deltas {
		if r := s.runners.get(d.ID); r != nil && r.Epoch() == d.Epoch && len(d.TooLate) > 0 {
			r.TooLate(d.TooLate) // before the runner confirms these acks to clients
		}
		s.outbox.Settled(d)
	}
	for _, c := range a.changes {
		s.consumerChanged(c)
	}
	// After consumerChanged, so that a client that has created a consumer finds its runner.
	for _, r := range a.replies {
		if !s.ingest.AnswerResult(&r) {
			s.proposals.Answer(r.Request, r)
		}
	}
	if a.newTerm {
		s.ingest.TermBegan(s.worker.term)
		s.proposals.TermStarted(s.worker.term)
	}
	if len(a.deltas) > 0 {
		s.deltas.Applied()
	}
	s.reportSettled(a)
	for _, id := range a.dead {
		s.letters.StoreWaiting(id)
	}
	if a.returnedToOne {
		s.runners.noteReturned(a.wake, s.store.Reader().State().LastSeq)
	}
	s.runners.wake(a.wake, a.trimmed)
	if ended := a.scheduleEnded; ended.By != "" && s.Leads() {
		s.env.Logger.Warnf("JetStream stream %s > %s: the schedule on %s has ended, because the schedule on %s delivered a message there. "+
			"Give each schedule a subject of its own", s.account, s.name, ended.Subject, ended.By)
	}
	if a.changed {
		s.configureStore()
		s.saveConsumers()
		s.ingest.ConfigChanged()
		s.reconcileSoon()
	}
	s.expiry.Applied(a.expired, a.used)
	s.expiry.Schedule()
	s.watchLag()
	a.reset()
}

// consumerChanged reacts to a change of a consumer: it sends the advisory, updates the saved
// configurations, and starts, updates or stops the runner.
func (s *Stream) consumerChanged(c consumerChange) {
	if c.Mine && !c.known {
		s.env.Events.ConsumerChanged(s, c.Consumer, c.Change)
	}
	if c.Change != groupstate.RunnerChanged {
		s.saveConsumers()
	}
	s.runners.load.Note(c.Consumer, c.Change == groupstate.ConsumerDeleted)
	if c.Change == groupstate.ConsumerDeleted {
		s.dropRunner(c.Consumer)
		return
	}
	if hasAckSubjects(c.Consumer) {
		s.declareAcks()
	}
	s.syncRunner(c)
	if s.lead.Load().Self && !slices.Contains(s.onlineVoters(), c.Consumer.Runner) {
		s.reconcileSoon() // the runner's node went offline before this entry was applied
	}
}

func (s *Stream) runsHere(c *consumer.Consumer) bool { return c.Runner == s.replica }
