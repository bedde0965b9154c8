// Package hostfs is the machine's filesystem as the stores use it. It works around operations that
// some filesystems lack, and waits when no file descriptor is free.
package hostfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// FS passes operations to the underlying filesystem, with these differences:
//
//   - Opening a file waits for a descriptor, for up to a minute. An error would take the store out
//     of use, though its data is sound.
//   - Allocating space in advance does nothing where that is not possible, as on NFS before 4.2 and
//     9p: callers write to all of the file afterwards.
//   - Where ranges of a file cannot be synced, all of it is.
//   - Where a directory cannot be synced, its names are as durable as that filesystem makes them.
//   - On Windows too, files can be renamed and deleted while they are open, though not replaced.
//   - Only the server's user can read the files that it writes and the directories that it makes.
//   - Where files cannot be locked, nothing keeps another process out, and the log says so.
type FS struct {
	Layer
	clock base.Clock
	log   base.Logger
}

// New makes an FS.
func New(below vfs.FS, clock base.Clock, log base.Logger) *FS {
	fs := &FS{clock: clock, log: log}
	opened := func(_ string, f vfs.File) vfs.File { return file{File{withPageCache(f, clock)}, below == vfs.Default} }
	fs.Layer = Layer{FS: withSharing(below), Do: fs.patiently, Opened: opened}
	return fs
}

const (
	openPatience = time.Minute
	openPause    = 20 * time.Millisecond
)

// IsTooManyFiles reports whether an error says that the process, or the machine, has no descriptor
// left.
func IsTooManyFiles(err error) bool {
	return base.IsErrno(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// isUnsupported reports whether an error says that the filesystem does not support an operation, or
// a sandbox forbids it.
func isUnsupported(err error) bool {
	codes := []error{errors.ErrUnsupported, syscall.EINVAL, syscall.EPERM}
	return slices.ContainsFunc(codes, func(code error) bool { return errors.Is(err, code) })
}

// patiently repeats an operation while it fails for lack of a file descriptor, for up to
// openPatience.
func (fs *FS) patiently(name string, op func() error) error {
	err := op()
	if !IsTooManyFiles(err) {
		return err
	}
	fs.log.Warnf("No file descriptor to open %s: waiting for one", name)
	for end := fs.clock.Now().Add(openPatience); IsTooManyFiles(err) && fs.clock.Now().Before(end); {
		base.Sleep(fs.clock, openPause, nil)
		err = op()
	}
	return err
}

func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return private(fs.Layer.Create(name, category))
}

func (fs *FS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return private(fs.Layer.OpenReadWrite(name, category, opts...))
}

func private(f vfs.File, err error) (vfs.File, error) {
	if err == nil {
		makePrivate(f)
	}
	return f, err
}

func (fs *FS) MkdirAll(dir string, perm os.FileMode) error { return fs.Layer.MkdirAll(dir, perm&0o700) }

func (fs *FS) OpenDir(name string) (vfs.File, error) {
	d, err := fs.Layer.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return directory{d.(file)}, nil
}

func (fs *FS) Lock(name string) (io.Closer, error) {
	l, err := fs.Layer.Lock(name)
	if err != nil && isUnsupported(err) {
		fs.log.Warnf("%s cannot be locked (%v): make sure that no other server uses that directory", name, err)
		return unlocked{}, nil
	}
	if errors.Is(err, syscall.ENOLCK) {
		return nil, fmt.Errorf("%w (NFS needs a lock service, or the mount option nolock)", err)
	}
	return l, err
}

type unlocked struct{}

func (unlocked) Close() error { return nil }

// file is an open file.
type file struct {
	File
	// isHost means that the file is on the machine's filesystem, and not on an in-memory or test
	// filesystem.
	isHost bool
}

func (f file) SyncData() error {
	if f.isHost {
		return syncData(f.File.File)
	}
	return f.File.SyncData()
}

func (f file) Sync() error {
	if f.isHost {
		return syncFile(f.File.File)
	}
	return f.File.Sync()
}

func (f file) Preallocate(offset, length int64) error {
	if err := f.File.Preallocate(offset, length); err != nil && !isUnsupported(err) {
		return err
	}
	return nil
}

func (f file) Prefetch(offset, length int64) error {
	if err := f.File.Prefetch(offset, length); err != nil && !isUnsupported(err) {
		return err
	}
	return nil
}

func (f file) SyncTo(length int64) (fullSync bool, err error) {
	fullSync, err = f.File.SyncTo(length)
	if err != nil && !fullSync && isUnsupported(err) {
		return true, f.SyncData()
	}
	return fullSync, err
}

// directory is an open directory.
type directory struct{ file }

func (d directory) Sync() error {
	if err := d.file.Sync(); err != nil && !isUnsupported(err) {
		return err
	}
	return nil
}

func (d directory) SyncData() error { return d.Sync() }

var _ vfs.FS = (*FS)(nil)
