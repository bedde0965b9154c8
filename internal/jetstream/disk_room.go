package jetstream

import (
	"fmt"
	"slices"
	"syscall"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/replica"
)

// A full disk would stop everything, even the operations that free space: a purge is an entry in
// the log, and a checkpoint writes before it deletes. So the server keeps a reserve of disk space
// in a file. When little other space is left, it deletes that file and refuses messages. The
// reserve is then used for purges, acks, consumers and changes of limits, and other servers take
// over this server's leaderships. Once there is room again, the server recreates the file and
// accepts messages.

// errNoRoom is the failure of a replica that was stopped to save the reserve; see
// stopSpareReplicas.
var errNoRoom = fmt.Errorf("the disk is nearly full: %w", syscall.ENOSPC)

// roomBeat is how often the free disk space is checked.
const roomBeat = 250 * time.Millisecond

// watchRoom checks the free disk space until the node stops, and reacts when it runs low or
// recovers.
func (n *Node) watchRoom() {
	r := &n.disk.FS.Room
	was, spent := false, false
	var fullVersion uint64 // the version of this node's status when the disk became nearly full
	n.tasks.Every(roomBeat, func(time.Time) {
		r.Look()
		n.SetSpaces(n.Spaces())
		low, nowSpent := r.IsLow(), n.disk.IsSpent()
		// Disks often fill up together. After one beat, the other nodes have checked theirs, too.
		staysLow := low && was
		switch {
		case low && !was:
			n.cfg.Logger.Errorf("JetStream: %v. Purge or delete streams, or give the server a larger disk", n.withAdvice(r.Err()))
		case was && !low:
			n.cfg.Logger.Noticef("JetStream: the disk with %s has room again", n.cfg.Dir)
		}
		if low != was || nowSpent != spent {
			was, spent = low, nowSpent
			n.updateDraining()
		}
		if !staysLow {
			fullVersion = n.Status(n.ID()).Version
		} else if free, reserve := r.Free(); free < reserve {
			n.stopSpareReplicas(fullVersion)
		}
	})
}

// withAdvice adds to an error about a full disk which copies take room there, and how much room
// the outdated replicas wait for.
func (n *Node) withAdvice(err error) error {
	for _, advice := range []string{n.outdatedAdvice(), n.KeptRoom()} {
		if advice != "" && err != nil {
			err = fmt.Errorf("%w. %s", err, advice)
		}
	}
	return err
}

// stopSpareReplicas stops the followers whose groups have a majority without them, before they use
// up the reserve. They catch up when there is room again.
//
// Two followers must not stop because each counts on the other. So a follower first has the linked
// voters confirm fullVersion of its node's status, and only then reads their statuses. Of any two
// followers, at least one then knows that the other's disk is nearly full.
func (n *Node) stopSpareReplicas(fullVersion uint64) {
	isUnaware := func(r base.Replica) bool {
		return r.Node != n.ID() && n.Linked(r.Node) && !n.Confirm(r.Node, fullVersion)
	}
	for _, s := range n.AllStreams() {
		if s.InMemory() || s.Failure() != nil || s.Leader().Self {
			continue
		}
		if !slices.ContainsFunc(s.Voters(), isUnaware) && s.OthersHaveRoom(false) {
			s.Group().Fail(errNoRoom)
		}
	}
}

// reopenEvery is how often the node checks whether stopped replicas can be opened again.
const reopenEvery = 2 * time.Second

// reopenStopped reopens the replicas that stopped for lack of disk space or file descriptors, once
// these are available again.
func (n *Node) reopenStopped() {
	var ids []base.GroupID
	for _, s := range n.AllStreams() {
		if s.Condition() != replica.OutOfRoom || n.disk.IsSpent() {
			continue
		}
		// Only a replica that a purge needs continues on the reserve. It may use up all of it for
		// the messages that it has missed, and then this node could not even record a replacement.
		if !n.IsDiskFull() || !s.OthersCanPurge() {
			ids = append(ids, s.GroupID())
		}
	}
	if len(ids) == 0 || n.stores.FileLog.Err() != nil || n.stores.FileDB.Err() != nil {
		return
	}
	n.cfg.Logger.Noticef("JetStream reopens %s that stopped without disk space or file descriptors", base.Counted(len(ids), "stream"))
	for _, id := range ids {
		if s := n.ByGroup(id); s != nil {
			n.shelve(id)
			if err := n.stores.DB(s.InMemory()).CloseStore(s.GroupID(), s.Replica()); err != nil {
				n.cfg.Logger.Errorf("Close the store of stream %s > %s: %v", s.Account(), s.Name(), err)
			}
		}
	}
	n.env.Recheck.Add(ids...)
}

// FollowOnly, while it is on, makes this node give up every leadership and consumer that another
// node can take over. Servers of a leaf node cluster use it while they cannot reach their hub
// (jetstream_cluster_migrate), because the hub could not reach the streams that they lead.
func (n *Node) FollowOnly(on bool) {
	if n.followOnly.Swap(on) != on {
		n.updateDraining()
	}
}

// updateDraining recomputes whether other nodes should do this node's work, for any of the reasons,
// and publishes the result in the node's status.
func (n *Node) updateDraining() {
	n.Change(func(own *peers.Status) {
		stops := n.watch.avoided.Load() || n.watch.stops.Load()
		own.Full, own.Spent = n.IsDiskFull(), n.disk.IsSpent()
		own.WrongClock = n.clocks.IsWrong()
		own.Follows = (n.followOnly.Load() || own.Full || n.slowDisk() != nil || own.WrongClock || n.routes.Problem() != nil || n.meta.IsLate()) && !stops
		own.Draining = own.Follows || stops
	})
	n.handingOver.Run(n.tasks.Spawn, n.handOver)
}

// handOver transfers leaderships and consumers to other nodes. It tries again every second for as
// long as this node only follows, because suitable nodes may connect later.
func (n *Node) handOver() {
	avoid := func(peer base.NodeID) bool { return !n.Status(n.ID()).Follows || n.IsDraining(peer) }
	for n.Status(n.ID()).Follows {
		n.ReconcileLed()
		if n.slowDisk() != nil {
			// As a new follower, this node would learn of other runners only after its next syncs.
			n.waitHandedOff(n.ctx)
		}
		if err := n.host.TransferAll(n.ctx, avoid); err != nil || !n.tasks.Pause(time.Second) {
			return
		}
	}
}
