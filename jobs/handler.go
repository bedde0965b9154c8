package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Handler runs the jobs of one kind. Kind.Handle creates it.
type Handler struct {
	kind    string
	options KindOptions
	run     func(context.Context, *attempt) error
}

// Handle returns the handler of a kind. If work returns an error or panics, the job is tried again
// as the queue says, and the error's text is the reason. ctx ends at the job's time limit, when it
// is cancelled, and at the deadline of a stop. The handler of the empty kind gets all jobs that
// have no other handler.
//
// A job whose JSON does not fit T is given up. Where that holds up no other job, it is first put
// off for newer workers until it is ten minutes old.
func (k Kind[T]) Handle(work func(ctx context.Context, job *Job[T]) error) Handler {
	return Handler{kind: string(k), run: func(ctx context.Context, a *attempt) error {
		job := newJob[T](a)
		err := json.Unmarshal(a.Data, &job.Data)
		if err == nil {
			return work(ctx, job)
		}
		err = fmt.Errorf("unreadable payload: %w", err)
		if json.Valid(a.Data) {
			return &failure{error: err, permanent: true, misfit: otherType}
		}
		return Permanent(err)
	}}
}

// KindOptions are limits for one kind, in place of those of its queue and its worker.
type KindOptions struct {
	Attempts   int             // the most attempts, up to those of the queue
	RetryAfter []time.Duration // the waits after each failure; the last is repeated
	Timeout    time.Duration   // the time limit of an attempt
}

// With returns the handler with limits for its kind.
func (h Handler) With(o KindOptions) Handler {
	o.RetryAfter = slices.Clone(o.RetryAfter)
	h.options = o
	return h
}

func (h Handler) check() error {
	o := h.options
	isNegative := func(d time.Duration) bool { return d < 0 }
	if o.Attempts < 0 || o.Timeout < 0 || slices.ContainsFunc(o.RetryAfter, isNegative) {
		return errors.New("the kind " + h.kind + " has a negative option")
	}
	return nil
}
