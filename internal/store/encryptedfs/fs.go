package encryptedfs

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// FS is a store's file system whose files are encrypted on the underlying file system. See the
// package comment.
type FS struct {
	vfs.FS // the underlying file system
	dir    string
	ring   *Ring
	log    base.Logger

	// mu is held while names change.
	mu         sync.Mutex
	references map[*reference]struct{}
	swapping   sync.RWMutex // see swap.go
	// A temporary file's name consists of life, which is random for each process, and a number.
	// temporary is the last number that was used.
	life      string
	temporary atomic.Uint64
}

// reference tracks the name of a file that is going to be replaced, across renames.
type reference struct {
	name string // empty once the file is removed
	// copying means that the reference belongs to Rewrite, and not to an open file.
	copying bool
}

// temporaryDir is the directory in which replacement files are created.
const temporaryDir = "rewriting"

// New returns the filesystem of the store in dir.
func New(below vfs.FS, dir string, ring *Ring, log base.Logger) *FS {
	return &FS{FS: below, dir: dir, ring: ring, log: log, references: map[*reference]struct{}{}, life: hex.EncodeToString(random(8))}
}

func (fs *FS) Unwrap() vfs.FS { return fs.FS }

// covers reports whether a file is one of those that are encrypted.
func (fs *FS) covers(name string) bool { return fs.PathDir(name) != fs.dir }

func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.mu.Lock()
	fs.renamed(name, "")
	below, err := fs.FS.Create(name, category)
	fs.mu.Unlock()
	if err != nil || fs.ring.want == (form{}) || !fs.covers(name) {
		return below, err
	}
	return fs.begin(name, below)
}

// begin returns an empty file in the configured form.
func (fs *FS) begin(name string, below vfs.File) (f *file, err error) {
	f = &file{fs: fs, path: name, below: below, form: fs.ring.want}
	if f.form != (form{}) {
		f.aead, f.headerDue, err = fs.ring.newHeader(f.form)
	}
	if err != nil {
		return nil, errors.Join(err, below.Close())
	}
	return f, nil
}

func (fs *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	fs.swapping.RLock()
	below, err := fs.FS.Open(name, opts...)
	fs.swapping.RUnlock()
	if err != nil || !fs.covers(name) {
		return below, err
	}
	f, err := fs.load(name, below)
	if err != nil {
		return nil, errors.Join(err, below.Close())
	}
	if f.form == (form{}) && !f.lost {
		return below, nil
	}
	return f, nil
}

func (fs *FS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	fs.swapping.RLock()
	below, err := fs.FS.OpenReadWrite(name, category, opts...)
	fs.swapping.RUnlock()
	if err != nil || !fs.covers(name) {
		return below, err
	}
	f, err := fs.load(name, below)
	switch {
	case err != nil:
		return nil, errors.Join(err, below.Close())
	case f.size == 0 && !f.lost:
		return fs.begin(name, below)
	case f.form != fs.ring.want || f.lost:
		f.name = fs.refer(name, false)
	case f.form == (form{}):
		return below, nil
	}
	return f, nil
}

// load determines a file's form and size.
func (fs *FS) load(name string, below vfs.File) (*file, error) {
	f := &file{fs: fs, path: name, below: below}
	info, err := below.Stat()
	if err != nil {
		return nil, err
	}
	f.size = info.Size()
	if f.size == 0 || info.IsDir() {
		return f, nil
	}
	head := make([]byte, dataStart)
	n, err := below.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	f.aead, f.form, f.lost, err = fs.ring.parseHeader(head[:n])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if f.lost {
		fs.log.Errorf("%s is lost: the header of the encrypted file is damaged", name)
	}
	if f.aead == nil && !f.lost {
		return f, nil
	}
	blocks := max(f.size-dataStart, 0) / blockSize
	f.size = blocks * blockData
	if blocks == 0 || f.lost {
		return f, nil
	}
	last := make([]byte, blockSize)
	if _, err := below.ReadAt(last, place(f.size-1)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	_, length, _ := s.open(f.aead, last, blocks-1)
	f.size += int64(length) - blockData
	return f, nil
}

func (fs *FS) reportDamage(f *file, block int64) {
	if !f.damaged.Swap(true) {
		fs.log.Errorf("%s is damaged: %d bytes at %d cannot be decrypted and read as zeros", f.path, blockData, block*blockData)
	}
}

func (fs *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Rename(from, to); err != nil {
		return nil, err
	}
	return fs.OpenReadWrite(to, category)
}

func (fs *FS) Stat(name string) (vfs.FileInfo, error) {
	fs.swapping.RLock()
	defer fs.swapping.RUnlock()
	info, err := fs.FS.Stat(name)
	// Do not open an empty file: it may be a lock, which closing would release.
	if err != nil || info.IsDir() || info.Size() == 0 || !fs.covers(name) {
		return info, err
	}
	below, err := fs.FS.Open(name)
	if err != nil {
		return nil, err
	}
	defer below.Close()
	f, err := fs.load(name, below)
	if err != nil {
		return nil, err
	}
	return fileInfo{info, f.size}, nil
}

func (fs *FS) Rename(from, to string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	err := fs.FS.Rename(from, to)
	if err == nil && from != to {
		fs.renamed(to, "")
		fs.renamed(from, to)
	}
	return err
}

func (fs *FS) Remove(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.renamed(name, "")
	return fs.FS.Remove(name)
}

func (fs *FS) RemoveAll(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for r := range fs.references {
		if r.name != "" && fs.isIn(r.name, name) {
			r.name = ""
		}
	}
	return fs.FS.RemoveAll(name)
}

// isIn reports whether name is dir, or below it.
func (fs *FS) isIn(name, dir string) bool {
	for name != dir {
		parent := fs.PathDir(name)
		if parent == name {
			return false
		}
		name = parent
	}
	return true
}

// renamed updates the references after a rename. The caller holds mu.
func (fs *FS) renamed(from, to string) {
	for r := range fs.references {
		if r.name == from {
			r.name = to
		}
	}
}

func (fs *FS) refer(name string, copying bool) *reference {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	r := &reference{name, copying}
	fs.references[r] = struct{}{}
	return r
}

func (fs *FS) drop(r *reference) {
	if r == nil {
		return
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	delete(fs.references, r)
}

var _ vfs.FS = (*FS)(nil)
