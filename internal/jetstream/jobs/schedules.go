package jobs

import (
	"cmp"
	"context"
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
// subject, and only a schedule's message says what it is, and for which tenant and consumer. All
// are read there, except many on the long subjects that the libraries give to delayed jobs.
const (
	// fewSchedules on long subjects are read in any case.
	fewSchedules = 1000
	// sampled is how many of more are compared with their subjects.
	sampled = 32
	// These bound what one pass over the schedules reads.
	mostSchedules     = 100_000
	mostScheduleBytes = 64 << 20
)

func (q *Queue) countLater(tokens string) (uint64, error) {
	return q.replica.Store().Reader().NumPending(0, subject.NewFilter(q.Layout.Later+tokens))
}

// longSubjects matches the chosen delayed jobs of the layout.
func (q *Queue) longSubjects(of choice) string { return q.Layout.Later + "." + of.tokens() + ".>" }

// shortSubjects match the other schedules below the prefix: repeats, and those of stock clients.
func (q *Queue) shortSubjects() []string {
	return []string{q.Layout.Later + ".*", q.Layout.Later + ".*.*"}
}

// trustsLongSubjects reports whether the schedules on long subjects are known by these.
func (q *Queue) trustsLongSubjects() (bool, error) {
	cfg := q.replica.AppliedConfig()
	hasSubjects := takes(&cfg, q.Layout.Later+".t.k.id") && takes(&cfg, q.Layout.Jobs+".t.k.id")
	filters := q.config.Filters()
	hasAllJobs := len(filters) == 0 || slices.ContainsFunc(filters, func(f string) bool { return subject.Subset(q.Layout.Jobs+".*.*.*", f) })
	hasLayout := hasSubjects && hasAllJobs
	if !hasLayout || q.isDeclared() {
		return hasLayout, nil
	}
	isOther := func(pattern string) bool {
		return !subject.Subset(pattern, q.Layout.Jobs+".>") && !subject.Subset(pattern, q.Layout.Later+".>")
	}
	if slices.ContainsFunc(cfg.Subjects, isOther) {
		return false, nil
	}
	if n, err := q.countLater(".*.*.>"); err != nil || n <= fewSchedules {
		return false, err
	}
	return q.firstFollowLayout()
}

// firstFollowLayout reports whether the first schedules on long subjects are delayed jobs of the
// tenant and kind that these name. An application may have given the tokens other meanings.
func (q *Queue) firstFollowLayout() (bool, error) {
	filter := subject.NewFilter(q.longSubjects(choice{}))
	var m msg.Message
	for range sampled {
		if ok, err := q.replica.Store().Reader().Next(m.Seq+1, filter, &m, nil); !ok || err != nil {
			return err == nil, err
		}
		tenant, kind, _ := split(m.Subject, q.Layout.Later)
		named := choice{Tenant: tenant, Kind: kind}
		if repeats(&m) || !named.chooses(jobSubject(&m), q.Layout.Jobs) {
			return false, nil
		}
	}
	return true, nil
}

// countSchedules counts the chosen delayed jobs and repeats, and says so if it has not read all
// schedules that it had to.
func (q *Queue) countSchedules(ctx context.Context, of choice, counts *api.QueueCounts) error {
	bySubject, err := q.trustsLongSubjects()
	if err != nil {
		return err
	}
	if !bySubject {
		return q.countAllSchedules(of, counts)
	}
	var long uint64
	var noLong, noShort error
	var both sync.WaitGroup // the first count of each passes the subjects of all schedules
	both.Go(func() { long, noLong = q.countLater("." + of.tokens() + ".>") })
	if q.isDeclared() {
		counts.Repeats, noShort = q.countRepeats(ctx, of)
	} else {
		noShort = q.countShort(of, counts)
	}
	both.Wait()
	counts.Delayed += long
	return cmp.Or(noLong, noShort)
}

// countShort reads the schedules on short subjects.
func (q *Queue) countShort(of choice, counts *api.QueueCounts) error {
	seqs, isAll, err := q.schedulesOn(1, q.shortSubjects()...)
	if err != nil {
		return err
	}
	unread, err := q.readSchedules(seqs, of, counts)
	counts.MoreDelayed = unread != 0 || !isAll
	return err
}

func (q *Queue) countAllSchedules(of choice, counts *api.QueueCounts) error {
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
	if seqs, _, err = q.schedulesOn(unread, q.Layout.Later+"."+of.Tenant+".>"); err != nil {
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

// schedulesOn returns the schedules from a sequence on whose subjects match, and whether those are
// all of them.
func (q *Queue) schedulesOn(from uint64, patterns ...string) (planned []uint64, isAll bool, _ error) {
	store := q.replica.Store().Reader()
	// A schedule is the last message of its subject.
	lasts, n, err := store.Lasts(from, store.State().LastSeq, subject.NewFilter(patterns...), mostSchedules)
	for some := range slices.Chunk(lasts, usualPage) { // the stream applies no entry during a look
		err = cmp.Or(err, q.replica.Inspect(func(m *groupstate.Machine) {
			for _, seq := range some {
				if m.Stream().IsPlanned(seq) {
					planned = append(planned, seq)
				}
			}
		}))
	}
	return planned, n == uint64(len(lasts)), err
}

// schedules fills the page with delayed jobs or repeats.
func (l *lister) schedules(ctx context.Context) error {
	bySubject, err := l.trustsLongSubjects()
	if err != nil {
		return err
	}
	if bySubject {
		return l.scan(ctx, subject.NewFilter(l.scheduleSubjects()...))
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

// scheduleSubjects match the schedules that may belong to the list, if long subjects are trusted.
func (l *lister) scheduleSubjects() []string {
	switch wantsRepeats := l.state == api.JobRepeats; {
	case l.isDeclared() && wantsRepeats:
		return []string{l.Layout.Later + "." + cmp.Or(l.Tenant, "*") + ".*"}
	case l.isDeclared():
		return []string{l.longSubjects(l.choice)}
	case wantsRepeats:
		return l.shortSubjects()
	}
	return append(l.shortSubjects(), l.longSubjects(l.choice))
}
