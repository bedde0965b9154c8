package stores

import (
	"errors"
	"time"

	"weir/internal/base"
	"weir/internal/raft/raftlog"
	"weir/internal/store/msgstore"
)

// CheckpointFiles makes checkpoints until the node stops, so that little log is replayed after a
// crash.
func (s *Stores) CheckpointFiles() {
	trimmed := s.cfg.Clock.Now()
	s.cfg.Every(s.sizes.lookEvery, func(now time.Time) {
		if now.Sub(trimmed) >= s.cfg.TrimInterval {
			trimmed = now
			s.FileLog.Trim(spareLogs)
			s.tidy(s.FileDB)
		} else if s.cfg.Disk.IsFull() {
			s.FileLog.Trim(0)
		}
		if s.isDue() {
			s.Checkpoint()
		}
		s.settle(s.FileDB.Crowded())
		if err := s.sweep(); err != nil {
			s.cfg.Logger.Warnf("JetStream cannot note that erased messages have left the log, and repeats that at its next start: %v", err)
		}
	})
}

// CheckpointMemory is like CheckpointFiles, but for memory streams. It is separate so that memory
// streams keep working while the disk hangs. It looks at each new file of the log, because entries
// and deleted messages take memory until the next checkpoint.
func (s *Stores) CheckpointMemory() {
	tick := s.cfg.Clock.NewTicker(checkPressureEvery)
	defer tick.Stop()
	trimmed := s.cfg.Clock.Now()
	var pressed time.Time // since when; zero without pressure
	for {
		select {
		case <-tick.C():
		case <-s.MemLog.Rotated():
		case <-s.cfg.Context.Done():
			return
		}
		now := s.cfg.Clock.Now()
		if now.Sub(trimmed) >= s.cfg.TrimInterval {
			trimmed = now
			s.MemLog.Trim(0)
			s.tidy(s.MemDB)
		}
		s.settle(s.MemDB.Crowded())
		if len(s.MemLog.Pressure()) == 0 {
			pressed = time.Time{}
			continue
		}
		if pressed.IsZero() {
			pressed = now
		}
		if err := s.saveMemory(now.Sub(pressed) < checkPressureEvery); err != nil {
			s.cfg.Logger.Errorf("JetStream checkpoint of memory streams: %v", err)
		}
	}
}

// tidy makes a database free the memory of idle streams, and the space of their deleted messages.
func (s *Stores) tidy(db *msgstore.DB) {
	ending, settling := db.Tidy()
	for _, id := range ending {
		s.cfg.Replicas.EndTail(id)
	}
	s.settle(settling)
}

func (s *Stores) settle(ids []msgstore.StoreID) {
	for _, id := range ids {
		s.cfg.Replicas.Settle(id)
	}
}

func (s *Stores) isDue() bool {
	since := s.cfg.Clock.Elapsed() - time.Duration(s.lastSaved.Load())
	failed := *s.saveFailure.Load() != nil
	// A full disk or a pressed log may last, and must not cause a checkpoint at each of many looks.
	isTight := since >= checkPressureEvery/2 && (s.cfg.Disk.IsFull() || len(s.FileLog.Pressure()) > 0)
	return since >= s.cfg.CheckpointInterval || isTight || failed && since >= saveAgain || s.unsaved.Load() >= maxUnsaved ||
		s.FileLog.Stats().BytesWritten-s.savedLog.Load() >= s.sizes.unsavedLog
}

// saveAgain is the pause before a failed checkpoint is retried.
const saveAgain = 5 * time.Second

// spareLogs is how many unused log files are kept for the next burst. Preallocating new files would
// write as many bytes as the burst itself.
const spareLogs = 8

// maxUnsaved is roughly how many messages and deltas may be applied between two checkpoints.
// Replaying that many after a crash takes seconds.
const maxUnsaved = 400_000

// maxUnsavedLog is roughly how many bytes may be written to the log between two checkpoints. A
// short log reuses its files, whereas preallocating another file writes as many bytes as filling
// it.
const maxUnsavedLog = 128 << 20

// MaxHeldPayloads is how many payload files of deleted messages are kept for lagging replicas. At
// most 16 files are written between two checkpoints.
const MaxHeldPayloads = 64

// checkPressureEvery is how often the log is asked whether it needs to release files.
const checkPressureEvery = time.Second

// Checkpoint makes the applied entries durable in the stores and releases them from the log. After
// a failed checkpoint, the node is unhealthy until a checkpoint succeeds.
func (s *Stores) Checkpoint() {
	begun := s.cfg.Clock.Now()
	err := s.save()
	ended := s.cfg.Clock.Now()
	s.Timings.Checkpoints.Observe(ended.Sub(begun))
	if err == nil {
		s.Timings.LastCheckpoint.Store(ended.UnixNano())
	}
	switch before := *s.saveFailure.Swap(&err); {
	case err != nil && (before == nil || before.Error() != err.Error()):
		s.cfg.Logger.Errorf("JetStream checkpoint: %v", err)
	case err == nil && before != nil:
		s.cfg.Logger.Noticef("JetStream checkpoints succeed again")
	}
}

func (s *Stores) save() error {
	s.Checkpoints.Lock()
	defer s.Checkpoints.Unlock()
	s.lastSaved.Store(int64(s.cfg.Clock.Elapsed()))
	s.unsaved.Store(0)
	s.savedLog.Store(s.FileLog.Stats().BytesWritten)
	if err := s.cfg.Replicas.SaveMeta(); err != nil {
		return err
	}
	return errors.Join(s.saveStreams(false, false), s.saveMemory(false))
}

// saveMemory is the part of a checkpoint that handles memory streams. Their log is short, and busy
// streams fill it many times a minute, so this part does not touch the disk. If patient is true,
// only the streams that hold back the log are compacted, and they keep the entries that slightly
// lagging replicas need.
func (s *Stores) saveMemory(patient bool) error {
	s.memoryMu.Lock()
	defer s.memoryMu.Unlock()
	return s.saveStreams(true, patient)
}

// saveStreams makes the streams of one kind of storage durable and releases their log. The caller
// holds memoryMu for memory streams, or Checkpoints for file streams.
func (s *Stores) saveStreams(memory, patient bool) error {
	pressed := make(map[base.GroupID]bool)
	for _, id := range s.Log(memory).Pressure() {
		pressed[id] = true
	}
	durable, err := s.DB(memory).Checkpoint()
	if err == nil && !patient {
		s.renewStuck(memory, durable)
	}
	for id, index := range durable {
		if !patient || pressed[id.Group] {
			s.compact(memory, id, index, pressed[id.Group] && !patient)
		}
	}
	if !memory && err == nil {
		s.sweeper.lastDurable.Store(&durable)
	}
	if !memory {
		held := s.sizes.heldPayloads
		if s.cfg.Disk.IsFull() {
			held = 0
		}
		for id, index := range s.payloads.Holding(held) {
			s.compact(memory, id, index, true)
		}
	}
	return err
}

// renewStuck moves entries that hold back the oldest file to the end of the log, if no checkpoint
// can release them, as when their group has no majority. The log of streams with one replica would
// otherwise fill the disk or the memory.
func (s *Stores) renewStuck(memory bool, durable map[msgstore.StoreID]uint64) {
	for _, log := range s.Log(memory).Blocking() {
		if isStuck(log, durable[storeOf(log)]) {
			log.Renew()
		}
	}
}

// isStuck reports whether a log has no entry whose effect is durable.
func isStuck(log *raftlog.Group, durable uint64) bool {
	first, err := log.FirstIndex()
	return err == nil && first > durable
}

func storeOf(log *raftlog.Group) msgstore.StoreID {
	group, replica := log.Key()
	return msgstore.StoreID{Group: group, Replica: replica}
}

// compact releases a group's log up to index. pressed means that the group holds back the log's
// oldest files. It then keeps no entries for lagging replicas, which get a snapshot instead.
func (s *Stores) compact(memory bool, id msgstore.StoreID, index uint64, pressed bool) {
	switch group := s.cfg.Replicas.Group(id); {
	case group == nil && pressed:
		// The group is not open, so nothing else would release its entries, and the log of all
		// other groups would eventually fill the disk. Entries that the store lacks stay in the
		// log.
		idle := s.Log(memory).Group(id.Group, id.Replica)
		idle.Compact(index)
		idle.Renew()
	case group == nil || index == 0:
	case pressed:
		group.CompactAll(index)
	default:
		group.Compact(index)
	}
}

// NoteApplied counts messages and deltas that were applied to streams on disk. After many of them a
// checkpoint is due.
func (s *Stores) NoteApplied(n int) { s.unsaved.Add(int64(n)) }

// CheckpointSoon makes a checkpoint due, which frees the disk space of removed replicas.
func (s *Stores) CheckpointSoon() { s.NoteApplied(maxUnsaved) }

// Failure returns the error of the last checkpoint, or nil if it succeeded.
func (s *Stores) Failure() error { return *s.saveFailure.Load() }
