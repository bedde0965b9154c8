package memfs

import (
	"os"
	"path"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// file is an open file or directory.
type file struct {
	name     string
	node     *node
	writable bool
	closed   atomic.Bool
	pos      int64 // of the next Read or Write
}

func open(name string, n *node, writable bool) *file {
	n.hold()
	return &file{name: name, node: n, writable: writable}
}

func (f *file) Close() error {
	if f.closed.Swap(true) {
		return pathError("close", f.name, os.ErrClosed)
	}
	f.node.release()
	return nil
}

func (f *file) check(op string, off int64) error {
	switch {
	case f.closed.Load():
		return pathError(op, f.name, os.ErrClosed)
	case f.node.entries != nil:
		return pathError(op, f.name, errIsDir)
	case off < 0:
		return pathError(op, f.name, os.ErrInvalid)
	}
	return nil
}

func (f *file) ReadAt(b []byte, off int64) (int, error) {
	if err := f.check("read", off); err != nil {
		return 0, err
	}
	return f.node.readAt(b, off)
}

func (f *file) WriteAt(b []byte, off int64) (int, error) {
	if err := f.check("write", off); err != nil {
		return 0, err
	}
	if !f.writable {
		return 0, pathError("write", f.name, os.ErrPermission)
	}
	f.node.writeAt(b, off)
	return len(b), nil
}

func (f *file) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.pos)
	if n == 0 {
		return 0, err
	}
	f.pos += int64(n)
	return n, nil
}

func (f *file) Write(b []byte) (int, error) {
	n, err := f.WriteAt(b, f.pos)
	f.pos += int64(n)
	return n, err
}

func (f *file) Stat() (vfs.FileInfo, error) {
	if f.node.entries != nil {
		return info{name: f.name, mode: os.ModeDir | 0o700}, nil
	}
	return info{name: f.name, mode: 0o600, size: f.node.length()}, nil
}

func (*file) Sync() error                  { return nil }
func (*file) SyncData() error              { return nil }
func (*file) SyncTo(int64) (bool, error)   { return false, nil }
func (*file) Preallocate(_, _ int64) error { return nil }
func (*file) Prefetch(_, _ int64) error    { return nil }
func (*file) Fd() uintptr                  { return vfs.InvalidFd }

// info describes a file. Files have no times.
type info struct {
	name string
	mode os.FileMode
	size int64
}

func (i info) Name() string         { return path.Base(i.name) }
func (i info) Size() int64          { return i.size }
func (i info) Mode() os.FileMode    { return i.mode }
func (i info) IsDir() bool          { return i.mode.IsDir() }
func (info) ModTime() time.Time     { return time.Time{} }
func (info) Sys() any               { return nil }
func (info) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }
