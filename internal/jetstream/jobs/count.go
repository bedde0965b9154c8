package jobs

import (
	"cmp"
	"context"
	"sync"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// Count answers READ.COUNT, on the node of the consumer's runner. It is no snapshot of the three
// streams: a job that moves from one to another may be counted in both.
func Count(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	if err := cmp.Or(q.needsConsumer(), q.mayOfConsumer(api.InfoOfConsumer)); err != nil {
		return nil, err
	}
	if err := q.current(ctx); err != nil {
		return nil, err
	}
	counts, err := q.countUnfinished()
	if err != nil {
		return nil, err
	}
	var noDead, noEnded error
	var both sync.WaitGroup
	both.Go(func() { counts.Dead, noDead = q.countDead(ctx) })
	counts.Ended, noEnded = q.countEnded(ctx)
	both.Wait()
	return &api.JobResponse{Counts: counts}, cmp.Or(noDead, noEnded)
}

func (q *Queue) countUnfinished() (*api.QueueCounts, error) {
	run, err := q.replica.CountJobs(q.Consumer, false)
	if run == nil || err != nil {
		return nil, cmp.Or(err, error(apierr.JSClusterNotAvailErr))
	}
	counts := &api.QueueCounts{Waiting: run.Waiting, Running: uint64(run.Running), Retrying: uint64(run.Retrying), AbandonedCount: run.AbandonedCount}
	err = q.countSchedules(counts)
	q.replica.View(func(m *groupstate.Machine) {
		if c := m.ConsumerByID(q.consumerID); c != nil {
			counts.GivenUp = uint64(c.NumDead())
			counts.Paused = c.Paused(q.Clock.Now())
		}
	})
	// A consumer that takes turns counts a removed job as waiting until its turn comes.
	stored := q.replica.Store().Reader().State().Msgs
	counts.Waiting = min(counts.Waiting, stored-min(stored, counts.Delayed+counts.Repeats+counts.Running+counts.Retrying+counts.GivenUp))
	return counts, err
}

func (q *Queue) countDead(ctx context.Context) (uint64, error) {
	query := q.letterQuery()
	query.Count = true
	p, err := q.errands.readLetters.ask(ctx, q.Service, q.letters().group, query)
	return p.Count, err
}

func (q *Queue) countEnded(ctx context.Context) (uint64, error) {
	waiting := q.awaitRecords(ctx)
	p, err := q.errands.readRecords.ask(ctx, q.Service, q.records().group, recordQuery{Filter: q.endsFilter(new(choice)), Count: true})
	for _, o := range waiting {
		if o.Kind == groupstate.Record {
			p.Count++
		}
	}
	return p.Count, err
}
