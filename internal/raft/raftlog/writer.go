package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"weir/internal/base"
)

// maxWrite limits the bytes that are gathered for one write and one sync. A single larger batch is
// written on its own.
const maxWrite = 8 << 20

// maxSpareItems bounds the length of a queue that is kept for reuse.
const maxSpareItems = 4096

// writer is the state of the writer goroutine.
type writer struct {
	l     *Log
	maker maker
	items []pending // the batches that were last taken from the queue

	// seg is the file that is being written, and off is the offset of the next write.
	seg *segment
	off int64
	// next is the number of the next file, and low is the number of the oldest file that is needed.
	next, low uint64

	// epoch is the epoch of the next record. epochOpen means that records of that epoch have been
	// encoded, the first at epochStart. unsynced means that some of them have been written.
	epoch      uint64
	epochOpen  bool
	epochStart int64
	unsynced   bool
	// timed means that a timer is set for the sync of relaxed batches.
	timed bool
	// marking means that a timer is set for the mark of the last epoch.
	marking bool
	// closed lists the groups in the epochs from closedFrom up to the previous epoch, current the
	// groups in this epoch, and file the groups in this file. sealed is the number of the previous
	// file until its mark is written.
	closed, current, file []*Group
	closedFrom            uint64
	sealed                uint64
	// trimmed is the end of the log at the last call of Trim.
	trimmed written
	// renewed is how many bytes renewals have read and other batches have not yet written since.
	renewed int64

	// buf holds the records of the next write. batches lists the batches that the write completes,
	// in order.
	buf []byte
	// payloads is how many payload bytes buf refers to that are not durable yet.
	payloads int
	batches  []*pending
	placed   []placed
	sync     bool

	// newest and oldest are the ends of the list of groups that have a tail in memory.
	newest, oldest *Group

	spare  recycler
	detour *detour
}

// written is the position of the end of the log.
type written struct {
	file uint64
	off  int64
}

// placed describes a batch's record in buf.
type placed struct {
	g      *Group
	at     int64
	remove bool
	wrote  writtenBatch
}

// run is the writer goroutine.
func (w *writer) run() {
	defer close(w.l.stopped)
	w.l.writing.Lock()
	for {
		items, closed := w.take(w.items)
		w.items = items
		if len(items) > 0 {
			w.process(items)
		}
		w.prove(true)
		if w.l.syncDue.Swap(false) {
			w.timed = false
			w.sync = w.l.relaxed.Load()
			w.flush()
		}
		w.spare.poll(w)
		if w.l.reclaim.Swap(false) {
			w.reclaimFiles(w.l.opts.KeepSegments)
		}
		if trim := w.l.trim.Swap(0); trim > 0 {
			w.trim(int(trim - 1))
		}
		w.retire()
		if len(items) > 0 {
			continue
		}
		if closed && w.detour.away == 0 {
			w.finish()
			w.answerProofs(ErrClosed)
			return
		}
		if w.l.markDue.Swap(false) {
			w.marking = false
			w.mark()
		}
		w.markLater()
		w.l.writing.Unlock()
		<-w.l.wake
		w.l.writing.Lock()
	}
}

// markLater sets the timer for the mark of the last epoch, if that lacks one.
func (w *writer) markLater() {
	if w.needsMark() && !w.marking {
		w.marking = true
		w.l.opts.Clock.AfterFunc(markDelay, w.l.wakeMark)
	}
}

// take returns the queued batches, and reuses the slice from the previous call as the new queue.
func (w *writer) take(used []pending) (items []pending, closed bool) {
	clear(used)
	if cap(used) > maxSpareItems {
		used = nil
	}
	l := w.l
	l.mu.Lock()
	defer l.mu.Unlock()
	items, l.queue = l.queue, used[:0]
	if len(l.returned) > 0 {
		items, l.returned = append(l.returned, items...), nil
	}
	return items, l.closed
}

// process encodes, writes and completes items.
func (w *writer) process(items []pending) {
	large := w.forPayloads(items)
	for i := range items {
		p := &items[i]
		if w.detour.takes(p, large[p.g]) {
			continue
		}
		w.l.stats.batches.Add(1)
		if err := w.add(p); err != nil {
			w.fail(err)
		}
		w.batches = append(w.batches, p)
		if len(w.buf)+w.payloads >= maxWrite {
			w.flush()
		}
	}
	w.flush()
}

// add encodes p into buf. A batch that has nothing to store only waits for its
// turn.
func (w *writer) add(p *pending) error {
	if p.err != nil || w.l.err != nil {
		return nil
	}
	if p.lost != nil {
		return fmt.Errorf("sync entries: %w", p.lost)
	}
	if p.remove {
		return w.addTombstone(p.g)
	}
	if p.renew {
		return w.renew(p.g)
	}
	if p.repair != nil {
		p.err = w.repair(p.g, p.repair)
		return nil
	}
	b := &p.batch
	conf, err := encodeConf(b)
	if err != nil {
		return fmt.Errorf("encode conf state of %s: %w", b.Group, err)
	}
	if b.HardState == nil && b.Snapshot == nil && conf == nil && len(b.Entries) == 0 {
		w.sync = w.sync || b.MustSync
		return nil
	}
	if err := w.reserve(sizeBound(b, conf, p.refs)); err != nil {
		return err
	}
	wrote := writtenBatch{conf: conf, applied: b.Applied}
	if hs := b.HardState; hs != nil {
		wrote.hasHard, wrote.hard = true, hardOf(hs)
	}
	if s := b.Snapshot; s != nil {
		wrote.hasSnapshot, wrote.snapshot = true, position{s.Index, s.Term}
	}
	if n := len(b.Entries); n > 0 {
		w.l.stats.entries.Add(uint64(n))
		wrote.first = b.Entries[0].GetIndex()
		wrote.last = position{b.Entries[n-1].GetIndex(), b.Entries[n-1].GetTerm()}
	}
	if b.Relaxed {
		w.l.relaxed.Store(true)
	}
	changesLog := conf != nil || wrote.hasSnapshot || wrote.first > 0
	createsGroup := p.g.seq == 0
	votes := wrote.hasHard && (wrote.hard.term != p.g.hard.term || wrote.hard.vote != p.g.hard.vote)
	isPromise := changesLog || createsGroup || votes // unlike a new commit index, which may be lost
	w.sync = w.sync || b.MustSync || (isPromise && !b.Relaxed)
	begin := w.begin()
	w.buf = appendBatch(w.buf, b, conf, p.refs)
	w.payloads += p.payloads
	w.renewed = max(w.renewed-int64(len(w.buf)-begin), 0)
	w.end(begin, kindBatch, p.g)
	w.placed = append(w.placed, placed{g: p.g, at: w.off + int64(begin), wrote: wrote})
	return nil
}

func (w *writer) addTombstone(g *Group) error {
	if g.seq > 0 {
		if err := w.reserve(0); err != nil {
			return err
		}
		w.end(w.begin(), kindTombstone, g)
		w.sync = true
	}
	w.placed = append(w.placed, placed{g: g, remove: true})
	return nil
}

// reserve makes sure that a record with a body of bodyLen bytes fits into the file, together with
// the mark of its epoch (see prove), and opens an epoch for it. To do so it may write the buffered
// records and continue with the next file.
func (w *writer) reserve(bodyLen int) error {
	if !w.hasRoomFor(bodyLen) {
		if err := w.endFile(); err != nil {
			return err
		}
	}
	w.openEpoch()
	return nil
}

// endFile makes the records so far durable, and continues with the next file.
func (w *writer) endFile() error {
	w.sync = w.sync || w.unsynced || len(w.buf) > 0
	w.flush()
	if w.l.err != nil {
		return w.l.err
	}
	return w.rotate()
}

// hasRoomFor reports whether reserve stays in the current file. An empty file takes any record.
func (w *writer) hasRoomFor(bodyLen int) bool {
	need := recordSize(bodyLen) + recordSize(checkpointBound(len(w.current)+1))
	if !w.epochOpen {
		need += recordSize(checkpointBound(max(len(w.closed), len(w.file))))
	}
	at := w.off + int64(len(w.buf))
	return at <= dataStart || at+need <= w.seg.size
}

// openEpoch starts a new epoch with the mark of the previous epoch, unless an epoch is already
// open.
func (w *writer) openEpoch() {
	if w.epochOpen {
		return
	}
	w.epochOpen = true
	w.epochStart = w.off + int64(len(w.buf))
	m := checkpoint{low: w.low, from: w.closedFrom, closes: w.epoch - 1, sealed: w.sealed}
	groups := w.closed
	if w.sealed != 0 {
		groups, w.file = w.file, nil
	}
	begin := w.begin()
	w.buf = appendCheckpoint(w.buf, &m, groups)
	w.end(begin, kindMark, nil)
	w.closed, w.sealed = w.closed[:0], 0
}

// begin reserves room for a header in buf and returns its offset.
func (w *writer) begin() int {
	begin := len(w.buf)
	w.buf = append(w.buf, make([]byte, headerSize)...)
	return begin
}

// end completes the record that starts at begin. The record belongs to g, or is a mark if g is nil.
func (w *writer) end(begin int, kind recordKind, g *Group) {
	h := header{kind: kind, at: w.off + int64(begin), epochStart: w.epochStart, epoch: w.epoch}
	if g != nil {
		g.seq++
		h.key, h.seq = g.key, g.seq
		if g.epoch != w.epoch {
			g.epoch = w.epoch
			w.current = append(w.current, g)
		}
		if g.file != w.seg.number {
			g.file = w.seg.number
			w.file = append(w.file, g)
		}
		if g.anchor == nil {
			g.anchor = w.seg
		}
	}
	h.seal(w.buf[begin:], w.seg.stamp)
	for len(w.buf)%recordAlign != 0 {
		w.buf = append(w.buf, 0)
	}
}

// flush writes buf, syncs if something in it asks for that, and completes the
// batches.
func (w *writer) flush() {
	if err := w.store(); err != nil {
		w.fail(err)
	}
	w.buf, w.placed, w.sync = w.buf[:0], w.placed[:0], false
	if w.l.relaxed.Load() && !w.timed {
		w.timed = true
		w.l.opts.Clock.AfterFunc(RelaxedDelay, w.l.wakeSync)
	}
	if cap(w.buf) > 2*maxWrite {
		w.buf = nil
	}
	w.l.noteCompleted(w.batches)
	err := w.l.err
	for i, p := range w.batches {
		w.batches[i] = nil
		w.l.backlog.Add(-p.size)
		if p.done == nil {
			continue
		}
		if p.err != nil {
			p.done(p.err)
		} else {
			p.done(err)
		}
	}
	w.batches = w.batches[:0]
}

func (w *writer) store() error {
	if w.l.err != nil {
		return nil
	}
	payloads := w.syncPayloads()
	err := w.storeLog()
	if payloads != nil {
		if e := <-payloads; e != nil {
			return fmt.Errorf("sync entries: %w", e)
		}
	}
	// Advance synced only when the payloads are durable too, because without them a crash discards
	// the last epoch.
	if err == nil && !w.unsynced && w.l.synced.Swap(w.place()) != w.place() {
		base.Wake(w.l.syncs)
	}
	return err
}

func (w *writer) storeLog() error {
	if len(w.buf) > 0 {
		if err := w.writeBuf(); err != nil {
			return fmt.Errorf("write raft log %s: %w", w.seg.path, err)
		}
		w.l.stats.writes.Add(1)
		w.l.stats.bytes.Add(uint64(len(w.buf)))
		w.off += int64(len(w.buf))
		w.unsynced = true
	}
	for i := range w.placed {
		w.notePlaced(&w.placed[i])
	}
	w.evict()
	if w.sync && w.unsynced {
		return w.syncEpoch()
	}
	return nil
}

// writeBuf writes buf to the current file. The file is preallocated, but a copy-on-write file
// system still needs free space. Unlike a failed sync, a refused write loses nothing, so it is
// repeated until there is room.
func (w *writer) writeBuf() error {
	for waited := false; ; waited = true {
		_, err := w.seg.file.WriteAt(w.buf, w.off)
		if named := (*fs.PathError)(nil); errors.As(err, &named) {
			err = named.Err // the error names the file's temporary path
		}
		if running := w.detour != nil; !running || !w.l.waitsFor(err) {
			if waited && err == nil {
				w.l.spaceErr.Store(nil)
				w.l.opts.Logger.Noticef("raft log has room on the disk again")
			}
			return err
		}
		if !waited {
			w.l.spaceErr.Store(new(err))
			w.l.opts.Logger.Errorf("raft log %s waits for room on the disk: %v", w.seg.path, err)
		}
		base.Sleep(w.l.opts.Clock, roomPause, nil)
	}
}

// syncEpoch makes the open epoch durable and closes it.
func (w *writer) syncEpoch() error {
	begun := w.l.opts.Clock.Elapsed()
	if err := w.seg.file.SyncData(); err != nil {
		return fmt.Errorf("sync raft log %s: %w", w.seg.path, err)
	}
	w.l.stats.syncs.Add(1)
	took := w.l.opts.Clock.Elapsed() - begun
	w.l.syncTimes.Observe(took)
	w.l.part.noteLogSync(took)
	w.l.syncTime.Add(int64(took-w.l.SyncTime()) / 8)
	w.unsynced, w.epochOpen = false, false
	w.l.relaxed.Store(false)
	w.closedFrom = w.epoch
	w.epoch++
	w.closed, w.current = w.current, w.closed[:0]
	return nil
}

func (w *writer) notePlaced(p *placed) {
	g := p.g
	if p.remove {
		w.l.groupsMu.Lock()
		delete(w.l.groups, g.key)
		w.l.removed[g.key] = struct{}{}
		w.l.groupsMu.Unlock()
		w.l.hasRemoved.Store(true)
		w.unlink(g)
		return
	}
	g.mu.Lock()
	if g.err == nil {
		g.wroteLocked(w.seg, p.at, &p.wrote)
		g.evictLocked(w.l.opts.GroupCacheBytes, p.wrote.applied) // later entries will soon be read to be applied
		if most := w.l.opts.CacheBytes; w.l.cached.Load() > most {
			g.evictLocked(most/2, g.stable) // a slow replica must leave room for others
		}
	}
	g.mu.Unlock()
	w.touch(g)
}

// fail makes the log unusable. buf is not written any more.
func (w *writer) fail(err error) {
	l := w.l
	l.mu.Lock()
	first := l.err == nil
	if first {
		l.err = err
	}
	l.mu.Unlock()
	if first {
		l.opts.Logger.Errorf("raft log failed, nothing can be stored: %v. Check the disk, then restart the server", err)
		close(l.failed)
	}
}

// rotate continues with the next file. No record may be buffered or unsynced.
func (w *writer) rotate() error {
	base.Assert(len(w.buf) == 0 && !w.unsynced && !w.epochOpen, "rotation within epoch %d", w.epoch)
	next, err := w.spare.take(w)
	if err != nil {
		return err
	}
	w.sealed = w.seg.number
	w.seg, w.off = next, dataStart
	w.l.segmentsMu.Lock()
	w.l.segments = append(w.l.segments, next)
	w.l.segmentsMu.Unlock()
	w.spare.used(len(w.l.segments))
	w.l.reclaim.Store(true)
	base.Wake(w.l.rotated)
	return nil
}

// markDelay is how long after its last sync an idle log writes a mark.
const markDelay = 20 * time.Millisecond

// mark writes the mark of the last epoch, so that damage in that epoch can be distinguished from a
// torn tail.
func (w *writer) mark() {
	if w.needsMark() {
		w.openEpoch()
		w.flush()
	}
}

func (w *writer) needsMark() bool {
	return len(w.closed) > 0 && !w.epochOpen && w.l.err == nil && w.fits(len(w.closed))
}

// fits says whether a mark of that many groups fits into the file.
func (w *writer) fits(groups int) bool {
	return w.off+recordSize(checkpointBound(groups)) <= w.seg.size
}

// finish writes the last mark, syncs, and stops the writer's helper goroutines.
func (w *writer) finish() {
	w.detour.end()
	w.mark()
	if w.unsynced && w.l.err == nil {
		if err := w.syncEpoch(); err != nil {
			w.fail(err)
		}
	}
	if err := w.spare.close(w); err != nil {
		w.fail(errors.Join(errors.New("close next log file"), err))
	}
}
