package raftlog

import (
	"errors"
	"slices"
	"sort"
	"sync"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
)

// Group is the log of one replica of one group. It implements raft.Storage (embed it to override
// Snapshot) and is safe for concurrent use.
//
// Entries are visible as soon as Append is called, before they are durable. With asynchronous
// storage writes, raft reads them only when its owner says so; see AllowEarlyApply. HardState and
// ConfState return the values that have been written to the file.
type Group struct {
	log *Log
	key groupKey

	mu sync.Mutex
	// err, once set, is returned by every method. It means that the replica was removed or is
	// damaged.
	err error

	// The visible log is (base.index, last]. The entry at base is compacted, but its term is known.
	// terms lists the positions at which the term changes.
	base  position
	last  uint64
	terms []position
	// tail holds the last len(tail) entries of the visible log, including all that are not written
	// yet.
	tail      []*pb.Entry
	tailBytes int64
	// stable is the last index up to which the visible log is in the files. All later entries are
	// in tail.
	stable uint64
	// snapshots counts the batches with a snapshot that are not written yet.
	snapshots int

	// These fields describe the content of the files. written is the last entry there, and
	// writtenBase is where the log there begins. writtenBase differs from base while a snapshot
	// waits to be written.
	hard        hardState
	conf        []byte
	writtenBase position
	written     position
	// runs locates the entries (writtenBase, written] in the files, oldest first. parted means that
	// the next entry must begin a new run.
	runs   []run
	parted bool

	// stretches are the intact parts of a damaged replica's log, and held is the oldest file that
	// they need.
	stretches []stretch
	held      *segment

	// queued and completed count the replica's batches. Log.mu guards them.
	queued, completed uint64

	// The following fields belong to the writer goroutine.

	// seq is the number of the last record. anchor is the file with the last anchor. anchorNeeds is
	// the file with the oldest entry that precedes the anchor and that the anchor relies on, or
	// nil.
	seq                 uint64
	anchor, anchorNeeds *segment
	// away counts the batches on the detour.
	away int
	// epoch and file are the epoch and file number of the last record, for the directories.
	epoch uint64
	file  uint64
	// newer and older link the groups that have a tail, in the order of their last append.
	newer, older *Group
}

var _ raft.Storage = (*Group)(nil)

// run is a range of at most runSpan bytes in one file. It holds the entries from first up to the
// next run's first, interleaved with records of other groups.
type run struct {
	first uint64
	seg   *segment
	at    int64
}

// runSpan limits how many bytes must be read to find one entry. A smaller span would need more
// memory for runs.
const runSpan = 16 << 10

// ID returns the group's ID.
func (g *Group) ID() base.GroupID { return g.key.group }

// Replica returns the replica's ID.
func (g *Group) Replica() base.ReplicaID { return g.key.replica }

// Err returns why the replica cannot be used: ErrRemoved, or a corruption error that describes the
// damage. It returns nil while the log is intact.
func (g *Group) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}

func (g *Group) InitialState() (*pb.HardState, *pb.ConfState, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return nil, nil, g.err
	}
	m, err := decodeConf(g.conf)
	if err != nil {
		return nil, nil, err
	}
	return g.hard.proto(), m.ConfState, nil
}

// HardState returns the last hard state in the files, which is empty if there is none.
func (g *Group) HardState() *pb.HardState {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hard.proto()
}

// ConfState returns the last conf mark in the files. Its ConfState is never nil.
func (g *Group) ConfState() (ConfMark, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return ConfMark{}, g.err
	}
	return decodeConf(g.conf)
}

func (g *Group) FirstIndex() (uint64, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.base.index + 1, g.err
}

func (g *Group) LastIndex() (uint64, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.last, g.err
}

// Base returns the position after which the log begins, which is that of the last compaction or
// snapshot.
func (g *Group) Base() (index, term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.base.index, g.base.term
}

// Released returns the index up to which nothing more will be written to the files. Entries up to
// that index are compacted, or replaced by a snapshot that is already written.
func (g *Group) Released() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.writtenBase.index
}

// Term implements raft.Storage. It never reads from a file.
func (g *Group) Term(index uint64) (uint64, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.err != nil:
		return 0, g.err
	case index < g.base.index:
		return 0, raft.ErrCompacted
	case index > g.last:
		return 0, raft.ErrUnavailable
	}
	return g.termLocked(index), nil
}

// termLocked returns the term of an index within [base, last].
func (g *Group) termLocked(index uint64) uint64 { return termAt(g.base, g.terms, index) }

// termAt returns the term of an index, given the positions after base at which the term changes.
func termAt(base position, terms []position, index uint64) uint64 {
	i := sort.Search(len(terms), func(i int) bool { return terms[i].index > index })
	if i == 0 {
		return base.term
	}
	return terms[i-1].term
}

// Snapshot implements raft.Storage. The log has no snapshots of the state machine, so the owner has
// to override this method.
func (g *Group) Snapshot() (*pb.Snapshot, error) {
	return nil, raft.ErrSnapshotTemporarilyUnavailable
}

// extendLocked makes a batch visible.
func (g *Group) extendLocked(b *Batch) {
	if s := b.Snapshot; s != nil {
		g.base = position{s.Index, s.Term}
		g.last, g.stable = s.Index, s.Index
		g.snapshots++
		g.terms = nil
		g.dropTailLocked(len(g.tail))
	}
	if len(b.Entries) == 0 {
		return
	}
	first := b.Entries[0].GetIndex()
	// Call Assert only on failure, because its arguments would be allocated every time.
	if first <= g.base.index || first > g.last+1 {
		base.Assert(false, "%s/%s: entries from %d appended to log (%d, %d]",
			g.key.group, g.key.replica, first, g.base.index, g.last)
	}
	if first <= g.last {
		g.truncateLocked(first)
	}
	for i, e := range b.Entries {
		if e.GetIndex() != first+uint64(i) {
			base.Assert(false, "%s/%s: entry %d follows entry %d",
				g.key.group, g.key.replica, e.GetIndex(), first+uint64(i)-1)
		}
		g.appendTermLocked(e.GetIndex(), e.GetTerm())
	}
	g.tail = append(g.tail, b.Entries...)
	g.countTailLocked(b.Entries, 1)
}

// truncateLocked drops the visible entries from index on.
func (g *Group) truncateLocked(index uint64) {
	keep := max(0, len(g.tail)-int(g.last+1-index))
	g.countTailLocked(g.tail[keep:], -1)
	clear(g.tail[keep:])
	g.tail = g.tail[:keep]
	g.last = index - 1
	g.stable = min(g.stable, g.last)
	for n := len(g.terms); n > 0 && g.terms[n-1].index >= index; n-- {
		g.terms = g.terms[:n-1]
	}
}

// appendTermLocked extends the visible log by the entry after last, and records its term.
func (g *Group) appendTermLocked(index, term uint64) {
	if term != g.termLocked(g.last) {
		g.terms = append(g.terms, position{index, term})
	}
	g.last = index
}

// dropTailLocked drops the n oldest entries of the tail.
func (g *Group) dropTailLocked(n int) {
	g.countTailLocked(g.tail[:n], -1)
	clear(g.tail[:n])
	g.tail = g.tail[n:]
	if len(g.tail) == 0 {
		g.tail = nil
	}
}

// countTailLocked notes that entries came into memory (sign 1) or left it (-1).
func (g *Group) countTailLocked(entries []*pb.Entry, sign int64) {
	var size int64
	for _, e := range entries {
		size += entryMemory(e)
	}
	g.tailBytes += sign * size
	g.log.cached.Add(sign * size)
}

// tailFirstLocked returns the index of the first entry of the tail.
func (g *Group) tailFirstLocked() uint64 { return g.last + 1 - uint64(len(g.tail)) }

// entryMemory returns roughly how many bytes of memory an entry uses.
func entryMemory(e *pb.Entry) int64 { return int64(len(e.Data)) + 144 }

// Compact releases all entries up to index, whose effects the owner must have made durable. It is
// cheap, because files are recycled later in the background. An index beyond the last written entry
// is reduced to that entry. Released entries may reappear after a restart for as long as the files
// have them. For a damaged replica, Compact releases all entries.
func (g *Group) Compact(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.releaseLocked()
	index = min(index, g.stable)
	if g.err != nil || index <= g.base.index {
		return
	}
	g.compactLocked(position{index, g.termLocked(index)})
}

func (g *Group) compactLocked(to position) {
	if drop := int64(to.index) - int64(g.tailFirstLocked()) + 1; drop > 0 {
		g.dropTailLocked(int(min(drop, int64(len(g.tail)))))
	}
	i := sort.Search(len(g.terms), func(i int) bool { return g.terms[i].index > to.index })
	g.terms = slices.Delete(g.terms, 0, i)
	if len(g.terms) == 0 {
		g.terms = nil
	}
	g.base, g.writtenBase = to, to
	defer g.repinLocked(g.pinnedLocked())
	g.trimRunsLocked()
}

// trimRunsLocked drops the runs that hold compacted entries only.
func (g *Group) trimRunsLocked() {
	if g.writtenBase.index >= g.written.index {
		g.runs = nil
		return
	}
	n := 0
	for n+1 < len(g.runs) && g.runs[n+1].first <= g.writtenBase.index+1 {
		n++
	}
	g.runs = slices.Delete(g.runs, 0, n)
}

// pinnedLocked returns the file that holds the oldest retained entry, or nil.
func (g *Group) pinnedLocked() *segment {
	if len(g.runs) == 0 {
		return nil
	}
	return g.runs[0].seg
}

// repinLocked moves the group's pin from the file old to the right file after runs has changed.
func (g *Group) repinLocked(old *segment) {
	now := g.pinnedLocked()
	if now == old {
		return
	}
	if now != nil {
		now.pins.Add(1)
	}
	if old != nil && old.pins.Add(-1) == 0 {
		g.log.wakeReclaim()
	}
}

// wroteLocked records that the batch c was written to seg at the offset at. The visible log must
// already have the terms of its entries.
func (g *Group) wroteLocked(seg *segment, at int64, c *writtenBatch) {
	defer g.repinLocked(g.pinnedLocked())
	if c.hasHard {
		g.hard = c.hard
	}
	if c.conf != nil {
		g.conf = c.conf
	}
	if c.hasSnapshot {
		g.writtenBase, g.written, g.runs = c.snapshot, c.snapshot, nil
		g.snapshots--
	}
	if c.first == 0 {
		return
	}
	// A run is continued only by the directly following entry, so that the entries within a run are
	// in order.
	n := len(g.runs)
	for n > 0 && g.runs[n-1].first >= c.first {
		n--
	}
	clear(g.runs[n:])
	g.runs = g.runs[:n]
	follows := c.first == g.written.index+1
	if !follows || g.parted || n == 0 || g.runs[n-1].seg != seg || at-g.runs[n-1].at >= runSpan {
		g.runs = append(g.runs, run{first: c.first, seg: seg, at: at})
		g.parted = false
	}
	g.written = c.last
	g.trimRunsLocked() // the old runs of rewritten entries; see Renew
	// If index and term match, the logs are equal up to there. Otherwise a queued batch overwrites
	// this batch.
	if at := c.last.index; g.snapshots == 0 && at > g.stable && at <= g.last && g.termLocked(at) == c.last.term {
		g.stable = at
	}
}

// writtenBatch describes how a batch has changed the content of the files.
type writtenBatch struct {
	hasHard     bool
	hard        hardState
	conf        []byte
	hasSnapshot bool
	snapshot    position
	// first is the index of the first entry, or 0 if there is none. last is the position of the
	// last entry.
	first uint64
	last  position
	// applied is Batch.Applied.
	applied uint64
}

// Entries implements raft.Storage. It may return fewer entries than maxSize allows, but returns at
// least one. An entry that is no longer in memory is read from its file. If that is damaged, the
// error is marked as corruption and the replica becomes unusable.
func (g *Group) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	g.mu.Lock()
	switch {
	case g.err != nil:
		defer g.mu.Unlock()
		return nil, g.err
	case lo <= g.base.index:
		g.mu.Unlock()
		return nil, raft.ErrCompacted
	case lo >= hi:
		g.mu.Unlock()
		return nil, nil
	case hi > g.last+1:
		g.mu.Unlock()
		return nil, raft.ErrUnavailable
	}
	tailFirst := g.tailFirstLocked()
	if lo >= tailFirst {
		defer g.mu.Unlock()
		return limited(g.tail[lo-tailFirst:hi-tailFirst], maxSize), nil
	}
	runs, hi := g.runsLocked(lo, min(hi, tailFirst))
	g.mu.Unlock()
	entries, err := g.readRuns(runs, lo, hi, maxSize, false)
	for _, r := range runs {
		if r.seg.readers.Add(-1) == 0 && r.seg.pins.Load() == 0 {
			g.log.wakeReclaim()
		}
	}
	switch {
	case errors.Is(err, raft.ErrCompacted):
		if len(entries) > 0 {
			return entries, nil
		}
		return nil, raft.ErrCompacted // unwrapped, because raft compares it with ==
	case base.IsCorrupt(err):
		g.damage(err, lo+uint64(len(entries)))
	}
	if err != nil {
		return nil, err
	}
	return entries, nil
}

// limited returns a copy of the first entries, as many as maxSize allows and at least one.
func limited(entries []*pb.Entry, maxSize uint64) []*pb.Entry {
	n, size := 0, uint64(0)
	for n < len(entries) {
		size += entrySize(len(entries[n].Data))
		if size > maxSize && n > 0 {
			break
		}
		n++
	}
	return append(make([]*pb.Entry, 0, n), entries[:n]...)
}

// entrySize returns roughly how many bytes an entry takes in a Raft message.
func entrySize(data int) uint64 { return uint64(data) + 16 }

// maxReadRuns limits how many runs one read covers.
const maxReadRuns = 64

// runsLocked returns a copy of the runs that hold [lo, hi), and the end of the range that they
// cover. It counts a reader on each of their files.
func (g *Group) runsLocked(lo, hi uint64) ([]run, uint64) {
	from := sort.Search(len(g.runs), func(i int) bool { return g.runs[i].first > lo })
	base.Assert(from > 0, "%s/%s: no run holds entry %d of (%d, %d]",
		g.key.group, g.key.replica, lo, g.base.index, g.last)
	from--
	to := from + 1
	for to < len(g.runs) && g.runs[to].first < hi && to-from < maxReadRuns {
		to++
	}
	if to < len(g.runs) {
		hi = min(hi, g.runs[to].first)
	}
	runs := slices.Clone(g.runs[from:to])
	for _, r := range runs {
		r.seg.readers.Add(1)
	}
	return runs, hi
}

// damage takes the replica out of use because the entry at index cannot be read.
func (g *Group) damage(err error, index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err == nil {
		g.err = err
		s := g.stretchLocked()
		if s, ok := s.cut(anchor{s.base, position{index - 1, termAt(s.base, s.terms, index-1)}}); ok {
			g.keepLocked([]stretch{s})
		}
		g.dropLocked()
		g.log.opts.Logger.Debugf("raft log of %s/%s: %v", g.key.group, g.key.replica, err)
	}
}

// dropLocked releases all entries of a replica that has an error.
func (g *Group) dropLocked() {
	g.dropTailLocked(len(g.tail))
	old := g.pinnedLocked()
	g.runs = nil
	g.repinLocked(old)
}

// Remove deletes the replica's log, durably, and waits for that. It must not be
// called from a completion callback. Afterwards the replica may be forgotten;
// appends that come later fail with ErrRemoved.
func (g *Group) Remove() error {
	done := make(chan error, 1)
	g.mu.Lock()
	if g.err == ErrRemoved {
		g.mu.Unlock()
		return nil
	}
	g.err = ErrRemoved
	g.releaseLocked()
	g.dropLocked()
	closed := !g.log.enqueue(pending{g: g, remove: true, done: func(err error) { done <- err }})
	g.mu.Unlock()
	if closed {
		return ErrClosed
	}
	return <-done
}

// evictLocked drops the oldest written entries from memory, up to the index upTo, until at most
// limit bytes of entries are left.
func (g *Group) evictLocked(limit int64, upTo uint64) {
	written := max(0, int64(min(g.stable, upTo))-int64(g.tailFirstLocked())+1)
	n, left := 0, g.tailBytes
	for n < int(written) && left > limit {
		left -= entryMemory(g.tail[n])
		n++
	}
	g.dropTailLocked(n)
}
