package stores

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
)

// Disk is the condition of the disk below a node's stores: whether it is nearly full, and whether
// it hangs.
type Disk struct {
	// FS is the file system through which all operations on the disk go, so that they are timed.
	FS *diskwatch.FS
	// Kept, if set, returns a sentence about the copies that take room beside the streams, or "".
	Kept func() string

	claims  sync.Mutex
	claimed uint64 // bytes of all claims
	spent   uint64 // bytes by which claims have shrunk so far

	server string
	clock  base.Clock
	// stalledAt is the clock's elapsed time at which the disk was found to hang. It is 0 while the
	// disk works.
	stalledAt atomic.Int64
}

// WatchDisk returns the disk of the named server, whose store is in dir.
func WatchDisk(fs vfs.FS, dir, server string, clock base.Clock, log base.Logger) *Disk {
	return &Disk{FS: diskwatch.Watch(fs, dir, clock, log), server: server, clock: clock}
}

// IsFull reports whether so little space is left that messages are refused.
func (d *Disk) IsFull() bool { return d.FS.Room.IsLow() }

// IsSpent reports whether the disk is nearly full and its reserve half used up.
func (d *Disk) IsSpent() bool { return d.IsFull() && !d.FS.Room.HasSpare() }

// SetStalled records that the disk hangs, or that it works again.
func (d *Disk) SetStalled(hangs bool) {
	var at time.Duration
	if hangs {
		at = max(d.clock.Elapsed(), 1)
	}
	d.stalledAt.Store(int64(at))
}

// IsStalled reports whether the disk hangs.
func (d *Disk) IsStalled() bool { return d.stalledAt.Load() != 0 }

// StalledFor returns how long the disk has been known to hang, or 0 if it works.
func (d *Disk) StalledFor() time.Duration {
	if at := d.stalledAt.Load(); at != 0 {
		return d.clock.Elapsed() - time.Duration(at)
	}
	return 0
}

// Err returns an error while the disk hangs, and nil otherwise.
func (d *Disk) Err() error {
	at := d.stalledAt.Load()
	if at == 0 {
		return nil
	}
	return fmt.Errorf("%w on server %s since %s", diskwatch.ErrStalled, d.server, base.TimeOf(d.clock, time.Duration(at)).UTC().Format("15:04:05 UTC"))
}
