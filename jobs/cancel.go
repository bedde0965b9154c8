package jobs

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// lookEvery is how often a worker looks whether the queue still has its long jobs.
const lookEvery = 5 * time.Second

// cancel ends the job with a sequence, which the server no longer has.
func (w *worker) cancel(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for a := range w.held {
		if a.seq != seq || a.answering || seq == 0 {
			continue
		}
		if a.abort != nil {
			a.abort(ErrCancelled)
			continue
		}
		w.backlog = slices.DeleteFunc(w.backlog, func(other *attempt) bool { return other == a })
		w.releaseLocked(a)
	}
}

// findLostCancels ends the running jobs whose advisory was lost with a server or a connection.
func (w *worker) findLostCancels(ctx context.Context) {
	var earlier []*attempt
	for sleep(ctx, lookEvery) {
		running, seen := w.abortable(), map[*attempt]bool{}
		for _, a := range earlier {
			seen[a] = true
		}
		earlier = running
		for _, a := range running {
			if seen[a] && !w.lookFor(ctx, a) {
				break
			}
		}
	}
}

func (w *worker) abortable() (running []*attempt) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for a := range w.held {
		if a.abort != nil && !a.answering && a.seq != 0 {
			running = append(running, a)
		}
	}
	return running
}

// lookFor cancels a job that the queue no longer has, and reports whether a server has answered.
func (w *worker) lookFor(ctx context.Context, a *attempt) bool {
	m, err := w.read(ctx, w.config.Stream, fields{"seq": a.seq, "no_hdr": true})
	switch {
	case isDenial(err, w.config.API): // the rounds report other trouble
		w.reportRarely("cancels", fmt.Errorf("the worker may miss a cancel: %w", err), a)
	case err == nil && m == nil:
		w.cancel(a.seq)
	}
	return err == nil
}
