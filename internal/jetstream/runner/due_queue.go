package runner

import (
	"cmp"
	"slices"
)

// dueQueue lists due messages in the order in which they became due. Entries are not removed when
// a message leaves that state. They become stale, and the message gets a new entry when it is due
// again.
type dueQueue struct {
	state  msgState // of its messages
	list   []dueEntry
	stamps uint32
}

type dueEntry struct {
	seq   uint64
	stamp uint32
}

func (q *dueQueue) isStale(e dueEntry, pending *pendingSet) bool {
	p, _ := pending.get(e.seq)
	return p.state != q.state || p.stamp != e.stamp
}

// push appends a message, and returns its pendingMsg.stamp.
func (q *dueQueue) push(seq uint64, pending *pendingSet) uint32 {
	if len(q.list) > 2*pending.count[q.state]+slack {
		q.list = slices.DeleteFunc(q.list, func(e dueEntry) bool { return q.isStale(e, pending) })
	}
	q.stamps++
	q.list = append(q.list, dueEntry{seq, q.stamps})
	return q.stamps
}

// first returns the message that has been due for longest, or 0.
func (q *dueQueue) first(pending *pendingSet) uint64 {
	for ; len(q.list) > 0; q.list = q.list[1:] {
		if !q.isStale(q.list[0], pending) {
			return q.list[0].seq
		}
	}
	q.list = nil
	return 0
}

// front returns the sequences of up to n first entries, stale or not.
func (q *dueQueue) front(n int) (seqs []uint64) {
	for _, e := range q.list[:min(len(q.list), n)] {
		seqs = append(seqs, e.seq)
	}
	return seqs
}

// sort puts the messages into the order of the stream.
func (q *dueQueue) sort() {
	slices.SortStableFunc(q.list, func(a, b dueEntry) int { return cmp.Compare(a.seq, b.seq) })
}
