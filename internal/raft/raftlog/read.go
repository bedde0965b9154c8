package raftlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
)

// readRuns reads the entries [lo, hi) from the files. It stops at maxSize, but reads at least one
// entry. With an error, it returns the entries before the unreadable one. If raw is true,
// references to payloads are returned as they are stored.
func (g *Group) readRuns(runs []run, lo, hi, maxSize uint64, raw bool) ([]*pb.Entry, error) {
	r := entryReader{key: g.key, next: lo, maxSize: maxSize, raw: raw, payloads: g.log.opts.Payloads}
	memory := windows.Get().(*[]byte)
	r.window.p = *memory
	defer func() {
		*memory = r.window.p[:0]
		windows.Put(memory)
	}()
	for i, from := range runs {
		end := hi
		if i+1 < len(runs) {
			end = min(hi, runs[i+1].first)
		}
		if err := r.read(from, end); err != nil {
			return r.entries, fmt.Errorf("read entry %d of %s/%s from %s: %w",
				r.next, g.key.group, g.key.replica, from.seg.path, err)
		}
		if r.full {
			break
		}
	}
	return r.entries, nil
}

// entryReader collects the entries of one replica.
type entryReader struct {
	key     groupKey
	entries []*pb.Entry
	// next is the index of the next entry.
	next          uint64
	size, maxSize uint64
	full, raw     bool
	window        window
	payloads      Payloads
}

// read collects the entries before end from one run, or until maxSize is reached.
func (r *entryReader) read(from run, end uint64) error {
	r.window = window{seg: from.seg, p: r.window.p[:0], size: r.window.size}
	for at := from.at; r.next < end && !r.full; {
		h, err := r.header(at)
		if err != nil {
			return err
		}
		at = h.at + h.size()
		if h.kind != kindBatch || h.key != r.key {
			continue
		}
		body := make([]byte, h.bodyLen)
		if err := r.window.copy(body, h.at+headerSize); err != nil {
			return err
		}
		if !h.matches(body) {
			return base.Corruptf("record at offset %d has a wrong checksum", h.at)
		}
		c, err := decodeBatch(body)
		if err != nil {
			return err
		}
		if err := r.collect(&c, end); err != nil {
			return err
		}
	}
	return nil
}

// header returns the header of the record at the offset at. If that header is damaged it returns
// the next, because the damaged record may belong to another group.
func (r *entryReader) header(at int64) (header, error) {
	for ; ; at += recordAlign {
		p, err := r.window.at(at, headerSize)
		if errors.Is(err, io.EOF) {
			return header{}, base.Corruptf("no record holds it")
		}
		if err != nil {
			return header{}, err
		}
		if h, ok := parseHeader(p, r.window.seg.stamp, at); ok {
			return h, nil
		}
	}
}

// storedEntry is an entry together with the values that it points to.
type storedEntry struct {
	entry       pb.Entry
	term, index uint64
	typ         pb.EntryType
}

// collect adds the entries of one record with an index from next up to, but not including, end.
func (r *entryReader) collect(c *contents, end uint64) error {
	if !c.has(partEntries) || c.last() < r.next {
		return nil
	}
	if c.first > r.next {
		return base.Corruptf("entry %d stands where it should", c.first)
	}
	stored := make([]storedEntry, 0, min(c.last()+1, end)-r.next)
	r.entries = slices.Grow(r.entries, cap(stored))
	var failed error
	c.visitEntries(func(index, term uint64, typ pb.EntryType, data []byte) bool {
		if index < r.next {
			return true
		}
		size := len(data)
		isRef := typ&inPayloads != 0 && !r.raw
		if isRef {
			size, data = cutLength(data)
		}
		r.full = index < end && len(r.entries) > 0 && r.size+entrySize(size) > r.maxSize
		if r.full || index >= end {
			return false
		}
		if isRef {
			typ &^= inPayloads
			if data, failed = r.payload(index, data); failed != nil {
				return false
			}
		}
		stored = append(stored, storedEntry{term: term, index: index, typ: typ})
		s := &stored[len(stored)-1]
		s.entry.Term, s.entry.Index, s.entry.Type = &s.term, &s.index, &s.typ
		if len(data) > 0 {
			s.entry.Data = data
		}
		r.entries = append(r.entries, &s.entry)
		r.size += entrySize(size)
		r.next++
		return true
	})
	return failed
}

// window is a range of a file in memory. It starts small and grows with each read, because often
// only one entry is wanted, and thousands of groups read their entries when a node starts.
type window struct {
	seg  *segment
	off  int64
	p    []byte
	size int // size of the last read
}

// windows holds *[]byte, the memory of windows that are not in use.
var windows = sync.Pool{New: func() any { return new([]byte) }}

const (
	firstWindow = 4 << 10
	windowSize  = 64 << 10
)

// at returns n bytes from off, which are valid until the next call. It returns io.EOF if the file
// is too short.
func (w *window) at(off int64, n int) ([]byte, error) {
	if off < w.off || off+int64(n) > w.off+int64(len(w.p)) {
		w.size = max(n, firstWindow, min(4*w.size, windowSize))
		p := slices.Grow(w.p[:0], w.size)[:w.size]
		got, err := w.seg.file.ReadAt(p, off)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		w.off, w.p = off, p[:got]
		if got < n {
			return nil, io.EOF
		}
	}
	return w.p[off-w.off:][:n], nil
}

// copy fills dst from off. A file that is too short is a corruption.
func (w *window) copy(dst []byte, off int64) error {
	if off >= w.off && off+int64(len(dst)) <= w.off+int64(len(w.p)) {
		copy(dst, w.p[off-w.off:])
		return nil
	}
	n, err := w.seg.file.ReadAt(dst, off)
	if n == len(dst) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return base.Corruptf("file ends within a record at offset %d", off)
	}
	return err
}
