// Package stores owns a node's Raft logs and message databases, on disk and in memory. Its
// checkpoints make the applied entries durable and then release them from the Raft log.
package stores

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/memfs"
	"weir/internal/raft/rafthost"
	"weir/internal/raft/raftlog"
	"weir/internal/state/groupstate"
	"weir/internal/store/msgfile"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// Config gives Stores access to its node.
type Config struct {
	*base.Tasks
	FS     vfs.FS
	Dir    string
	Disk   *Disk
	Logger base.Logger
	// Identity has the store's keys, which are written once the directory is locked against other
	// processes.
	Identity *storedir.Identity
	Replicas Replicas
	// LogSegment is the size of the Raft log's files in bytes. 0 selects the default.
	LogSegment int64
	// LogRoom is the log's share of the disk in bytes; see diskwatch.Budget. 0 selects the largest.
	LogRoom int64
	// LargeFrom is the size in bytes from which a message counts as large. 0 selects the default.
	LargeFrom   int
	CatchUpStep int // see msgstore.Options
	// CheckpointInterval bounds how much log is replayed after a crash.
	CheckpointInterval time.Duration
	// TrimInterval is how long the log must go without filling a file, or a stream without a
	// change, before its unused space is freed.
	TrimInterval time.Duration
}

// Replicas are the replicas whose data the stores hold.
type Replicas interface {
	// Group returns the Raft group of a replica, or nil if the replica is not open or has failed.
	Group(msgstore.StoreID) *rafthost.Group
	// EndTail closes the last segment of an idle stream.
	EndTail(msgstore.StoreID)
	// Settle makes a stream write what its subject index has put off.
	Settle(msgstore.StoreID)
	// SaveMeta saves the meta group's state. It is the first step of a checkpoint.
	SaveMeta() error
	// Consumers returns the current consumers of a memory stream in order of creation, or false if
	// they are unknown.
	Consumers(base.GroupID) (ConsumerList, bool)
	// Damaged is called when the store of a stream finds damage.
	Damaged(msgstore.StoreID, error)
	// Broken is called when memory streams or file streams can no longer be written. log means that
	// the Raft log has failed; the meta group shares the log of the file streams.
	Broken(memory, log bool, err error)
}

// Timings describe the checkpoints of a node, for metrics.
type Timings struct {
	Checkpoints base.Histogram
	// LastCheckpoint is when the last successful checkpoint ended, in Unix nanoseconds. It is 0
	// before the first.
	LastCheckpoint atomic.Int64
}

// Stores are the logs and databases of a node.
type Stores struct {
	FileLog, MemLog *raftlog.Log
	FileDB, MemDB   *msgstore.DB
	Saved           *SavedConsumers
	Timings         Timings
	// Checkpoints is held during a checkpoint, unless the checkpoint covers only memory streams.
	Checkpoints base.LongMutex

	cfg        Config
	sizes      sizes
	identity   atomic.Pointer[storedir.Identity] // as last saved
	identityMu sync.Mutex                        // held while the identity is saved
	payloads   *msgfile.Payloads
	broken     atomic.Pointer[error] // see Broken
	sweeper    sweeper

	memoryMu    sync.Mutex            // held during checkpoints of memory streams
	saveFailure atomic.Pointer[error] // error of the last checkpoint; the pointer is never nil
	lastSaved   atomic.Int64          // Clock.Elapsed at the last checkpoint
	unsaved     atomic.Int64          // messages and deltas applied to file streams since then
	savedLog    atomic.Uint64         // total bytes written to the log at the last checkpoint
}

// Open opens the logs and databases. The caller must run CheckpointFiles, CheckpointMemory,
// SaveConsumers and Watch.
func Open(cfg Config) (*Stores, error) {
	s := &Stores{cfg: cfg, sizes: sizesFor(cfg.LogRoom), Checkpoints: base.NewLongMutex()}
	s.saveFailure.Store(new(error))
	s.identity.Store(cfg.Identity)
	var memory sync.WaitGroup
	var memoryErr error
	memory.Go(func() { memoryErr = s.openMemory() })
	err := s.openFile()
	memory.Wait()
	if err = errors.Join(err, memoryErr); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Stores) openFile() (err error) {
	fs, dir := s.cfg.FS, s.cfg.Dir
	if err = storedir.ClearSpool(fs, dir); err != nil {
		return err
	}
	large := cmp.Or(s.cfg.LargeFrom, largeMessage)
	s.payloads, err = msgfile.OpenPayloads(fs, fs.PathJoin(dir, storedir.PayloadsDir), cmp.Or(s.cfg.LogSegment/8, s.sizes.messageFile))
	if err != nil {
		return fmt.Errorf("open payloads: %w", err)
	}
	if s.sizes.shrink > 1 {
		s.payloads.NoReuse()
	}
	s.FileLog, err = raftlog.Open(raftlog.Options{
		FS: fs, Dir: fs.PathJoin(dir, storedir.RaftDir), Logger: s.cfg.Logger, Clock: s.cfg.Clock, SegmentSize: s.cfg.LogSegment, Shrink: s.sizes.shrink,
		Locked:   func() error { return s.cfg.Identity.Claim(fs, dir) },
		Payloads: largeEntries{s.payloads, large}, PayloadEntry: s.cfg.LargeFrom, PayloadWrite: s.cfg.LargeFrom,
	})
	if err != nil {
		return fmt.Errorf("open raft log: %w", err)
	}
	s.FileDB, err = msgstore.Open(msgstore.Options{
		FS: fs, Dir: fs.PathJoin(dir, storedir.StreamsDir), Logger: s.cfg.Logger, BeforeSync: s.FileLog.SyncApplied, Damaged: s.cfg.Replicas.Damaged,
		Payloads: s.payloads, LinkLeast: large, LogEnds: s.logEnds, SealEpoch: s.FileLog.SealEpoch, SweepsLog: true, CatchUpStep: s.cfg.CatchUpStep,
		SegmentSize: s.sizes.messageFile, MemTableSize: s.sizes.memTable, Layout: s.Layout,
	})
	if err != nil {
		return fmt.Errorf("open message store: %w", err)
	}
	s.Saved, err = openSavedConsumers(fs, dir)
	if err != nil {
		return err
	}
	return s.dropStrayPayloads()
}

func (s *Stores) openMemory() (err error) {
	mem := memfs.New()
	s.MemLog, err = raftlog.Open(raftlog.Options{FS: mem, Dir: "raft", Logger: s.cfg.Logger, SegmentSize: memorySegment, RenewBytes: memoryRenewal})
	if err != nil {
		return fmt.Errorf("open raft log in memory: %w", err)
	}
	s.MemDB, err = msgstore.Open(msgstore.Options{FS: mem, Dir: "streams", Memory: true, Logger: s.cfg.Logger, CatchUpStep: s.cfg.CatchUpStep})
	if err != nil {
		return fmt.Errorf("open message store in memory: %w", err)
	}
	return nil
}

// largeMessage is the default of Config.LargeFrom.
const largeMessage = 512

// memorySegment is the segment size of the log of memory streams.
const memorySegment = 4 << 20

// memoryRenewal is twice what a group may propose without a commit; see rafthost.Options.
const memoryRenewal = 64 << 20

// Close closes everything that is open.
func (s *Stores) Close() error {
	var errs []error
	for _, db := range []*msgstore.DB{s.FileDB, s.MemDB} {
		if db != nil {
			errs = append(errs, db.Close())
		}
	}
	for _, l := range []*raftlog.Log{s.FileLog, s.MemLog} {
		if l != nil {
			errs = append(errs, l.Close())
		}
	}
	if s.payloads != nil {
		errs = append(errs, s.payloads.Close())
	}
	return errors.Join(errs...)
}

// DB returns the database of the memory streams or of the file streams.
func (s *Stores) DB(memory bool) *msgstore.DB {
	if memory {
		return s.MemDB
	}
	return s.FileDB
}

// Log returns the Raft log of the memory streams or of the file streams.
func (s *Stores) Log(memory bool) *raftlog.Log {
	if memory {
		return s.MemLog
	}
	return s.FileLog
}

// Replicas lists the replicas that have a log or a store, in memory or in files, in the order of
// their ids.
func (s *Stores) Replicas(memory bool) []msgstore.StoreID {
	ids := s.DB(memory).Stores()
	for _, g := range s.Log(memory).Groups() {
		ids = append(ids, msgstore.StoreID{Group: g.Group, Replica: g.Replica})
	}
	slices.SortFunc(ids, func(a, b msgstore.StoreID) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
	})
	return slices.Compact(ids)
}

// Remove deletes the log and the store of a replica that is not open.
func (s *Stores) Remove(memory bool, id msgstore.StoreID) error {
	return errors.Join(s.Log(memory).Group(id.Group, id.Replica).Remove(), s.DB(memory).Remove(id.Group, id.Replica))
}

// Watch runs until the node stops, and reports when a log or database can no longer be written.
func (s *Stores) Watch() {
	fileLog, memLog, files := s.FileLog.Failed(), s.MemLog.Failed(), s.FileDB.Failed()
	for {
		select {
		case <-fileLog:
			fileLog = nil
			s.failed(brokenLog, false, s.FileLog.Err())
		case <-memLog:
			memLog = nil
			s.failed(brokenLog, true, s.MemLog.Err())
		case <-files:
			files = nil
			s.failed(brokenStore, false, s.FileDB.Err())
		case <-s.cfg.Context.Done():
			return
		}
	}
}

func (s *Stores) failed(what string, memory bool, err error) {
	if s.cfg.Context.Err() != nil {
		return
	}
	s.cfg.Logger.Errorf("JetStream cannot write its %s: %v. Fix the cause, then restart the server", what, err)
	err = fmt.Errorf("JetStream cannot write its %s: %w", what, err)
	s.broken.Store(&err)
	s.cfg.Replicas.Broken(memory, what == brokenLog, err)
}

// Broken returns the error after which a log or a database can no longer be written, or nil.
func (s *Stores) Broken() error {
	if err := s.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// These name the parts of a node's storage that can fail permanently.
const (
	brokenLog   = "log"
	brokenStore = "message store"
)

// largeEntries stores a log entry in the payload files only if it has large messages, which the
// message store can then refer to instead of copying them.
type largeEntries struct {
	*msgfile.Payloads
	least int // minimum size of a large message, in bytes
}

func (l largeEntries) Put(group base.GroupID, replica base.ReplicaID, index uint64, data []byte, part int) []byte {
	if !groupstate.HasLarge(data, uint64(l.least)) {
		return nil
	}
	return l.Payloads.Put(group, replica, index, data, part)
}

// logEnds returns the range of entries in a replica's log: those after first, up to and including
// last.
func (s *Stores) logEnds(id msgstore.StoreID) (first, last uint64) {
	log := s.FileLog.Group(id.Group, id.Replica)
	last, err := log.LastIndex()
	if err != nil {
		return 0, 0 // it is unknown which entries a damaged log needs
	}
	return log.Released(), last
}

func (s *Stores) dropStrayPayloads() error {
	known := map[msgstore.StoreID]bool{}
	for _, id := range s.Replicas(false) {
		known[id] = true
	}
	return s.payloads.Keep(func(id msgstore.StoreID) bool { return known[id] })
}
