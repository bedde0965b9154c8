package msgstore

import (
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

const (
	// maxRun is the most messages that ReadRun returns.
	maxRun = 256
	// maxGap is how many bytes between two wanted records are read with them, to save a system
	// call.
	maxGap = 2 << 10
)

// ReadRun appends the first messages from a sequence on that the filter matches to dst, which must
// be empty and have room. It reads at least one message if there is any, and further ones as far as
// dst and buf have room. left is the number of matching messages after these.
//
// Subject, Header and Data of the messages point into buf, or into new memory if the first message
// is larger than buf.
func (r Reader) ReadRun(from uint64, f subject.Filter, dst []msg.Message, buf []byte) (run []msg.Message, left uint64, err error) {
	var seqs [maxRun]uint64
	for {
		wanted, total, err := r.matches(from, f, seqs[:0:min(cap(dst), maxRun)])
		if err != nil || total == 0 {
			return dst, 0, err
		}
		if len(wanted) == 0 {
			return dst, 0, base.Corruptf("store %s: the index counts %d messages and lists none", r.s.id, total)
		}
		run, passed, err := r.readAll(wanted, dst, buf)
		if miss := missOf(err); miss != nil {
			miss.wanted, _, _ = r.matches(from, f, make([]uint64, 0, max(len(wanted), fetchAtOnce)))
		}
		if err != nil || len(run) > 0 {
			return run, total - uint64(passed), err
		}
		if passed > 0 { // these were removed meanwhile
			from = wanted[passed-1] + 1
		}
	}
}

// ReadListed is like ReadRun for the messages seqs, which must ascend. It may return fewer than
// would fit, or none, so a message that it leaves out may still exist.
func (r Reader) ReadListed(seqs []uint64, dst []msg.Message, buf []byte) ([]msg.Message, error) {
	run, _, err := r.readAll(seqs[:min(len(seqs), cap(dst), maxRun)], dst, buf)
	return run, err
}

// readAll appends the first of the messages seqs to dst, as far as they are in one segment and fit
// into buf. passed is how many of seqs it has read or found to be removed.
func (r Reader) readAll(seqs []uint64, dst []msg.Message, buf []byte) (run []msg.Message, passed int, err error) {
	defer r.s.db.tables.trim()
	v, err := r.cachedView()
	if err != nil {
		return dst, 0, err
	}
	var memory [maxRun]recordPos
	places, passed, err := v.locate(seqs, memory[:0], len(buf))
	if err != nil || len(places) == 0 {
		r.s.mu.RUnlock()
		if r.fetched(err) {
			return r.readAll(seqs, dst, buf)
		}
		return dst, passed, err
	}
	g := places[0].seg
	v.cacheOnly = r.quick
	h, err := v.handleFor(places[0])
	slot, end := r.s.db.ahead.slot(v.number, g), v.committedEnd(g)
	r.s.mu.RUnlock()
	if err != nil {
		return dst, 0, err
	}
	defer h.Release()
	for buf = sized(buf, max(len(buf), places[0].size)); len(places) > 0; {
		span, n := firstSpan(places)
		err := slot.readSpan(h, span, end, buf[:span.size])
		if len(dst) > 0 && missOf(err) != nil {
			return dst, slices.Index(seqs, span.seq), nil
		}
		if err != nil {
			return dst[:0], 0, r.unlessMoved(span, err)
		}
		for _, at := range places[:n] {
			dst = dst[:len(dst)+1]
			if err := r.s.decodeInPlace(buf[at.off-span.off:][:at.size], at, &dst[len(dst)-1]); err != nil {
				return dst[:0], 0, r.unlessMoved(at, err)
			}
		}
		places, buf = places[n:], buf[span.size:]
	}
	return dst, passed, nil
}

// firstSpan returns the bytes that one read takes for the first n of some records.
func firstSpan(places []recordPos) (span recordPos, n int) {
	n = 1
	for n < len(places) && gapBetween(places[n-1], places[n]) <= maxGap {
		n++
	}
	span = places[0]
	span.size = int(places[n-1].off-span.off) + places[n-1].size
	return span, n
}

// unlessMoved returns err, unless the record only looks damaged because it was erased meanwhile.
func (r Reader) unlessMoved(at recordPos, err error) error {
	if base.IsCorrupt(err) && !r.stillAt(at) {
		return nil
	}
	return err
}

func gapBetween(x, y recordPos) int { return int(y.off-x.off) - x.size }

// locate appends the places of the first of the messages seqs to dst. It stops at the end of a
// segment, and before the records and the small gaps between them exceed room bytes. passed is how
// many of seqs it has located or found to be removed.
func (v view) locate(seqs []uint64, dst []recordPos, room int) (places []recordPos, passed int, err error) {
	for ; passed < len(seqs); passed++ {
		if len(dst) > 0 && seqs[passed] > dst[0].seg.last {
			break
		}
		at, ok, err := v.findAfter(dst, seqs[passed])
		if err != nil {
			return nil, 0, err
		}
		if !ok {
			continue
		}
		room -= at.size
		if len(dst) > 0 {
			before := dst[len(dst)-1]
			if gap := gapBetween(before, at); gap <= maxGap {
				room -= gap
			}
			if room < 0 {
				break
			}
		}
		dst = append(dst, at)
	}
	return dst, passed, nil
}

// findAfter is find for the read side. It first tries the record after the last of the places
// before.
func (v view) findAfter(before []recordPos, seq uint64) (recordPos, bool, error) {
	if len(before) > 0 {
		g, pos := before[len(before)-1].seg, before[len(before)-1].pos+1
		if t := g.tab.Load(); t != nil && pos < t.len() && t.seq(g.base, pos) == seq && !t.isDead(pos) {
			return placeAt(g, t, pos), true, nil
		}
	}
	return v.find(seq)
}
