package jetstream

import (
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// Events receives the events from which API answers and advisories are made. Its methods must not
// block.
type Events interface {
	replica.Events
	// StreamFailed reports that the only replica of a stream could not be opened on this node, so
	// that origin's request has failed. If the request was to create the stream, the stream has
	// been deleted again.
	StreamFailed(a *meta.Assignment, origin meta.Origin, created bool, why error)
	// MetaLeader reports that this node was elected leader of the meta group.
	MetaLeader()
	// ReplicaMove reports that an automatic move has begun or ended, and ServerRemoved that the
	// cluster has removed a server by itself. Only the meta leader reports them.
	ReplicaMove(*meta.Assignment, api.ReplicaMove)
	ServerRemoved(*meta.Node)
}

// NoEvents ignores all events.
type NoEvents struct{}

func (NoEvents) StreamReady(*replica.Stream, meta.Origin, bool, func() bool)            {}
func (NoEvents) StreamFailed(*meta.Assignment, meta.Origin, bool, error)                {}
func (NoEvents) RestoreReady(*replica.Stream, meta.Origin, func())                      {}
func (NoEvents) StreamLeader(*replica.Stream)                                           {}
func (NoEvents) QuorumLost(*replica.Stream)                                             {}
func (NoEvents) OutOfSpace(*replica.Stream)                                             {}
func (NoEvents) MetaLeader()                                                            {}
func (NoEvents) ReplicaMove(*meta.Assignment, api.ReplicaMove)                          {}
func (NoEvents) ServerRemoved(*meta.Node)                                               {}
func (NoEvents) ConsumerChanged(*replica.Stream, *consumer.Consumer, groupstate.Change) {}
func (NoEvents) OutboxFilled(*replica.Stream)                                           {}
func (NoEvents) BatchAbandoned(*replica.Stream, string, string)                         {}
func (NoEvents) RunnerEvent(*replica.Stream, runner.Identity, runner.Event)             {}
func (NoEvents) Answered(string) (requests, failed uint64)                              { return 0, 0 }

// SetEvents sets the receiver of events. Call it before Start.
func (n *Node) SetEvents(e Events) { n.events, n.env.Events = e, e }
