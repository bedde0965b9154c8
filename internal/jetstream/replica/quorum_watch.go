package replica

import (
	"sync"
	"time"

	"weir/internal/base"
)

// quorumWatch checks the streams that have no leader. After a restart or the loss of a server that
// may be all streams. So it checks a bounded number at a time, and its log counts the streams that
// have lost their quorum once it has named a few.
type quorumWatch struct {
	mu      sync.Mutex
	waiting []*Stream // in the order of their next check
	watched map[*Stream]struct{}

	// Only checkLoop uses the following fields.

	lost   map[*Stream]struct{} // the watched streams whose loss of quorum was reported
	period time.Time            // when the present quorumPause began
	told   int                  // the losses that were reported since then
}

const (
	// maxQuorumChecks is how many streams are checked in one round of checkLoop.
	maxQuorumChecks = 500
	// maxQuorumLines is how many streams without a quorum the log names within quorumPause.
	maxQuorumLines = 10
)

// add has a stream checked until it has a leader.
func (w *quorumWatch) add(s *Stream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, has := w.watched[s]; !has {
		base.Put(&w.watched, s, struct{}{})
		w.waiting = append(w.waiting, s)
	}
}

func (w *quorumWatch) take() []*Stream {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.waiting), maxQuorumChecks)
	next := w.waiting[:n:n]
	w.waiting = w.waiting[n:]
	if len(w.waiting) == 0 {
		w.waiting = nil
	}
	for _, s := range next {
		delete(w.watched, s)
	}
	return next
}

// check checks the streams whose turn it is.
func (w *quorumWatch) check(set *Set, now time.Time) {
	if now.Sub(w.period).Abs() >= quorumPause {
		if w.told > maxQuorumLines {
			set.env.Logger.Warnf("JetStream: %s have lost their quorum, and the log names only some. /healthz?details=1 lists all", base.Counted(len(w.lost), "stream"))
		}
		w.period, w.told = now, 0
	}
	for _, s := range w.take() {
		if set.ByGroup(s.id) == s && s.watchQuorum(now) {
			w.add(s)
		} else {
			delete(w.lost, s)
		}
	}
}

// noteLost counts a stream that has lost its quorum, and reports whether the log should name it.
func (w *quorumWatch) noteLost(s *Stream) (named bool) {
	base.Put(&w.lost, s, struct{}{})
	w.told++
	return w.told <= maxQuorumLines
}
