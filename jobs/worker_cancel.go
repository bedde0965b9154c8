package jobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// lookEvery is how often a worker asks whether the queue still has the jobs that wait in it. At
	// each looksForLong of these looks, it also asks about those that run.
	lookEvery    = 400 * time.Millisecond
	looksForLong = 12
	mostSeqs     = 10_000 // in one such request
	// sureFor is how long a delivery or a confirmation lets a job begin, in a worker that hears no
	// advisories.
	sureFor = 100 * time.Millisecond
)

// wantsAdvisories reports whether the worker has a use for advisories, and gets them.
func (w *worker) wantsAdvisories() bool {
	return (w.Cancellable || w.Prefetch > 0) && w.info.TellsCancels
}

// doubtLocked reports whether a job is due for a confirmation, and whether it has to wait for that.
// It is due early, so that it mostly need not wait.
func (w *worker) doubtLocked(a *attempt) (isDue, isStale bool) {
	if w.hears || a.seq == 0 {
		return false, false
	}
	age := time.Since(a.confirmed)
	return age > sureFor/2, age > sureFor
}

// mindsCancelLocked reports whether the worker would do anything about a cancel of the job.
func (w *worker) mindsCancelLocked(a *attempt) bool {
	return a.seq != 0 && !a.answering && (w.Cancellable || !a.hasBegun)
}

// askSoon wakes followCancels.
func (w *worker) askSoon() {
	select {
	case w.hinted <- struct{}{}:
	default:
	}
}

// hint notes an advisory about a job. It may be about a queue with the same name behind a leaf
// node, so the job only does not begin until the server has said more.
func (w *worker) hint(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for a := range w.held {
		if a.seq == seq && w.mindsCancelLocked(a) {
			a.hints++
			w.askSoon()
		}
	}
}

// followConnection gives all jobs a hint when the connection is lost or back, because the
// advisories in between are lost.
func (w *worker) followConnection(ctx context.Context, changes <-chan nats.Status) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-changes:
		}
		w.mu.Lock()
		for a := range w.held {
			if w.mindsCancelLocked(a) {
				a.hints++
			}
		}
		w.mu.Unlock()
		w.askSoon()
	}
}

// followCancels asks about each job with a hint, and about the whole backlog if its next job is
// due for that. It also asks about those that the worker has had for long, because an advisory can
// be lost.
func (w *worker) followCancels(ctx context.Context) {
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	for looks := 0; ; {
		var old oldJobs
		select {
		case <-ctx.Done():
			return
		case <-w.hinted:
		case <-ticker.C:
			looks++
			old = oldJobs{waiting: true, running: looks%looksForLong == 0}
		}
		hints := w.doubted(old)
		for some := range slices.Chunk(slices.Collect(maps.Keys(hints)), mostSeqs) {
			gone, isSilent := w.findGone(ctx, some)
			if isSilent && w.stop.Err() == nil && !w.nc.IsClosed() { // a stop must not wait for ever
				w.askSoon()
				break
			}
			w.settleDoubts(some, hints, gone)
		}
	}
}

// oldJobs says which jobs a look asks about, if they have had no confirmation for lookEvery.
type oldJobs struct{ waiting, running bool }

// doubted returns the jobs to ask about, with the number of their hints.
func (w *worker) doubted(old oldJobs) map[*attempt]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	hints := map[*attempt]int{}
	next := w.nextLocked()
	isDue := false
	if next >= 0 {
		isDue, _ = w.doubtLocked(w.backlog[next])
	}
	for a := range w.held {
		isLookedAt := old.running || (old.waiting && !a.hasBegun)
		isOld := isLookedAt && time.Since(a.confirmed) > lookEvery
		isDoubted := a.hints > 0 || isOld || (isDue && !a.hasBegun)
		if isDoubted && w.mindsCancelLocked(a) {
			hints[a] = a.hints
		}
	}
	return hints
}

// findGone returns the sequences of the jobs that have left the queue.
func (w *worker) findGone(ctx context.Context, jobs []*attempt) (gone []uint64, isSilent bool) {
	seqs := make([]uint64, len(jobs))
	for i, a := range jobs {
		seqs[i] = a.seq
	}
	r, _ := w.request("USE.ALIVE", fields{"seqs": seqs}) // numbers cannot fail
	a, err := w.sendNow(ctx, r)
	isSilent = errors.Is(err, ErrUnknownOutcome)
	if err != nil && !isSilent { // the rounds report silent servers
		w.reportRarely("cancels", fmt.Errorf("the worker may miss a cancel: %w", err), jobs[0])
	}
	return a.Gone, isSilent
}

// settleDoubts ends the jobs that are gone, and lets the others begin.
func (w *worker) settleDoubts(jobs []*attempt, hints map[*attempt]int, gone []uint64) {
	slices.Sort(gone)
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range jobs {
		_, isGone := slices.BinarySearch(gone, a.seq)
		switch {
		case !isGone:
			a.hints -= hints[a]
			a.confirmed = now
		case !w.held[a] || !w.mindsCancelLocked(a):
		case a.hasBegun:
			a.ctx.abort(ErrCancelled)
		default:
			w.backlog = slices.DeleteFunc(w.backlog, func(other *attempt) bool { return other == a })
			w.freeGroup(a)
			w.releaseLocked(a)
		}
	}
	w.wakeLocked()
}
