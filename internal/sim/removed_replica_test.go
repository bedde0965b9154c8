package sim

import (
	"fmt"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"
)

// TestDeletedStreamStaysDeleted cuts the power right after a stream is deleted. Its server then
// runs without the others until the replica's tombstone is gone, and restarts. It must not open the
// replica again.
func TestDeletedStreamStaysDeleted(t *testing.T) {
	eachSeed(t, max(*seeds/4, 2), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			l := &lastCopy{rollback: newRollback(t, seed, 3), stream: tenantStream{"A", "S"}}
			defer l.stopAll()
			l.fill([]int{1, 3}[seed%2])
			for i := range 24 { // so that one change is no reason to save the meta state
				l.must(fmt.Sprint(apiPrefix, "STREAM.CREATE.T", i), fmt.Sprintf(`{"name":"T%d","num_replicas":1}`, i))
			}
			sleep(time.Minute)
			l.must(apiPrefix+"STREAM.DELETE.S", "")
			sleep(50 * time.Millisecond)
			for _, n := range l.nodes {
				n.crash(true, 0)
			}
			l.start(l.first)
			sleep(5 * time.Minute)
			// A replay from before the deletion could open the replica for a moment.
			js := l.first.life.js()
			if saved := js.Measures().MetaSaved().Applied; saved < js.MetaReplica().Applied() {
				t.Errorf("the meta state is saved up to %d of %d", saved, js.MetaReplica().Applied())
			}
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
