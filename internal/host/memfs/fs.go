// Package memfs is the file system of memory streams. Its files consist of pages, so they grow
// without being copied, and the pages of a deleted file serve the next one. Pebble's file system in
// memory keeps a file in one slice, which costs five times the file's size until it is complete.
package memfs

import (
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is a file system in memory. Paths have slashes on all systems, and relative ones begin at the
// root. It is safe for concurrent use.
type FS struct {
	mu   sync.Mutex // guards the entries of all directories; locked before content.mu
	root *node
}

// node is a file or a directory.
type node struct {
	entries map[string]*node // nil for a file
	locked  bool             // guarded by FS.mu
	content
}

// New returns an empty file system.
func New() *FS { return &FS{root: &node{entries: map[string]*node{}}} }

var (
	errIsDir  = errors.New("is a directory")
	errNotDir = errors.New("not a directory")
	errLocked = errors.New("the file is locked")
)

func pathError(op, name string, err error) error { return &os.PathError{Op: op, Path: name, Err: err} }

func elements(name string) []string {
	return strings.FieldsFunc(path.Clean("/"+name), func(r rune) bool { return r == '/' })
}

// findLocked returns the node with a name, or nil.
func (fs *FS) findLocked(name string) *node {
	n := fs.root
	for _, element := range elements(name) {
		if n = n.entries[element]; n == nil {
			break
		}
	}
	return n
}

// parentLocked returns the entries of a name's directory, or nil, and the name's last element.
func (fs *FS) parentLocked(name string) (entries map[string]*node, last string) {
	dir, last := path.Split(path.Clean("/" + name))
	if n := fs.findLocked(dir); n != nil && last != "" {
		return n.entries, last
	}
	return nil, last
}

// linkLocked gives n a name, which a file may have had.
func (fs *FS) linkLocked(op, name string, n *node) error {
	entries, last := fs.parentLocked(name)
	old := entries[last]
	switch {
	case entries == nil:
		return pathError(op, name, os.ErrNotExist)
	case old != nil && old.entries != nil:
		return pathError(op, name, errIsDir)
	}
	n.hold()
	entries[last] = n
	if old != nil {
		old.release()
	}
	return nil
}

// unlinkLocked removes a name of n.
func (fs *FS) unlinkLocked(name string, n *node) {
	entries, last := fs.parentLocked(name)
	delete(entries, last)
	n.release()
}

func (fs *FS) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := new(node)
	if err := fs.linkLocked("create", name, n); err != nil {
		return nil, err
	}
	return open(name, n, true), nil
}

func (fs *FS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := fs.findLocked(name)
	if n == nil {
		return nil, pathError("open", name, os.ErrNotExist)
	}
	return open(name, n, false), nil
}

func (fs *FS) OpenDir(name string) (vfs.File, error) { return fs.Open(name) }

func (fs *FS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.findOrCreateLocked(name)
	if err != nil {
		return nil, err
	}
	return open(name, n, true), nil
}

func (fs *FS) findOrCreateLocked(name string) (*node, error) {
	if n := fs.findLocked(name); n != nil && n.entries == nil {
		return n, nil
	}
	n := new(node)
	return n, fs.linkLocked("open", name, n)
}

func (fs *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Rename(from, to); err != nil {
		return nil, err
	}
	return fs.OpenReadWrite(to, category)
}

func (fs *FS) Link(from, to string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := fs.findLocked(from)
	switch {
	case n == nil:
		return pathError("link", from, os.ErrNotExist)
	case n.entries != nil:
		return pathError("link", from, errIsDir)
	case fs.findLocked(to) != nil:
		return pathError("link", to, os.ErrExist)
	}
	return fs.linkLocked("link", to, n)
}

func (fs *FS) Rename(from, to string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := fs.findLocked(from)
	if n == nil {
		return pathError("rename", from, os.ErrNotExist)
	}
	if n == fs.findLocked(to) {
		return nil
	}
	err := fs.linkLocked("rename", to, n)
	if err == nil {
		fs.unlinkLocked(from, n)
	}
	return err
}

func (fs *FS) Remove(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := fs.findLocked(name)
	switch {
	case n == nil:
		return pathError("remove", name, os.ErrNotExist)
	case len(n.entries) > 0:
		return pathError("remove", name, os.ErrExist)
	}
	fs.unlinkLocked(name, n)
	return nil
}

// RemoveAll leaves the files of a directory to the garbage collector.
func (fs *FS) RemoveAll(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if n := fs.findLocked(name); n != nil {
		fs.unlinkLocked(name, n)
	}
	return nil
}

func (fs *FS) MkdirAll(dir string, _ os.FileMode) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := fs.root
	for _, element := range elements(dir) {
		if n.entries[element] == nil {
			n.entries[element] = &node{entries: map[string]*node{}}
		}
		if n = n.entries[element]; n.entries == nil {
			return pathError("mkdir", dir, errNotDir)
		}
	}
	return nil
}

func (fs *FS) Lock(name string) (io.Closer, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n, err := fs.findOrCreateLocked(name)
	if err != nil {
		return nil, err
	}
	if n.locked {
		return nil, pathError("lock", name, errLocked)
	}
	n.locked = true
	return lock{fs, n}, nil
}

type lock struct {
	fs   *FS
	node *node
}

func (l lock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	l.node.locked = false
	return nil
}

func (fs *FS) List(dir string) ([]string, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := fs.findLocked(dir)
	switch {
	case n == nil:
		return nil, pathError("list", dir, os.ErrNotExist)
	case n.entries == nil:
		return nil, pathError("list", dir, errNotDir)
	}
	return slices.Sorted(maps.Keys(n.entries)), nil
}

func (fs *FS) Stat(name string) (vfs.FileInfo, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

func (*FS) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, vfs.ErrUnsupported }

func (*FS) PathBase(name string) string    { return path.Base(name) }
func (*FS) PathJoin(elem ...string) string { return path.Join(elem...) }
func (*FS) PathDir(name string) string     { return path.Dir(name) }
func (*FS) Unwrap() vfs.FS                 { return nil }
