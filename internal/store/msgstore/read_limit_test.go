package msgstore

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// A hundred readers use most of what a disk can do, and leave its queue short.
func TestReadLimitFollowsTheDisk(t *testing.T) {
	for _, disk := range []struct {
		latency time.Duration
		iops    int
	}{{time.Millisecond, 3000}, {time.Millisecond, 16_000}, {4 * time.Millisecond, 500}, {8 * time.Millisecond, 2000}} {
		synctest.Test(t, func(t *testing.T) {
			const reads = 10_000
			var limit readLimit
			var mu sync.Mutex
			var queued time.Duration
			begun, free := time.Now(), time.Now()
			base.Parallel(100, reads, func(int) {
				limit.do(4096, func(waits *int) {
					*waits = 1
					mu.Lock()
					wait := max(time.Until(free), 0)
					free, queued = time.Now().Add(wait+time.Second/time.Duration(disk.iops)), queued+wait
					mu.Unlock()
					time.Sleep(wait + disk.latency)
				})
			})
			if rate := reads / time.Since(begun).Seconds(); rate < 0.6*float64(disk.iops) || queued/reads > disk.latency*3/2 {
				t.Errorf("%+v: %.0f reads a second, each queued for %v", disk, rate, queued/reads)
			}
		})
	}
}
