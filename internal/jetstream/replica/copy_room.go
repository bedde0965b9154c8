package replica

import (
	"errors"
	"sync/atomic"
	"time"

	"weir/internal/jetstream/stores"
	"weir/internal/store/msgstore"
)

// A catch-up claims the room for its messages before it begins. The room for its index, which has
// the message ids and the subjects, is only an estimate that may be much too high. So the first
// attempt is never refused for the index, but ends if the index outgrows the disk. The next attempt
// then waits until the estimate fits, or until the disk has clearly more room.

// copyRoom is what a replica has learnt about the room for its catch-up.
type copyRoom struct {
	// offered is the stream's size in the last snapshot from a leader.
	offered atomic.Pointer[stores.CopySize]
	// tooLittle is the room that the index has outgrown, until a round begins again. needed is what
	// that attempt has estimated, until the catch-up is done. Both are guarded by Stream.applying.
	tooLittle, needed uint64
}

// isNeeded reports whether the group has no majority without the replica.
func (i *installation) isNeeded() bool { return i.NodeOf(i.replica) != 0 && !i.canSpare() }

// margins returns what the messages and the index of a copy must leave free. A nearly full disk
// must still take the snapshot that brings it a purge, or that restores the majority which a purge
// needs.
func (i *installation) margins(lack msgstore.Lack) (messages, index uint64) {
	switch disk := i.env.Disk; {
	case i.isNeeded():
		return 0, 0
	case lack.Stream >= i.store.Reader().State().Bytes/2:
		return disk.Margin(), disk.IndexMargin()
	case lack.Stream+lack.IndexRoom > i.store.Size():
		return 0, disk.IndexMargin()
	}
	return 0, 0
}

// claimRoom claims the room for a round on the disk, or returns a *stores.NoRoomError.
func (i *installation) claimRoom(lack msgstore.Lack) error {
	room := &i.copyRoom
	margin, indexMargin := i.margins(lack)
	beyondMargin := func(index uint64) uint64 { return index - min(index, margin-min(margin, indexMargin)) }
	room.offered.Store(&stores.CopySize{Messages: lack.Stream, Index: lack.Index})
	if lack.Index == 0 { // without an estimate, only a new attempt shows that ids have expired
		lack.IndexRoom, room.tooLittle = room.needed-min(room.needed, lack.Room), 0
	}
	if free, _ := i.env.Disk.Available(); lack.Stream+beyondMargin(lack.Index) <= free+i.store.Size() {
		i.spare = min(i.store.Size(), margin-min(margin, indexMargin))
	}
	estimate := lack.Room + beyondMargin(lack.IndexRoom)
	err := i.claim.Set(estimate, margin)
	i.indexMargin, i.mayNotFit = indexMargin, err != nil && margin > 0
	if err != nil {
		err = i.claim.Set(max(lack.Room, min(estimate, stores.WithSlack(room.tooLittle))), margin)
	}
	if refusal, ok := errors.AsType[*stores.NoRoomError](err); ok {
		refusal.Needed = lack.Room + beyondMargin(stores.WithSlack(lack.IndexRoom)+lack.FlushRoom)
	} else {
		room.tooLittle = 0
	}
	return err
}

// fits lets the index grow while the other streams keep their room. A copy that is likely to fail
// must not take that room even for the moment of a compaction.
func (i *installation) fits(bytes, compaction uint64) error {
	if i.memory {
		return nil
	}
	if !i.mayNotFit {
		compaction = 0
	}
	if i.indexMargin > 0 {
		bytes += max(compaction, i.spare)
	}
	return i.claim.Cover(bytes, i.indexMargin)
}

// withStaging makes a refusal in the middle of a copy speak of the whole copy.
func withStaging(err error) error {
	outgrown, ok := errors.AsType[*msgstore.RoomError](err)
	if refusal, _ := errors.AsType[*stores.NoRoomError](err); ok && refusal != nil {
		refusal.Needed = max(stores.WithSlack(outgrown.Taken+outgrown.Rest), outgrown.Taken+refusal.Needed)
		refusal.Available += outgrown.Taken
		return outgrown
	}
	return err
}

// endWithoutRoom deletes a copy that cannot be completed, and returns the pause that follows.
func (i *installation) endWithoutRoom(refusal *stores.NoRoomError, err error) time.Duration {
	if refusal.Contended {
		return refusalPause
	}
	i.debug("delete the part of a replica that cannot be completed", i.store.DropStaging())
	outgrown, ok := errors.AsType[*msgstore.RoomError](err)
	if !ok {
		return refusalPause
	}
	i.env.Stores.CheckpointSoon()
	room, pause := &i.copyRoom, refusalPause
	if room.needed > 0 { // the estimate has not kept this attempt from beginning
		pause = installPause
	}
	room.tooLittle, room.needed = refusal.Available, outgrown.Taken+outgrown.Rest
	return pause
}

// RefusedCopy returns the size of the stream, if the replica works and has data, but refuses a
// snapshot because the disk has no room for it.
func (s *Stream) RefusedCopy() (size stores.CopySize, ok bool) {
	refusal, ok := errors.AsType[*stores.NoRoomError](s.InstallFailure())
	if !ok || refusal.Contended || refusal.Limit != "" || s.Condition() != Working {
		return size, false
	}
	offered := s.copyRoom.offered.Load()
	if offered == nil || s.store.Reader().State().LastSeq == 0 {
		return size, false
	}
	return *offered, true
}
