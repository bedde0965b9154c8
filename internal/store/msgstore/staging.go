package msgstore

import (
	"errors"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/store/msgfile"
)

// staging is what a store has received for a catch-up that is not complete. It is a second store
// with the messages after the owner's last one, and with the patch: the frames that change what the
// owner has. It outlasts restarts, and is not in the catalog. Only the owner's apply side uses it.
//
// Its states follow from its fields:
//
//	restartStaging     begin               frameDone, install
//	─────────────→ new ─────→ receiving ─────────────────────┬──→ is the owner's store
//	                            │   ↑                        │    (switchToStaging)
//	                 DB is      │   │ resumeStaging          ├──→ deleted (merge, one commit)
//	                 reopened   ↓   │                        ↓
//	                            closed                    merging ──→ deleted (last commit)
//
// In detail:
//
//  1. New: history is empty. The staging has no stored record, so a restart deletes it as a
//     leftover. It has no messages either, so it suits every sender.
//  2. Receiving: each round saves the record, appends messages and begins the patch again. A round
//     that is refused or breaks off leaves its messages to the next one, but no keys.
//  3. Closed: store is nil. DB.adoptStaging has found the record, and the next round opens the
//     staged store.
//  4. Merging: merging is set and stored, before the first of several commits changes the owner.
//     The owner's old state is lost, so the only way out is to the end of the merge, also after a
//     restart (Store.FinishMerge).
//
// In the first three states the owner is unchanged, and the staging can be deleted at any time
// (Store.DropStaging). That happens when the owner applies an entry of the log, when a sender is
// not known to have the staging's history, and when a round cannot be stored.
type staging struct {
	stagingRecord
	number uint32
	store  *Store     // nil until it is used
	keys   *keyRanges // of the owner; nil until they are needed
}

// stagingRecord is the stored description of a staging.
type stagingRecord struct {
	owner StoreID
	// ownerApplied is the owner's applied index. A staging ends when its owner applies an entry.
	ownerApplied uint64
	// continues means that the owner has the sender's history, so that its messages up to the
	// sequence after are kept. Otherwise after is 0, and the whole stream is staged, with its keys.
	continues bool
	after     uint64
	// history is the Round.History of the last round, and want is the state of its snapshot.
	history []byte
	want    meta
	// erasedUpTo is the index up to which all erased messages are known.
	erasedUpTo uint64
	patches    uint64 // the number of frames in the patch
	// merging means that the owner is between its old state and want. See Store.merge.
	merging bool
}

func (r *stagingRecord) encode() []byte {
	b := appendUints([]byte{metaVersion}, uint64(r.owner.Group), uint64(r.owner.Replica), r.ownerApplied, r.after, r.erasedUpTo, r.patches)
	b = base.AppendBool(base.AppendBool(b, r.continues), r.merging)
	return r.want.encode(appendBytes(b, r.history))
}

func decodeStaging(b []byte) (r stagingRecord, err error) {
	d := decodeRecord(b)
	r.owner = StoreID{Group: base.GroupID(d.Uvarint()), Replica: base.ReplicaID(d.Uvarint())}
	r.ownerApplied, r.after, r.erasedUpTo, r.patches = d.Uvarint(), d.Uvarint(), d.Uvarint(), d.Uvarint()
	r.continues, r.merging, r.history = d.Byte() != 0, d.Byte() != 0, d.Block()
	if d.Bad {
		return r, base.Corruptf("record of a catch-up does not decode")
	}
	r.want, err = decodeMeta(d.Rest)
	return r, err
}

// adoptStaging reports whether a store number that is not in the catalog is the staging of a store
// that is. It is called while the DB is opened.
func (db *DB) adoptStaging(number uint32) (bool, error) {
	b, err := db.get(appendPrefix(nil, number, kindStaging))
	if b == nil {
		return false, err
	}
	r, err := decodeStaging(b)
	if owner, ok := db.catalog[r.owner]; err != nil || !ok || (owner.applied != r.ownerApplied && !r.merging) {
		return false, err
	}
	_, isSecond := db.stagings.LoadOrStore(r.owner, &staging{stagingRecord: r, number: number})
	return !isSecond, nil
}

// stagingOf returns the staging of a store, or nil.
func (db *DB) stagingOf(id StoreID) *staging {
	found, _ := db.stagings.Load(id)
	g, _ := found.(*staging)
	return g
}

// dropStaging deletes the staging of a store, if it has one.
func (db *DB) dropStaging(id StoreID) error {
	g := db.stagingOf(id)
	if g == nil {
		return nil
	}
	db.stagings.Delete(id)
	if err := errors.Join(g.close(), db.deleteStoreKeys(g.number)); err != nil {
		return err
	}
	db.garbage.addStore(g.number)
	return nil
}

func (g *staging) close() error {
	if g.store == nil {
		return nil
	}
	return g.store.close()
}

// DropStaging deletes what the store has received for a catch-up. It belongs to the apply side.
func (s *Store) DropStaging() error {
	if s.IsMerging() {
		return ErrMerging
	}
	s.staging = nil
	return s.db.dropStaging(s.id)
}

// restartStaging replaces the store's staging by an empty one.
func (s *Store) restartStaging(continues bool) error {
	if err := errors.Join(s.DropStaging(), s.writeDeferred()); err != nil {
		return err
	}
	staged, err := s.newStaged()
	if err != nil {
		return err
	}
	g := &staging{stagingRecord: stagingRecord{owner: s.id, ownerApplied: s.cur.applied, continues: continues}, number: staged.number, store: staged}
	if continues {
		g.after, g.erasedUpTo = s.cur.state.LastSeq, s.cur.applied
	}
	s.staging = g
	s.db.stagings.Store(s.id, g)
	staged.SetLast(g.after, 0)
	return staged.Commit(0)
}

// newStaged returns an empty store that is not in the catalog.
func (s *Store) newStaged() (*Store, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	s.db.mu.Lock()
	number, err := s.db.allocateLocked()
	s.db.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return s.loadStaged(number)
}

func (s *Store) loadStaged(number uint32) (*Store, error) {
	staged := &Store{db: s.db, id: s.id, payloads: new(msgfile.Replica), core: core{staged: true}}
	return staged, staged.load(number)
}

// resumeStaging opens a staging from before a restart.
func (s *Store) resumeStaging() (err error) {
	g := s.staging
	if g.store != nil {
		return nil
	}
	if err := s.db.dropKeys(g); err != nil {
		return err
	}
	g.store, err = s.loadStaged(g.number)
	if err != nil || len(g.store.segs) == 0 {
		return err
	}
	// Release 0.5.0 took a staging for a leftover. It may have deleted the files, and crashed
	// before the keys were gone.
	fs := s.db.opts.FS
	names, err := fs.List(s.db.files.StorePath(g.number))
	slices.Sort(names)
	for _, seg := range g.store.segs {
		if _, ok := slices.BinarySearch(names, fs.PathBase(s.db.files.Path(g.store.file(seg)))); !ok {
			return errors.Join(err, fmt.Errorf("segment %d is missing", seg.id))
		}
	}
	return g.store.usable()
}

// saveStaging writes the record of the store's staging.
func (s *Store) saveStaging() error {
	return s.db.set(appendPrefix(nil, s.staging.number, kindStaging), s.staging.encode())
}

// commitStaged commits a staged store, and drops its tables from the segment with the index from
// on. They do not count towards the budget of the DB.
func (s *Store) commitStaged(from int) error {
	if err := s.Commit(0); err != nil {
		return err
	}
	for i := max(from, 0); i < len(s.segs)-1; i++ {
		s.segs[i].tab.Store(nil)
	}
	return nil
}

// stepStaged commits a staged store if that is due.
func (s *Store) stepStaged() error {
	if !s.IsCommitDue() {
		return nil
	}
	return s.commitStaged(0)
}
