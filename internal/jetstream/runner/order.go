package runner

import (
	"slices"
	"time"

	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

const (
	// orderStep is how many messages one search reads to find a deliverable message, before other
	// work is done.
	orderStep = 256
	// busyInARow is the number of consecutive messages with busy keys after which only subjects are
	// read.
	busyInARow = 8
	// maxOrderSeqs is the keyQueues.maxSeqs of an order by key.
	maxOrderSeqs = 64 << 10
	// minWaitingKeys is how many keys may have waiting messages even if few messages are pending.
	minWaitingKeys = 1024
	// keysPerRound is the number of deliveries within which a key is not served twice, as long as
	// other keys may have messages.
	keysPerRound = 64
)

// order is the keyRule of weir.order_by. It reads the stream from unread.next on, delivers the
// messages whose key is free, and passes over the messages whose key is busy. Deliveries alternate
// between the queues and new messages from the stream.
type order struct {
	*keyQueues
	pending map[uint64]*keyQueue // by sequence of the pending message
	again   lobby                // keys with a message that is to be delivered again
	ready   lobby                // keys with waiting messages that may be delivered
	unsure  []*keyQueue          // see finishScans

	client  string // the reply subject of the pull that gets the next delivery
	readsOn bool   // new messages come before the queues in the next delivery

	served     [2 * keysPerRound]servedKey // recently served keys; keys may collide in a slot
	deliveries uint64
}

// servedKey records when a key was last served.
type servedKey struct {
	key consumer.Key
	at  uint64 // the value of order.deliveries then
}

func newOrder(k *keyQueues) *order {
	o := &order{keyQueues: k, pending: map[uint64]*keyQueue{}}
	k.rule, k.maxSeqs = o, maxOrderSeqs
	return o
}

// adopt records that the current client was given a message of a key.
func (o *order) adopt(seq uint64, key consumer.Key) {
	if key != consumer.NoKey {
		q := o.queue(key)
		q.msgs, q.client = append(q.msgs, pendingOfKey{seq, inFlight}), o.client
		o.pending[seq] = q
	}
}

func (o *order) change(seq uint64, s msgState) bool {
	q := o.pending[seq]
	if q == nil {
		return false
	}
	i := slices.IndexFunc(q.msgs, func(m pendingOfKey) bool { return m.seq == seq })
	q.msgs[i].state = s
	if s == notPending {
		delete(o.pending, seq)
		q.msgs = slices.Delete(q.msgs, i, i+1)
	}
	o.offer(q)
	return true
}

// repeated reserves the key of a message for the current client.
func (o *order) repeated(seq uint64) {
	if q := o.pending[seq]; q != nil {
		q.client = o.client
		q.leave()
	}
}

// allows is true for the first message of a key of which no client has any.
func (o *order) allows(seq uint64) bool {
	q := o.pending[seq]
	return q == nil || q.msgs[0].seq == seq && !q.atClient()
}

func (o *order) nextDue(w *request) uint64 {
	o.client = ""
	if w != nil {
		o.client = w.reply
	}
	if q := o.again.first(o.client, true); q != nil {
		return q.again()
	}
	return 0
}

// offer puts a key into a lobby if one of its messages may be delivered, and takes it out
// otherwise. It forgets a key that has no pending or waiting message.
func (o *order) offer(q *keyQueue) {
	if l := o.lobbyOf(q); l != nil {
		l.enter(q)
	} else {
		q.leave()
	}
	if q.count == 0 && len(q.msgs) == 0 {
		delete(o.keys, q.key)
	}
}

// lobbyOf returns the lobby in which a key belongs, or nil.
func (o *order) lobbyOf(q *keyQueue) *lobby {
	switch {
	case q.again() != 0:
		return &o.again
	case q.count > 0 && q.mayGetMore(o.options.OrderInFlight):
		return &o.ready
	}
	return nil
}

// isFull reports whether no further key may get waiting messages. Their number is bounded because
// the replicated state lists every such key.
func (o *order) isFull() bool { return o.lagging >= max(minWaitingKeys, 2*len(o.pending)) }

// wasJustServed reports whether a key was served within the last keysPerRound deliveries.
func (o *order) wasJustServed(key consumer.Key) bool {
	t := &o.served[key%consumer.Key(len(o.served))]
	return t.key == key && key != consumer.NoKey && t.at+keysPerRound > o.deliveries
}

func (o *order) noteServed(key consumer.Key) {
	o.deliveries++
	o.served[key%consumer.Key(len(o.served))] = servedKey{key, o.deliveries}
}

// nextInOrder reads the next message that the current client may get for the first time.
func (r *Runner) nextInOrder(m *msg.Message, now time.Time) outcome {
	first, second := r.nextWaiting, r.readOn
	if r.order.readsOn {
		first, second = second, first
	}
	if found := first(m, now); found != nothing {
		return found
	}
	return second(m, now)
}

// readOn reads the stream from the position on, until it finds a message whose key is free.
func (r *Runner) readOn(m *msg.Message, now time.Time) outcome {
	o := r.order
	for i := range orderStep {
		o.looked++
		if found := r.readNew(m); found == nothing && i > 0 {
			break // a key that was passed over may be ready
		} else if found != ready {
			return found
		}
		if r.isSchedule(m) { // it is passed by, and need not wait for its key
			o.next, o.nextKey = nil, consumer.NoKey
			return ready
		}
		key := o.options.KeyOf(m.Subject, m.Header)
		q := o.keys[key]
		free := q == nil || q.count == 0 && q.mayGetMore(o.options.OrderInFlight) && (q.client == o.client || !q.atClient())
		if free && (!o.wasJustServed(key) || o.isFull() || r.countFrom(r.next) <= 1) {
			if r.pace.delaysMsg(r, m, now) {
				return waits
			}
			o.next, o.nextKey = nil, key
			return ready
		}
		if !free && q.count == 0 && o.isFull() {
			return nothing
		}
		r.passOver(o.queue(key), m.Seq)
		if i >= busyInARow && !o.options.HasKeyInHeader() {
			if err := r.passBusy(); err != nil {
				return r.unreadable(r.next, err)
			}
			break
		}
	}
	o.readsOn = false
	return moved
}

// passBusy passes over the next messages as long as their keys already have waiting messages. It is
// fast, because it reads only subjects.
func (r *Runner) passBusy() error {
	o, n := r.order, 0
	err := r.env.Store.SkipWhile(r.next, func(seq uint64, literal string) bool {
		n++
		if n > subjectsAtATime || !r.filter.Match(literal) || r.isTaken(seq) {
			return false
		}
		q := o.keys[o.options.KeyOf(literal, nil)]
		if q == nil || q.count == 0 { // the key may be free
			return false
		}
		r.passOver(q, seq)
		return true
	})
	o.looked += n / subjectsForOne
	return err
}

// nextWaiting reads the next message of the waiting key that is served next.
func (r *Runner) nextWaiting(m *msg.Message, now time.Time) outcome {
	o := r.order
	q := o.ready.first(o.client, o.deliveries%2 == 0)
	if q == nil {
		return nothing
	}
	if len(q.seqs) == 0 {
		found := r.rescanForKey(q)
		if len(q.seqs) == 0 && q.count > 0 { // none found yet: serve other keys meanwhile
			q.leave()
			o.offer(q)
			o.readsOn = true
		}
		return found
	}
	found := r.loadWaiting(q, m)
	if found == ready && r.pace.delaysMsg(r, m, now) {
		return waits
	}
	return found
}

// delivered records the first delivery of the message that nextInOrder found.
func (o *order) delivered(seq uint64) {
	o.adopt(seq, o.nextKey)
	o.noteServed(o.nextKey)
	o.readsOn = o.next != nil
	if o.readsOn {
		o.next.leave()
		o.shift(o.next)
		o.offer(o.next)
		if len(o.next.seqs) == 0 && o.next.count == 1 && len(o.unsure) < o.lagging {
			o.unsure = append(o.unsure, o.next)
		}
	}
}

// deliverReservedKey serves a key that is reserved for the client that works on its messages, if a
// pull of that client waits.
func (r *Runner) deliverReservedKey(now time.Time) outcome {
	o, hasRoom := r.order, r.ackRoom() != 0
	if len(o.again.only) == 0 && len(o.ready.only) == 0 {
		return nothing
	}
	for _, w := range r.pulls.queue.list {
		waits := o.again.only[w.reply].first() != nil || hasRoom && o.ready.only[w.reply].first() != nil
		if waits && r.pulls.takesMore(w) && r.pulls.hasResumed(w) && r.eligible(w, now) && !r.congested(w, now) {
			return r.deliverOne(w, now)
		}
		if waits && r.retryAt.IsZero() && now.Before(w.resumeAt) {
			r.retryAt = w.resumeAt
		}
	}
	return nothing
}

// finishScans searches on for the keys that count one waiting message only because their scan has
// not ended. It reports whether it has more to do at once.
func (r *Runner) finishScans() (more bool) {
	o := r.order
	for len(o.unsure) > 0 {
		switch q := o.unsure[0]; {
		case q.more == 0 || len(q.seqs) > 0:
			o.unsure = o.unsure[1:]
		case r.rescanForKey(q) != moved:
			return false
		case o.endsTurn():
			return true
		}
	}
	return false
}

// countKeyless keeps Status.Keyless.
func (r *Runner) countKeyless(m *msg.Message) {
	const most = 1000 // so that the warning ends soon after the publishers are mended
	if r.order.options.KeyOf(m.Subject, m.Header) == consumer.NoKey {
		r.keyless = min(r.keyless+1, most)
	} else {
		r.keyless = max(r.keyless-10, 0)
	}
}
