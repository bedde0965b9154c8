package encryptedfs

import (
	"crypto/cipher"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/hostfs"
)

// file is an open file that is encrypted, or will be with the next write.
type file struct {
	fs   *FS
	path string // the path at the time of opening, for the log
	// name tracks the file's current name while the file still has to be rewritten. It is nil
	// otherwise.
	name *reference
	// headerDue is the header, if it still has to be written before the first block.
	headerDue []byte

	// mu is locked for writing during a write, so that a read never sees half of a block.
	mu   sync.RWMutex
	form form
	aead cipher.AEAD // nil for a plain file
	// lost means that the header is damaged, so nothing can be read.
	lost    bool
	size    int64
	nonces  nonces
	last    lastBlock
	damaged atomic.Bool // set once damage was logged
	pos     int64       // offset of Read and Write, which are never concurrent

	// below is the file on the disk. It is replaced with mu and replacing held.
	below     vfs.File
	replacing sync.RWMutex
}

// lastBlock caches the last written block, because the next write usually continues in it.
type lastBlock struct {
	number int64 // block number plus 1, or 0 if nothing is cached
	data   [blockData]byte
}

// place returns the physical offset of the block that holds the byte at off.
func place(off int64) int64 { return dataStart + off/blockData*blockSize }

func (f *file) ReadAt(b []byte, off int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.readAt(b, off)
}

// ReadCached implements hostfs.CacheReader.
func (f *file) ReadCached(b []byte, off int64) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	_, err := f.readFrom(hostfs.CacheOnly{File: f.below}, b, off)
	return err
}

func (f *file) readAt(b []byte, off int64) (int, error) { return f.readFrom(f.below, b, off) }

func (f *file) readFrom(below io.ReaderAt, b []byte, off int64) (int, error) {
	if f.aead == nil && !f.lost {
		return below.ReadAt(b, off)
	}
	n := int(min(int64(len(b)), max(f.size-off, 0)))
	if err := f.read(below, b[:n], off); err != nil {
		return 0, err
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// read fills b, which is within the file.
func (f *file) read(below io.ReaderAt, b []byte, off int64) error {
	if f.lost {
		clear(b)
		return nil
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	for len(b) > 0 {
		number, skip := off/blockData, int(off%blockData)
		count := min((skip+len(b)+blockData-1)/blockData, chunk)
		blocks := s.blocks[:count*blockSize]
		n, err := below.ReadAt(blocks, place(off))
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		clear(blocks[n:])
		for ; len(blocks) > 0; blocks = blocks[blockSize:] {
			data, _, ok := s.open(f.aead, blocks[:blockSize], number)
			if !ok {
				f.fs.reportDamage(f, number)
			}
			n := copy(b, data[skip:])
			b, off, skip = b[n:], off+int64(n), 0
			number++
		}
	}
	return nil
}

func (f *file) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.pos)
	f.pos += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

func (f *file) Write(b []byte) (int, error) {
	n, err := f.WriteAt(b, f.pos)
	f.pos += int64(n)
	return n, err
}

func (f *file) WriteAt(b []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.name != nil {
		if err := f.renew(); err != nil {
			return 0, err
		}
	}
	return f.writeAt(b, off, len(b) >= blockData && isZero(b))
}

// writeAt writes to a file that has the configured form. If blank is true, blocks of zeros are
// stored as zeros.
func (f *file) writeAt(b []byte, off int64, blank bool) (int, error) {
	if f.aead == nil {
		return f.below.WriteAt(b, off)
	}
	if f.headerDue != nil {
		if _, err := f.below.WriteAt(f.headerDue, 0); err != nil {
			return 0, err
		}
		f.headerDue = nil
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	written := 0
	for written < len(b) {
		n, err := f.writeChunk(s, b[written:], off+int64(written), blank)
		if err != nil {
			f.last.number = 0 // the block's content is now unknown
			return written, err
		}
		written += n
	}
	return written, nil
}

// writeChunk writes as much of b as fits into the scratch buffer.
func (f *file) writeChunk(s *scratch, b []byte, off int64, blank bool) (int, error) {
	first, skip := off/blockData, int(off%blockData)
	count := min((skip+len(b)+blockData-1)/blockData, chunk)
	n := min(len(b), count*blockData-skip)
	end := off + int64(n)
	size := max(f.size, end)
	for i := range count {
		number, block := first+int64(i), s.blocks[i*blockSize:(i+1)*blockSize]
		data := block[blockHead : blockHead+blockData]
		begin := number * blockData
		if skip > 0 || end < min(begin+blockData, f.size) { // part of the block's old content stays
			if err := f.readBlock(data, number); err != nil {
				return 0, err
			}
		} else {
			clear(data)
		}
		b = b[copy(data[skip:], b):]
		skip = 0
		length := int(min(size-begin, blockData))
		if i == count-1 {
			f.last.number = number + 1
			copy(f.last.data[:], data)
		}
		if blank && length == blockData && isZero(data) {
			clear(block)
		} else {
			s.seal(f.aead, &f.nonces, block, number, length)
		}
	}
	if _, err := f.below.WriteAt(s.blocks[:count*blockSize], place(off)); err != nil {
		return 0, err
	}
	f.size = size
	return n, nil
}

// readBlock fills data with a block's content, or with zeros if the block is past the end of the
// file.
func (f *file) readBlock(data []byte, number int64) error {
	begin := number * blockData
	switch {
	case f.last.number == number+1:
		copy(data, f.last.data[:])
		return nil
	case begin >= f.size:
		clear(data)
		return nil
	}
	n := min(f.size-begin, blockData)
	clear(data[n:])
	return f.read(f.below, data[:n], begin)
}

// onDisk calls do with the underlying file, without blocking reads and writes.
func (f *file) onDisk(do func(vfs.File) error) error {
	f.replacing.RLock()
	defer f.replacing.RUnlock()
	return do(f.below)
}

func (f *file) Sync() error { return f.onDisk(vfs.File.Sync) }

func (f *file) SyncData() error { return f.onDisk(vfs.File.SyncData) }

func (f *file) SyncTo(length int64) (fullSync bool, err error) {
	err = f.onDisk(func(below vfs.File) error {
		fullSync, err = below.SyncTo(place(length))
		return err
	})
	return fullSync, err
}

func (f *file) Preallocate(offset, length int64) error {
	return f.onDisk(func(below vfs.File) error {
		return below.Preallocate(place(offset), place(offset+length)+blockSize-place(offset))
	})
}

func (f *file) Prefetch(offset, length int64) error {
	return f.onDisk(func(below vfs.File) error {
		return below.Prefetch(place(offset), place(offset+length)+blockSize-place(offset))
	})
}

// Fd returns the descriptor of the underlying file.
func (f *file) Fd() uintptr {
	f.replacing.RLock()
	defer f.replacing.RUnlock()
	return f.below.Fd()
}

func (f *file) Stat() (vfs.FileInfo, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	info, err := f.below.Stat()
	if err != nil || f.aead == nil && !f.lost {
		return info, err
	}
	return fileInfo{info, f.size}, nil
}

// fileInfo reports the size of a file without the overhead of encryption.
type fileInfo struct {
	vfs.FileInfo
	size int64
}

func (i fileInfo) Size() int64 { return i.size }

func (f *file) Close() error {
	f.fs.drop(f.name)
	return f.below.Close()
}
