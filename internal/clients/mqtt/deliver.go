package mqtt

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/clients/mqtt/topic"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/router"
)

// attach subscribes this connection to the messages of a consumer.
func (c *client) attach(s *subscription, cfg *api.ConsumerConfig) {
	name, last := nameOf(cfg), new(atomic.Pointer[ack])
	sub, err := c.service.cfg.Router.Subscribe(c.Account(), cfg.DeliverSubject, cfg.DeliverGroup, func(_ *router.Sub, from router.Source, m *router.Msg) {
		a := ack{name, string(m.Reply), cfg.DeliverGroup != ""}
		last.Store(&a)
		c.Contain(func() { c.deliver(s, a, from.Batch(), m) })
	}, router.SubOptions{})
	if err != nil {
		c.Logger().Errorf("Listen to consumer %s: %v", name, err)
		return
	}
	s.feeds = append(s.feeds, feed{sub, last})
}

// feed is the router subscription that receives the messages of a consumer on $MQTT_msgs.
type feed struct {
	sub  *router.Sub
	last *atomic.Pointer[ack] // the ack subject of the last message; nil if none came
}

func (c *client) detach(s *subscription) {
	for _, f := range s.feeds {
		c.service.cfg.Router.Unsubscribe(f.sub)
	}
}

// awaitFeeds waits until no consumer is still sending a batch that it began before the connection
// ended. Otherwise the next connection would get the rest of that batch first, and the earlier
// messages after it.
//
// It waits by giving the last message back. If a server was lost, that is repeated: the consumer's
// next runner may not know of the last deliveries, and would send them again without DUP.
func (c *client) awaitFeeds() {
	var answered sync.WaitGroup
	deadline := c.service.cfg.Clock.Now().Add(c.service.apiTimeout())
	for _, s := range c.subs {
		for _, f := range s.feeds {
			if last := f.last.Load(); last != nil {
				answered.Add(1)
				c.giveBack(last.subject, deadline, answered.Done)
			}
		}
	}
	answered.Wait()
}

// giveBack sends a nak, and calls done when it has an answer. If a server was lost within the API
// timeout, it repeats the nak until the deadline.
func (c *client) giveBack(subj string, deadline time.Time, done func()) {
	s := c.service
	c.store.requestAck(subj, nak, func(a answer) bool {
		if now := s.cfg.Clock.Now(); a.err != nil && now.Before(deadline) && now.Sub(s.lostServer()) < s.apiTimeout() {
			s.cfg.Clock.AfterFunc(retryPause, func() { c.giveBack(subj, deadline, done) })
		} else {
			done()
		}
		return true
	})
}

// mayHaveStored reports whether a subscription may have a stored message. Its consumer outlasts a
// reload that takes the permission away, and the permission for an inbox depends on the filter.
func (c *client) mayHaveStored(s *subscription, subj []byte) bool {
	isHidden := subj[0] == '$' && s.HidesInternal()
	isOverheard := subject.IsInbox(base.View(subj)) && subject.SpansInboxes(s.Subject) && !c.MayReceive([]byte(s.Subject), s.Group)
	return !isHidden && !isOverheard && c.MayReceive(subj, s.Group)
}

// deliver handles a stored message from a consumer. It runs on the goroutine of the consumer's
// runner, or of the link to the runner's node.
func (c *client) deliver(s *subscription, a ack, b *router.Batch, m *router.Msg) {
	reply, ok := runner.ReadSubject(a.subject)
	place, numbers := runner.ParseAckTokens(reply.Rest)
	if !ok || !numbers {
		return
	}
	acks := []ack{a}
	subj, ok := bytes.CutPrefix(m.Subject, []byte(subjectMessages))
	if !ok || len(subj) == 0 || !c.mayHaveStored(s, subj) {
		c.out.confirm(acks)
		return
	}
	o := s.combined(base.View(subj), m.Header)
	p := packet.Publish{QoS: min(o.qos, max(publishedQoS(m.Header), 1)), Payload: m.Payload, Retain: o.AsPublished && isRetained(m.Header)}
	at := time.Unix(0, place.Time)
	// DUP only means "perhaps": a message that the consumer delivered before may never have been
	// sent to the client.
	p.Dup = p.QoS > 0 && (place.Deliveries > 1 || at.Before(c.uncertain))
	if o.unwanted || !c.complete(&p, subj, m.Header, at, o.ids) {
		c.out.confirm(acks)
		return
	}
	c.overtaken.note(p.Topic, m.Header)
	c.out.push(b, &delivery{seq: place.Stream, id: c.out.idOf(place.Stream), acks: acks, publish: p, shared: len(s.rivalList()) > 0})
}

// complete adds the topic and the properties to a message that was read from a stream. It reports
// false if the client must not get the message, because it has no valid topic, has expired, or is
// larger than the client accepts.
func (c *client) complete(p *packet.Publish, subj, header []byte, at time.Time, ids packet.Properties) bool {
	var ok bool
	p.Topic, ok = topic.AppendTopic(nil, subj)
	if !ok {
		return false
	}
	now := c.service.now()
	if isExpired(header, at, now) {
		return false
	}
	if c.speaks() >= packet.Version5 {
		p.Properties = append(c.withSafeResponse(propertiesOf(header, at, now)), ids...)
	}
	return c.takes(p)
}

// takes reports whether a message fits the client's maximum packet size. A larger message is
// dropped and counts as delivered (3.1.2.11.4).
func (c *client) takes(p *packet.Publish) bool {
	return c.maxPacket == 0 || p.Size(c.speaks()) <= c.maxPacket
}
