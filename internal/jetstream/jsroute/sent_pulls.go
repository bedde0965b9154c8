package jsroute

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/pulls"
	"weir/internal/router"
)

// sentPulls records the inboxes whose pulls this node has sent to runners on other nodes. When such
// a node is lost, the clients that still listen get the status pulls.Lost and pull again. An entry
// is removed when it expires, when its client no longer listens, or when the next pull for the same
// inbox goes to another runner.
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
	checked time.Time // when the client was last known to listen
	// before lists the other nodes that tell the client as long as they run; see witness.
	before  []base.NodeID
	ended   time.Time // when the client was last told that its pulls have ended
	largest pulls.Count
	// partial means that the record began with the rest of a pull, so that largest may be less than
	// the client's buffer.
	partial bool
	// These are of the latest pull.
	subject, reply string
	connection     uint64
	neverWaits     bool
}

const (
	// maxPulls is the maximum number of recorded pulls. Further pulls end only when they expire.
	maxPulls = 256 << 10
	// silence is for how long a pull is recorded after its expiry. A node may have been silent for
	// so long when its loss is noticed, and then has not sent the status.
	silence = answerTime
	// checkPulls is how often the client of a long pull is looked for.
	checkPulls = 5 * time.Minute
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
	before, known := p.sent[key]
	if before.endedSince(r) {
		return false
	}
	if known || len(p.sent) < maxPulls {
		base.Put(&p.sent, key, sentPull{
			to: to, checked: now, before: r.witnesses, expires: now.Add(asked.Lifetime() + silence), ended: before.ended, largest: before.largest.AtLeast(asked.Count),
			subject: r.Subject, reply: r.Reply, connection: r.connection(), neverWaits: !asked.Waits(), partial: before.partial || !known && r.isRest,
		})
	}
	return true
}

// sweep removes the records of pulls that have expired or lost their client, if that is due.
func (p *sentPulls) sweep(now time.Time, listens func(account, reply string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.swept) < sweepPulls {
		return
	}
	p.swept = now
	for key, s := range p.sent {
		switch due := now.Sub(s.checked) >= checkPulls && s.to != 0; {
		case now.After(s.expires), due && !listens(key.consumer.account, s.reply):
			delete(p.sent, key)
		case due:
			s.checked = now
			p.sent[key] = s
		}
	}
}

// listens reports whether a client still listens to a reply subject.
func (cfg *Config) listens(account, reply string) bool {
	acc := cfg.Accounts.Account(account)
	return acc != nil && cfg.Router.HasInterest(acc, reply)
}

// witness records a hub's pull that the runner's node has received over a link of its own. All
// nodes that know the runner do so, and the lowest of them tells the client of a loss.
func (d *Dispatcher) witness(r *Request, runner base.NodeID) {
	nodes := d.at.Replicas(r.Account, consumerOf(r).stream)
	if len(nodes) == 1 {
		nodes = d.at.Peers()
	} else if !slices.Contains(nodes, d.edge.node) {
		return
	}
	for _, node := range nodes {
		if node < d.edge.node && node != runner && d.at.Linked(node) {
			r.witnesses = append(r.witnesses, node)
		}
	}
	d.sent.note(&d.cfg, r, runner, d.cfg.Clock.Now())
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
		if i := slices.Index(s.before, node); i >= 0 {
			s.before = slices.Delete(s.before, i, i+1)
			p.sent[key] = s
		}
		if s.to != node {
			continue
		}
		if now.After(s.expires) || len(s.before) > 0 {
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
			cfg.Router.Publish(acc, router.Internal, &router.Msg{Subject: []byte(s.reply), Header: pulls.Lost(s.subject, s.largest, s.neverWaits)})
		}
	}
}
