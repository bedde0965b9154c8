package runner

import (
	"context"
	"slices"
	"strings"
	"time"

	"weir/internal/state/consumer"
)

// withheld is a message that the runner does not deliver, because the stream's leader is about to
// delete it; see replica.WithdrawJob. The invariant: while Runner.withheld is set, the runner has
// not delivered that message since Withhold.
type withheld struct {
	token string // identifies the cancel
	seq   uint64
	until time.Duration // the elapsed time from which the leader counts as lost
	queue *keyQueue     // the queue that has the message, if it was passed over
}

// Standing says where a message is for one consumer. Servers send these numbers to each other.
type Standing int

// The values of Standing.
const (
	Unsure   Standing = 0 // another runner may have delivered it, or may do so
	Waits    Standing = 1 // it was never delivered, or was handed back
	Taken    Standing = 2 // a worker has it, or has never answered
	Finished Standing = 3
)

// ending says how a delivery has failed. It is 0 if that was before this runner.
type ending byte

const (
	handedBack ending = iota + 1
	unanswered        // a slow worker may still run the job
)

func endingOf(how string) ending {
	if strings.HasPrefix(how, endedByNak) {
		return handedBack
	}
	return unanswered
}

// Withhold returns the standing of a message that the filter matches. If the message waits, the
// runner does not deliver it until Release, or for a time at most.
func (r *Runner) Withhold(ctx context.Context, token string, seq uint64, most time.Duration) Standing {
	standing, _ := askTurn(ctx, r, func() Standing { // without an answer it is Unsure
		standing := r.standingOf(seq)
		if standing == Waits || standing == Finished {
			r.withheld = &withheld{token, seq, r.elapsed + most, r.queueOf(seq)}
		}
		return standing
	})
	return standing
}

// Release ends a Withhold, and reports whether the message has stayed undelivered.
func (r *Runner) Release(ctx context.Context, token string) bool {
	kept, _ := askTurn(ctx, r, func() bool {
		if r.withheld == nil || r.withheld.token != token {
			return false
		}
		r.uncount(r.withheld.queue, r.withheld.seq)
		r.withheld = nil
		return true
	})
	return kept
}

func (r *Runner) queueOf(seq uint64) *keyQueue {
	if r.keys == nil || seq >= r.next {
		return nil
	}
	m := &r.scratch.m
	if ok, err := r.env.SlowStore.Load(seq, m, r.scratch.buf); !ok || err != nil {
		return nil // the count is corrected when the queue is served
	}
	return r.keys.keys[r.keys.options.KeyOf(m.Subject, m.Header)]
}

// uncount takes a cancelled message out of the count of its queue, which may be nil. Only a scan
// ends a queue whose messages are not in memory, because its count may be too low.
func (r *Runner) uncount(q *keyQueue, seq uint64) {
	if q == nil || r.has(r.env.SlowStore, seq) {
		return
	}
	i, inMemory := slices.BinarySearch(q.seqs, seq)
	switch {
	case inMemory:
		q.seqs = slices.Delete(q.seqs, i, i+1)
		r.keys.noteDropped(q, 1)
		r.keys.rule.offer(q)
	case q.more != 0 && seq >= q.more && q.count > uint64(len(q.seqs))+1:
		r.keys.setCount(q, q.count-1)
	}
}

// withholds reports whether the delivery of a message must wait.
func (r *Runner) withholds(seq uint64) bool {
	switch w := r.withheld; {
	case w.seq != seq:
	case r.elapsed < w.until:
		r.retryAt = r.now.Add(w.until - r.elapsed)
		return true
	default:
		r.withheld = nil
	}
	return false
}

func (r *Runner) standingOf(seq uint64) Standing {
	p, pending := r.pending.get(seq)
	switch {
	case !r.env.Live() || r.isDrained(r.now) || r.reserved.inherited > 0:
		return Unsure
	case pending && !r.wasHandedBack(seq, p):
		if r.awaitsHandover() {
			return Unsure
		}
		return Taken
	case !pending && !r.isUndelivered(seq):
		return Finished
	case p.state != resting && seq <= r.state.Inherits && r.doubtLeft() > 0:
		return Unsure
	}
	return Waits
}

// wasHandedBack reports whether the last delivery of a message has ended with a nak.
func (r *Runner) wasHandedBack(seq uint64, p pendingMsg) bool {
	if !p.state.awaitsRetry() || p.sending == maybeSent {
		return false
	}
	if p.uncounted || (p.sending == notSent && p.deliveries == 1) {
		return true // it was put off, or its only delivery was withdrawn
	}
	if p.ending == 0 {
		r.env.View(r.id.ID, func(c *consumer.Consumer) {
			if list := c.AttemptsOf(seq); len(list) > 0 && list[len(list)-1].Delivery == r.usedDeliveries(p) {
				p.ending = endingOf(list[len(list)-1].Ended)
			}
		})
	}
	// Not all attempts are recorded. Without weir.retry_after, only a nak makes a message rest.
	return p.ending == handedBack || (p.ending == 0 && p.state == resting && !r.retries())
}
