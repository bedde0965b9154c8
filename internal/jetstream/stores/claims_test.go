package stores

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// measuredDisk calls measured, if it is set, after it has read its free bytes.
type measuredDisk struct {
	vfs.FS
	free     atomic.Uint64
	measured func()
}

func (d *measuredDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	usage := vfs.DiskUsage{TotalBytes: 1000, AvailBytes: d.free.Load()}
	if d.measured != nil {
		d.measured()
	}
	return usage, nil
}

func TestCopyEndsWhileAnotherClaimsRoom(t *testing.T) {
	fs := &measuredDisk{FS: vfs.NewMem()}
	fs.free.Store(1000)
	disk := WatchDisk(fs, "", "n1", base.SystemClock, base.NopLogger{})
	first := disk.NewClaim()
	if err := first.Set(600, 0); err != nil {
		t.Fatal(err)
	}
	fs.measured = sync.OnceFunc(func() {
		if !disk.claims.TryLock() {
			t.Error("copies wait while the disk is measured")
			return
		}
		disk.claims.Unlock()
		fs.free.Store(400)
		first.Release()
	})
	if disk.NewClaim().Set(600, 0) == nil {
		t.Error("two copies of 600 bytes fit on a disk of 1,000")
	}
	if err := disk.NewClaim().Set(400, 0); err != nil {
		t.Errorf("the rest of the disk cannot be claimed: %v", err)
	}
}
