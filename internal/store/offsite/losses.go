package offsite

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// findLosses sets endsHistory and HasLost in the backups.
func (l *life) findLosses() {
	history := l.newest.history
	for i := range l.backups {
		e := &l.backups[i]
		e.endsHistory, history = e.history < history, e.history
		e.HasLost = e.endsHistory && l.settlement(*e) == nil
	}
}

// settlement returns the mark that settles the last backup of a history, or nil.
func (l *life) settlement(e Entry) *Entry {
	for i, mark := range l.settled {
		if mark.history == e.history && orderOf(mark.name) >= orderOf(e.name) {
			return &l.settled[i]
		}
	}
	return nil
}

// losses returns the backups that have lost messages, the newest first.
func (l *life) losses() (list []Entry) {
	for _, e := range l.backups {
		if e.HasLost {
			list = append(list, e)
		}
	}
	return list
}

// Losses returns the backups of the chosen incarnation that have lost messages, the newest first.
func (c *Choice) Losses() []Entry { return c.life.losses() }

// Settle records that the lost messages in a backup are restored or given up. The backup is then
// removed in time, like any other.
func (s *Store) Settle(ctx context.Context, e Entry) error {
	dir, _, _ := split(e.name)
	return s.mark(ctx, dir+kindSettled+"-"+orderOf(e.name))
}

// IsAheadOf reports whether the state of a stream proves that it has lost messages of the backup.
func (b *Backup) IsAheadOf(now *api.StreamState) bool {
	then := &b.State
	isOther := now.Msgs > 0 && now.FirstSeq == then.FirstSeq && !now.FirstTime.Equal(then.FirstTime)
	return then.Msgs > 0 && (now.LastSeq < then.LastSeq || isOther)
}

// Flag returns the flag that selects the backup of a time.
func Flag(t time.Time) string { return "--before " + t.UTC().Format(time.RFC3339) }

// ChooseHistory decides between a chosen backup and earlier ones with messages that the stream has
// lost. A time in the query decides. A user who has named the stream gets the earlier backup if it
// has more messages. Otherwise the error, an *Unfit, asks the user. The note is for the user, too.
func (c *Contents) ChooseHistory(ctx context.Context, from *Choice, isNamed bool) (_ *Choice, note string, err error) {
	losses := slices.DeleteFunc(from.Losses(), func(e Entry) bool { return e.history >= from.history })
	if len(losses) == 0 {
		return from, "", nil
	}
	lost := losses[0]
	if !c.query.Before.IsZero() {
		return from, "It had lost messages by then. To get those, use " + Flag(lost.Time), nil
	}
	had, hadText := c.countOf(ctx, lost)
	has, hasText := c.countOf(ctx, from.Entry)
	if isNamed && len(losses) == 1 && has >= 0 && had > has {
		former := *from
		former.Entry = lost
		return &former, fmt.Sprintf("This is the stream before it lost messages. To get its later state (%s), use %s", hasText, Flag(from.Time)), nil
	}
	return from, "", &Unfit{fmt.Sprintf("the stream has lost messages, and has continued without them. "+
		"Name it, and add %s for its state before the loss (%s), or %s for its last state (%s)", Flag(lost.Time), hadText, Flag(from.Time), hasText)}
}

// countOf returns the number of messages in a backup, or -1 if the backup cannot be read.
func (c *Contents) countOf(ctx context.Context, e Entry) (n int64, text string) {
	b, err := c.store.Read(ctx, e)
	if err != nil {
		return -1, "cannot be read"
	}
	return int64(b.State.Msgs), base.Counted(b.State.Msgs, "message")
}
