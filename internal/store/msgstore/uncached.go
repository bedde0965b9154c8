package msgstore

import (
	"errors"
	"slices"
	"sync"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/store/msgfile"
	"weir/internal/store/selection"
)

// A reader that waited for the disk with the store locked would stop the store's commits. So it
// reads only from the page cache then. After a miss it unlocks the store, fetches the bytes, and
// begins again. A quick reader returns the miss instead, and its caller has another goroutine
// fetch.
//
// The invariant: a fetch only fills the page cache. It decides nothing and reports no error; the
// read that follows does both.

// Uncached is the error of a quick reader that would have to wait for the disk. It wraps
// selection.ErrTooCostly, so a caller may also repeat the read with an ordinary reader.
type Uncached struct {
	s      *Store
	missed fileRange
	wanted []uint64 // the messages that the reader was about to read, ascending
}

func (*Uncached) Error() string { return hostfs.ErrUncached.Error() }
func (*Uncached) Unwrap() error { return selection.ErrTooCostly }

// fileRange is a range of a segment's file. With head, it ends with the head of its first record.
type fileRange struct {
	seg     *segment
	off     int64
	size    int
	head    bool
	isGuess bool // no reader waits for just these bytes
}

func (p fileRange) read(f msgfile.Reader, b []byte) (int, error) {
	if p.head {
		return f.ReadHead(b, p.off)
	}
	return len(b), f.Read(b, p.off)
}

// segmentReader reads the open file of a segment, and returns each miss as an *Uncached.
type segmentReader struct {
	msgfile.Reader
	s   *Store
	seg *segment
}

func (h segmentReader) Read(b []byte, off int64) error {
	_, err := h.read(fileRange{seg: h.seg, off: off, size: len(b)}, b)
	return err
}

func (h segmentReader) ReadHead(b []byte, off int64) (int, error) {
	return h.read(fileRange{seg: h.seg, off: off, size: len(b), head: true}, b)
}

func (h segmentReader) read(p fileRange, b []byte) (int, error) {
	n, err := p.read(h.Reader, b)
	if errors.Is(err, hostfs.ErrUncached) {
		return 0, &Uncached{s: h.s, missed: p}
	}
	return n, err
}

// open opens a segment's file, which the caller must release.
func (v view) open(g *segment) (segmentReader, error) {
	f, err := v.s.db.files.Open(v.s.file(g))
	return segmentReader{msgfile.Reader{File: f, CacheOnly: v.cacheOnly && !g.uncacheable.Load()}, v.s, g}, err
}

// cachedView is view for a caller that passes its errors to fetched.
func (r Reader) cachedView() (view, error) {
	v, err := r.view()
	v.cacheOnly = true
	return v, err
}

// missOf returns the miss that an error reports, or nil.
func missOf(err error) *Uncached {
	miss, _ := errors.AsType[*Uncached](err)
	return miss
}

// fetched waits for the disk if err is a miss and the reader is not quick. The caller, which holds
// no lock, must then repeat its read.
func (r Reader) fetched(err error) bool {
	miss := missOf(err)
	if miss == nil || r.quick {
		return false
	}
	r.s.fetch(miss.missed, nil)
	return true
}

// One Fetch reads ahead at up to fetchPlaces places, fetchAtOnce of them at a time, and about
// fetchBytes in all.
const (
	fetchPlaces = 32
	fetchAtOnce = 8
	fetchBytes  = 256 << 10
)

// Fetch waits until the missed bytes are in the page cache. It also fetches the first of the
// messages that the reader was about to read, or else of next. All Fetches of a DB share one
// readLimit.
func (u *Uncached) Fetch(next []uint64) {
	if u.wanted != nil {
		next = u.wanted
	}
	groups := u.s.neighbours(next)
	base.Parallel(fetchAtOnce, len(groups), func(i int) { u.s.fetchMessages(groups[i]) })
	u.s.fetch(u.missed, &u.s.db.reads)
}

// neighbours splits the first of some messages into groups that one read probably covers.
func (s *Store) neighbours(seqs []uint64) (groups [][]uint64) {
	st := s.Reader().State()
	size := max(st.Bytes/max(st.Msgs, 1), 1)
	seqs = seqs[:min(len(seqs), int(fetchBytes/size))]
	for len(seqs) > 0 && len(groups) < fetchPlaces {
		n := 1
		for n < len(seqs) && seqs[n] > seqs[n-1] && seqs[n]-seqs[n-1] <= 1+maxGap/size {
			n++
		}
		groups, seqs = append(groups, seqs[:n]), seqs[n:]
	}
	return groups
}

// fetchMessages fetches some neighbouring messages, after the table that locates them.
func (s *Store) fetchMessages(seqs []uint64) {
	defer s.db.tables.trim()
	for range 2 {
		v, err := s.Reader().cachedView()
		if err != nil {
			return
		}
		places, _, err := v.locate(seqs, nil, fetchBytes)
		s.mu.RUnlock()
		if miss := missOf(err); miss != nil {
			s.fetch(miss.missed, &s.db.reads)
			continue
		}
		if len(places) > 0 {
			span, _ := firstSpan(places)
			s.fetch(fileRange{seg: span.seg, off: span.off, size: span.size, isGuess: true}, &s.db.reads)
		}
		return
	}
}

var fetchBuffers = sync.Pool{New: func() any { return new([]byte) }}

// fetch brings a range into the page cache, unless its segment is gone. limit may be nil.
func (s *Store) fetch(p fileRange, limit *readLimit) {
	v, err := s.Reader().cachedView()
	if err != nil {
		return
	}
	var h segmentReader
	if i := s.segmentFor(p.seg.last); i < len(s.segs) && s.segs[i] == p.seg {
		h, _ = v.open(p.seg)
	}
	s.mu.RUnlock()
	defer h.Release()
	if !h.CacheOnly || h.File == nil {
		return
	}
	memory := fetchBuffers.Get().(*[]byte)
	defer fetchBuffers.Put(memory)
	*memory = slices.Grow((*memory)[:0], p.size)[:p.size]
	misses := func(f msgfile.Reader) bool {
		_, err := p.read(f, *memory)
		return errors.Is(err, hostfs.ErrUncached)
	}
	// To ask for bytes that are not cached may begin to read them. So a guess is not checked before
	// its turn in the limit. The bytes of a miss have been asked for already.
	if !p.isGuess && !misses(h.Reader) {
		return
	}
	limit.do(p.size, func(waits *int) { misses(msgfile.Reader{File: h.File, Waits: waits}) })
	if !p.isGuess && misses(h.Reader) {
		p.seg.uncacheable.Store(true) // the reader would never get further, or learn of the file's damage
	}
}
