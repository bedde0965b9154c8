package mqtt

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/router"
)

// outgoing holds the messages with QoS 1 and 2 that are on their way to one client.
//
// The packet identifier of a message is derived from its stream sequence. So the identifier is the
// same on every connection and every server, as a resent message requires, without being stored
// anywhere. If two messages have the same identifier, the later message waits until the exchange of
// the earlier one is over.
type outgoing struct {
	client   *client
	mu       sync.Mutex
	limit    int                  // the largest allowed size of open
	base     uint64               // record.Base; fixed before anything is delivered
	open     map[uint16]*delivery // sent and not fully acknowledged; see add
	openQoS2 int                  // how many of open have QoS 2
	waiting  []*delivery          // messages that have not been sent yet
	bytes    int                  // the size of the messages in waiting
	// refused holds the ack subjects of messages for which there was no room. Their redelivery is
	// requested when there is room again. Until then, their consumers may deliver them many times.
	refused map[refusal]string
	held    bool   // see holdRetained
	lastID  uint16 // the last identifier that freeID chose
	// unread are retained messages that resumeRetained could not read.
	unread []unfinished
	ended  bool
	// settling holds, by sequence, the QoS 2 messages that the client has received, until their
	// consumers have committed the acks. Until then the consumers may redeliver them.
	settling map[uint64]*delivery
	// completed holds, by identifier, the messages whose PUBCOMP has arrived, until their entry in
	// $MQTT_out has been delivered here and can be deleted.
	completed map[uint16]*delivery
	entries   int // how many entries of $MQTT_out have arrived
	// recent holds the sequences of messages that the client has acknowledged and that may arrive
	// again: through another subscription, or because their redelivery was requested before the
	// ack.
	recent     []uint64 // at most maxRecent
	recentNext int
}

// delivery is one message on its way to the client.
type delivery struct {
	seq       uint64      // the sequence in $MQTT_msgs; 0 for a retained message
	retained  *unfinished // nil unless this is a retained message
	id        uint16
	acks      []ack
	publish   packet.Publish // once the message is sent, only the QoS is kept
	sent      time.Time      // zero while the message waits
	shared    bool           // another subscription may bring the message, too
	released  bool           // PUBREC has arrived
	told      bool           // PUBREL has been sent
	unsettled int            // how many of acks are not yet committed after PUBREC
	entry     string         // the ack subject of the entry in $MQTT_out
}

// refusal identifies a refused message by its consumer and sequence.
type refusal struct {
	consumer string
	seq      uint64
}

// length returns about how many bytes of memory a message takes while it waits.
func (d *delivery) length() int { return deliverySize + d.publish.Size(packet.Version5) }

// deliverySize is the memory that a delivery takes without topic, properties and payload.
const deliverySize = 300

// ack is the subject on which a consumer takes the ack of a message.
type ack struct {
	consumer, subject string
	group             bool // the consumer belongs to a shared subscription
}

// maxWaiting is how many bytes of messages may wait until the client acknowledges earlier ones.
const maxWaiting = 1 << 20

const maxRecent = 64

func (o *outgoing) remember(seq uint64) {
	switch {
	case seq == 0:
		return
	case len(o.recent) < maxRecent:
		o.recent = append(o.recent, seq)
		return
	}
	o.recent[o.recentNext%maxRecent] = seq
	o.recentNext++
}

// idOf returns the packet identifier for a stream sequence. The first message that the session can
// get has identifier 1.
func (o *outgoing) idOf(seq uint64) uint16 {
	if seq >= o.base {
		seq -= o.base
	}
	return uint16(seq%(1<<16-1)) + 1
}

// next returns the deliveries that may be sent now, and the ack subjects of refused messages that
// can be requested again. The caller holds mu, and sends the deliveries.
func (o *outgoing) next() (ready []*delivery, again []string) {
	for !o.held && len(o.waiting) > 0 && o.hasRoom() && o.hasID(o.waiting[0]) {
		d := o.waiting[0]
		o.waiting = o.waiting[1:]
		o.bytes -= d.length()
		o.add(d)
		ready = append(ready, d)
	}
	if o.bytes <= maxWaiting/2 && len(o.refused) > 0 {
		again = o.takeRefused()
	}
	return ready, again
}

// mostQoS2 is how many QoS 2 messages may be in flight to a bridge. In version 3.1.1 a bridge
// cannot announce its limit. Mosquitto takes 20, and beyond that acknowledges and drops messages
// with QoS 1 and 2. The other 10 may still be open from the previous connection.
const mostQoS2 = 10

func (o *outgoing) hasRoom() bool {
	return len(o.open) < o.limit && (o.openQoS2 < mostQoS2 || !o.client.bridge)
}

func (o *outgoing) add(d *delivery) {
	if former := o.open[d.id]; former != nil {
		o.remove(former)
	}
	o.open[d.id] = d
	if d.publish.QoS == 2 {
		o.openQoS2++
	}
}

func (o *outgoing) remove(d *delivery) {
	delete(o.open, d.id)
	if d.publish.QoS == 2 {
		o.openQoS2--
	}
}

// hasID reports whether the identifier of a message is free, so that the message can be sent. A
// retained message that was never sent does not wait: it gets another identifier.
func (o *outgoing) hasID(d *delivery) bool {
	if d.id == 0 || o.open[d.id] != nil && d.retained != nil && d.retained.ID == 0 {
		d.id = o.freeID()
	}
	return o.open[d.id] == nil
}

// takeRefused empties refused, and returns the ack subjects in the order of the messages.
func (o *outgoing) takeRefused() (subjects []string) {
	for _, r := range slices.SortedFunc(maps.Keys(o.refused), func(a, b refusal) int { return cmp.Compare(a.seq, b.seq) }) {
		subjects = append(subjects, o.refused[r])
	}
	o.refused = nil
	return subjects
}

// push sends a message now or when it is its turn. The payload is borrowed.
func (o *outgoing) push(b *router.Batch, d *delivery) {
	c := o.client
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended {
		o.repeat(d.acks)
		return
	}
	if slices.Contains(o.recent, d.seq) || o.settling[d.seq] != nil {
		o.confirm(d.acks)
		return
	}
	if known := o.find(d); known != nil {
		o.pushAgainLocked(b, known, d)
		return
	}
	// A retained message is never refused, because no consumer would redeliver it; see postpone.
	if o.bytes > maxWaiting && d.retained == nil {
		for _, a := range d.acks {
			base.Put(&o.refused, refusal{a.consumer, d.seq}, a.subject)
		}
		return
	}
	if d.publish.QoS == 0 { // the subscription has changed to QoS 0
		o.remember(d.seq)
		c.Deliver(b, d.publish.Size(c.speaks()), len(d.publish.Payload), func(dst []byte) []byte { return c.appendPublish(dst, &d.publish) })
		o.confirm(d.acks)
		return
	}
	o.waiting = append(o.waiting, d)
	o.bytes += d.length()
	o.flowLocked(b)
	if d.sent.IsZero() && d.retained == nil {
		d.publish.Payload = bytes.Clone(d.publish.Payload)
	}
}

// sendLocked sends the PUBLISH of a message.
func (o *outgoing) sendLocked(b *router.Batch, d *delivery) {
	c := o.client
	d.sent, d.publish.ID = c.service.cfg.Clock.Now(), d.id
	c.Deliver(b, d.publish.Size(c.speaks()), len(d.publish.Payload), func(dst []byte) []byte { return c.appendPublish(dst, &d.publish) })
	d.publish = packet.Publish{QoS: d.publish.QoS}
}

// find returns the delivery of the same message if one is already under way, because another
// subscription matches the message or its consumer has redelivered it.
func (o *outgoing) find(d *delivery) *delivery {
	if d.seq == 0 {
		return nil
	}
	if known := o.open[d.id]; known != nil && (known.seq == d.seq || known.seq == 0 && known.released && known.retained == nil) {
		return known
	}
	i := slices.IndexFunc(o.waiting, func(w *delivery) bool { return w.seq == d.seq })
	if i < 0 {
		return nil
	}
	return o.waiting[i]
}

// pushAgainLocked handles a message that is already under way. A version 3.1.1 client that has not
// answered gets the message again.
func (o *outgoing) pushAgainLocked(b *router.Batch, known, d *delivery) {
	c := o.client
	isRepeated := slices.ContainsFunc(known.acks, func(a ack) bool { return a.consumer == d.acks[0].consumer })
	if known.released {
		// Until PUBREC is stored, only the consumer can tell the next connection of the message.
		if known.told || !isRepeated {
			o.confirm(d.acks)
		}
		return
	}
	if !isRepeated {
		known.acks = append(known.acks, d.acks...)
		return
	}
	if !known.sent.IsZero() && c.speaks() < packet.Version5 && c.service.cfg.Clock.Now().Sub(known.sent) >= c.service.ackWait()/2 {
		o.remove(known)
		known.publish = d.publish
		known.publish.Dup = true
		o.add(known)
		o.sendLocked(b, known)
	}
}

// flowLocked sends the waiting messages for which there is room.
func (o *outgoing) flowLocked(b *router.Batch) {
	ready, again := o.next()
	for _, d := range ready {
		o.sendLocked(b, d)
	}
	for _, subj := range again {
		o.tell(subj, nak)
	}
}

// freeID returns an identifier that no message has.
func (o *outgoing) freeID() uint16 {
	for o.lastID++; o.lastID == 0 || o.open[o.lastID] != nil; o.lastID++ {
	}
	return o.lastID
}

// nak asks a consumer to redeliver a message.
var nak = []byte("-NAK")

func (o *outgoing) tell(subj string, word []byte) {
	c := o.client
	c.service.cfg.Router.Publish(c.Account(), acknowledging(subj), &router.Msg{Subject: []byte(subj), Payload: word})
}

func (o *outgoing) confirm(acks []ack) {
	for _, a := range acks {
		o.tell(a.subject, nil)
	}
}

func (o *outgoing) repeat(acks []ack) {
	for _, a := range acks {
		o.tell(a.subject, nak)
	}
}

// abandon forgets the messages of a deleted consumer, so that they take no room. Messages that a
// version 5 client has already got count for its receive maximum until it answers.
func (o *outgoing) abandon(consumer string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	only := func(d *delivery) bool { return len(d.acks) == 1 && d.acks[0].consumer == consumer && !d.released }
	o.waiting = slices.DeleteFunc(o.waiting, func(d *delivery) bool {
		if !only(d) {
			return false
		}
		o.bytes -= d.length()
		if d.acks[0].group {
			o.repeat(d.acks) // so that other members of the group get the message
		}
		return true
	})
	if o.client.speaks() < packet.Version5 {
		for _, d := range o.open {
			if only(d) && !d.acks[0].group && !d.shared {
				o.remove(d)
			}
		}
	}
	o.flowLocked(nil)
}

// expects reports whether an acknowledgement is the next step for a message. PUBREC may come again.
func (d *delivery) expects(kind packet.Type) bool {
	switch kind {
	case packet.PUBACK:
		return d.publish.QoS == 1
	case packet.PUBREC:
		return d.publish.QoS == 2
	}
	return d.released
}

// acknowledged handles PUBACK, PUBREC and PUBCOMP.
func (o *outgoing) acknowledged(first byte, body []byte) error {
	c := o.client
	p, err := packet.ReadAck(c.speaks(), first, body)
	if err != nil {
		return err
	}
	kind := packet.Type(first >> 4)
	if kind == packet.PUBREC && !p.Code.Failed() {
		return o.received(p.ID)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	d, err := o.answered(kind, p.ID)
	if d == nil {
		return err
	}
	o.remove(d)
	o.remember(d.seq)
	if d.retained != nil && c.storesRetained() {
		c.answeredRetained++
	}
	switch {
	case !d.released:
		o.confirm(d.acks)
	case d.entry != "" || c.kept && d.seq != 0:
		base.Put(&o.completed, p.ID, d)
		o.forgetLocked(d)
	}
	o.flowLocked(nil)
	return nil
}

// answered returns the delivery that an acknowledgement refers to, or nil. The caller holds mu.
func (o *outgoing) answered(kind packet.Type, id uint16) (*delivery, error) {
	d := o.open[id]
	if d != nil && !d.expects(kind) {
		return nil, &packet.Error{Code: packet.CodeProtocolError, Text: fmt.Sprintf("%s is no answer to a message with QoS %d", kind, d.publish.QoS)}
	}
	return d, nil
}

// end returns the unacknowledged messages to their consumers, so that the client's next connection
// gets them first. If the session is not kept, other members of a shared subscription get them,
// except for QoS 2 messages that the client may already have (4.8.2).
func (o *outgoing) end() {
	c := o.client
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended = true
	back := slices.Clone(o.waiting)
	for _, d := range o.open {
		if !d.released {
			back = append(back, d)
		}
	}
	slices.SortFunc(back, func(a, b *delivery) int { return int(int64(a.seq - b.seq)) })
	for _, d := range back {
		others := d.acks
		if !c.kept {
			others = slices.DeleteFunc(slices.Clone(d.acks), func(a ack) bool { return !a.group })
		}
		if !c.kept && d.publish.QoS == 2 && !d.sent.IsZero() {
			o.confirm(others)
		} else {
			o.repeat(others)
		}
	}
	for _, subj := range o.takeRefused() {
		o.tell(subj, nak)
	}
}
