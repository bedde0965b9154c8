package jetstream

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// This file handles a node whose disk, or whose peers' disks, were set back to older copies. The
// Raft host stops replicas whose histories differ. DESIGN.md has the whole picture.

// setBack handles the case that other nodes remember a later position of this node's log than its
// disk has. Raft fills replicated streams again. Streams whose only replica is on this node have
// lost messages.
type setBack struct {
	witnesses *peers.Witnesses
	reporting atomic.Bool // a report is under way

	mu     sync.Mutex
	losses []error       // the first maxLosses losses, for Warnings
	at     time.Duration // the clock's elapsed time at the last loss
}

func (n *Node) newWitnesses() *peers.Witnesses {
	return peers.NewWitnesses(peers.WitnessConfig{
		Life: n.Status(n.ID()).Life, Calls: n.calls, Opened: n.stores.FileLog.Opened(), Synced: n.stores.FileLog.Synced,
		SetBack: n.noteSetBack, Settled: func() bool { return !n.env.Gaps.AreOpen(&n.Viewer) && n.meta.Confirmed() },
	})
}

// consultTime is how long a node that starts waits for the answers of the linked nodes.
const consultTime = 500 * time.Millisecond

// consultPeers asks the linked nodes for their time, and whether this node's disk was set back. The
// node must know both before it stores a message.
func (n *Node) consultPeers() {
	ctx, cancel := context.WithTimeout(n.ctx, n.Patience(consultTime))
	defer cancel()
	var clocks sync.WaitGroup
	clocks.Go(func() { n.clocks.Read(ctx) })
	n.setBack.witnesses.Tell(ctx)
	clocks.Wait()
}

// logReportPause is the shortest time between two reports of this node's log position to its peers.
const logReportPause = 50 * time.Millisecond

// reportLogEnds reports this node's log position to the other nodes after syncs. It begins only
// when consultPeers has compared the position that they remember.
func (n *Node) reportLogEnds() {
	for n.tasks.Pause(logReportPause) {
		select {
		case <-n.ctx.Done():
		case <-n.stores.FileLog.Syncs():
			if n.meta.Confirmed() {
				n.setBack.witnesses.Tell(n.ctx)
			}
		}
	}
}

func (n *Node) noteSetBack(by base.NodeID, reached uint64) {
	gaps, seqs := map[base.GroupID]uint64{}, seqsOf(n.stores.FileLog.Distance(n.stores.FileLog.Opened(), reached))
	n.View(func(s *meta.State) {
		s.All(func(a *meta.Assignment) bool {
			if a.Storage() != api.MemoryStorage && len(a.Members) == 1 && a.Members[0].Node == n.ID() {
				gaps[a.Group] = seqs
			}
			return true
		})
	})
	why := fmt.Errorf("JetStream: the disk of this server was set back to an older copy, as server %s remembers a later state", n.NodeName(by))
	if len(gaps) == 0 {
		n.cfg.Logger.Warnf("%v. The other servers fill its replicas again", why)
		return
	}
	why = fmt.Errorf("%w. What was stored since in %s is lost. New messages there leave out %d sequences",
		why, base.Counted(len(gaps), "stream of one replica", "streams of one replica"), seqs)
	n.noteLoss(gaps, why)
	n.ReconcileLed()
}

// noteLoss logs that streams have lost messages, and records how many sequences each must skip.
func (n *Node) noteLoss(gaps map[base.GroupID]uint64, why error) {
	n.cfg.Logger.Errorf("%v", why)
	n.setBack.mu.Lock()
	defer n.setBack.mu.Unlock()
	n.setBack.at = n.cfg.Clock.Elapsed()
	if len(n.setBack.losses) < maxLosses {
		n.setBack.losses = append(n.setBack.losses, why)
	}
	for id, seqs := range gaps {
		n.env.Gaps.Add(id, seqs)
	}
}

// setBackShown is how long Warnings reports that streams have lost messages.
const setBackShown = 24 * time.Hour

// maxLosses is how many losses Warnings reports. The log has all of them.
const maxLosses = 10

func (n *Node) setBackWarnings() []error {
	n.setBack.mu.Lock()
	defer n.setBack.mu.Unlock()
	if n.cfg.Clock.Elapsed()-n.setBack.at > setBackShown {
		n.setBack.losses = nil
	}
	return slices.Clone(n.setBack.losses)
}

// raiseIDs keeps a meta group that was set back from reusing the ids of replicas that this node has
// had. The node's log never accepts such an id again.
func (n *Node) raiseIDs() {
	used, due := max(n.stores.FileLog.HighestReplica(), n.stores.MemLog.HighestReplica()), false
	if n.meta.Confirmed() {
		// A crash may have left the first replica of an era that never began.
		n.View(func(s *meta.State) { due = !s.KnowsReplica(used) && meta.EraOf(used) == s.Era() })
	}
	if due {
		n.reportSetBack(&meta.ReplicasUsed{UpTo: used})
	}
}

// reportSetBack proposes a meta command, unless another report is under way. The caller tries again
// if it sees no effect.
func (n *Node) reportSetBack(c meta.Body) {
	if n.setBack.reporting.CompareAndSwap(false, true) {
		n.reportToMeta(c, func() { n.setBack.reporting.Store(false) })
	}
}

// repeatSetBackReports sends the reports that have had no effect yet: the highest replica id in
// use, and replicas of a pair that have forgotten their members.
func (n *Node) repeatSetBackReports() {
	n.raiseIDs()
	var lost []meta.LostReplica
	for _, s := range n.AllStreams() {
		if a := s.Assignment(); s.Condition() == replica.ForgotMembers && len(a.Members) == 2 && len(a.Lost) == 0 {
			lost = append(lost, meta.LostReplica{Group: s.GroupID(), Replica: s.Replica()})
		}
	}
	if len(lost) > 0 {
		n.reportSetBack(&meta.ReplicasLost{Lost: lost, OfPair: true})
	}
}

// errForeignStore is the error for a replica whose ids belong to the files of another stream on
// this node.
var errForeignStore = base.Corruptf("its files here belong to a stream that the cluster has forgotten, because servers were set back to older disks")

// isForeign reports whether the files under the ids of a replica belong to another stream. Without
// a cluster no id is given twice, and a stream that salvage puts back has a new time of creation.
func (n *Node) isForeign(a *meta.Assignment, r base.ReplicaID) bool {
	return n.cfg.Cluster != "" && a.Storage() != api.MemoryStorage && (n.salvage.IsForeign(a, r) || n.meta.Diverged() && n.salvage.HoldsOther(a, r))
}

// compareMembers handles a file replica whose members contradict the confirmed meta state. That
// happens only if the replica or the meta state was set back to before the stream was scaled or
// moved.
func (n *Node) compareMembers(a *meta.Assignment, r base.Replica) {
	s := n.ByGroup(a.Group)
	if s == nil || s.InMemory() || s.Replica() != r.ID || s.Failure() != nil || slices.Equal(s.Voters(), a.Members) {
		return
	}
	status := s.Group().Status()
	switch alone := !status.Joint && slices.Equal(status.Voters, []base.Replica{r}); {
	case s.HasForgottenMembers(a):
		// As the only voter, the replica would lead beside the real group, and overwrite that
		// group's replicas.
		s.StopForForgottenMembers(n.meta.RanAlone())
	case !alone && isOnly(a, r):
		n.shelve(s.GroupID())
		if err := n.continueAlone(a, r); err != nil {
			n.openFailed(a, r, err)
		}
	}
}

// continueAlone opens a stream's only replica as the only voter. The replica remembers other
// members that no longer exist, and would wait for them for ever. Those members may have had later
// messages, so the stream skips sequences.
func (n *Node) continueAlone(a *meta.Assignment, r base.Replica) error {
	log := n.stores.FileLog.Group(a.Group, r.ID)
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	if last > 0 {
		term, err := log.Term(last)
		if err == nil {
			err = n.host.ForceSingleMember(a.Group, r, last, term)
		}
		if err != nil {
			return err
		}
	}
	s, err := n.openStream(a, r, a.Members, true)
	if err != nil {
		return err
	}
	seqs := seqsOf(0)
	n.noteLoss(map[base.GroupID]uint64{a.Group: seqs}, fmt.Errorf("JetStream stream %s > %s may lack acknowledged messages, because servers were "+
		"set back to older disks, from before it was scaled or moved. It continues with its replica here, and leaves out %d sequences", a.Account, a.Name, seqs))
	n.Admit(s)
	return nil
}

// forgotMemoryReplica reports whether a memory replica ran on this node at a time that the node's
// disk was set back from. The replica is a member of its group, but its log is empty. After a
// normal restart, noteEarlier would have recorded the replica.
func (n *Node) forgotMemoryReplica(a *meta.Assignment, r base.Replica) bool {
	if a.Storage() != api.MemoryStorage || a.IsInitial(r.ID) && a.MembersIndex == 0 || !slices.Contains(a.Members, r) {
		return false
	}
	last, err := n.stores.MemLog.Group(a.Group, r.ID).LastIndex()
	return err == nil && last == 0
}

// mayBeLastCopy reports whether an unwanted file replica may hold acknowledged messages that the
// cluster has lost and that no client has deleted.
func (n *Node) mayBeLastCopy(id msgstore.StoreID) (may bool) {
	if id.Group == base.MetaGroup || n.cfg.Cluster == "" {
		return false
	}
	if _, diverged := n.host.Origin(id.Group, id.Replica); diverged || n.meta.Diverged() {
		return true
	}
	exists := false
	n.View(func(s *meta.State) {
		a := s.ByGroup(id.Group)
		may = !s.Knows(id.Group) || a != nil && n.salvage.IsForeign(a, id.Replica)
		exists = a != nil
	})
	// A replica that has handed its stream over is not the only voter. This one may have taken
	// messages after its disk was set back to before a move.
	return may || (exists && n.meta.RanAlone() && n.host.WasOnlyVoter(id.Group, id.Replica))
}

// forgetRunAlone clears the mark of a run without a meta leader, once every replica has been
// compared with the confirmed meta state, and saved if necessary.
func (n *Node) forgetRunAlone() {
	g := n.assignments.comparedWith
	isCompared := g != nil && g == n.MetaReplica() && n.meta.Confirmed()
	if !isCompared || len(n.keeper.waiting.list()) > 0 {
		return
	}
	if err := n.meta.ForgetRunAlone(); err != nil {
		n.cfg.Logger.Debugf("Clear the mark of a run without a meta leader: %v", err) // the next call tries again
	}
}
