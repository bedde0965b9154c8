package mqtt

import (
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// This file has the second half of QoS 2 towards a client. PUBREC says that the client has the
// message. That fact is stored in $MQTT_out before PUBREL lets the client forget the identifier,
// and stays there until the client confirms with PUBCOMP.

// The headers of an entry in $MQTT_out: the identifier of the message that waits for PUBCOMP, and
// the ack subjects of that message.
const (
	headerRelease     = "Nmqtt-PubRel"
	headerReleaseAcks = "Nmqtt-PubRel-Acks"
)

func (d *delivery) entryHeader() []byte {
	subjects := make([]string, len(d.acks))
	for i, a := range d.acks {
		subjects[i] = a.subject
	}
	return wire.HeaderBlock(headerRelease, strconv.Itoa(int(d.id)), headerReleaseAcks, strings.Join(subjects, " "), headerMsgID, newClientID())
}

// readEntry decodes an entry of $MQTT_out into the delivery that it describes.
func readEntry(header []byte) (d *delivery, ok bool) {
	v, _ := wire.GetHeader(header, headerRelease)
	id, err := strconv.ParseUint(string(v), 10, 16)
	d = &delivery{id: uint16(id), publish: packet.Publish{QoS: 2}, released: true, told: true}
	v, _ = wire.GetHeader(header, headerReleaseAcks)
	for subj := range strings.FieldsSeq(string(v)) {
		if reply, ok := runner.ReadSubject(subj); ok {
			place, _ := runner.ParseAckTokens(reply.Rest)
			d.seq, d.acks = place.Stream, append(d.acks, ack{consumer: reply.Consumer, subject: subj})
		}
	}
	return d, err == nil && id != 0
}

// listenForReleases subscribes to the session's entries in $MQTT_out. The entries of previous
// connections arrive first, and their PUBREL is sent again.
func (o *outgoing) listenForReleases() {
	c := o.client
	cfg := c.record.PubRel
	sub, err := c.service.cfg.Router.Subscribe(c.Account(), cfg.DeliverSubject, "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
		d, ok := readEntry(m.Header)
		if !ok {
			o.tell(string(m.Reply), nil)
			return
		}
		d.entry = string(m.Reply)
		c.Contain(func() { o.releaseStored(d) })
	}, router.SubOptions{})
	if err != nil {
		c.Logger().Errorf("Listen to consumer %s: %v", nameOf(cfg), err)
		return
	}
	c.releases = sub
}

// releasesPause is the time between two polls in awaitReleases.
const releasesPause = 10 * time.Millisecond

// awaitReleases waits until the entries of previous connections have arrived. After that, a message
// that the client already has is recognized if its consumer redelivers it. That happens when a
// server died between storing the entry and acknowledging the message.
func (o *outgoing) awaitReleases() {
	c := o.client
	clock := c.service.cfg.Clock
	for deadline := clock.Now().Add(c.service.apiTimeout()); clock.Now().Before(deadline); base.Sleep(clock, releasesPause, nil) {
		var info api.ConsumerInfo
		err := c.store.do("CONSUMER.INFO."+streamReleased+"."+nameOf(c.record.PubRel), struct{}{}, &info)
		o.mu.Lock()
		come := o.entries
		o.mu.Unlock()
		if err != nil || come >= info.NumAckPending+int(info.NumPending) || come >= c.record.PubRel.MaxAckPending {
			return // resume recreates a consumer that is gone
		}
	}
}

// releaseStored handles an entry of $MQTT_out, which belongs either to a known delivery or to a
// previous connection.
func (o *outgoing) releaseStored(d *delivery) {
	o.mu.Lock()
	o.entries++
	known := o.completed[d.id]
	if known == nil || d.seq != 0 && d.seq != known.seq {
		known = o.open[d.id]
	}
	switch {
	case o.ended:
		o.tell(d.entry, nak)
	case known != nil && known.released:
		known.entry = d.entry
		o.forgetLocked(known)
	default:
		o.add(d)
		o.sendReleaseLocked(d)
		o.mu.Unlock()
		o.settle(d)
		return
	}
	o.mu.Unlock()
}

func (o *outgoing) sendReleaseLocked(d *delivery) {
	c := o.client
	d.told = true
	c.Send(packet.AppendAck(nil, c.speaks(), packet.PUBREL, d.id, packet.CodeSuccess))
}

// received handles PUBREC, which says that the client has the message. That fact is stored before
// PUBREL frees the identifier.
func (o *outgoing) received(id uint16) error {
	c := o.client
	o.mu.Lock()
	d, err := o.answered(packet.PUBREC, id)
	first := d != nil && !d.released
	switch {
	case first:
		d.released = true
	case d != nil && d.told:
		o.sendReleaseLocked(d)
	case d == nil && err == nil:
		c.Send(packet.AppendAck(nil, c.speaks(), packet.PUBREL, id, packet.CodePacketIDNotFound))
	}
	o.mu.Unlock()
	if !first {
		return err
	}
	goOn := func(_ api.PubAck, err error) {
		if err != nil {
			c.fleetLog().Errorf("Store PUBREL: %v", err)
			c.refuse(packet.CodeServerUnavailable, conn.ReasonProtocolViolation)
			return
		}
		o.settle(d)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.sendReleaseLocked(d)
	}
	switch {
	case c.kept && d.seq != 0:
		c.store.publish(subjectReleased+base.ShortName(c.id), d.entryHeader(), nil, goOn)
	case d.retained != nil && c.storesRetained():
		c.unreleased = append(c.unreleased, d)
	default:
		goOn(api.PubAck{}, nil)
	}
	return nil
}

const (
	// settleTime is how long acks to consumers are repeated without an answer.
	settleTime  = time.Minute
	settlePause = 100 * time.Millisecond
)

// settle acknowledges a message that the client has received to its consumers, and repeats the acks
// until they are committed. If a consumer's leader is lost before that, the next leader may
// redeliver the message.
func (o *outgoing) settle(d *delivery) {
	o.mu.Lock()
	d.unsettled = len(d.acks)
	if d.unsettled > 0 {
		base.Put(&o.settling, d.seq, d)
	}
	o.mu.Unlock()
	deadline := o.client.service.cfg.Clock.Now().Add(settleTime)
	for _, a := range d.acks {
		o.settleAck(d, a.subject, deadline)
	}
}

func (o *outgoing) settleAck(d *delivery, subj string, deadline time.Time) {
	c := o.client
	clock := c.service.cfg.Clock
	c.store.requestAck(subj, nil, func(answer answer) bool {
		switch {
		case answer.err == nil || clock.Now().After(deadline):
			o.settled(d)
		case !o.isOver(): // otherwise the next connection finds the entry
			clock.AfterFunc(settlePause, func() { o.settleAck(d, subj, deadline) })
		}
		return true
	})
}

func (o *outgoing) isOver() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ended
}

func (o *outgoing) settled(d *delivery) {
	o.mu.Lock()
	defer o.mu.Unlock()
	d.unsettled--
	if d.unsettled == 0 {
		delete(o.settling, d.seq)
		o.forgetLocked(d)
	}
}

// forgetLocked deletes a message's entry in $MQTT_out once the client has sent PUBCOMP and all
// consumers have committed their acks.
func (o *outgoing) forgetLocked(d *delivery) {
	if o.completed[d.id] == d && d.unsettled == 0 && d.entry != "" {
		delete(o.completed, d.id)
		o.tell(d.entry, nil)
	}
}
