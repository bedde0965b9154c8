package runner

import (
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/consumer"
)

// Env gives a runner access to its node. The methods may be called from any executor, but never
// while a lock of the runner is held.
type Env struct {
	Clock base.Clock
	// Agreed returns the cluster's time while Clock shows now, and whether most clocks agree on it;
	// see peers.Clocks. nil stands for the time of Clock.
	Agreed func(now time.Time) (time.Time, bool)
	Log    base.Logger
	// Account names the runners that have one share of the Scheduler's goroutines.
	Account string
	// Store may refuse a long search or a wait for the disk, and SlowStore does not; see search.go.
	Store, SlowStore Store
	Clients
	Group

	// SafeQueue means that the stream's log has reached groupstate.SafeQueueLevel, and HasSchedules
	// that the stream allows schedules.
	SafeQueue, HasSchedules atomic.Bool
	// HidesSchedules is groupstate.Machine.HidesSchedules.
	HidesSchedules atomic.Bool
	// DeclaredQueue means that the stream has api.QueueKey in its metadata.
	DeclaredQueue atomic.Bool
	// TenantsUpTo is stream.Stream.TenantsUpTo.
	TenantsUpTo atomic.Uint64
	// SchedulesUpTo is the last sequence that is known to be a schedule in the filter of a worker.
	// Only counts depend on it.
	SchedulesUpTo atomic.Uint64

	Counts Counts
	Acking Acking
}

// Clients is the way from a runner to the clients of its account.
type Clients interface {
	// Publish publishes a message in the consumer's account.
	Publish(subject, reply string, header, payload []byte)
	// Ack sends an acknowledgement to the consumer's runner, wherever that is now.
	Ack(subject, reply string, header, payload []byte)
	// Confirm answers acknowledgements, each with an empty message.
	Confirm(replies []string)
	// Deliver sends a stored message to a client's inbox or deliver subject, m.To. The message is
	// valid only during the call. Its receiver writes it when the batch is flushed, together with
	// the other messages of the turn.
	Deliver(b *router.Batch, m *router.Msg)
	// Refuses returns why the server would drop the delivery of a message with a subject, or "".
	Refuses(to, subject string) string
	// HasInterest reports whether a subject has a subscriber.
	HasInterest(subject string) bool
	// HasListener reports whether a client has subscribed to a deliver subject itself, in the
	// queue group if there is one.
	HasListener(subject, queue string) bool
	// ListenerNode returns the node of the cluster that has all those clients, or 0.
	ListenerNode(subject, queue string) base.NodeID
	// Congested reports whether the connection that leads to the subject does not keep up. That is
	// a client's connection on any node, or the link to that node. See router.Router.Congested.
	Congested(to []byte, sent int, wake func()) bool
	// IsHalted reports whether a server is about to disconnect clients, so that deliveries to the
	// subject must wait. A turn asks once, before it asks for interest; see router.Router.IsHalted.
	IsHalted(to []byte) bool
	// Advise publishes an advisory or metric on the consumer's event subject.
	Advise(id Identity, e Event)
	// NewPin makes a unique id for a client that becomes pinned.
	NewPin() string
}

// Group is the Raft group of the consumer's stream, as the replica on this node sees it.
type Group interface {
	// Send hands a delta to the group's leader, reliably and in order. After its commit,
	// Runner.Committed is called with the delta's ticket.
	Send(d *Delta)
	// View calls read with the replicated state of a consumer, unless the consumer was deleted.
	// That state is at least as new as Store.
	View(id uint64, read func(*consumer.Consumer))
	// Patience returns how long the record of a delivery may be kept back, so that its ack can go
	// into the same delta.
	Patience() time.Duration
	// Live is false while this node has no contact with the group. No message may be delivered
	// then.
	Live() bool
	// LastLoss is when this node last lost another server without warning; zero: never.
	LastLoss() time.Time
	// Repetition returns the mark for a consumer's last delivery when it is sent again.
	Repetition(*api.ConsumerConfig) api.Repetition
	// Expire asks the group to delete the consumer, because no client used it for its inactive
	// threshold.
	Expire(id Identity)
	// Drawn is called every few seconds while the runner delivers and Status.Workers are steady.
	Drawn(*Runner)
}

// Counts are totals over all consumers that share an Env, for metrics.
type Counts struct {
	Redeliveries atomic.Uint64
	GivenUp      atomic.Uint64 // messages that reached max_deliver without an ack
}
