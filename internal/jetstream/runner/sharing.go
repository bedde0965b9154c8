package runner

import (
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

const (
	// maxSharedSeqs is the keyQueues.maxSeqs of a sharing.
	maxSharedSeqs = 256 << 10
	// maxBacklogs is how many keys may have waiting messages. Beyond it the stream is read no
	// further, so that later messages wait in its order.
	maxBacklogs = 300_000
	// maxTenants does the same for the tenants that the runner remembers, which also include those
	// that only have retries or have used their rate.
	maxTenants = 2_000_000
)

// sharing is the keyRule of weir.fair_by and weir.priority_by. A key is the messages of one tenant
// with one priority. The runner passes over all messages of the stream before it delivers any,
// because the last one may be the most urgent. It then serves the key with the best standing.
type sharing struct {
	*keyQueues
	clock   *turnClock
	tenants map[consumer.Key]*tenant
	pending map[uint64]sharedMsg // by sequence
	// fresh ranks the keys with waiting messages, and again those with messages that are due. Only
	// first deliveries need room under max_ack_pending.
	fresh, again ranking
	ticks        uint64             // the counter of standing.since and dueEntry.stamp
	timers       base.Heap[*tenant] // by tenant.reviewAt; entries may be stale
	recount      *recount           // nil unless the first turns have one to do
	guess        guess
	pruning      pruning
	maxBacklogs  int
	caughtUp     bool // the last turn has read the stream as far as it may
}

// tenant is the state of a tenant that has keys, or has used its rate.
type tenant struct {
	key      consumer.Key
	queues   []*keyQueue
	inFlight int
	rate     bucket
	reviewAt time.Duration // the elapsed time of its timer, or 0
}

// share is what a sharing adds to a keyQueue.
type share struct {
	tenant       *tenant
	rank         int32
	retryLead    retryLead
	since        uint64 // 0 while the key has nothing to deliver
	pending      int
	numDue       int
	due          []dueEntry // in the order in which they became due; entries may be stale
	fresh, again int        // see ranked.place
}

// sharedMsg is a pending message.
type sharedMsg struct {
	q     *keyQueue
	stamp uint32 // identifies its current entry in share.due
	state msgState
}

func newSharing(k *keyQueues, clock *turnClock, count *recount) *sharing {
	s := &sharing{
		keyQueues: k, clock: clock, tenants: map[consumer.Key]*tenant{}, pending: map[uint64]sharedMsg{},
		recount: count, maxBacklogs: maxBacklogs,
	}
	k.rule, k.maxSeqs = s, maxSharedSeqs
	return s
}

// tenantOf returns the tenant of a key, which it joins if it is new.
func (s *sharing) tenantOf(q *keyQueue) *tenant {
	if q.share.tenant != nil {
		return q.share.tenant
	}
	t := s.tenants[q.key.Tenant()]
	if t == nil {
		t = &tenant{key: q.key.Tenant()}
		s.tenants[t.key] = t
	}
	t.queues = append(t.queues, q)
	q.share = share{tenant: t, rank: int32(s.options.Rank(q.key))}
	return t
}

func (s *sharing) offer(q *keyQueue) {
	t, x := s.tenantOf(q), &q.share
	switch {
	case q.count == 0 && x.numDue == 0:
		x.since = 0
	case x.since == 0:
		s.ticks++
		x.since = s.ticks
	}
	if q.count == 0 && x.pending == 0 {
		s.rank(q, false)
		delete(s.keys, q.key)
		t.queues = slices.DeleteFunc(t.queues, func(other *keyQueue) bool { return other == q })
	}
	s.review(t)
}

// review ranks the keys of a tenant, unless the tenant is at a limit. It forgets a tenant that has
// no key and has its whole rate again.
func (s *sharing) review(t *tenant) {
	now := s.clock.elapsed
	at := t.rate.readyAt(s.options.TenantRate, now)
	admitted := s.admits(t)
	for _, q := range t.queues {
		s.rank(q, admitted)
	}
	if len(t.queues) == 0 {
		if at = t.rate.fullAt(); at <= now {
			delete(s.tenants, t.key)
			at = forever
		}
	}
	switch {
	case at <= now || at == forever:
		t.reviewAt = 0
	case at != t.reviewAt:
		t.reviewAt = at
		s.timers.Push(uint64(at), t)
	}
}

// admits reports whether a tenant is below its limit and its rate.
func (s *sharing) admits(t *tenant) bool {
	now, limit := s.clock.elapsed, s.options.TenantInFlight
	return (limit == 0 || t.inFlight < limit) && t.rate.readyAt(s.options.TenantRate, now) <= now
}

func (s *sharing) rank(q *keyQueue, admitted bool) {
	x := &q.share
	st := standing{x.rank, int32(x.tenant.inFlight), x.since}
	s.fresh.set(ranked{st, q, &x.fresh}, admitted && q.count > 0)
	s.again.set(ranked{st, q, &x.again}, admitted && x.numDue > 0)
}

// reviewAll applies changed options.
func (s *sharing) reviewAll() {
	for _, t := range s.tenants {
		for _, q := range t.queues {
			q.share.rank = int32(s.options.Rank(q.key))
		}
		s.review(t)
	}
}

// runTimers reviews the tenants that have waited for their rates. It returns the elapsed time at
// which the next one has, or forever.
func (s *sharing) runTimers() time.Duration {
	for len(s.timers) > 0 {
		at, t := time.Duration(s.timers.Min().At), s.timers.Min().Value
		if at == t.reviewAt && at > s.clock.elapsed {
			return at
		}
		s.timers.Pop()
		if at == t.reviewAt {
			s.review(t)
		}
	}
	return forever
}

func (s *sharing) adopt(seq uint64, key consumer.Key) {
	q := s.queue(key)
	s.join(seq, q)
	s.offer(q)
}

func (s *sharing) join(seq uint64, q *keyQueue) {
	s.tenantOf(q).inFlight++
	q.share.pending++
	s.pending[seq] = sharedMsg{q: q, state: inFlight}
}

func (s *sharing) delivered(seq uint64) {
	q := s.next
	s.join(seq, q)
	s.shift(q)
	q.share.since = 0
	q.share.retryLead.note(false)
	s.offer(q)
}

func (s *sharing) repeated(seq uint64) {
	x := &s.pending[seq].q.share
	x.since = 0
	x.retryLead.note(true)
}

func (s *sharing) allows(seq uint64) bool { return s.admits(s.pending[seq].q.share.tenant) }

func (s *sharing) change(seq uint64, state msgState) bool {
	m, ok := s.pending[seq]
	if !ok {
		return false
	}
	x := &m.q.share
	s.count(m, -1)
	m.state = state
	if state == due {
		s.ticks++
		m.stamp = uint32(s.ticks)
		if len(x.due) > 2*x.numDue+minKeySeqs {
			x.due = slices.DeleteFunc(x.due, s.isStale)
		}
		x.due = append(x.due, dueEntry{seq, m.stamp})
	}
	if state == notPending {
		delete(s.pending, seq)
		x.pending--
	} else {
		s.count(m, 1)
		s.pending[seq] = m
	}
	s.offer(m.q)
	return true
}

func (s *sharing) nextDue(*request) uint64 {
	if len(s.again) == 0 {
		return 0
	}
	x := &s.again[0].q.share
	for s.isStale(x.due[0]) {
		x.due = x.due[1:]
	}
	return x.due[0].seq
}

// count adds a pending message to the sums for its state, or subtracts it if n is -1.
func (s *sharing) count(m sharedMsg, n int) {
	switch x := &m.q.share; m.state {
	case inFlight:
		x.tenant.inFlight += n
	case due:
		x.numDue += n
		if x.numDue == 0 {
			x.due = nil
		}
	}
}

func (s *sharing) isStale(d dueEntry) bool {
	m := s.pending[d.seq]
	return m.state != due || m.stamp != d.stamp
}

// isFull reports whether no further key may get waiting messages.
func (s *sharing) isFull() bool { return s.lagging >= s.maxBacklogs || len(s.tenants) >= maxTenants }

// readBacklog passes over the messages that the consumer has not seen yet. It returns ready when it
// has seen all, or as many as its limits allow.
func (r *Runner) readBacklog() outcome {
	s, last := r.sharing, r.store.State().LastSeq
	s.caughtUp = false
	for s.recount != nil {
		switch done, err := r.countOn(s.recount); {
		case err != nil:
			return r.unreadable(s.recount.at, err)
		case done:
			s.recount = nil
		case s.endsTurn():
			return moved
		}
	}
	for full := false; r.next <= last && !full; {
		if s.endsTurn() {
			return moved
		}
		if r.next <= r.schedulesUpTo() && r.deltas.isFull() { // each schedule takes an operation
			return waits
		}
		var err error
		r.next, err = r.scanKeys(r.next, last, func(seq uint64, key consumer.Key) bool {
			q := s.keys[key]
			if full = (q == nil || q.count == 0) && s.isFull(); full {
				return false
			}
			if q == nil {
				q = s.queue(key)
			}
			r.passOver(q, seq)
			return true
		})
		if err != nil {
			return r.unreadable(r.next, err)
		}
	}
	s.caughtUp = true
	return ready
}

// nextByShare reads the next waiting message of the key with the best standing.
func (r *Runner) nextByShare(m *msg.Message) outcome {
	fresh := r.sharing.fresh
	switch {
	case len(fresh) == 0:
		return nothing
	case len(fresh[0].q.seqs) == 0:
		return r.rescanForKey(fresh[0].q)
	}
	return r.loadWaiting(fresh[0].q, m)
}

// awaitsDelivery reports whether a message was passed over and is still to be delivered. An earlier
// runner may have sent it without committing that.
func (r *Runner) awaitsDelivery(seq uint64) bool {
	m := &r.scratch.m
	ok, err := r.env.SlowStore.Load(seq, m, r.scratch.buf)
	if err != nil || !ok {
		return err != nil
	}
	q := r.keys.keys[r.keys.options.KeyOf(m.Subject, m.Header)]
	return q != nil && q.count > 0 && seq >= q.first() && !r.isTaken(seq)
}
