package msgstore

import (
	"slices"

	"weir/internal/base"
)

// Many Commits change only the store's own record, descriptors of segments, dead marks and a few
// user keys. Readers need none of these from the index, so such a Commit writes no batch: its keys
// are deferred to the store's next one. That writes one record and one descriptor for many Commits,
// sorts the marks, and leaves out those of segments that are gone by then, which in a busy bucket
// are most.
//
// The invariant: every batch of a store has all that was deferred, so the index always has the
// state of some Commit. These need the last one there, and call writeDeferred: a flush, a snapshot,
// a catch-up, a read of user keys, a table that leaves memory, and a store that closes.

// deferredKeys is guarded by Store.mu. Only a Commit that succeeds adds to it, so it can still be
// written after one has failed.
type deferredKeys struct {
	isSet    bool // the index lacks Store.committed
	segments []*segment
	user     []byte // for each change in its order: the key, whether it is set, and the value
	bytes    int64  // of the marks and user keys in a batch
}

// deferredSegment is a segment's part of deferredKeys.
type deferredSegment struct {
	descriptor []byte // nil if the segment has no part
	marks      []uint64
}

// deadMark is a message that the present Commit deletes between others.
type deadMark struct {
	seg *segment
	seq uint64
}

const (
	markBytes = 16
	// Commits with more user keys than this gain little, and the one that writes them takes longer.
	maxDeferredChanges = 8
	maxDeferredUser    = 4 << 10 // bytes of one store
)

// maxDeferred bounds the deferred bytes of all stores, and so how long a batch holds a store's
// lock. They also stay well within the room that Commits leave on a disk.
func (db *DB) maxDeferred() int64 { return min(db.opts.MemTableSize/16, 1<<20) }

// mayDefer reports whether the present Commit may do without a batch, if it has no other keys.
func (s *Store) mayDefer() bool {
	isCatchingUp := s.staged || s.staging != nil // their records refer to the index
	if isCatchingUp || len(s.changedKeys) > maxDeferredChanges {
		return false
	}
	user := 0
	for key, kv := range s.changedKeys {
		user += len(key) + len(kv.value)
	}
	all := s.db.deferred.Load() + int64(user+markBytes*len(s.marks))
	return len(s.deferred.user)+user <= maxDeferredUser && all <= s.db.maxDeferred()
}

// deferKeys keeps the keys of the present Commit.
func (s *Store) deferKeys() {
	for _, g := range s.touched {
		if g.deferred.descriptor == nil {
			s.deferred.segments = append(s.deferred.segments, g)
		}
		g.deferred.descriptor = g.encode(g.deferred.descriptor[:0])
	}
	for _, m := range s.marks {
		m.seg.deferred.marks = append(m.seg.deferred.marks, m.seq)
	}
	d := &s.deferred
	before := len(d.user)
	for key, kv := range s.changedKeys {
		d.user = appendBytes(append(appendBytes(d.user, []byte(key)), byte(flag(kv.present))), kv.value)
	}
	s.forgetChanges()
	added := int64(len(d.user) - before + markBytes*len(s.marks))
	d.isSet = true
	d.bytes += added
	s.db.deferred.Add(added)
}

// addDeferred adds the deferred keys to a batch, except those of segments that it drops. The caller
// then calls commitBatch.
func (s *Store) addDeferred(b batch, drops func(*segment) bool) {
	var key []byte
	for _, g := range s.deferred.segments {
		if drops(g) {
			continue
		}
		slices.Sort(g.deferred.marks)
		for _, seq := range g.deferred.marks {
			key = appendUintKey(key[:0], s.number, kindDead, seq)
			b.set(key, nil)
		}
		key = appendUintKey(key[:0], s.number, kindSegment, g.id)
		b.set(key, g.deferred.descriptor)
	}
	for d := (base.Decoder{Rest: s.deferred.user}); len(d.Rest) > 0; {
		key = append(appendPrefix(key[:0], s.number, kindUser), d.Block()...)
		if isSet, value := d.Byte() == 1, d.Block(); isSet {
			b.set(key, value)
		} else {
			b.delete(key)
		}
	}
}

// commitBatch commits a batch that has the deferred keys, with the store's record.
func (s *Store) commitBatch(b batch, record *meta) error {
	var buf [128]byte
	b.set(appendPrefix(nil, s.number, kindMeta), record.encode(buf[:0]))
	s.db.unflushed.Add(int64(b.Len())) // before the commit, because a flush may begin at once
	if err := b.commit(); err != nil {
		return err
	}
	for _, g := range s.deferred.segments {
		g.deferred = deferredSegment{}
	}
	s.db.deferred.Add(-s.deferred.bytes)
	s.deferred = deferredKeys{}
	return nil
}

// writeDeferred brings the index up to the last Commit.
func (s *Store) writeDeferred() error {
	s.mu.RLock()
	isSet := s.deferred.isSet
	s.mu.RUnlock()
	if !isSet {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeDeferredLocked()
}

func (s *Store) writeDeferredLocked() error {
	if !s.deferred.isSet {
		return nil
	}
	b := newBatch(s.db)
	defer b.Close()
	s.addDeferred(b, func(*segment) bool { return false })
	if err := s.commitBatch(b, &s.committed); err != nil {
		return indexError("write index", err)
	}
	return nil
}
