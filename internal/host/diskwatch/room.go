package diskwatch

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// Room keeps a reserve of space on the disk of a store, for the operations that free space: a purge
// is an entry in the log, and a checkpoint writes before it deletes. When little other space is
// left, the reserve is released, and the disk counts as low until there is room for a new reserve.
//
// On a disk with plenty of room the reserve grows with the store, so that a server that is little
// used stays small. It has its full size long before the disk is low.
type Room struct {
	fs    vfs.FS
	dir   string
	clock base.Clock
	log   base.Logger
	// files returns the free and the total number of inodes on the disk.
	files func() (free, total uint64)

	mu         sync.Mutex
	isReserved bool // the reserve file exists
	// size is the size of the current or the last reserve, or 0 if there never was one.
	size atomic.Uint64
	// used is the size of the store when it was opened, and all bytes written to it since.
	used        atomic.Uint64
	free, total atomic.Uint64
	lowSince    atomic.Int64 // when the disk became low, in Clock.Elapsed time; 0 if it is not low
	lacksFiles  atomic.Bool  // free is limited by inodes, not by bytes
	overQuota   atomic.Bool  // a quota has refused a write, whatever free says
}

// maxReservedFiles is the most inodes that are kept free for the operations that free space.
const maxReservedFiles = 1024

// reserveFile is the name of the reserve. The file has no content, but has space allocated.
const reserveFile = "reserve"

// Bounds of the reserve. The smallest one has room for the next file of a small store's log, and
// for its checkpoints.
const (
	minReserve = 1 << 20
	maxReserve = 64 << 20
)

// freeToResume is how much must be free for a low disk to take messages again: the reserve itself,
// the size below which the disk counts as low, and a distance from that.
func freeToResume(reserve uint64) uint64 { return 2*reserve + reserve/4 }

// reserveOf returns the full size of the reserve on a disk of total bytes.
func reserveOf(total uint64) uint64 { return min(total/16, maxReserve) }

// A disk has plenty of room while plentyReserves full reserves fit on it; no writer fills that much
// between two calls of Look. The reserve is then at least reserveFactor times the store's size, up
// to its full size.
const (
	plentyReserves = 32
	reserveFactor  = 4
)

// wanted returns the size that the reserve should have now.
func (r *Room) wanted() uint64 {
	free, full := r.Free()
	if free < plentyReserves*full {
		return full
	}
	size := uint64(minReserve)
	for size < min(reserveFactor*r.used.Load(), full) {
		size *= reserveFactor
	}
	return min(size, full)
}

// IsLow reports whether new messages are to be refused.
func (r *Room) IsLow() bool { return r.lowSince.Load() != 0 }

// LowFor returns how long the disk has been low.
func (r *Room) LowFor() time.Duration {
	return r.clock.Elapsed() - time.Duration(r.lowSince.Load())
}

// Free returns the free bytes on the disk, and the full size of the reserve. The reserve counts as
// free once it has been released.
func (r *Room) Free() (free, reserve uint64) { return r.free.Load(), reserveOf(r.total.Load()) }

// HasSpare reports whether more than half of the reserve is left, so that it may be used for
// operations that free little space.
func (r *Room) HasSpare() bool {
	free, full := r.Free()
	return free > cmp.Or(r.size.Load(), full)/2
}

// measure updates free and total. It reports false if the filesystem does not provide these
// numbers.
func (r *Room) measure() bool {
	u, err := r.fs.GetDiskUsage(r.dir)
	if err != nil || u.TotalBytes == 0 {
		return false
	}
	free := u.AvailBytes
	// A disk with hardly any free inodes counts as full, like a disk with little space.
	if files, total := r.files(); total > 0 {
		free = min(free, uint64(float64(files)/float64(min(total/16, maxReservedFiles)+1)*float64(reserveOf(u.TotalBytes))))
	}
	r.lacksFiles.Store(free < u.AvailBytes)
	r.free.Store(free)
	r.total.Store(u.TotalBytes)
	return true
}

// Look releases the reserve when little other space is left, and creates or enlarges the reserve
// when there is room.
func (r *Room) Look() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.measure() {
		r.lowSince.Store(0)
		return
	}
	switch free, reserve := r.Free(); {
	case !r.IsLow() && free < reserve:
		r.giveBackLocked()
	case free >= freeToResume(reserve):
		size := r.wanted()
		if r.isReserved && size <= r.size.Load() {
			return
		}
		err := r.reserveLocked(size)
		r.overQuota.Store(base.IsErrno(err, syscall.EDQUOT))
		if err == nil {
			r.isReserved = true
			r.size.Store(size)
			r.lowSince.Store(0)
		} else if !r.isReserved {
			r.removeReserveLocked() // a part of the reserve would take all that a quota has left
		}
	}
}

// open measures the disk and sets up the reserve before the stores are opened, because opening them
// needs space, too.
func (r *Room) open() {
	r.mu.Lock()
	r.giveBackLocked()
	r.mu.Unlock()
	if free, full := r.Free(); free > 0 && free >= plentyReserves*full {
		r.countUsed(r.dir)
	}
	r.Look()
}

// countUsed adds the sizes of the files below dir to used, and stops when the sum calls for the
// full reserve. A file that cannot be read calls for the full reserve, too.
func (r *Room) countUsed(dir string) {
	const enough, block = maxReserve / reserveFactor, 4 << 10
	names, err := r.fs.List(dir)
	if err != nil {
		r.used.Add(enough)
	}
	for _, name := range names {
		if r.used.Load() >= enough {
			return
		}
		path := r.fs.PathJoin(dir, name)
		switch info, err := r.fs.Stat(path); {
		case err != nil:
			r.used.Add(enough)
		case info.IsDir():
			r.countUsed(path)
		default:
			r.used.Add(uint64(max(info.Size(), block)))
		}
	}
}

// reserveLocked creates the reserve, or enlarges it without releasing its space first.
func (r *Room) reserveLocked(size uint64) error {
	f, err := r.fs.OpenReadWrite(r.fs.PathJoin(r.dir, reserveFile), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Preallocate(0, int64(size)), f.Close())
}

func (r *Room) removeReserveLocked() {
	if err := r.fs.Remove(r.fs.PathJoin(r.dir, reserveFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		r.log.Errorf("JetStream cannot release its disk reserve: %v", err)
	}
}

func (r *Room) giveBackLocked() {
	r.removeReserveLocked()
	r.isReserved = false
	r.lowSince.Store(int64(r.clock.Elapsed()))
	r.measure()
}

// helps releases the reserve if a write failed for lack of space, and reports whether the write
// should be tried again.
func (r *Room) helps(err error) bool {
	if !LacksRoom(err) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.IsLow() || r.total.Load() == 0 {
		return false
	}
	r.overQuota.Store(base.IsErrno(err, syscall.EDQUOT))
	r.giveBackLocked()
	return true
}

// Err returns an error while the disk is nearly full, and nil otherwise.
func (r *Room) Err() error {
	if !r.IsLow() {
		return nil
	}
	if r.overQuota.Load() {
		return fmt.Errorf("the quota of the disk with %s is nearly full: new messages are refused until there is more room", r.dir)
	}
	if r.lacksFiles.Load() {
		files, total := r.files()
		return fmt.Errorf("the disk with %s is nearly full (%d of %d files (inodes) are free): new messages are refused until there is more room",
			r.dir, files, total)
	}
	return fmt.Errorf("the disk with %s is nearly full (%s of %s are free): new messages are refused until there is more room",
		r.dir, base.Size(r.free.Load()), base.Size(r.total.Load()))
}

// LacksRoom reports whether the cause of an error is a full disk or an exceeded quota.
func LacksRoom(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || base.IsErrno(err, syscall.EDQUOT) || vfs.IsNoSpaceError(err)
}
