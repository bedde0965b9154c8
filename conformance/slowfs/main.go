//go:build linux

// Command slowfs shows a directory as a file system whose syncs take a chosen time, like those of a
// disk in a cloud, or of one that is throttled.
//
//	slowfs DIRECTORY MOUNTPOINT
//
// The file MOUNTPOINT.delay has that time, as in 5ms. slowfs creates it when the file system is
// ready, and notices a change within 50 ms. Syncs only wait, and make nothing durable. slowfs needs
// root, and ends when the file system is unmounted.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// delay is the time of a sync, in nanoseconds.
var delay atomic.Int64

// node is a file or directory.
type node struct{ *fs.LoopbackNode }

func (*node) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{child.(*fs.LoopbackNode)}
}

// Fsync sleeps in the kernel, because Go's timers may be a millisecond late.
func (*node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	left := syscall.NsecToTimespec(delay.Load())
	for syscall.Nanosleep(&left, &left) == syscall.EINTR {
	}
	return 0
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: slowfs DIRECTORY MOUNTPOINT")
	}
	signal.Ignore(os.Interrupt) // the users of the file system end first
	root, err := fs.NewLoopbackRoot(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	options := &fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true, DisableXAttrs: true}}
	server, err := fs.Mount(os.Args[2], &node{root.(*fs.LoopbackNode)}, options)
	if err != nil {
		log.Fatalf("mount %s: %v", os.Args[2], err)
	}
	control := os.Args[2] + ".delay"
	if err := os.WriteFile(control, []byte("0s"), 0o644); err != nil {
		log.Fatal(err, server.Unmount())
	}
	go follow(control)
	server.Wait()
}

// follow keeps delay equal to the content of a file. It ignores a file that is being written.
func follow(control string) {
	for range time.Tick(50 * time.Millisecond) {
		text, _ := os.ReadFile(control)
		if d, err := time.ParseDuration(strings.TrimSpace(string(text))); err == nil {
			delay.Store(int64(d))
		}
	}
}
