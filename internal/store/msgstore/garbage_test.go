package msgstore

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/state/msg"
	"weir/internal/store/msgfile"
)

// TestCheckpointWithinCommit makes a checkpoint after a Commit has collected its garbage and before
// its batch is written. The files and messages that a crash would bring back must stay intact.
func TestCheckpointWithinCommit(t *testing.T) {
	fs := vfs.NewMem()
	db, s := openStore(t, fs)
	var err error
	d := &driver{t: t, s: s}
	for seq := range uint64(20) {
		d.must(s.Append(&msg.Message{Seq: seq + 1, Subject: "a", Data: make([]byte, 1000)}))
		d.must(s.Commit(seq + 1))
	}
	gone, erased := s.segs[0], s.segs[1]
	for seq := gone.base; seq <= erased.base; seq++ {
		_, _, err := s.Delete(seq, seq == erased.base)
		d.must(err)
	}
	var before []byte
	read := func(g *segment) []byte {
		f, err := fs.Open(db.files.Path(s.file(g)))
		d.must(err)
		defer f.Close()
		b, err := io.ReadAll(f)
		d.must(err)
		return b
	}
	before = read(erased)
	withoutCompactor(db, func() {
		b := newBatch(db)
		s.sortDeletes()
		d.must(s.writeDeletes(b))
		s.dropEmptySegments(b)
		_, err = db.Checkpoint()
		d.must(err)
		read(gone)
		if !bytes.Equal(read(erased), before) {
			t.Error("a message was overwritten before it was deleted")
		}
		d.must(b.Close())
	})
	d.must(db.Close())
}

// TestWriteAfterRemoval writes to a file of a store that was removed meanwhile, as the
// compactor may.
func TestWriteAfterRemoval(t *testing.T) {
	db, s := openStore(t, vfs.NewMem())
	d := &driver{t: t, s: s}
	key := msgfile.Key{Store: s.number, ID: s.nextFile()}
	h, err := s.db.files.Create(key, nil)
	d.must(err)
	d.must(db.Remove(1, 1))
	_, err = db.Checkpoint()
	d.must(err)
	_, err = h.Write([]byte("late"), msgfile.HeadSize, nil)
	d.must(err)
	h.Release()
	_, err = db.Checkpoint()
	d.must(err)
	d.must(db.Close())
}

// slowSync is a filesystem whose first data sync blocks until goOn is closed.
type slowSync struct {
	vfs.FS
	begun, goOn chan struct{}
	once        *sync.Once
}

type slowFile struct {
	vfs.File
	fs slowSync
}

func (fs slowSync) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return slowFile{f, fs}, err
}

func (f slowFile) SyncData() error {
	f.fs.once.Do(func() {
		close(f.fs.begun)
		<-f.fs.goOn
	})
	return f.File.SyncData()
}

// TestRemovalWhileSyncing removes a store whose directory a flush of the index is about to
// sync.
func TestRemovalWhileSyncing(t *testing.T) {
	fs := slowSync{vfs.NewMem(), make(chan struct{}), make(chan struct{}), &sync.Once{}}
	db := openTest(t, fs)
	d := &driver{t: t}
	for i := range uint64(3) { // with four files, a write would wait for a sync
		s, err := db.Store(1, 1+base.ReplicaID(i))
		d.must(err)
		d.must(s.Append(&msg.Message{Seq: 1, Subject: "a"}))
		d.must(s.Commit(1))
	}
	synced := make(chan error, 1)
	go func() { synced <- db.files.Sync() }()
	<-fs.begun
	var removed sync.WaitGroup
	for i := range uint64(3) {
		s, err := db.Store(1, 1+base.ReplicaID(i))
		d.must(err)
		removed.Go(func() {
			if err := db.collect(waste{stores: []uint32{s.number}}); err != nil {
				t.Error(err)
			}
		})
	}
	close(fs.goOn)
	d.must(<-synced)
	removed.Wait()
	d.must(db.files.Sync())
	d.must(db.Close())
}

// TestRemovalWhileReading removes a store during each file read that loading a message takes. The
// reader gets either the message or ErrClosed.
func TestRemovalWhileReading(t *testing.T) {
	for at, reads := 1, 1; reads >= at; at++ {
		reads = 0
		var remove func()
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".seg") && remove != nil {
				reads++
				if reads == at {
					remove()
				}
			}
			return nil
		}))
		s := halfDeleted(t, fs)
		removed := make(chan error, 1)
		remove = func() {
			go func() { removed <- s.db.Remove(1, 1) }()
			for len(removed) == 0 && s.mu.TryRLock() { // until Remove returns or waits for the reader
				s.mu.RUnlock()
				runtime.Gosched()
			}
		}
		var m msg.Message
		if ok, err := s.Reader().Load(43, &m, nil); !ok && !errors.Is(err, ErrClosed) {
			t.Errorf("the store is removed at read %d: %v", at, err)
		}
		if reads >= at {
			if err := <-removed; err != nil {
				t.Error(err)
			}
		}
		if err := s.db.Close(); err != nil {
			t.Error(err)
		}
	}
}

// halfDeleted returns a reopened store in which almost half of the messages are deleted.
func halfDeleted(t *testing.T, fs vfs.FS) *Store {
	db, s := openStore(t, fs)
	var err error
	d := &driver{t: t}
	for seq := range uint64(100) {
		d.must(s.Append(&msg.Message{Seq: seq + 1, Subject: "a", Data: make([]byte, 100)}))
	}
	d.must(s.Commit(1))
	for seq := uint64(2); seq < 90; seq += 2 {
		_, _, err = s.Delete(seq, false)
		d.must(err)
	}
	d.must(s.Commit(2))
	d.must(db.Close())
	s, err = openTest(t, fs).Store(1, 1)
	d.must(err)
	return s
}
