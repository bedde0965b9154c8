package runner

import (
	"slices"

	"weir/internal/state/msg"
	"weir/internal/store/selection"
)

// lastPerSubject lists the messages that a consumer with the policy last_per_subject has still to
// deliver, up to its bound (State.LastPerSubject). The list is made in one pass over the subjects.
// Asking for each message whether it is the last of its subject would read the whole stream.
type lastPerSubject struct {
	seqs    []uint64 // the next sequences to deliver, ascending; some may have been deleted
	more    uint64   // how many more follow after seqs
	known   bool
	deleted int // the deleted messages that this turn has found in seqs
	// last and msgs were the store's last sequence and number of messages before seqs was read.
	last, msgs uint64
}

// maxLasts is how many sequences are listed at a time, which bounds a runner's list to 8 MiB.
const maxLasts = selection.MaxLasts

func (c *lastPerSubject) len() uint64 { return uint64(len(c.seqs)) + c.more }

// drop removes the sequence at index i, which is 0 or 1.
func (c *lastPerSubject) drop(i int) {
	copy(c.seqs[1:i+1], c.seqs[:i])
	c.seqs = c.seqs[1:]
}

// findLasts makes sure that the list has the next two sequences, if that many are left. Passing
// over many deleted messages counts as a long search.
func (u *unread) findLasts() error {
	c := &u.lasts
	if c.deleted > maxReadsPerTurn && !u.onSearcher {
		return selection.ErrTooCostly
	}
	if c.known && (len(c.seqs) >= 2 || c.more == 0) {
		return nil
	}
	st := u.store.State()
	seqs, n, err := u.store.Lasts(u.next, u.lastsTo, u.filter, maxLasts)
	if err != nil {
		return err
	}
	*c = lastPerSubject{seqs: seqs, more: n - uint64(len(seqs)), known: true, last: st.LastSeq, msgs: st.Msgs}
	return nil
}

// hasLast reports whether a message up to the bound is still to be delivered.
func (u *unread) hasLast(seq uint64) bool {
	if err := u.findLasts(); err != nil {
		u.mustAwait(err)
		return false
	}
	_, ok := slices.BinarySearch(u.lasts.seqs, seq)
	return ok
}

// nextLast reads the next message of the list. If that message was deleted, it returns false and
// moves u.next past it. If the list is used up, it moves u.next past the bound.
func (u *unread) nextLast(m *msg.Message, buf []byte) (bool, error) {
	if err := u.findLasts(); err != nil {
		return false, err
	}
	c := &u.lasts
	if len(c.seqs) == 0 {
		u.next, *c = u.lastsTo+1, lastPerSubject{}
		return false, nil
	}
	seq := c.seqs[0]
	ok, err := u.store.Load(seq, m, buf)
	if err != nil {
		u.mustAwait(err, c.seqs...)
	} else if !ok {
		c.drop(0)
		c.deleted++
		u.next = seq + 1
	}
	return ok, err
}

// trimLasts drops deleted messages from the list until it is certain whether more than one
// message is left. Clients take a pending count of 0 as the sign that they have the last message,
// so that count must be exact. Larger counts may be too high.
func (u *unread) trimLasts() error {
	c := &u.lasts
	for there := 0; there < 2; {
		if err := u.findLasts(); err != nil {
			return err
		}
		st := u.store.State()
		gone := st.LastSeq - c.last - (st.Msgs - c.msgs)
		if there >= len(c.seqs) || c.len() >= gone+2 {
			return nil
		}
		var m msg.Message
		ok, err := u.store.Load(c.seqs[there], &m, nil)
		switch {
		case err != nil:
			return err
		case ok:
			there++
		default:
			c.drop(there)
			c.deleted++
		}
	}
	return nil
}
