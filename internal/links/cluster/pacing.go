package cluster

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"weir/internal/base"
)

// # Pacing deliveries to the clients of a peer
//
// The reader of a link never waits for a client, so a consumer could fill a slow client's queue on
// the peer until that client is disconnected. A consumer that sends much to one subject therefore
// asks the peer whether the receivers of that subject keep up. The question follows the messages on
// the link, so its answer also confirms that they have arrived.
//
// The invariant: the consumer waits while the last answer was no, and while a window of bytes is
// unconfirmed. A client counts as congested at half of max_pending, so the rest of its queue has
// room for several windows.

const (
	// windowsPerClient is max_pending divided by the window.
	windowsPerClient = 16
	// forgetFlows is how often the flows are dropped that no consumer has asked about for so long.
	forgetFlows = 10 * time.Second
)

// pacing has the flows of one data link that have unconfirmed bytes or congested receivers.
type pacing struct {
	mu      sync.Mutex
	flows   map[flowKey]*flow
	sweptAt time.Duration
}

type flowKey struct{ account, subject string }

// flow is the messages that consumers send to one subject.
type flow struct {
	unconfirmed int // bytes
	asking      bool
	covered     int  // the bytes that the answer to the open question will confirm
	congested   bool // the last answer
	usedAt      time.Duration
	wake        func() // of a consumer that waits, or nil
}

// Lags implements router.Paced.
func (l *link) Lags(account string, literal []byte, sent int, wake func()) bool {
	p, now := &l.pacing, l.mesh.cfg.Clock.Elapsed()
	p.mu.Lock()
	defer p.mu.Unlock()
	if now-p.sweptAt >= forgetFlows {
		p.sweptAt = now
		maps.DeleteFunc(p.flows, func(_ flowKey, f *flow) bool { return !f.asking && now-f.usedAt >= forgetFlows })
	}
	key := flowKey{account, string(literal)}
	f := p.flows[key]
	if f == nil {
		if sent == 0 {
			return false
		}
		f = new(flow)
		base.Put(&p.flows, key, f)
	}
	f.unconfirmed, f.usedAt = f.unconfirmed+sent, now
	l.askLocked(key, f)
	lags := f.congested || int64(f.unconfirmed) > l.mesh.present.Load().MaxPendingClient/windowsPerClient
	if lags {
		f.wake = wake
	}
	return lags
}

// reset forgets all flows, because a stalled link loses their questions and answers.
func (p *pacing) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flows = nil
}

// askLocked sends a question about a flow, unless one is open.
func (l *link) askLocked(key flowKey, f *flow) {
	if !f.asking {
		f.asking, f.covered = true, f.unconfirmed
		l.sendControl(paceFrame(framePaceQuestion, key, false))
	}
}

func paceFrame(t frameType, key flowKey, congested bool) []byte {
	body := append(base.AppendBlock(base.AppendBlock(nil, key.account), key.subject), 0)
	if congested {
		body[len(body)-1] = 1
	}
	return appendFrame(nil, t, body)
}

// handlePace handles a question or an answer.
func (in *receiver) handlePace(t frameType, body []byte) error {
	d := base.Decoder{Rest: body}
	account, literal, congested := d.Block(), d.Block(), d.Uvarint() != 0
	if !d.Done() {
		return fmt.Errorf("%w: pacing", errMalformed)
	}
	key := flowKey{in.names.get(account), string(literal)}
	if t == framePaceQuestion {
		in.link.sendControl(paceFrame(framePaceAnswer, key, in.inbound.Congested(account, literal)))
	} else if wake := in.link.takeAnswer(key, congested); wake != nil {
		wake()
	}
	return nil
}

// takeAnswer returns the function that wakes a consumer, or nil. A consumer with congested
// receivers asks again by itself.
func (l *link) takeAnswer(key flowKey, congested bool) (wake func()) {
	p := &l.pacing
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.flows[key]
	if f == nil || !f.asking {
		return nil
	}
	f.asking, f.congested, f.unconfirmed = false, congested, f.unconfirmed-f.covered
	wake, f.wake = f.wake, nil
	switch {
	case congested:
		return nil
	case f.unconfirmed > 0:
		l.askLocked(key, f)
	default:
		delete(p.flows, key)
	}
	return wake
}
