package jetstream

import (
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/stores"
	"weir/internal/raft/rafthost"
	"weir/internal/raft/raftlog"
)

// Measures are a node's counters and timings, for metrics.
type Measures struct {
	Raft   *rafthost.Measures // of the Raft groups on this node
	Ingest *ingest.Measures   // of published messages
	*replica.Counters
	*metagroup.Measures
	*stores.Timings
}

// Measures returns the node's live counters, not a copy.
func (n *Node) Measures() *Measures {
	return &Measures{n.host.Measures(), n.env.Ingests.Measures(), &n.env.Counters, &n.meta.Measures, &n.stores.Timings}
}

// LogStats describes the Raft log on the disk.
func (n *Node) LogStats() raftlog.Stats { return n.stores.FileLog.Stats() }

// DiskUsage is the space on the file system of the store.
func (n *Node) DiskUsage() (free, size uint64, err error) {
	u, err := n.cfg.FS.GetDiskUsage(n.cfg.Dir)
	return u.AvailBytes, u.TotalBytes, err
}

// IsDiskFull reports whether so little disk space is left that messages are refused.
func (n *Node) IsDiskFull() bool { return n.disk.IsFull() }

// ReplicaState is the role or condition of a replica in its group, as metrics show it.
type ReplicaState string

// The states of replicas.
const (
	ReplicaLeads      ReplicaState = "leader"
	ReplicaFollows    ReplicaState = "follower"
	ReplicaNoLeader   ReplicaState = "no_leader"
	ReplicaCatchingUp ReplicaState = "catching_up"
	ReplicaFailed     ReplicaState = "failed"
)

// ReplicaStates lists all states.
var ReplicaStates = []ReplicaState{ReplicaLeads, ReplicaFollows, ReplicaNoLeader, ReplicaCatchingUp, ReplicaFailed}

// StateOf derives the state of a replica from the status of its group.
func StateOf(st *rafthost.Status) ReplicaState {
	switch {
	case st.Err != nil:
		return ReplicaFailed
	case st.Leader.Leader == 0:
		return ReplicaNoLeader
	case st.Leader.Self:
		return ReplicaLeads
	case st.Behind > replica.HealthyLag:
		return ReplicaCatchingUp
	}
	return ReplicaFollows
}
