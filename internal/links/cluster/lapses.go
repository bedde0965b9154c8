package cluster

import (
	"sync/atomic"
	"time"
)

// # Lapses of contact
//
// Peers replace a leader on this node when they have not heard from it for about a second. This
// node may learn of that much later, and bytes that arrive meanwhile prove nothing: they may have
// waited in a socket. So the mesh counts each *lapse* that could lead to an election, well before
// it can. A lapse is a pause of this process, or the beginning of a peer's quiet. A leader whom a
// majority has confirmed since the last lapse need not ask again before it answers a read.

// lapseAfter is Raft's shortest election timeout, less the longest time between two heartbeats and
// the time between two checks.
const lapseAfter = 500 * time.Millisecond

// lapses reads the time of day, because elapsed time stands still while the whole machine sleeps.
type lapses struct {
	count     atomic.Uint64
	checkedAt atomic.Int64 // Unix nanoseconds
}

func (l *lapses) isLate(now time.Time) bool {
	return time.Duration(now.UnixNano()-l.checkedAt.Load()).Abs() > lapseAfter
}

// noteCheck is called after each check of the peers. It counts first, so that no reader of a fresh
// time misses the pause.
func (l *lapses) noteCheck(now time.Time) {
	if l.isLate(now) {
		l.count.Add(1)
	}
	l.checkedAt.Store(now.UnixNano())
}

// hasLapsed reports whether a peer has been quiet for too long. Its answer to a ping needs a round
// trip, but a long line does not make Raft more patient.
func (p *peer) hasLapsed() bool {
	return !p.up || p.hearing.quiet >= lapseAfter+min(time.Duration(p.raft.stats.rtt.Load()), lapseAfter/2)
}

// Lapses returns how many lapses there have been. ok is false after a pause that is not counted
// yet.
func (m *Mesh) Lapses() (count uint64, ok bool) {
	if m == nil || m.cfg.Watcher == nil {
		return 0, true
	}
	ok = !m.lapses.isLate(m.cfg.Clock.Now())
	return m.lapses.count.Load(), ok
}
