package sim

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
)

const (
	streamName  = "S"
	ackPrefix   = "$JS.ACK."
	pullPrefix  = "$JS.API.CONSUMER.MSG.NEXT."
	pullSubject = pullPrefix + streamName + "."
)

// history records the requests of the clients and the answers that they received. Clients use the
// connection of any running node, and their inboxes name that node.
type history struct {
	world *world

	publisher publisher

	mu       sync.Mutex
	bySeq    map[uint64]string // the id of each message ever seen, by sequence
	clients  []*client
	pulls    map[string]*pull
	confirms map[string]*confirm
	asks     []*ask
	asked    map[string]*ask
	resets   []*reset
	number   int
}

func (h *history) init(w *world) {
	h.bySeq, h.pulls, h.confirms = map[uint64]string{}, map[string]*pull{}, map[string]*confirm{}
	h.asked = map[string]*ask{}
	h.publisher = publisher{world: w, inbox: "pub.", subjects: "s.", letter: "m", at: h.at}
	h.prepare()
}

func (h *history) next() string {
	h.number++
	return strconv.Itoa(h.number)
}

// attach connects the clients to a node's new life.
func (h *history) attach(l *life) error {
	conn, err := l.dial()
	if err != nil {
		return err
	}
	l.client = h.world.connect(conn, "", l.ending.Load)
	l.client.subscribe("_INBOX."+l.node.name+".>", func(m *message) { h.heard(l, string(m.Subject), m) })
	for _, k := range append(kinds(), workers()...) {
		if to := k.config.DeliverSubject; strings.HasPrefix(to, deliveries+l.node.name+".") {
			l.expectDeliveries(to)
		}
	}
	// Every node has a subscriber, as an advisory that is lost on its way looks like a lost
	// message.
	l.client.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>", func(m *message) { h.gaveUp(m.Payload) })
	for _, s := range h.world.sides {
		if a, ok := s.(attaching); ok {
			a.attach(l)
		}
	}
	return nil
}

// deliveries replaces "_INBOX." in the inboxes that consumers deliver to. A delivery has the
// subject of its message, so the client needs a subscription for each such inbox to know the inbox.
const deliveries = "_DELIVERIES."

func (l *life) expectDeliveries(inbox string) {
	l.client.subscribe(inbox, func(m *message) { l.node.world.history.heard(l, inbox, m) })
}

// say publishes as a client of a node. Clients of the leaf node use the hub's JetStream.
func (n *node) say(subject, reply string, header, payload []byte) {
	n.life.say(subject, reply, header, payload)
}

func (l *life) say(subject, reply string, header, payload []byte) {
	if rest, ok := strings.CutPrefix(reply, "_INBOX."); ok && strings.HasPrefix(subject, pullPrefix) {
		reply = deliveries + rest
		l.expectDeliveries(reply)
	}
	if rest, ok := strings.CutPrefix(subject, apiPrefix); ok && l.node.isLeaf() {
		subject = domainPrefix(hubDomain) + "." + rest
	}
	l.client.publish(subject, reply, header, payload)
}

// heard takes a message to an inbox: _INBOX.<node>.<kind>.<number>.
func (h *history) heard(l *life, inbox string, m *message) {
	parts := strings.SplitN(inbox, ".", 4)
	if len(parts) < 4 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch parts[2] {
	case "pub":
		h.publisher.answered(parts[3], m.Payload)
	case "pull":
		h.pulled(parts[3], m)
	case "push":
		h.pushed(l, parts[3], m)
	case "api":
		h.answered(parts[3], m.Payload)
	case "op":
		h.world.logf("%s: %s", parts[3], m.Payload)
	case "reset":
		h.resetAnswered(parts[3], m.Payload)
	case "ack":
		h.ackConfirmed(parts[3], m)
	default:
		h.world.ears[parts[2]].heard(l, parts[3], m)
	}
}

// at records that the message id has the sequence seq, and fails if another message had it. The
// caller holds mu.
func (h *history) at(seq uint64, id string) {
	if other, ok := h.bySeq[seq]; ok && other != id {
		h.world.fail("sequence %d was %s and is %s", seq, other, id)
	}
	h.bySeq[seq] = id
}

// summary returns the numbers of publishes, deliveries and confirmed acks, for the log.
func (h *history) summary() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	delivered, confirmed := 0, 0
	for _, c := range h.clients {
		confirmed += len(c.confirmed)
		for _, n := range c.seen {
			delivered += n
		}
	}
	return fmt.Sprintf("%s, %d deliveries, %d acks confirmed", h.publisher.summary(), delivered, confirmed)
}
