package raftlog

import (
	"slices"

	"weir/internal/base"
)

// Renew writes the replica's entries again at the end of the log, so that they no longer hold back
// old files. It is meant for a replica that is not running or has no majority, whose entries cannot
// be compacted and would otherwise keep the files of all other groups from being recycled. It does
// not wait for the writer. If the entries fit neither into one file nor into Options.RenewBytes,
// they stay where they are.
//
// Renewals handle no more bytes than other batches write, apart from a file and one renewal. Beyond
// that, Renew only moves entries out of retired files. Otherwise entries that fill many files would
// push each other to the front of an idle log forever.
func (g *Group) Renew() { g.log.enqueue(pending{g: g, renew: true}) }

// renew rewrites the entries of g in a single record, so that a crash leaves either the old or the
// new entries.
func (w *writer) renew(g *Group) error {
	w.flush()
	if w.l.err != nil { // the buffered batches of g have to be in the files first
		return w.l.err
	}
	g.mu.Lock()
	runs, first, last, err := slices.Clone(g.runs), g.writtenBase.index+1, g.written, g.err
	g.mu.Unlock()
	if err != nil || len(runs) == 0 || runs[0].seg == w.seg {
		return nil
	}
	isRetired := runs[0].seg.number < w.spare.firstFresh
	if w.renewed >= w.l.opts.SegmentSize && !isRetired {
		return nil
	}
	room := max(w.seg.size, w.l.opts.RenewBytes)
	entries, err := g.readRuns(runs, first, last.index+1, uint64(room), true)
	if base.IsCorrupt(err) {
		g.damage(err, first+uint64(len(entries)))
	}
	b := Batch{Entries: entries}
	size := sizeBound(&b, nil, nil)
	w.renewed += int64(size)
	isWhole := err == nil && first+uint64(len(entries)) == last.index+1
	fits := dataStart+recordSize(size)+recordSize(checkpointBound(len(w.file))) <= room
	if !isWhole || !fits {
		return nil
	}
	if err := w.reserve(size); err != nil {
		return err
	}
	w.sync = true
	begin := w.begin()
	w.buf = appendBatch(w.buf, &b, nil, nil)
	w.end(begin, kindBatch, g)
	w.placed = append(w.placed, placed{g: g, at: w.off + int64(begin), wrote: writtenBatch{first: first, last: last}})
	return nil
}
