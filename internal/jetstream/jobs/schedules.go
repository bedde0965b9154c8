package jobs

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Delayed jobs and repeats are schedules. In a declared queue the server has chosen their subjects,
// which tell them apart, so that none has to be read. In other queues clients store them on any
// subject, and only a schedule's message says what it is, and for which tenant and consumer.
const (
	// These bound what one pass over the schedules reads.
	mostSchedules     = 100_000
	mostScheduleBytes = 64 << 20
	// manyDelayed subjects of the layout take too long to read for each count.
	manyDelayed = 20_000
)

func (q *Queue) countLater(tokens string) (uint64, error) {
	return q.replica.Store().Reader().NumPending(0, subject.NewFilter(q.Layout.Later+tokens))
}

// hasLayout reports whether the stream has the subjects of the layout, and the consumer all jobs.
func (q *Queue) hasLayout() bool {
	cfg := q.replica.AppliedConfig()
	hasSubjects := takes(&cfg, q.Layout.Later+".t.k.id") && takes(&cfg, q.Layout.Jobs+".t.k.id")
	filters := q.config.Filters()
	hasAllJobs := len(filters) == 0 || slices.ContainsFunc(filters, func(f string) bool { return subject.Subset(q.Layout.Jobs+".*.*.*", f) })
	return hasSubjects && hasAllJobs
}

// trustsLayout reports whether the queue's schedules are known by their subjects.
func (q *Queue) trustsLayout() bool { return q.isDeclared() && q.hasLayout() }

func (q *Queue) countBySubjects(ctx context.Context, of choice, counts *api.QueueCounts) error {
	var noDelayed, noRepeats error
	var both sync.WaitGroup // the first count of each passes the subjects of all schedules
	both.Go(func() { counts.Delayed, noDelayed = q.countLater("." + of.tokens() + ".>") })
	counts.Repeats, noRepeats = q.countRepeats(ctx, of)
	both.Wait()
	return cmp.Or(noDelayed, noRepeats)
}

// countSchedules counts the chosen delayed jobs and repeats, and says so if it has not read all
// schedules.
func (q *Queue) countSchedules(ctx context.Context, of choice, counts *api.QueueCounts) error {
	if q.trustsLayout() {
		return q.countBySubjects(ctx, of, counts)
	}
	if q.hasLayout() {
		delayed, err := q.countLater(".*.*.>")
		if err != nil || delayed > manyDelayed {
			counts.MoreDelayed = true
			return cmp.Or(err, q.countBySubjects(ctx, of, counts))
		}
	}
	seqs, err := q.replica.Schedules(mostSchedules + 1)
	if err != nil {
		return err
	}
	unread, err := q.readSchedules(seqs, of, counts)
	counts.MoreDelayed = unread != 0
	if !counts.MoreDelayed || of.Tenant == "" {
		return err
	}
	// Other tenants may have used up the bounds. The count stays incomplete after a second pass,
	// because an unread schedule on any subject may be this tenant's.
	if seqs, err = q.schedulesOnSubjectsOf(of.Tenant, unread); err != nil {
		return err
	}
	_, err = q.readSchedules(seqs, of, counts)
	return err
}

// readSchedules adds the chosen schedules to counts. It returns the first sequence beyond its
// bounds, or 0 if it has read all.
func (q *Queue) readSchedules(seqs []uint64, of choice, counts *api.QueueCounts) (unread uint64, _ error) {
	own := subject.NewFilter(q.config.Filters()...)
	var m msg.Message
	buf := make([]byte, 4<<10)
	read := 0
	for i, seq := range seqs {
		if i == mostSchedules || read > mostScheduleBytes {
			return seq, nil
		}
		ok, err := q.replica.Store().Reader().Load(seq, &m, buf)
		read += len(m.Header) + len(m.Data)
		switch {
		case err != nil:
			return 0, err
		case !ok, !own.Match(stream.ScheduleTarget(m.Header)), api.IsParked(m.Subject, m.Header):
		case !of.chooses(jobSubject(&m), q.Layout.Jobs):
		case repeats(&m):
			counts.Repeats++
		default:
			counts.Delayed++
		}
	}
	return 0, nil
}

// schedulesOnSubjectsOf returns the schedules from a sequence on that are stored where the layout
// puts those of a tenant.
func (q *Queue) schedulesOnSubjectsOf(tenant string, from uint64) (planned []uint64, _ error) {
	var lasts []uint64 // a schedule is the last message of its subject
	err := q.replica.Store().Reader().AllLast(subject.NewFilter(q.Layout.Later+"."+tenant+".>"), math.MaxUint64, func(_ string, seq uint64) bool {
		if seq >= from {
			lasts = append(lasts, seq)
		}
		return len(lasts) < mostSchedules
	})
	for some := range slices.Chunk(lasts, usualPage) { // the stream applies no entry during a look
		err = cmp.Or(err, q.replica.Inspect(func(m *groupstate.Machine) {
			for _, seq := range some {
				if m.Stream().IsPlanned(seq) {
					planned = append(planned, seq)
				}
			}
		}))
	}
	return planned, err
}

// schedules fills the page with delayed jobs or repeats.
func (l *lister) schedules(ctx context.Context) error {
	switch bySubject := l.trustsLayout(); {
	case bySubject && l.state == api.JobRepeats:
		return l.scan(ctx, subject.NewFilter(l.Layout.Later+"."+cmp.Or(l.Tenant, "*")+".*"))
	case bySubject:
		return l.scan(ctx, subject.NewFilter(l.Layout.Later+"."+l.tokens()+".>"))
	}
	seqs, err := l.replica.Schedules(mostSchedules + 1)
	if err != nil {
		return err
	}
	if len(seqs) > mostSchedules {
		return l.scan(ctx, subject.Filter{})
	}
	slices.Sort(seqs)
	at, _ := slices.BinarySearch(seqs, l.From)
	return l.fill(ctx, func() (*msg.Message, error) {
		for at < len(seqs) {
			m := new(msg.Message)
			ok, err := l.replica.Store().Reader().Load(seqs[at], m, nil)
			at++
			if ok || err != nil {
				return m, err
			}
		}
		return nil, nil
	})
}
