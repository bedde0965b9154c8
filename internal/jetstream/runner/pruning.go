package runner

import (
	"maps"
	"slices"
	"time"

	"weir/internal/state/consumer"
)

// pruning drops deleted messages from the front of a sharing's queues. A queue would do that when it
// is served, but a tenant whose backlog was purged must not look like the largest until then.
type pruning struct {
	keys    []consumer.Key // that are left of the current pass
	removed uint64         // how many messages the stream had removed when the last pass began
	nextAt  time.Duration  // the elapsed time before which no further pass begins
	isDue   bool           // the stream has removed messages since then
}

// A work queue removes messages all the time. So passes are at least prunePause apart, and
// prunePausePerKey more for each key, which keeps their cost at about one part in a hundred.
const (
	prunePause       = time.Second
	prunePausePerKey = 500 * time.Microsecond
)

// prune continues a pass, or begins one if it is due. It reports whether it has more to do at once.
func (r *Runner) prune() (more bool) {
	s, st := r.sharing, r.store.State()
	p := &s.pruning
	if p.isDue = s.lagging > 0 && st.LastSeq-st.Msgs != p.removed; p.isDue && len(p.keys) == 0 && r.elapsed >= p.nextAt {
		p.keys, p.removed, p.isDue = slices.Collect(maps.Keys(s.keys)), st.LastSeq-st.Msgs, false
		p.nextAt = r.elapsed + prunePause + time.Duration(len(p.keys))*prunePausePerKey
	}
	for range turnBudget {
		if len(p.keys) == 0 {
			p.keys = nil
			return false
		}
		switch q := s.keys[p.keys[0]]; {
		case q == nil || q.count == 0 || q.first() >= st.FirstSeq && has(r.store, q.first()):
			p.keys = p.keys[1:]
		case len(q.seqs) > 0:
			s.shift(q)
			s.offer(q)
		default:
			return r.rescanForKey(q) == moved
		}
	}
	return true
}

// pruneAt returns when the next pass begins, or zero.
func (r *Runner) pruneAt() time.Time {
	if r.sharing == nil || !r.sharing.pruning.isDue || !r.sharing.caughtUp || len(r.sharing.pruning.keys) > 0 {
		return time.Time{}
	}
	return r.now.Add(r.sharing.pruning.nextAt - r.elapsed)
}
