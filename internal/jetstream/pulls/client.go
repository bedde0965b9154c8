package pulls

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// Client counts the open pulls of one connection as the client itself does: a pull adds its batch,
// and each message and status that the client receives takes from it.
type Client struct {
	tracker *Tracker
	conn    Connection
	used    atomic.Bool // the connection has had an inbox; all others skip the lock

	mu      sync.Mutex
	inboxes map[*router.Sub]*inbox
	recent  *inbox     // of the last message, or nil; it spares deliveries the lookup in inboxes
	young   []*inbox   // whose first note is due soon; a timer runs unless this is empty
	renewal base.Timer // see noteLease; nil if no note needs it
	closed  bool
}

// inbox is a subscription that receives messages for pulls.
type inbox struct {
	habits
	sub     *router.Sub
	literal bool    // sub has no wildcard, so all pulls have the same reply subject
	pulls   []*pull // the oldest first
	largest Count   // the largest pull so far, which is the size of the client's buffer
	noting
}

// pull stands for all open pulls with one reply subject. The consumer serves them in turn, so only
// their sum is known.
type pull struct {
	subject, reply string
	open           Count
	last           Request   // the latest of them
	asked          time.Time // when the client sent that one
	until          time.Time
	// request is a copy of the pull, if it is the only one and its client needs it repeated.
	request *router.Msg

	link   router.Peer // the hub or leaf node that the pulls went to, or nil
	unsent Count       // the part of open that found this link down
}

const (
	// MaxSubject is the longest subject or reply subject of a pull that is remembered, in bytes.
	MaxSubject = 512
	// maxReplies is how many reply subjects of an inbox are counted. The oldest is forgotten first.
	maxReplies = 64
	// maxRepeated is the size of the largest pull that is repeated, in bytes.
	maxRepeated = 1 << 10
	// lateness is for how long a pull is counted after its expiry. Its status may be waiting on a
	// server whose loss is not noticed yet.
	lateness = 10 * time.Second
	// repeatPause is the time before a pull is repeated.
	repeatPause = 20 * time.Millisecond
	// requestPatience is for how long a client is taken to wait for a pull without an expiry, if
	// its requests share a subscription. That subscription stays when the client gives up, so a
	// later repetition could take a message that no one reads.
	requestPatience = 500 * time.Millisecond
)

// Init prepares the Client of a connection. Without a Tracker it does nothing.
func (c *Client) Init(t *Tracker, conn Connection) { c.tracker, c.conn = t, conn }

// Close is called when the connection has ended.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inboxes, c.recent, c.closed = nil, nil, true
	if c.renewal != nil {
		c.renewal.Stop()
	}
	if c.used.Load() {
		c.tracker.unlink(c)
	}
}

// Unsubscribed is called when a subscription ends before its connection.
func (c *Client) Unsubscribed(sub *router.Sub) {
	if !c.used.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if in := c.inboxes[sub]; in != nil {
		delete(c.inboxes, sub)
		c.recent = nil
		c.dropNoteLocked(in)
	}
}

// Publish counts a pull of the client, and routes it. It returns false if the pull has no
// responders.
func (c *Client) Publish(rt *router.Router, from router.Source, m *router.Msg) bool {
	return c.publish(rt, from, m, time.Time{})
}

// publish is Publish, also for the repetition of a pull that the client has sent at the time asked.
// That time is zero for the client's own pull.
func (c *Client) publish(rt *router.Router, from router.Source, m *router.Msg, asked time.Time) bool {
	acc, sub := c.conn.Account(), c.subscriptionFor(rt, m.Reply)
	if sub == nil || c.tracker == nil || max(len(m.Subject), len(m.Reply)) > MaxSubject {
		return rt.Publish(acc, from, m) > 0
	}
	r := Read(m.Payload)
	p := c.add(sub, m, r, rt.LeafLinkFor(acc, m.Subject), asked)
	return rt.Publish(acc, from, m) > 0 || p != nil && c.awaitLink(sub, p, r)
}

// subscriptionFor returns the client's narrowest subscription to a reply subject, or nil.
func (c *Client) subscriptionFor(rt *router.Router, reply []byte) (found *router.Sub) {
	for _, sub := range rt.Listeners(c.conn.Account(), reply) {
		if sub.Client() == c.conn && (found == nil || len(sub.Subject) > len(found.Subject) || sub.Subject == string(reply)) {
			found = sub
		}
	}
	return found
}

// add counts a pull. It returns nil if the subscription has ended.
func (c *Client) add(sub *router.Sub, m *router.Msg, r Request, link router.Peer, asked time.Time) *pull {
	now := c.tracker.cfg.Clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	in := c.inboxLocked(sub)
	if in == nil {
		return nil
	}
	in.habits = habitsOf(c.conn.Describe().Lang, sub.Subject, r)
	in.pulls = slices.DeleteFunc(in.pulls, func(p *pull) bool { return p.open.isZero() || now.Sub(p.until) > lateness })
	p := in.find(m.Reply)
	if p == nil {
		p = &pull{subject: string(m.Subject), reply: string(m.Reply)}
		in.pulls = append(in.pulls[max(len(in.pulls)+1-maxReplies, 0):], p)
	}
	p.request = nil
	isOnlyPull, isSmall := p.open.isZero(), len(m.Header)+len(m.Payload) <= maxRepeated
	if in.needsRepeat && isOnlyPull && isSmall {
		p.request = &router.Msg{Subject: []byte(p.subject), Reply: []byte(p.reply), Header: bytes.Clone(m.Header), Payload: bytes.Clone(m.Payload)}
	}
	in.largest = in.largest.AtLeast(r.Count)
	p.open, p.last = p.open.plus(r.Count), r
	p.asked = cmp.Or(asked, now)
	if in.countsBelowZero {
		p.open = p.open.atMost(in.largest) // the client has begun anew, after missed heartbeats
	}
	if until := now.Add(r.Lifetime()); until.After(p.until) {
		p.until = until
	}
	if link != nil && link != p.link {
		p.link = link
		c.tracker.link(c, p)
	}
	in.inherited.open = in.inherited.open.atMost(in.largest.minus(in.open()))
	c.notePullLocked(in)
	return p
}

// inboxLocked finds or adds the inbox of a subscription. It returns nil if that has ended.
func (c *Client) inboxLocked(sub *router.Sub) *inbox {
	c.used.Store(true)
	if c.inboxes[sub] == nil && !c.closed && !sub.Closed() {
		base.Put(&c.inboxes, sub, &inbox{sub: sub, literal: !strings.ContainsAny(sub.Subject, "*>")})
	}
	return c.inboxes[sub]
}

// find returns the open pulls with a reply subject, or nil.
func (in *inbox) find(reply []byte) *pull {
	for _, p := range in.pulls {
		if (in.literal || p.reply == string(reply)) && !p.open.isZero() {
			return p
		}
	}
	return nil
}

// open returns the rest of all pulls that came over this connection.
func (in *inbox) open() (sum Count) {
	for _, p := range in.pulls {
		sum = sum.plus(p.open)
	}
	return sum
}

// Intercept counts a message on its way to the client. It returns true if the message is a status
// that it has replaced, and that must not be sent.
func (c *Client) Intercept(sub *router.Sub, m *router.Msg) bool {
	return c.used.Load() && c.intercept(sub, m)
}

func (c *Client) intercept(sub *router.Sub, m *router.Msg) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.recent == nil || c.recent.sub != sub {
		c.recent = c.inboxes[sub]
	}
	in := c.recent
	if in == nil {
		return false
	}
	p := in.find(m.Route())
	if len(m.Reply) > 0 { // only deliveries have one
		c.takeLocked(in, p, Count{1, int64(len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Payload))})
		return false
	}
	code, text, isStatus := wire.Status(m.Header)
	return isStatus && code != 100 && c.statusLocked(in, p, code, text, m.Header)
}

// statusLocked is Intercept for a status that ends a pull. p is nil if no such pull is open.
func (c *Client) statusLocked(in *inbox, p *pull, code int, text string, status []byte) (replaced bool) {
	rest, counted := restIn(status)
	consumer, lost := wire.GetHeader(status, lostHeader)
	_, early := wire.GetHeader(status, earlyHeader)
	moved := early || text == movedText || text == shutdownText
	switch {
	case text == shutdownText && c.tracker.cfg.Standalone && p != nil && p.link == nil:
		// This server itself stops, and a new pull would be lost.
		if in.pullsAtShutdown && in.noted {
			return true // the note ends the pull after the restart
		}
	case lost, moved && !counted:
		for _, other := range in.pulls {
			if other == p || lost && lostName(other.subject) == string(consumer) {
				c.endLocked(in, other, other.open)
			}
		}
		return true
	case p != nil && (moved || (text == timeoutText && !in.endsAtAnyStatus && c.mayRepeat(in, p))):
		c.endLocked(in, p, rest)
		return true
	case p != nil && !counted: // a refusal, or the end of a pull that does not wait
		rest = p.last.Count
	}
	c.takeLocked(in, p, rest)
	// The consumer may have been lost with its server. nats-server sends 503 only on request.
	return in.endsAtAnyStatus && (moved || code == 503 && !c.conn.WantsNoResponders())
}

// takeLocked subtracts from a pull, or from the pulls of the previous connection if p is nil.
func (c *Client) takeLocked(in *inbox, p *pull, n Count) {
	if p != nil {
		p.open = p.open.minus(n)
	} else {
		in.inherited.open = in.inherited.open.minus(n)
	}
	c.noteLaterLocked(in)
}

// endLocked makes up for the rest of a pull that no consumer will serve.
func (c *Client) endLocked(in *inbox, p *pull, rest Count) {
	rest = rest.atMost(p.open)
	if rest.isZero() {
		return
	}
	c.repeatOrEnd(in, p, rest)
	c.takeLocked(in, p, rest)
	p.unsent = p.unsent.atMost(p.open)
}

// repeatOrEnd decides how a client gets over the loss of a pull, whatever the cause was: the server
// pulls the rest in the client's place, or sends the status on which the client pulls again. A
// client that could take that status for the end of the messages gets none.
func (c *Client) repeatOrEnd(in *inbox, p *pull, rest Count) {
	cfg, sub, reply, asked := &c.tracker.cfg, in.sub, p.reply, p.asked
	status, takesStatus := Ended(rest, in.seeksEnd(p.last)), !in.endsAtAnyStatus
	end := func() {
		if takesStatus {
			c.conn.SendStatus(sub, reply, status)
		}
	}
	// The rest of several pulls may be more than the consumer allows for one.
	m := c.repetition(in, p, rest.atMost(in.largest))
	if m == nil {
		end()
		return
	}
	cfg.Clock.AfterFunc(repeatPause, func() {
		switch {
		case sub.Closed():
		case !c.conn.MayPull(m):
			end()
		case !c.publish(cfg.Router, router.FromClient(c.conn, true, nil), m, asked):
			status := router.NoResponders(m)
			cfg.Router.DeliverTo(c.conn.Account(), c.conn, nil, &status)
		}
	})
}

// mayRepeat reports whether the client needs a pull repeated, and would still be waiting for it.
func (c *Client) mayRepeat(in *inbox, p *pull) bool {
	switch {
	case p.request == nil:
		return false
	case in.endsAtAnyStatus: // it waits for the rest of its batch until it unsubscribes
		return in.literal || c.tracker.cfg.Clock.Now().Sub(p.asked) < requestPatience
	case p.last.NoWait && p.open != p.last.Count:
		return false
	case p.last.Expires == 0:
		return !p.last.NoWait
	}
	return p.until.Sub(c.tracker.cfg.Clock.Now()) > 2*repeatPause
}

// repetition returns the request for the rest of a pull. It returns nil unless mayRepeat holds and
// the pull is a JSON document.
func (c *Client) repetition(in *inbox, p *pull, rest Count) *router.Msg {
	var next api.ConsumerNextRequest
	if !c.mayRepeat(in, p) || json.Unmarshal(p.request.Payload, &next) != nil {
		return nil
	}
	next.Batch, next.MaxBytes = int(rest.Messages), int(rest.Bytes)
	if next.Expires > 0 {
		next.Expires = max(p.until.Sub(c.tracker.cfg.Clock.Now())-repeatPause, 1)
		next.Heartbeat = min(next.Heartbeat, next.Expires/2) // a longer interval would be refused
	}
	m := *p.request
	m.Payload = base.JSON(&next)
	return &m
}

// after calls f with the lock held, unless the inbox has ended by then.
func (c *Client) after(d time.Duration, sub *router.Sub, f func(*inbox)) {
	c.tracker.cfg.Clock.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if in := c.inboxes[sub]; in != nil {
			f(in)
		}
	})
}
