package sim

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/msg"
)

// ordered is an ordered consumer as client libraries implement it: an ephemeral consumer without
// acks, which is replaced as soon as a delivery is missing or heartbeats stop. Its client must see
// every message that stays in the stream, once and in order.
type ordered struct {
	world  *world
	stream string
	policy api.DeliverPolicy // the deliver policy of the first consumer

	// broken reports whether the stream may have lost its messages and started over.
	broken func() bool

	mu      sync.Mutex
	number  int   // the number of the current consumer
	of      *life // the life whose client subscribes to the inboxes
	inboxes []string
	asked   time.Time // when the current consumer was requested
	made    bool
	heardAt time.Time
	next    uint64 // the expected consumer sequence of the next delivery
	last    uint64 // the stream sequence of the last message received
	seen    map[uint64]string
}

// quiet is how long a consumer may be silent before it is replaced. Its heartbeat is one second.
const quiet = 3 * time.Second

func newOrdered(w *world, stream string, policy api.DeliverPolicy, broken func() bool) *ordered {
	return &ordered{world: w, stream: stream, policy: policy, broken: broken, seen: map[uint64]string{}}
}

// follow creates a new consumer through n, unless the current consumer was recently requested or
// heard from.
func (o *ordered) follow(n *node) {
	o.mu.Lock()
	if t := now(); t.Sub(o.asked) < quiet || o.made && t.Sub(o.heardAt) < quiet {
		o.mu.Unlock()
		return
	}
	o.asked, o.made, o.next = now(), false, 1
	o.listen(n)
	inbox := o.inbox()
	cfg := api.ConsumerConfig{
		Name: "ordered" + strconv.Itoa(o.number), DeliverSubject: inbox + "msg", DeliverPolicy: o.policy, FilterSubject: ">", ReplayPolicy: api.ReplayInstant,
		AckPolicy: api.AckNone, AckWait: 22 * time.Hour, MaxDeliver: 1, FlowControl: true, Heartbeat: time.Second,
		InactiveThreshold: briefThreshold, MemoryStorage: true, Replicas: 1,
	}
	if o.last > 0 {
		cfg.DeliverPolicy, cfg.OptStartSeq = api.DeliverByStartSequence, o.last+1
	}
	o.mu.Unlock()
	body, err := json.Marshal(api.ConsumerCreateRequest{Stream: o.stream, Config: cfg})
	if err != nil {
		o.world.fail("ordered consumer: %v", err)
	}
	n.say(apiPrefix+"CONSUMER.CREATE."+o.stream+"."+cfg.Name, inbox+"made", nil, body)
}

// inbox returns the prefix of the current consumer's inbox subjects. The caller holds mu.
func (o *ordered) inbox() string { return fmt.Sprintf("_ORDERED.%s.%d.", o.stream, o.number) }

// listen subscribes to the inboxes of the next consumer on n, and ends the old subscriptions. The
// caller holds mu.
func (o *ordered) listen(n *node) {
	for _, inbox := range o.inboxes {
		o.of.client.unsubscribe(inbox)
	}
	o.number++
	number, l := o.number, n.life
	o.of, o.inboxes = l, []string{o.inbox() + "made", o.inbox() + "msg"}
	for _, inbox := range o.inboxes {
		l.client.subscribe(inbox, func(m *message) { o.heard(l, number, m) })
	}
}

// heard handles a message to an inbox of the consumer with the given number.
func (o *ordered) heard(l *life, number int, m *message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if number != o.number {
		return // the message belongs to an abandoned consumer
	}
	o.heardAt = now()
	if string(m.Subject) == o.inbox()+"made" {
		var a struct {
			Error *apierr.Error `json:"error"`
		}
		if err := json.Unmarshal(m.Payload, &a); err != nil || a.Error != nil {
			o.world.logf("ordered consumer %d of %s: %s", o.number, o.stream, m.Payload)
			return
		}
		o.made = true
		return
	}
	if _, _, ok := wire.Status(m.Header); ok && !strings.HasPrefix(string(m.Reply), ackPrefix) {
		o.status(l, m)
		return
	}
	o.delivered(m)
}

// status handles a heartbeat or a flow control request. The caller holds mu.
func (o *ordered) status(l *life, m *message) {
	answerFlow(l, m)
	if last, ok := wire.GetHeader(m.Header, "Nats-Last-Consumer"); ok && string(last) != strconv.FormatUint(o.next-1, 10) {
		o.abandon("the last delivery was " + string(last))
	}
}

// abandon gives up the current consumer, so that follow creates a new one. The caller holds mu.
func (o *ordered) abandon(why string) {
	o.world.logf("ordered consumer %d of %s: delivery %d is due, %s", o.number, o.stream, o.next, why)
	o.number, o.asked, o.made = o.number+1, time.Time{}, false
}

// delivered takes a message. The caller holds mu.
func (o *ordered) delivered(m *message) {
	parts := strings.Split(string(m.Reply), ".")
	if len(parts) != 9 {
		o.world.fail("delivery to an ordered consumer with ack subject %q", m.Reply)
		return
	}
	seq, err := strconv.ParseUint(parts[5], 10, 64)
	delivery, err2 := strconv.ParseUint(parts[6], 10, 64)
	switch {
	case err != nil || err2 != nil:
		o.world.fail("delivery to an ordered consumer with ack subject %q", m.Reply)
	case delivery != o.next:
		o.abandon("this is " + parts[6])
	case seq <= o.last && o.broken():
		o.abandon("the stream has begun anew")
	case seq <= o.last:
		o.world.fail("ordered consumer %d of %s gets message %d after %d", o.number, o.stream, seq, o.last)
	default:
		o.next, o.last = delivery+1, seq
		o.seen[seq] = string(m.Payload)
	}
}

// answerFlow answers if a status message is about flow control.
func answerFlow(l *life, m *message) {
	reply := string(m.Reply)
	if stalled, ok := wire.GetHeader(m.Header, "Nats-Consumer-Stalled"); ok {
		reply = string(stalled)
	}
	if reply != "" {
		l.client.publish(reply, "", nil, nil)
	}
}

// startOver forgets all received messages, because the stream may have lost its contents.
func (o *ordered) startOver() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last, o.seen = 0, map[uint64]string{}
	o.abandon("the stream is another one")
}

// behind reports whether the client has yet to receive the message with the sequence last.
func (o *ordered) behind(last uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last < last
}

// check compares the received messages with list, the messages of a replica. The client must have
// received every message for which wanted returns true.
func (o *ordered) check(n *node, list []msg.Message, wanted func(*msg.Message) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range list {
		if got, ok := o.seen[m.Seq]; ok && got != string(m.Data) || !ok && wanted(&m) {
			o.world.fail("%s: an ordered consumer of %s saw %q at %d, which is %q", n.name, o.stream, got, m.Seq, m.Data)
		}
	}
}
