//go:build amd64 || arm64

package hostfs

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"weir/internal/base"
)

// pagedFile is a file of the machine that knows which of its bytes are in the page cache.
type pagedFile struct {
	vfs.File
	raw   syscall.RawConn // keeps the descriptor open during a call
	clock base.Clock
	kind  cacheKind
	asked sync.Once
}

// cacheKind is what a filesystem tells of its cache.
type cacheKind int

const (
	tellsNothing cacheKind = iota // overlayfs, ZFS, NFS and tmpfs refuse RWF_NOWAIT
	tellsAlways
	// XFS also refuses cached bytes while another thread writes to the file.
	tellsUnlessWritten
)

var cacheKinds = map[int64]cacheKind{
	unix.EXT4_SUPER_MAGIC:  tellsAlways,
	unix.BTRFS_SUPER_MAGIC: tellsAlways,
	unix.XFS_SUPER_MAGIC:   tellsUnlessWritten,
}

func withPageCache(f vfs.File, clock base.Clock) vfs.File {
	if conn, ok := f.(syscall.Conn); ok {
		if raw, err := conn.SyscallConn(); err == nil {
			return &pagedFile{File: f, raw: raw, clock: clock}
		}
	}
	return f
}

// with calls read with the file's descriptor, once kind is known.
func (f *pagedFile) with(read func(fd uintptr) error) error {
	err := errors.ErrUnsupported // for a closed file, whose ReadAt has the right error
	_ = f.raw.Control(func(fd uintptr) {
		f.asked.Do(func() {
			var fs unix.Statfs_t
			if unix.Fstatfs(int(fd), &fs) == nil {
				f.kind = cacheKinds[fs.Type]
			}
		})
		err = read(fd)
	})
	return err
}

// carefulReads counts down the reads after a miss that call lacksPages first. A server whose data
// is in the cache saves that system call.
var carefulReads atomic.Int32

// ReadCached reports no doubtful miss in a file that is being written. Its readers are mostly live
// consumers, which a false miss would put behind all that wait for the disk.
func (f *pagedFile) ReadCached(b []byte, off int64) error {
	err := f.with(func(fd uintptr) (err error) {
		switch {
		case f.kind == tellsNothing:
			err = f.readTimed(b, off)
		case carefulReads.Load() > 0 && carefulReads.Add(-1) >= 0 && lacksPages(fd, off, int64(len(b))):
			return ErrUncached
		default:
			_, err = readAtOnce(fd, b, off)
		}
		if errors.Is(err, ErrUncached) && f.kind != tellsAlways && f.isBeingWritten(fd) {
			return errors.ErrUnsupported
		}
		return err
	})
	if errors.Is(err, ErrUncached) {
		carefulReads.Store(1024)
	}
	return err
}

// slowRead is longer than a read from memory, and shorter than one from a network volume. Each byte
// adds a nanosecond.
const slowRead = 300 * time.Microsecond

// readTimed takes a slow read for a miss. Its caller has then waited once, and leaves the reads
// that follow to a goroutine that may wait.
func (f *pagedFile) readTimed(b []byte, off int64) error {
	begun := f.clock.Elapsed()
	if _, err := f.File.ReadAt(b, off); err != nil {
		return errors.ErrUnsupported
	}
	if f.clock.Elapsed()-begun > slowRead+time.Duration(len(b)) {
		return ErrUncached
	}
	return nil
}

// isBeingWritten reports whether the file was changed within a second. It does not ask the server
// of a network filesystem.
func (f *pagedFile) isBeingWritten(fd uintptr) bool {
	var stat unix.Statx_t
	err := unix.Statx(int(fd), "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_MTIME, &stat)
	return err == nil && f.clock.Now().Sub(time.Unix(stat.Mtime.Sec, int64(stat.Mtime.Nsec))).Abs() < time.Second
}

// ReadAt lets other goroutines have the processor while it waits for the disk. It leaves errors and
// the end of the file to the ordinary ReadAt.
func (f *pagedFile) ReadAt(b []byte, off int64) (n int, err error) {
	_ = f.with(func(fd uintptr) (err error) {
		if f.kind == tellsNothing {
			return nil
		}
		n, err = readAtOnce(fd, b, off)
		if errors.Is(err, ErrUncached) {
			n += readBlocking(fd, &b[n], len(b)-n, off+int64(n))
		}
		return nil
	})
	if n == len(b) {
		return n, nil
	}
	rest, err := f.File.ReadAt(b[n:], off+int64(n))
	return n + rest, err
}

// readAtOnce reads the first bytes of a range that are in the page cache; see RWF_NOWAIT in
// preadv2(2).
func readAtOnce(fd uintptr, b []byte, off int64) (int, error) {
	if off < 0 || len(b) == 0 { // -1 would mean the file's position
		return 0, errors.ErrUnsupported
	}
	n, err := unix.Preadv2(int(fd), [][]byte{b}, off, unix.RWF_NOWAIT)
	if err == unix.EAGAIN || (err == nil && n < len(b)) {
		err = ErrUncached
	}
	return max(n, 0), err
}

// noCachestat is set if Linux is older than 6.5, or a sandbox forbids the call.
var noCachestat atomic.Bool

// lacksPages reports whether a page of a range is known to be missing. A read with RWF_NOWAIT would
// tell that, too. But newer kernels then begin to fetch the page, past any limit on reads.
func lacksPages(fd uintptr, off, n int64) bool {
	if n == 0 || noCachestat.Load() {
		return false
	}
	var stat unix.Cachestat_t
	if unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(n)}, &stat, 0) != nil {
		noCachestat.Store(true)
		return false
	}
	page := int64(os.Getpagesize())
	return int64(stat.Cache) <= (off+n-1)/page-off/page
}

// readBlocking is pread for a thread that will sleep. It returns 0 after an error.
//
// A thread keeps its processor during an ordinary system call, until Go's monitor notices. In
// cmd/weir that takes 10 ms or more, and a server with little load has only one processor (see
// package scheduler). So this call gives the processor away first. The runtime keeps the two
// functions for such callers (go.dev/issue/67401).
//
// The invariant: between them the stack must not grow, and nothing but the system call may run.
//
//go:nosplit
//go:norace
func readBlocking(fd uintptr, to *byte, size int, off int64) int {
	entersyscallblock()
	n, _, errno := syscall.RawSyscall6(syscall.SYS_PREAD64, fd, uintptr(unsafe.Pointer(to)), uintptr(size), uintptr(off), 0, 0)
	exitsyscall()
	if errno != 0 {
		return 0
	}
	return int(n)
}

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()
