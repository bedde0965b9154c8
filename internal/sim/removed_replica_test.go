package sim

import (
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"
)

// TestDeletedStreamStaysDeleted cuts the power right after a stream is deleted. Its server has
// removed the replica, but no longer knows that the deletion was committed. It then runs without
// the others, and restarts. It must not open the replica again.
func TestDeletedStreamStaysDeleted(t *testing.T) {
	eachSeed(t, max(*seeds/4, 2), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			l := &lastCopy{rollback: newRollback(t, seed, 3), stream: tenantStream{"A", "S"}}
			defer l.stopAll()
			l.fill([]int{1, 3}[seed%2])
			l.must(apiPrefix+"STREAM.DELETE.S", "")
			sleep(50 * time.Millisecond)
			for _, n := range l.nodes {
				n.crash(true, 0)
			}
			l.start(l.first)
			sleep(5 * time.Minute)
			l.first.crash(true, 0)
			l.start(l.first)
			sleep(time.Minute)
			if l.first.life.js().ByGroup(l.copy.Group) != nil {
				t.Errorf("%s runs the deleted stream", l.first.name)
			}
			for _, f := range l.failures() {
				t.Error(f)
			}
		})
	})
}
