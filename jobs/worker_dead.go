package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// pollWait is when the answer to a poll counts as lost. The server sends one within 7 seconds.
	pollWait = 10 * time.Second
	// renewEvery keeps a lease of 15 seconds alive.
	renewEvery = 3 * time.Second
)

// followDead gives dead jobs to OnDead, one at a time, until ctx ends. If a poll is open then, its
// job comes again when its lease has ended.
func (w *worker) followDead(ctx context.Context) {
	r, _ := w.request("USE.DEAD", nil) // it has no body
	r.wait = pollWait
	for ctx.Err() == nil {
		a, err := callUntil(ctx, r.Subject, func() (answer, error) { return w.sendNow(ctx, r) })
		switch {
		case a.Job != nil:
			w.handleDead(a.Job, a.Lease)
		case err != nil && ctx.Err() == nil:
			w.reportRarely("dead", fmt.Errorf("OnDead gets no jobs: %w", err), nil)
			sleep(ctx, w.round)
		}
	}
}

func (w *worker) handleDead(job *described, lease string) {
	ref := job.Ref
	state := Done
	if err := w.awaitOnDead(job, lease); err != nil {
		state = Retrying
		w.OnError(fmt.Errorf("OnDead has failed for %s, and will be called again: %w", ref, err), nil)
	}
	if _, err := w.sendNow(w.answers, w.handled(lease, state)); err != nil {
		w.OnError(fmt.Errorf("OnDead may be called again for %s: %w", ref, err), nil)
	}
}

// awaitOnDead renews the lease until the handler has returned, or its context has ended.
func (w *worker) awaitOnDead(job *described, lease string) error {
	ctx, cancel := context.WithTimeoutCause(w.untilDeadline, w.Timeout, timeLimitError(w.Timeout))
	defer cancel()
	returned := make(chan error, 1)
	go w.callOnDead(ctx, job, returned) // it outlasts ctx only if the handler ignores that
	renewals := time.NewTicker(renewEvery)
	defer renewals.Stop()
	for {
		select {
		case err := <-returned:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-renewals.C:
			_, _ = w.try(ctx, w.handled(lease, Running), firstWait) // the next tick repeats it
		}
	}
}

func (w *worker) callOnDead(ctx context.Context, job *described, returned chan<- error) {
	err := errExited
	defer func() {
		if p := recover(); p != nil {
			err = newPanicError(p)
		}
		returned <- err
	}()
	switch isWhole, unread := w.complete(ctx, job); {
	case unread != nil:
		err = unread
	case !isWhole:
		err = errors.New("the job has moved while it was read")
	default:
		err = w.OnDead(ctx, job.info())
	}
}

func (w *worker) handled(lease string, state State) request {
	r, _ := w.request("USE.HANDLED", fields{"lease": lease, "state": state}) // texts cannot fail
	return r
}
