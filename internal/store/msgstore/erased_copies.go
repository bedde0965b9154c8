package msgstore

import (
	"math"
	"slices"
	"sort"
	"sync"
)

// Erased holds messages that are overwritten in their segments, while the Raft log and its payloads
// may still have copies. Their erasures stay recorded until those are gone, so that a restart finds
// them again.
type Erased struct {
	list []erasure
	// waiting has those whose payload files are retired already. The segments around them have
	// been rewritten since, so retiring again would reach further each time.
	waiting []erasure
	// missed means that a catch-up has named erased messages, which the store may never have had.
	missed bool
}

// erasedCopies gathers the next Erased.
type erasedCopies struct {
	mu   sync.Mutex
	next Erased
}

func (c *erasedCopies) add(e Erased) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next.list = append(c.next.list, e.list...)
	c.next.waiting = append(c.next.waiting, e.waiting...)
	c.next.missed = c.next.missed || e.missed
}

// TakeErased returns the messages that were erased since the last call, or nil. It retires the
// payload files that may have copies. The caller gets rid of the log's files, and calls
// ForgetErased.
func (db *DB) TakeErased() *Erased {
	db.erased.mu.Lock()
	e := db.erased.next
	db.erased.next = Erased{}
	db.erased.mu.Unlock()
	if len(e.list)+len(e.waiting) == 0 && !e.missed {
		return nil
	}
	stores := db.openByNumber()
	for _, x := range e.list {
		if s := stores[x.key.Store]; s != nil {
			s.retirePayloadsAround(x.seq)
		}
	}
	return &e
}

// ForgetErased deletes the records of erasures whose copies have left the log. Those of a store
// that still has retired payloads go to the next TakeErased.
func (db *DB) ForgetErased(e *Erased) error {
	hasRetired := map[uint32]bool{}
	for number, s := range db.openByNumber() {
		hasRetired[number] = s.payloads.HasRetired(0, math.MaxUint64)
	}
	waiting, done := split(append(e.list, e.waiting...), func(x erasure) bool { return hasRetired[x.key.Store] })
	db.erased.add(Erased{waiting: waiting})
	return db.forgetErasures(done)
}

func (db *DB) forgetErasures(all []erasure) error {
	b := newBatch(db)
	defer b.Close()
	for _, x := range all {
		b.delete(x.dbKey())
	}
	if err := b.commit(); err != nil {
		return indexError("erase messages", err)
	}
	return nil
}

func (db *DB) openByNumber() map[uint32]*Store {
	open := db.openStores()
	stores := make(map[uint32]*Store, len(open))
	for _, s := range open {
		s.mu.RLock()
		stores[s.number] = s
		s.mu.RUnlock()
	}
	return stores
}

// retirePayloadsAround retires the payload files that may have the entry of a message. Files are
// in the order of the log, so those lie between the files of the nearest linked segments.
func (s *Store) retirePayloadsAround(seq uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	before := sort.Search(len(s.segs), func(i int) bool { return s.segs[i].last >= seq })
	after := sort.Search(len(s.segs), func(i int) bool { return s.segs[i].base > seq })
	var first, last uint64 = 0, math.MaxUint64
	for _, g := range slices.Backward(s.segs[:before]) {
		if g.isLinked() {
			first = g.lastPayload
			break
		}
	}
	if i := slices.IndexFunc(s.segs[after:], (*segment).isLinked); i >= 0 {
		last = s.segs[after+i].firstPayload
	}
	s.payloads.Retire(first, last)
}

// usesRetired reports whether a segment keeps a retired payload file.
func (s *Store) usesRetired(g *segment) bool {
	return g.isLinked() && s.payloads.HasRetired(g.firstPayload, g.lastPayload)
}
