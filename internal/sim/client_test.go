package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

// client consumes from one consumer.
type client struct {
	kind
	ask  *ask
	pins pins

	seen   map[uint64]int       // deliveries by sequence
	seenAt map[uint64]time.Time // the time of the last delivery, by sequence
	// said has the messages for which an ack or term was sent. With AckAll, saidTo is the highest
	// such sequence, and covers all earlier messages too.
	said   map[uint64]bool
	saidTo uint64
	// confirmed has the time at which the double ack of each message was confirmed. With AckAll, an
	// ack is sure to cover only its own message, because the pulls come from many readers.
	confirmed map[uint64]time.Time
	givenUp   map[uint64]string // the id of the max deliveries advisory, by sequence
	keys      map[string]held   // by key, for a consumer that delivers in order
	todo      []delivery
}

type delivery struct {
	seq   uint64
	reply string
}

// pull is a request for messages.
type pull struct {
	client   *client
	sent     time.Time
	member   int  // the index of the client in a pinned group
	hopeless bool // its conditions never hold
}

// confirm is an ack that waits for its confirmation.
type confirm struct {
	client *client
	delivery
	word  string
	again time.Time
	tries int
}

func (h *history) newClient(k kind, a *ask) *client {
	return &client{
		kind: k, ask: a, pins: pins{owner: map[string]int{}}, seen: map[uint64]int{}, seenAt: map[uint64]time.Time{}, said: map[uint64]bool{},
		confirmed: map[uint64]time.Time{}, givenUp: map[uint64]string{}, keys: map[string]held{},
	}
}

func (c *client) pulls() bool  { return c.config.DeliverSubject == "" }
func (c *client) ackAll() bool { return c.config.AckPolicy == api.AckAll }

// hasSaid reports whether an ack or term was sent that covers a message.
func (c *client) hasSaid(seq uint64) bool { return c.said[seq] || seq <= c.saidTo }

// doneAt returns when the server confirmed an ack or term of a message.
func (c *client) doneAt(seq uint64) (time.Time, bool) {
	at, ok := c.confirmed[seq]
	return at, ok
}

// pull requests messages through node n.
func (h *history) pull(n *node, c *client, batch int, expires time.Duration) {
	if !c.pulls() {
		return
	}
	h.mu.Lock()
	id := h.next()
	p := &pull{client: c, sent: now()}
	h.pulls[id] = p
	req := api.ConsumerNextRequest{Batch: batch, Expires: expires}
	h.join(c, p, &req)
	h.mu.Unlock()
	body, err := json.Marshal(&req)
	if err != nil {
		h.world.fail("pull: %v", err)
	}
	n.say(pullSubject+c.name, "_INBOX."+n.name+".pull."+id, nil, body)
}

// pulled handles a message or status that answers a pull. The caller holds mu.
func (h *history) pulled(id string, m *message) {
	p := h.pulls[id]
	switch code, _, ok := wire.Status(m.Header); {
	case !ok:
		h.pin(p, m)
		if p.hopeless {
			h.world.fail("%s: a pull is served whose conditions do not hold", p.client.name)
		}
		h.delivered(p.client, p.sent, m)
	case code == 423: // another client is pinned
		p.client.pins.own[p.member] = ""
	}
}

// pushed handles a message or status on a consumer's deliver subject. The caller holds mu.
func (h *history) pushed(l *life, name string, m *message) {
	if _, _, ok := wire.Status(m.Header); ok && len(m.Payload) == 0 && !strings.HasPrefix(string(m.Reply), ackPrefix) {
		answerFlow(l, m)
		return
	}
	for _, c := range h.clients {
		if c.name == name {
			h.delivered(c, now(), m)
		}
	}
}

// delivered checks and records a delivery that the consumer sent no earlier than since. The caller
// holds mu.
func (h *history) delivered(c *client, since time.Time, m *message) {
	parts := strings.Split(string(m.Reply), ".")
	if len(parts) != 9 {
		h.world.fail("delivery to %s with ack subject %q", c.name, m.Reply)
		return
	}
	seq, err := strconv.ParseUint(parts[5], 10, 64)
	if err != nil {
		h.world.fail("delivery to %s with ack subject %q", c.name, m.Reply)
		return
	}
	id, _ := wire.GetHeader(m.Header, "Nats-Msg-Id")
	h.at(seq, string(id))
	if !c.config.HeadersOnly && string(m.Payload) != string(id) {
		h.world.fail("%s: message %d is %q, not %q", c.name, seq, m.Payload, id)
	}
	if at, ok := c.doneAt(seq); ok && since.Sub(at) > staleRunner {
		h.world.fail("%s: message %d delivered on a pull of %v, its ack was confirmed at %v; %s as %s",
			c.name, seq, since.Sub(h.world.began), at.Sub(h.world.began), m.Reply, h.world.runnersOf(c.name))
	}
	if c.config.Metadata != nil {
		h.inOrder(c, seq, string(m.Subject))
	}
	c.seen[seq]++
	c.seenAt[seq] = now()
	if limit := c.config.MaxDeliver; limit > 0 && c.seen[seq] > limit {
		h.world.fail("%s: message %d delivered %d times, at most %d are allowed", c.name, seq, c.seen[seq], limit)
	}
	if c.config.AckPolicy != api.AckNone {
		c.todo = append(c.todo, delivery{seq, string(m.Reply)})
	}
}

// staleRunner is how long a replaced runner may keep delivering, until its node notices that it is
// cut off or was suspended.
const staleRunner = 4 * time.Second

// handle works on the messages that a client got.
func (h *history) handle(n *node, c *client, settle bool) {
	h.mu.Lock()
	todo := c.todo
	c.todo = nil
	h.mu.Unlock()
	if c.brief && settle {
		return // the consumer is left to expire
	}
	if c.ackAll() && len(todo) > 0 {
		last := slices.MaxFunc(todo, func(a, b delivery) int { return int(a.seq) - int(b.seq) })
		todo = []delivery{last}
	}
	for _, d := range todo {
		h.free(c, d.seq)
		h.reply(n, c, d, settle)
	}
}

// reply answers a delivery with a random kind of ack, or not at all. With settle it always acks.
func (h *history) reply(n *node, c *client, d delivery, settle bool) {
	switch p := h.world.rand.IntN(100); {
	case c.brief: // the consumer may have expired, and would never confirm
		n.say(d.reply, "", nil, []byte("+ACK"))
	case settle || p < 33:
		h.doubleAck(n, c, d, "+ACK")
	case p < 36 && !c.ackAll():
		h.doubleAck(n, c, d, "+TERM")
	case p < 80:
		h.noteSaid(c, d.seq)
		n.say(d.reply, "", nil, []byte("+ACK"))
	case p < 84:
		n.say(d.reply, "", nil, []byte("-NAK"))
	case p < 88:
		n.say(d.reply, "", nil, fmt.Appendf(nil, `-NAK {"delay":%d}`, h.world.between(0, 3*time.Second)))
	case p < 92:
		n.say(d.reply, "", nil, []byte("+WPI"))
	}
}

func (h *history) noteSaid(c *client, seq uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c.said[seq] = true
	if c.ackAll() {
		c.saidTo = max(c.saidTo, seq)
	}
}

func (h *history) doubleAck(n *node, c *client, d delivery, word string) {
	h.noteSaid(c, d.seq)
	h.mu.Lock()
	id := h.next()
	h.confirms[id] = &confirm{client: c, delivery: d, word: word, again: now().Add(time.Second), tries: 1}
	h.mu.Unlock()
	n.say(d.reply, "_INBOX."+n.name+".ack."+id, nil, []byte(word))
}

// retryAcks repeats the double acks that were not confirmed in time.
func (h *history) retryAcks(n *node) {
	h.mu.Lock()
	var ids []string
	for id, c := range h.confirms {
		if now().After(c.again) {
			c.again = now().Add(time.Second)
			c.tries++
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	var list []confirm
	for _, id := range ids {
		list = append(list, *h.confirms[id])
	}
	h.mu.Unlock()
	for i, id := range ids {
		n.say(list[i].reply, "_INBOX."+n.name+".ack."+id, nil, []byte(list[i].word))
	}
}

// ackConfirmed takes the answer to a double ack. The caller holds mu.
func (h *history) ackConfirmed(id string, m *message) {
	c := h.confirms[id]
	if c == nil {
		return // confirmed before
	}
	if code, text, ok := wire.Status(m.Header); ok {
		h.world.logf("ack of %d refused: %d %s", c.seq, code, text)
		return
	}
	delete(h.confirms, id)
	if _, ok := c.client.doneAt(c.seq); ok || c.client.resets {
		return // after a reset, a confirmed message is delivered again
	}
	c.client.confirmed[c.seq] = now()
}

// gaveUp takes the advisory that a message was delivered as often as it may be.
func (h *history) gaveUp(body []byte) {
	var a api.MaxDeliveries
	if err := json.Unmarshal(body, &a); err != nil {
		h.world.fail("advisory %q: %v", body, err)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.clients {
		if c.name != a.Consumer {
			continue
		}
		if limit := c.config.MaxDeliver; int(a.Deliveries) != limit {
			h.world.fail("%s: message %d given up after %d deliveries, %d are allowed", c.name, a.StreamSeq, a.Deliveries, limit)
		}
		if before := c.givenUp[a.StreamSeq]; before != "" && before != a.ID {
			h.world.fail("%s: two advisories with different ids that message %d is given up", c.name, a.StreamSeq)
		}
		c.givenUp[a.StreamSeq] = a.ID
	}
}
