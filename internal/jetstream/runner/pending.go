package runner

import (
	"time"

	"weir/internal/base"
)

// pendingMsg is a delivered message and when its ack wait ends.
type pendingMsg struct {
	consumer   uint64
	deadline   int64 // unix ns; 0 while due for redelivery; or heldBack, never, unsettled, givenUp
	sent       int64 // the time of the last delivery, unix ns; 0 if that is not known
	deliveries uint32
	turn       uint32 // identifies its current entry in the redeliver queue
	client     Client // the client of the last delivery
	// resting means that the last delivery has failed. The message waits for its deadline, or is
	// due.
	resting bool
	sending sending
}

// isInFlight reports whether a client has the message, or is about to get it.
func (p *pendingMsg) isInFlight() bool { return !p.resting && p.deadline != givenUp }

// heldBack is a special value of pendingMsg.deadline: the delivery waits for its commit. Until then
// the message cannot become due or be delivered again.
const heldBack = -1

// never is a special value of pendingMsg.deadline: the message waits for its ack without a time
// limit.
const never = -2

// pendingSet holds the messages that were delivered and not acknowledged, and
// when each is due again. The zero value is empty.
type pendingSet struct {
	msgs        map[uint64]pendingMsg
	redelivered int // messages that were delivered more than once
	due         int // messages that are due for redelivery (deadline 0)
	resting     int // messages that are resting, including the due ones
	peak        int // the largest len(msgs) since the map was made

	// order has the stream sequences in the order of their first delivery. Entries before head, and
	// entries that are not in msgs, are stale.
	order []uint64
	head  int

	// Deadlines mostly come in rising order. These go to the queue rising, and the others to the
	// heap odd. Entries are not removed when a deadline changes: an entry that no longer equals its
	// message's deadline is stale.
	rising     []deadline
	risingHead int
	odd        base.Heap[uint64]
}

// deadline is the end of an ack wait, in unix ns, and the stream sequence of its message.
type deadline = base.HeapEntry[uint64]

// slack is how many stale entries a queue may hold besides the live ones.
const slack = 1024

func (s *pendingSet) len() int { return len(s.msgs) }

func (s *pendingSet) get(seq uint64) (pendingMsg, bool) {
	p, ok := s.msgs[seq]
	return p, ok
}

// add appends a newly pending message to order. The caller must call set next.
func (s *pendingSet) add(seq uint64) {
	if s.msgs == nil {
		s.msgs = make(map[uint64]pendingMsg)
	}
	if s.head > slack && s.head > len(s.order)/2 {
		s.order = append(s.order[:0], s.order[s.head:]...)
		s.head = 0
	}
	if len(s.order)-s.head > 2*len(s.msgs)+slack {
		s.compactOrder()
	}
	s.order = append(s.order, seq)
}

func (s *pendingSet) compactOrder() {
	kept := s.order[:0]
	for _, seq := range s.order[s.head:] {
		if _, ok := s.msgs[seq]; ok {
			kept = append(kept, seq)
		}
	}
	s.order, s.head = kept, 0
}

// set stores the message and, if it has one, its deadline.
func (s *pendingSet) set(seq uint64, p pendingMsg) {
	if p.deliveries > 1 || p.resting || s.resting > 0 { // otherwise no sum can change
		old, ok := s.msgs[seq]
		s.count(old, ok, -1)
		s.count(p, true, 1)
	}
	s.msgs[seq] = p
	s.peak = max(s.peak, len(s.msgs))
	if p.deadline <= 0 {
		return
	}
	d := deadline{At: uint64(p.deadline), Value: seq}
	if n := len(s.rising); n == s.risingHead || s.rising[n-1].At <= d.At {
		s.rising = append(s.rising, d)
		return
	}
	s.odd.Push(d.At, seq)
	if len(s.odd) > 2*len(s.msgs)+slack {
		s.compactOdd()
	}
}

// setClient changes the client of a pending message.
func (s *pendingSet) setClient(seq uint64, c Client) {
	p := s.msgs[seq]
	p.client = c
	s.msgs[seq] = p
}

// count adds a message to the sums redelivered, due and resting, or subtracts it if n is -1.
func (s *pendingSet) count(p pendingMsg, isThere bool, n int) {
	if isThere && p.deliveries > 1 {
		s.redelivered += n
	}
	if isThere && p.deadline == 0 {
		s.due += n
	}
	if isThere && p.resting {
		s.resting += n
	}
}

func (s *pendingSet) stale(d deadline) bool {
	p, ok := s.msgs[d.Value]
	return !ok || p.deadline != int64(d.At)
}

func (s *pendingSet) compactOdd() {
	kept := s.odd[:0]
	for _, d := range s.odd {
		if !s.stale(d) {
			kept.Push(d.At, d.Value)
		}
	}
	s.odd = kept
}

// shift moves all deadlines by a duration, and calls visit for each message that has a deadline.
func (s *pendingSet) shift(by time.Duration, visit func(seq uint64, p pendingMsg)) {
	for _, list := range [][]deadline{s.rising[s.risingHead:], s.odd} {
		for i := range list {
			list[i].At = uint64(base.After(int64(list[i].At), by))
		}
	}
	for _, seq := range s.order[s.head:] {
		p, ok := s.msgs[seq]
		if !ok {
			continue
		}
		if p.sent != 0 {
			p.sent += int64(by)
		}
		if p.deadline > 0 {
			p.deadline = base.After(p.deadline, by)
			visit(seq, p)
		}
		s.msgs[seq] = p
	}
}

func (s *pendingSet) remove(seq uint64, p pendingMsg) {
	delete(s.msgs, seq)
	s.count(p, true, -1)
}

// removeTo removes all messages up to a sequence, and calls visit for each.
func (s *pendingSet) removeTo(seq uint64, visit func(seq uint64, p pendingMsg)) {
	for s.head < len(s.order) && s.order[s.head] <= seq {
		at := s.order[s.head]
		s.head++
		if p, ok := s.msgs[at]; ok {
			s.remove(at, p)
			visit(at, p)
		}
	}
}

// nextDeadline is the earliest deadline, 0 when there is none.
func (s *pendingSet) nextDeadline() int64 {
	for s.risingHead < len(s.rising) && s.stale(s.rising[s.risingHead]) {
		s.risingHead++
	}
	if s.risingHead == len(s.rising) {
		s.rising, s.risingHead = s.rising[:0], 0
	} else if s.risingHead > slack && s.risingHead > len(s.rising)/2 {
		s.rising = append(s.rising[:0], s.rising[s.risingHead:]...)
		s.risingHead = 0
	}
	for len(s.odd) > 0 && s.stale(s.odd.Min()) {
		s.odd.Pop()
	}
	var at uint64
	if s.risingHead < len(s.rising) {
		at = s.rising[s.risingHead].At
	}
	if len(s.odd) > 0 && (at == 0 || s.odd.Min().At < at) {
		at = s.odd.Min().At
	}
	return int64(at)
}

// popDue returns a message whose deadline is not after now (unix ns), the earliest first.
func (s *pendingSet) popDue(now int64) (seq uint64, ok bool) {
	at := s.nextDeadline()
	if at == 0 || at > now {
		return 0, false
	}
	if len(s.odd) > 0 && int64(s.odd.Min().At) == at {
		seq = s.odd.Min().Value
		s.odd.Pop()
		return seq, true
	}
	seq = s.rising[s.risingHead].Value
	s.risingHead++
	return seq, true
}

// large reports whether the set is empty but still holds much memory.
func (s *pendingSet) large() bool {
	return len(s.msgs) == 0 && (s.peak > 64 || cap(s.order) > 64 || cap(s.rising) > 64)
}
