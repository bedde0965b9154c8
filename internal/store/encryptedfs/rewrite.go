package encryptedfs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// replacement is a new file that is about to replace another file.
type replacement struct {
	*file
	path string // its temporary path
}

// copyPart is how much is copied at once.
const copyPart = 256 << 10

// copyOf copies a file to a new file in the configured form, and syncs the copy.
func (fs *FS) copyOf(ctx context.Context, f *file) (r replacement, err error) {
	info, err := f.below.Stat()
	if err == nil {
		// Sync first, or the copy could get old bytes from the disk in place of bytes whose write
		// has failed.
		err = f.below.Sync()
		if errors.Is(err, os.ErrPermission) { // Windows syncs no file that is open only for reading
			err = nil
		}
	}
	if err != nil {
		return r, err
	}
	size := f.size
	if f.aead == nil && !f.lost {
		size = info.Size()
	}
	dir := fs.PathJoin(fs.dir, temporaryDir)
	if err := fs.FS.MkdirAll(dir, 0o700); err != nil {
		return r, err
	}
	r.path = fs.PathJoin(dir, fs.life+"-"+strconv.FormatUint(fs.temporary.Add(1), 10))
	below, err := fs.FS.Create(r.path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return r, err
	}
	r.file, err = fs.begin(r.path, below)
	if err != nil {
		return r, errors.Join(err, fs.FS.Remove(r.path))
	}
	if err = r.copyFrom(ctx, f, size); err == nil {
		err = below.Sync()
	}
	if err != nil {
		return r, errors.Join(err, below.Close(), fs.FS.Remove(r.path))
	}
	return r, nil
}

// copyFrom copies the content of another file. Trailing zeros from preallocation stay plain zeros.
func (f *file) copyFrom(ctx context.Context, from *file, size int64) error {
	b := make([]byte, min(copyPart, size))
	blank := int64(0) // zeros before off that were not written yet
	for off := int64(0); off < size; {
		if err := ctx.Err(); err != nil {
			return err
		}
		part := b[:min(int64(len(b)), size-off)]
		if n, err := from.readAt(part, off); n < len(part) {
			return fmt.Errorf("read %d bytes at %d: %w", len(part), off, err)
		}
		if isZero(part) {
			blank += int64(len(part))
			off += int64(len(part))
			continue
		}
		if blank > 0 {
			if err := f.writeZeros(off-blank, off, false); err != nil {
				return err
			}
			blank = 0
		}
		if _, err := f.writeAt(part, off, false); err != nil {
			return err
		}
		off += int64(len(part))
	}
	return f.writeZeros(size-blank, size, true)
}

func (f *file) writeZeros(from, to int64, blank bool) error {
	b := make([]byte, min(copyPart, to-from))
	for ; from < to; from += int64(len(b)) {
		b = b[:min(int64(len(b)), to-from)]
		if _, err := f.writeAt(b, from, blank); err != nil {
			return err
		}
		clear(b) // the in-memory file system changes b in tests
	}
	return nil
}

// replace gives a replacement the current name of the old file. If the old file was removed, the
// replacement is removed too.
func (fs *FS) replace(r replacement, old *reference) error {
	fs.mu.Lock()
	name := old.name
	if name == "" {
		defer fs.mu.Unlock()
		return fs.FS.Remove(r.path)
	}
	err := fs.renameOver(r.path, name)
	for other := range fs.references {
		if other.name == name && other.copying && other != old {
			other.name = "" // Rewrite's copy is outdated now
		}
	}
	fs.mu.Unlock()
	if err != nil {
		return errors.Join(err, fs.FS.Remove(r.path))
	}
	return hostfs.SyncDir(fs.FS, fs.PathDir(name))
}

// renew replaces the file with a copy in the configured form, before the first write. The caller
// holds mu.
func (f *file) renew() error {
	r, err := f.fs.copyOf(context.Background(), f)
	if err != nil {
		return fmt.Errorf("rewrite a file for its encryption: %w", err)
	}
	if err := f.fs.replace(r, f.name); err != nil {
		return errors.Join(fmt.Errorf("replace a file for its encryption: %w", err), r.below.Close())
	}
	f.replacing.Lock()
	old := f.below
	f.below = r.below
	f.replacing.Unlock()
	f.fs.drop(f.name)
	f.name, f.lost = nil, false
	f.form, f.aead, f.headerDue, f.size, f.nonces, f.last = r.form, r.aead, r.headerDue, r.size, r.nonces, r.last
	return old.Close()
}

// Rewrite replaces all files that do not have the configured form. It works only a quarter of the
// time, so that others can use the disk, and after a restart of the server it continues where it
// was. It returns the keys that the store has to save from then on, or nil if the store is now
// plain.
func (fs *FS) Rewrite(ctx context.Context, clock base.Clock) (*Keys, error) {
	if err := fs.removeOld(); err != nil {
		return nil, fmt.Errorf("remove what a crash left of rewriting files: %w", err)
	}
	for {
		w := rewriter{fs: fs, ctx: ctx, clock: clock}
		if err := w.find(fs.dir); err != nil {
			return nil, err
		}
		if len(w.names) == 0 {
			_ = fs.FS.Remove(fs.PathJoin(fs.dir, temporaryDir)) // stays if it is in use
			return fs.ring.settled(), nil
		}
		if err := w.run(); err != nil {
			return nil, err
		}
	}
}

// removeOld removes the temporary files of earlier runs of the process.
func (fs *FS) removeOld() error {
	dir := fs.PathJoin(fs.dir, temporaryDir)
	names, err := fs.FS.List(dir)
	if err != nil {
		return ignoreGone(err)
	}
	for _, name := range names {
		if !strings.HasPrefix(name, fs.life) && !strings.HasPrefix(name, asidePrefix) {
			err = errors.Join(err, fs.FS.Remove(fs.PathJoin(dir, name)))
		}
	}
	return err
}

// rewriter goes through the files once.
type rewriter struct {
	fs    *FS
	ctx   context.Context
	clock base.Clock
	names []string
	sizes []int64
	bytes int64 // total size of the files
}

// find collects the files that do not have the configured form. It skips files with a damaged
// header.
func (w *rewriter) find(dir string) error {
	fs := w.fs
	names, err := fs.FS.List(dir)
	if err != nil {
		return ignoreGone(err)
	}
	for _, name := range names {
		if w.ctx.Err() != nil {
			return w.ctx.Err()
		}
		path := fs.PathJoin(dir, name)
		info, err := fs.FS.Stat(path)
		switch {
		case err != nil:
			err = ignoreGone(err)
		case info.IsDir():
			if path != fs.PathJoin(fs.dir, temporaryDir) {
				err = w.find(path)
			}
		case info.Size() > 0 && fs.covers(path):
			err = w.look(path, info.Size())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func ignoreGone(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// look adds a file to the list if it has to be rewritten.
func (w *rewriter) look(path string, size int64) error {
	f, err := w.open(path)
	if err != nil || f == nil {
		return ignoreGone(err)
	}
	w.names, w.sizes, w.bytes = append(w.names, path), append(w.sizes, size), w.bytes+size
	return f.below.Close()
}

// open opens a file if it has to be rewritten, and returns nil otherwise.
func (w *rewriter) open(path string) (*file, error) {
	below, err := w.fs.FS.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return nil, err
	}
	f, err := w.fs.load(path, below)
	if err != nil || f.lost || f.form == w.fs.ring.want || f.size == 0 {
		return nil, errors.Join(err, below.Close())
	}
	return f, nil
}

const (
	reportEvery = 30 * time.Second
	restShare   = 3 // each pause is this many times as long as the work
	retryAfter  = time.Minute
)

func (w *rewriter) run() error {
	what := "Encrypting"
	if w.fs.ring.want == (form{}) {
		what = "Decrypting"
	}
	log := w.fs.log
	log.Noticef("%s the store: %s with %s to do", what, base.Counted(len(w.names), "file"), base.Size(w.bytes))
	done, reported, failed := int64(0), w.clock.Now(), false
	for i, name := range w.names {
		began := w.clock.Now()
		if err := w.rewrite(name); w.ctx.Err() != nil {
			return w.ctx.Err()
		} else if err != nil {
			log.Warnf("%s the store: %s is left for later: %v", what, name, err)
			failed = true
		}
		done += w.sizes[i]
		now := w.clock.Now()
		if now.Sub(reported) >= reportEvery {
			log.Noticef("%s the store: %d %% are done, %s are left", what, 100*done/w.bytes, base.Size(w.bytes-done))
			reported = now
		}
		if err := w.pause(restShare * now.Sub(began)); err != nil {
			return err
		}
	}
	if failed {
		return w.pause(retryAfter)
	}
	return nil
}

// rewrite replaces one file, unless it was already replaced or deleted.
func (w *rewriter) rewrite(name string) error {
	old := w.fs.refer(name, true)
	defer w.fs.drop(old)
	f, err := w.open(name)
	if err != nil || f == nil {
		return ignoreGone(err)
	}
	defer f.below.Close()
	r, err := w.fs.copyOf(w.ctx, f)
	if err != nil {
		return err
	}
	return errors.Join(w.fs.replace(r, old), r.below.Close())
}

func (w *rewriter) pause(d time.Duration) error {
	if base.Sleep(w.clock, d, w.ctx.Done()) {
		return nil
	}
	return w.ctx.Err()
}
