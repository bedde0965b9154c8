//go:build linux

// Command cloudvolume mounts ext4 or XFS on a device that behaves like a network volume of a cloud,
// until its standard input ends. It prints a line when the file system is ready, and needs root.
//
//	cloudvolume [flags] DIRECTORY
//
// Unlike slowfs it lies below the kernel's page cache and journal, so reads and syncs wait in one
// queue. The device is a loop device on a FUSE file, whose bytes are kept in memory.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

func main() {
	var v volume
	flag.DurationVar(&v.latency, "latency", time.Millisecond, "time of one operation")
	flag.Float64Var(&v.operations.rate, "iops", 3000, "operations a second")
	flag.Float64Var(&v.bytes.rate, "bytes", 125<<20, "bytes a second")
	kind := flag.String("fs", "ext4", "the file system: ext4 or xfs")
	flag.Parse()
	if flag.NArg() != 1 || formats[*kind] == "" {
		log.Fatal("usage: cloudvolume [flags] DIRECTORY")
	}
	signal.Ignore(os.Interrupt) // the file system must be unmounted first
	runtime.GOMAXPROCS(32)      // each operation sleeps in a system call, which is more exact than a timer
	if err := v.serve(flag.Arg(0), formats[*kind]); err != nil {
		log.Fatal(err)
	}
}

func (v *volume) serve(dir, format string) error {
	fd, err := unix.MemfdCreate("volume", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	v.memory = os.NewFile(uintptr(fd), "volume")
	served := dir + ".device"
	if err := errors.Join(v.memory.Truncate(volumeSize), os.Mkdir(dir, 0o755), os.Mkdir(served, 0o755)); err != nil {
		return err
	}
	var root fs.Inode
	options := fs.Options{AttrTimeout: new(time.Hour)}
	options.OnAdd = func(ctx context.Context) {
		root.AddChild("image", root.NewPersistentInode(ctx, v, fs.StableAttr{}), false)
	}
	options.DirectMount, options.DisableXAttrs, options.ExtraCapabilities = true, true, fuse.CAP_ASYNC_DIO
	options.MaxWrite, options.MaxBackground = largestOperation, 512
	if _, err := fs.Mount(served, &root, &options); err != nil {
		return err
	}
	defer unix.Unmount(served, unix.MNT_DETACH)
	if out, err := exec.Command("sh", "-ec", format+mountScript, "sh", served+"/image", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("mount %s: %w: %s", dir, err, out)
	}
	fmt.Println("mounted")
	_, err = io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH))
}

// formats has the commands that make a file system in the image $1.
var formats = map[string]string{
	"ext4": `mkfs.ext4 -qF -E assume_storage_prezeroed=1,nodiscard "$1"`,
	"xfs":  `mkfs.xfs -qfK "$1"`,
}

// mountScript mounts the image $1 at $2. The loop device is freed with the file system.
const mountScript = `
device=$(losetup --find --show --direct-io=on "$1")
trap 'losetup --detach "$device"' EXIT
mount -o noatime "$device" "$2"
cd "/sys/block/${device#/dev/}/queue"
echo 'write through' >write_cache
echo 128 >read_ahead_kb
echo none >scheduler
`
