package msgfile

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/hostfs"
)

// Reader reads a file at logical offsets.
type Reader struct {
	*File
	// CacheOnly makes reads return hostfs.ErrUncached instead of waiting for the disk.
	CacheOnly bool
	// Waits, if set, counts the waits for the disk. One read of a linked file may have several.
	Waits *int
}

// Read fills b from a logical offset. A file that is too short is a corruption.
func (f *File) Read(b []byte, off int64) error { return Reader{File: f}.Read(b, off) }

// physical reads the file at physical offsets.
func (f Reader) physical() io.ReaderAt {
	switch {
	case f.Waits != nil:
		return countedWaits{f.f, f.Waits}
	case f.CacheOnly:
		return hostfs.CacheOnly{File: f.f}
	}
	return f.f
}

type countedWaits struct {
	f vfs.File
	n *int
}

func (c countedWaits) ReadAt(b []byte, off int64) (int, error) {
	if hostfs.ReadCached(c.f, b, off) == nil {
		return len(b), nil
	}
	*c.n++
	return c.f.ReadAt(b, off)
}
