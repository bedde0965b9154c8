package jobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// lookEvery is how often a worker asks whether the queue still has its long jobs.
	lookEvery = 5 * time.Second
	mostSeqs  = 10_000 // in one such request
)

// hint notes an advisory about a job. It may be about a queue with the same name behind a leaf
// node, so the job only does not begin until the server has said more.
func (w *worker) hint(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for a := range w.held {
		if a.seq != seq || a.answering || seq == 0 {
			continue
		}
		a.hints++
		select {
		case w.hinted <- struct{}{}:
		default:
		}
	}
}

// followCancels asks about each job with a hint. It also asks about those that the worker has had
// for long, because an advisory can be lost, or the worker may lack the right to it.
func (w *worker) followCancels(ctx context.Context) {
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	var earlier map[*attempt]bool
	for {
		var long map[*attempt]bool
		select {
		case <-ctx.Done():
			return
		case <-w.hinted:
		case <-ticker.C:
			long = earlier
			w.mu.Lock()
			earlier = maps.Clone(w.held)
			w.mu.Unlock()
		}
		hints := w.doubted(long)
		for some := range slices.Chunk(slices.Collect(maps.Keys(hints)), mostSeqs) {
			w.settleDoubts(some, hints, w.findGone(ctx, some))
		}
	}
}

// doubted returns the jobs to ask about, with the number of their hints.
func (w *worker) doubted(long map[*attempt]bool) map[*attempt]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	hints := map[*attempt]int{}
	for a := range w.held {
		if (a.hints > 0 || long[a]) && !a.answering && a.seq != 0 {
			hints[a] = a.hints
		}
	}
	return hints
}

// findGone returns the sequences of the jobs that have left the queue.
func (w *worker) findGone(ctx context.Context, jobs []*attempt) []uint64 {
	seqs := make([]uint64, len(jobs))
	for i, a := range jobs {
		seqs[i] = a.seq
	}
	r, _ := w.request("USE.ALIVE", fields{"seqs": seqs}) // numbers cannot fail
	a, err := w.sendNow(ctx, r)
	if err != nil && !errors.Is(err, ErrUnknownOutcome) { // the rounds report silent servers
		w.reportRarely("cancels", fmt.Errorf("the worker may miss a cancel: %w", err), jobs[0])
	}
	return a.Gone
}

// settleDoubts ends the jobs that are gone, and lets the others begin.
func (w *worker) settleDoubts(jobs []*attempt, hints map[*attempt]int, gone []uint64) {
	slices.Sort(gone)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range jobs {
		_, isGone := slices.BinarySearch(gone, a.seq)
		switch {
		case !isGone:
			a.hints -= hints[a]
		case !w.held[a] || a.answering:
		case a.abort != nil:
			a.abort(ErrCancelled)
		default:
			w.backlog = slices.DeleteFunc(w.backlog, func(other *attempt) bool { return other == a })
			w.releaseLocked(a)
		}
	}
	w.wakeLocked()
}
