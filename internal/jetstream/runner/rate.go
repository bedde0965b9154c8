package runner

import (
	"time"

	"weir/internal/state/consumer"
)

// savedUp is how much of its rate an idle consumer or tenant may use at once.
const savedUp = 100 * time.Millisecond

// bucket keeps deliveries to a weir.rate or weir.tenant_rate. A delivery is paid for when it is
// sent, not when it is decided, so that a slow commit cannot release many at once. The zero value
// is full. Times are the clock's elapsed times.
type bucket struct {
	full     time.Duration // when all deliveries that were sent are paid for
	reserved int           // deliveries that are decided and not sent yet
}

// readyAt returns when the next delivery may be decided. That is forever while reserved deliveries
// have to be sent first.
func (b *bucket) readyAt(rate consumer.Rate, now time.Duration) time.Duration {
	if rate.Interval == 0 {
		return now
	}
	left := max(savedUp/rate.Interval, 1) - time.Duration(b.reserved)
	if left <= 0 {
		return forever
	}
	return max(b.full-(left-1)*rate.Interval, now)
}

// fullAt returns when the bucket is the same as a new one.
func (b *bucket) fullAt() time.Duration {
	if b.reserved > 0 {
		return forever
	}
	return b.full
}

// end ends the reservation of a delivery, and pays for it if it was sent.
func (b *bucket) end(rate consumer.Rate, now time.Duration, sent bool) {
	b.reserved--
	if sent {
		b.full = max(b.full, now) + rate.Interval
	}
}

// change converts what is still to be paid for to another rate.
func (b *bucket) change(from, to consumer.Rate, now time.Duration) {
	if from != to && b.full > now {
		b.full = now + time.Duration(float64(b.full-now)/float64(from.Interval)*float64(to.Interval))
	}
}

// rateTicket stands for a delivery that has reserved its part of the rates. The zero value is a
// delivery that has not.
type rateTicket struct {
	reserved bool
	tenant   *tenant // nil without weir.tenant_rate
}

// reserveRates reserves the rates for a delivery that is pending from now on.
func (r *Runner) reserveRates(seq uint64) (t rateTicket) {
	if r.jobs.Rate.Interval == 0 && r.jobs.TenantRate.Interval == 0 {
		return t
	}
	t.reserved = true
	r.rate.reserved++
	if r.jobs.TenantRate.Interval > 0 {
		t.tenant = r.sharing.pending[seq].q.share.tenant
		t.tenant.rate.reserved++
		r.sharing.review(t.tenant)
	}
	return t
}

// payRates ends the reservation of a delivery that was sent, or was dropped.
func (r *Runner) payRates(t rateTicket, sent bool) {
	if !t.reserved {
		return
	}
	r.rate.end(r.jobs.Rate, r.elapsed, sent)
	if t.tenant != nil {
		t.tenant.rate.end(r.jobs.TenantRate, r.elapsed, sent)
		r.sharing.review(t.tenant)
	}
}

// isAtRate reports whether weir.rate allows no delivery now.
func (r *Runner) isAtRate() bool { return r.rate.readyAt(r.jobs.Rate, r.elapsed) > r.elapsed }

// rateWake returns when a rate that allows no delivery now allows one again, or zero. High rates
// share a turn for the deliveries of a millisecond.
func (r *Runner) rateWake() time.Time {
	at := forever
	if r.isAtRate() {
		at = r.rate.readyAt(r.jobs.Rate, r.elapsed)
	}
	if r.sharing != nil {
		at = min(at, r.sharing.runTimers())
	}
	if at == forever {
		return time.Time{}
	}
	return r.now.Add(max(at-r.elapsed, minInterval))
}

// resumeRate pays for the last delivery of an earlier runner, at a time in Unix nanoseconds. A slow
// rate would otherwise allow one more at each move or restart.
func (r *Runner) resumeRate(last int64) {
	interval := r.jobs.Rate.Interval
	since := max(r.now.Sub(time.Unix(0, last)), 0)
	if last > consumer.MaybeSent && since < interval {
		r.rate.full = r.elapsed + interval - since
	}
}
