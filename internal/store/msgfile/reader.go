package msgfile

import (
	"io"

	"weir/internal/host/hostfs"
)

// Reader reads a file at logical offsets.
type Reader struct {
	*File
	// CacheOnly makes reads return hostfs.ErrUncached instead of waiting for the disk.
	CacheOnly bool
}

// Read fills b from a logical offset. A file that is too short is a corruption.
func (f *File) Read(b []byte, off int64) error { return Reader{File: f}.Read(b, off) }

// physical reads the file at physical offsets.
func (f Reader) physical() io.ReaderAt {
	if f.CacheOnly {
		return hostfs.CacheOnly{File: f.f}
	}
	return f.f
}
