package runner

import (
	"slices"
	"strconv"
	"sync"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

// The most pulls and acks that a runner's inbox holds. Further ones are dropped, like the messages
// of a slow subscriber. A lost ack causes a redelivery.
const (
	maxInboxEvents = 64 << 10
	maxInboxAcks   = 256 << 10
)

// inbox holds the events that have arrived for a runner since its last turn.
type inbox struct {
	events    []func(*Runner) // in order of arrival
	acks      *ackList        // nil: none
	stored    bool            // messages were added to the stream or removed
	gone      []uint64        // sequences of messages that were removed individually
	tooLate   []uint64        // messages whose recorded acks do not count
	committed uint64          // highest ticket reported
}

// ackList holds acks in their order of arrival. Runners share the lists through a pool.
type ackList struct{ list []Ack }

var ackLists = sync.Pool{New: func() any { return new(ackList) }}

// maxPooledAcks is the largest capacity of a list that goes back to the pool.
const maxPooledAcks = 8 << 10

func (l *ackList) release() {
	if cap(l.list) <= maxPooledAcks {
		clear(l.list)
		l.list = l.list[:0]
		ackLists.Put(l)
	}
}

// scratch is the memory that the scheduler lends to a runner for one turn.
type scratch struct {
	m           msg.Message
	buf         []byte // Header and Data of m point into it
	reply, subj []byte
	lastPull    lastPull
	// batch has the receivers of this turn's messages, and out is the message that is being sent.
	batch router.Batch
	out   router.Msg
	// runMsgs and runBuf hold the messages of unread.ahead, or of a guess.
	runMsgs [turnBudget]msg.Message
	runBuf  []byte
	guessed [turnBudget]uint64 // the sequences of a guess

	// ops has the operations of this turn, and the five lists after it the recorder's open run. All
	// are empty between turns.
	ops        consumer.Ops
	deliveries []uint64
	keyed      []consumer.Keyed // instead of deliveries, if the consumer has keys
	again      []consumer.Redelivery
	acks       []uint64
	inDoubt    []uint64 // the redeliveries of the run that are consumer.MaybeSent
	// confirmed are the reply subjects of acks that are committed. They are answered together, so
	// that each receiver wakes up once.
	confirmed []string
	// synced are the callbacks of Sync, which are called at the end of this turn.
	synced []func()
	free   []*gatedMsg // gated messages that were sent, kept for reuse
}

// The initial and the largest size of the read buffers.
const (
	minReadBuf = 256 << 10
	maxReadBuf = 1 << 20
)

func newScratch() *scratch {
	return &scratch{buf: make([]byte, minReadBuf), runBuf: make([]byte, minReadBuf)}
}

// fit makes the read buffers large enough for messages like the one just read.
func (s *scratch) fit() {
	if n := len(s.m.Header) + len(s.m.Data); n > len(s.buf)-len(s.buf)/8 && len(s.buf) < maxReadBuf {
		n = min(2*n, maxReadBuf)
		s.buf, s.runBuf = make([]byte, n), make([]byte, n)
	}
}

// Pull queues a pull request. It returns false if the runner is ending; the caller must then give
// the request to the consumer's next runner.
func (r *Runner) Pull(req PullRequest) bool {
	return r.offer(func(r *Runner) { r.pulls.take(req, r.now) })
}

// TakesAcks reports whether the consumer has an ack policy other than none.
func (r *Runner) TakesAcks() bool { return r.takesAcks }

// FlowReply queues a client's answer to a flow control request. With the ack policy flow_control,
// the header names the last stream sequence that the client has stored.
func (r *Runner) FlowReply(subj string, header []byte) {
	var stored uint64
	if v, ok := wire.GetHeader(header, "Nats-Last-Stream"); ok {
		stored, _ = strconv.ParseUint(string(v), 10, 64) // an invalid number acknowledges nothing
	}
	r.offer(func(r *Runner) {
		r.active = r.now
		r.pushing.confirm(subj, stored)
	})
}

// Update changes the configuration and the options.
func (r *Runner) Update(cfg *api.ConsumerConfig, o *consumer.Options) {
	r.post(func(r *Runner) {
		before, retryAfter := r.cfg, r.jobs.RetryAfter
		r.endReservation() // it was made for other limits
		r.forgetSkips()
		r.setOptions(o)
		r.configure(cfg)
		r.shortenRests(retryAfter)
		if before.InactiveThreshold != cfg.InactiveThreshold {
			r.unusedSince = r.now // a new threshold counts from now, because clients could not know of it before
		}
		r.reconsiderPending(before)
	})
}

// Unpin takes the pin from the pinned client of a priority group, if there is one. The advisory is
// sent in any case.
func (r *Runner) Unpin(group string) {
	r.post(func(r *Runner) {
		if group == r.group() {
			r.pin.end("admin")
		}
	})
}

// Close ends the runner. Waiting clients get reason as a status, unless it is CloseSilent.
func (r *Runner) Close(reason CloseReason) { r.last(func(r *Runner) { r.close(reason) }) }

func (r *Runner) close(reason CloseReason) {
	if reason != CloseLeadership {
		r.takePostponed()
	}
	if reason != CloseSilent {
		acks := r.pulls.recall()
		if reason == CloseLeadership {
			r.pulls.passOn(acks)
			r.passOnPulls()
		}
	}
	r.pulls.endAll(reason)
	r.pushing.end(reason)
	r.done = true
}

// ReplaceBy ends the runner in favour of its successor on the same node. The successor takes over
// the waiting pulls and the unconfirmed acks.
func (r *Runner) ReplaceBy(to *Runner) {
	r.last(func(r *Runner) {
		if h, ok := r.handover(); ok {
			to.TakeHandover(h)
		}
		acks := slices.Concat(r.receipts(), r.pulls.recall(), r.postponed)
		for _, a := range acks {
			a.SentTo = r.firstRunnerOf(a)
		}
		pulls, pin, retryAfter := r.pulls.queue.list, r.pin.pinState, r.jobs.RetryAfter
		if r.sweep != nil && r.sweep.before != nil {
			retryAfter = r.sweep.before
		}
		r.done = true
		to.post(func(r *Runner) {
			r.takeOver(pulls, acks, pin)
			r.shortenRests(retryAfter)
		})
	})
}

// takeOver adopts the waiting pulls, the unconfirmed acks and the pin of the previous runner on
// this node.
func (r *Runner) takeOver(pulls []*request, acks []*Ack, pin pinState) {
	for _, a := range acks {
		r.handleAck(a, r.now)
	}
	if r.pushing != nil {
		return
	}
	r.pin.inherit(pin)
	for _, w := range pulls {
		w.seenTurn, w.skippedIn, w.worker = 0, 0, r.workerOf(w.conn)
		r.pulls.queue.add(w)
	}
}
