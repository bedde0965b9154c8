package replica

import (
	"io"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/store/backup"
	"weir/internal/store/msgstore"
	"weir/internal/store/natsfile"
)

// Backup is a snapshot of a stream as of one applied entry, ready to be written as an archive. The
// stream can be written meanwhile.
type Backup struct {
	Config api.StreamConfig
	Alarms *api.Alarms // taken out of Config, which clients and other servers get
	State  api.StreamState
	Copied []string          // see stream.Stream.Copied
	Former map[string]uint64 // see stream.Stream.FormerOrigins
	Outbox []*groupstate.Outgoing
	Time   time.Time
	Image  *msgstore.Snapshot
}

// WriteTo writes the archive, with the consumers if they are wanted.
func (b *Backup) WriteTo(w io.Writer, withConsumers bool) error {
	out := backup.NewWriter(w, b.Time.UnixNano())
	if err := b.begin(out, withConsumers); err != nil {
		return err
	}
	if err := b.Image.Messages(out.Message); err != nil {
		return err
	}
	return out.Close()
}

// WriteHead writes the part of an archive that comes before the messages.
func (b *Backup) WriteHead(w io.Writer) error {
	out := backup.NewWriter(w, b.Time.UnixNano())
	if err := b.begin(out, true); err != nil {
		return err
	}
	return out.EndPart()
}

func (b *Backup) begin(out *backup.Writer, withConsumers bool) error {
	var list []*consumer.Consumer
	if withConsumers {
		var err error
		if list, err = b.consumers(); err != nil {
			return err
		}
	}
	state := backup.State{StreamState: b.State, Copied: b.Copied, Former: b.Former, Alarms: b.Alarms, Outbox: b.archivedOutbox()}
	state.Consumers = len(list)
	if err := out.State(&state); err != nil {
		return err
	}
	for _, c := range list {
		if err := out.Consumer(archivedConsumer(c)); err != nil {
			return err
		}
	}
	return nil
}

// consumers returns the snapshot's consumers, except the ephemeral consumers of mirrors and
// sources.
func (b *Backup) consumers() (list []*consumer.Consumer, err error) {
	all, err := consumer.Load(b.Image, consumer.NewSpans())
	for _, c := range all {
		if !c.Config.Direct {
			list = append(list, c)
		}
	}
	return list, err
}

// Close releases the snapshot.
func (b *Backup) Close() error { return b.Image.Close() }

// archivedConsumer converts a consumer to its form in an archive.
func archivedConsumer(c *consumer.Consumer) *backup.Consumer {
	out := &backup.Consumer{Config: *c.Config, State: backup.ConsumerState{
		Positions: natsfile.Positions{Delivered: natsfile.Position(c.Delivered), AckFloor: natsfile.Position(c.Floor())},
		Own:       &backup.Own{LastPerSubject: c.LastPerSubject, Refiltered: c.Refiltered, GivenUp: c.AllAbandoned(), Options: c.Options != nil},
	}}
	if c.HasKeys() {
		out.State.Own.Skipped, out.State.Own.Classes = c.Skipped, c.Classes()
		for _, w := range c.WaitingKeys() {
			out.State.Own.Waiting = append(out.State.Own.Waiting, backup.WaitingKey{Key: uint64(w.Key), First: w.First, Count: w.Count, Last: w.Last})
		}
	}
	c.AscendPending(0, func(p consumer.Pending) bool {
		base.Put(&out.State.Pending, p.Seq, natsfile.Pending{Sequence: p.ConsumerSeq, Timestamp: p.Time})
		if p.Deliveries > 1 {
			base.Put(&out.State.Redelivered, p.Seq, uint64(p.Deliveries)-1)
		}
		if p.Latest != 0 {
			base.Put(&out.State.Own.PutOff, p.Seq, backup.PutOff{Latest: p.Latest, Uncounted: p.Uncounted})
		}
		if p.Resting {
			out.State.Own.Resting = append(out.State.Own.Resting, p.Seq)
		}
		return true
	})
	out.State.Own.Attempts = archivedAttempts(c, maxArchivedAttempts)
	return out
}

// maxArchivedAttempts bounds the bytes of a consumer's attempts in an archive. Those of a million
// retries could make its document too large to be restored.
const maxArchivedAttempts = 64 << 20

// archivedAttempts returns the attempts of the oldest pending messages, as far as their JSON fits
// into room bytes.
func archivedAttempts(c *consumer.Consumer, room int) (all map[uint64][]backup.Attempt) {
	c.AscendPending(0, func(p consumer.Pending) bool {
		var list []backup.Attempt
		for _, a := range c.AttemptsOf(p.Seq) {
			list = append(list, backup.Attempt(a))
		}
		if len(list) == 0 {
			return true
		}
		room -= len(base.JSON(list))
		if room >= 0 {
			base.Put(&all, p.Seq, list)
		}
		return room > 0
	})
	return all
}
