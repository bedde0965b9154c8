package offsite

import (
	"bytes"
	"fmt"
	"time"

	"weir/internal/state/stream"
	"weir/internal/store/backup"
)

// Copied returns how far the stream had copied its sources; see backup.State.
func (b *Backup) Copied() ([]string, error) {
	state, err := b.openHead().State()
	if err != nil {
		return nil, err
	}
	return state.Copied, nil
}

// AckFloors returns, for each consumer, the sequence up to which it had acknowledged all its
// messages.
func (b *Backup) AckFloors() (map[string]uint64, error) {
	in, floors := b.openHead(), map[string]uint64{}
	if _, err := in.State(); err != nil {
		return nil, err
	}
	for {
		c, err := in.Consumer()
		if c == nil {
			return floors, err
		}
		floors[c.Config.Name] = c.State.AckFloor.Stream
	}
}

// Continue changes the backup so that the restored stream continues after the sequence last, as if
// the messages up to there had been deleted. A backup that already reaches last is not changed.
func (b *Backup) Continue(last uint64) error {
	if b.State.LastSeq >= last {
		return nil
	}
	b.State.LastSeq = last
	return b.changeHead(func(state *backup.State) {
		stream.ExtendAncestors(state.Former, state.LastSeq, last)
		state.LastSeq = last
	})
}

// CopyAs turns the backup into a backup of a stream with another name and the same messages; see
// backup.CopyConfig.
func (b *Backup) CopyAs(name string) error {
	b.Stream, b.State.Consumers = name, 0
	b.Config = backup.CopyConfig(&b.Config, b.State.Bytes, name, CopyDescription(b.Config.Name, b.Time))
	return b.changeHead((*backup.State).OnlyMessages)
}

// CopyDescription returns the description of a stream that CopyAs creates.
func CopyDescription(stream string, at time.Time) string {
	return fmt.Sprintf("Copy of %s as of %s", stream, at.UTC().Format(time.DateTime))
}

// changeHead changes the state in the archive's head. The consumers are kept unless change sets
// their number to 0.
func (b *Backup) changeHead(change func(*backup.State)) error {
	in, head := b.openHead(), new(bytes.Buffer)
	out := backup.NewWriter(head, b.Time.UnixNano())
	state, err := in.State()
	if err != nil {
		return err
	}
	change(state)
	if err := out.State(state); err != nil {
		return err
	}
	for state.Consumers > 0 {
		c, err := in.Consumer()
		if err != nil {
			return err
		}
		if c == nil {
			break
		}
		if err := out.Consumer(c); err != nil {
			return err
		}
	}
	if err := out.EndPart(); err != nil {
		return err
	}
	b.head = head.Bytes()
	return nil
}

func (b *Backup) openHead() *backup.Reader { return backup.NewPartReader(bytes.NewReader(b.head)) }
