package msgstore

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
)

// shortage says whether the index is waiting for disk space. Pebble must not see that error: it
// would retry a flush at once and for ever, and end the process if it cannot write its MANIFEST. So
// those writes block until there is room. Meanwhile commits and checkpoints fail with the cause.
// Compactions do not wait; see rewrite_room.go.
type shortage struct {
	cause atomic.Pointer[error] // nil: there is room

	mu      sync.Mutex
	waiting int
	begun   chan struct{} // closed while a write waits; made on demand
}

// err is why there is no room, or nil.
func (s *shortage) err() error {
	if p := s.cause.Load(); p != nil {
		return fmt.Errorf("write index: %w", *p)
	}
	return nil
}

// next returns a channel that is closed once a write waits for room.
func (s *shortage) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.begun == nil {
		s.begun = make(chan struct{})
	}
	return s.begun
}

// begin notes that a write waits, and reports whether it is the only one.
func (s *shortage) begin(err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting++
	if s.waiting > 1 {
		return false
	}
	s.cause.Store(&err)
	if s.begun == nil {
		s.begun = make(chan struct{})
	}
	close(s.begun)
	return true
}

// end notes that a write no longer waits, and reports whether none does.
func (s *shortage) end() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting--
	if s.waiting > 0 {
		return false
	}
	s.cause.Store(nil)
	s.begun = nil
	return true
}

// roomPause is the time between two attempts to write where there was no room.
const roomPause = 200 * time.Millisecond

// withRoom calls do again and again until the disk has room for it, or the DB closes. While the DB
// is being opened, it returns the error instead of waiting.
func (db *DB) withRoom(do func() error) error {
	err := do()
	if !diskwatch.LacksRoom(err) {
		return err
	}
	select {
	case <-db.opened:
	default:
		return err
	}
	if db.shortage.begin(err) {
		db.opts.Logger.Errorf("message store in %s waits for room: %v", db.opts.Dir, err)
	}
	for diskwatch.LacksRoom(err) {
		if !base.Sleep(base.SystemClock, roomPause, db.closing) {
			db.shortage.end()
			return err
		}
		err = do()
	}
	if db.shortage.end() && err == nil {
		db.opts.Logger.Noticef("message store in %s has room again", db.opts.Dir)
	}
	return err
}

// create makes a file of the index, whose writes wait for room.
func (fs indexFS) create(name string, category vfs.DiskWriteCategory) (f vfs.File, err error) {
	err = fs.db.withRoom(func() (err error) {
		f, err = fs.FS.Create(name, category)
		return err
	})
	if err != nil || strings.HasSuffix(name, ".log") {
		return f, err
	}
	return indexFile{f, fs.db}, nil
}

type indexFile struct {
	vfs.File
	db *DB
}

func (f indexFile) Write(b []byte) (written int, err error) {
	err = f.db.withRoom(func() error {
		n, err := f.File.Write(b[written:])
		written += n
		return err
	})
	return written, err
}

// CloseStore closes a store that has had an error, and frees its memory. The next call of Store
// loads it again as of its last Commit.
func (db *DB) CloseStore(group base.GroupID, replica base.ReplicaID) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	id := StoreID{Group: group, Replica: replica}
	s := db.open[id]
	if s == nil {
		return nil
	}
	err := s.close()
	delete(db.open, id)
	e := db.catalog[id]
	e.wasOpen = true
	e.lastFile = s.fileID.Load()
	db.catalog[id] = e
	if errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}
