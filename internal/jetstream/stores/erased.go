package stores

import (
	"sync/atomic"
	"time"

	"weir/internal/store/msgstore"
)

// A checkpoint overwrites an erased message in its segment. A sweep then gets rid of the copies in
// the Raft log and its payloads. The log of all streams moves to a new file for that, so one sweep
// serves all messages that were erased since the last one. Its times are multiples of the
// checkpoint interval, which is 30 seconds.
const (
	// sweepEvery is the least time between the starts of two sweeps. With up to five checkpoints
	// before and after, it stays below the five minutes that the manual promises.
	sweepEvery = 3
	// sweepPatience is how long the replicas of a group have to catch up with the entries in the
	// retired files. One that lags more gets a snapshot.
	sweepPatience = 2
)

// sweeper belongs to the goroutine of CheckpointFiles.
type sweeper struct {
	begun  time.Duration    // Clock.Elapsed at the start of the last sweep; 0 before the first
	erased *msgstore.Erased // nil between sweeps
	// lastDurable is how far each store had applied its log at the last checkpoint, which any
	// goroutine may make. durable is the first such result after the start of the sweep, and so
	// covers its erasures.
	lastDurable atomic.Pointer[map[msgstore.StoreID]uint64]
	durable     map[msgstore.StoreID]uint64
}

// sweep takes the next step of a sweep, if one is due.
func (s *Stores) sweep() error {
	w := &s.sweeper
	age := s.cfg.Clock.Elapsed() - w.begun
	if w.erased == nil {
		if w.begun != 0 && age < sweepEvery*s.cfg.CheckpointInterval {
			return nil
		}
		w.erased = s.FileDB.TakeErased()
		if w.erased == nil && s.FileLog.HasRemoved() {
			w.erased = new(msgstore.Erased) // a removed replica no longer learns what is erased
		}
		if w.erased != nil {
			w.begun += age
			w.durable = nil
			w.lastDurable.Store(nil)
			s.FileLog.Retire()
			s.CheckpointSoon()
		}
		return nil
	}
	holders, done := s.FileLog.Retiring()
	if done {
		erased := w.erased
		w.erased = nil
		return s.FileDB.ForgetErased(erased)
	}
	if last := w.lastDurable.Load(); w.durable == nil && last != nil {
		w.durable = *last
	}
	if age < sweepPatience*s.cfg.CheckpointInterval || w.durable == nil {
		return nil
	}
	for _, log := range holders {
		if id := storeOf(log); isStuck(log, w.durable[id]) {
			log.Renew()
		} else {
			s.compact(false, id, w.durable[id], true)
		}
	}
	return nil
}
