package runner

import (
	"slices"

	"weir/internal/state/consumer"
)

// needsGate reports whether the consumer makes a promise that a delivery would break if the next
// runner did not know of it: a limit, an order, a dead letter, or a time before the next delivery.
func (r *Runner) needsGate() bool {
	o := r.state.Options
	return r.cfg.MaxDeliver > 0 && r.takesAcks ||
		o != nil && (o.InOrder() || o.DeadLetterExpired || o.Retries() || o.WatchesClients || o.TenantInFlight > 0)
}

// heldMsg is a delivery that waits for its commit.
type heldMsg struct {
	seq                    uint64
	pull                   *request // the pull that gets the message; nil for the deliver subject
	size                   int      // bytes, as counted for max_bytes and flow control
	rates                  rateTicket
	to                     []byte
	subj, reply, hdr, data []byte // slices of buf
	buf                    []byte
}

const (
	maxFreeHeld     = 256
	maxFreeHeldSize = 2 << 10 // the largest buffer that is kept for reuse, in bytes
)

func (s *scratch) newHeld() *heldMsg {
	n := len(s.free)
	if n == 0 {
		return new(heldMsg)
	}
	h := s.free[n-1]
	s.free = s.free[:n-1]
	return h
}

func (s *scratch) reuse(h *heldMsg) {
	if len(s.free) < maxFreeHeld && cap(h.buf) <= maxFreeHeldSize {
		*h = heldMsg{buf: h.buf[:0]}
		s.free = append(s.free, h)
	}
}

// hold keeps a message back until all operations recorded so far are committed. It copies the
// message's subject and reply subject from the worker's scratch memory.
func (r *Runner) hold(h *heldMsg, hdr, data []byte) {
	s := r.scratch
	h.buf = slices.Grow(h.buf, len(s.subj)+len(s.reply)+len(hdr)+len(data))
	keep := func(b []byte) []byte {
		at := len(h.buf)
		h.buf = append(h.buf, b...)
		return h.buf[at:len(h.buf):len(h.buf)]
	}
	h.subj, h.reply, h.hdr, h.data = keep(s.subj), keep(s.reply), keep(hdr), keep(data)
	r.held++
	r.heldBytes += h.size
	r.deltas.whenCommitted(commitAction{held: h})
}

// release sends a message that was held back, now that its delivery is committed.
func (r *Runner) release(h *heldMsg) {
	r.held--
	r.heldBytes -= h.size
	sent := r.unhold(h)
	if r.payRates(h.rates, sent); sent {
		r.send(h.to, h.subj, h.reply, h.hdr, h.data)
		r.scratch.reuse(h)
	} else {
		r.pulls.giveBack(h)
	}
	if r.withdrawsAll && r.held == 0 {
		r.withdrawsAll = false
		r.sortRedeliver()
	}
}

// unhold starts the ack wait of a held message that is about to be sent. It returns false if the
// message must not be sent any more. That is so if a client has meanwhile acknowledged or
// terminated an earlier delivery of it, if a publish holds it, if it has left the stream, or if
// its delivery is withdrawn.
func (r *Runner) unhold(h *heldMsg) bool {
	seq := h.seq
	p, ok := r.pending.get(seq)
	if !ok || p.deadline != heldBack {
		return false
	}
	if p.deliveries == 1 && r.sendsLetters() && r.state.Options.DeadLetterExpired && !has(r.env.Store, seq) {
		// The message has left the stream. If it left before the delivery was committed, no copy
		// was kept for a dead letter, and a client must not get it.
		if !r.keepForLetter(seq, p) {
			r.forget(seq, p)
			r.lose(seq, p)
		}
		return false
	}
	if r.order != nil && (p.deliveries > 1 || r.retries()) && !r.isPendingInGroup(seq) {
		return false // it was deleted while it rested, and its key is about to be free
	}
	if r.mustWithdraw(h) {
		r.withdraw(seq, p)
		return false
	}
	if p.sending == maybeSent {
		p.sending = wasSent
		r.doubts = append(r.doubts, doubt{seq, r.elapsed + doubtTime})
	}
	recorded := p.sent
	p.sent = r.now.UnixNano()
	p.deadline = r.deadlineAt(seq, r.deadline(p.sent, uint64(p.deliveries)))
	r.pending.set(seq, p)
	if r.order != nil && p.sent-recorded > int64(lateDelivery) {
		r.deltas.recordTouch(seq, p.sent) // so that a runner that takes over does not redeliver the message early
	}
	return true
}

func (r *Runner) isPendingInGroup(seq uint64) (is bool) {
	r.env.View(r.id.ID, func(c *consumer.Consumer) { _, is = c.PendingOf(seq) })
	return is
}

// has reports whether a message is in the stream. If the store cannot be read, it reports true.
func has(s Store, seq uint64) bool {
	first := uint64(0)
	err := s.SkipWhile(seq, func(seq uint64, _ string) bool { first = seq; return false })
	return first == seq || err != nil
}

// publishInOrder publishes a status after the messages that are held back.
func (r *Runner) publishInOrder(to string, hdr []byte) {
	switch {
	case r.held == 0:
		r.env.Publish(to, "", hdr, nil)
	case len(r.deltas.onCommit) < maxAwaited:
		r.deltas.afterCommit(func(r *Runner) { r.env.Publish(to, "", hdr, nil) })
	}
}
