package jobs

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strconv"
)

// ListOptions choose the jobs of List.
type ListOptions struct {
	Tenant, Kind string // all by default
	Limit        int    // the size of a page, 100 by default and at most 1,000
	From         string // the Next of the page before
}

// Page is a part of a list of jobs.
type Page struct {
	Jobs []JobInfo `json:"jobs"`
	Next string    `json:"next,omitempty"` // empty on the last page
}

// List returns a page of the jobs that are Waiting, Delayed, Running, Retrying, Dead or Ended, in
// the order in which they were stored. It is no snapshot: jobs move while it reads.
func (q *Queue) List(ctx context.Context, state State, o ListOptions) (Page, error) {
	l := &lister{Queue: q, ctx: ctx, tenant: tokenOrAny(o.Tenant), kind: tokenOrAny(o.Kind), limit: cmp.Or(o.Limit, 100)}
	from, err := strconv.ParseUint(cmp.Or(o.From, "0"), 10, 64)
	if err != nil || l.limit < 0 || l.limit > 1000 {
		return Page{}, fmt.Errorf("a page has up to 1,000 jobs, and begins at the Next of another, not at %.20q", o.From)
	}
	l.page.Jobs = []JobInfo{}
	switch state {
	case Waiting:
		err = l.waiting(from)
	case Delayed:
		err = l.delayed(from)
	case Running, Retrying:
		err = l.delivered(from, state)
	case Dead:
		err = l.dead(from)
	case Ended:
		err = l.ended(from)
	default:
		err = fmt.Errorf("cannot list the state %q: choose waiting, delayed, running, retrying, dead or ended", state)
	}
	if err != nil {
		return Page{}, err
	}
	return l.page, nil
}

// lister fills one page.
type lister struct {
	*Queue
	ctx          context.Context
	tenant, kind string // tokens or wildcards
	limit        int
	page         Page
}

// add puts a job on the page, and reports whether to go on. It skips nil.
func (l *lister) add(f *found, err error) (bool, error) {
	if err != nil || f == nil {
		return err == nil, err
	}
	if len(l.page.Jobs) == l.limit {
		l.page.Next = strconv.FormatUint(f.at, 10)
		return false, nil
	}
	err = l.addProgress(l.ctx, f)
	l.page.Jobs = append(l.page.Jobs, f.JobInfo)
	return err == nil, err
}

// fill adds the job of each item, until the page is full.
func fill[T any](l *lister, items iter.Seq2[T, error], describe func(T) (*found, error)) error {
	for item, err := range items {
		if err != nil {
			return err
		}
		goOn, err := l.add(describe(item))
		if !goOn {
			return err
		}
	}
	return nil
}

// filters match the subjects of the chosen jobs when they are due.
func (l *lister) filters() []string {
	prefix := l.config.Subject + "." + l.tenant
	switch {
	case l.kind != "*":
		return []string{prefix + "." + l.kind, prefix + "." + l.kind + ".>"}
	case l.tenant != "*":
		return []string{prefix, prefix + ".>"}
	}
	return []string{l.config.Subject + ".>"}
}

func (l *lister) chooses(subject string) bool {
	tenant, kind, _ := split(subject, l.config.Subject)
	return (l.tenant == "*" || l.tenant == tenant) && (l.kind == "*" || l.kind == kind)
}

func (l *lister) waiting(from uint64) error {
	nextPending, stop := iter.Pull2(l.pending(l.ctx, from))
	defer stop()
	var p pendingJob
	var err error
	more := true
	return fill(l, l.scan(l.ctx, l.config.Stream, from, l.filters()...), func(m *storedMessage) (*found, error) {
		for more && err == nil && p.Seq < m.Seq {
			p, err, more = nextPending()
		}
		if err != nil || m.Done || p.Seq == m.Seq {
			return nil, err
		}
		return l.describe(m), nil
	})
}

func (l *lister) delayed(from uint64) error {
	filter := l.config.Later + "." + l.tenant + "." + l.kind + ".>"
	return fill(l, l.scan(l.ctx, l.config.Stream, from, filter), func(m *storedMessage) (*found, error) {
		if m.repeats() {
			return nil, nil
		}
		return l.describe(m), nil
	})
}

func (l *lister) delivered(from uint64, state State) error {
	return fill(l, l.pending(l.ctx, from), func(p pendingJob) (*found, error) {
		if p.state() != state || !l.chooses(p.Subject) {
			return nil, nil
		}
		m, err := l.read(l.ctx, l.config.Stream, fields{"seq": p.Seq})
		if !m.isUnfinished() {
			return nil, err
		}
		f := l.describe(m)
		f.setPending(p)
		return f, nil
	})
}

func (l *lister) dead(from uint64) error {
	stream, _, err := l.deadLetters(l.ctx)
	if stream == "" {
		return err
	}
	return fill(l, l.letters(l.ctx, stream, from, fields{}), func(dead letter) (*found, error) {
		if !l.chooses(dead.Subject) {
			return nil, nil
		}
		return l.readDead(l.ctx, stream, dead)
	})
}

func (l *lister) ended(from uint64) error {
	stream, err := l.trackedStream(l.ctx)
	if stream == "" {
		return err
	}
	filter := l.config.Tracked + "." + l.tenant + "." + l.kind + ".*.*." + recordEnd
	return fill(l, l.scan(l.ctx, stream, from, filter), func(m *storedMessage) (*found, error) {
		return describeEnded(stream, m)
	})
}
