package metagroup

import (
	"fmt"
	"io"
	"slices"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// stateKey is the store key that holds the snapshot of the meta state.
var stateKey = []byte("state")

// Stored returns the state that a replica's store holds, or an empty state if none was written yet.
func Stored(store *msgstore.Store) (*meta.State, error) {
	image, ok, err := store.Get(stateKey)
	if err != nil || !ok {
		return meta.New(), err
	}
	return meta.Restore(image)
}

func (r *Replica) load() error {
	state, err := Stored(r.store)
	if err == nil {
		err = r.cfg.Watcher.adoptFormat(state.Format())
	}
	if err != nil {
		return fmt.Errorf("read meta state: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.written = state, state.Applied()
	r.noteAllEarlier(state)
	return nil
}

func (r *Replica) noteAllEarlier(state *meta.State) {
	state.All(func(a *meta.Assignment) bool {
		r.cfg.Watcher.earlier(a)
		return true
	})
}

// changesPerSave limits how often a checkpoint writes the state, which lists all streams: there
// must be more than one change for every changesPerSave streams.
const changesPerSave = 8

// IsSaveDue reports whether a checkpoint should write the snapshot. Usually it need not: the log
// has the entries that the snapshot lacks, and replaying a few entries is cheaper than writing
// thousands of streams. But those entries must not keep the log, which all groups share, from being
// released. A standalone server always saves, because no other server can repair its log. So does
// one that retires the log's files: their tombstones keep removed replicas closed during a replay.
func (r *Replica) IsSaveDue() bool {
	r.mu.RLock()
	streams, changes := r.state.Len(), r.state.Applied()-r.written
	r.mu.RUnlock()
	hasManyChanges := changes > uint64(streams/changesPerSave)
	holdsLog := r.cfg.Log.IsRetiring() || slices.Contains(r.cfg.Log.Pressure(), base.MetaGroup)
	return r.cfg.Alone || hasManyChanges || holdsLog
}

// Save writes the snapshot to the store, not yet durably, for a checkpoint.
func (r *Replica) Save() error {
	begun := r.cfg.Clock.Now()
	r.mu.RLock()
	applied := r.state.Applied()
	if applied == r.written {
		r.mu.RUnlock()
		return nil
	}
	image := r.state.Image()
	r.mu.RUnlock()
	r.store.Set(stateKey, image.Encode())
	if err := r.store.CommitForCheckpoint(applied); err != nil {
		return fmt.Errorf("write meta state: %w", err)
	}
	r.written = applied
	r.cfg.Measures.saved.Store(&Save{applied, begun, r.cfg.Clock.Now().Sub(begun)})
	return nil
}

// snapshot is a snapshot of the meta state.
type snapshot struct{ *meta.Image }

func (s snapshot) Index() uint64 { return s.Applied }
func (s snapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s.Encode())
	return int64(n), err
}
func (snapshot) Close() error { return nil }

// Snapshot returns the current state, to be sent to another member.
func (r *Replica) Snapshot() (rafthost.Snapshot, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return snapshot{r.state.Image()}, nil
}

// Restore replaces the state by a snapshot and makes that durable.
func (r *Replica) Restore(index uint64, in io.Reader) error {
	data, err := io.ReadAll(in)
	if err != nil {
		return err
	}
	state, err := meta.Restore(data)
	if err == nil {
		err = r.cfg.Watcher.adoptFormat(state.Format())
	}
	if err != nil {
		return err
	}
	base.Assert(state.Applied() == index, "meta snapshot stands at %d, not %d", state.Applied(), index)
	r.results.FailAll() // the awaited entries may be part of the snapshot
	r.cfg.Checkpoints.Lock()
	defer r.cfg.Checkpoints.Unlock()
	r.mu.Lock()
	if r.state.Applied() < r.replayed {
		r.noteAllEarlier(state)
	}
	r.state = state
	r.mu.Unlock()
	if err := r.saveDurably(); err != nil {
		return err
	}
	r.cfg.Watcher.restored()
	return nil
}

// saveDurably writes the snapshot to the disk. The caller holds Checkpoints.
func (r *Replica) saveDurably() error {
	if err := r.Save(); err != nil {
		return err
	}
	// An error together with a non-nil result only means that a file could not be deleted.
	if durable, err := r.cfg.DB.Checkpoint(); durable == nil {
		return fmt.Errorf("make the meta snapshot durable: %w", err)
	}
	return nil
}
