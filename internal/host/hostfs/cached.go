package hostfs

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrUncached means that a read would have to wait for the disk.
var ErrUncached = errors.New("data is not in the page cache")

// CacheReader is a file that can be read without waiting for the disk.
type CacheReader interface {
	// ReadCached fills b, or returns ErrUncached. It may do so for bytes beyond the end of the
	// file, too. Where the filesystem does not tell, it does so after it has waited. Any other
	// error, such as errors.ErrUnsupported, means that the caller must use ReadAt.
	ReadCached(b []byte, off int64) error
}

// ReadCached calls f.ReadCached if f is a CacheReader, and returns errors.ErrUnsupported otherwise.
func ReadCached(f vfs.File, b []byte, off int64) error {
	if c, ok := f.(CacheReader); ok {
		return c.ReadCached(b, off)
	}
	return errors.ErrUnsupported
}

// CacheOnly reads a file like its ReadAt, but returns ErrUncached if it knows that it would wait.
type CacheOnly struct{ File vfs.File }

func (c CacheOnly) ReadAt(b []byte, off int64) (int, error) {
	switch err := ReadCached(c.File, b, off); {
	case err == nil:
		return len(b), nil
	case errors.Is(err, ErrUncached):
		return 0, err
	}
	return c.File.ReadAt(b, off)
}
