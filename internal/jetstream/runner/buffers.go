package runner

import (
	"bytes"
	"sort"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// # Messages in the buffers of clients
//
// Stock clients fetch hundreds of messages ahead and work through them in order. If the ack wait of
// a message ended in such a buffer, another client would get the message and the next message of
// its key, and the first client would then work on a stale copy. So with an order by key, the ack
// wait of a message restarts whenever its client answers a message that the client received
// earlier. A client that dies or hangs answers nothing, and loses all its messages after one ack
// wait.
//
// An answer only leaves a note. The notes are read when a deadline passes, so an answer costs the
// same however many messages the client has.
//
// None of this is replicated. A runner that takes over does not know which client has a message,
// nor when that client last answered. It gives each message a whole ack wait. It treats all unknown
// clients as a single client, whose answers extend the ack waits of every client. That may
// redeliver late, but never early.
//
// A consumer without an order gives the same time, but only to the messages of a known worker. Its
// messages may run in parallel, and a long one must not keep another that hangs or was skipped. So
// only the answers count that are for the latest delivery that its subscription has reached. A
// message's ack wait then ends one ack wait after the worker has come to it, or has last answered.
// A job queue gives no time at all to a job that the worker has begun or passed.
//
// A delivery whose ack wait has ended, or whose message another delivery has answered, stays in its
// buffer as a stale copy. Its answer counts for the worker that has it, too. Otherwise the messages
// behind a run of copies would expire, and their copies would do that to the next, without end.

// buffers has a buffer for each client with pending messages. It is nil without an order by key.
type buffers struct {
	unknown buffer // the shared buffer of push subscribers and of earlier runners' clients
	// A client keeps its buffer when it pulls into a new inbox, and when it reconnects.
	byConnection map[Client]*buffer
	byInbox      map[string]*buffer
}

// buffer stands for the messages that one client has received and not yet answered.
type buffer struct {
	connection Client // connection and inbox are those of the client's latest pull
	inbox      string
	messages   int
	answers    answerLog
}

// answerLog has notes in rising order of both delivery and time.
type answerLog []answers

// answers is one note for several answers that arrived close together. It has the lowest consumer
// sequence that they answered, and the clock's elapsed times at the first and the last answer.
type answers struct {
	delivery    uint64
	first, last time.Duration
}

// answersPerWait bounds the notes that a buffer gets during one ack wait. Because answers share
// notes, an ack wait may be too long by 1/answersPerWait.
const answersPerWait = 32

func newBuffers() *buffers {
	return &buffers{byConnection: map[Client]*buffer{}, byInbox: map[string]*buffer{}}
}

// unknownRecipient returns the recipient of a message whose client is not known.
func (b *buffers) unknownRecipient() *recipient {
	if b == nil {
		return nil
	}
	return &recipient{buffer: &b.unknown}
}

// of finds or creates the buffer of a client. For a client behind a leaf node the connection is
// unknown, and only the inbox identifies it.
func (b *buffers) of(w *request) *buffer {
	if b == nil {
		return nil
	}
	connection, inbox := w.client, inboxOf(w.reply)
	found := b.byConnection[connection]
	if found == nil {
		found = b.byInbox[inbox]
	}
	if found == nil {
		found = new(buffer)
	} else if found.connection == connection && found.inbox == inbox {
		return found
	}
	b.unlist(found)
	found.connection, found.inbox, b.byInbox[inbox] = connection, inbox, found
	if connection != (Client{}) {
		b.byConnection[connection] = found
	}
	return found
}

// inboxOf returns the first two tokens of a reply subject. Some clients append a counter for each
// pull.
func inboxOf(reply string) string {
	first := strings.IndexByte(reply, '.') + 1
	if second := strings.IndexByte(reply[first:], '.'); second >= 0 {
		return reply[:first+second]
	}
	return reply
}

func (b *buffers) unlist(x *buffer) {
	if b.byConnection[x.connection] == x {
		delete(b.byConnection, x.connection)
	}
	if b.byInbox[x.inbox] == x {
		delete(b.byInbox, x.inbox)
	}
}

// move takes a message from one buffer to another. Either may be nil.
func (b *buffers) move(from, to *buffer) {
	if to != nil {
		to.messages++
	}
	if from != nil {
		from.messages--
		if from.messages == 0 {
			b.unlist(from)
		}
	}
}

// noteAnswer records that a client has sent any kind of ack for a delivery. With an order by key,
// the answer to a stale copy is credited to the unknown client, because its sender may have current
// messages further back in its buffer. p is the state of the message.
func (r *Runner) noteAnswer(a *Ack, p *pendingMsg) {
	if p.worker() != nil && a.Deliveries == uint64(p.deliveries) {
		r.workers.silent.Delete(p.worker().key)
		r.noteAnswerOf(p.to, p.delivery)
	} else if r.workers != nil {
		r.noteCopy(*p)
		to, ok := r.workers.copies.Get(a.Consumer, r.now)
		if ok && !bytes.HasPrefix(a.Payload, nakWord) { // a worker that only fails late stays silent
			r.noteAnswerOf(to, a.Consumer)
		}
	}
	if r.workers != nil && (r.hasSubscribersAsWorker() || r.pushesToGroup()) {
		r.noteAnswerOfSubscriber(a)
	}
	if r.buffers == nil {
		return
	}
	from := p.recipient().buffer
	if from == nil || p.delivery != a.Consumer {
		from = &r.buffers.unknown
	}
	from.answers.note(a.Consumer, r.cfg, r.elapsed)
}

// noteAnswerOf records that a recipient with a worker has answered a delivery.
func (r *Runner) noteAnswerOf(to *recipient, delivery uint64) {
	r.noteProgress(&to.worker.progress, delivery)
	if s := to.subscription; s != nil {
		r.noteProgress(&s.progress, delivery)
	}
}

// noteCopy remembers the recipient of a delivery that is about to become a stale copy.
func (r *Runner) noteCopy(p pendingMsg) {
	if x := p.worker(); x != nil && x.endedAt == 0 && p.state == inFlight {
		r.workers.copies.Set(p.delivery, p.to, r.now)
	}
}

// restart gives every message in every buffer a whole ack wait from now. A runner calls it when it
// comes into charge, because it may have missed answers before.
func (b *buffers) restart(now time.Duration) {
	if b != nil {
		b.unknown.answers = append(b.unknown.answers[:0], answers{0, now, now})
	}
}

// note records an answer. It drops the notes about later deliveries, and those older than any ack
// wait. now is the clock's elapsed time.
func (l *answerLog) note(delivery uint64, cfg *api.ConsumerConfig, now time.Duration) {
	shortest, longest := ackWait(cfg, 1), ackWait(cfg, 1)
	for _, wait := range cfg.BackOff {
		shortest, longest = min(shortest, wait), max(longest, wait)
	}
	// Answers within this time share a note. So the notes stay bounded even if the waits of a
	// backoff differ widely.
	together := max(shortest, longest/answersPerWait) / answersPerWait
	list := (*l)[:l.before(delivery)]
	for len(list) > 0 && now-list[0].last > longest {
		list = list[1:]
	}
	if n := len(list); n > 0 && now-list[n-1].first < together {
		list[n-1].last = now
	} else {
		list = append(list, answers{delivery, now, now})
	}
	*l = list
}

// before returns how many notes are about deliveries before the given delivery.
func (l answerLog) before(delivery uint64) int {
	return sort.Search(len(l), func(i int) bool { return l[i].delivery >= delivery })
}

// left returns how much of an ack wait is left of a delivery, counted from the last answer to an
// earlier one.
func (l answerLog) left(delivery uint64, wait, now time.Duration) time.Duration {
	n := l.before(delivery)
	if n == 0 {
		return 0
	}
	return wait - (now - l[n-1].last)
}

// timeInBuffer returns how much longer the ack wait of a message lasts at least, because its
// client has answered earlier messages.
func (r *Runner) timeInBuffer(p pendingMsg) time.Duration {
	to, wait := p.recipient(), r.ackWait(uint64(p.deliveries))
	if to.buffer != nil {
		return max(to.buffer.answers.left(p.delivery, wait, r.elapsed), r.buffers.unknown.answers.left(p.delivery, wait, r.elapsed))
	}
	if to.worker == nil || to.worker.endedAt != 0 || r.isWholeGroup(to.worker) {
		return 0
	}
	// Members are chosen at random. A message that has waited already must not stay at the end of a
	// long buffer while another member is free.
	hasWaitedInGroup := p.followsSilence && r.pushesToGroup() && !r.isJobQueue
	if hasWaitedInGroup && r.hasFreeMember(wait) {
		return 0
	}
	switch before, delivery := to.progressBefore(p.delivery); {
	case !r.isJobQueue:
		return before.front.left(delivery, wait, r.elapsed)
	case before.reached > 0 && delivery > before.reached:
		return wait - (r.elapsed - before.answeredAt)
	}
	return 0
}

// extendInBuffer gives a message in flight its timeInBuffer. It reports whether that has moved the
// deadline.
func (r *Runner) extendInBuffer(seq uint64, p pendingMsg) bool {
	left := r.timeInBuffer(p)
	next := p.in(p.state, base.After(r.wall.UnixNano(), left))
	if p.state != inFlight || left <= 0 || next.deadline <= p.deadline {
		return false
	}
	r.change(seq, p, next)
	if r.order == nil { // otherwise the next runner restarts all ack waits
		r.recordShifted(seq, next)
	}
	return true
}

// extendForSuccessor replicates the time that messages have gained in the buffers of their workers.
func (r *Runner) extendForSuccessor() {
	for seq, p := range r.pending.all() {
		if p.worker() != nil {
			r.extendInBuffer(seq, p)
		}
	}
}
