package runner

import (
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// rateBurst is how far a rate limited consumer may run ahead of its rate, so that
// it needs no wake-up for every message.
const rateBurst = 10 * time.Millisecond

// rateLimit delays deliveries, for rate_limit_bps and for replay at the original speed.
type rateLimit struct {
	until   time.Time // no message is delivered before this time
	free    time.Time // when the bytes sent so far would be through at the limited rate
	lastMsg int64     // time of the message delivered last, unix ns
	lastAt  time.Time // when it was delivered
}

func (p *rateLimit) delays(now time.Time) bool { return p != nil && now.Before(p.until) }

// delaysMsg reports whether m must wait for its time in a replay at the original speed, and sets
// until if so.
func (p *rateLimit) delaysMsg(r *Runner, m *msg.Message, now time.Time) bool {
	if p == nil || r.cfg.ReplayPolicy != api.ReplayOriginal || p.lastMsg == 0 {
		return false
	}
	due := p.lastAt.Add(time.Duration(m.Time - p.lastMsg))
	if !now.Before(due) {
		return false
	}
	p.until = due
	return true
}

func (p *rateLimit) sent(r *Runner, m *msg.Message, size int, now time.Time, again bool) {
	if p == nil {
		return
	}
	if r.cfg.ReplayPolicy == api.ReplayOriginal && !again {
		p.lastMsg, p.lastAt = m.Time, now
	}
	if rate := r.cfg.RateLimit; rate > 0 {
		if p.free.Before(now) {
			p.free = now
		}
		bits := float64(size) * 8
		p.free = p.free.Add(time.Duration(bits / float64(rate) * float64(time.Second)))
		p.until = p.free.Add(-rateBurst)
	}
}
