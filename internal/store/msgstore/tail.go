package msgstore

import (
	"time"

	"weir/internal/state/msg"
)

// Messages go to the tail, which is the last segment, until it is full. Only complete segments are
// rewritten, so a small store whose messages come and go would keep the dead records in its tail
// for ever. Therefore a tail that is mostly dead ends early: with the first message after tailTime,
// or by EndTail if no message comes.
const (
	tailTime        = 30 * time.Second
	tailMinDead     = 256 << 10 // dead bytes from which a tail may end early
	calmTailMinDead = 16 << 10  // the same in a calm store
	// A calm tail may keep 1/tailUnusedParts of a segment's size in unused payloads. Otherwise each
	// duplicate in a slow stream would cause a rewrite.
	tailUnusedParts = 8
)

// mostlyDead reports whether more than half of the segment, and at least tailMinDead bytes, are
// dead.
func (g *segment) mostlyDead() bool { return g.deadBytes >= tailMinDead && 2*g.deadBytes > g.size }

// spent reports whether the tail should end before a message is added to it.
func (g *segment) spent(m *msg.Message) bool {
	return g.mostlyDead() && m.Time-g.firstTime > int64(tailTime)
}

// shouldEndTail reports whether the tail of a calm store should end. The caller holds mu.
func (s *Store) shouldEndTail() bool {
	n := len(s.segs)
	if n == len(s.complete()) {
		return false
	}
	if s.committed.state.Msgs == 0 {
		return true
	}
	if s.compress.Load() && s.segs[n-1].liveBytes() > s.db.opts.SegmentSize/2 {
		return true // only complete segments are packed
	}
	var live int64
	for _, g := range s.segs {
		live += g.liveBytes()
	}
	dead := s.segs[n-1].deadBytes
	if unused := s.segs[n-1].unused(); unused >= s.db.opts.SegmentSize/tailUnusedParts {
		dead += unused
	}
	return dead >= calmTailMinDead && dead*whenCalm.wasteParts > live
}

// EndTail completes the tail, so that it can be rewritten, or deleted if it has no live message.
// The next message starts a new segment. EndTail belongs to the apply side. It does nothing while
// there are uncommitted changes.
func (s *Store) EndTail() error {
	if err := s.usable(); err != nil {
		return err
	}
	g := s.tail
	if g == nil || s.hasUncommitted() {
		return nil
	}
	t, err := s.loadTable(g)
	if err != nil {
		return err
	}
	if err := s.completeTail(g, t); err != nil {
		return err
	}
	s.tail = nil
	s.payloads.EndFile(g.lastPayload)
	s.askCompactor()
	return s.Commit(s.cur.applied)
}

// Compress sets whether messages are stored compressed. Complete segments are compressed in the
// background; the tail never is.
func (s *Store) Compress(on bool) {
	if s.compress.Swap(on) != on && on {
		s.db.compactor.request(s)
	}
}

// askCompactor makes the next Commit request a check by the compactor.
func (s *Store) askCompactor() { s.newlyDead = s.db.opts.SegmentSize }
