package jobs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// Count answers READ.COUNT, on the node of the consumer's runner. It is no snapshot of the three
// streams: a job that moves from one to another may be counted in both.
func Count(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.read()
	var of choice
	if err = cmp.Or(err, of.choose(&api.JobRequest{Tenant: req.Tenant, Kind: req.Kind}), q.mayOfConsumer(api.InfoOfConsumer)); err != nil {
		return nil, err
	}
	if req.Subject != "" {
		return nil, invalid("a count takes only a tenant and a kind")
	}
	if err := q.current(ctx); err != nil {
		return nil, err
	}
	var counts *api.QueueCounts
	if !of.hasNames() {
		counts, err = q.countUnfinished(ctx, req.WithoutAbandoned)
	} else {
		counts, err = q.countChosen(ctx, of)
	}
	if err != nil {
		return nil, err
	}
	q.addPause(counts)
	var noDead, noEnded error
	var both sync.WaitGroup
	both.Go(func() { counts.Dead, noDead = q.countDead(ctx, of) })
	counts.Ended, noEnded = q.countEnded(ctx, of)
	both.Wait()
	return &api.JobResponse{Counts: counts}, cmp.Or(noDead, noEnded)
}

func (q *Queue) addPause(counts *api.QueueCounts) {
	q.replica.View(func(m *groupstate.Machine) {
		c := m.ConsumerByID(q.consumerID)
		counts.Paused = c != nil && c.Paused(q.Clock.Now())
		if counts.Paused && c.Config.PauseUntil.Before(forEver) {
			counts.PausedUntil = *c.Config.PauseUntil
		}
	})
}

// countChosen counts the jobs of a tenant, a kind, or both. It reads each job of the queue that was
// delivered, so it costs more than a count of all.
func (q *Queue) countChosen(ctx context.Context, of choice) (*api.QueueCounts, error) {
	counts := new(api.QueueCounts)
	var noDue, noParents error
	if due, ok := q.ownDueFilter(of); ok {
		noDue = q.countMatching(ctx, due, counts)
	}
	counts.WaitingForChildren, noParents = q.countParents("." + of.tokens() + ".>")
	return counts, cmp.Or(noDue, noParents, q.countSchedules(ctx, of, counts))
}

// ownDueFilter matches the chosen jobs that are for the queue's consumer. It reports false if the
// consumer's filters leave none.
func (q *Queue) ownDueFilter(of choice) (subject.Filter, bool) {
	chosen := (&lister{Queue: q, choice: of}).dueFilter()
	filters := q.config.Filters()
	if len(filters) == 0 {
		return chosen, true
	}
	var both []string
	for _, pattern := range chosen.Subjects() {
		for _, own := range filters {
			if common, ok := subject.Intersection(pattern, own); ok {
				both = append(both, common)
			}
		}
	}
	return subject.NewFilter(both...), len(both) > 0
}

// countMatching counts the jobs that wait, run, are retried or were given up, among the messages
// that a filter matches.
func (q *Queue) countMatching(ctx context.Context, due subject.Filter, counts *api.QueueCounts) error {
	states := map[uint64]*uint64{}
	var from, position, abandoned uint64 // no job below from waits
	q.replica.View(func(m *groupstate.Machine) {
		c := m.ConsumerByID(q.consumerID)
		if c == nil {
			return
		}
		position = c.Position()
		from = position + 1
		if c.MayWait(position) { // it has passed over jobs, and comes back to them
			from = c.FirstUnprocessed()
			for _, seq := range c.AllAbandoned() {
				states[seq] = &abandoned
			}
		}
		c.AscendPending(0, func(p consumer.Pending) bool {
			switch _, isGivenUp := c.DeadOf(p.Seq); {
			case isGivenUp:
				states[p.Seq] = &counts.GivenUp
			case p.Resting:
				states[p.Seq] = &counts.Retrying
			default:
				states[p.Seq] = &counts.Running
			}
			return true
		})
	})
	store := q.replica.Store().Reader()
	var m msg.Message
	var running []uint64
	var delivered uint64 // of the messages from that sequence on
	buf := make([]byte, 4<<10)
	for _, seq := range slices.Sorted(maps.Keys(states)) {
		ok, err := store.Load(seq, &m, buf)
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		if !ok || !due.Match(m.Subject) {
			continue
		}
		*states[seq]++
		if states[seq] == &counts.Running {
			running = append(running, seq)
		}
		if seq >= from {
			delivered++
		}
	}
	// Only the runner knows the failures of a consumer without options for jobs.
	for some := range slices.Chunk(running, maxPage) {
		for _, w := range q.replica.Whereabouts(ctx, q.Consumer, some) {
			if w.State == api.PendingRetry || w.State == api.PendingDue {
				counts.Running--
				counts.Retrying++
			}
		}
	}
	var noDelivered error
	if keepsFinished := q.replica.AppliedConfig().Retention != api.WorkQueueRetention; keepsFinished {
		delivered, noDelivered = q.countDelivered(ctx, due, from, position)
	}
	stored, noStored := store.NumPending(from, due)
	counts.Waiting = stored - min(stored, delivered)
	return cmp.Or(noDelivered, noStored)
}

// countDelivered reads the matching messages between two sequences, and counts those that no longer
// wait. Only the key of a message tells whether it was finished or passed over.
func (q *Queue) countDelivered(ctx context.Context, due subject.Filter, from, upTo uint64) (n uint64, _ error) {
	store := q.replica.Store().Reader()
	var m msg.Message
	for ; from <= upTo && ctx.Err() == nil; from = m.Seq + 1 {
		if ok, err := store.Next(from, due, &m, nil); !ok || err != nil || m.Seq > upTo {
			return n, err
		}
		err := q.replica.Inspect(func(machine *groupstate.Machine) {
			if machine.StandingOf(q.Consumer, m.Subject, m.Seq).State != api.JobWaiting {
				n++
			}
		})
		if err != nil {
			return 0, err
		}
	}
	return n, ctx.Err()
}

// countRepeats reads the repeats if a kind is chosen, because their subjects have none.
func (q *Queue) countRepeats(ctx context.Context, of choice) (n uint64, _ error) {
	tokens := "." + cmp.Or(of.Tenant, "*") + ".*"
	if of.Kind == "" {
		return q.countLater(tokens)
	}
	store := q.replica.Store().Reader()
	filter := subject.NewFilter(q.Layout.Later + tokens)
	var m msg.Message
	for from := uint64(1); ctx.Err() == nil; from = m.Seq + 1 {
		if ok, err := store.Next(from, filter, &m, nil); !ok || err != nil {
			return n, err
		}
		if of.chooses(jobSubject(&m), q.Layout.Jobs) {
			n++
		}
	}
	return 0, ctx.Err()
}

func (q *Queue) countParents(tokens string) (uint64, error) {
	if !q.isDeclared() {
		return 0, nil
	}
	return q.replica.Store().Reader().NumPending(0, subject.NewFilter(q.flowPrefix(parkedParents)+tokens))
}

// countDue counts the jobs that wait, run or are retried. It returns nil if the consumer does not
// run on this node.
func (q *Queue) countDue(ctx context.Context, withoutAbandoned bool) (*api.JobCounts, error) {
	run := q.replica.Runner(q.Consumer)
	mayHaveAbandoned := q.replica.AppliedConfig().Retention == api.WorkQueueRetention
	if run == nil || !withoutAbandoned || !mayHaveAbandoned {
		return q.replica.CountJobs(q.Consumer, false)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	counts, ok := run.Count(ctx)
	for _, work := range q.replica.ConsumersAtWork() {
		if ok && work.Name == q.Consumer {
			counts.Waiting = work.NumPending
			return &counts, nil
		}
	}
	return nil, nil
}

func (q *Queue) countUnfinished(ctx context.Context, withoutAbandoned bool) (*api.QueueCounts, error) {
	run, err := q.countDue(ctx, withoutAbandoned)
	if run == nil || err != nil {
		return nil, cmp.Or(err, error(apierr.JSClusterNotAvailErr))
	}
	counts := &api.QueueCounts{Waiting: run.Waiting, Running: uint64(run.Running), Retrying: uint64(run.Retrying), AbandonedCount: run.AbandonedCount}
	if q.hasCountsOfEarlierFilters() {
		var read api.QueueCounts
		if err := q.countMatching(ctx, subject.NewFilter(q.config.Filters()...), &read); err != nil {
			return nil, err
		}
		counts.Waiting = read.Waiting
	}
	counts.WaitingForChildren, err = q.countParents(".>")
	err = cmp.Or(err, q.countSchedules(ctx, choice{}, counts))
	q.replica.View(func(m *groupstate.Machine) {
		if c := m.ConsumerByID(q.consumerID); c != nil {
			counts.GivenUp = uint64(c.NumDead())
			counts.TotalDone = c.Totals.Done
			counts.TotalDead = c.Totals.Dead
		}
	})
	// A consumer that takes turns counts a removed job as waiting until its turn comes.
	parked, noParked := q.countParked(parkedParents, parkedSlots, parkedNotes)
	stored := q.replica.Store().Reader().State().Msgs
	counts.Waiting = min(counts.Waiting, stored-min(stored, parked+counts.Delayed+counts.Repeats+counts.Running+counts.Retrying+counts.GivenUp))
	return counts, cmp.Or(err, noParked)
}

// hasCountsOfEarlierFilters reports whether an ordered consumer has counted the jobs that wait for
// their keys before its filters changed, and a request can read those jobs instead. The consumer of
// a work queue goes back, and so counts again by itself.
func (q *Queue) hasCountsOfEarlierFilters() (has bool) {
	if !q.options.InOrder() || q.replica.AppliedConfig().Retention == api.WorkQueueRetention {
		return false
	}
	q.replica.View(func(m *groupstate.Machine) {
		if c := m.ConsumerByID(q.consumerID); c != nil && c.MayWait(c.Position()) {
			first := c.FirstUnprocessed()
			has = first <= c.Refiltered && c.Position() < first+maxLookedAt
		}
	})
	return has
}

func (q *Queue) countDead(ctx context.Context, of choice) (uint64, error) {
	query := q.letterQuery()
	query.choice = of
	query.Count = true
	p, err := q.errands.readLetters.ask(ctx, q.Service, q.letters().group, query)
	return p.Count, err
}

func (q *Queue) countEnded(ctx context.Context, of choice) (uint64, error) {
	filter := q.endsFilter(&of)
	waiting := q.awaitRecords(ctx)
	p, err := q.errands.readRecords.ask(ctx, q.Service, q.records().group, recordQuery{Filter: filter, Count: true})
	for _, o := range waiting {
		if o.Kind == groupstate.Record && subject.Match(o.Subject, filter) {
			p.Count++
		}
	}
	return p.Count, err
}
