package jsroute

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/pulls"
	"weir/internal/router"
)

// sentPulls records the inboxes whose pulls this node has sent to runners on other nodes. When such
// a node is lost, the clients that still listen get the status pulls.Lost and pull again. An entry
// is removed when it expires, or when the next pull for the same inbox goes to another runner.
//
// Like lastSent, this state is kept on the client's node, so that it needs no entry in the stream's
// log. If the client's node is lost, the client's connection is lost as well.
type sentPulls struct {
	mu    sync.Mutex
	sent  map[pullKey]sentPull
	swept time.Time // when expired pulls were last removed

	lastEnd atomic.Pointer[time.Time] // the latest sentPull.ended; it spares fit the lookup
}

// pullKey identifies the pulls of one inbox from one consumer.
type pullKey struct {
	inbox    router.ClientInbox
	consumer consumerKey
}

func keyOf(cfg *Config, r *Request) pullKey {
	key := pullKey{consumer: consumerOf(r)}
	if acc := cfg.Accounts.Account(r.Account); acc != nil {
		key.inbox = cfg.Router.InboxOf(acc, r.Reply)
	}
	return key
}

type sentPull struct {
	to      base.NodeID // the node that received the pull; 0 if none on another node waits
	expires time.Time
	ended   time.Time // when the client was last told that its pulls have ended
	largest pulls.Count
	// partial means that the record began with the rest of a pull, so that largest may be less than
	// the client's buffer.
	partial bool
	// These are of the latest pull.
	subject, reply string
	connection     uint64
}

const (
	// maxPulls is the maximum number of recorded pulls. Further pulls end only when they expire.
	maxPulls = 256 << 10
	// silence is for how long a pull is recorded after its expiry. A node may have been silent for
	// so long when its loss is noticed, and then has not sent the status.
	silence = answerTime
	// sweepPulls is how often expired pulls are removed.
	sweepPulls = 10 * time.Second
)

// note records a pull that is about to be sent to a node. It returns false if the pull must not be
// sent because it has ended in the meantime (see endedSince).
func (p *sentPulls) note(key pullKey, r *Request, to base.NodeID, now time.Time) bool {
	if max(len(r.Subject), len(r.Reply)) > pulls.MaxSubject {
		return true
	}
	asked := pulls.Read(r.Body)
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.swept) >= sweepPulls {
		p.swept = now
		maps.DeleteFunc(p.sent, func(_ pullKey, s sentPull) bool { return now.After(s.expires) })
	}
	before, known := p.sent[key]
	if before.endedSince(r) {
		return false
	}
	if known || len(p.sent) < maxPulls {
		base.Put(&p.sent, key, sentPull{
			to: to, expires: now.Add(asked.Lifetime() + silence), ended: before.ended, largest: before.largest.AtLeast(asked.Count),
			subject: r.Subject, reply: r.Reply, connection: r.connection(), partial: before.partial || !known && r.isRest,
		})
	}
	return true
}

// fit cuts a new pull that asks for too much because of pulls.Lost. That happens to clients of
// nats-server, behind a leaf node link or a gateway, whose server does not correct the status.
func (p *sentPulls) fit(cfg *Config, r *Request) {
	isRecent := func(at *time.Time) bool { return at != nil && cfg.Clock.Now().Sub(*at) < holdLimit }
	if !wantsMessages(r) || !isRecent(p.lastEnd.Load()) || r.connection() != 0 {
		return
	}
	key := keyOf(cfg, r)
	p.mu.Lock()
	s := p.sent[key]
	p.mu.Unlock()
	if isRecent(&s.ended) && s.reply == r.Reply && !s.partial {
		r.Body = pulls.FitAfterLost(r.Body, s.largest)
	}
}

// endedSince reports whether the client was told that its pulls have ended while r was waiting. The
// client has then sent a new pull in place of r.
func (p *sentPulls) endedSince(key pullKey, r *Request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sent[key].endedSince(r)
}

func (s sentPull) endedSince(r *Request) bool { return !r.Since.IsZero() && r.Since.Before(s.ended) }

// forget removes the record of a pull because a runner on this node now serves its client. If the
// client were later told that the previous node was lost, it would pull more messages than it has
// room for.
func (p *sentPulls) forget(key pullKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.sent[key]; s.ended.IsZero() {
		delete(p.sent, key)
	} else { // keep the end time, because older pulls may still be waiting
		s.to = 0
		p.sent[key] = s
	}
}

// take marks the unexpired pulls that were sent to node as ended, and returns them.
func (p *sentPulls) take(node base.NodeID, now time.Time) (lost map[pullKey]sentPull) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, s := range p.sent {
		if s.to != node {
			continue
		}
		if now.After(s.expires) {
			delete(p.sent, key)
			continue
		}
		base.Put(&lost, key, s)
		p.sent[key] = sentPull{ended: now, expires: now.Add(holdLimit), largest: s.largest, partial: s.partial, reply: s.reply}
		p.lastEnd.Store(&now)
	}
	return lost
}

// end tells the clients whose pulls were waiting on a lost node. A client that has reconnected is
// told by its new server.
func (p *sentPulls) end(cfg *Config, node base.NodeID, now time.Time) {
	for key, s := range p.take(node, now) {
		acc := cfg.Accounts.Account(key.consumer.account)
		if acc != nil && (s.connection == 0 || cfg.Connections.Describe(s.connection) != nil) && cfg.Router.HasInterest(acc, s.reply) {
			cfg.Router.Publish(acc, router.Internal, &router.Msg{Subject: []byte(s.reply), Header: pulls.Lost(s.subject, s.largest)})
		}
	}
}
