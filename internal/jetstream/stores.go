package jetstream

import (
	"weir/internal/base"
	"weir/internal/jetstream/stores"
	"weir/internal/raft/rafthost"
	"weir/internal/store/msgstore"
)

func (n *Node) openStores() (err error) {
	n.stores, err = stores.Open(stores.Config{
		Tasks: n.tasks, FS: n.cfg.FS, Dir: n.cfg.Dir, Disk: n.disk, Logger: n.cfg.Logger, Identity: &n.cfg.Identity, Replicas: storedReplicas{n},
		LogSegment: n.cfg.LogSegment, LogRoom: n.cfg.LogRoom, LargeFrom: n.cfg.LargeFrom, CatchUpStep: n.cfg.CatchUpStep, CheckpointInterval: n.cfg.CheckpointInterval, TrimInterval: n.cfg.TrimInterval,
	})
	return err
}

// storedReplicas is the node as its stores see it: it implements stores.Replicas.
type storedReplicas struct{ *Node }

func (n storedReplicas) EndTail(id msgstore.StoreID) {
	if s := n.ByStore(id); s != nil {
		s.EndTail()
	}
}

func (n storedReplicas) Settle(id msgstore.StoreID) {
	if s := n.ByStore(id); s != nil {
		s.Settle()
	}
}

func (n storedReplicas) Damaged(id msgstore.StoreID, err error) {
	if s := n.ByStore(id); s != nil {
		s.ReportCorruption(err)
	}
}

func (n storedReplicas) Consumers(id base.GroupID) (stores.ConsumerList, bool) {
	return n.ConsumersToSave(id)
}

// Group returns the Raft group of a replica. It returns nil if the replica is not open or has
// failed.
func (n storedReplicas) Group(id msgstore.StoreID) *rafthost.Group {
	if s := n.ByStore(id); s != nil && !s.HasFailed() {
		return s.Group()
	}
	if g := n.MetaReplica(); g != nil && id.Group == base.MetaGroup && g.ID() == id.Replica {
		return g.Group()
	}
	return nil
}

// SaveMeta is the part of a checkpoint that concerns the meta group. It also deletes the saved
// consumers of memory streams that are no longer assigned to this node, which is known only after
// the meta log was replayed.
func (n storedReplicas) SaveMeta() error {
	g := n.MetaReplica()
	if g == nil {
		return nil
	}
	if g.Applied() >= g.Replayed() && g.Initialised() {
		g.View(n.env.Durables.Sweep)
		n.stores.ForgetSavedConsumers(func(id base.GroupID) bool { return !g.Assigns(id, n.cfg.Identity.Node) })
	}
	if g.IsSaveDue() {
		return g.Save()
	}
	return nil
}

// Broken is called when a log or a database can no longer be written. It stops the affected
// replicas before their next message fails, so that other nodes take over. This node stays up to
// report the fault.
func (n storedReplicas) Broken(memory, log bool, err error) {
	for _, s := range n.AllStreams() {
		if s.InMemory() == memory {
			s.Group().Fail(err)
		}
	}
	if g := n.MetaReplica(); g != nil && log && !memory {
		g.Group().Fail(err)
	}
}
