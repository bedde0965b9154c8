package msgfile

import (
	"errors"
	"fmt"
	"io"

	"weir/internal/base"
)

// plainMagic starts a plain file, in which logical and physical offsets are the same. It is
// followed by zeros up to HeadSize, where the records begin.
const (
	plainMagic = "WEIRSEG1"
	HeadSize   = 16
)

// layout maps logical offsets to physical offsets in a segment file that is packed (packed.go) or
// linked (linked.go).
type layout struct {
	packed *packing
	linked *links
}

var plain = &layout{}

// layout returns the file's layout, and reads it on the first call.
func (f Reader) layout() (*layout, error) {
	if l := f.where.Load(); l != nil {
		return l, nil
	}
	l, err := f.readLayout()
	if err != nil {
		return nil, err
	}
	f.where.CompareAndSwap(nil, l)
	return f.where.Load(), nil
}

func (f Reader) readLayout() (l *layout, err error) {
	head := make([]byte, HeadSize)
	n, err := f.physical().ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read segment %d: %w", f.key.ID, err)
	}
	l = &layout{}
	switch string(head[:min(n, len(packedMagic))]) {
	case packedMagic:
		l.packed, err = f.readPacking(head)
	case linkedMagic:
		l.linked, err = f.readLinks()
	default:
		return plain, nil // a damaged head is detected when records are read
	}
	return l, err
}

// Read fills b from a logical offset. A file that is too short is a corruption.
func (f Reader) Read(b []byte, off int64) error {
	l, err := f.layout()
	switch {
	case err != nil:
		return err
	case l.packed != nil:
		return l.packed.read(f, b, off)
	}
	f.dir.erasing.RLock()
	defer f.dir.erasing.RUnlock()
	if l.linked != nil {
		return l.linked.read(f, b, off)
	}
	return f.read(b, off)
}

// ReadHead is like Read, but for the head of a record, which is never in a payload. In a linked
// file it stops at the first payload, so n may be less than len(b).
func (f Reader) ReadHead(b []byte, off int64) (n int, err error) {
	l, err := f.layout()
	if err != nil {
		return 0, err
	}
	if l.linked == nil {
		return len(b), f.Read(b, off)
	}
	f.dir.erasing.RLock()
	defer f.dir.erasing.RUnlock()
	return l.linked.readHead(f, b, off)
}

// read reads at a physical offset.
func (f Reader) read(b []byte, off int64) error {
	n, err := f.physical().ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return f.damaged("it ends before offset %d", off+int64(len(b)))
	}
	return fmt.Errorf("read segment %d: %w", f.key.ID, err)
}

func (f *File) damaged(format string, args ...any) error {
	return base.Corruptf("segment %d of store %d: %s", f.key.ID, f.key.Store, fmt.Sprintf(format, args...))
}

// Write writes records at a logical offset, and discards any content after that offset. For a
// linked file, b omits the bodies that are in payloads, and all lists them. full means that a
// linked file has reached maxPieces. The file may change b (see vfs.File).
func (f *File) Write(b []byte, off int64, all []Link) (full bool, err error) {
	l, err := Reader{File: f}.layout()
	if err != nil {
		return false, err
	}
	if l.linked != nil {
		return l.linked.write(f, b, off, all)
	}
	return false, f.write(b, off)
}

// write writes at a physical offset.
func (f *File) write(b []byte, off int64) (err error) {
	if f.pos == off {
		_, err = f.f.Write(b)
		f.pos += int64(len(b))
	} else {
		_, err = f.f.WriteAt(b, off)
		f.pos = -1
	}
	full := f.dir.markDirty(f)
	if err != nil {
		return fmt.Errorf("write segment %d: %w", f.key.ID, err)
	}
	if full {
		return f.dir.Sync()
	}
	return nil
}

// Overwrite puts b at an offset of a file that is not packed. Concurrent readers see the old bytes
// or the new ones.
func (f *File) Overwrite(b []byte, off int64) error {
	l, err := Reader{File: f}.layout()
	if err != nil {
		return err
	}
	f.dir.erasing.Lock()
	defer f.dir.erasing.Unlock()
	if l.linked != nil {
		return l.linked.overwrite(f, b, off)
	}
	return f.overwriteLocked(b, off)
}

func (f *File) overwriteLocked(b []byte, at int64) error {
	_, err := f.f.WriteAt(b, at)
	f.dir.markDirty(f)
	if err != nil {
		return fmt.Errorf("overwrite segment %d: %w", f.key.ID, err)
	}
	return nil
}

// wipePart is how much Wipe writes at once.
const wipePart = 1 << 20

// Wipe overwrites a whole file with zeros, but not the payloads that it refers to.
func (f *File) Wipe() error {
	f.dir.erasing.Lock()
	defer f.dir.erasing.Unlock()
	info, err := f.f.Stat()
	if err != nil {
		return err
	}
	zeros := make([]byte, min(info.Size(), wipePart))
	for off := int64(0); off < info.Size() && err == nil; off += int64(len(zeros)) {
		err = f.overwriteLocked(zeros[:min(int64(len(zeros)), info.Size()-off)], off)
	}
	return err
}
