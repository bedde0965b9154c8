package overlayfs

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// file is an open node. It opens the original or the copy when it first needs either. Another file
// of the same node may make the copy at any time.
type file struct {
	fs             *FS
	node           *node
	original, copy vfs.File
	offset         int64 // of Read and Write
}

// content returns the underlying file. The original is only ever opened for reading.
func (f *file) content(toWrite bool) (_ vfs.File, err error) {
	fs, n := f.fs, f.node
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if toWrite && !n.isCopy {
		path := fs.scratchPathLocked()
		if err := copyFile(fs.below, n.path, path); err != nil {
			return nil, err
		}
		n.path, n.isCopy = path, true
	}
	if n.isCopy {
		if f.copy == nil {
			f.copy, err = fs.below.OpenReadWrite(n.path, vfs.WriteCategoryUnspecified)
		}
		return f.copy, err
	}
	if f.original == nil {
		f.original, err = fs.below.Open(n.path)
	}
	return f.original, err
}

// copyFile is like vfs.Copy, but does not sync.
func copyFile(fs vfs.FS, from, to string) error {
	in, err := fs.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := fs.Create(to, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	below, err := f.content(false)
	if err != nil {
		return 0, err
	}
	return below.ReadAt(p, offset)
}

func (f *file) WriteAt(p []byte, offset int64) (int, error) {
	below, err := f.content(true)
	if err != nil {
		return 0, err
	}
	return below.WriteAt(p, offset)
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.offset)
	f.offset += int64(n)
	if n > 0 && err == io.EOF {
		return n, nil
	}
	return n, err
}

func (f *file) Write(p []byte) (int, error) {
	n, err := f.WriteAt(p, f.offset)
	f.offset += int64(n)
	return n, err
}

func (f *file) Stat() (vfs.FileInfo, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.fs.below.Stat(f.node.path)
}

func (f *file) Close() (err error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	for _, below := range []vfs.File{f.original, f.copy} {
		if below != nil {
			err = errors.Join(err, below.Close())
		}
	}
	return err
}

func (*file) Preallocate(_, _ int64) error { return nil }
func (*file) Prefetch(_, _ int64) error    { return nil }
func (*file) Sync() error                  { return nil }
func (*file) SyncData() error              { return nil }
func (*file) SyncTo(int64) (bool, error)   { return true, nil }
func (*file) Fd() uintptr                  { return vfs.InvalidFd }
