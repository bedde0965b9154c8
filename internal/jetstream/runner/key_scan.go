package runner

import "weir/internal/state/consumer"

const (
	// A turn ends when it has read maxReadsPerTurn messages. One scan reads up to subjectsAtATime
	// subjects without their messages, and subjectsForOne of these count as one message.
	maxReadsPerTurn = 4096
	subjectsAtATime = 4096
	subjectsForOne  = 4
)

// endsTurn reports whether this turn has looked at maxReadsPerTurn messages, so that the executor
// goes to another runner. It then resets the count for the next turn.
func (k *keyQueues) endsTurn() bool {
	if k == nil || k.looked < maxReadsPerTurn {
		return false
	}
	k.looked = 0
	return true
}

// scanKeys visits the keys of some of the consumer's messages from the sequence from to upTo. It
// stops before a message for which visit returns false. next is where to continue, and is after
// upTo when no message is left. visit must not call the store.
func (r *Runner) scanKeys(from, upTo uint64, visit func(seq uint64, key consumer.Key) bool) (next uint64, err error) {
	if from > upTo {
		return from, nil
	}
	if from <= r.lastTaken() {
		undelivered := visit
		visit = func(seq uint64, key consumer.Key) bool { return r.isTaken(seq) || undelivered(seq, key) }
	}
	// Subjects are cheaper to read than messages, unless most of them are for other consumers.
	needsHeaders := r.keys.options.HasKeyInHeader() || from <= r.schedulesUpTo()
	if needsHeaders || (!r.filter.All() && r.countFrom(from)*subjectsForOne <= upTo-from) {
		return r.scanMessages(from, upTo, visit)
	}
	k, n := r.keys, 0
	next = upTo + 1
	err = r.store.SkipWhile(from, func(seq uint64, literal string) bool {
		n++
		if seq <= upTo && n <= subjectsAtATime && (!r.filter.Match(literal) || visit(seq, k.options.KeyOf(literal, nil))) {
			from = seq + 1
			return true
		}
		next = min(next, seq)
		return false
	})
	k.looked += n / subjectsForOne
	if err != nil {
		return from, err
	}
	return next, nil
}

// scanMessages is scanKeys by reading whole messages. It leaves out the schedules that the consumer
// passes by.
func (r *Runner) scanMessages(from, upTo uint64, visit func(seq uint64, key consumer.Key) bool) (next uint64, err error) {
	r.ahead = run{} // their memory is used
	if r.sharing != nil {
		r.sharing.guess.msgs = nil
	}
	msgs, left, err := r.store.ReadRun(from, r.filter, r.scratch.runMsgs[:0], r.scratch.runBuf)
	if err != nil {
		return from, err
	}
	r.keys.looked += len(msgs)
	for i := range msgs {
		m := &msgs[i]
		switch {
		case m.Seq > upTo:
			return upTo + 1, nil
		case r.isSchedule(m):
			if m.Seq >= r.next {
				r.passUnqueued(m)
			}
		case !visit(m.Seq, r.keys.options.KeyOf(m.Subject, m.Header)):
			return m.Seq, nil
		}
		from = m.Seq + 1
	}
	if left == 0 {
		return upTo + 1, nil
	}
	return from, nil
}

// backScan is a pass over the store that finds again the messages that full queues have forgotten,
// for all keys at once. It has read all messages from the sequence from up to at.
type backScan struct{ from, at, id uint64 }

// covers reports whether the scan has found all forgotten messages of a key before at.
func (s *backScan) covers(q *keyQueue) bool {
	return q.more != 0 && q.more >= s.from && q.more <= s.at && q.skipped != s.id
}

// restartScan begins a scan at a sequence. If the last scan was long, the keys keep what it has
// done for them.
func (k *keyQueues) restartScan(from uint64) {
	if s := &k.back; s.at-s.from > uint64(len(k.keys)) {
		for _, q := range k.keys {
			if s.covers(q) {
				q.more = s.at
			}
		}
	}
	k.back = backScan{from, from, k.back.id + 1}
}

// rescanForKey continues to scan the store for the forgotten messages of a key whose queue is
// empty. It also refills the queues of other keys whose messages it meets.
func (r *Runner) rescanForKey(q *keyQueue) outcome {
	k, scan := r.keys, &r.keys.back
	if !scan.covers(q) {
		k.restartScan(q.more)
	}
	upTo := r.next - 1
	if q.last != 0 {
		upTo = min(upTo, q.last)
	}
	var err error
	scan.at, err = r.scanKeys(scan.at, upTo, func(seq uint64, key consumer.Key) bool {
		switch found := k.keys[key]; {
		case found == nil || found.more == 0 || found.more > seq || found.more < scan.from || found.skipped == scan.id:
		case k.hasRoom(found):
			k.add(found, seq)
			found.more = seq + 1
			if seq == found.last {
				k.foundAll(found)
			}
		case found == q:
			return false
		default:
			found.more, found.skipped = seq, scan.id
		}
		return true
	})
	switch {
	case err != nil:
		return r.unreadable(scan.at, err)
	case q.more == 0:
	case scan.at > upTo:
		k.foundAll(q)
		k.rule.offer(q)
	default:
		q.more = scan.at
	}
	return moved
}

// foundAll notes that a key's queue has all its waiting messages.
func (k *keyQueues) foundAll(q *keyQueue) {
	q.more = 0
	if q.count != uint64(len(q.seqs)) {
		k.setCount(q, uint64(len(q.seqs)))
	}
}

// recount is a pass over the store that counts the waiting messages of some keys again, after an
// update has changed which messages are theirs. The queues change only at its end, so that no delta
// has half of a count.
type recount struct {
	at   uint64
	keys map[consumer.Key]*consumer.WaitingKey
	// delivered is set in a work queue whose filters have changed. All stored messages but these
	// are undelivered there. So each key waits with all that follow its last delivered message,
	// although the consumer is far ahead of them for other keys. compat(0.10.0): from
	// groupstate.SafeChangeLevel on, the consumer goes back instead.
	delivered map[uint64]bool
}

// newRecount returns a recount for the keys that lack their last message, or nil if none does.
func newRecount(st *State) (c *recount) {
	for _, w := range st.Waiting {
		if w.Last != 0 {
			continue
		}
		if c == nil {
			c = &recount{at: w.First, keys: map[consumer.Key]*consumer.WaitingKey{}}
		}
		c.at, c.keys[w.Key] = min(c.at, w.First), &consumer.WaitingKey{First: w.First}
	}
	if c != nil && st.RemovesAcked && st.Refiltered >= c.at && st.Refiltered > st.AckFloor.Stream {
		st.Taken = nil // the recount has to see these messages
		c.delivered = map[uint64]bool{}
		for _, p := range st.Pending {
			c.delivered[p.Seq] = true
		}
		for _, seq := range st.Abandoned {
			c.delivered[seq] = true
		}
	}
	return c
}

// countOn continues a recount, and reports whether it is done.
func (r *Runner) countOn(c *recount) (done bool, err error) {
	c.at, err = r.scanKeys(c.at, r.next-1, func(seq uint64, key consumer.Key) bool {
		w := c.keys[key]
		if q := r.keys.keys[key]; w == nil && c.delivered != nil && (q == nil || q.count == 0) && len(c.keys) < maxBacklogs {
			w = new(consumer.WaitingKey)
			c.keys[key] = w
		}
		switch {
		case w == nil:
		case c.delivered[seq]:
			*w = consumer.WaitingKey{}
		case seq >= w.First || c.delivered != nil:
			if w.Count == 0 {
				w.First = seq
			}
			w.Count, w.Last = w.Count+1, seq
		}
		return true
	})
	if err != nil || c.at < r.next {
		return false, err
	}
	for key, w := range c.keys {
		q := r.keys.queue(key)
		if q.count == 0 && w.Count > 0 {
			r.keys.lagging++
		}
		q.more, q.last = w.First, w.Last
		if w.Count == 0 {
			q.more = 0
		}
		r.keys.setCount(q, w.Count)
		r.keys.rule.offer(q)
	}
	return true, nil
}
