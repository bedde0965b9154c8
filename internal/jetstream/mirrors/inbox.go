package mirrors

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// inbox holds the messages that an origin's consumer has delivered and the stream has not stored
// yet, and detects gaps in them. The router's goroutines fill the inbox and the fetcher empties it.
// The inbox also keeps the origin's status for stream info.
type inbox struct {
	clock base.Clock
	wake  chan struct{} // signalled after a delivery

	mu sync.Mutex
	// The following fields describe the current consumer and are reset for the next consumer.
	queue    []delivery
	bytes    int    // size of the messages that are not stored yet
	unstored uint64 // number of messages that are not stored yet
	next     uint64 // the consumer sequence that is expected next
	failure  error  // why a new consumer is needed
	isActive bool   // the consumer has delivered something
	isOwn    bool   // the consumer was created for this inbox
	// heartbeat is the consumer's idle heartbeat interval.
	heartbeat time.Duration
	// The following fields are kept from one consumer to the next.
	lastActive  time.Time
	pending     uint64        // messages that the origin still has to deliver
	caughtUp    bool          // the lag has been at most smallLag at least once
	problem     *apierr.Error // why nothing is copied at present
	overdue     *apierr.Error // the same while a probe is unanswered
	lacks       *apierr.Error // why messages are missing that will not be copied
	isEphemeral bool          // the consumer is ephemeral, so it cannot be paused
	readers     []reader
	// isUnheard means that the last consumer has ended without a delivery or a heartbeat. An answer
	// of the origin then does not show that the next one will be heard.
	isUnheard bool
	// patience is how much longer than usual the consumer may be silent, because earlier ones
	// delivered nothing in time. It lasts until the stream has caught up.
	patience time.Duration
}

// reader is a caller that waits until the messages that arrived before it are stored.
type reader struct {
	left uint64 // number of those messages that are not stored yet
	done func()
}

// delivery is a message of the origin, or a flow control request.
type delivery struct {
	seq, consumerSeq uint64
	pending          uint64 // number of messages that the origin has after this message
	time             int64  // when the origin stored the message, in Unix nanoseconds
	subject          string
	header, data     []byte

	flowControl string // reply subject of the request; empty for a message
}

// size returns roughly how many bytes of memory the queued message uses.
func (d *delivery) size() int { return len(d.subject) + len(d.header) + len(d.data) + 64 }

const (
	maxInboxBytes = 64 << 20
	maxPatience   = time.Minute
	// smallLag is how many messages a mirror may lack when it begins to answer direct gets for its
	// origin.
	smallLag = 10
)

// errSilent is returned by take when the consumer does not even send heartbeats.
var errSilent = errors.New("nothing heard of the consumer")

// reset prepares the inbox for the next consumer. isOwn is false for a consumer that already
// exists.
func (in *inbox) reset(isOwn bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.queue, in.bytes, in.unstored, in.next, in.failure, in.isActive, in.isOwn = nil, 0, 0, 1, nil, false, isOwn
	in.heartbeat = heartbeat
	in.releaseReadersLocked()
}

// receive is the router's handler for the consumer's deliveries.
func (in *inbox) receive(_ *router.Sub, _ router.Source, m *router.Msg) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.failure != nil {
		return
	}
	in.lastActive = in.clock.Now()
	if !in.isActive {
		in.isActive = true
		in.isUnheard = false
		in.problem = nil
	}
	// A message's header may look like a status, so check the reply subject first.
	d, err := parseReply(string(m.Reply))
	code, _, isStatus := wire.Status(m.Header)
	switch {
	case err == nil:
		in.addMessageLocked(d, m)
	case isStatus:
		in.addStatusLocked(code, m)
	default:
		in.failure = err
	}
	base.Wake(in.wake)
}

// addStatusLocked handles a heartbeat or a flow control request.
func (in *inbox) addStatusLocked(code int, m *router.Msg) {
	switch last, isHeartbeat := wire.GetHeader(m.Header, lastConsumerHeader); {
	case code != 100:
		in.failure = fmt.Errorf("status %d", code)
	case len(m.Reply) > 0:
		in.addFlowControlLocked(string(m.Reply))
	case isHeartbeat:
		stalled, isStalled := wire.GetHeader(m.Header, "Nats-Consumer-Stalled")
		n, err := strconv.ParseUint(string(last), 10, 64)
		switch {
		case err == nil && n+1 != in.next:
			in.failure = fmt.Errorf("the consumer is at %d, %d is due", n, in.next)
		case isStalled:
			in.addFlowControlLocked(string(stalled))
		case in.isEphemeral: // the pending messages were deleted from the origin
			in.pending = 0
		}
	}
}

// addFlowControlLocked queues a flow control request. It replaces a request at the end of the
// queue, because an origin waits for one answer at a time, and repeats that request.
func (in *inbox) addFlowControlLocked(reply string) {
	switch n := len(in.queue); {
	case reply == "" || len(reply) > router.MaxAckSubject:
	case n > 0 && in.queue[n-1].flowControl != "":
		in.queue[n-1].flowControl = reply
	default:
		in.queue = append(in.queue, delivery{flowControl: reply})
	}
}

func (in *inbox) addMessageLocked(d delivery, m *router.Msg) {
	switch {
	case d.consumerSeq == in.next || d.consumerSeq == 1: // a consumer that was reset starts over
		in.next = d.consumerSeq + 1
	case in.next == 1 && !in.isOwn:
		return // the message was sent before the consumer was reset
	default:
		in.failure = fmt.Errorf("message %d of the consumer, %d is due", d.consumerSeq, in.next)
	}
	d.subject, d.header, d.data = string(m.Subject), bytes.Clone(m.Header), bytes.Clone(m.Payload)
	in.bytes += d.size()
	if in.bytes > maxInboxBytes {
		in.failure = errors.New("too much waits to be stored")
	}
	if in.failure != nil {
		return
	}
	in.queue = append(in.queue, d)
	in.pending = d.pending
	in.unstored++
}

// parseReply reads the reply subject of a delivered message, in either version. After the
// consumer's name it has <deliveries>.<stream sequence>.<consumer
// sequence>.<time>.<pending>[.<random>].
func parseReply(reply string) (d delivery, err error) {
	s, ok := runner.ReadSubject(reply)
	t := strings.Split(s.Rest, ".")
	if !ok || len(t) < 5 {
		return d, fmt.Errorf("message with reply subject %q", reply)
	}
	var errs [4]error
	d.seq, errs[0] = strconv.ParseUint(t[1], 10, 64)
	d.consumerSeq, errs[1] = strconv.ParseUint(t[2], 10, 64)
	d.time, errs[2] = strconv.ParseInt(t[3], 10, 64)
	d.pending, errs[3] = strconv.ParseUint(t[4], 10, 64)
	return d, errors.Join(errs[:]...)
}

// take empties the queue and returns its content. If err is not nil, a new consumer is needed after
// that content is stored.
func (in *inbox) take() (queue []delivery, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	queue, in.queue = in.queue, nil
	if in.failure == nil && in.clock.Now().Sub(in.lastActive) > in.mayBeSilentLocked() {
		return queue, errSilent
	}
	if in.pending == 0 {
		in.patience = 0
	}
	return queue, in.failure
}

// mayBeSilentLocked returns how long the consumer may be silent before the fetcher probes. It may
// miss three heartbeats.
func (in *inbox) mayBeSilentLocked() time.Duration { return 3*in.heartbeat + heartbeat + in.patience }

// gaveUp records that the fetcher takes the consumer for lost. If that consumer had messages but
// delivered none, the next one gets twice the time: the answer to a probe may overtake a large
// message if the two come from different servers.
func (in *inbox) gaveUp() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.isUnheard = !in.isActive
	if in.next == 1 && in.pending > 0 {
		in.patience = min(in.patience+in.mayBeSilentLocked(), maxPatience)
	}
}

// isBehind reports whether the origin has said that more messages will follow.
func (in *inbox) isBehind() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.pending > 0
}

func (in *inbox) hasDelivered() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.isActive
}

// stored updates the counters after messages from take were stored, and releases the readers that
// waited for them.
func (in *inbox) stored(messages uint64, bytes int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.bytes = max(in.bytes-bytes, 0)
	in.unstored -= min(messages, in.unstored)
	in.updateCaughtUpLocked()
	in.readers = slices.DeleteFunc(in.readers, func(r reader) bool {
		if r.left > messages {
			return false
		}
		r.done()
		return true
	})
	for i := range in.readers {
		in.readers[i].left -= messages
	}
}

// hasArrived reports whether a few messages have arrived and are about to be stored. It returns
// false if there are many or the stream refuses them, because the stream is then behind anyway.
func (in *inbox) hasArrived() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.hasArrivedLocked()
}

func (in *inbox) hasArrivedLocked() bool {
	return in.unstored > 0 && in.unstored <= smallLag && in.failure == nil && in.problem == nil
}

// afterArrived calls done when the messages that have arrived are stored, or as soon as it is clear
// that storing them will be delayed.
func (in *inbox) afterArrived(done func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.hasArrivedLocked() {
		done()
		return
	}
	in.readers = append(in.readers, reader{in.unstored, done})
}

func (in *inbox) releaseReadersLocked() {
	for _, r := range in.readers {
		r.done()
	}
	in.readers = nil
}

// connected records that the origin has answered, and how many messages its consumer will deliver.
func (in *inbox) connected(c *consumerInfo, isEphemeral bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.heartbeat = max(c.Config.Heartbeat, heartbeat)
	in.isEphemeral = isEphemeral
	willBeHeard := in.isOwn && !in.isUnheard // an existing consumer may deliver to another subject
	if in.isActive || willBeHeard {
		in.problem = nil
	}
	in.lastActive = in.clock.Now()
	if in.next == 1 { // otherwise messages have already brought a newer count
		in.pending = c.Pending
	}
	in.updateCaughtUpLocked()
}

// held records that the origin has answered, and keeps its messages for a stream that waits. Other
// copies of an external origin can learn that only from stream info.
func (in *inbox) held(c *consumerInfo) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.lastActive, in.pending = in.clock.Now(), c.Pending
}

func (in *inbox) updateCaughtUpLocked() {
	in.caughtUp = in.caughtUp || in.pending+in.unstored <= smallLag
}

func (in *inbox) hasCaughtUp() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.caughtUp
}

// setProblem records for stream info why nothing is copied. nil means that copying continues.
func (in *inbox) setProblem(e *apierr.Error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.problem = e
	if e != nil {
		in.releaseReadersLocked()
	}
}

// setOverdue records for stream info what the fetcher waits for in vain. nil ends that.
func (in *inbox) setOverdue(e *apierr.Error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.overdue = e
}

// setLacks records for stream info why messages are missing. nil means that none are missing.
func (in *inbox) setLacks(e *apierr.Error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.lacks = e
}

// describe fills in the origin's status for stream info.
func (in *inbox) describe(info *api.StreamSourceInfo) {
	in.mu.Lock()
	defer in.mu.Unlock()
	info.Lag, info.Error = in.pending+in.unstored, cmp.Or(in.overdue, in.problem, in.lacks)
	if !in.lastActive.IsZero() {
		info.Active = in.clock.Now().Sub(in.lastActive)
	}
}
