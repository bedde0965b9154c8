package replica

import (
	"errors"
	"io"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/stores"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// installFailure records why and when a replica could not store a snapshot, usually because its
// disk is full.
type installFailure struct {
	err error
	at  time.Time
}

// installPause is how long a replica refuses snapshots after such a failure. A partly stored
// snapshot takes disk space from other streams until the next checkpoint.
const installPause = 30 * time.Second

// refusalPause is like installPause, but after a snapshot that was refused for its size.
const refusalPause = 2 * time.Second

func (f *installFailure) pause() time.Duration {
	if errors.As(f.err, new(*stores.NoRoomError)) {
		return refusalPause
	}
	return installPause
}

// installSnapshot replaces the contents of the store by a snapshot.
func (s *Stream) installSnapshot(r io.Reader) error {
	now, before := s.env.Clock.Now(), s.installFailure.Load()
	if before != nil && now.Sub(before.at) < before.pause() {
		return before.err
	}
	in := &sourceReader{Reader: r, read: &s.arrival.received}
	defer in.read.Store(0)
	err := s.restoreIfRoom(in)
	switch {
	case err == nil && before != nil:
		s.installFailure.Store(nil)
		s.env.Recheck.Add(s.id) // assign then clears the replica's failure
	case err != nil && in.err == nil && !base.IsCorrupt(err) && !errors.Is(err, msgstore.ErrClosed):
		if before == nil {
			s.env.Stores.CheckpointSoon() // frees the room of messages that were deleted or replaced
		}
		s.installFailure.Store(&installFailure{err, now})
		s.env.Peers.ReplicaFailed(meta.LostReplica{Group: s.id, Replica: s.replica}, err)
	}
	return err
}

// restoreIfRoom stores a snapshot unless it cannot fit on this server.
func (s *Stream) restoreIfRoom(in io.Reader) error {
	state, whole, err := msgstore.PeekSnapshot(in)
	if err != nil {
		return err
	}
	release, err := s.claimLimit(int64(state.Bytes))
	if err != nil {
		return err
	}
	defer release()
	if s.memory {
		return s.store.Restore(whole)
	}
	// A nearly full disk must still take the snapshot that brings it a purge, or that restores the
	// majority which a purge needs.
	margin := s.env.Disk.Margin()
	if state.Bytes < s.store.Reader().State().Bytes/2 || s.NodeOf(s.replica) != 0 && !s.canSpare() {
		margin = 0
	}
	claim := s.env.Disk.NewClaim()
	defer claim.Release()
	if err := claim.Set(state.Bytes, margin); err != nil {
		return err
	}
	return s.store.RestoreWithProgress(whole, claim.Wrote)
}

// IsInOwnWay reports whether the replica refuses a snapshot that would fit without the replica's
// outdated messages.
func (s *Stream) IsInOwnWay() bool {
	var room *stores.NoRoomError
	if !errors.As(s.InstallFailure(), &room) || room.Contended || room.Limit != "" || room.Available == 0 {
		return false
	}
	return room.Needed <= room.Available+s.store.Reader().State().Bytes
}

// sourceReader separates errors of reading a snapshot from errors of storing it.
type sourceReader struct {
	io.Reader
	err  error
	read *atomic.Int64 // counts the bytes
}

func (r *sourceReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.read.Add(int64(n))
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// InstallFailure returns the reason why the replica could not store its last snapshot, or nil.
func (s *Stream) InstallFailure() error {
	if last := s.installFailure.Load(); last != nil {
		return last.err
	}
	return nil
}
