package runner

import (
	"iter"
	"slices"
	"time"

	"weir/internal/base"
)

// pendingSet holds the messages that were delivered and not acknowledged, and
// when each is due again. The zero value is empty.
type pendingSet struct {
	msgs        map[uint64]pendingMsg
	redelivered int            // messages that were delivered more than once
	count       [numStates]int // messages by their state; that of notPending means nothing
	peak        int            // the largest len(msgs) since the map was made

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

// add appends a newly pending message to order.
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

// replace is the part of Runner.change that concerns this set.
func (s *pendingSet) replace(seq uint64, was, p *pendingMsg) {
	s.count[was.state]--
	s.count[p.state]++
	if was.deliveries > 1 {
		s.redelivered--
	}
	if p.state == notPending {
		delete(s.msgs, seq)
		return
	}
	if p.deliveries > 1 {
		s.redelivered++
	}
	if was.state == notPending {
		s.add(seq)
	}
	s.msgs[seq] = *p
	s.peak = max(s.peak, len(s.msgs))
	if p.deadline != 0 && p.deadline != was.deadline {
		s.schedule(deadline{At: uint64(p.deadline), Value: seq})
	}
}

func (s *pendingSet) schedule(d deadline) {
	if n := len(s.rising); n == s.risingHead || s.rising[n-1].At <= d.At {
		s.rising = append(s.rising, d)
	} else {
		s.odd.Push(d.At, d.Value)
	}
	if len(s.odd) > 2*len(s.msgs)+slack {
		s.compactOdd()
	}
	if len(s.rising)-s.risingHead > 2*s.peak+slack { // a slow message is at the head
		s.rising, s.risingHead = slices.DeleteFunc(s.rising[s.risingHead:], s.stale), 0
	}
}

// numWithClients and numRetries count the messages for which msgState.isWithClient and
// msgState.awaitsRetry are true.
func (s *pendingSet) numWithClients() int {
	return s.count[atGate] + s.count[inFlight] + s.count[onHold]
}
func (s *pendingSet) numRetries() int { return s.count[resting] + s.count[due] + s.count[dueAlone] }

// all visits the messages in the order of their first delivery. It may leave out those that were
// given up. The caller may change and forget messages meanwhile.
func (s *pendingSet) all() iter.Seq2[uint64, pendingMsg] {
	return func(yield func(uint64, pendingMsg) bool) {
		for _, seq := range s.order[s.head:] {
			if p, ok := s.msgs[seq]; ok && !yield(seq, p) {
				return
			}
		}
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

// shift moves the deadlines that are not fixed by a duration, and calls visit for their messages.
func (s *pendingSet) shift(by time.Duration, keepsAdopted bool, visit func(seq uint64, p pendingMsg)) {
	s.rising, s.risingHead, s.odd = s.rising[:0], 0, s.odd[:0]
	for seq, p := range s.all() {
		stays := p.fixed || (keepsAdopted && p.adopted)
		if p.sent != 0 && !stays {
			p.sent += int64(by)
		}
		if p.deadline > 0 && !stays {
			p.deadline = max(base.After(p.deadline, by), 1)
			visit(seq, p)
		}
		s.msgs[seq] = p
		if p.deadline != 0 {
			s.schedule(deadline{At: uint64(p.deadline), Value: seq})
		}
	}
}

// passTo calls visit for all messages up to a sequence. visit must forget each, or give it up.
func (s *pendingSet) passTo(seq uint64, visit func(seq uint64, p pendingMsg)) {
	for s.head < len(s.order) && s.order[s.head] <= seq {
		at := s.order[s.head]
		s.head++
		if p, ok := s.msgs[at]; ok {
			visit(at, p)
		}
	}
}

// after returns the sequences above seq, for a consumer that delivers in the order of the stream.
// They may be stale.
func (s *pendingSet) after(seq uint64) []uint64 {
	list := s.order[s.head:]
	if len(list) == 0 || list[0] > seq {
		return list
	}
	i, _ := slices.BinarySearch(list, seq+1)
	return list[i:]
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
