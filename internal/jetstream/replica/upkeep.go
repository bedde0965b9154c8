package replica

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
)

// flushesAtOnce is how many streams a flush worker takes. They share its wait for other goroutines.
const flushesAtOnce = 16

// flushLoop proposes the messages and sends the deltas that streams have gathered.
func (set *Set) flushLoop() {
	var turn []*Stream
	for ok := true; ok; turn, ok = set.env.flushes.Pop(turn[:0], flushesAtOnce) {
		if slices.ContainsFunc(turn, func(s *Stream) bool { return s.ingest.ExpectsOthers() }) {
			runtime.Gosched()
		}
		for _, s := range turn {
			s.ingest.ProposeGathered()
			s.outbox.Flush()
		}
	}
}

// streamsToCheck are the streams that checkLoop calls check for.
type streamsToCheck struct {
	mu  sync.Mutex
	all map[*Stream]struct{}
}

func (t *streamsToCheck) add(s *Stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	base.Put(&t.all, s, struct{}{})
}

func (t *streamsToCheck) take() map[*Stream]struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.all
	t.all = nil
	return all
}

// checkLoop calls check periodically, but only for the streams that have asked for it with
// checkSoon. Of thousands of streams, these are few.
func (set *Set) checkLoop() {
	set.env.Every(tendEvery, func(now time.Time) {
		set.env.Meta.Requests.DropOld()
		set.env.leaderless.check(set, now)
		for s := range set.env.toCheck.take() {
			if set.ByGroup(s.id) == s && s.check(now) {
				s.checkSoon()
			}
		}
	})
}

// checkSoon has checkLoop call check until that returns false.
func (s *Stream) checkSoon() { s.env.toCheck.add(s) }

// check handles work that takes too long: it resends deltas without a verdict, drops idle batches,
// and finds consumers on a replica that is behind. It returns true if any such work is still open.
func (s *Stream) check(now time.Time) (more bool) {
	deltas, batches, lag := s.outbox.Tend(now), s.ingest.DropIdle(now), s.checkLag(now)
	return deltas || batches || lag
}

// flushSoon has a flush worker propose the messages and send the deltas that the stream has
// gathered. It never blocks.
func (s *Stream) flushSoon() { s.env.flushes.Push(s) }
