//go:build amd64 || arm64

package hostfs

import (
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// pagedFile is a file of the machine that knows which of its bytes are in the page cache.
type pagedFile struct {
	vfs.File
	raw syscall.RawConn // keeps the descriptor open during a call
	// tells is false for filesystems that have a cache of their own or none, such as ZFS and tmpfs.
	tells bool
	asked sync.Once
}

func withPageCache(f vfs.File) vfs.File {
	if conn, ok := f.(syscall.Conn); ok {
		if raw, err := conn.SyscallConn(); err == nil {
			return &pagedFile{File: f, raw: raw}
		}
	}
	return f
}

// with calls read with the file's descriptor, if the filesystem tells what it has cached.
func (f *pagedFile) with(read func(fd uintptr) error) error {
	err := errors.ErrUnsupported // also for a closed file, whose ReadAt has the right error
	_ = f.raw.Control(func(fd uintptr) {
		f.asked.Do(func() {
			var fs unix.Statfs_t
			known := []int64{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC}
			f.tells = unix.Fstatfs(int(fd), &fs) == nil && slices.Contains(known, fs.Type)
		})
		if f.tells {
			err = read(fd)
		}
	})
	return err
}

// carefulReads counts down the reads after a miss that call lacksPages first. A server whose data
// is in the cache saves that system call.
var carefulReads atomic.Int32

func (f *pagedFile) ReadCached(b []byte, off int64) error {
	err := f.with(func(fd uintptr) error {
		if carefulReads.Load() > 0 {
			carefulReads.Add(-1)
			if lacksPages(fd, off, int64(len(b))) {
				return ErrUncached
			}
		}
		_, err := readAtOnce(fd, b, off)
		return err
	})
	if errors.Is(err, ErrUncached) {
		carefulReads.Store(1024)
	}
	return err
}

// ReadAt lets other goroutines have the processor while it waits for the disk. It leaves errors and
// the end of the file to the ordinary ReadAt.
func (f *pagedFile) ReadAt(b []byte, off int64) (n int, err error) {
	_ = f.with(func(fd uintptr) (err error) {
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
