package replica

import (
	"weir/internal/jetstream/runner"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// Events receives the events from which API answers and advisories are made. Apply workers, runners
// and reconcilers call it, so its methods must not block. A consumer that is passed in may be read
// only during the call.
type Events interface {
	// StreamReady reports that this node leads a stream that was created or updated at the request
	// of origin. After it has answered, the receiver calls answered. That waits until the other
	// nodes know of the answer, so that the next leader does not answer again. The receiver
	// publishes the advisory only if answered returns true.
	StreamReady(s *Stream, origin meta.Origin, created bool, answered func() (last bool))
	// RestoreReady reports that this node leads a stream that origin wants to restore. The receiver
	// loads the backup and calls s.EndRestore. After its first answer it calls answered, as for
	// StreamReady.
	RestoreReady(s *Stream, origin meta.Origin, answered func())
	// StreamLeader reports that this node was elected leader of a stream's group.
	StreamLeader(s *Stream)
	// QuorumLost reports that the group of a replica on this node cannot elect a leader. The call
	// is repeated while that lasts.
	QuorumLost(s *Stream)
	// OutOfSpace reports that a replica on this node has stopped because the disk is full.
	OutOfSpace(s *Stream)
	// ConsumerChanged is called on the replica that proposed the change, even if that replica no
	// longer leads. If the whole stream was deleted, it is called on the last leader.
	ConsumerChanged(s *Stream, c *consumer.Consumer, change groupstate.Change)
	// BatchAbandoned reports that an atomic batch was dropped. reason is the text for the advisory.
	BatchAbandoned(s *Stream, id, reason string)
	// OutboxFilled reports that the outbox of a stream that this node leads may have entries to
	// move.
	OutboxFilled(s *Stream)
	// RunnerEvent reports an event of a consumer that runs on this node.
	RunnerEvent(s *Stream, consumer runner.Identity, e runner.Event)
	// Answered returns how many API requests of an account this node has answered, and how many of
	// them with an error.
	Answered(account string) (requests, failed uint64)
}
