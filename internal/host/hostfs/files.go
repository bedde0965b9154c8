package hostfs

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"time"

	"weir/internal/base"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ReadFile returns what a file holds.
func ReadFile(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	var data bytes.Buffer
	if info, err := f.Stat(); err == nil {
		data.Grow(int(info.Size()) + bytes.MinRead)
	}
	_, err = data.ReadFrom(f)
	return data.Bytes(), errors.Join(err, f.Close())
}

// NewFile is the suffix of a temporary file that is about to replace another file.
const NewFile = ".new"

// WriteFile replaces a file by data, so that after a crash it has either its former content or all
// of data. prepare is called with the new file before anything is written to it.
func WriteFile(fs vfs.FS, path string, data []byte, prepare ...func(vfs.File) error) error {
	f, err := fs.Create(path+NewFile, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	for _, step := range prepare {
		err = errors.Join(err, step(f))
	}
	if err == nil {
		_, err = f.Write(slices.Clone(data)) // a vfs.File may change what it is given
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = replace(fs, path+NewFile, path)
	}
	if err != nil {
		return errors.Join(err, fs.Remove(path+NewFile))
	}
	return SyncDir(fs, fs.PathDir(path))
}

// replace renames a file onto another one. Windows refuses that while a reader or a virus scanner
// has the other file open, which does not take long.
func replace(fs vfs.FS, from, to string) error {
	err := fs.Rename(from, to)
	for pause := time.Millisecond; errors.Is(err, os.ErrPermission) && pause < time.Second; pause *= 2 {
		base.Sleep(base.SystemClock, pause, nil)
		err = fs.Rename(from, to)
	}
	return err
}

// RemoveFile removes a file, if it is there, so that it does not come back after a crash.
func RemoveFile(fs vfs.FS, path string) error {
	if err := fs.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return SyncDir(fs, fs.PathDir(path))
}

// MakeDir makes a directory, and those above it, so that they survive a crash.
func MakeDir(fs vfs.FS, dir string, mode os.FileMode) error {
	parent := fs.PathDir(dir)
	if _, err := fs.Stat(dir); err == nil || parent == dir {
		return err
	}
	if err := MakeDir(fs, parent, mode); err != nil {
		return err
	}
	if err := fs.MkdirAll(dir, mode); err != nil {
		return err
	}
	return SyncDir(fs, parent)
}

// SyncDir makes the entries of a directory durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
