package bucket

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// directory is a bucket in a directory, which may be on a network disk. An object is a file, and
// the elements of its name are folders.
type directory struct {
	fs    vfs.FS
	clock base.Clock
	root  string
	// keepsLeftovers means that List does not remove unfinished files.
	keepsLeftovers bool
	// slots limits the number of concurrent operations. An operation that hangs in a system call
	// keeps its goroutine and its slot until the disk responds, so that such goroutines cannot pile
	// up.
	slots chan struct{}
}

const (
	directorySlots = 16
	// leftoverAge is the age at which the writer of an unfinished file must have stopped.
	leftoverAge = 24 * time.Hour
)

// Directory returns the bucket in a directory. The directory must exist, because the backups would
// otherwise fill another disk while the intended disk is not mounted.
func Directory(fs vfs.FS, clock base.Clock, root string) Bucket { return newDirectory(fs, clock, root) }

func newDirectory(fs vfs.FS, clock base.Clock, root string) *directory {
	return &directory{fs: fs, clock: clock, root: root, slots: make(chan struct{}, directorySlots)}
}

func (d *directory) Put(ctx context.Context, name string, data []byte) error {
	if err := checkName(name); err != nil {
		return err
	}
	_, err := within(ctx, d, len(data), func() (none struct{}, err error) {
		path := d.path(name)
		for range 3 {
			if err = hostfs.MakeDir(d.fs, d.fs.PathDir(path), 0o700); err == nil {
				err = hostfs.WriteFile(d.fs, path, data, keepPrivate)
			}
			if !errors.Is(err, os.ErrNotExist) {
				break
			}
			// Delete removed the folder while it was empty.
		}
		return none, err
	})
	if errors.Is(err, syscall.EROFS) {
		return fmt.Errorf("%w. If systemd runs the server, add ReadWritePaths=%s to its service", err, d.root)
	}
	return err
}

func (d *directory) Get(ctx context.Context, name string) ([]byte, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	return within(ctx, d, 0, func() ([]byte, error) {
		data, err := hostfs.ReadFile(d.fs, d.path(name))
		if errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("%s: %w", name, ErrNotFound)
		}
		return data, err
	})
}

func (d *directory) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	_, err := within(ctx, d, 0, func() (none struct{}, err error) {
		path := d.path(name)
		if err := hostfs.RemoveFile(d.fs, path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return none, err
		}
		for range strings.Count(name, "/") {
			if path = d.fs.PathDir(path); d.fs.Remove(path) != nil {
				break // the folder has other files
			}
		}
		return none, nil
	})
	return err
}

func (d *directory) List(ctx context.Context, prefix string, visit func(Object) error) error {
	folder := prefix[:strings.LastIndexByte(prefix, '/')+1]
	if folder != "" {
		if err := checkName(strings.TrimSuffix(folder, "/")); err != nil {
			return err
		}
	}
	return d.list(ctx, folder, prefix, visit)
}

// list visits the objects in a folder and below it. The folder's name is empty or ends in a slash.
func (d *directory) list(ctx context.Context, folder, prefix string, visit func(Object) error) error {
	found, err := within(ctx, d, 0, func() ([]Object, error) { return d.read(folder, prefix) })
	for _, o := range found {
		if strings.HasSuffix(o.Name, "/") {
			err = d.list(ctx, o.Name, prefix, visit)
		} else {
			err = visit(o)
		}
		if err != nil {
			return err
		}
	}
	return err
}

// read returns the files and subfolders of a folder whose names begin with a prefix. The names of
// subfolders end in a slash.
func (d *directory) read(folder, prefix string) (found []Object, err error) {
	if info, err := d.fs.Stat(d.path(folder)); errors.Is(err, os.ErrNotExist) || err == nil && !info.IsDir() {
		return nil, nil
	}
	names, err := d.fs.List(d.path(folder))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		name = folder + name
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		info, err := d.fs.Stat(d.path(name))
		switch {
		case errors.Is(err, os.ErrNotExist): // deleted since
		case err != nil:
			return nil, err
		case info.IsDir():
			found = append(found, Object{Name: name + "/"})
		case !strings.HasSuffix(name, hostfs.NewFile):
			found = append(found, Object{Name: name, Size: info.Size(), Modified: info.ModTime()})
		case !d.keepsLeftovers && d.clock.Now().Sub(info.ModTime()) > leftoverAge:
			_ = d.fs.Remove(d.path(name)) // on failure, the next List tries again
		}
	}
	return found, nil
}

func (d *directory) path(name string) string {
	return d.fs.PathJoin(append([]string{d.root}, strings.Split(name, "/")...)...)
}

// within runs an operation on the directory that writes size bytes. It gives up when the disk takes
// too long or ctx is done. The operation then finishes in the background once the disk responds.
func within[T any](ctx context.Context, d *directory, size int, op func() (T, error)) (result T, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, patience(size), Passing{fmt.Errorf("%s did not respond for %s", d.root, patience(size))})
	defer cancel()
	select {
	case d.slots <- struct{}{}:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return result, context.Cause(ctx)
	}
	type answer struct {
		result T
		err    error
	}
	answers := make(chan answer, 1)
	go func() {
		defer func() { <-d.slots }()
		var a answer
		_, a.err = d.fs.Stat(d.root)
		if errors.Is(a.err, os.ErrNotExist) {
			a.err = fmt.Errorf("directory %s does not exist: create it, or mount its disk", d.root)
		} else if a.err == nil {
			a.result, a.err = op()
		}
		answers <- a
	}()
	select {
	case a := <-answers:
		return a.result, a.err
	case <-ctx.Done():
	}
	// Give a working disk time to finish the operation, so that no file changes after a server has
	// stopped.
	if errors.Is(ctx.Err(), context.Canceled) {
		late, timer := base.Due(d.clock, finishTime)
		defer timer.Stop()
		select {
		case <-answers:
		case <-late:
		}
	}
	return result, context.Cause(ctx)
}

const (
	finishTime  = time.Second
	requestTime = 30 * time.Second
	slowestRate = 128 << 10 // bytes per second, which is 1 Mbit/s
)

// patience returns how long a request that transfers size bytes may take.
func patience(size int) time.Duration {
	return requestTime + time.Duration(size/slowestRate)*time.Second
}
