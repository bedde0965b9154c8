package jobs

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

const (
	usualPage = 100
	maxPage   = 1000
)

// span says which part of a stream a page has.
type span struct {
	From, UpTo  uint64 // sequences; UpTo is 0 without a bound
	Limit, Room int    // jobs and bytes
}

// page is a part of a list of jobs, or a number.
type page struct {
	Jobs  []*api.Job
	Next  uint64 // the sequence at which the next page begins, or 0
	Count uint64
	size  int
}

// add puts the job of the message with a sequence on the page, and returns false if that is full.
func (p *page) add(job *api.Job, seq uint64, s span) bool {
	size := 0
	if len(p.Jobs) < s.Limit {
		size = fit(job, s.Room)
	}
	if len(p.Jobs) == s.Limit || (len(p.Jobs) > 0 && p.size+size > s.Room) {
		p.Next = seq
		return false
	}
	p.Jobs = append(p.Jobs, job)
	p.size += size
	return true
}

// cursor returns the text with which a client asks for the next page, or "" if there is none.
func cursor(next, upTo uint64) string {
	switch {
	case next == 0:
		return ""
	case upTo == 0:
		return strconv.FormatUint(next, 10)
	}
	return fmt.Sprint(next, "-", upTo)
}

// choice selects jobs. Tenant and Kind are tokens, and empty for all.
type choice struct {
	Tenant, Kind, Subject string
	NewestFirst           bool // From is then the highest sequence
	span
}

func (c *choice) choose(req *api.JobRequest) error {
	c.Tenant = token(req.Tenant)
	c.Kind = token(req.Kind)
	c.Subject = req.Subject
	c.Limit = cmp.Or(req.Limit, usualPage)
	from, upTo, _ := strings.Cut(req.From, "-")
	var badFrom, badUpTo error
	c.From, badFrom = strconv.ParseUint(cmp.Or(from, "1"), 10, 64)
	c.UpTo, badUpTo = strconv.ParseUint(cmp.Or(upTo, "0"), 10, 64)
	c.NewestFirst = req.NewestFirst
	if c.NewestFirst && from == "" {
		c.From = math.MaxUint64
	}
	switch {
	case c.NewestFirst && (req.State != api.JobDead || req.ID != ""):
		return invalid("only a list of dead jobs can begin with the newest")
	case badFrom != nil || badUpTo != nil || c.Limit < 0 || c.Limit > maxPage:
		return invalid("a page has up to 1,000 jobs, and begins at the next of another, not at %.20q", req.From)
	case len(c.Tenant)+len(c.Kind)+len(c.Subject) > maxSubject:
		return invalid("the tenant, the kind or the subject is too long")
	case c.Subject != "" && !subject.Valid(c.Subject):
		return invalid("%.100q is not a subject", c.Subject)
	}
	return nil
}

// chooses reports whether the job with a subject is selected.
func (c *choice) chooses(literal, prefix string) bool {
	tenant, kind, _ := split(literal, prefix)
	hasNames := cmp.Or(c.Tenant, tenant) == tenant && cmp.Or(c.Kind, kind) == kind
	return hasNames && (c.Subject == "" || subject.Match(literal, c.Subject))
}

// hasNames reports whether a tenant or a kind is chosen.
func (c *choice) hasNames() bool { return c.Tenant != "" || c.Kind != "" }

// tokens returns those for the tenant and the kind in a filter.
func (c *choice) tokens() string { return cmp.Or(c.Tenant, "*") + "." + cmp.Or(c.Kind, "*") }

// List answers READ.LIST, on the node of the consumer's runner.
func List(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.read()
	l := &lister{Queue: q, state: req.State}
	if err = cmp.Or(err, l.choose(req), q.may(api.GetMessage, q.Stream)); err != nil {
		return nil, err
	}
	l.Room = q.room()
	if err := q.current(ctx); err != nil {
		return nil, err
	}
	err = l.list(ctx)
	if err == nil {
		err = l.complete(ctx)
	}
	return &api.JobResponse{Jobs: l.page.Jobs, Next: cursor(l.page.Next, 0)}, err
}

func (l *lister) list(ctx context.Context) error {
	switch l.state {
	case api.JobWaiting:
		return l.scan(ctx, l.dueFilter())
	case api.JobDelayed, api.JobRepeats:
		return l.schedules(ctx)
	case api.JobWaitingForChildren:
		return l.scan(ctx, subject.NewFilter(l.flowPrefix(parkedParents)+"."+l.tokens()+".*"))
	case api.JobRunning, api.JobRetrying, api.JobGivenUp:
		return l.delivered(ctx)
	case api.JobDead:
		return l.dead(ctx)
	case api.JobEnded:
		return l.ended(ctx)
	}
	return invalid("cannot list the state %.40q: choose waiting, delayed, waiting_for_children, running, retrying, given_up, dead or ended", l.state)
}

// lister fills one page.
type lister struct {
	*Queue
	choice
	state api.JobState
	page  page
}

// maxLookedAt bounds the messages that are read for a page. It may then have fewer jobs than its
// limit, or none, although more follow.
const maxLookedAt = 200_000

func (l *lister) dueFilter() subject.Filter {
	prefix := l.Layout.Jobs + "."
	switch {
	case l.Subject != "":
		return subject.NewFilter(l.Subject)
	case l.Kind != "":
		return subject.NewFilter(prefix+l.tokens(), prefix+l.tokens()+".>")
	case l.Tenant != "":
		return subject.NewFilter(prefix+l.Tenant, prefix+l.Tenant+".>")
	}
	return subject.NewFilter(l.config.Filters()...)
}

// isListed reports whether a message may belong to the list, whatever its consumer knows of it.
func (l *lister) isListed(m *msg.Message, own subject.Filter) bool {
	wantsSchedules := l.state == api.JobDelayed || l.state == api.JobRepeats || l.state == api.JobWaitingForChildren
	hasShape := stream.IsSchedule(m.Header) == wantsSchedules && repeats(m) == (l.state == api.JobRepeats)
	literal := jobSubject(m)
	return hasShape && own.Match(literal) && l.chooses(literal, l.Layout.Jobs)
}

// scan fills the page from the messages that a filter matches.
func (l *lister) scan(ctx context.Context, filter subject.Filter) error {
	store := l.replica.Store().Reader()
	from := l.From
	return l.fill(ctx, func() (*msg.Message, error) {
		if l.state == api.JobWaiting {
			from = l.skipDelivered(from)
		}
		m := new(msg.Message)
		if ok, err := store.Next(from, filter, m, nil); !ok || err != nil {
			return nil, err
		}
		from = m.Seq + 1
		return m, nil
	})
}

// skipDelivered returns the first sequence from one on whose message may wait for its first
// delivery.
func (l *lister) skipDelivered(from uint64) uint64 {
	l.replica.View(func(m *groupstate.Machine) {
		c := m.ConsumerByID(l.consumerID)
		if c == nil {
			return
		}
		if !c.HasKeys() {
			from = max(from, c.FirstUnprocessed())
		}
		c.AscendPending(from, func(p consumer.Pending) bool {
			if p.Seq != from {
				return false
			}
			from++
			return true
		})
	})
	return from
}

// delivered fills the page from the consumer's pending messages. The index of subjects skips those
// that are not chosen.
func (l *lister) delivered(ctx context.Context) error {
	store := l.replica.Store().Reader()
	from := l.From
	filter := l.dueFilter()
	var seqs []uint64
	return l.fill(ctx, func() (*msg.Message, error) {
		for {
			if len(seqs) == 0 {
				seqs = l.pendingFrom(from)
			}
			if len(seqs) == 0 {
				return nil, nil
			}
			m := new(msg.Message)
			if ok, err := store.Next(seqs[0], filter, m, nil); !ok || err != nil {
				return nil, err
			}
			passed, isPending := slices.BinarySearch(seqs, m.Seq)
			from = m.Seq
			seqs = seqs[passed:]
			if isPending {
				from++
				seqs = seqs[1:]
				return m, nil
			}
		}
	})
}

// pendingFrom returns the next pending messages that may have the list's state.
func (l *lister) pendingFrom(from uint64) (seqs []uint64) {
	l.replica.View(func(m *groupstate.Machine) {
		c := m.ConsumerByID(l.consumerID)
		if c == nil {
			return
		}
		c.AscendPending(from, func(p consumer.Pending) bool {
			isGivenUp := false
			if !p.Resting {
				_, isGivenUp = c.DeadOf(p.Seq)
			}
			if isGivenUp == (l.state == api.JobGivenUp) && (!p.Resting || l.state == api.JobRetrying) {
				seqs = append(seqs, p.Seq)
			}
			return len(seqs) < maxPage
		})
	})
	return seqs
}

// fill puts the jobs of the messages that next returns on the page, until that returns nil.
func (l *lister) fill(ctx context.Context, next func() (*msg.Message, error)) error {
	own := subject.NewFilter(l.config.Filters()...)
	var batch []*msg.Message
	size := 0
	for looked := 0; ctx.Err() == nil; looked++ {
		m, err := next()
		if err != nil {
			return err
		}
		isLast := m == nil || looked == maxLookedAt
		if !isLast && l.isListed(m, own) {
			batch = append(batch, m)
			size += len(m.Data)
		}
		if !isLast && len(batch) <= l.Limit && size < pageBytes {
			continue
		}
		list, err := l.describe(ctx, batch...)
		for _, f := range list {
			hasState := f.State == l.state || (l.state == api.JobRepeats && f.Repeat != nil)
			if hasState && !l.page.add(f.Job, f.Seq, l.span) {
				return err
			}
		}
		if isLast && m != nil {
			l.page.Next = m.Seq
		}
		if isLast || err != nil {
			return err
		}
		batch = nil
		size = 0
	}
	return ctx.Err()
}

func (l *lister) dead(ctx context.Context) (err error) {
	letters := l.letters()
	if err := l.may(api.GetMessage, letters.name); err != nil {
		return err
	}
	query := l.letterQuery()
	query.choice = l.choice
	l.page, err = l.errands.readLetters.ask(ctx, l.Service, letters.group, query)
	return err
}

// endsFilter matches the records of the ends of a tenant's jobs of a kind.
func (q *Queue) endsFilter(c *choice) string {
	return q.Layout.Tracked + "." + c.tokens() + ".*.*." + recordEnd
}

func (l *lister) ended(ctx context.Context) (err error) {
	if err := l.mayReadRecords(); err != nil {
		return err
	}
	waiting := l.awaitRecords(ctx)
	filter := l.endsFilter(&l.choice)
	l.page, err = l.errands.readRecords.ask(ctx, l.Service, l.records().group, recordQuery{names: l.names, Filter: filter, span: l.span})
	for _, o := range waiting { // they have no sequence yet, so the last page has those that fit
		job := l.describeRecord(&msg.Message{Time: o.Time, Data: o.Data})
		if l.page.Next == 0 && job != nil && subject.Match(o.Subject, filter) {
			l.page.add(job, 0, l.span)
		}
	}
	l.page.Jobs = slices.DeleteFunc(l.page.Jobs, func(job *api.Job) bool { return !l.chooses(job.Subject, l.Layout.Jobs) })
	return err
}

// complete adds the progress of the page's jobs, and leaves it out again where it takes too much
// room.
func (l *lister) complete(ctx context.Context) error {
	if err := l.addProgress(ctx, l.page.Jobs...); err != nil {
		return err
	}
	room := l.Room / 2
	for _, job := range l.page.Jobs {
		if job.State == api.JobDone {
			continue
		}
		if len(job.Progress) > room {
			job.Progress, job.Omitted = nil, append(job.Omitted, "progress")
		}
		room -= len(job.Progress)
	}
	return nil
}
