package runner

import (
	"cmp"
	"slices"

	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

// keyQueues has the messages that a consumer with keys has passed over, in one queue for each key.
// Its rule says which key is served next. Memory is bounded: a full queue forgets further messages,
// and finds them again in the store later (see key_scan.go).
type keyQueues struct {
	options  *consumer.Options
	rule     keyRule
	keys     map[consumer.Key]*keyQueue
	changed  []*keyQueue // keys whose queues have changed since the last delta
	position uint64      // the read position as of the last delta
	waiting  uint64      // messages in all queues, by keyQueue.count
	lagging  int         // keys with waiting messages
	queued   int         // sequences that all queues hold in memory
	maxSeqs  int         // see hasRoom
	back     backScan
	looked   int // messages read in this turn of the runner

	// nextKey is the key of the next delivery. next is the queue that has the message, or nil for a
	// message that was not passed over.
	next    *keyQueue
	nextKey consumer.Key
}

// keyRule decides which key is served next, and forgets the keys that have no message. It is an
// order or a sharing.
type keyRule interface {
	// offer is called when the waiting messages of a key have changed.
	offer(q *keyQueue)
	// adopt adds a message that an earlier runner has delivered, and delivered the message that
	// keyQueues.next has. Both are in flight then.
	adopt(seq uint64, key consumer.Key)
	delivered(seq uint64)
	// nextDue begins the choice of a message for the pull w, which is nil for the deliver subject.
	// It returns the next message that may be delivered again, or 0.
	nextDue(w *request) uint64
	// allows reports whether a message that the rule takes for resting may be delivered now.
	allows(seq uint64) bool
	// repeated records that a key was served by a redelivery. change follows.
	repeated(seq uint64)
	// change sets the state of a message, as of msgState.forKey. It returns false if the message
	// has no key.
	change(seq uint64, s msgState) bool
}

// keyQueue is the state of a key that has pending messages, or messages that wait to be delivered.
type keyQueue struct {
	key   consumer.Key
	seqs  []uint64 // the first waiting messages, ascending; some may have been deleted
	more  uint64   // the sequence from which the store may have more waiting messages; 0 if seqs has all
	last  uint64   // no waiting message is after this sequence; 0 if that is not known
	count uint64   // the number of waiting messages; too high if some were deleted

	skipped  uint64 // backScan.id of the scan that found no room in seqs
	changed  bool   // the key is listed in keyQueues.changed
	recorded bool   // the last delta with this key said that it waits

	share share
	keyOrder
}

// minKeySeqs is how many sequences every key may keep in memory.
const minKeySeqs = 16

// startKeys gives a runner the queues and the rule for its keys.
func (r *Runner) startKeys(st *State) {
	k := &keyQueues{options: st.Options, keys: map[consumer.Key]*keyQueue{}, position: max(st.Position, st.Delivered.Stream)}
	r.keys, r.next = k, k.position+1
	if st.Options.InOrder() {
		r.order, r.buffers = newOrder(k), newBuffers()
	} else {
		r.sharing = newSharing(k, &r.turnClock, newRecount(st))
	}
	for _, p := range st.Pending {
		k.rule.adopt(p.Seq, p.Key)
	}
	// In this order the keys are served, so that one scan finds the messages of all.
	slices.SortFunc(st.Waiting, func(a, b consumer.WaitingKey) int { return cmp.Compare(a.First, b.First) })
	for _, w := range st.Waiting {
		q := k.queue(w.Key)
		q.more, q.last, q.count, q.recorded = w.First, w.Last, w.Count, true
		k.waiting += w.Count
		k.lagging++
		k.rule.offer(q)
	}
}

func (k *keyQueues) queue(key consumer.Key) *keyQueue {
	q := k.keys[key]
	if q == nil {
		q = &keyQueue{key: key}
		k.keys[key] = q
	}
	return q
}

// first returns the sequence from which the key's messages are not delivered.
func (q *keyQueue) first() uint64 {
	if len(q.seqs) > 0 {
		return q.seqs[0]
	}
	return q.more
}

// mark records that the next delta must report the key's queue.
func (k *keyQueues) mark(q *keyQueue) {
	if !q.changed {
		q.changed = true
		k.changed = append(k.changed, q)
	}
}

// hasRoom reports whether a key may keep another sequence in memory. It may while all keys together
// have fewer than maxSeqs, and also while it has less than an equal share of that.
func (k *keyQueues) hasRoom(q *keyQueue) bool {
	return k.queued < k.maxSeqs || len(q.seqs) < minKeySeqs || len(q.seqs) < k.maxSeqs/max(k.lagging, 1)
}

func (k *keyQueues) add(q *keyQueue, seq uint64) {
	q.seqs = append(q.seqs, seq)
	k.queued++
}

// passOver adds the message at the read position to its key's queue, to be delivered later.
func (r *Runner) passOver(q *keyQueue, seq uint64) {
	k := r.keys
	switch {
	case q.more != 0: // backScan will find it together with the earlier forgotten messages
	case k.hasRoom(q):
		k.add(q, seq)
	default:
		q.more = seq
	}
	r.next, q.last = seq+1, seq
	k.setCount(q, q.count+1)
	if q.count == 1 {
		k.lagging++
		k.rule.offer(q)
	}
}

// setCount corrects how many messages of a key wait.
func (k *keyQueues) setCount(q *keyQueue, n uint64) {
	if q.count > 0 && n == 0 {
		k.lagging--
	}
	k.waiting += n - q.count
	q.count = n
	k.mark(q)
}

// shift takes the first waiting message off a key's queue.
func (k *keyQueues) shift(q *keyQueue) {
	q.seqs = q.seqs[1:]
	k.noteDropped(q, 1)
}

// noteDropped corrects the counts after sequences were taken out of a key's queue.
func (k *keyQueues) noteDropped(q *keyQueue, dropped int) {
	k.queued -= dropped
	n := q.count - min(q.count, uint64(dropped))
	if q.more == 0 {
		n = uint64(len(q.seqs))
	} else {
		n = max(n, uint64(len(q.seqs))+1)
	}
	if len(q.seqs) == 0 {
		q.seqs = nil
	}
	k.setCount(q, n)
}

// loadWaiting reads the first message in a key's queue for its delivery. It drops the message from
// the queue if it was deleted.
func (r *Runner) loadWaiting(q *keyQueue, m *msg.Message) outcome {
	k := r.keys
	ok, err := true, error(nil)
	if r.sharing == nil || !r.readGuessed(q, m) {
		ok, err = r.env.Store.Load(q.seqs[0], m, r.scratch.buf)
	}
	switch {
	case err != nil:
		return r.unreadable(q.seqs[0], err, q.seqs[:min(len(q.seqs), fetchOfKey)]...)
	case !ok:
		k.shift(q)
		k.rule.offer(q)
		return moved
	}
	r.scratch.fit()
	k.next, k.nextKey = q, q.key
	return ready
}

// hasChanged reports whether messages were passed over, or found to be gone, since the last delta.
func (k *keyQueues) hasChanged() bool { return k != nil && len(k.changed) > 0 }

// record adds the queues that have changed, and the read position, to a delta.
func (k *keyQueues) record(ops *consumer.Ops, position, delivered uint64) {
	for _, q := range k.changed {
		if q.count > 0 || q.recorded {
			ops.KeyWaits(consumer.WaitingKey{Key: q.key, First: q.first(), Count: q.count, Last: q.last})
		}
		q.changed, q.recorded = false, q.count > 0
	}
	clear(k.changed)
	k.changed = k.changed[:0]
	if position > delivered && position > k.position {
		ops.Skip(position)
	}
	k.position = position
}
