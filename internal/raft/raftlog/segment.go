package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/host/hostfs"
)

// A segment file starts with two copies of its header, at 0 and at dataStart/2:
//
//	 0 magic, 8 bytes
//	 8 u32 version
//	12 u32 zero
//	16 u64 number
//	24 u64 stamp
//	32 u32 CRC32C of the 32 bytes before
//
// Records start at dataStart.
const (
	dataStart    = 4096
	segmentMagic = "weirRLOG"
	// In files of plainVersion, no entry refers to payloads.
	plainVersion      = 1
	segmentVersion    = 2
	segmentHeaderSize = 36
	segmentSuffix     = ".wal"
	temporaryName     = "next.tmp"
	wipeName          = "wipe" // an empty file of releases up to 0.2.0
	lockName          = "LOCK"
)

type segment struct {
	number uint64
	stamp  uint64
	// size is the length of the file, which is how much can be written without growing it.
	size int64
	path string
	file vfs.File
	// links means that entries in this file may refer to payloads.
	links bool
	// pins counts the groups whose oldest retained entry is in this file, and readers counts the
	// reads in progress. A file is recycled only when both are zero. readers grows only while pins
	// is not zero.
	pins    atomic.Int32
	readers atomic.Int32
}

func segmentName(number uint64) string { return fmt.Sprintf("%016x%s", number, segmentSuffix) }

func parseSegmentName(name string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(hex, 16, 64)
	return n, err == nil
}

func putSegmentHeader(page []byte, number, stamp uint64) {
	p := page[:segmentHeaderSize]
	le := binary.LittleEndian
	copy(p, segmentMagic)
	le.PutUint32(p[8:], segmentVersion)
	le.PutUint64(p[16:], number)
	le.PutUint64(p[24:], stamp)
	sealPage(p)
	copy(page[dataStart/2:], p)
}

// sealPage sets the checksum of one copy of the header.
func sealPage(p []byte) {
	binary.LittleEndian.PutUint32(p[32:], base.Checksum(p[:32]))
}

// parseSegmentHeader returns the stamp and the version of the file with that number from either
// copy of its header.
func parseSegmentHeader(page []byte, number uint64) (stamp uint64, version uint32, err error) {
	le := binary.LittleEndian
	for at := 0; at+segmentHeaderSize <= len(page); at += dataStart / 2 {
		p := page[at : at+segmentHeaderSize]
		if string(p[:8]) != segmentMagic || base.Checksum(p[:32]) != le.Uint32(p[32:]) {
			continue
		}
		if version = le.Uint32(p[8:]); version < plainVersion || version > segmentVersion {
			return 0, 0, fmt.Errorf("file has format version %d, this program reads up to %d", version, segmentVersion)
		}
		if le.Uint64(p[16:]) == number {
			return le.Uint64(p[24:]), version, nil
		}
	}
	return 0, 0, base.Corruptf("header of file %d is damaged", number)
}

// openSegment opens an existing file. If its header cannot be read, the segment is nil and the
// error is marked as corruption.
func openSegment(fs vfs.FS, dir string, number uint64) (*segment, error) {
	path := fs.PathJoin(dir, segmentName(number))
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("open log file: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open log file %s: %w", path, err), f.Close())
	}
	page := make([]byte, dataStart)
	n, err := f.ReadAt(page, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.Join(fmt.Errorf("read log file %s: %w", path, err), f.Close())
	}
	stamp, version, err := parseSegmentHeader(page[:n], number)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return &segment{number: number, stamp: stamp, links: version > plainVersion, size: info.Size(), path: path, file: f}, nil
}

// firstSize is the length of a log's first file. Each further file is four times as long, up to the
// configured length, because filling a file takes time and most new logs stay small.
const firstSize = 64 << 10

// sizeOf returns the length of the file with that number.
func (m *maker) sizeOf(number uint64) int64 {
	size := int64(firstSize)
	for ; number > 1 && size < m.size; number-- {
		size *= 4
	}
	return min(size, m.size)
}

// maker creates new segments, either from a free file or from scratch.
type maker struct {
	fs    vfs.FS
	dir   string
	size  int64
	stamp func() uint64
}

// make returns a segment that is ready for writing: its space is allocated, its header is durable
// and its name is final. recycle is the path of a file to reuse, or "". On a nearly full disk the
// file is shorter than usual.
func (m *maker) make(number uint64, recycle string) (*segment, error) {
	for size := m.sizeOf(number); ; size /= 4 {
		s, err := m.makeOf(number, recycle, size)
		if size/4 < firstSize || !diskwatch.LacksRoom(err) {
			return s, err
		}
	}
}

func (m *maker) makeOf(number uint64, recycle string, size int64) (_ *segment, err error) {
	tmp := m.fs.PathJoin(m.dir, temporaryName)
	if recycle != "" {
		if err := m.takeFree(recycle, tmp); err != nil {
			return nil, fmt.Errorf("recycle log file: %w", err)
		}
		// A file from before the log was shrunk would keep its length for ever.
		if info, err := m.fs.Stat(tmp); err == nil && info.Size() > 2*m.size {
			if err := m.fs.Remove(tmp); err != nil {
				return nil, fmt.Errorf("remove long log file: %w", err)
			}
		}
	}
	f, err := m.fs.OpenReadWrite(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("create log file: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close(), m.fs.Remove(tmp))
		}
	}()
	s := &segment{number: number, stamp: m.stamp(), links: true, path: m.fs.PathJoin(m.dir, segmentName(number)), file: f}
	s.size, err = fill(f, size)
	if err != nil {
		return nil, fmt.Errorf("allocate log file of %d bytes: %w", size, err)
	}
	page := make([]byte, dataStart)
	putSegmentHeader(page, number, s.stamp)
	if _, err = f.WriteAt(page, 0); err != nil {
		return nil, fmt.Errorf("write header of log file: %w", err)
	}
	if err = f.Sync(); err != nil {
		return nil, fmt.Errorf("sync new log file: %w", err)
	}
	if err = m.fs.Rename(tmp, s.path); err != nil {
		return nil, fmt.Errorf("name new log file: %w", err)
	}
	if err = hostfs.SyncDir(m.fs, m.dir); err != nil {
		return nil, err
	}
	return s, nil
}

// takeFree renames a free file, and makes the rename durable before the file's header changes.
// Earlier renames and deletions must be durable first: a file may vanish only after all older
// files, or a tombstone could vanish before the records that it covers. The file may be missing if
// an earlier attempt failed.
func (m *maker) takeFree(path, tmp string) error {
	if err := hostfs.SyncDir(m.fs, m.dir); err != nil {
		return err
	}
	if err := m.fs.Rename(path, tmp); err != nil && !oserror.IsNotExist(err) {
		return err
	}
	return hostfs.SyncDir(m.fs, m.dir)
}

// deleteFree deletes a free file, durably; see takeFree.
func (m *maker) deleteFree(path string) error {
	if err := hostfs.SyncDir(m.fs, m.dir); err != nil {
		return err
	}
	if err := m.fs.Remove(path); err != nil && !oserror.IsNotExist(err) {
		return fmt.Errorf("delete log file: %w", err)
	}
	return hostfs.SyncDir(m.fs, m.dir)
}

// zerosPart is how many bytes writeZeros writes at a time. Linux caches the data of one write as
// one large page, and accounts the whole page as written whenever a small record is later written
// to it.
const zerosPart = 16 << 10

// writeZeros calls write with size zeros in total, in parts. It clears the buffer after each call,
// because Pebble's in-memory file system changes the buffer in builds with the race detector.
func writeZeros(size int64, write func([]byte) (int, error)) error {
	b := make([]byte, min(zerosPart, size))
	for at := int64(0); at < size; at += int64(len(b)) {
		if _, err := write(b[:min(int64(len(b)), size-at)]); err != nil {
			return err
		}
		clear(b)
	}
	return nil
}

// fill extends f with zeros to at least size, and returns its final size. It syncs after each part,
// because a sync of the active log would otherwise wait until the disk has written all the zeros.
func fill(f vfs.File, size int64) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	have := info.Size()
	if have >= size {
		return have, nil
	}
	if err := f.Preallocate(have, size-have); err != nil {
		return 0, err
	}
	write := f.Write
	if have > 0 { // a recycled file
		write = io.NewOffsetWriter(f, have).Write
	}
	for at := have; at < size; at += politeBytes {
		if err := writeZeros(min(politeBytes, size-at), write); err != nil {
			return 0, err
		}
		if err := f.SyncData(); err != nil {
			return 0, err
		}
	}
	return size, nil
}
