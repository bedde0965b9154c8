package msgstore

import (
	"errors"
	"fmt"
)

// Checkpoint makes all earlier commits durable, and returns the durable applied index of every
// store. If it returns both indexes and an error, files that are no longer needed could not be
// deleted, and the next Checkpoint tries again.
func (db *DB) Checkpoint() (map[StoreID]uint64, error) {
	db.checkpointMu.Lock()
	defer db.checkpointMu.Unlock()
	applied, unused, err := db.appliedNow()
	if err != nil {
		return nil, err
	}
	defer db.compactions.resume() // after files are deleted
	waste := db.garbage.take()
	if err := db.Flush(); err != nil {
		db.garbage.putBack(waste)
		return nil, err
	}
	if !db.isBusy(db.sinceCheckpoint.Swap(0)) {
		db.compactions.gather(false)
	}
	db.noteDurable(applied)
	spare := db.opts.Payloads.Spare(applied, unused, db.opts.LogEnds)
	if len(spare)+len(waste.replicas) > 0 {
		if err := db.opts.SealEpoch(); err != nil {
			db.garbage.putBack(waste)
			return applied, fmt.Errorf("release payloads: %w", err)
		}
		spare.Sealed()
	}
	err = db.collect(waste)
	if err != nil {
		db.garbage.putBack(waste)
	}
	return applied, errors.Join(err, spare.Remove())
}

// appliedNow returns the applied index of every store. For open stores with payloads it also
// returns the payload files that they no longer use.
func (db *DB) appliedNow() (applied map[StoreID]uint64, unused map[StoreID][]uint64, err error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.closed {
		return nil, nil, ErrClosed
	}
	applied, unused = make(map[StoreID]uint64, len(db.catalog)), map[StoreID][]uint64{}
	for id, e := range db.catalog {
		applied[id] = e.applied
		if s := db.open[id]; s != nil {
			var files []uint64
			applied[id], files = s.usage()
			if len(files) > 0 {
				unused[id] = files
			}
			if err := s.lookup.close(); err != nil {
				return nil, nil, err
			}
		}
	}
	return applied, unused, nil
}

func (db *DB) noteDurable(applied map[StoreID]uint64) {
	db.mu.Lock()
	defer db.mu.Unlock()
	for id, index := range applied {
		if e, ok := db.catalog[id]; ok {
			e.applied = index
			db.catalog[id] = e
			db.opts.Payloads.Replica(id).SetApplied(index)
		}
	}
}

// Flush makes all Commits durable, and the segments before them.
func (db *DB) Flush() error {
	if err := db.failure(); err != nil {
		return err
	}
	for _, s := range db.openStores() {
		if err := s.writeDeferred(); err != nil {
			return err
		}
	}
	if err := db.sync(); err != nil {
		db.fail(err)
		return err
	}
	if err := db.shortage.err(); err != nil {
		return err
	}
	done, err := db.flushIndex()
	if err != nil {
		return fmt.Errorf("flush index: %w", err)
	}
	for {
		select {
		case <-done:
			return db.failure() // Pebble reports success even if its MANIFEST was not written
		case <-db.shortage.next():
			if err := db.shortage.err(); err != nil {
				return err
			}
		case <-db.failedCh:
			return db.failure()
		}
	}
}

// usage returns the applied index, and the payload files that the store does not use as of then.
func (s *Store) usage() (applied uint64, unused []uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.committed.applied, s.unusedPayloads()
}

// unusedPayloads returns the payload files that no segment uses. The caller holds mu.
func (s *Store) unusedPayloads() []uint64 {
	if s.failed {
		return nil
	}
	return s.payloads.Unused(func(yield func(first, last uint64) bool) {
		for _, g := range s.segs {
			if g.isLinked() && !yield(g.firstPayload, g.lastPayload) {
				return
			}
		}
	})
}
