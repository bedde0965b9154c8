package jetstream

import (
	"fmt"
	"slices"
	"syscall"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/replica"
	"weir/internal/state/meta"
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
			n.cfg.Logger.Errorf("JetStream: %v. Purge or delete streams, or give the server a larger disk", n.withKept(r.Err()))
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

// withKept adds to an error about a full disk which copies take room there.
func (n *Node) withKept(err error) error {
	if kept := n.KeptRoom(); kept != "" && err != nil {
		return fmt.Errorf("%w. %s", err, kept)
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

// askForReplacement asks for a fresh replica in place of s, which has stopped for lack of disk
// space. It does so once the leader holds less than half as many bytes as s.
func (n *Node) askForReplacement(s *replica.Stream) {
	if !isReplaceable(s.Assignment(), s.Replica()) {
		return
	}
	n.watch.comparing.Run(n.tasks.Spawn, s.GroupID(), func() {
		info := n.StreamDetails(n.ctx, s.Account(), []string{s.Name()})[s.Name()]
		if info != nil && info.State.Bytes < s.Store().Reader().State().Bytes/2 {
			s.MarkOutgrown()
			n.env.Recheck.Add(s.GroupID())
		}
	})
}

// makeWay asks for a fresh replica in place of s, which needs a snapshot that does not fit beside
// it. It does so only while all other replicas work, because s loses its vote.
func (n *Node) makeWay(s *replica.Stream) {
	n.watch.comparing.Run(n.tasks.Spawn, s.GroupID(), func() {
		if a := s.Assignment(); isReplaceable(a, s.Replica()) && confirmReplicas(n, a) == nil && s.IsInOwnWay() {
			n.cfg.Logger.Noticef("JetStream stream %s > %s: the outdated replica on this server is replaced, because a current copy does not fit beside it", a.Account, a.Name)
			n.reportToMeta(&meta.ReplicasLost{Lost: []meta.LostReplica{{Group: a.Group, Replica: s.Replica()}}}, func() {})
		}
	})
}

// reopenEvery is how often the node checks whether stopped replicas can be opened again.
const reopenEvery = 2 * time.Second

// reopenStopped reopens the replicas that stopped for lack of disk space or file descriptors, once
// these are available again.
func (n *Node) reopenStopped() {
	var ids []base.GroupID
	low := n.IsDiskFull()
	for _, s := range n.AllStreams() {
		switch c := s.Condition(); {
		case c == replica.Working && s.IsInOwnWay():
			n.makeWay(s)
		case c != replica.OutOfRoom && c != replica.Outgrown:
		case low && s.OthersHaveRoom(false):
			n.askForReplacement(s)
		case !n.disk.IsSpent(): // a replica that its group needs continues on the reserve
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
