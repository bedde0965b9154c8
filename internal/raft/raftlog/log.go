package raftlog

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
)

var (
	// ErrClosed is the result of an append to a closed log.
	ErrClosed = errors.New("raft log is closed")
	// ErrRemoved is the result of using a replica that was removed.
	ErrRemoved = errors.New("replica was removed from the raft log")
	// ErrCompacted is returned by Entries for compacted entries.
	ErrCompacted = raft.ErrCompacted
	// ErrInUse is returned by Open for a directory that another process holds.
	ErrInUse = errors.New("raft log directory is in use")
)

// Options configures a log. For all fields except FS and Dir, the zero value selects the default.
type Options struct {
	// FS holds the files. With memfs the log lives in memory. Set a small SegmentSize then, because
	// several files stay in use.
	FS  vfs.FS
	Dir string
	// SegmentSize is the length of a file in bytes. The default is 16 MiB. With shorter files, a
	// busy new log spends less effort on files that it does not use yet.
	SegmentSize int64
	// Shrink makes the default SegmentSize this many times smaller, for a small disk. It may differ
	// from one start to the next.
	Shrink float64
	// KeepSegments is how many files may be in use before the oldest is recycled, provided that
	// nothing in it is needed. The default is 2, or 4 with the default SegmentSize. With a higher
	// number, the state of idle groups is copied forward less often.
	KeepSegments int
	// PressureSegments is how many files may be in use before Pressure names the groups that hold
	// back the oldest files. The default is 4, or 16 with the default SegmentSize.
	PressureSegments int
	// RenewBytes lets Group.Renew move so many bytes of entries, although they overfill a file. It
	// is for a log in memory; on a disk, only the room of the file is certain.
	RenewBytes int64
	// CacheBytes limits the written entries that are kept in memory; the default is 64 MiB.
	// GroupCacheBytes limits the applied entries that one group keeps in memory; the default is 8
	// MiB.
	CacheBytes      int64
	GroupCacheBytes int64
	Logger          base.Logger
	// Clock times the syncs of relaxed batches. The default is the system clock.
	Clock base.Clock
	// Stamp returns the random stamp of a new file. Clients must not be able to guess it. The
	// default uses the system's random source.
	Stamp func() uint64
	// Payloads stores the data of large entries. If it is nil, the data stays in the log.
	Payloads Payloads
	// An entry goes to Payloads if it has at least PayloadEntry bytes and its replica writes at
	// least PayloadWrite bytes of such entries at once. The second condition exists because
	// payloads need their own sync. The defaults are 16 KiB and 64 KiB.
	PayloadEntry, PayloadWrite int
	// Locked, if not nil, is called once the directory is locked, before any file is read.
	Locked func() error

	// longest is the length that a file may have had at another start.
	longest int64
}

// LargeEntry is the default of Options.PayloadEntry.
const LargeEntry = 16 << 10

func (o Options) withDefaults() Options {
	if o.SegmentSize == 0 {
		o.longest, o.KeepSegments, o.PressureSegments = 16<<20, cmp.Or(o.KeepSegments, 4), cmp.Or(o.PressureSegments, 16)
		o.SegmentSize = int64(float64(o.longest)/max(o.Shrink, 1)) / firstSize * firstSize
	}
	o.SegmentSize = max(o.SegmentSize, 2*dataStart)
	o.longest = max(o.longest, o.SegmentSize)
	o.KeepSegments = cmp.Or(o.KeepSegments, 2)
	o.PressureSegments = cmp.Or(o.PressureSegments, 4)
	o.CacheBytes = cmp.Or(o.CacheBytes, 64<<20)
	o.GroupCacheBytes = cmp.Or(o.GroupCacheBytes, 8<<20)
	o.PayloadEntry = cmp.Or(o.PayloadEntry, LargeEntry)
	o.PayloadWrite = cmp.Or(o.PayloadWrite, 64<<10)
	if o.Logger == nil {
		o.Logger = base.NopLogger{}
	}
	if o.Clock == nil {
		o.Clock = base.SystemClock
	}
	if o.Stamp == nil {
		o.Stamp = randomStamp
	}
	return o
}

func randomStamp() uint64 {
	var b [8]byte
	_, err := rand.Read(b[:])
	base.Assert(err == nil, "system random source: %v", err)
	return binary.LittleEndian.Uint64(b[:])
}

// Batch is the data that one replica stores atomically. The log keeps Entries in memory for
// readers, so the entries and their data must never change afterwards. The other fields must not
// change until the batch is completed.
type Batch struct {
	Group   base.GroupID
	Replica base.ReplicaID
	// HardState is nil if unchanged.
	HardState *pb.HardState
	// Snapshot, if not nil, takes effect before Entries.
	Snapshot *SnapshotMark
	// ConfState, if not nil, replaces the conf mark, including the mark in Snapshot.
	ConfState *ConfMark
	// Entries are consecutive. They replace all existing entries from the first entry's index on.
	Entries []*pb.Entry
	// MustSync forces a sync even if only the commit index has changed. All other changes are
	// synced before completion anyway, unless the batch is Relaxed.
	MustSync bool
	// Relaxed completes the batch as soon as it is written. It is synced with the next batch that
	// is not relaxed, or after RelaxedDelay. No other server may rely on it before that.
	Relaxed bool
	// CallerWrites means that Append does not wake the writer, and the caller calls WriteHere.
	CallerWrites bool
	// Applied is the index that the replica has applied. Later entries will be read soon.
	Applied uint64
}

// RelaxedDelay is the longest time between the write of a relaxed batch and the start of its sync.
const RelaxedDelay = 100 * time.Millisecond

// SnapshotMark makes the log restart after a snapshot, whose state the owner has already made
// durable.
type SnapshotMark struct {
	Index, Term uint64
	// ConfState, if not nil, becomes the conf mark at Index, together with Members.
	ConfState *pb.ConfState
	Members   []byte
}

// ConfMark is the Raft configuration after applying the log up to Index.
type ConfMark struct {
	Index     uint64
	ConfState *pb.ConfState
	// Members is the owner's description of the members. The log treats it as opaque.
	Members []byte
}

// GroupInfo describes a replica that Open found.
type GroupInfo struct {
	Group   base.GroupID
	Replica base.ReplicaID
	// Damaged is a corruption error that says what is wrong with this replica's log, or nil. If it
	// is set, the other fields are meaningless, and the replica accepts only Remove and Repair.
	Damaged               error
	FirstIndex, LastIndex uint64
	HardState             *pb.HardState
}

// Stats holds counters since Open, and the current size of the log.
type Stats struct {
	Batches, Writes, Syncs, BytesWritten uint64
	Segments                             int
	// Entries counts the entries written. Size is the total size of all files in bytes.
	Entries uint64
	Size    int64
	// SyncTimes is the live histogram, not a copy.
	SyncTimes *base.Histogram
}

// Log is the write-ahead log of all groups of a node. All methods are safe for
// concurrent use.
type Log struct {
	opts Options
	fs   vfs.FS
	lock io.Closer

	// writing guards writer. The writer goroutine holds it except while it waits for work.
	writing base.LongMutex
	writer  *writer

	// mu is locked after Group.mu.
	mu        sync.Mutex
	queue     []pending
	returned  []pending // batches back from the detour, written before the queue
	closed    bool
	impatient bool // see StopWaiting
	err       error
	proofs    []chan error // the callers that wait in SealEpoch
	// early says how many batches of a replica must be completed until all entries that it may have
	// applied are durable. progress is signalled, on mu, after each write.
	early    map[*Group]uint64
	progress sync.Cond

	backlog atomic.Int64 // see Backlog

	wake    chan struct{}
	reclaim atomic.Bool
	shared  atomic.Bool // see IsShared
	part    politePart
	// trim is the number of spare files to keep, plus one. 0 means that no Trim is requested.
	trim atomic.Int64
	// retirement says how far Retire has come; see notRetiring.
	retirement atomic.Int64
	hasRemoved atomic.Bool // see HasRemoved
	// relaxed means that relaxed batches may be completed but not durable. syncDue means that it is
	// time to sync them.
	relaxed, syncDue atomic.Bool
	// markDue means that the writer has been idle for a while.
	markDue atomic.Bool
	failed  chan struct{}
	// spaceErr is the error from the last attempt to allocate the next file.
	spaceErr atomic.Pointer[error]
	stopped  chan struct{}

	// groupsMu is locked before Group.mu.
	groupsMu sync.RWMutex
	groups   map[groupKey]*Group
	// removed holds the replicas that were removed, so that a late append does not bring one back.
	// Their IDs are never used again.
	removed map[groupKey]struct{}

	// segments are the files in use, oldest first; the last is written to. The
	// writer goroutine changes it under segmentsMu.
	segmentsMu sync.Mutex
	segments   []*segment
	rotated    chan struct{} // see Rotated

	// opened and synced are places in the log (see offsetBits). syncs is signalled after each sync.
	opened uint64
	synced atomic.Uint64
	syncs  chan struct{}
	// highest is the highest ID of a replica that the log has or had. It changes under groupsMu.
	highest atomic.Uint64

	// cached is the sum of all Group.tailBytes.
	cached atomic.Int64

	// lostUnknown means that Open found damage and does not know which groups it affects.
	lostUnknown bool

	stats struct{ batches, writes, syncs, bytes, entries atomic.Uint64 }
	// syncTimes measures the duration of each sync of records.
	syncTimes base.Histogram
	syncTime  atomic.Int64 // see SyncTime
}

// pending is a batch in the queue.
type pending struct {
	g      *Group
	batch  Batch
	remove bool
	renew  bool    // see Group.Renew
	repair *Repair // see Group.Repair
	// err, if not nil, is the batch's result, and nothing is written.
	err  error
	size int64
	done func(error)
	// The following fields belong to the detour. large means that some entries may go to the
	// payloads. polite means that other replicas use the log.
	large, polite, returned bool
	// refs holds the references that replace the entries' data. payloads is how many of the
	// referenced bytes are not durable yet, and lost is the error from syncing them.
	refs     [][]byte
	payloads int
	lost     error
}

// Append makes b durable and then calls done, which may be nil, with the result. The entries are
// visible to readers at once. The batches of a replica complete in the order of the calls, on the
// writer goroutine or in WriteHere, so done must be quick and must not call Append, Remove or
// Close. Only after Close does Append call done. Appends for the same group must not be concurrent.
//
// Append never waits for the disk. Callers bound their appends, with the help of Backlog.
//
// ErrRemoved and corruption errors concern only this replica. Any other error means that the whole
// log has failed, and nothing can be appended any more.
func (l *Log) Append(b Batch, done func(error)) {
	size := int64(sizeBound(&b, nil, nil))
	g := l.Group(b.Group, b.Replica)
	g.mu.Lock()
	p := pending{g: g, batch: b, size: size, done: done, err: g.err}
	select {
	case <-l.failed:
		// The writer answers with the error of the log.
	default:
		if g.err == nil {
			g.extendLocked(&b)
		}
	}
	queued := l.enqueue(p)
	g.mu.Unlock()
	if !queued && done != nil {
		done(ErrClosed)
	}
}

// syncRelaxed makes all completed relaxed batches durable.
func (l *Log) syncRelaxed() error {
	if !l.relaxed.Load() {
		return nil
	}
	done := make(chan error, 1)
	if !l.enqueue(pending{batch: Batch{MustSync: true}, done: func(err error) { done <- err }}) {
		<-l.stopped // the writer syncs before it stops
		return l.Err()
	}
	return <-done
}

// Backlog returns the bytes of the batches that were appended and are not completed yet.
func (l *Log) Backlog() int64 { return l.backlog.Load() }

// SyncTime returns a moving average of the time that a sync of records takes.
func (l *Log) SyncTime() time.Duration { return time.Duration(l.syncTime.Load()) }

// enqueue hands p to the writer. It returns false after Close.
func (l *Log) enqueue(p pending) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.queue = append(l.queue, p)
	l.backlog.Add(p.size)
	if p.g != nil {
		p.g.queued++
	}
	if len(l.queue) == 1 && !p.batch.CallerWrites {
		l.wakeWriter()
	}
	return true
}

func (l *Log) wakeWriter() {
	base.Wake(l.wake)
}

func (l *Log) wakeMark() {
	l.markDue.Store(true)
	l.wakeWriter()
}

func (l *Log) wakeSync() {
	l.syncDue.Store(true)
	l.wakeWriter()
}

// Trim deletes all but keep of the files that wait to be recycled, provided that no file was filled
// since the last call. If keep is 0 and nothing was written, it also deletes the preallocated next
// file. It does not wait for the writer.
func (l *Log) Trim(keep int) {
	l.trim.Store(int64(keep) + 1)
	l.wakeWriter()
}

func (l *Log) wakeReclaim() {
	l.reclaim.Store(true)
	l.wakeWriter()
}

// Group returns the log of a replica. The log of an unknown replica is empty until its first
// append.
func (l *Log) Group(group base.GroupID, replica base.ReplicaID) *Group {
	key := groupKey{group, replica}
	l.groupsMu.RLock()
	g := l.groups[key]
	l.groupsMu.RUnlock()
	if g != nil {
		return g
	}
	l.groupsMu.Lock()
	defer l.groupsMu.Unlock()
	if g = l.groups[key]; g == nil {
		g = &Group{log: l, key: key}
		l.noteReplica(replica)
		if _, ok := l.removed[key]; ok {
			g.err = ErrRemoved
			return g
		}
		l.groups[key] = g
	}
	return g
}

// Groups lists the replicas that have any data in the log, in order of their IDs.
func (l *Log) Groups() []GroupInfo {
	var infos []GroupInfo
	for _, g := range l.allGroups() {
		g.mu.Lock()
		if g.err != ErrRemoved && (g.last > 0 || g.hard != hardState{} || g.conf != nil || g.err != nil) {
			infos = append(infos, GroupInfo{
				Group: g.key.group, Replica: g.key.replica, Damaged: g.err,
				FirstIndex: g.base.index + 1, LastIndex: g.last, HardState: g.hard.proto(),
			})
		}
		g.mu.Unlock()
	}
	slices.SortFunc(infos, func(a, b GroupInfo) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
	})
	return infos
}

func (l *Log) allGroups() []*Group {
	l.groupsMu.RLock()
	defer l.groupsMu.RUnlock()
	return slices.AppendSeq(make([]*Group, 0, len(l.groups)), maps.Values(l.groups))
}

// LostUnknown reports whether Open found damage that may have destroyed further groups without a
// trace, beyond those reported as damaged. A replica that should be in this log but is not must
// then count as damaged, not as new.
func (l *Log) LostUnknown() bool { return l.lostUnknown }

// Failed returns a channel that is closed when a write or a sync has failed. Err returns the cause.
func (l *Log) Failed() <-chan struct{} { return l.failed }

// Err returns the error that made the log fail, or nil.
func (l *Log) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// SpaceErr returns the error from the last attempt to allocate the next file or to write, usually
// because the disk is full. It returns nil if that attempt succeeded. The log continues until the
// current file is full too. Trim triggers another attempt.
func (l *Log) SpaceErr() error {
	if err := l.spaceErr.Load(); err != nil {
		return *err
	}
	return nil
}

// Pressure lists the groups whose entries hold back the oldest files while there are more than
// Options.PressureSegments files. These groups should be checkpointed first.
func (l *Log) Pressure() []base.GroupID {
	var ids []base.GroupID
	if _, excess := l.pressedFiles(); excess > 0 {
		for _, g := range l.holders(excess) {
			ids = append(ids, g.key.group)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Blocking lists those replicas under Pressure that hold back the oldest file, and so all others.
func (l *Log) Blocking() []*Group {
	if oldest, excess := l.pressedFiles(); excess > 0 {
		return l.holders(oldest)
	}
	return nil
}

// pressedFiles returns the numbers of the oldest and the newest file that must go for the pressure
// to end. Both are 0 without pressure.
func (l *Log) pressedFiles() (oldest, newest uint64) {
	l.segmentsMu.Lock()
	defer l.segmentsMu.Unlock()
	if n := len(l.segments) - l.opts.PressureSegments; n > 0 {
		return l.segments[0].number, l.segments[n-1].number
	}
	return 0, 0
}

// holders lists the replicas that hold back a file up to that number.
func (l *Log) holders(number uint64) (groups []*Group) {
	for _, g := range l.allGroups() {
		g.mu.Lock()
		if s := cmp.Or(g.held, g.pinnedLocked()); s != nil && s.number <= number {
			groups = append(groups, g)
		}
		g.mu.Unlock()
	}
	return groups
}

// Rotated is signalled when the log has begun another file, which is when Pressure can arise.
func (l *Log) Rotated() <-chan struct{} { return l.rotated }

// Stats returns the counters.
func (l *Log) Stats() Stats {
	l.segmentsMu.Lock()
	defer l.segmentsMu.Unlock()
	return Stats{
		Batches: l.stats.batches.Load(), Writes: l.stats.writes.Load(), Syncs: l.stats.syncs.Load(),
		BytesWritten: l.stats.bytes.Load(), Segments: len(l.segments),
		Entries: l.stats.entries.Load(), Size: int64(len(l.segments)) * l.opts.SegmentSize, SyncTimes: &l.syncTimes,
	}
}

// Close writes the queued batches, stops the writer and unlocks the directory. No read of entries
// may be in progress.
func (l *Log) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return ErrClosed
	}
	l.closed = true
	l.mu.Unlock()
	l.wakeWriter()
	<-l.stopped
	errs := []error{l.Err()}
	for _, s := range l.segments {
		errs = append(errs, s.file.Close())
	}
	errs = append(errs, l.lock.Close())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close raft log: %w", err)
	}
	return nil
}
