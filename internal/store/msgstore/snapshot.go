package msgstore

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// Snapshot is a store as of one Commit. The store can be written meanwhile, but the disk
// space that it releases from then on is freed only when the snapshot is closed.
type Snapshot struct {
	segmentFiles
	unpinFiles, unpinPayloads func()
	meta                      meta
	snap                      reader
	storeClosed               *atomic.Bool
}

// Snapshot takes a snapshot as of the last Commit. The caller must close it.
func (s *Store) Snapshot() (*Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.readable(); err != nil {
		return nil, err
	}
	if err := s.writeDeferredLocked(); err != nil {
		return nil, err
	}
	return &Snapshot{s.segmentFiles, s.db.garbage.pin(s.number), s.payloads.Pin(s.unusedPayloads()), s.committed, s.snapshotIndexLocked(), &s.closed}, nil
}

// Index is the applied index of the snapshot.
func (i *Snapshot) Index() uint64 { return i.meta.applied }

// Close releases the snapshot.
func (i *Snapshot) Close() error {
	i.unpinFiles()
	i.unpinPayloads()
	return i.snap.Close()
}

// WriteTo writes the snapshot in the form that Restore reads, and returns the number of bytes
// written. It fails with a corruption error at a damaged record.
func (i *Snapshot) WriteTo(w io.Writer) (int64, error) {
	out := &frameWriter{w: bufio.NewWriterSize(w, frameTarget)}
	out.begin(frameHeader)
	out.buf = i.meta.encode(append(out.buf, snapshotVersion))
	out.end()
	keys, records := uint64(0), uint64(0)
	out.begin(frameKeys)
	err := scanUser(i.snap, i.number, nil, func(key, value []byte) bool {
		out.buf = appendBytes(appendBytes(out.buf, key), value)
		keys++
		return out.next(frameKeys)
	})
	out.end()
	if err != nil {
		return out.n, err
	}
	out.begin(frameRecords)
	err = i.records(0, func(rec record) error {
		out.buf = append(out.buf, rec.bytes()...)
		records++
		out.next(frameRecords)
		return out.err
	})
	out.end()
	if err != nil {
		return out.n, err
	}
	out.begin(frameEnd)
	out.buf = appendUints(out.buf, keys, records)
	out.end()
	if out.err == nil {
		out.err = out.w.Flush()
	}
	return out.n, out.err
}

// records visits the live records in order, from a sequence on.
func (i *Snapshot) records(from uint64, visit func(record) error) error {
	segs, err := i.segments()
	if err != nil {
		return err
	}
	from = max(from, i.meta.state.FirstSeq)
	for _, g := range segs {
		if g.live() == 0 || g.last < from {
			continue
		}
		if err := i.segmentRecords(g, from, visit); err != nil {
			return err
		}
	}
	return nil
}

// segments lists the segments in order.
func (i *Snapshot) segments() (segs []*segment, err error) {
	prefix := appendPrefix(nil, i.number, kindSegment)
	err = scan(i.snap, prefix, func(key, value []byte) (bool, error) {
		id, _ := uintOfKey(prefix, key)
		g, err := decodeSegment(id, value)
		segs = append(segs, g)
		return err == nil, err
	})
	slices.SortFunc(segs, func(a, b *segment) int { return cmp.Compare(a.base, b.base) })
	return segs, err
}

func (i *Snapshot) segmentRecords(g *segment, from uint64, visit func(record) error) error {
	start := int64(msgfile.HeadSize)
	if from > g.base {
		t, err := i.tableFromFile(g)
		if err != nil {
			return err
		}
		start = int64(t.offs[t.seek(g.base, from)])
	}
	dead, err := i.deadFrom(g, from)
	if err != nil {
		return err
	}
	defer dead.it.Close()
	err = i.walkRecords(g, start, true, func(_ int64, rec record) error {
		if dead.has(rec.seq) {
			return nil
		}
		if err := rec.checkBody(); err != nil {
			return err
		}
		return visit(rec)
	})
	return errors.Join(err, dead.it.Error())
}

// deadKeys reports whether messages of a segment were deleted. It must be asked in ascending order
// of sequences.
type deadKeys struct {
	it     iterator
	prefix []byte
	more   bool
}

func (i *Snapshot) deadFrom(g *segment, from uint64) (*deadKeys, error) {
	it, err := newIter(i.snap, &pebble.IterOptions{
		LowerBound: appendUintKey(nil, i.number, kindDead, max(g.base, from)),
		UpperBound: appendUintKey(nil, i.number, kindDead, g.last+1),
	})
	if err != nil {
		return nil, indexError("read deletes", err)
	}
	return &deadKeys{it: it, prefix: appendPrefix(nil, i.number, kindDead), more: it.First()}, nil
}

func (d *deadKeys) has(seq uint64) bool {
	for ; d.more; d.more = d.it.Next() {
		if dead, _ := uintOfKey(d.prefix, d.it.Key()); dead >= seq {
			return dead == seq
		}
	}
	return false
}

// State sums up the snapshot's messages.
func (i *Snapshot) State() msg.State { return withDeleted(i.meta.state) }

// Messages visits the snapshot's messages in order, until visit returns an error. The message is
// valid only during the call. Messages fails with a corruption error at a damaged record.
func (i *Snapshot) Messages(visit func(*msg.Message) error) error { return i.MessagesFrom(0, visit) }

// MessagesFrom is Messages from a sequence on.
func (i *Snapshot) MessagesFrom(first uint64, visit func(*msg.Message) error) error {
	var m msg.Message
	return i.records(first, func(rec record) error {
		if err := rec.message(&m); err != nil {
			return err
		}
		m.Subject = strings.Clone(m.Subject) // visit may keep it
		return visit(&m)
	})
}

// ScanKeys visits the snapshot's keys that start with prefix, in order, until visit returns false.
// Key and value are valid only during the call.
func (i *Snapshot) ScanKeys(prefix []byte, visit func(key, value []byte) bool) error {
	return scanUser(i.snap, i.number, prefix, visit)
}

// Hash returns the Hash of a snapshot as of the last Commit.
func (s *Store) Hash() (uint64, error) {
	i, err := s.Snapshot()
	if err != nil {
		return 0, err
	}
	defer i.Close()
	return i.Hash()
}

// Hash returns a digest of the messages, keys and state. Replicas with the same applied index have
// the same hash. It reads the whole store, and ends with ErrClosed when the store is closed.
func (i *Snapshot) Hash() (uint64, error) {
	h := sha256.New()
	state := i.meta
	state.applied, state.openBase = 0, 0
	h.Write(state.encode(nil))
	var buf []byte
	add := func(b []byte) error {
		if i.storeClosed.Load() {
			return ErrClosed
		}
		h.Write(b)
		return nil
	}
	var closed error
	err := scanUser(i.snap, i.number, nil, func(key, value []byte) bool {
		buf = appendBytes(appendBytes(buf[:0], key), value)
		closed = add(buf)
		return closed == nil
	})
	if err = cmp.Or(err, closed); err == nil {
		err = i.records(0, func(rec record) error { return add(rec.bytes()) })
	}
	return binary.LittleEndian.Uint64(h.Sum(nil)), err
}
