package raftlog

import (
	"fmt"
)

// trim deletes files that a little used log does not need: files that wait to be recycled, and all
// but one of the files without needed entries. A completely idle log does not need the preallocated
// next file either.
func (w *writer) trim(keep int) {
	if w.l.SpaceErr() != nil { // there may be room by now
		w.spare.startAt = min(w.spare.startAt, w.off)
		w.spare.poll(w)
	}
	w.spare.calmDown()
	was := w.trimmed
	w.trimmed = written{w.seg.number, w.off}
	if was.file != w.trimmed.file {
		return
	}
	w.reclaimFiles(1)
	if w.l.err != nil {
		return
	}
	if err := w.spare.drop(w, keep, was == w.trimmed); err != nil {
		w.l.opts.Logger.Warnf("raft log: an old file cannot be removed: %v", err)
	}
}

// reclaimFiles recycles the oldest files while there are more than keep. It keeps one more file for
// each half file that the anchors alone fill. Otherwise the anchors moved out of the oldest file
// would fill the current file, which would be recycled next, and so on forever.
func (w *writer) reclaimFiles(keep int) {
	if len(w.l.segments) <= keep {
		return
	}
	var anchors int64
	for _, g := range w.l.allGroups() {
		g.mu.Lock()
		anchors += recordSize(anchorBound(g.conf))
		g.mu.Unlock()
	}
	keep = max(keep, 1+int(2*anchors/w.l.opts.SegmentSize))
	for len(w.l.segments) > keep && w.reclaimOldest() {
	}
}

// reclaimOldest recycles the oldest file, or returns false if something in it is still needed.
// Replicas that are anchored in that file, or whose anchors rely on entries in it, first get new
// anchors.
func (w *writer) reclaimOldest() bool {
	oldest := w.l.segments[0]
	if w.l.err != nil || oldest == w.seg || oldest.pins.Load() > 0 || oldest.readers.Load() > 0 {
		return false
	}
	if err := w.reclaimFile(oldest); err != nil {
		w.fail(err)
		return false
	}
	return true
}

func (w *writer) reclaimFile(oldest *segment) error {
	for _, g := range w.l.allGroups() {
		if g.anchor == oldest || g.anchorNeeds == oldest {
			if err := w.moveAnchor(g); err != nil {
				return err
			}
		}
	}
	// The mark follows the anchors and becomes durable with them. After that the file is no longer
	// needed.
	if err := w.reserve(checkpointBound(0)); err != nil {
		return err
	}
	w.low = oldest.number + 1
	begin := w.begin()
	w.buf = appendCheckpoint(w.buf, &checkpoint{low: w.low}, nil)
	w.end(begin, kindMark, nil)
	w.sync = true
	w.flush()
	if w.l.err != nil {
		return w.l.err
	}
	w.l.segmentsMu.Lock()
	w.l.segments = w.l.segments[1:]
	w.l.segmentsMu.Unlock()
	if err := oldest.file.Close(); err != nil {
		return fmt.Errorf("close log file: %w", err)
	}
	w.spare.release(w, oldest.path)
	return nil
}

// anchorBound returns an upper bound on the size of an anchor with that configuration.
func anchorBound(conf []byte) int { return 128 + len(conf) }

// moveAnchor writes a new anchor for g to the current file.
func (w *writer) moveAnchor(g *Group) error {
	g.mu.Lock()
	hard, conf, a, err := g.hard, g.conf, anchor{g.writtenBase, g.written}, g.err
	needs := g.pinnedLocked()
	g.mu.Unlock()
	if err := w.reserve(anchorBound(conf)); err != nil {
		return err
	}
	// No batch of g is in the buffer, so the state in the files is current.
	begin := w.begin()
	switch {
	case err == ErrRemoved:
		// The replica's tombstone is still in the queue.
		w.end(begin, kindTombstone, g)
	case err != nil:
		w.buf = append(w.buf, partDamaged)
		w.end(begin, kindBatch, g)
	default:
		w.buf = appendAnchor(w.buf, hard, conf, a)
		w.end(begin, kindBatch, g)
	}
	g.anchor, g.anchorNeeds = w.seg, needs
	if len(w.buf) >= maxWrite {
		w.sync = true
		w.flush()
	}
	return w.l.err
}
