package runner

import (
	"cmp"
	"time"

	"weir/internal/state/consumer"
)

const (
	// A skip costs a log entry. So it must pass over minSkip sequences in a stream with as many
	// subjects, and skips are skipInterval apart. A search that is shorter is quick anyway.
	minSkip      = 1024
	skipInterval = 30 * time.Second
)

// skipping lets a consumer with wildcards and without keys record that it has found no message up
// to the end of the stream. The next runner and consumer info then search only later messages. A
// consumer with keys records its position with every delta.
type skipping struct {
	// from is where the search stood before the first skip, or 0 if there was none.
	from   uint64
	nextAt time.Duration // the elapsed time before which no further skip is recorded
	isDue  bool          // a skip waits for nextAt
}

// skipUnmatched records a skip at the end of a turn that has found no further message.
func (r *Runner) skipUnmatched() {
	k, a := &r.skipping, &r.ahead
	if !r.filter.HasWildcards() || r.keys != nil || !r.inCharge || r.awaitsStore || r.next <= r.lastsTo {
		k.isDue = false
		return
	}
	if !k.isDue && a.moveTo(r.next) && len(a.msgs) == 0 && a.left == 0 {
		st := r.store.State()
		k.isDue = st.LastSeq >= r.next+minSkip && st.NumSubjects >= minSkip
	}
	if !k.isDue || r.elapsed < k.nextAt {
		return
	}
	k.isDue = false
	last := r.store.State().LastSeq // before the count, so that the count covers it
	n, err := r.store.NumPending(r.next, r.filter)
	if err != nil || n > 0 || last < r.next+minSkip || !r.hasCurrentFilter() {
		return
	}
	k.from, k.nextAt = cmp.Or(k.from, r.next), r.elapsed+skipInterval
	r.next = last + 1
	r.deltas.recordAs(shared, func(o *consumer.Ops) { o.Skip(last) })
}

// hasCurrentFilter reports whether the runner's filter is that of the replicated state. An update
// may still overtake the skip, but it then comes after all skipped messages, and
// consumer.Consumer.Position ignores the skip.
func (r *Runner) hasCurrentFilter() (has bool) {
	r.env.View(r.id.ID, func(c *consumer.Consumer) { has = c.Filter.Key() == r.filter.Key() })
	return has
}

// resumeSkip continues after the messages that earlier runners have skipped.
func (r *Runner) resumeSkip(position uint64) {
	if position >= r.next {
		r.skipping.from, r.next = r.next, position+1
	}
}

// forgetSkips goes back to the last delivery after an update, as the replicated state does. New
// filters may match the skipped messages.
func (r *Runner) forgetSkips() {
	if r.skipping.from != 0 {
		r.next = max(r.skipping.from, r.state.Delivered.Stream+1)
	}
	r.skipping = skipping{}
}

// skipAt returns when a skip is due, or zero.
func (r *Runner) skipAt() time.Time {
	if !r.skipping.isDue {
		return time.Time{}
	}
	return r.now.Add(r.skipping.nextAt - r.elapsed)
}
