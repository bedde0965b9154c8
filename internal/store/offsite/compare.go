package offsite

import (
	"context"
	"errors"
	"slices"

	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Leader describes the leadership under which a stream is saved.
type Leader struct {
	ID      int64  // differs from that of all other leaderships; 0 if unknown
	LastSeq uint64 // of the stream, when the leadership began
}

// BeganBehind reports whether the leader lacked sequences that an earlier leader had saved in b.
func (l Leader) BeganBehind(b *Backup) bool {
	return l.ID != 0 && l.ID != b.Leader && l.LastSeq < b.State.LastSeq
}

// compare determines which parts of the newest backup still match the stream, and begins a new
// history if the stream has lost messages of that backup. A log that has gone back has different
// messages under the same sequences, and may have messages that were deleted before.
func (r *Series) compare(ctx context.Context, src *Source) error {
	b := r.found
	continues, err := isLater(src, b)
	if err != nil {
		return err
	}
	shared, differs, err := lastShared(src, b.Parts)
	if err != nil {
		return err
	}
	switch wentBack := !continues || differs || src.Leader.BeganBehind(b) || hasBegunAgain(src, b); {
	case wentBack && !hasAll(src, b, shared):
		r.history = b.History + 1
	case src.Index < b.Index && r.history <= b.History: // a new history begins, but no message is lost
		if err := r.store.Settle(ctx, r.newest); err != nil {
			return err
		}
	}
	r.parts = slices.DeleteFunc(r.parts, func(p Part) bool { return !continues || p.Last > shared })
	r.found, r.identity = nil, src.Identity
	if len(r.parts) < len(b.Parts) {
		r.log.Debugf("Backups of stream %s > %s: of %d parts, %d are used", r.id.Account, r.id.Stream, len(b.Parts), len(r.parts))
	}
	return nil
}

// lastShared returns the end of the last part whose last message is in the stream, or 0. differs
// means that the stream has another message at the end of a later part.
func lastShared(src *Source, parts []Part) (seq uint64, differs bool, err error) {
	for i := len(parts) - 1; i >= 0 && seq == 0; i-- {
		p := &parts[i]
		err := src.MessagesFrom(p.Last, func(m *msg.Message) error {
			if m.Seq == p.Last && m.Time == p.LastTime {
				seq = p.Last
			} else if m.Seq == p.Last {
				differs = true
			}
			return errEnough
		})
		if err != nil && !errors.Is(err, errEnough) {
			return 0, false, err
		}
	}
	return seq, differs, nil
}

// hasBegunAgain reports whether the stream has a new identity, and got it before it had reached the
// end of the backup.
func hasBegunAgain(src *Source, b *Backup) bool {
	shared, _ := stream.SharedWith(src.Ancestors, b.Identity)
	return b.Identity != "" && b.Identity != src.Identity && shared < b.State.LastSeq
}

// hasAll reports whether a stream whose log went back had stored all messages of a backup by then.
// shared is the result of lastShared.
func hasAll(src *Source, b *Backup, shared uint64) bool {
	then, now := &b.State, &src.State
	switch {
	case then.Msgs == 0:
		return true
	case b.Config.Mirror != nil && now.FirstSeq > then.FirstSeq: // its origin may have kept less
		return false
	}
	return shared == then.LastSeq || now.LastSeq == then.LastSeq && now.LastTime.Equal(then.LastTime)
}

// isLater reports whether all messages that were deleted when b was made are still deleted.
func isLater(src *Source, b *Backup) (bool, error) {
	then, now := &b.State, &src.State
	if src.Index < b.Index || now.FirstSeq < then.FirstSeq || now.LastSeq < then.LastSeq {
		return false, nil
	}
	was := rangeReader{text: b.deleted.text}
	more := was.next()
	skip := func() { // messages deleted from the front need no range
		for more && was.last < now.FirstSeq {
			more = was.next()
		}
		was.first = max(was.first, now.FirstSeq)
	}
	skip()
	err := src.Deleted(func(first, last uint64) bool {
		for more && was.first >= first && was.last <= last {
			more = was.next()
			skip()
		}
		return more && was.first > last
	})
	return !more, err
}
