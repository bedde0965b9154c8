package replica

import (
	"sync/atomic"

	"weir/internal/jetstream/runner"
)

// Counters count the events of all replicas on a node, for metrics.
type Counters struct {
	// StreamLeaders counts the changes of leader that the replicas have seen.
	StreamLeaders atomic.Int64
	// Corruptions counts the reads from the stores of streams that found damaged data.
	Corruptions atomic.Int64
	// Moves counts the consumers that this node has moved as a stream's leader, by MoveReason.
	Moves [len(MoveReasons)]atomic.Int64
}

// MoveReason is the reason why a consumer moves to another node.
type MoveReason int

// The reasons. MoveReasons has their names.
const (
	MoveNodeLost MoveReason = iota // its node is offline
	MoveBalance                    // other nodes run fewer consumers
	MoveRequest                    // a step-down, a drain or a change of members requires it
	MoveLag                        // its replica stays behind the leader
	MoveWorkers                    // its workers are at the other node
)

// MoveReasons names the reasons for operators.
var MoveReasons = [...]string{MoveNodeLost: "node_lost", MoveBalance: "balance", MoveRequest: "request", MoveLag: "lag", MoveWorkers: "workers"}

// DeliveryCounts returns the counters of the stream's consumers that have run on this node since
// the replica was opened.
func (s *Stream) DeliveryCounts() *runner.Counts { return &s.runners.env.Counts }
