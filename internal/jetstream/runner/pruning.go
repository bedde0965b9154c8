package runner

import (
	"maps"
	"slices"
	"time"

	"weir/internal/state/consumer"
)

// pruning drops deleted messages from a sharing's queues. A queue would do that when it
// is served, but a tenant whose backlog was purged must not look like the largest until then.
type pruning struct {
	keys    []consumer.Key // that are left of the current pass
	removed uint64         // how many messages the stream had removed when the last pass began
	nextAt  time.Duration  // the elapsed time before which no further pass begins
	isDue   bool           // the stream has removed messages since then
	// A pass looks only at the front of each queue. If the queues then still count more messages
	// than the stream has from the sequence lowest on, a thorough pass follows, which has checked
	// its current key up to the sequence at.
	thorough   bool
	lowest, at uint64
}

// A work queue removes messages all the time. So passes are at least prunePause apart, and
// prunePausePerKey more for each key, or prunePausePerSeq for each message of a thorough pass.
// That keeps their cost at about one part in a hundred.
const (
	prunePause       = time.Second
	prunePausePerKey = 500 * time.Microsecond
	prunePausePerSeq = 50 * time.Microsecond
)

// prune continues a pass, or begins one if it is due. It reports whether it has more to do at once.
func (r *Runner) prune() (more bool) {
	s, st := r.sharing, r.store.State()
	p := &s.pruning
	p.isDue = s.lagging > 0 && st.LastSeq-st.Msgs != p.removed
	if p.isDue && len(p.keys) == 0 && r.elapsed >= p.nextAt {
		p.keys, p.removed, p.isDue = slices.Collect(maps.Keys(s.keys)), st.LastSeq-st.Msgs, false
		p.nextAt = r.elapsed + prunePause + time.Duration(len(p.keys))*prunePausePerKey
		p.thorough, p.lowest = false, r.next
	}
	for range turnBudget {
		if len(p.keys) == 0 {
			p.keys = nil
			return false
		}
		switch q := s.keys[p.keys[0]]; {
		case q == nil || q.count == 0:
			r.pruneNextKey()
		case p.thorough:
			r.pruneInside(q)
			return true
		case q.first() >= st.FirstSeq && r.has(r.store, q.first()):
			if r.awaitsStore {
				return false
			}
			p.lowest = min(p.lowest, q.first())
			r.pruneNextKey()
		case len(q.seqs) > 0:
			s.shift(q)
			s.offer(q)
		default:
			return r.rescanForKey(q) == moved
		}
	}
	return true
}

// pruneNextKey ends the work on a key. After the last one it begins a thorough pass, if needed.
func (r *Runner) pruneNextKey() {
	s := r.sharing
	p := &s.pruning
	p.keys, p.at = p.keys[1:], 0
	if len(p.keys) == 0 && !p.thorough && s.waiting > r.countFrom(p.lowest) {
		p.keys, p.thorough = slices.Collect(maps.Keys(s.keys)), true
		p.nextAt += time.Duration(s.queued) * prunePausePerSeq
	}
}

// pruneInside drops the deleted messages among the next ones that a queue has in memory.
func (r *Runner) pruneInside(q *keyQueue) {
	s := r.sharing
	from, _ := slices.BinarySearch(q.seqs, s.pruning.at+1)
	part := q.seqs[from:min(from+maxReadsPerTurn, len(q.seqs))]
	kept := slices.DeleteFunc(part, func(seq uint64) bool {
		gone := !r.awaitsStore && !r.has(r.store, seq)
		if !r.awaitsStore {
			s.pruning.at = seq
		}
		return gone
	})
	if from+len(part) == len(q.seqs) && !r.awaitsStore {
		r.pruneNextKey()
	}
	if len(kept) < len(part) {
		q.seqs = slices.Delete(q.seqs, from+len(kept), from+len(part))
		s.noteDropped(q, len(part)-len(kept))
		s.offer(q)
	}
}

// pruneAt returns when the next pass begins, or zero.
func (r *Runner) pruneAt() time.Time {
	if r.sharing == nil || r.awaitsStore || !r.sharing.pruning.isDue || !r.sharing.caughtUp || len(r.sharing.pruning.keys) > 0 {
		return time.Time{}
	}
	return r.now.Add(r.sharing.pruning.nextAt - r.elapsed)
}
