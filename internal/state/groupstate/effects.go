package groupstate

import (
	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Effects describes what an entry did, for the parts of this server that react to it. The slices
// are reused by the next Apply into the same Effects. The messages in Stored share memory with the
// entry.
type Effects struct {
	// Published has one result per message of a publish that this replica proposed.
	Published []Published
	// Replies has the results of the other requests that this replica proposed.
	Replies []Reply
	// Stored has the messages that came into the stream, in order, delete markers included.
	Stored []msg.Message
	// Previous has, for each message in Stored, the sequence of the previous message on its
	// subject. It is filled only for a stream that republishes.
	Previous []uint64
	// Deltas has the outcome of each delta.
	Deltas []DeltaResult
	// Consumers has the consumers that were created, changed or removed.
	Consumers []ConsumerChange
	// StreamChanged means that the stream was created or its configuration changed.
	StreamChanged bool
	// Trimmed means that many messages may have been removed other than by acks, so consumers may
	// have lost pending messages.
	Trimmed bool
	// Unfinished has the Origin.Seq of this replica's requests that later entries will continue.
	Unfinished []uint64
	// Expired means that the entry was an Expire.
	Expired bool
	// Affected has the consumers whose filters match a message that an Expire removed, unless
	// Trimmed is set. A consumer may be listed more than once.
	Affected []*consumer.Consumer
	// Lost has the messages that were removed one by one while consumers waited for their acks.
	Lost []Lost
	// Blocking has the removed jobs that hold up their keys until their workers answer.
	Blocking []BlockingJob
	// Settled has the deliveries that were released by the outcome of their publish.
	Settled []Settled
	// Owes has the groups that are newly owed acknowledgements. Holders has the groups whose
	// publishes newly hold deliveries.
	Owes, Holders []base.GroupID
	// Dead has the consumers with new dead letters to store.
	Dead []*consumer.Consumer
	// Ended has the jobs that a ChangeJob has ended. Outgoing means that an entry of the outbox is
	// new, has a new holder or was settled, or that the messages of a flow may have arrived.
	Ended    []EndedJob
	Outgoing bool
	// ReturnedToOne means that a message may have been stored that all consumers but one pass by.
	ReturnedToOne bool
	// ScheduleEnded is the last schedule that was ended by a message from another schedule.
	ScheduleEnded EndedSchedule
}

// EndedSchedule names two schedules by their subjects. A message from the schedule By was stored on
// Subject, and ended the schedule there.
type EndedSchedule struct{ By, Subject string }

// Reset empties e and keeps its memory.
func (e *Effects) Reset() {
	*e = Effects{Published: e.Published[:0], Replies: e.Replies[:0], Stored: e.Stored[:0], Previous: e.Previous[:0], Deltas: e.Deltas[:0],
		Consumers: e.Consumers[:0], Lost: e.Lost[:0], Unfinished: e.Unfinished[:0],
		Settled: e.Settled[:0], Owes: e.Owes[:0], Holders: e.Holders[:0], Dead: e.Dead[:0], Affected: e.Affected[:0], Ended: e.Ended[:0]}
}

// EndedJob is a job that a ChangeJob has ended. AckedFor is the ID of the consumer for which it was
// acknowledged, or 0 if it was deleted.
type EndedJob struct{ Seq, AckedFor uint64 }

// BlockingJob is a job that has left the stream, and that a consumer with an order still waits for.
type BlockingJob struct {
	Consumer *consumer.Consumer
	consumer.Pending
}

// Lost is a message that a consumer need not wait for any longer, because it was removed.
type Lost struct {
	Consumer *consumer.Consumer
	Seq      uint64
	// GivenUp means that the message's dead letter has to be stored.
	GivenUp bool
}

// Published is the result for one message of a publish, or for an atomic batch.
type Published struct {
	Request uint64 // Origin.Seq + the message's index in its command
	stream.Published
	// Fast is the result for a part of a fast batch, or nil for other messages.
	Fast *stream.FastResult
}

// Reply is the result of a request other than a publish.
type Reply struct {
	Request uint64 // Origin.Seq
	Err     *apierr.Error
	// Purged counts the messages that a purge removed.
	Purged uint64
	// Consumer is the consumer that the request was about. Read it only under the lock that
	// excludes Apply.
	Consumer *consumer.Consumer
	// Made means that the consumer did not exist before.
	Made bool
	// Replaces lists the rollups among copied messages for which the proposer has to purge the
	// replaced messages.
	Replaces []stream.Replaced
	// Start is the sequence with which a reset consumer continues.
	Start uint64
	// Published is the result of a StoreAndAck. Late means that its term was over and it did
	// nothing. For the meaning of Late after a Take, see Take.
	Published *stream.Published
	Late      bool
	// Outcome is that of an AddJobs or a ChangeJob.
	Outcome []byte
}

// DeltaResult is the outcome of a delta.
type DeltaResult struct {
	Consumer *consumer.Consumer // nil if the consumer was deleted
	ID       uint64
	Epoch    uint64
	Ticket   uint64
	Verdict  consumer.Verdict
	// TooLate lists the messages whose acks in the delta had no effect, because their dead letters
	// are being stored.
	TooLate []uint64
}

// Change is what happened to a consumer.
type Change byte

const (
	ConsumerMade Change = iota
	ConsumerUpdated
	ConsumerDeleted
	ConsumerPaused    // or resumed
	ConsumerRestarted // by a reset
	RunnerChanged
)

// ConsumerChange is a change of one consumer.
type ConsumerChange struct {
	Change   Change
	Consumer *consumer.Consumer
	Mine     bool // this replica proposed the change
}
