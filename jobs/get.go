package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrNoJob is in the error of a call about a job that the queue does not know. A job that is not
// tracked is forgotten when it is done or cancelled.
var ErrNoJob = errors.New("the queue has no such job")

// Get returns the job with a ref, or [ErrNoJob].
func (q *Queue) Get(ctx context.Context, ref string) (JobInfo, error) {
	r, err := parseRef(ref)
	if err != nil {
		return JobInfo{}, err
	}
	f, err := q.find(ctx, r)
	if err == nil && f == nil {
		err = fmt.Errorf("%s: %w", ref, ErrNoJob)
	}
	if err != nil {
		return JobInfo{}, err
	}
	err = q.addProgress(ctx, f)
	return f.JobInfo, err
}

// find returns a job, or nil. It looks in the order in which jobs move, so it cannot miss one. The
// second look into the queue finds a dead job that was retried meanwhile.
func (q *Queue) find(ctx context.Context, r ref) (*found, error) {
	return q.findSince(ctx, r, time.Time{})
}

// findSince searches only the dead letters from a time on.
func (q *Queue) findSince(ctx context.Context, r ref, since time.Time) (*found, error) {
	f, err := q.findInQueue(ctx, r)
	if f != nil || err != nil {
		return f, err
	}
	var ended *found
	m, stream, err := q.readRecord(ctx, r, recordEnd)
	if m != nil {
		ended, err = describeEnded(stream, m)
	}
	if err != nil {
		return nil, err
	}
	if ended != nil { // an earlier dead job with its ref does not count
		since = ended.Time
	}
	dead, err := q.findDead(ctx, r, since)
	switch {
	case dead != nil || err != nil:
		return dead, err
	case ended != nil || r.shared:
		return ended, nil
	}
	return q.findInQueue(ctx, r)
}

// findInQueue returns an unfinished job with its state, or nil.
func (q *Queue) findInQueue(ctx context.Context, r ref) (*found, error) {
	for looks := 1; ; looks++ {
		m, err := q.findMessage(ctx, r)
		if m == nil {
			return nil, err
		}
		f := q.describe(m)
		if f.State == Delayed {
			return f, nil
		}
		a, err := q.ask(ctx, q.consumerAPI("PENDING"), fields{"from_seq": m.Seq, "limit": 1, "trace": true})
		switch {
		case err != nil:
			return nil, err
		case len(a.Messages) > 0 && a.Messages[0].Seq == m.Seq:
			f.setPending(a.Messages[0])
		case a.Undelivered:
		case looks == 1: // it has probably ended between the two requests
			continue
		default:
			f.State = GivenUp
		}
		return f, nil
	}
}

func (q *Queue) findMessage(ctx context.Context, r ref) (*storedMessage, error) {
	isIt := func(m *storedMessage) bool { return m.isUnfinished() && !m.repeats() && r.names(q.refOfStored(m)) }
	query := fields{"seq": r.seq}
	if r.seq == 0 {
		query = fields{"last_by_subj": r.laterSubject(q.config.Later)}
	}
	m, err := q.read(ctx, q.config.Stream, query)
	if isIt(m) {
		return m, nil
	}
	if err != nil || r.seq != 0 {
		return nil, err
	}
	for m, err := range q.scan(ctx, q.config.Stream, 0, r.subject(q.config.Subject)) {
		if err != nil || isIt(m) {
			return m, err
		}
	}
	return nil, nil
}

// findDead returns the last dead job with a ref, or nil.
func (q *Queue) findDead(ctx context.Context, r ref, since time.Time) (last *found, _ error) {
	stream, _, err := q.deadLetters(ctx)
	if stream == "" {
		return nil, err
	}
	selection, from := fields{"seq": r.seq}, uint64(0)
	if r.seq == 0 {
		selection = fields{"subject": r.subject(q.config.Subject)}
	}
	if !since.IsZero() {
		first, err := q.read(ctx, stream, fields{"start_time": since})
		if first == nil {
			return nil, err
		}
		from = first.Seq
	}
	for l, err := range q.letters(ctx, stream, from, selection) {
		if err != nil {
			return nil, err
		}
		f, err := q.readDead(ctx, stream, l)
		if err != nil {
			return nil, err
		}
		if f != nil && r.names(f.ref) {
			last = f
		}
	}
	return last, nil
}
