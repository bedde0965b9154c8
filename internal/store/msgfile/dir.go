package msgfile

import (
	"container/list"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/limits"
)

// Key names a file of a store.
type Key struct {
	Store uint32
	ID    uint64
}

// Options configures a Dir.
type Options struct {
	MaxOpen int // maximum number of idle open files
	// ManyDirty is the number of dirty files from which the whole file system is synced. That may
	// also write other programs' data, so fewer files are synced one by one.
	ManyDirty int
	Payloads  *Payloads // the payloads that linked files refer to
	plain     bool      // treat all files as plain, whatever they begin with
}

// Dir manages the files of stores, with one directory per store. It opens files on demand, keeps a
// limited number of them open, and tracks which have unsynced bytes. It is safe for concurrent use.
type Dir struct {
	fs   vfs.FS
	path string
	opts Options
	// dirName returns the name of a store's directory below path.
	dirName func(store uint32) string
	// root is the open directory path. It stays open because a sync of the whole file system
	// reports only the errors since the descriptor was opened.
	root vfs.File

	// reserved is the lowest file descriptor number that should be left for other uses, or 0 if
	// there is no such limit.
	reserved int

	mu   sync.Mutex
	open map[Key]*File
	// scarce means that the last opened file got a reserved descriptor.
	scarce bool
	lru    list.List // of *File with refs == 0, least recently used first

	// dirty and dirtyDirs are the files and directories that the next sync has to cover. A writer
	// adds its file after the write, because a sync may run in between, and before it commits the
	// batch that depends on the bytes. Dirty files stay open, as if they had one more user, because
	// the system reports a failed write only on descriptors that were open at the time.
	dirty     map[Key]*File
	dirtyDirs map[string]struct{}
	// gone holds the stores whose files were removed. Writes that were in progress at that time are
	// not synced.
	gone map[uint32]struct{}
	// syncMu is held for a whole sync, because a second caller must not return while the first is
	// still syncing the files that it took.
	syncMu sync.Mutex
	// lost is the first error from a sync. It is kept because the system reports it only once.
	// Guarded by syncMu.
	lost error

	// erasing is held while a record is overwritten, so that readers see either the whole old or
	// the whole new record.
	erasing sync.RWMutex

	frames frameCache
}

// File is an open file with a count of its users, each of which calls Release.
type File struct {
	f     vfs.File
	dir   *Dir
	key   Key
	refs  int
	elem  *list.Element
	stale bool // the file was removed; the last user closes it
	// pos is the offset at which a sequential Write would land, or -1 if it is unknown. Only the
	// appending goroutine uses it. Payloads are never written that way, because Write may change
	// its buffer (see vfs.File).
	pos int64
	// where is the file's layout. It is nil until the layout is first needed.
	where atomic.Pointer[layout]
}

// Open returns a Dir for an existing directory.
func Open(fs vfs.FS, path string, o Options) (*Dir, error) {
	root, err := fs.OpenDir(path)
	if err != nil {
		return nil, fmt.Errorf("open segment directory: %w", err)
	}
	d := &Dir{
		fs: fs, path: path, opts: o, root: root, reserved: limits.ReservedFiles(),
		dirName: func(store uint32) string { return strconv.FormatUint(uint64(store), 10) },
		open:    map[Key]*File{}, dirty: map[Key]*File{}, dirtyDirs: map[string]struct{}{}, gone: map[uint32]struct{}{},
	}
	d.MarkDir(fs.PathDir(path))
	d.MarkDir(path) // an earlier process may have died before it synced the directory
	return d, nil
}

// StorePath returns the directory with the files of a store.
func (d *Dir) StorePath(store uint32) string { return d.fs.PathJoin(d.path, d.dirName(store)) }

const segmentSuffix = ".seg"

// Path returns the path of a file.
func (d *Dir) Path(key Key) string {
	return d.fs.PathJoin(d.StorePath(key.Store), fmt.Sprintf("%08d"+segmentSuffix, key.ID))
}

// Create creates an empty segment file, replacing any file that a crash left behind. If to is not
// nil, the file is linked to that replica's payloads.
func (d *Dir) Create(key Key, to *Replica) (*File, error) {
	f, err := d.create(key)
	if err != nil {
		return nil, err
	}
	head := append([]byte(plainMagic), make([]byte, HeadSize-len(plainMagic))...)
	if to != nil {
		head = f.link(to)
	}
	if err := f.write(head, 0); err != nil {
		f.Release()
		return nil, err
	}
	return f, nil
}

func (d *Dir) create(key Key) (*File, error) {
	if err := d.createStoreDir(d.StorePath(key.Store)); err != nil {
		return nil, fmt.Errorf("create segment directory: %w", err)
	}
	f, err := d.fs.Create(d.Path(key), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("create segment: %w", err)
	}
	d.markStoreDir(key.Store)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.addNewLocked(key, f), nil
}

// addNewLocked registers a newly opened file that has one user.
func (d *Dir) addNewLocked(key Key, f vfs.File) *File {
	base.Assert(d.open[key] == nil, "segment %v created while open", key)
	h := &File{f: f, dir: d, key: key, refs: 1}
	h.where.Store(plain)
	if d.opts.plain {
		h.pos = -1
	}
	d.addLocked(h)
	return h
}

// reuse renames the unused file old to key and opens it to be overwritten. It returns nil if the
// file is still being read or is longer than most bytes.
func (d *Dir) reuse(old, key Key, most int64) (*File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.open[old]; f != nil {
		if f.refs > 0 {
			return nil, nil
		}
		d.dropLocked(f)
	}
	info, err := d.fs.Stat(d.Path(old))
	if oserror.IsNotExist(err) || err == nil && info.Size() > most {
		return nil, nil
	}
	if err == nil {
		err = d.fs.Rename(d.Path(old), d.Path(key))
	}
	if err != nil {
		return nil, fmt.Errorf("rename segment: %w", err)
	}
	f, err := d.fs.OpenReadWrite(d.Path(key), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open segment: %w", err), d.fs.Remove(d.Path(key)))
	}
	d.markStoreDirLocked(key.Store)
	return d.addNewLocked(key, f), nil
}

// reserve makes sure that the disk has room for n bytes at an offset, so that a full disk is not
// first noticed by a sync. It allocates only beyond the end of the file, because an unnecessary
// allocation would make the next sync wait for the file system's journal. It returns the length
// that the file has with those bytes.
func (f *File) reserve(off, n int64) (size int64, err error) {
	info, err := f.f.Stat()
	if err != nil {
		return 0, err
	}
	if info.Size() >= off+n {
		return info.Size(), nil
	}
	return off + n, f.f.Preallocate(off, n)
}

// Complete frees the room that the file system has set aside for a file that will not grow any
// more. XFS allocates up to a file's size again beyond its end, and counts that as used for five
// minutes, or until a descriptor for writing is closed. The file's own descriptor must stay open
// for the next sync, so Complete closes another one. A failure costs only that room, and the sync
// reports any write that has failed.
func (f *File) Complete() {
	if other, err := f.openAgain(); err == nil {
		_ = other.Close()
	}
}

// openAgain returns another descriptor of the file. It holds the lock, because OpenReadWrite would
// create a file that has just been removed.
func (f *File) openAgain() (vfs.File, error) {
	f.dir.mu.Lock()
	defer f.dir.mu.Unlock()
	if f.stale {
		return nil, oserror.ErrNotExist
	}
	return f.dir.fs.OpenReadWrite(f.dir.Path(f.key), vfs.WriteCategoryUnspecified)
}

func (d *Dir) createStoreDir(dir string) error {
	_, err := d.fs.Stat(dir)
	if !oserror.IsNotExist(err) {
		return err
	}
	if err := d.fs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	d.MarkDir(d.path)
	return nil
}

// Open opens a file, or returns it with one more user if it is already open.
func (d *Dir) Open(key Key) (*File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.open[key] == nil {
		// The lookup may wait for the disk, and every write needs the lock. It is repeated below,
		// from the system's cache.
		d.mu.Unlock()
		_, _ = d.fs.Stat(d.Path(key))
		d.mu.Lock()
	}
	h := d.open[key]
	if h == nil {
		// OpenReadWrite would create a file that is not there.
		if _, err := d.fs.Stat(d.Path(key)); oserror.IsNotExist(err) {
			return nil, base.Corruptf("segment %d of store %d is missing", key.ID, key.Store)
		} else if err != nil {
			return nil, fmt.Errorf("open segment: %w", err)
		}
		f, err := d.fs.OpenReadWrite(d.Path(key), vfs.WriteCategoryUnspecified)
		if err != nil {
			return nil, fmt.Errorf("open segment: %w", err)
		}
		h = &File{f: f, dir: d, key: key, pos: -1}
		if d.opts.plain {
			h.where.Store(plain)
		}
		d.addLocked(h)
	}
	d.holdLocked(h)
	return h, nil
}

// holdLocked counts another user of f.
func (d *Dir) holdLocked(f *File) {
	if f.elem != nil {
		d.lru.Remove(f.elem)
		f.elem = nil
	}
	f.refs++
}

// Release ends one use of a file. It does nothing if f is nil.
func (f *File) Release() {
	if f != nil {
		f.dir.mu.Lock()
		defer f.dir.mu.Unlock()
		f.dir.releaseLocked(f)
	}
}

func (d *Dir) releaseLocked(f *File) {
	f.refs--
	if f.refs > 0 {
		return
	}
	if f.stale {
		f.f.Close()
		return
	}
	f.elem = d.lru.PushBack(f)
	for len(d.open) > d.limitLocked() && d.lru.Len() > 0 {
		idle := d.lru.Remove(d.lru.Front()).(*File)
		delete(d.open, idle.key)
		idle.f.Close()
	}
}

// limitLocked returns how many files may stay open while they are unused.
func (d *Dir) limitLocked() int {
	if d.scarce {
		return min(d.opts.MaxOpen, fewOpen)
	}
	return d.opts.MaxOpen
}

// fewOpen is how many files stay open at most while descriptors are scarce.
const fewOpen = 256

func (d *Dir) addLocked(f *File) {
	d.open[f.key] = f
	fd := f.f.Fd()
	d.scarce = d.reserved > 0 && fd != vfs.InvalidFd && fd >= uintptr(d.reserved)
}

// markDirty records that a file was written to. It reports whether the dirty files alone have
// reached the limit of open files.
func (d *Dir) markDirty(f *File) (full bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.gone[f.key.Store]; !ok && !f.stale && d.dirty[f.key] == nil {
		d.dirty[f.key] = f
		f.refs++
	}
	return len(d.dirty) >= d.limitLocked()
}

func (d *Dir) markStoreDir(store uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.markStoreDirLocked(store)
}

func (d *Dir) markStoreDirLocked(store uint32) {
	if _, ok := d.gone[store]; !ok {
		d.dirtyDirs[d.StorePath(store)] = struct{}{}
	}
}

// MarkDir makes the next Sync also sync a directory.
func (d *Dir) MarkDir(path string) {
	d.mu.Lock()
	d.dirtyDirs[path] = struct{}{}
	d.mu.Unlock()
}

// forget closes a file that is no longer referenced and removes it from the dirty files, so that it
// can be unlinked.
func (d *Dir) forget(key Key) {
	// Wait for any sync that has taken the file.
	d.syncMu.Lock()
	defer d.syncMu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.open[key]; f != nil {
		d.dropLocked(f)
	}
}

// dropLocked closes a file that was removed, now or when its last user is done.
func (d *Dir) dropLocked(f *File) {
	delete(d.open, f.key)
	f.stale = true
	if f.elem != nil {
		d.lru.Remove(f.elem)
		f.f.Close()
	}
	if d.dirty[f.key] == f {
		delete(d.dirty, f.key)
		d.releaseLocked(f)
	}
}

// Remove deletes a file that is no longer referenced, if it exists.
func (d *Dir) Remove(key Key) error {
	d.forget(key)
	if err := d.fs.Remove(d.Path(key)); err != nil && !oserror.IsNotExist(err) {
		return fmt.Errorf("remove segment: %w", err)
	}
	return nil
}

// RemoveStore deletes all files of a store. Later writes to them are not synced.
func (d *Dir) RemoveStore(store uint32) error {
	d.forgetStore(store)
	if err := d.fs.RemoveAll(d.StorePath(store)); err != nil {
		return fmt.Errorf("remove segments: %w", err)
	}
	return nil
}

func (d *Dir) forgetStore(store uint32) {
	d.syncMu.Lock()
	defer d.syncMu.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gone[store] = struct{}{}
	delete(d.dirtyDirs, d.StorePath(store))
	for key, f := range d.open {
		if key.Store == store {
			d.dropLocked(f)
		}
	}
}

// KeepStores removes the directories of all other stores, which a crash has left behind.
func (d *Dir) KeepStores(stores []uint32) error {
	var names []string
	for _, store := range stores {
		names = append(names, d.dirName(store))
	}
	return d.keep(d.path, names)
}

// KeepFiles removes all other files of a store, which a crash has left behind.
func (d *Dir) KeepFiles(store uint32, ids []uint64) error {
	var names []string
	for _, id := range ids {
		names = append(names, d.fs.PathBase(d.Path(Key{store, id})))
	}
	err := d.keep(d.StorePath(store), names)
	if oserror.IsNotExist(err) {
		return nil // no message was ever stored
	}
	return err
}

func (d *Dir) keep(dir string, known []string) error {
	names, err := d.fs.List(dir)
	if err != nil {
		return fmt.Errorf("list segments: %w", err)
	}
	slices.Sort(known)
	for _, name := range names {
		if _, ok := slices.BinarySearch(known, name); ok {
			continue
		}
		if err := d.fs.RemoveAll(d.fs.PathJoin(dir, name)); err != nil {
			return fmt.Errorf("remove orphaned segments: %w", err)
		}
	}
	return nil
}

// Close closes the files. They must not be used any more.
func (d *Dir) Close() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.open {
		err = errors.Join(err, f.f.Close())
	}
	d.open = map[Key]*File{}
	return errors.Join(err, d.root.Close())
}
