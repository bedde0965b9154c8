package leaderchange

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// TestDeletedStreamsAreForgotten creates and deletes streams that are led by this node, by another
// node and by a lost node. Only the entries of streams that still have a leader remain.
func TestDeletedStreamsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const self, other, lost, streams = 1, 2, 3, 100
		p := NewPublishers(Env{Self: self, Clock: base.SystemClock})
		known := func() int {
			p.eras.mu.Lock()
			defer p.eras.mu.Unlock()
			return len(p.eras.groups)
		}
		for id := base.GroupID(1); id <= streams; id++ {
			for _, node := range []base.NodeID{self, other, lost} {
				p.LeaderCame(node, QueueGroup(id*10+base.GroupID(node)), 1)
			}
			if id == 1 {
				continue
			}
			p.LeaderStopped(id*10 + self)
			p.LeaderLeft(other, QueueGroup(id*10+other))
		}
		p.LeadersForgotten(lost)
		p.LeaderCame(lost, QueueGroup(10+lost), 1) // the lost node is online again
		if n := known(); n != 3*streams {
			t.Errorf("%d streams are known while messages may be late, want %d", n, 3*streams)
		}
		time.Sleep(2 * leaderlessTime)
		p.expectAnswers(1)
		time.Sleep(2 * answerTime)
		if n := known(); n != 3 {
			t.Errorf("%d streams are known in the end, want 3", n)
		}
	})
}

// TestTermsGoBack checks that a lower term counts only when the last leader is long gone.
func TestTermsGoBack(t *testing.T) {
	e, gone := eras{groups: map[base.GroupID]*leaders{}}, time.Unix(1, 0)
	e.asked(1, era{term: 9, node: 1})
	e.lost(1, gone)
	for _, after := range []time.Duration{time.Second, answerTime} {
		next := era{term: 2, node: 2, since: 7}
		e.forgetFormerLife(1, next, gone.Add(after))
		if before, stale := e.asked(1, next); stale != (after < answerTime) || !stale && before.since != next.since {
			t.Errorf("after %v: stale is %t, and the era before is %+v", after, stale, before)
		}
	}
}
