package msgstore

import (
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// recentMax is the number of totals in memory from which the index is flushed.
const recentMax = 256 << 10

// recent caches the totals of all stores that were written since the index was last flushed. With
// it, a lookup can skip the index's memtables, whose search costs several times as much as checking
// the Bloom filters of all tables.
type recent struct {
	mu       sync.Mutex
	totals   map[totalKey]subjectTotal // a zero total means that the subject was removed
	flushing map[totalKey]subjectTotal // the totals of the flush that is under way
	flushed  <-chan struct{}           // closed when that flush is done; nil if there is none
	begun    uint64                    // counts the flushes that have moved totals to flushing
	done     uint64                    // counts those that have ended
}

// totalKey identifies the total of a subject. life changes with each purge of all messages, which
// invalidates the store's earlier totals.
type totalKey struct {
	store   uint32
	life    uint32
	subject string
}

// add notes totals that have been committed to the index.
func (r *recent) add(s *Store, written []*entry) (full bool) {
	if len(written) == 0 {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.totals == nil {
		r.totals = map[totalKey]subjectTotal{}
	}
	r.pollLocked()
	for _, e := range written {
		key := totalKey{s.number, s.life, e.subject}
		// No need to cache the removal, unless it replaces a cached total: until the range deletion
		// is flushed, lookups search the memtables, too.
		if e.inRun {
			e.inRun = false
			if !r.hasLocked(key) {
				continue
			}
		}
		r.totals[key] = e.total
	}
	return len(r.totals) >= recentMax && r.flushed == nil
}

func (r *recent) hasLocked(key totalKey) bool {
	_, written := r.totals[key]
	_, flushing := r.flushing[key]
	return written || flushing
}

// get finds a total. done is the number of flushes that an iterator must have seen to find the
// other totals.
func (r *recent) get(key totalKey) (t subjectTotal, ok bool, done uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pollLocked()
	if t, ok = r.totals[key]; !ok {
		t, ok = r.flushing[key]
	}
	return t, ok, r.done
}

func (r *recent) pollLocked() {
	select {
	case <-r.flushed:
		r.flushing, r.flushed, r.done = nil, nil, r.begun
	default:
	}
}

// next returns the number of the flush that will include all commits so far.
func (r *recent) next() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.begun + 1
}

// flushIndex starts a flush of the index. It returns a channel that is closed when all earlier
// commits are durable.
func (db *DB) flushIndex() (<-chan struct{}, error) {
	r := &db.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pollLocked()
	done, err := pebbleOf(db).AsyncFlush()
	if err == nil && r.flushed == nil {
		r.flushing, r.totals, r.flushed = r.totals, nil, done
		r.begun++
	}
	return done, err
}

// ensureFlush begins a flush of the index unless one is under way.
func (db *DB) ensureFlush() error {
	r := &db.recent
	r.mu.Lock()
	r.pollLocked()
	underWay := r.flushed != nil
	r.mu.Unlock()
	if underWay {
		return nil
	}
	_, err := db.flushIndex()
	return err
}

// lookup reads the totals of subjects for the apply side. In a stream whose subjects are all new,
// most lookups find nothing. A long-lived iterator makes that several times cheaper than DB.Get,
// which is set up anew each time and does not use the Bloom filters of the last level.
//
// The iterator sees the state that was flushed when it was opened. Later changes are in recent or
// in the store's entries: the total of a subject changes only while the subject has an entry, and
// all code that drops entries closes the iterator.
type lookup struct {
	mu sync.Mutex
	it iterator
	// done is the number of finished flushes when the iterator was opened. all means that it also
	// sees the memtables.
	done uint64
	all  bool
	// unflushed is the number of the flush that will include the last range deletion of a purge.
	// Until then, the iterator must see the memtables.
	unflushed uint64
	// compactions is how many had ended at the store's last Commit.
	compactions uint64
}

func (l *lookup) total(s *Store, subj string) (t subjectTotal, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, ok, done := s.db.recent.get(totalKey{s.number, s.life, subj})
	if ok {
		return t, nil
	}
	if err := l.open(s, done); err != nil {
		return t, err
	}
	s.scratch = appendSubjectKey(s.scratch[:0], s.number, kindTotal, subj)
	if !l.it.SeekPrefixGE(s.scratch) {
		if err := l.it.Error(); err != nil {
			return t, indexError("read subject", err)
		}
		return t, nil
	}
	value, err := l.it.ValueAndErr()
	if err != nil {
		return t, indexError("read subject", err)
	}
	return decodeTotal(value)
}

// open makes sure that the iterator has seen done flushes, and opens a new one if not.
func (l *lookup) open(s *Store, done uint64) (err error) {
	all := done < l.unflushed
	if l.it != nil && l.done >= done && l.all == all {
		return nil
	}
	if err := l.closeLocked(); err != nil {
		return err
	}
	prefix := appendPrefix(nil, s.number, kindTotal)
	l.it, err = newIter(s.db.p, &pebble.IterOptions{
		LowerBound: prefix, UpperBound: upperBound(prefix), UseL6Filters: true, OnlyReadGuaranteedDurable: !all,
	})
	if err != nil {
		return indexError("read subject", err)
	}
	l.done, l.all = done, all
	return nil
}

// close releases the iterator, which keeps old files of the index on the disk.
func (l *lookup) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closeLocked()
}

func (l *lookup) closeLocked() (err error) {
	if l.it != nil {
		err = errors.Join(err, l.it.Close())
		l.it = nil
	}
	return err
}
