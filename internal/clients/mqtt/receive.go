package mqtt

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
)

const errForbidden conn.Refusal = "no permission to publish"

// receive accepts a message with QoS 2 and holds it until PUBREL.
//
// PUBREC says that the server has the message, and PUBREL says that the message may go to the
// subscribers. In between, the message belongs to the session. If the session outlives the
// connection, the message is stored in $MQTT_qos2in for the server that gets PUBREL. Usually that
// is this server, which need not read the message back. The session of a clean client ends with the
// connection, and its unreleased messages are discarded (4.1).
func (c *client) receive(m *message, id uint16, dup bool, done func(error)) {
	if !c.MayPublish(m.subject) {
		c.Logger().Errorf("Publish Violation - Subject %q", m.subject)
		done(errForbidden)
		return
	}
	if err := c.CheckImplied(m.routed()); err != nil {
		done(err)
		return
	}
	if r := c.incoming.find(id); r != nil {
		if c.comesAgain(r, m, dup) {
			c.answers.repeated()
			done(r.err)
			return
		}
		c.incoming.end(r, id)
	}
	c.numReceived++
	// Two servers, or two runs of one server, can give connections of one client the same time.
	m.id = fmt.Sprintf("q2-%s-%x-%d", base.ShortName(c.service.id+c.id), c.since, c.numReceived)
	r := c.incoming.hold(m, id)
	// The stream may have a copy from before the session was resumed, which must go with this one.
	if !c.kept && !c.resumed && !c.incoming.exceeds(maxHeld) {
		close(r.stored)
		done(nil)
		return
	}
	c.hasStored = true
	c.storeReceived(r, id, 3, done)
	if c.incoming.exceeds(maxStoring) {
		<-r.stored // every request to JetStream ends
	}
}

// comesAgain reports whether m is a duplicate of r. If not, the client has reused the identifier
// for another message, and the exchange of r is over.
func (c *client) comesAgain(r *received, m *message, dup bool) bool {
	<-r.stored
	if r.released && !dup {
		<-r.over
		return false
	}
	return r.err == nil && (r.released || r.digest == m.digest())
}

// storeReceived writes a message to $MQTT_qos2in. If the stream has a different message with the
// same identifier from a previous connection, the new message replaces it. The message is stored
// with a message ID, so that a late copy after a change of the stream's leader is not stored once
// the client has released the message.
func (c *client) storeReceived(r *received, id uint16, attempts int, done func(error)) {
	subj, header := c.receivedSubject(id), r.storedHeader()
	finish := func(seq uint64, err error) {
		r.err = err
		c.incoming.isStored(r, seq)
		if err != nil {
			c.incoming.end(r, id)
		}
		done(err)
	}
	again := func(err error) {
		if err != nil {
			finish(0, err)
			return
		}
		c.storeReceived(r, id, attempts-1, done)
	}
	c.store.publish(subj, wire.SetHeader(c.limited(header), headerMsgID, r.id), r.payload, func(ack api.PubAck, err error) {
		if !isStoredAlready(err) || attempts == 0 {
			finish(ack.Sequence, err)
			return
		}
		var found api.StreamMsgGetResponse
		c.store.ask("STREAM.MSG.GET."+streamReceived, api.StreamMsgGetRequest{LastFor: subj}, &found, func(err error) {
			switch m := found.Message; {
			case errors.Is(err, apierr.JSNoMessageFoundErr):
				again(nil)
			case err != nil || m == nil:
				finish(0, err)
			case c.resumed && bytes.Equal(wire.DelHeader(wire.DelHeader(m.Header, headerTTL), headerMsgID), header) && bytes.Equal(m.Data, r.payload):
				finish(m.Sequence, nil)
			default:
				c.store.deleteThen(streamReceived, m.Sequence, again)
			}
		})
	})
}

// storedHeader returns the header that a message has in $MQTT_qos2in.
func (m *message) storedHeader() []byte {
	flags := "4"
	if m.retain {
		flags = "5"
	}
	return ownHeaders(m.header, headerQoS, "2"+flags, headerSubject, string(m.subject), headerRetainedTopic, m.topic)
}

// limited adds a TTL to a header that is longer than the session's expiry, in case the session ends
// while no server runs.
func (c *client) limited(header []byte) []byte {
	const day = 24 * 60 * 60
	if c.expiry == neverExpires {
		return header
	}
	return wire.SetHeader(header, headerTTL, ttl(min(c.expiry, neverExpires-day)+day))
}

// dropReceived deletes the session's unreleased messages.
func (c *client) dropReceived() error {
	return c.store.do("STREAM.PURGE."+streamReceived, api.StreamPurgeRequest{Subject: receivedSubject(c.id) + "*"}, nil)
}

// receivedSubject returns the subject under which a message waits for PUBREL.
func (c *client) receivedSubject(id uint16) string {
	return receivedSubject(c.id) + strconv.Itoa(int(id))
}

// release handles PUBREL: the message with that identifier goes to the subscribers, once.
func (c *client) release(first byte, body []byte) error {
	p, err := packet.ReadAck(c.speaks(), first, body)
	if err != nil {
		return err
	}
	done := c.answers.later(packet.PUBCOMP, p.ID)
	r := c.incoming.find(p.ID)
	if r != nil {
		// The message is already stored, unless the client did not wait for PUBREC. Every request
		// to JetStream ends.
		<-r.stored
	}
	if r == nil || !r.held {
		if r, err = c.readReceived(p.ID); err != nil || r == nil {
			done(err)
			return nil
		}
	}
	if !c.incoming.release(r) {
		done(nil) // sent after the answer to the first PUBREL, or never if that one fails
		return nil
	}
	finish := func(err error) {
		c.incoming.end(r, p.ID)
		done(err)
	}
	m := r.message
	if r.seq > 0 { // another server may already have released the message
		m.id = "q2-" + strconv.FormatUint(r.seq, 10)
	}
	if c.noLocal { // noLocal may have been set after the message was published
		m.header = wire.SetHeader(m.header, headerClient, base.ShortName(c.id))
	}
	c.distribute(&m, func(err error) {
		if refusal := conn.Refusal(""); err != nil && !errors.As(err, &refusal) || r.seq == 0 {
			finish(err)
			return
		}
		c.store.deleteThen(streamReceived, r.seq, finish)
	})
	return nil
}

// readReceived reads from $MQTT_qos2in a message that a previous connection received, or that did
// not fit in memory. It returns nil if the message's exchange is already over.
func (c *client) readReceived(id uint16) (*received, error) {
	known := c.incoming.find(id)
	if known != nil {
		c.incoming.end(known, id)
	} else if !c.resumed {
		return nil, errUnknownID
	}
	found, err := c.store.lastKnown(streamReceived, c.receivedSubject(id))
	if err != nil {
		return nil, err
	}
	if found == nil && c.resumed {
		// A previous connection has released the message. Report success, because version 5 clients
		// take any other code to mean that the message was lost.
		return nil, nil
	}
	if found == nil {
		return nil, errUnknownID
	}
	digits, _ := wire.GetHeader(found.header, headerQoS)
	subj, _ := wire.GetHeader(found.header, headerSubject)
	name, _ := wire.GetHeader(found.header, headerRetainedTopic)
	m := message{topic: string(name), subject: subj, payload: found.payload, qos: 2, retain: len(digits) > 1 && (digits[1]-'0')&1 == 1, again: known == nil}
	m.header = qosHeaders[2]
	if m.retain {
		m.header = ownHeaders(found.header, headerQoS, "21")
	} else if more := ownHeaders(found.header, headerQoS, "2"); len(more) > len(m.header)+1 {
		m.header = more
	}
	if name, ok := wire.GetHeader(found.header, headerResponse); ok {
		p, _ := propertyFor(headerResponse, string(name))
		m.reply = replySubject(&packet.Publish{Properties: packet.Properties{p}})
	}
	r := newReceived(&m)
	r.seq = found.seq
	close(r.stored)
	c.incoming.put(r, id)
	return r, nil
}
