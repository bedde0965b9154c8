// Package faultfs is an in-memory filesystem for tests. Its disk can refuse writes, like a disk
// that breaks or a thin volume that is full.
//
// It behaves as ext4 and XFS do then. A sync that fails leaves the pages that it should have
// written clean: they can be read until the machine restarts, a later sync succeeds without writing
// them, and after the restart the file has what it had before. A page that is written again is
// synced again.
//
// An error is reported once to each open file: by the next sync of it, or, for any file of the
// filesystem, by the next SyncWhole of an open directory. A closed file forgets its
// errors, and its pages may be written at any time: here at once.
//
// See fsync(2), syncfs(2), the kernel's documentation of errseq_t, and Rebello et al., "Can
// Applications Recover from fsync Failures?", USENIX ATC 2020.
package faultfs

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is the filesystem.
type FS struct {
	vfs.FS // the same as mem
	mem    *vfs.MemFS
	fail   atomic.Pointer[func(name string) error]
	miss   atomic.Pointer[func(name string)]
	// Refused counts the calls of ReadCached for bytes that are not cached.
	Refused atomic.Int64

	mu    sync.Mutex
	files map[string]*pages

	errors errorCount // the errors of all files
}

// New makes an empty filesystem.
func New() *FS { return on(vfs.NewCrashableMem()) }

func on(mem *vfs.MemFS) *FS { return &FS{FS: mem, mem: mem, files: map[string]*pages{}} }

// FailSyncs makes the sync of a file fail if fail returns an error for its name; the disk then
// refuses the file's pages. With nil, no sync fails.
func (fs *FS) FailSyncs(fail func(name string) error) {
	if fail == nil {
		fs.fail.Store(nil)
		return
	}
	fs.fail.Store(&fail)
}

// Restart returns the filesystem as a power failure at this moment would leave it. The old
// filesystem can still be used, but its later writes do not reach the new one.
func (fs *FS) Restart(cfg vfs.CrashCloneCfg) *FS { return on(fs.mem.CrashClone(cfg)) }

// Kill returns the filesystem as the end of the process at this moment would leave it: all data can
// be read, but unsynced data is still not durable. The old filesystem can still be used, without
// effect on the new one. Directory entries count as synced.
func (fs *FS) Kill() (*FS, error) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	locked := map[*pages]bool{} // a file may have several names
	for _, p := range fs.files {
		if !locked[p] {
			locked[p] = true
			p.mu.Lock()
			defer p.mu.Unlock()
		}
	}
	next := on(fs.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))}))
	for name, p := range fs.files {
		if len(p.dirty)+len(p.lost) == 0 {
			continue
		}
		f, err := next.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			return nil, err
		}
		copied := f.(*file)
		maps.Copy(copied.pages.lost, p.dirty)
		maps.Copy(copied.pages.lost, p.lost)
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return nil, err
		}
		copied.pages.dirty, copied.pages.lost = maps.Clone(p.dirty), maps.Clone(p.lost)
	}
	return next, nil
}

func (fs *FS) Unwrap() vfs.FS { return fs.FS }

// pagesOf returns the page state of the named file. If isNew is true, it starts an empty state.
func (fs *FS) pagesOf(name string, isNew bool) *pages {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	p := fs.files[name]
	if p == nil || isNew {
		p = &pages{dirty: map[int64][]byte{}, lost: map[int64][]byte{}}
		fs.files[name] = p
	}
	return p
}

func (fs *FS) wrap(name string, isNew bool, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	opened := &file{File: f, fs: fs, name: name, pages: fs.pagesOf(name, isNew)}
	opened.pages.mu.Lock()
	defer opened.pages.mu.Unlock()
	opened.pages.open++
	opened.told = opened.pages.errors.sample()
	return opened, nil
}

func (fs *FS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.mem.Create(name, category)
	return fs.wrap(name, true, f, err)
}

func (fs *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.mem.Open(name, opts...)
	f, err = fs.wrap(name, false, f, err)
	if err != nil {
		return nil, err
	}
	return readOnlyFile{f.(*file)}, nil
}

func (fs *FS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.mem.OpenReadWrite(name, category, opts...)
	return fs.wrap(name, false, f, err)
}

func (fs *FS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Rename(from, to); err != nil {
		return nil, err
	}
	return fs.OpenReadWrite(to, category)
}

func (fs *FS) Rename(from, to string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if err := fs.checkRenameLocked(from, to); err != nil {
		return err
	}
	err := fs.mem.Rename(from, to)
	p := fs.files[from]
	if err == nil && from != to {
		delete(fs.files, from)
		delete(fs.files, to)
		if p != nil {
			fs.files[to] = p
		}
	}
	return err
}

func (fs *FS) Link(from, to string) error {
	p := fs.pagesOf(from, false)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	err := fs.mem.Link(from, to)
	if err == nil {
		fs.files[to] = p
	}
	return err
}

func (fs *FS) Remove(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	err := fs.mem.Remove(name)
	if err == nil {
		delete(fs.files, name)
	}
	return err
}

func (fs *FS) RemoveAll(dir string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for name := range fs.files {
		if name == dir || strings.HasPrefix(name, dir+"/") {
			delete(fs.files, name)
		}
	}
	return fs.mem.RemoveAll(dir)
}

const pageSize = 4096

// pages tracks the pages of a file whose readable content is not on the disk. The maps hold the
// content that the disk has for these pages.
type pages struct {
	mu    sync.RWMutex
	dirty map[int64][]byte // written since the last sync
	lost  map[int64][]byte // refused by the disk, and marked clean

	cached sync.Map // the numbers of the pages that were read

	open   int
	errors errorCount
}

// file is an open file.
type file struct {
	vfs.File
	fs    *FS
	name  string
	pages *pages
	at    int64
	next  int64 // where File.Write continues
	told  int   // how many of pages.errors this file has reported
}

func (f *file) ReadAt(b []byte, off int64) (int, error) {
	f.fetch(off, len(b))
	f.pages.mu.RLock()
	defer f.pages.mu.RUnlock()
	return f.File.ReadAt(b, off)
}

func (f *file) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.at)
	f.at += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

func (f *file) Write(b []byte) (int, error) {
	n, err := f.WriteAt(b, f.at)
	f.at += int64(n)
	return n, err
}

func (f *file) WriteAt(b []byte, off int64) (int, error) {
	f.pages.mu.Lock()
	defer f.pages.mu.Unlock()
	for page := off / pageSize; page*pageSize < off+int64(len(b)); page++ {
		if _, ok := f.pages.dirty[page]; ok {
			continue
		}
		stored, ok := f.pages.lost[page]
		if !ok {
			var err error
			if stored, err = f.read(page); err != nil {
				return 0, err
			}
		}
		delete(f.pages.lost, page)
		f.pages.dirty[page] = stored
	}
	if off != f.next {
		return f.File.WriteAt(b, off)
	}
	// WriteAt extends a file byte by byte. Write is faster, but may change the buffer that it gets.
	n, err := f.File.Write(bytes.Clone(b))
	f.next += int64(n)
	return n, err
}

func (f *file) read(page int64) ([]byte, error) {
	b := make([]byte, pageSize)
	n, err := f.File.ReadAt(b, page*pageSize)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], err
}

func (f *file) Close() error {
	f.pages.mu.Lock()
	defer f.pages.mu.Unlock()
	f.pages.open--
	if f.pages.open == 0 {
		f.writeBack()
		f.pages.errors.forget()
	}
	return f.File.Close()
}

// writeBack marks the dirty pages as lost if the file's syncs are set to fail. The caller holds
// pages.mu.
func (f *file) writeBack() {
	fail := f.fs.fail.Load()
	if fail == nil || len(f.pages.dirty) == 0 {
		return
	}
	err := (*fail)(f.name)
	if err == nil {
		return
	}
	maps.Copy(f.pages.lost, f.pages.dirty)
	clear(f.pages.dirty)
	f.pages.errors.add(err)
	f.fs.errors.add(err)
}

func (f *file) Sync() error {
	f.pages.mu.Lock()
	defer f.pages.mu.Unlock()
	f.writeBack()
	if err := f.pages.errors.tell(&f.told); err != nil {
		return &os.PathError{Op: "sync", Path: f.name, Err: err}
	}
	return f.store()
}

// store makes all pages durable that the disk has not refused. The caller holds pages.mu.
func (f *file) store() error {
	clear(f.pages.dirty)
	if len(f.pages.lost) == 0 {
		return f.File.Sync()
	}
	// The underlying filesystem syncs a file as a whole. So the lost pages get their old content
	// back for the duration of the sync.
	cached := make(map[int64][]byte, len(f.pages.lost))
	for page, stored := range f.pages.lost {
		b, err := f.read(page)
		if err != nil {
			return err
		}
		cached[page] = b
		old := make([]byte, len(b)) // a file that has grown has zeros there
		copy(old, stored)
		if _, err := f.File.WriteAt(old, page*pageSize); err != nil {
			return err
		}
	}
	err := f.File.Sync()
	for page, b := range cached {
		_, werr := f.File.WriteAt(b, page*pageSize)
		err = errors.Join(err, werr)
	}
	return err
}

func (f *file) SyncData() error { return f.Sync() }

var _ vfs.FS = (*FS)(nil)
