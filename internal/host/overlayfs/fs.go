// Package overlayfs lets a program change a directory without touching it. The changes of names
// stay in memory, and a file is copied to a scratch directory when it is first written. Nothing is
// durable, so syncs do nothing.
package overlayfs

import (
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is a writable view of a directory. Paths outside of that directory do not exist. It does not
// embed the underlying file system, so that no method can reach that by accident.
type FS struct {
	below        vfs.FS
	dir, scratch string

	mu    sync.Mutex // guards all nodes and files
	root  *node
	files int // how many files were created in scratch
}

// node is a file or a directory.
type node struct {
	path   string           // where the content is on the underlying file system
	isCopy bool             // the file is in the scratch directory, and may be written
	names  map[string]*node // a directory's entries; nil until they are listed
}

// New returns a view of dir. scratch is an empty directory elsewhere, which the caller deletes
// afterwards. Both paths must be clean.
func New(below vfs.FS, dir, scratch string) *FS {
	return &FS{below: below, dir: dir, scratch: scratch, root: &node{path: dir}}
}

func notExist(name string) error { return &os.PathError{Op: "open", Path: name, Err: os.ErrNotExist} }

func (fs *FS) findLocked(name string) (*node, error) {
	if name == fs.dir {
		return fs.root, nil
	}
	if fs.PathDir(name) == name {
		return nil, notExist(name)
	}
	names, err := fs.entriesLocked(fs.PathDir(name))
	if err != nil {
		return nil, err
	}
	if n := names[fs.PathBase(name)]; n != nil {
		return n, nil
	}
	return nil, notExist(name)
}

// entriesLocked returns the entries of a directory, which the caller may change.
func (fs *FS) entriesLocked(dir string) (map[string]*node, error) {
	n, err := fs.findLocked(dir)
	if err != nil {
		return nil, err
	}
	if n.names != nil {
		return n.names, nil
	}
	list, err := fs.below.List(n.path)
	if err != nil {
		return nil, err
	}
	names := map[string]*node{}
	for _, name := range list {
		names[name] = &node{path: fs.PathJoin(n.path, name)}
	}
	n.names = names
	return names, nil
}

// putLocked gives a node a name, which another node may have had.
func (fs *FS) putLocked(name string, n *node) error {
	names, err := fs.entriesLocked(fs.PathDir(name))
	if err == nil {
		names[fs.PathBase(name)] = n
	}
	return err
}

func (fs *FS) scratchPathLocked() string {
	fs.files++
	return fs.PathJoin(fs.scratch, strconv.Itoa(fs.files))
}

func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := &node{path: fs.scratchPathLocked(), isCopy: true}
	empty, err := fs.below.Create(n.path, category)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(empty.Close(), fs.putLocked(name, n)); err != nil {
		return nil, err
	}
	return &file{fs: fs, node: n}, nil
}

func (fs *FS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.findLocked(name)
	if err != nil {
		return nil, err
	}
	return &file{fs: fs, node: n}, nil
}

func (fs *FS) OpenDir(name string) (vfs.File, error) { return fs.Open(name) }

func (fs *FS) OpenReadWrite(name string, category vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return fs.Create(name, category)
	}
	return f, err
}

func (fs *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Rename(from, to); err != nil {
		return nil, err
	}
	return fs.Open(to)
}

func (fs *FS) Link(from, to string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.findLocked(from)
	if err != nil {
		return err
	}
	return fs.putLocked(to, n)
}

func (fs *FS) Rename(from, to string) error {
	if err := fs.Link(from, to); err != nil || from == to {
		return err
	}
	return fs.RemoveAll(from)
}

func (fs *FS) Remove(name string) error {
	info, err := fs.Stat(name)
	if err != nil {
		return err
	}
	if info.IsDir() {
		if names, err := fs.List(name); err != nil || len(names) > 0 {
			return errors.Join(err, &os.PathError{Op: "remove", Path: name, Err: os.ErrExist})
		}
	}
	return fs.RemoveAll(name)
}

// RemoveAll only removes the name. A copy stays in the scratch directory, as it may still be open.
func (fs *FS) RemoveAll(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	names, err := fs.entriesLocked(fs.PathDir(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	delete(names, fs.PathBase(name))
	return err
}

func (fs *FS) MkdirAll(dir string, _ os.FileMode) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.makeDirLocked(dir)
}

func (fs *FS) makeDirLocked(dir string) error {
	if _, err := fs.findLocked(dir); !errors.Is(err, os.ErrNotExist) || fs.PathDir(dir) == dir {
		return err
	}
	if err := fs.makeDirLocked(fs.PathDir(dir)); err != nil {
		return err
	}
	return fs.putLocked(dir, &node{path: fs.scratch, names: map[string]*node{}})
}

// Lock excludes other processes that lock the original file, if that exists.
func (fs *FS) Lock(name string) (io.Closer, error) {
	if _, err := fs.below.Stat(name); errors.Is(err, os.ErrNotExist) {
		return io.NopCloser(nil), nil
	}
	return lockUnchanged(fs.below, name)
}

func (fs *FS) List(dir string) ([]string, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	names, err := fs.entriesLocked(dir)
	return slices.Sorted(maps.Keys(names)), err
}

// Stat describes the content of a file. The name in the result may be that of its copy.
func (fs *FS) Stat(name string) (vfs.FileInfo, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

func (fs *FS) GetDiskUsage(string) (vfs.DiskUsage, error) { return fs.below.GetDiskUsage(fs.scratch) }

func (fs *FS) PathBase(path string) string    { return fs.below.PathBase(path) }
func (fs *FS) PathJoin(elem ...string) string { return fs.below.PathJoin(elem...) }
func (fs *FS) PathDir(path string) string     { return fs.below.PathDir(path) }
func (fs *FS) Unwrap() vfs.FS                 { return nil }
