package msgstore

import (
	"sync"

	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// A search for a message that matches a filter first reads the next messages, because a match is
// usually near. It asks the index when these heads have cost this much; see headCost.
const (
	literalBudget  = 64
	wildcardBudget = 2048
	readWindow     = 32 << 10
)

// Next reads the first message from a sequence on whose subject the filter matches. It returns
// false if there is none. See Load for m and buf.
func (r Reader) Next(from uint64, f subject.Filter, m *msg.Message, buf []byte) (bool, error) {
	all := true
	ok, err := r.load(m, buf, func(v view) (recordPos, bool, error) {
		if all = v.matchesAll(f); !all {
			return recordPos{}, false, nil
		}
		return v.nextLive(from)
	})
	if all || err != nil {
		return ok, err
	}
	seq, next, err := r.nextNear(from, f)
	for err == nil {
		if seq == 0 && next != 0 {
			seq, err = r.firstMatching(f, next)
		}
		if seq == 0 || err != nil {
			break
		}
		if ok, err = r.Load(seq, m, buf); ok {
			break
		}
		seq, next = 0, seq+1 // deleted meanwhile
	}
	return ok, err
}

// nextNear looks for the first match from a sequence on without the index. If it finds none, seq is
// 0, and next is where the search must continue, or 0 if there is no match at all.
func (r Reader) nextNear(from uint64, f subject.Filter) (seq, next uint64, err error) {
	var first [1]uint64
	if _, _, known := r.s.selections.Find(f, from, first[:0]); known {
		return first[0], 0, nil
	}
	for window, spent := 4<<10, uint64(0); spent < uint64(searchBudget(f)); window = min(2*window, readWindow) {
		var cost uint64
		from, cost, err = r.scanHeads(from, window, func(at uint64, literal string) bool {
			if f.Match(literal) {
				seq = at
			}
			return seq == 0
		})
		if seq != 0 || from == 0 || err != nil {
			return seq, 0, err
		}
		spent += cost
	}
	return 0, from, nil
}

func searchBudget(f subject.Filter) int {
	budget := literalBudget
	if f.HasWildcards() {
		budget = wildcardBudget
	}
	return max(budget, len(f.Subjects())) // the index would be searched once for each subject
}

// SkipWhile calls skip with the sequence and subject of each message from a sequence on, until skip
// returns false. skip must not call the store or keep the subject.
func (r Reader) SkipWhile(from uint64, skip func(seq uint64, literal string) bool) error {
	for {
		next, _, err := r.scanHeads(from, readWindow, skip)
		if next == 0 || err != nil {
			return err
		}
		from = next
	}
}

// scanHeads is view.scanHeads with the store locked.
func (r Reader) scanHeads(from uint64, window int, visit func(seq uint64, literal string) bool) (next, cost uint64, err error) {
	err = r.locked(func(v view) (err error) {
		next, cost, err = v.scanHeads(from, window, visit)
		return err
	})
	return next, cost, err
}

// windows has buffers for scanHeads.
var windows = sync.Pool{New: func() any { return new([readWindow]byte) }}

// scanHeads visits the next messages from a sequence on, for about the cost of reading window
// bytes. It reads small records at once, and of large records only the heads. next is where to
// continue. It is 0 at the end of the store, and if visit has returned false.
func (v view) scanHeads(from uint64, window int, visit func(seq uint64, literal string) bool) (next, cost uint64, err error) {
	defer func() { v.s.searchCost.Add(cost) }()
	at, ok, err := v.nextLive(from)
	if err != nil || !ok {
		return 0, 0, err
	}
	h, err := v.handleFor(at)
	if err != nil {
		return 0, 0, err
	}
	defer h.Release()
	t, start := at.seg.tab.Load(), at.off
	end := t.seek(at.seg.base, v.last+1) // later records may not be in the file yet
	buf := v.s.db.ahead.slot(v.number, at.seg).held(at)
	oneByOne := buf == nil && (at.size > largeRecord || at.seg.isLinked() && at.size > bytesPerCost)
	if buf == nil && !oneByOne {
		memory := windows.Get().(*[readWindow]byte)
		defer windows.Put(memory)
		buf = memory[:min(int64(window), int64(t.offs[end])-start)]
		if err := h.Read(buf, start); err != nil {
			return 0, 0, err
		}
	}
	for pos := at.pos; pos < end; pos = t.nextLive(pos + 1) {
		at = placeAt(at.seg, t, pos)
		rec, need, err := parseHead(buf[min(at.off-start, int64(len(buf))):])
		switch {
		case err != nil:
			return 0, cost, v.s.damaged(at, err)
		case need == 0:
			if err := v.s.checkPlace(rec, at); err != nil {
				return 0, cost, err
			}
		case cost > 0 && (!oneByOne || cost*bytesPerCost >= uint64(window)):
			return at.seq, cost, nil
		default:
			rec, err = v.s.readHead(h, at)
			if cost > 0 && missOf(err) != nil {
				return at.seq, cost, nil // no message may be visited twice
			}
			if err != nil {
				return 0, cost, err
			}
		}
		cost += headCost(uint64(at.size))
		if !visit(at.seq, rec.subject()) {
			return 0, cost, nil
		}
	}
	return at.seq + 1, cost, nil
}

// firstMatching returns the first message from a sequence on that the filter matches, or 0. For
// wildcards it keeps the result of the search, because the caller usually asks for the next message
// soon.
func (r Reader) firstMatching(f subject.Filter, from uint64) (first uint64, err error) {
	if !isFewLiterals(f) {
		var seqs [1]uint64
		_, _, err := r.matches(from, f, seqs[:0])
		return seqs[0], err
	}
	v, err := r.view()
	if err != nil {
		return 0, err
	}
	defer r.s.mu.RUnlock()
	err = v.subjects(f, func(subj string, total postedTotal, listed []uint64) (bool, error) {
		seq, found, err := v.firstOf(subj, total, listed, from)
		if found && (first == 0 || seq < first) {
			first = seq
		}
		return true, err
	})
	return first, err
}

// lastNear returns the last message up to a sequence that the filter matches, if it is among the
// last few messages. more reports whether an earlier message may match.
func (v view) lastNear(f subject.Filter, upTo uint64) (last uint64, ok, more bool, err error) {
	if f.All() {
		at, ok, err := v.prevLive(upTo)
		return at.seq, ok, false, err
	}
	return v.nthLastNear(f, upTo, 1, literalBudget)
}

// lastIndexed asks the index for the last message up to a sequence that the filter
// matches.
func (v view) lastIndexed(f subject.Filter, upTo uint64) (last uint64, ok bool, err error) {
	err = v.subjects(f, func(subj string, total postedTotal, listed []uint64) (bool, error) {
		if ok && len(listed) == 0 && total.last <= last {
			return true, nil
		}
		seq, found, err := v.lastOf(subj, total, listed, upTo)
		if found && (!ok || seq > last) {
			last, ok = seq, true
		}
		return true, err
	})
	return last, ok, err
}
