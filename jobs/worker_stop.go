package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
)

// lostAfter is how long after its round a stop waits for the end of a pull.
const lostAfter = time.Second

// ErrStopped is the cause with which a job's context ends at the deadline of a stop.
var ErrStopped = errors.New("the worker has stopped")

var errSurplus = errors.New("the worker has no room")

// drain ends the pulls and then the jobs.
func (w *worker) drain(sub *nats.Subscription, drained <-chan struct{}) {
	w.endPulls(drained)
	if sub.Drain() == nil {
		w.awaitDrained(drained)
	}
	w.mu.Lock()
	w.paused, w.ended = false, true
	if w.Prefetch > 0 && w.nc.IsClosed() { // other workers get them, and this one cannot answer
		backlog := w.backlog
		w.backlog = nil
		for _, a := range backlog {
			w.releaseLocked(a)
		}
	}
	if w.returnsJobsLocked() {
		w.handBackLocked(len(w.backlog), ErrStopped)
	}
	w.wakeLocked()
	w.mu.Unlock()
	w.jobs.Wait()
	close(w.idle)
}

// awaitDrained waits until the subscription has ended. The client does that only after a round
// trip, which the deadline of a stop does not wait for.
func (w *worker) awaitDrained(drained <-chan struct{}) {
	select {
	case <-drained:
	case <-w.answers.Done():
	}
}

// endPulls stops pulling, and waits until the server has ended the open pulls. In a cluster, a job
// can be on its way when a subscription ends, and would lose an attempt. Such jobs run or return
// afterwards, because each answer would make the server send another.
func (w *worker) endPulls(drained <-chan struct{}) {
	w.mu.Lock()
	w.stopping, w.paused = true, true
	w.settleLocked(0)
	end := w.roundEnd.Add(lostAfter)
	w.mu.Unlock()
	select {
	case <-w.settled:
	case <-drained:
	case <-time.After(time.Until(end)):
	}
}

// returnsJobsLocked reports whether the worker was told to stop, and begins no more jobs.
func (w *worker) returnsJobsLocked() bool {
	wantsTo := w.StopTimeout > 0 || w.Prefetch > 0
	stopsEarly := wantsTo && w.info.PutsOff && w.stop.Err() != nil
	return w.overdue || stopsEarly
}

// handBackLocked returns the last n jobs of the backlog to the queue.
func (w *worker) handBackLocked(n int, reason error) {
	keep := len(w.backlog) - min(max(n, 0), len(w.backlog))
	for _, a := range w.backlog[keep:] {
		w.beginAnswerLocked(a, true)
		go w.conclude(a, nil, nil, PutOff(0, reason)) // w.jobs counts it
	}
	w.backlog = w.backlog[:keep]
}

// keepDeadline aborts the jobs at the deadline of a stop. It then bounds the wait for the open
// pulls and for the server's confirmations.
func (w *worker) keepDeadline(ctx context.Context, giveUp func()) {
	if !sleep(ctx, w.StopTimeout) {
		return
	}
	w.mu.Lock()
	w.overdue = true
	w.passDeadline(ErrStopped)
	for a := range w.held {
		if a.hasBegun {
			a.ctx.abort(ErrStopped)
		}
	}
	if !w.paused {
		w.handBackLocked(len(w.backlog), ErrStopped)
	}
	w.mu.Unlock()
	if sleep(ctx, lostAfter+firstWait) {
		giveUp()
	}
}
