package replica

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/raft/raftlog"
	"weir/internal/state/groupstate"
	"weir/internal/store/msgstore"
)

// Stored is a replica that takes no part in its group, and whose data is to be saved or
// exported.
type Stored struct {
	Store   *msgstore.Store
	Machine *groupstate.Machine
	log     *raftlog.Group
}

// OpenStored loads a replica that is not open from its store. It applies nothing of the log.
func OpenStored(ctx context.Context, log *raftlog.Log, db *msgstore.DB, id msgstore.StoreID) (*Stored, error) {
	store, err := db.Store(id.Group, id.Replica)
	if err == nil {
		err = store.FinishMerge(func() bool { return ctx.Err() != nil })
	}
	if err != nil {
		return nil, err
	}
	m, err := groupstate.New(store, id.Replica)
	if err != nil {
		return nil, err
	}
	return &Stored{store, m, log.Group(id.Group, id.Replica)}, nil
}

// ApplyAll applies the whole log, because the replica may not know which of the last entries were
// committed.
func (s *Stored) ApplyAll(ctx context.Context) error {
	return s.apply(ctx, func(uint64, bool) bool { return true })
}

// ApplyCommitted applies as much of the log as leaves the replica fit to be opened again: committed
// entries, up to the first change of members.
func (s *Stored) ApplyCommitted(ctx context.Context) error {
	committed := s.log.HardState().GetCommit()
	return s.apply(ctx, func(index uint64, isCommand bool) bool { return isCommand && index <= committed })
}

// apply applies the entries that the store lacks, until wanted refuses an entry.
func (s *Stored) apply(ctx context.Context, wanted func(index uint64, isCommand bool) bool) error {
	first, err := s.log.FirstIndex()
	if err != nil {
		return nil // the log is damaged or removed, and the store is all that is left
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return err
	}
	next := max(s.Store.Applied(), 1) + 1 // the entry at 1 only stands for the first members
	if next < first {
		return base.Corruptf("the log begins at entry %d, and the store needs entry %d", first, next)
	}
	var effects groupstate.Effects
	for next <= last && ctx.Err() == nil {
		entries, err := s.log.Entries(next, last+1, 1<<20)
		if err != nil {
			return err
		}
		for _, e := range entries {
			isCommand := e.GetType() == 0
			if !wanted(next, isCommand) {
				return nil
			}
			if isCommand && len(e.Data) > 0 {
				s.Machine.Term = e.GetTerm()
				s.Store.Applying(next, e.Data)
				if err := s.Machine.Apply(next, e.Data, &effects); err != nil {
					return err
				}
			}
			if err := s.Store.Commit(next); err != nil {
				return err
			}
			next++
		}
	}
	return context.Cause(ctx)
}

// Backup takes a snapshot of the stream, which must exist. The caller must close the backup.
func (s *Stored) Backup(now time.Time) (*Backup, error) {
	image, err := s.Store.Snapshot()
	if err != nil {
		return nil, err
	}
	stream := s.Machine.Stream()
	b := &Backup{Image: image, Time: now, Config: *stream.Config(), State: StreamState(image.State()), Copied: stream.Copied(), Former: stream.FormerOrigins()}
	b.State.Consumers = s.Machine.NumListed()
	b.Outbox = outboxOf(s.Machine)
	b.Alarms, b.Config.Alarms = b.Config.Alarms, nil
	return b, nil
}
