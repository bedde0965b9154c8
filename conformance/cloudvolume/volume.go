//go:build linux

package main

import (
	"context"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	volumeSize       = 16 << 30
	largestOperation = 256 << 10
	// credit is how much idle time a volume saves for a burst.
	credit = 100 * time.Millisecond
)

// quota spaces out the use of something that is limited to a rate a second.
type quota struct {
	rate  float64
	mu    sync.Mutex
	spent time.Time // until when the rate is used up
}

// take returns how long the user of an amount must wait.
func (q *quota) take(amount int) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	wait := max(q.spent.Sub(now), -credit) + time.Duration(float64(amount)/q.rate*float64(time.Second))
	q.spent = now.Add(wait)
	return max(wait, 0)
}

// volume is the FUSE file. Any number of its operations may be under way.
type volume struct {
	fs.Inode
	memory            *os.File
	latency           time.Duration
	operations, bytes quota
}

func (v *volume) delay(bytes int) {
	left := syscall.NsecToTimespec(int64(v.latency + max(v.operations.take(1), v.bytes.take(bytes))))
	for syscall.Nanosleep(&left, &left) == syscall.EINTR {
	}
}

func (v *volume) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES, 0
}

func (v *volume) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, volumeSize
	return 0
}

func (v *volume) Read(_ context.Context, _ fs.FileHandle, b []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	v.delay(len(b))
	n, err := v.memory.ReadAt(b, off)
	return fuse.ReadResultData(b[:n]), fs.ToErrno(err)
}

func (v *volume) Write(_ context.Context, _ fs.FileHandle, b []byte, off int64) (uint32, syscall.Errno) {
	v.delay(len(b))
	n, err := v.memory.WriteAt(b, off)
	return uint32(n), fs.ToErrno(err)
}

// Fsync has nothing to do, because a write to such a volume is durable when it ends.
func (v *volume) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }
