package endtoend

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
)

// device is a client of the model. It holds the state that the standard requires of a client, and
// the messages that it expects. It answers packets only while it listens, and not always at once: a
// postponed answer is sent later or is lost with the connection.
type device struct {
	w  *world
	id string

	conn        *mqtttest.Client // nil if the device is not connected
	at          int              // the index of the device's server
	v5          bool
	connections int

	kept    bool // the session outlives the connection
	present bool // a session exists
	subs    map[string]granted
	epoch   int // counts the changes of subs
	nextID  uint16

	exchanges []*exchange       // the device's own unfinished publishes
	open      map[uint16]string // names of messages with QoS 2 that wait for PUBREL
	owed      []func()          // send the postponed acknowledgements
	expected  map[string]*expectation
	got       []*expectation // in the order of their first arrival
	replies   []string       // answers to the device's own packets, which listen returns
}

type granted struct {
	qos     byte
	noLocal bool
	since   int // when the subscription was created, by world.clock
}

// named returns a name that distinguishes the subscription from earlier subscriptions with the same
// filter.
func (g granted) named(filter string) string { return fmt.Sprintf("%s since %d", filter, g.since) }

// exchange is a message that the device publishes with QoS 1 or 2.
type exchange struct {
	*message
	id       uint16
	received bool // PUBREC has arrived
	released bool // PUBREL was sent
}

// expectation describes whether, how and how often a device should receive a message.
type expectation struct {
	*message
	filters    []string // the subscriptions that match the message
	rivals     int      // how many more subscriptions may deliver the message
	qos        byte     // the QoS with which the message should arrive
	epoch      int      // device.epoch when the message was sent
	connection int      // device.connections when the message was sent
	faults     int      // world.faults when the message was sent
	near       bool     // the publisher was connected to the same server
	certain    bool     // the message was confirmed while the subscriptions were unchanged
	live       bool     // the message is expected live, not only as a retained message
	retained   int      // copies expected for new subscriptions
	count      int      // copies received, not counting redeliveries
	repeatable bool     // the message arrived with QoS 1, as the subscription had changed
}

var (
	modelTopics  = []string{"a", "a/b", "a/c", "b", "b/c"}
	modelFilters = []string{"a", "a/#", "a/+", "+", "b/c", "#", "+/c", "a/b"}
)

func newDevice(w *world, id string) *device {
	d := &device{w: w, id: id}
	d.forget()
	return d
}

// forget resets the device's state after its session has ended.
func (d *device) forget() {
	d.present, d.epoch = false, d.epoch+1
	d.subs, d.open, d.expected = make(map[string]granted), make(map[uint16]string), make(map[string]*expectation)
	d.exchanges, d.got = nil, nil
}

// connect connects to a random running server, even if the device still has a connection.
func (d *device) connect(clean bool) {
	w := d.w
	p := mqtttest.Connect{ID: d.id, Clean: clean, V5: w.chance(50)}
	kept, limits := !clean, ""
	if p.V5 {
		expiry := pick(w, []uint32{0, 1000, 1<<32 - 1})
		if kept = expiry > 0; kept {
			p.Properties = append(p.Properties, packet.Property{ID: packet.SessionExpiry, Number: expiry})
		}
		if w.chance(30) {
			p.Properties = append(p.Properties, packet.Property{ID: packet.ReceiveMaximum, Number: 2})
			limits = ", 2 at a time"
		}
	}
	at := pick(w, w.running())
	w.say("%s connects to server %d: clean %v, version 5 %v, session kept %v%s", d.id, at+1, clean, p.V5, kept, limits)
	next := mqtttest.Dial(w.t, w.cluster.Servers[at].MQTTAddr()).Connect(p)
	got := next.Next()
	if !strings.HasPrefix(got, "CONNACK 0") {
		w.fail("%s was told %s", d.id, got)
	}
	if d.conn != nil {
		d.lost() // the new connection ends the old connection
	}
	if present := strings.Contains(got, "present"); present != (d.present && !clean) {
		w.fail("%s: the session is present: %v, and should be: %v", d.id, present, d.present && !clean)
	}
	if clean || !d.present {
		d.forget()
	}
	d.conn, d.at, d.v5, d.kept, d.present = next, at, p.V5, kept, true
	d.connections++
	for _, x := range d.exchanges {
		d.send(x)
	}
	d.listen() // the session's subscriptions are active once the server answers
}

// lost handles the remaining packets until the server closes the connection, and records its end.
func (d *device) lost() {
	for text := d.conn.Next(); text != "closed"; text = d.conn.Next() {
		if text == "nothing" {
			d.w.fail("the connection of %s does not end", d.id)
		}
		d.take(text)
	}
	d.conn.Close()
	d.ended()
}

func (d *device) ended() {
	d.conn, d.owed, d.replies = nil, nil, nil
	if !d.kept {
		d.forget()
	}
}

func (d *device) leave(politely bool) {
	d.w.say("%s leaves, with a goodbye: %v", d.id, politely)
	if politely {
		d.conn.Disconnect()
	} else {
		d.conn.Close()
	}
	d.ended()
}

// listen handles all packets that have arrived, and returns the answers to the device's own
// requests, such as SUBACK.
func (d *device) listen() []string {
	if d.conn == nil {
		return nil
	}
	d.conn.Ping()
	for text := d.conn.Next(); text != "PINGRESP"; text = d.conn.Next() {
		if text == "closed" || text == "nothing" {
			d.w.fail("%s: %s", d.id, text)
		}
		d.take(text)
	}
	replies := d.replies
	d.replies = nil
	return replies
}

// answer sends an acknowledgement now, or later, or never.
func (d *device) answer(kind packet.Type, id uint16) {
	conn := d.conn
	if d.w.chance(30) {
		d.owed = append(d.owed, func() { conn.Ack(kind, id) })
		return
	}
	conn.Ack(kind, id)
}

// take handles a packet.
func (d *device) take(text string) {
	kind, rest, _ := strings.Cut(text, " ")
	d.w.say("%s gets %s", d.id, text)
	var id uint16
	fmt.Sscan(rest, &id)
	i := slices.IndexFunc(d.exchanges, func(x *exchange) bool { return x.id == id })
	switch kind {
	case "PUBLISH":
		d.receive(text)
	case "PUBREL":
		delete(d.open, id)
		d.answer(packet.PUBCOMP, id)
	case "PUBACK", "PUBCOMP":
		if strings.Contains(text, "code") && i >= 0 { // otherwise it answers a repeated packet
			d.w.fail("%s: %s", d.id, text)
		}
		if i >= 0 {
			d.w.end(d.exchanges[i].message)
			d.exchanges = slices.Delete(d.exchanges, i, i+1)
		}
	case "PUBREC":
		if strings.Contains(text, "code") {
			d.w.fail("%s: %s", d.id, text)
		}
		if i >= 0 {
			d.exchanges[i].received = true
		}
	case "DISCONNECT":
	default:
		d.replies = append(d.replies, text)
	}
}

// receive acknowledges a PUBLISH and checks it against the device's expectations.
func (d *device) receive(text string) {
	var name, payload string
	var qos byte
	var id uint16
	if n, _ := fmt.Sscanf(text, "PUBLISH %s %q q%d id=%d", &name, &payload, &qos, &id); n < 3 {
		d.w.fail("%s gets %s", d.id, text)
	}
	flags := strings.Fields(text)
	dup, retain := slices.Contains(flags, "dup"), slices.Contains(flags, "retain")
	switch qos {
	case 1:
		d.answer(packet.PUBACK, id)
	case 2:
		former, known := d.open[id]
		d.open[id] = payload
		d.answer(packet.PUBREC, id)
		if known && former != payload {
			d.w.fail("%s gets %s while %s has its identifier", d.id, text, former)
		}
		if known {
			// With several matching subscriptions, another subscription may deliver the message for
			// the first time, without DUP.
			if e := d.expected[payload]; !dup && (e == nil || len(e.filters) < 2) {
				d.w.fail("%s gets %s again, without DUP", d.id, text)
			}
			return
		}
	}
	e := d.expected[payload]
	if e == nil || e.topic != name {
		d.w.fail("%s gets %s, which is not for it", d.id, text)
	}
	// A message that is repeated for a subscription that has changed to QoS 0 cannot have the DUP
	// flag.
	again := dup && (qos == 1 || e.qos < 2 || e.repeatable) || qos == 0 && e.qos > 0 && e.connection < d.connections
	e.repeatable = e.repeatable || qos == 1
	if again && e.count > 0 {
		return
	}
	if e.epoch == d.epoch && !retain && qos != e.qos {
		d.w.fail("%s gets %s, and should with QoS %d", d.id, text, e.qos)
	}
	most := e.copies + e.retained
	if e.epoch != d.epoch || e.connection != d.connections || e.faults != d.w.faults {
		most += e.copies * e.rivals // the server may send a copy for each subscription (3.3.4)
	}
	e.count++
	if e.count > most {
		d.w.fail("%s gets %s once more than it should", d.id, text)
	}
	if e.count > 1 || retain || e.retained > 0 || qos == 0 {
		return
	}
	for _, later := range d.got {
		// Messages are ordered only within each subscription.
		same := !slices.ContainsFunc(later.filters, func(f string) bool { return !slices.Contains(e.filters, f) })
		if later.topic == e.topic && same && e.ended > 0 && e.ended < later.begun {
			d.w.fail("%s gets %s after %s", d.id, text, later)
		}
	}
	d.got = append(d.got, e)
}

// expect records that the device may receive a message from now on.
func (d *device) expect(m *message) {
	e := &expectation{message: m, epoch: d.epoch, connection: d.connections, faults: d.w.faults, near: m.from.at == d.at, live: true}
	for _, filter := range slices.Sorted(maps.Keys(d.subs)) {
		if g := d.subs[filter]; matches(filter, m.topic) && (!g.noLocal || m.from != d) {
			e.filters, e.qos = append(e.filters, g.named(filter)), max(e.qos, min(g.qos, m.qos))
		}
	}
	if len(e.filters) > 0 && (d.conn != nil || d.kept) && d.expected[m.name] == nil {
		e.rivals = len(e.filters) - 1
		d.expected[m.name] = e
	}
}

// publish sends a message.
func (d *device) publish() {
	w := d.w
	w.names++
	m := &message{name: fmt.Sprintf("m%d", w.names), topic: pick(w, modelTopics), qos: byte(w.random.IntN(3)), retain: w.chance(20), from: d, v5: d.v5}
	w.say("%s publishes %s, retained %v", d.id, m, m.retain)
	if m.qos == 0 {
		w.begin(m)
		d.conn.Publish(packet.Publish{Topic: []byte(m.topic), Payload: []byte(m.name), Retain: m.retain})
		d.listen() // the server has read the message once it answers the ping
		w.end(m)
		w.late = append(w.late[max(0, len(w.late)-3):], m)
		return
	}
	x := &exchange{message: m, id: d.freeID()}
	d.exchanges = append(d.exchanges, x)
	d.send(x)
	if w.chance(20) {
		w.say("%s sends it again", d.id)
		d.send(x)
	}
	if w.chance(60) {
		d.listen()
	}
}

func (d *device) freeID() uint16 {
	for id := uint16(1); ; id++ {
		if !slices.ContainsFunc(d.exchanges, func(x *exchange) bool { return x.id == id }) {
			return id
		}
	}
}

// send sends the next packet of an exchange, which may be a repeated one.
func (d *device) send(x *exchange) {
	if x.received {
		d.sendRelease(x)
		return
	}
	again := x.copies > 0
	// A message that is repeated with 3.1.1 also reaches the device's no-local subscriptions.
	x.v5 = x.v5 && d.v5
	if x.qos == 1 {
		d.w.begin(x.message)
	}
	d.conn.Publish(packet.Publish{Topic: []byte(x.topic), Payload: []byte(x.name), QoS: x.qos, ID: x.id, Retain: x.retain, Dup: again || x.begun > 0})
	if x.qos == 2 {
		x.begun = max(x.begun, 1)
	}
}

func (d *device) sendRelease(x *exchange) {
	if !x.released {
		x.released = true
		d.w.begin(x.message)
	}
	d.conn.Ack(packet.PUBREL, x.id)
}

// release sends PUBREL for a random exchange that has received PUBREC.
func (d *device) release() {
	d.listen()
	waiting := slices.DeleteFunc(slices.Clone(d.exchanges), func(x *exchange) bool { return !x.received })
	if len(waiting) == 0 {
		return
	}
	x := pick(d.w, waiting)
	d.w.say("%s releases %s", d.id, x.name)
	d.send(x)
	if d.w.chance(20) {
		d.w.say("%s releases it again", d.id)
		d.send(x)
	}
}

func (d *device) subscribe() {
	w := d.w
	g := granted{qos: byte(w.random.IntN(3))}
	options := g.qos
	if d.v5 && w.chance(20) {
		g.noLocal = true
		options |= 4
	}
	filter := pick(w, modelFilters)
	w.say("%s subscribes to %s with QoS %d, no local %v", d.id, filter, g.qos, g.noLocal)
	d.listen()
	if old := d.subs[filter]; old.qos > 0 {
		g.since = old.since
	} else {
		g.since = w.clock
	}
	d.subs[filter] = g
	d.epoch++
	for _, e := range d.expected {
		// No local also applies to messages that are already pending.
		if g.noLocal && e.from == d && matches(filter, e.topic) {
			e.certain = false
		}
	}
	for _, m := range slices.Concat(w.sending, w.late) {
		switch e := d.expected[m.name]; {
		case !matches(filter, m.topic):
		case e == nil: // the message may or may not arrive
			d.expected[m.name] = &expectation{message: m, epoch: -1}
		default:
			e.retained += m.copies
		}
	}
	for name, all := range w.retained {
		if !matches(filter, name) {
			continue
		}
		for _, m := range all {
			if g.noLocal && m.from == d && m.v5 {
				continue
			}
			if d.expected[m.name] == nil {
				d.expected[m.name] = &expectation{message: m, epoch: d.epoch, connection: d.connections, faults: w.faults}
			}
			d.expected[m.name].retained++
		}
	}
	d.nextID = max(d.nextID+1, 1000)
	d.conn.Subscribe(d.nextID, fmt.Sprintf("%c%s", '0'+options, filter))
	got, want := d.listen(), fmt.Sprintf("SUBACK %d [%d]", d.nextID, g.qos)
	if !slices.Equal(got, []string{want}) {
		w.fail("%s: got %q, want %s", d.id, got, want)
	}
}

func (d *device) unsubscribe() {
	if len(d.subs) == 0 {
		return
	}
	w := d.w
	filter := pick(w, slices.Sorted(maps.Keys(d.subs)))
	w.say("%s unsubscribes from %s", d.id, filter)
	d.nextID = max(d.nextID+1, 1000)
	d.epoch++ // messages in flight may arrive through another subscription
	d.conn.Unsubscribe(d.nextID, filter)
	d.listen()
	delete(d.subs, filter)
	for _, e := range d.expected {
		before := len(e.filters)
		e.filters = slices.DeleteFunc(e.filters, func(f string) bool { return strings.HasPrefix(f, filter+" ") })
		// Pending messages are deleted with the subscription.
		if e.qos > 0 && len(e.filters) < before && !d.keeps(e) {
			e.certain = false
		}
	}
}

// keeps reports whether the device still has a subscription with QoS 1 or 2 for which the message
// was stored.
func (d *device) keeps(e *expectation) bool {
	for filter, g := range d.subs {
		if g.qos > 0 && slices.Contains(e.filters, g.named(filter)) {
			return true
		}
	}
	return false
}

// finish ends all exchanges of the device.
func (d *device) finish() {
	if d.conn == nil {
		d.connect(false)
	}
	for len(d.exchanges) > 0 {
		d.listen()
		for _, x := range d.exchanges {
			if x.received && !x.released {
				d.sendRelease(x)
			}
		}
	}
}

// getAll fails the test unless all messages that are certain to be delivered arrive.
func (d *device) getAll() {
	for {
		d.listen()
		for _, answer := range d.owed {
			answer()
		}
		d.owed = nil
		missing := d.missing()
		if len(missing) == 0 {
			return
		}
		if text := d.conn.Next(); text == "nothing" || text == "closed" {
			d.w.fail("%s: %s, and has not got %v", d.id, text, missing)
		} else {
			d.take(text)
		}
	}
}

func (d *device) missing() (all []*message) {
	for _, e := range d.expected {
		stable := e.near && e.connection == d.connections && e.faults == d.w.faults
		if e.certain && e.live && e.count == 0 && len(e.filters) > 0 && (e.qos > 0 || stable) {
			all = append(all, e.message)
		}
	}
	slices.SortFunc(all, func(a, b *message) int { return cmp.Compare(a.begun, b.begun) })
	return all
}
