package export

import (
	"cmp"
	"context"

	"weir/internal/base"
	"weir/internal/state/msg"
	"weir/internal/store/msgstore"
)

// image has the messages of a copy, as an offsite.Image. Skipped sequences count as deleted, and
// after findDamage so do damaged messages.
type image struct {
	*msgstore.Snapshot
	ctx     context.Context
	reader  msgstore.Reader // of the same store, which no longer changes
	last    uint64          // the last sequence, including the skipped ones
	visited func()          // is called for each message

	damaged bool
	intact  []span // the readable messages, if damaged is set
}

// span is a range of sequences that includes both ends.
type span struct{ first, last uint64 }

// Close does nothing, because a large backup uses the image several times.
func (*image) Close() error { return nil }

// spans visits the ranges of sequences that have messages, in order.
func (im *image) spans(visit func(span)) error {
	state := im.State()
	if im.damaged || state.Msgs == 0 {
		for _, s := range im.intact {
			visit(s)
		}
		return nil
	}
	next := state.FirstSeq
	err := im.Snapshot.Deleted(func(first, last uint64) bool {
		if next < first {
			visit(span{next, first - 1})
		}
		next = last + 1
		return true
	})
	if next <= state.LastSeq { // after an error, any of these sequences may have a message
		visit(span{next, state.LastSeq})
	}
	return err
}

func (im *image) Deleted(visit func(first, last uint64) bool) error {
	next, more := im.State().FirstSeq, im.State().Msgs > 0
	err := im.spans(func(s span) {
		if more && next < s.first {
			more = visit(next, s.first-1)
		}
		next = s.last + 1
	})
	if more && next <= im.last {
		visit(next, im.last)
	}
	return err
}

func (im *image) MessagesFrom(first uint64, visit func(*msg.Message) error) error {
	each := func(m *msg.Message) error {
		if err := im.ctx.Err(); err != nil {
			return err
		}
		im.visited()
		return visit(m)
	}
	if !im.damaged {
		return im.Snapshot.MessagesFrom(first, each)
	}
	var m msg.Message
	for _, s := range im.intact {
		for seq := max(first, s.first); seq <= s.last; seq++ {
			if _, err := im.reader.Load(seq, &m, nil); err != nil {
				return err
			}
			if err := each(&m); err != nil {
				return err
			}
		}
	}
	return nil
}

// findDamage reads the messages one by one. It returns how many are damaged, and the sequence of
// the first of these.
func (im *image) findDamage() (damaged, first uint64, err error) {
	var stored []span
	if err := im.spans(func(s span) { stored = append(stored, s) }); err != nil && !base.IsCorrupt(err) {
		return 0, 0, err
	}
	im.damaged, damaged = true, im.State().Msgs
	var m msg.Message
	for _, s := range stored {
		for seq := s.first; seq <= s.last && im.ctx.Err() == nil; seq++ {
			switch found, err := im.reader.Load(seq, &m, nil); {
			case base.IsCorrupt(err):
				first = cmp.Or(first, seq)
			case err != nil:
				return 0, 0, err
			case found:
				damaged--
				im.addIntact(seq)
			}
		}
	}
	return damaged, first, im.ctx.Err()
}

func (im *image) addIntact(seq uint64) {
	if n := len(im.intact); n > 0 && im.intact[n-1].last == seq-1 {
		im.intact[n-1].last = seq
	} else {
		im.intact = append(im.intact, span{seq, seq})
	}
}
