package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrFailed is in the error of Wait if the job has failed for good.
var ErrFailed = errors.New("the job has failed")

// ErrCancelled is in the error of Wait if the job was cancelled or removed. It is also the cause
// with which the context of its handler ends.
var ErrCancelled = errors.New("the job was cancelled")

// renewAfter is when the answer to a wait counts as lost. The server sends one after 20 seconds.
const renewAfter = 25 * time.Second

// Wait waits for the end of a tracked job, or of ctx. If the job is done, Wait reads its output
// into the value that output points to, unless that is nil. Otherwise the error has [ErrFailed],
// [ErrCancelled] or [ErrNoJob]. Any number of programs can wait, also after the job's end.
func (q *Queue) Wait(ctx context.Context, ref string, output any) error {
	job, err := q.awaitEnd(ctx, ref)
	switch {
	case isDenial(err):
		return err
	case err != nil:
		return cmp.Or(ctx.Err(), err)
	case job == nil:
		return fmt.Errorf("%.200s: %w: it was cleared or replaced, was not tracked, or has ended too long ago", ref, ErrNoJob)
	case job.State == Cancelled:
		return fmt.Errorf("%s: %w", ref, ErrCancelled)
	case job.State != Done:
		return fmt.Errorf("%s: %w: %s", ref, ErrFailed, cmp.Or(job.Reason, "it was given up"))
	case output == nil || job.Output == nil:
		return nil
	}
	return json.Unmarshal(job.Output, output)
}

// awaitEnd returns the job when it has ended, or nil if the queue does not know it. Its requests
// take no place among those of the queue, because they are open for long and their
// answers are small.
func (q *Queue) awaitEnd(ctx context.Context, ref string) (*described, error) {
	for query := (fields{"ref": ref}); ; {
		r, err := q.request("READ.WAIT", query)
		if err != nil {
			return nil, err
		}
		r.wait = renewAfter
		r.isEndless = true
		a, err := callUntil(ctx, r.Subject, func() (answer, error) { return q.sendNow(ctx, r) })
		job := a.Job
		if job == nil {
			return nil, err
		}
		switch job.State {
		case Cancelled, Dead, GivenUp:
			return job, nil
		case Done:
			job.Omitted = slices.DeleteFunc(job.Omitted, func(part string) bool { return part != "output" })
			if isWhole, err := q.complete(ctx, job); isWhole || err != nil {
				return job, err
			}
		}
		query = fields{"ref": job.Ref, "seq": job.Seq} // and not the next job with its key
	}
}
