package rafthost

import (
	"cmp"
	"encoding/binary"
	"slices"

	"weir/internal/base"
)

// Raft assumes that two entries with the same index and term are equal. That holds only while no
// replica forgets. After servers were set back to older copies of their disks, a term may be led
// twice, and a leader may lack committed entries. So each leadership draws a random name, and
// replicas compare the leaderships of their logs before they vote or follow (compare.go).

// position names an entry of a log.
type position struct{ index, term uint64 }

// compare orders the ends of two logs as Raft's elections do.
func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.term, q.term), cmp.Compare(p.index, q.index))
}

// reign describes one leadership. It is immutable.
type reign struct {
	term, name uint64
	// after is the last entry that the leader had when it was elected.
	after position
}

// maxReigns is how many leaderships a replica remembers. A replica that has missed more elections
// is compared only by the terms of the entries that it is sent.
const maxReigns = 32

// reigns lists leaderships by ascending term. Releases up to 0.3.0 did not record theirs.
type reigns []reign

func (rs reigns) search(term uint64) (int, bool) {
	return slices.BinarySearchFunc(rs, term, func(r reign, term uint64) int { return cmp.Compare(r.term, term) })
}

func (rs reigns) find(term uint64) (reign, bool) {
	if i, ok := rs.search(term); ok {
		return rs[i], true
	}
	return reign{}, false
}

// with merges rs and more, and returns the newest maxReigns leaderships. A leadership in more
// replaces one of the same term in rs.
func (rs reigns) with(more ...reign) reigns {
	all := slices.Clone(rs)
	for _, r := range more {
		if i, ok := all.search(r.term); ok {
			all[i] = r
		} else {
			all = slices.Insert(all, i, r)
		}
	}
	return all[max(0, len(all)-maxReigns):]
}

// upTo returns the leaderships that wrote a log whose last entry has that term.
func (rs reigns) upTo(term uint64) (chain reigns) {
	for r, ok := rs.find(term); ok; r, ok = rs.find(r.after.term) {
		chain = append(chain, r)
	}
	slices.Reverse(chain)
	return chain
}

func (rs reigns) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(rs)))
	for _, r := range rs {
		for _, v := range [...]uint64{r.term, r.name, r.after.index, r.after.term} {
			dst = binary.AppendUvarint(dst, v)
		}
	}
	return dst
}

func decodeReigns(d *base.Decoder) (rs reigns) {
	for n, before := d.Uvarint(), uint64(0); n > 0 && !d.Bad; n-- {
		r := reign{d.Uvarint(), d.Uvarint(), position{d.Uvarint(), d.Uvarint()}}
		if r.term <= before || r.after.term >= r.term { // upTo and reach would loop for ever
			d.Fail()
		}
		rs, before = append(rs, r), r.term
	}
	return rs
}

// history describes a log to another replica.
type history struct {
	// owner is a hash of GroupConfig.Owner; 0 without one.
	owner uint64
	last  position
	// chain has the leaderships that wrote the log, as far back as they are known.
	chain reigns
}

func (h *history) encode() []byte {
	var dst []byte
	for _, v := range [...]uint64{h.owner, h.last.index, h.last.term} {
		dst = binary.AppendUvarint(dst, v)
	}
	return h.chain.append(dst)
}

// decodeHistory decodes a history. It returns nil if b is empty or malformed.
func decodeHistory(b []byte) *history {
	if len(b) == 0 {
		return nil
	}
	d := &base.Decoder{Rest: b}
	h := &history{owner: d.Uvarint(), last: position{d.Uvarint(), d.Uvarint()}, chain: decodeReigns(d)}
	if d.Bad {
		return nil
	}
	return h
}

// reach returns the last index that an entry of a term may have in the log; 0 if the log has no
// entry of that term. For a term before the known leaderships it is only an upper bound.
func (h *history) reach(term uint64) uint64 {
	at := h.last
	for at.term > term {
		r, known := h.chain.find(at.term)
		if !known {
			return at.index
		}
		at = r.after
	}
	if at.term < term {
		return 0
	}
	return at.index
}

// hasOtherName reports whether the log has a leadership with r's term and a different name.
func (h *history) hasOtherName(r reign) bool {
	other, ok := h.chain.find(r.term)
	return ok && other.name != r.name
}

// admits reports whether Raft can make this log equal to the log other. This log is committed up to
// the entry committed. The other log must have that entry, and no entries that Raft would mistake
// for this log's.
func (h *history) admits(other *history, committed position) bool {
	return committed.index <= other.reach(committed.term) && !slices.ContainsFunc(h.chain, other.hasOtherName)
}

// includes reports whether this log is known to have the last entry of the log other, and so all of
// its entries. That needs both to name the same leadership for the entry's term.
func (h *history) includes(other *history) bool {
	mine, ok := h.chain.find(other.last.term)
	theirs, _ := other.chain.find(other.last.term)
	return ok && mine == theirs && h.owner == other.owner && other.last.index <= h.reach(other.last.term)
}

// hasMoreThan reports whether this log may have a command that the other log lacks. The first entry
// of a leadership is not a command.
func (h *history) hasMoreThan(other *history) bool {
	at := h.last
	for _, r := range slices.Backward(h.chain) {
		if reach := other.reach(r.term); reach > 0 && !other.hasOtherName(r) {
			break
		}
		if at.index > r.after.index+1 {
			return true
		}
		at = r.after
	}
	return at.index > other.reach(at.term)
}
