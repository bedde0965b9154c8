package runner

import (
	"slices"
	"time"

	"weir/internal/state/consumer"
)

// needsGate reports whether the consumer makes a promise that a delivery would break if the next
// runner did not know of it: a limit, an order, a dead letter, or a time before the next delivery.
func (r *Runner) needsGate() bool {
	o := r.state.Options
	return r.cfg.MaxDeliver > 0 && r.takesAcks ||
		o != nil && (o.InOrder() || o.DeadLetterExpired || o.Retries() || o.WatchesClients || o.TenantInFlight > 0)
}

// gatedMsg is a delivery that waits for its commit.
type gatedMsg struct {
	seq, delivery          uint64   // the stream and consumer sequences
	pull                   *request // the pull that gets the message; nil for the deliver subject
	size                   int      // bytes, as counted for max_bytes and flow control
	rates                  rateTicket
	to                     []byte
	subj, reply, hdr, data []byte // slices of buf
	buf                    []byte
}

// lateDelivery is how long after its recorded time a message of a consumer with options may be
// sent. If it is sent later, the new time is recorded.
const lateDelivery = 100 * time.Millisecond

const (
	maxFreeGated     = 256
	maxFreeGatedSize = 2 << 10 // the largest buffer that is kept for reuse, in bytes
)

func (s *scratch) newGated() *gatedMsg {
	n := len(s.free)
	if n == 0 {
		return new(gatedMsg)
	}
	g := s.free[n-1]
	s.free = s.free[:n-1]
	return g
}

func (s *scratch) reuse(g *gatedMsg) {
	if len(s.free) < maxFreeGated && cap(g.buf) <= maxFreeGatedSize {
		*g = gatedMsg{buf: g.buf[:0]}
		s.free = append(s.free, g)
	}
}

// gate keeps a message back until all operations recorded so far are committed. It copies the
// message's subject and reply subject from the turn's scratch memory.
func (r *Runner) gate(g *gatedMsg, hdr, data []byte) {
	s := r.scratch
	g.buf = slices.Grow(g.buf, len(s.subj)+len(s.reply)+len(hdr)+len(data))
	keep := func(b []byte) []byte {
		at := len(g.buf)
		g.buf = append(g.buf, b...)
		return g.buf[at:len(g.buf):len(g.buf)]
	}
	g.subj, g.reply, g.hdr, g.data = keep(s.subj), keep(s.reply), keep(hdr), keep(data)
	r.numGated++
	r.gatedBytes += g.size
	r.deltas.whenCommitted(commitAction{gated: g})
}

// release sends a message from the gate, now that its delivery is committed.
func (r *Runner) release(g *gatedMsg) {
	r.numGated--
	r.gatedBytes -= g.size
	sent := r.passGate(g)
	r.payRates(g.rates, sent)
	if sent {
		r.send(g.to, g.subj, g.reply, g.hdr, g.data)
		r.scratch.reuse(g)
	} else {
		r.pulls.giveBack(g)
		if r.withdrawsAll && g.pull != nil {
			r.pulls.queue.owe(g.pull)
		}
	}
	if r.withdrawsAll && r.numGated == 0 {
		r.withdrawsAll = false
		if r.acksAll() {
			r.redeliver.sort()
		}
	}
}

// passGate starts the ack wait of a gated message that is about to be sent. It returns false if the
// message must not be sent any more. That is so if a client has meanwhile acknowledged or
// terminated an earlier delivery of it, if a publish holds it, if it has left the stream, or if
// its delivery is withdrawn.
func (r *Runner) passGate(g *gatedMsg) bool {
	seq := g.seq
	p, ok := r.pending.get(seq)
	if !ok || p.state != atGate || p.delivery != g.delivery {
		return false
	}
	keepsCopies := r.sendsLetters() && r.state.Options.DeadLetterExpired
	if p.deliveries == 1 && (keepsCopies || r.order != nil) && !r.has(r.env.SlowStore, seq) {
		// The message has left the stream. If it left before the delivery was committed, no copy
		// was kept for a dead letter, and a client must not get it. With an order, the replicated
		// state does not report that it has left.
		r.dropMissing(seq, p)
		return false
	}
	if r.order != nil && p.delivery != p.consumer && !r.isPendingInGroup(seq) {
		return false // it was deleted while it rested, and its key is about to be free
	}
	if r.mustWithdraw(g) {
		r.withdraw(seq, p)
		return false
	}
	if p.sending == maybeSent {
		r.beginDoubt(seq)
	}
	now := r.wall.UnixNano()
	next := r.inFlightUntil(p, r.deadline(now, uint64(p.deliveries)))
	next.sent, next.sending = now, wasSent
	r.change(seq, p, next)
	if r.state.Options != nil && now-p.sent > int64(lateDelivery) {
		r.deltas.recordTouch(seq, now) // so that a runner that takes over does not redeliver the message early
	}
	return true
}

func (r *Runner) isPendingInGroup(seq uint64) (is bool) {
	r.env.View(r.id.ID, func(c *consumer.Consumer) { _, is = c.PendingOf(seq) })
	return is
}

// has reports whether a message is in the stream. If the store cannot be read, it reports true.
func (r *Runner) has(s Store, seq uint64) bool {
	ok, err := s.Has(seq)
	r.mustAwait(err)
	return ok || err != nil
}

// publishInOrder publishes a status after the gated messages.
func (r *Runner) publishInOrder(to string, hdr []byte) {
	switch {
	case r.numGated == 0:
		r.env.Publish(to, "", hdr, nil)
	case len(r.deltas.onCommit) < maxAwaited:
		r.deltas.afterCommit(func(r *Runner) { r.env.Publish(to, "", hdr, nil) })
	}
}
