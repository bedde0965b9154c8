package sim

import (
	"fmt"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/store/storedir"
)

// smallDisk has a capacity, of which only the files of messages take a part.
type smallDisk struct {
	vfs.FS
	disk *disk
}

func (s smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	total, used := s.disk.capacity.Load(), storedir.Size(s.FS, storeDir+"/weir/streams/segments")
	return vfs.DiskUsage{TotalBytes: total, AvailBytes: total - min(used, total)}, nil
}

// TestCopiesShareASmallDisk replaces a server's disk by one that has room for two of five streams.
// Their copies begin together, while other servers crash. These promises hold:
//
//   - the disk never fills up;
//   - it gets as many streams as fit, so interrupted copies give their room back;
//   - the server is not healthy until its disk has room for all.
func TestCopiesShareASmallDisk(t *testing.T) {
	basetest.Long(t)
	const streams, messages, size = 5, 32, 16 << 10
	eachSeed(t, max(*seeds/8, 2), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			l := &lastCopy{rollback: newRollback(t, seed, 3), stream: tenantStream{account: "A"}}
			defer l.stopAll()
			l.start(l.nodes...)
			l.awaitHealth()
			for i := range streams {
				name := fmt.Sprint("S", i)
				l.must(apiPrefix+"STREAM.CREATE."+name, `{"name":"`+name+`","num_replicas":3}`)
				for range messages {
					l.must(name, tenantStream{"A", name}.prefix()+strings.Repeat("x", size))
				}
			}
			small, others := l.nodes[0], l.nodes[1:]
			l.kill(small)
			small.disk = newDisk(l.newRand())
			small.disk.capacity.Store(3 * messages * size)
			for _, n := range others {
				l.network.SetDelay(n.name, small.name, 50*time.Millisecond) // so that copies overlap
			}
			l.start(small)
			node := small.life.js()
			for began := time.Now(); node.Measures().Raft.Received.Bytes.Load() == 0 && time.Since(began) < time.Minute; {
				sleep(5 * time.Millisecond)
			}
			if seed%2 == 0 {
				for _, n := range others {
					n.crash(false, 100)
				}
				l.start(others...)
			}
			if l.eventually(20*time.Second, node.IsDiskFull) {
				t.Fatalf("the disk is full: %v", node.Warnings())
			}
			if filled := len(node.Report().Replicas); filled != 2 || node.Healthy() == nil {
				t.Errorf("%d streams are filled; health: %v", filled, node.Healthy())
			}
			small.disk.capacity.Store((streams + 1) * messages * size)
			l.awaitHealth()
			for _, f := range l.failures() {
				t.Error(f)
			}
		})
	})
}
