package hostfs

import (
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Layer is a filesystem that passes every operation to an underlying filesystem. Embed it in a
// filesystem that changes some of the operations.
type Layer struct {
	vfs.FS
	// Do, if set, runs each operation that opens, changes or lists files. It may repeat an
	// operation that fails.
	Do func(name string, op func() error) error
	// Opened returns the wrapper for an open file or directory. The wrapper's type should embed
	// File.
	Opened func(name string, below vfs.File) vfs.File
}

// File passes all methods to the underlying file, including SyncWhole and ReadCached, which
// vfs.File does not have.
type File struct{ vfs.File }

func (f File) SyncWhole() error { return SyncWhole(f.File) }

func (f File) ReadCached(b []byte, off int64) error { return ReadCached(f.File, b, off) }

func (l *Layer) do(name string, op func() error) error {
	if l.Do == nil {
		return op()
	}
	return l.Do(name, op)
}

func (l *Layer) open(name string, open func() (vfs.File, error)) (f vfs.File, err error) {
	err = l.do(name, func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return l.Opened(name, f), nil
}

func (l *Layer) Unwrap() vfs.FS { return l.FS }

func (l *Layer) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return l.open(name, func() (vfs.File, error) { return l.FS.Create(name, category) })
}

func (l *Layer) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return l.open(name, func() (vfs.File, error) { return l.FS.Open(name, opts...) })
}

func (l *Layer) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return l.open(name, func() (vfs.File, error) { return l.FS.OpenReadWrite(name, category, opts...) })
}

func (l *Layer) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := l.Rename(from, to); err != nil {
		return nil, err
	}
	return l.OpenReadWrite(to, category)
}

func (l *Layer) OpenDir(name string) (vfs.File, error) {
	return l.open(name, func() (vfs.File, error) { return l.FS.OpenDir(name) })
}

func (l *Layer) List(dir string) (names []string, err error) {
	err = l.do(dir, func() (err error) {
		names, err = l.FS.List(dir)
		return err
	})
	return names, err
}

func (l *Layer) Lock(name string) (lock io.Closer, err error) {
	err = l.do(name, func() (err error) {
		lock, err = l.FS.Lock(name)
		return err
	})
	return lock, err
}

func (l *Layer) Link(from, to string) error {
	return l.do(to, func() error { return l.FS.Link(from, to) })
}

func (l *Layer) Rename(from, to string) error {
	return l.do(to, func() error { return l.FS.Rename(from, to) })
}

func (l *Layer) Remove(name string) error {
	return l.do(name, func() error { return l.FS.Remove(name) })
}

func (l *Layer) RemoveAll(name string) error {
	return l.do(name, func() error { return l.FS.RemoveAll(name) })
}

func (l *Layer) MkdirAll(dir string, perm os.FileMode) error {
	return l.do(dir, func() error { return l.FS.MkdirAll(dir, perm) })
}
