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

// pageBytes is the most that the answer about a job or a page has.
const pageBytes = 256 << 10

// Get returns the job with a ref, or [ErrNoJob].
func (q *Queue) Get(ctx context.Context, ref string) (JobInfo, error) {
	for {
		a, err := q.read(ctx, "READ.GET", fields{"ref": ref}, pageBytes)
		if err != nil {
			return JobInfo{}, err
		}
		if a.Job == nil {
			return JobInfo{}, fmt.Errorf("%.200s: %w", ref, ErrNoJob)
		}
		isWhole, err := q.complete(ctx, a.Job)
		if isWhole || err != nil {
			return a.Job.info(), err
		}
	}
}

// complete reads the parts that an answer has omitted. It reports false if the job has moved or
// left meanwhile.
func (q *Queue) complete(ctx context.Context, job *described) (bool, error) {
	for _, part := range job.Omitted {
		partBytes, err := withDeadline(ctx, func() (int64, error) { return q.nc.MaxPayload(), nil })
		if err != nil {
			return false, err
		}
		a, err := q.read(ctx, "READ.GET", fields{"ref": job.Ref, "seq": job.Seq, "part": part}, int(partBytes))
		if a.Job == nil {
			return false, err
		}
		switch part {
		case "data":
			job.Data = a.Job.Data
		case "output":
			job.Output = a.Job.Output
		case "progress":
			job.Progress = a.Job.Progress
		case "children":
			job.Children = a.Job.Children
		case "headers":
			job.Headers = a.Job.Headers
		}
	}
	if job.Headers == nil {
		job.Headers = Headers{}
	}
	return true, nil
}

// Counts has the number of jobs in each state.
type Counts struct {
	Waiting  int  `json:"waiting"`
	Delayed  int  `json:"delayed"` // without the repeats
	Running  int  `json:"running"` // with those that workers have taken ahead
	Retrying int  `json:"retrying"`
	GivenUp  int  `json:"givenUp"` // have failed for good, and wait for room in the dead letters
	Dead     int  `json:"dead"`
	Ended    int  `json:"ended"` // tracked jobs that are done or cancelled, and still known
	Paused   bool `json:"paused"`

	WaitingForChildren int       `json:"waitingForChildren"`
	PausedUntil        time.Time `json:"pausedUntil,omitzero"` // zero for a pause without an end
	// MoreDelayed means that Delayed may be too low, because an operator's queue has more
	// schedules than the server reads for a count.
	MoreDelayed bool `json:"moreDelayed,omitempty"`
	// The totals count since the queue was created, and are 0 in the count of a tenant.
	TotalDone int `json:"totalDone"`
	TotalDead int `json:"totalDead"`
}

// CountOptions are the options of Count.
type CountOptions struct {
	Tenant string // all by default
}

// oneOf returns the options of a call that can also be made without any.
func oneOf[T any](options []T) (o T, _ error) {
	if len(options) > 1 {
		return o, fmt.Errorf("pass only one %T", o)
	}
	if len(options) == 1 {
		o = options[0]
	}
	return o, nil
}

// Count counts the jobs by their states. It may see a job twice that is just leaving the queue.
func (q *Queue) Count(ctx context.Context, options ...CountOptions) (Counts, error) {
	o, err := oneOf(options)
	if err != nil {
		return Counts{}, err
	}
	a, err := q.ask(ctx, "READ.COUNT", fields{"tenant": o.Tenant})
	counts := a.Counts.Counts
	counts.GivenUp = a.Counts.GivenUp
	counts.WaitingForChildren = a.Counts.WaitingForChildren
	counts.PausedUntil = a.Counts.PausedUntil
	counts.MoreDelayed = a.Counts.MoreDelayed
	counts.TotalDone = a.Counts.TotalDone
	counts.TotalDead = a.Counts.TotalDead
	return counts, err
}

// ListOptions choose the jobs of List.
type ListOptions struct {
	Tenant, Kind string // all by default
	Limit        int    // the size of a page, 100 by default and at most 1,000
	From         string // the Next of the page before
	NewestFirst  bool   // only for dead jobs
}

// Page is a part of a list of jobs.
type Page struct {
	Jobs []JobInfo `json:"jobs"`
	Next string    `json:"next,omitempty"` // empty on the last page
}

// List returns a page of the jobs in a state, or of those that are Ended, in the order in which
// they were stored. A page of large jobs has fewer than its limit.
func (q *Queue) List(ctx context.Context, state State, o ListOptions) (Page, error) {
	jobs, next, err := q.page(ctx, fields{
		"state": state, "tenant": o.Tenant, "kind": o.Kind, "limit": o.Limit, "from": o.From, "newest_first": o.NewestFirst,
	})
	if err != nil {
		return Page{}, err
	}
	page := Page{Jobs: make([]JobInfo, len(jobs)), Next: next}
	for i, job := range jobs {
		page.Jobs[i] = job.info()
	}
	return page, nil
}

func (q *Queue) page(ctx context.Context, query fields) (jobs []*described, next string, _ error) {
	a, err := q.read(ctx, "READ.LIST", query, pageBytes)
	for _, job := range a.Jobs {
		isWhole, err := q.complete(ctx, job)
		if err != nil {
			return nil, "", err
		}
		if isWhole {
			jobs = append(jobs, job)
		}
	}
	return jobs, a.Next, err
}
