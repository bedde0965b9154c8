package replica

import (
	"context"
	"strconv"

	"weir/internal/jetstream/runner"
	"weir/internal/state/groupstate"
	"weir/internal/store/storedir"
)

// TakeBackup takes a snapshot of the stream, which the caller must close. The snapshot contains all
// messages that were acknowledged before the call, and the progress of the runners on this node. It
// fails without a majority.
func (s *Stream) TakeBackup() (*Backup, error) {
	s.awaitSynced(s.env.Context, s.runners.selectRunners((*runner.Runner).TakesAcks))
	if err := s.Await(Committed); err != nil {
		return nil, err
	}
	s.applying.Lock()
	defer s.applying.Unlock()
	image, err := s.store.Snapshot()
	if err != nil {
		return nil, err
	}
	b := &Backup{Image: image, Time: s.env.Clock.Now()}
	s.View(func(m *groupstate.Machine) {
		b.Config = *m.Stream().Config()
		b.State = StreamState(image.State())
		b.State.Consumers = m.NumListed()
		b.Copied, b.Former = m.Stream().Copied(), m.Stream().FormerOrigins()
		b.Outbox = outboxOf(m)
	})
	b.Alarms, b.Config.Alarms = b.Config.Alarms, nil
	return b, nil
}

// newSpool returns the temporary file that holds a backup while it is restored into the stream.
func (s *Stream) newSpool(ctx context.Context) *Spool {
	k := &Spool{
		Context: ctx, FS: s.env.FS, Path: s.env.FS.PathJoin(s.env.Dir, storedir.SpoolDir, strconv.FormatUint(uint64(s.id), 10)),
		Held: s.env.Usage.Here.Of(false), Room: func() int64 { return s.env.room.Load().MaxStore }, Limit: -1, Logger: s.env.Logger,
	}
	if limits, _ := s.acc.JetStreamFor(int(s.copies())); limits != nil {
		k.Limit = spoolLimit(limits.MaxStore)
		if s.memory {
			k.Limit = spoolLimit(limits.MaxMemory)
		}
	}
	return k
}
