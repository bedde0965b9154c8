package mqtt

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/clients/mqtt/topic"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// headerQoS marks messages that MQTT clients have published. Its value is the QoS. In a message
// that waits for PUBREL, the flags of PUBLISH follow as a hex digit, and the message also has
// headerSubject.
const (
	headerQoS     = "Nmqtt-Pub"
	headerSubject = "Nmqtt-Subject"
)

// qosHeaders are the header blocks for each QoS. They are as short as nats-server's, since they
// count for max_payload.
var qosHeaders = [...][]byte{
	[]byte("NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n"), []byte("NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n"), []byte("NATS/1.0\r\nNmqtt-Pub:2\r\n\r\n"),
}

// headerRepeated marks a message that NATS clients may have got before, as its publisher's server
// died while it released the message.
const headerRepeated = "Nmqtt-Dup"

// publishedQoS returns the QoS with which an MQTT client published a message, or 0 for a message
// from any other client.
func publishedQoS(header []byte) byte {
	if len(header) == 0 {
		return 0
	}
	if v, ok := wire.GetHeader(header, headerQoS); ok && len(v) > 0 && (v[0] == '1' || v[0] == '2') {
		return v[0] - '0'
	}
	return 0
}

// isInternal reports whether a subject is one of those that MQTT servers use among themselves.
func isInternal(subj string) bool { return strings.HasPrefix(subj, "$MQTT.") }

const errInternal conn.Refusal = "topics below $MQTT/ are the server's own"

// publish handles PUBLISH.
func (c *client) publish(first byte, body []byte) error {
	p, err := packet.ReadPublish(c.speaks(), first, body)
	if err != nil {
		return err
	}
	if p.QoS == 2 && c.service.block.Load().RejectQoS2Publish {
		c.Logger().Errorf("QoS 2 publishes are rejected")
		return c.refuse(packet.CodeQoSNotSupported, conn.ReasonProtocolViolation)
	}
	if err := c.resolveAlias(&p); err != nil {
		return err
	}
	if err := checkFromClient(&p); err != nil {
		return err
	}
	c.subject, err = topic.AppendSubject(c.subject[:0], p.Topic)
	if err != nil {
		return &packet.Error{Code: packet.CodeMalformedPacket, Text: fmt.Sprintf("invalid topic %q", p.Topic)}
	}
	m := message{topic: string(p.Topic), subject: c.subject, header: c.headerOf(&p), payload: p.Payload, reply: replySubject(&p), qos: p.QoS, retain: p.Retain}
	if p.QoS > 0 && !c.answers.admit(c.speaks()) {
		return &packet.Error{Code: packet.CodeReceiveMaximumExceeded, Text: "more messages under way than the receive maximum"}
	}
	if len(m.header)+len(m.payload) > c.MaxPayload() {
		if plain := qosHeaders[p.QoS]; len(plain)+len(m.payload) > c.MaxPayload() {
			c.Logger().Errorf("%s", conn.ReasonMaxPayload)
			return c.refuse(packet.CodePacketTooLarge, conn.ReasonMaxPayload)
		} else if len(p.Properties) > 0 || c.noLocal {
			return c.refuseHeader(&p)
		} else {
			m.header = plain // so current subscribers do not see the retain flag
		}
	}
	switch p.QoS {
	case 0:
		c.distribute(&m, func(error) {})
	case 1:
		c.distribute(&m, c.answers.later(packet.PUBACK, p.ID))
	case 2:
		c.receive(&m, p.ID, p.Dup, c.answers.later(packet.PUBREC, p.ID))
	}
	return nil
}

// errHeader refuses a message that fits into max_payload only without its headers.
var errHeader = errors.New("payload and headers are longer than max_payload")

// refuseHeader refuses a message whose headers make it too long, and keeps the connection open. The
// client could not know the size of the headers, and would resend the message after reconnecting.
func (c *client) refuseHeader(p *packet.Publish) error {
	switch p.QoS {
	case 0:
		c.Logger().Errorf("Message is dropped: %v", errHeader)
	case 1:
		c.answers.later(packet.PUBACK, p.ID)(errHeader)
	case 2:
		c.answers.later(packet.PUBREC, p.ID)(errHeader)
	}
	return nil
}

// checkFromClient checks the properties that mean something else in a PUBLISH from a server.
func checkFromClient(p *packet.Publish) error {
	if _, ok := p.Properties.Number(packet.SubscriptionIdentifier); ok {
		return &packet.Error{Code: packet.CodeProtocolError, Text: "PUBLISH of a client with a subscription identifier"}
	}
	if name, ok := p.Properties.Text(packet.ResponseTopic); ok && strings.ContainsAny(name, "+#") {
		return &packet.Error{Code: packet.CodeProtocolError, Text: "response topic with wildcards"}
	}
	return nil
}

// message is a client's PUBLISH translated to NATS terms.
type message struct {
	topic                           string
	subject, reply, header, payload []byte
	qos                             byte
	retain                          bool
	// id keeps a message with QoS 2 from being stored twice.
	id string
	// again means that a server that has since died may already have released the message.
	again bool
	// replaces, unless 0, is the sequence of the only retained message that this one may replace.
	replaces uint64
	// retainedAs, unless nil, gets the sequence of the retained copy.
	retainedAs *atomic.Uint64
}

// distribute publishes a message, stores the copies that its QoS and retain flag require, and then
// calls done.
func (c *client) distribute(m *message, done func(error)) {
	if isInternal(base.View(m.subject)) {
		done(errInternal)
		return
	}
	if err := c.CheckImplied(m.routed()); err != nil { // before the message is retained
		done(err)
		return
	}
	kind := sparkplugType(m.topic)
	if isDeath(kind) {
		m.payload = stampDeath(m.payload, c.service.stamp())
	}
	if m.retain {
		done = c.store.retaining.until(done)
	}
	if m.retain && c.will != nil && m.topic == c.will.Topic {
		c.birth = new(atomic.Uint64)
		m.retainedAs = c.birth
	}
	if m.retain && !c.Account().Maps(m.subject) && c.MayPublish(m.subject) {
		// Store the retained copy first, so that a client that subscribes now gets the message from
		// the stream if it misses the live one.
		both := join(done)
		both.add()
		c.store.retain(m, string(m.subject), c.Describe().User, both.done)
		kept := *m
		kept.retain = false
		m, done = &kept, both.done
	}
	if m.id != "" {
		c.distributeOnce(m, done)
		return
	}
	routed := m.routed()
	if _, err := c.Publish(&routed); err != nil {
		done(err)
		return
	}
	if isBirth(kind) {
		c.store.publishCertificate(m)
	}
	c.store.keep(m, string(routed.Subject), c.Describe().User, nil, done)
}

// routed returns the message as the router takes it.
func (m *message) routed() router.Msg {
	return router.Msg{Subject: m.subject, Reply: m.reply, Header: m.header, Payload: m.payload}
}

// distributeOnce is distribute for a message with QoS 2. If this server dies, the client releases
// the message again on another server, which knows only the stored state. So the message is stored
// before it is routed. After a second release, NATS clients get the message again, but MQTT
// subscriptions with QoS 0 do not.
func (c *client) distributeOnce(m *message, done func(error)) {
	routed := new(m.routed())
	route, err := c.PublishLater(routed)
	if err != nil {
		done(err)
		return
	}
	c.store.keep(m, string(routed.Subject), c.Describe().User, func(again bool) {
		if again {
			routed.Header = wire.SetHeader(routed.Header, headerRepeated, "1")
		}
		route()
		if isBirth(sparkplugType(m.topic)) {
			c.store.publishCertificate(m)
		}
	}, done)
}

// keep stores the copies of a message that was published to subj, and then calls done. One copy is
// for subscriptions with QoS 1 and 2, and the other is the retained copy. user is the publisher. If
// stored is not nil, it is called when the first copy is stored; its argument again means that a
// server that has since died had already stored the copy.
func (s *store) keep(m *message, subj, user string, stored func(again bool), done func(error)) {
	steps := join(done)
	defer steps.done(nil)
	if m.qos > 0 {
		header := m.header
		if seconds, ok := expiryOf(header); ok {
			header = wire.SetHeader(header, headerTTL, ttl(seconds))
		}
		if m.id != "" {
			header = wire.SetHeader(header, headerMsgID, m.id)
		}
		steps.add()
		s.publish(subjectMessages+subj, header, m.payload, func(ack api.PubAck, err error) {
			if err == nil && stored != nil {
				stored(m.again && ack.Duplicate)
			}
			steps.done(err)
		})
	}
	if m.retain {
		steps.add()
		s.retain(m, subj, user, steps.done)
	}
}

// steps calls a function, with the first error, when several concurrent steps are done.
type steps struct {
	mu   sync.Mutex
	left int
	err  error
	then func(error)
}

func join(then func(error)) *steps { return &steps{left: 1, then: then} }

func (s *steps) add() {
	s.mu.Lock()
	s.left++
	s.mu.Unlock()
}

func (s *steps) done(err error) {
	s.mu.Lock()
	s.left--
	if s.err == nil {
		s.err = err
	}
	last, first := s.left == 0, s.err
	s.mu.Unlock()
	if last {
		s.then(first)
	}
}
