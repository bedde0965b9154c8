package runner

import "time"

// Handover is what a drained runner tells its successor, so that a planned move changes nothing for
// a cancel. The replicated state does not show that it has all deliveries, nor every nak. Only the
// runner that has ended can tell, because it delivers again if its successor is late. Without a
// Handover the successor assumes a crash. Servers send it to each other.
type Handover struct {
	Consumer uint64 `json:"consumer"`
	Epoch    uint64 `json:"epoch"` // of the runner that has ended
	// Doubt is for how much longer workers may have messages from an earlier runner that was lost.
	Doubt time.Duration `json:"doubt,omitempty"`
	// Naks has the sequence and the number of deliveries of messages that were handed back.
	Naks [][2]uint64 `json:"naks,omitempty"`
	// SameSubscribers means that the present subscribers of a push consumer with the ack policy all
	// have got all pending messages.
	SameSubscribers bool `json:"same_subscribers,omitempty"`
}

// maxNaks bounds Handover.Naks.
const maxNaks = 16 << 10

// succession is a runner's part in the handovers from its predecessor and to its successor.
type succession struct {
	taken      bool          // the predecessor's Handover has arrived
	doubtUntil time.Duration // the elapsed time at which its Doubt ends

	// drained means that the deliveries up to the consumer sequence drainedAt are committed.
	drained   bool
	drainedAt uint64
}

// CloseForSuccessor is Close for a runner whose consumer has moved to another node. It calls tell
// unless a delivery may be missing in the replicated state. tell must not block.
func (r *Runner) CloseForSuccessor(tell func(Handover)) {
	r.last(func(r *Runner) {
		if h, ok := r.handover(); ok {
			tell(h)
		}
		r.close(CloseLeadership)
	})
}

func (r *Runner) handover() (h Handover, ok bool) {
	if !r.succession.drained || r.succession.drainedAt != r.state.Delivered.Consumer {
		return h, false
	}
	h = Handover{Consumer: r.id.ID, Epoch: r.id.Epoch, Doubt: r.doubtLeft(), SameSubscribers: r.hasSameSubscribers()}
	for seq, p := range r.pending.all() {
		if len(h.Naks) == min(maxNaks, r.pending.numRetries()) {
			break
		}
		if p.state.awaitsRetry() && p.ending == handedBack && p.sending == wasSent {
			h.Naks = append(h.Naks, [2]uint64{seq, uint64(p.deliveries)})
		}
	}
	return h, true
}

// TakeHandover applies the Handover of the runner's direct predecessor, and ignores any other.
func (r *Runner) TakeHandover(h Handover) { r.post(func(r *Runner) { r.takeHandover(h) }) }

func (r *Runner) takeHandover(h Handover) {
	if h.Epoch+1 != r.id.Epoch || !r.state.Continues {
		return
	}
	r.succession.taken, r.succession.doubtUntil = true, r.elapsed+h.Doubt
	if h.SameSubscribers {
		r.joinEarlierSubscribers()
	}
	for _, nak := range h.Naks {
		p, _ := r.pending.get(nak[0])
		next := p
		switch {
		case uint64(p.deliveries) != nak[1] || p.sending != wasSent: // it was delivered again
			continue
		case p.state == inFlight && p.ending == 0 && p.deadline != 0 && !r.state.Options.HasJobs():
			next = p.in(resting, p.deadline) // recordRest has stored the nak as a delivery at another time
		case !p.state.awaitsRetry():
			continue
		}
		next.ending = handedBack
		r.change(nak[0], p, next)
	}
}

// InheritTime bounds how long a new runner expects answers to deliveries that it does not know of.
const InheritTime = 30 * time.Second

// doubtLeft returns for how much longer a worker may have a message from an earlier runner, which
// was lost before it had committed the delivery.
func (r *Runner) doubtLeft() time.Duration {
	switch {
	case r.gated || r.state.Inherits == 0:
		return 0
	case r.succession.taken:
		return max(r.succession.doubtUntil-r.elapsed, 0)
	}
	return max(min(r.ackWait(1), InheritTime)-r.age(), 0)
}

// awaitsHandover reports whether a Handover may still be on its way.
func (r *Runner) awaitsHandover() bool {
	return r.state.Continues && !r.succession.taken && r.age() < DrainTime
}

func (r *Runner) age() time.Duration { return r.now.Sub(r.Status().Began).Abs() }
