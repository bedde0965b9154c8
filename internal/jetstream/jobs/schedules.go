package jobs

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Delayed jobs and repeats are schedules. The layout tells them apart by their subjects, so that
// none has to be read. Stock clients may store one on any subject, and only its message says what
// it is, and for which consumer.
const (
	// fewSchedules are read although the stream has the subjects of the layout.
	fewSchedules = 1000
	// These bound what one request reads.
	mostSchedules     = 100_000
	mostScheduleBytes = 64 << 20
)

func (q *Queue) countLater(tokens string) (uint64, error) {
	return q.replica.Store().Reader().NumPending(0, subject.NewFilter(q.Layout.Later+tokens))
}

// trustsLayout reports whether the queue's schedules are known by their subjects.
func (q *Queue) trustsLayout() (bool, error) {
	cfg := q.replica.AppliedConfig()
	hasSubjects := takes(&cfg, q.Layout.Later+".t.k.id") && takes(&cfg, q.Layout.Jobs+".t.k.id")
	filters := q.config.Filters()
	hasAllJobs := len(filters) == 0 || slices.ContainsFunc(filters, func(f string) bool { return subject.Subset(q.Layout.Jobs+".*.*.*", f) })
	if !hasSubjects || !hasAllJobs {
		return false, nil
	}
	if q.isDeclared() {
		return true, nil
	}
	delayed, err := q.countLater(".*.*.>")
	return delayed > fewSchedules, err
}

// countSchedules counts the chosen delayed jobs and repeats.
func (q *Queue) countSchedules(ctx context.Context, of choice, counts *api.QueueCounts) error {
	bySubject, err := q.trustsLayout()
	if err != nil {
		return err
	}
	if bySubject {
		var noDelayed, noRepeats error
		var both sync.WaitGroup // the first count of each passes the subjects of all schedules
		both.Go(func() { counts.Delayed, noDelayed = q.countLater("." + of.tokens() + ".>") })
		counts.Repeats, noRepeats = q.countRepeats(ctx, of)
		both.Wait()
		return cmp.Or(noDelayed, noRepeats)
	}
	seqs, err := q.replica.Schedules(mostSchedules + 1)
	if err != nil {
		return err
	}
	own := subject.NewFilter(q.config.Filters()...)
	var m msg.Message
	buf := make([]byte, 4<<10)
	read := 0
	for i, seq := range seqs {
		if i == mostSchedules || read > mostScheduleBytes {
			counts.MoreDelayed = true
			break
		}
		ok, err := q.replica.Store().Reader().Load(seq, &m, buf)
		read += len(m.Header) + len(m.Data)
		switch {
		case err != nil:
			return err
		case !ok, !own.Match(stream.ScheduleTarget(m.Header)), api.IsParked(m.Subject, m.Header):
		case !of.chooses(jobSubject(&m), q.Layout.Jobs):
		case repeats(&m):
			counts.Repeats++
		default:
			counts.Delayed++
		}
	}
	return nil
}

// schedules fills the page with delayed jobs or repeats.
func (l *lister) schedules(ctx context.Context) error {
	switch bySubject, err := l.trustsLayout(); {
	case err != nil:
		return err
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
