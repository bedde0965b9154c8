package runner

import (
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// pinState identifies the pinned client of a consumer with the policy pinned_client. Only this
// client gets messages. The pin is replicated, so that it survives a change of runner. The time at
// which the client was last seen is not replicated.
type pinState struct {
	id    string // empty: no client is pinned
	since time.Time
	seen  time.Time // last sign of life of the pinned client
	inbox string    // of the client's latest pull; empty if another runner got that pull
	// ticket is the ticket of the delta that has the pin. Nothing is delivered before that delta is
	// committed, so that the client stays pinned under the next runner.
	ticket uint64
	untold bool // the client has not yet received a message that names its pin
}

// defaultPinTTL is how long a pinned client may be silent if the configuration does not say.
const defaultPinTTL = 2 * time.Minute

// pin chooses the pinned client of a consumer, and unpins it.
type pin struct {
	r *Runner
	pinState
}

// isOn reports whether the consumer pins clients.
func (p *pin) isOn() bool { return p.r.cfg.PriorityPolicy == api.PriorityPinned }

// differs reports whether a request names a pin other than the current one. A request that names
// the current pin counts as a sign of life of the pinned client.
func (p *pin) differs(n *api.ConsumerNextRequest, inbox string) bool {
	if n.ID == "" || p.id == "" {
		return false
	}
	if n.ID != p.id {
		return true
	}
	p.seen, p.inbox = p.r.now, inbox
	return false
}

// isLostBy reports whether a waiting request names a pin that is not in force any more.
func (p *pin) isLostBy(w *request) bool { return p.isOn() && w.id != "" && w.id != p.id }

// belongsTo reports whether w is a request of the pinned client, and the pin is committed. If no
// client is pinned and there is a message to deliver, w gets the pin.
func (p *pin) belongsTo(w *request, now time.Time) bool {
	if p.id == "" {
		if p.r.numDue() == 0 && (p.r.pendingCount() == 0 || p.r.ackRoom() == 0) {
			return false
		}
		p.set(pinState{id: p.r.env.NewPin(), since: now, seen: now, inbox: w.reply, untold: true})
		w.id = p.id
	}
	w.pinned = w.id == p.id
	return w.pinned && !p.isUncommitted()
}

// isUncommitted reports whether the pin is not committed yet.
func (p *pin) isUncommitted() bool { return p.ticket > p.r.deltas.committed }

// told sends the advisory when the client gets the first message that names its pin.
func (p *pin) told() {
	if p.untold {
		p.untold = false
		p.r.env.Advise(p.r.id, Event{Kind: EventPinned, Group: p.r.group(), PinID: p.id})
	}
}

// end unpins the client. Its waiting requests that name the pin are ended when their turn comes.
// Requests that it made before it knew of its pin do not name the pin. They move to the end of the
// queue, so that another waiting client is pinned next.
func (p *pin) end(reason string) {
	if p.id != "" {
		p.r.pulls.queue.putLast(p.inbox)
		p.set(pinState{})
	}
	p.r.env.Advise(p.r.id, Event{Kind: EventUnpinned, Group: p.r.group(), Reason: reason})
}

// set changes the pinned client, in the replicated state, too.
func (p *pin) set(to pinState) {
	p.pinState = to
	deltas := &p.r.deltas
	deltas.lazyAt = p.r.now // send the delta in this turn
	since := int64(0)
	if p.id != "" {
		since = p.since.UnixNano()
	}
	deltas.record(func(o *consumer.Ops) { o.Pin(since, p.r.group(), p.id) })
	p.ticket = deltas.sent
	if !deltas.rec.empty() {
		p.ticket++
	}
}

// inherit adopts the pin of the previous runner on this node, which may not have been committed.
func (p *pin) inherit(before pinState) {
	switch {
	case !p.isOn():
	case before.id == p.id:
		p.seen, p.inbox = before.seen, before.inbox
	default:
		p.set(before)
	}
}

// expiresAt returns when the pin expires if its client stays silent. It is zero if no client is
// pinned.
func (p *pin) expiresAt() time.Time {
	if p.id == "" {
		return time.Time{}
	}
	ttl := p.r.cfg.PinnedTTL
	if ttl <= 0 {
		ttl = defaultPinTTL
	}
	return p.seen.Add(ttl)
}

// expire unpins a client that has been silent for too long. A runner that is not in charge extends
// the pin instead, because the client may be talking to another runner.
func (p *pin) expire(now time.Time) {
	switch at := p.expiresAt(); {
	case at.IsZero() || now.Before(at):
	case p.r.inCharge:
		p.end("timeout")
	default:
		p.seen = now
	}
}
