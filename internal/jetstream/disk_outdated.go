package jetstream

import (
	"cmp"
	"context"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/stores"
	"weir/internal/state/meta"
)

// A replica that has stopped on a full disk, or that has no room for a snapshot, applies no purge
// and no lower limit. Only its removal frees its space. So it is replaced if the other replicas
// work, and their copy with its index would fit in its place.

// outdated is a replica that cannot catch up for lack of room.
type outdated struct {
	stream *replica.Stream
	// place is how many bytes of the disk its removal would free, at least.
	place uint64
	// current is the size of the leader's replica.
	current stores.CopySize
	// mayGain is false for a stopped replica whose stream has not shrunk.
	mayGain bool
}

// gain returns how many bytes are freed when a current replica has taken the place of this one.
func (o outdated) gain() int64 { return int64(o.place) - int64(o.current.Messages+o.current.Index) }

// indexNoise is by how much the indexes of equal small replicas may differ, because they are
// measured in blocks, and without the last keys that wait for a flush.
const indexNoise = 1 << 20

// replaceOutdated asks the meta group for fresh replicas in place of those that are in their own
// way.
func (n *Node) replaceOutdated() {
	list := slices.Concat(n.stoppedForRoom(), n.refusingSnapshots())
	chosen := chooseOutdated(n.disk, list)
	n.watch.lacking.Store(0)
	if len(chosen) == 0 {
		if len(list) > 0 {
			n.watch.lacking.Store(n.disk.Lacks(sumOutdated(list)))
		}
		return
	}
	var lost []meta.LostReplica
	for _, o := range chosen {
		lost = append(lost, meta.LostReplica{Group: o.stream.GroupID(), Replica: o.stream.Replica()})
	}
	ctx, cancel := context.WithTimeout(n.ctx, replica.ProposalTimeout)
	defer cancel()
	if _, err := n.Meta().Propose(ctx, &meta.ReplicasLost{Lost: lost}); err != nil {
		n.cfg.Logger.Debugf("Replace outdated replicas: %v", err) // the next call decides again
		return
	}
	if slices.Equal(lost, n.watch.replaced) { // this node has not applied the last report yet
		return
	}
	n.watch.replaced = lost
	for _, o := range chosen {
		n.cfg.Logger.Noticef("JetStream stream %s > %s: the outdated replica on this server is replaced, because a current one fits only in its place",
			o.stream.Account(), o.stream.Name())
	}
}

// chooseOutdated returns the replicas to replace. Several small streams may make enough room only
// together. So it takes those that gain most, until their copies fit and the disk has room again.
func chooseOutdated(disk *stores.Disk, list []outdated) (chosen []outdated) {
	list = slices.DeleteFunc(slices.Clone(list), func(o outdated) bool { return !o.mayGain })
	slices.SortFunc(list, func(a, b outdated) int { return cmp.Compare(b.gain(), a.gain()) })
	for i := range list {
		current, place := sumOutdated(list[:i+1])
		if disk.Lacks(current, place) == 0 {
			return list[:i+1]
		}
		if disk.RoomFor(current) == 0 { // empty streams fit even on a disk that stays full
			chosen = list[:i+1]
		}
	}
	return chosen
}

func sumOutdated(list []outdated) (current stores.CopySize, place uint64) {
	for _, o := range list {
		current.Messages += o.current.Messages
		current.Index += o.current.Index
		place += o.place
	}
	return current, place
}

// waitsForRoom reports whether a replica has stopped on this full disk, while a majority of its
// group takes messages without it.
func (n *Node) waitsForRoom(s *replica.Stream) bool {
	return s.Condition() == replica.OutOfRoom && n.IsDiskFull() && s.OthersHaveRoom(false)
}

// stoppedForRoom returns the stopped replicas that could be replaced. It leaves out those whose
// leaders do not answer.
func (n *Node) stoppedForRoom() (list []outdated) {
	stopped := slices.DeleteFunc(n.AllStreams(), func(s *replica.Stream) bool {
		return !n.waitsForRoom(s) || !isReplaceable(s.Assignment(), s.Replica())
	})
	sizes := n.LeaderSizes(n.ctx, stopped)
	for _, s := range stopped {
		current, ok := sizes[s.GroupID()]
		if !ok || !n.waitsForRoom(s) {
			continue
		}
		own := s.CopySize()
		hasShrunk := current.Messages < own.Messages || current.Index+indexNoise < own.Index
		current.Index = stores.WithSlack(current.Index)
		if packed := s.Store().PackedBytes(); packed < own.Messages {
			// The place is measured as stored, so the current messages count at the same ratio.
			current.Messages = uint64(float64(current.Messages) * float64(packed) / float64(own.Messages))
		}
		list = append(list, outdated{stream: s, place: s.Store().Size(), current: current, mayGain: hasShrunk})
	}
	return list
}

// refusingSnapshots returns the working replicas that have no room for a snapshot, and could be
// replaced. They still vote, so each other replica must work.
func (n *Node) refusingSnapshots() (list []outdated) {
	for _, s := range n.AllStreams() {
		current, refuses := s.RefusedCopy()
		if a := s.Assignment(); refuses && isReplaceable(a, s.Replica()) && confirmReplicas(n, a) == nil {
			list = append(list, outdated{stream: s, place: s.Store().Size(), current: current, mayGain: true})
		}
	}
	return list
}

// outdatedAdvice returns a sentence about the room that the outdated replicas wait for, or "".
func (n *Node) outdatedAdvice() string {
	lacking := n.watch.lacking.Load()
	if lacking == 0 {
		return ""
	}
	return "The outdated replicas on this server are replaced when current ones fit in their place, for which " + base.Size(lacking) + " are missing"
}
