package mqtt

import (
	"slices"
	"strings"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/clients/mqtt/topic"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

// subscription is one topic filter of a client. It is the tag of the filter's router.Subs.
//
// Messages reach a subscription in two ways. Messages published with QoS 0, or by NATS clients,
// come through the router like any message. Messages published with QoS 1 or 2 also come through
// the router to subscriptions with QoS 0 and to NATS clients. Subscriptions with QoS 1 or 2 wait
// for the copy that a consumer of $MQTT_msgs delivers. A subscription that changes to QoS 0 keeps
// its consumer at least for this connection, because the change must not lose messages (3.8.4).
type subscription struct {
	topic.Filter
	options atomic.Pointer[settings] // the settings of the last SUBSCRIBE
	feeds   []feed                   // the consumers for QoS 1 and 2; owned by the reader

	later unfinished // the postponed retained messages; owned by the reader

	rank   int // numbers the client's subscriptions in order of creation
	rivals atomic.Pointer[[]*subscription]
}

// settings are the parts of a subscription that may change while messages flow.
type settings struct {
	qos byte
	fed bool // a consumer delivers the stored messages
	options
	owner string // the hashed client id, if the client excludes its own messages
}

func (c *client) settingsOf(qos byte, fed bool, o options) *settings {
	s := &settings{qos: qos, fed: fed, options: o}
	if o.NoLocal {
		c.noLocal, s.owner = true, base.ShortName(c.id)
	}
	return s
}

// isOwn reports whether the client has published a message itself and does not want it.
func (s *settings) isOwn(header []byte) bool {
	if s.owner == "" {
		return false
	}
	v, _ := wire.GetHeader(header, headerClient)
	return string(v) == s.owner
}

// identify adds the identifier of the subscription.
func (s *settings) identify(p packet.Properties) packet.Properties {
	if s.ID == 0 {
		return p
	}
	return append(p, packet.Property{ID: packet.SubscriptionIdentifier, Number: s.ID})
}

// key names a subscription within the session, in its record and in monitoring.
func (s *subscription) key() string { return keyOf(s.Subject, s.Group) }

func keyOf(subj, group string) string {
	if group == "" {
		return subj
	}
	return subj + " " + group
}

// wish is one filter of a SUBSCRIBE while the packet is being handled.
type wish struct {
	*packet.Filter
	sub     *subscription
	isNew   bool
	options options
	code    packet.Code
	feed    *api.ConsumerConfig // the consumer to create; nil if none is needed
}

// subscribe handles SUBSCRIBE. Each filter is granted or refused for itself. Retained messages
// follow the SUBACK.
func (c *client) subscribe(first byte, body []byte) error {
	p, err := packet.ReadSubscribe(c.speaks(), first, body)
	if err != nil {
		return err
	}
	if c.kept || slices.ContainsFunc(p.Filters, c.needsConsumer) {
		endTurn, err := c.awaitTurn(subscribing)
		defer endTurn()
		if err == errEnded { // after other errors, the client continues without a turn
			return err
		}
	}
	c.overtaken.begin()
	defer c.overtaken.end()
	id, _ := p.Properties.Number(packet.SubscriptionIdentifier)
	wishes := make([]*wish, len(p.Filters))
	for i := range p.Filters {
		f := &p.Filters[i]
		if f.NoLocal && topic.IsShared(f.Topic) {
			return &packet.Error{Code: packet.CodeProtocolError, Text: "shared subscription with the option no local"}
		}
		if f.QoS == 2 && c.service.block.Load().DowngradeQoS2Subscribe {
			c.Logger().Warnf("Downgrading subscription QoS2 to QoS1 for filter %q", f.Topic)
			f.QoS = 1
		}
		wishes[i] = &wish{Filter: f, options: options{f.NoLocal || c.bridge && !topic.IsShared(f.Topic), f.RetainAsPublished || c.bridge, id}}
		wishes[i].code = c.prepareFilter(wishes[i])
	}
	if err := c.save(); err != nil {
		return c.storeFailed(err)
	}
	c.createFeeds(wishes)
	// Store the base, or another connection would give the messages other identifiers.
	if c.record.Base != c.out.base {
		c.out.base = c.record.Base
		if err := c.save(); err != nil {
			return c.storeFailed(err)
		}
	}
	codes := make([]packet.Code, len(wishes))
	for i, w := range wishes {
		codes[i] = w.code
		if !w.code.Failed() {
			w.sub.options.Store(c.settingsOf(w.QoS, c.record.Cons[w.sub.key()] != nil, w.options))
		}
	}
	c.Answer(packet.AppendSuback(nil, c.speaks(), packet.SUBACK, p.ID, codes))
	for _, w := range wishes {
		if w.feed != nil && !w.code.Failed() {
			c.attach(w.sub, w.feed)
		}
	}
	return c.sendRetained(wishes)
}

// needsConsumer reports whether a subscription to f would create a consumer.
func (c *client) needsConsumer(f packet.Filter) bool {
	filter, err := topic.ParseFilter(f.Topic)
	return err == nil && f.QoS > 0 && c.record.Cons[keyOf(filter.Subject, filter.Group)] == nil
}

// storeFailed ends a connection whose session cannot be stored, or now belongs to another
// connection.
func (c *client) storeFailed(err error) error {
	if isWrongSequence(err) {
		return c.refuse(packet.CodeSessionTakenOver, conn.ReasonTakenOver)
	}
	c.fleetLog().Errorf("Session cannot be stored: %v", err)
	return c.refuse(packet.CodeServerUnavailable, conn.ReasonProtocolViolation)
}

// prepareFilter finds or creates the subscription of a filter, and puts it into the record. It
// returns the code for the client.
func (c *client) prepareFilter(w *wish) packet.Code {
	filter, err := topic.ParseFilter(w.Topic)
	switch {
	case err != nil:
		return packet.CodeInvalidFilter
	case isInternal(filter.Subject):
		return packet.CodeNotAuthorized
	}
	key := keyOf(filter.Subject, filter.Group)
	w.sub = c.subs[key]
	w.isNew = w.sub == nil
	if w.isNew {
		w.sub = &subscription{Filter: filter}
		w.sub.options.Store(c.settingsOf(w.QoS, w.QoS > 0, w.options))
		if code := c.listenAll(w.sub); code.Failed() {
			return code
		}
		c.addRivals(w.sub)
		c.subs[key] = w.sub
	}
	base.Put(&c.record.Subs, key, w.QoS)
	delete(c.record.Options, key)
	if w.options != (options{}) {
		base.Put(&c.record.Options, key, w.options)
	}
	if w.QoS > 0 && c.record.Cons[key] == nil {
		w.feed = c.feedOf(w.sub)
		base.Put(&c.record.Cons, key, w.feed)
	}
	if w.QoS == 2 && c.kept && c.record.PubRel == nil {
		c.record.PubRel = c.releasesOf()
	}
	return packet.Code(w.QoS)
}

// createFeeds makes the consumers that are missing, all at once.
func (c *client) createFeeds(wishes []*wish) {
	errs, count := make(chan func(), len(wishes)+1), 0
	if cfg := c.record.PubRel; cfg != nil && c.releases == nil {
		count++
		c.createConsumer(streamReleased, cfg, nil, func(err error) {
			errs <- func() {
				if err != nil {
					c.fleetLog().Errorf("Consumer %s cannot be created: %v", nameOf(cfg), err)
				}
				if isTemporary(err) {
					c.checkConsumerLater(streamReleased, nameOf(cfg))
				}
				c.out.listenForReleases()
			}
		})
	}
	first := c.record.Base == 0 && len(c.record.Cons) == newFeeds(wishes)
	for _, w := range wishes {
		if w.feed == nil || w.code.Failed() {
			continue
		}
		count++
		var info consumerInfo
		c.createConsumer(streamMessages, w.feed, &info, func(err error) {
			errs <- func() {
				if next := info.Delivered.Stream + 1; err == nil && first && (c.record.Base == 0 || next < c.record.Base) {
					c.record.Base = next
				}
				if err != nil {
					c.fleetLog().Errorf("Subscribe to %q: %v", w.Topic, err)
					w.code = packet.CodeUnspecified
					delete(c.record.Cons, w.sub.key())
					c.deleteUnlessBound(w.feed)
					c.forget(w.sub)
				}
			}
		})
	}
	for range count {
		(<-errs)()
	}
}

func newFeeds(wishes []*wish) (n int) {
	for _, w := range wishes {
		if w.feed != nil && !w.code.Failed() {
			n++
		}
	}
	return n
}

// listenAll subscribes to the subjects of a filter in the router.
func (c *client) listenAll(s *subscription) packet.Code {
	if err := c.listen(s, s.Subject); err != nil {
		if err == conn.ErrMaxSubscriptions {
			return packet.CodeQuotaExceeded
		}
		return packet.CodeNotAuthorized
	}
	if s.Parent != "" {
		// Keep the subscription: users expect to get the messages that they are permitted to get.
		if err := c.listen(s, s.Parent); err != nil {
			c.Logger().Warnf("Subscription to %q does not include %q itself: %v", s.Subject, s.Parent, err)
		}
	}
	return packet.CodeSuccess
}

func (c *client) listen(s *subscription, subj string) error {
	return c.SubscribeTagged(subj, s.Group, keyOf(subj, s.sid()), s)
}

// sid returns the suffix of the sids of the filter's router.Subs. It keeps the sids of "a/#" and
// "a" apart.
func (s *subscription) sid() string {
	if s.Parent != "" {
		return strings.TrimSpace(s.Group + " #")
	}
	return s.Group
}

// forget ends a subscription.
func (c *client) forget(s *subscription) {
	key := s.key()
	delete(c.subs, key)
	c.dropRivals(s)
	c.Unsubscribe(keyOf(s.Subject, s.sid()), 0)
	if s.Parent != "" {
		c.Unsubscribe(keyOf(s.Parent, s.sid()), 0)
	}
	c.dropFeeds(s)
	c.dropRetained(s)
	delete(c.record.Subs, key)
	delete(c.record.Options, key)
}

// dropFeeds deletes the consumers of a subscription, and forgets their undelivered messages.
func (c *client) dropFeeds(s *subscription) {
	c.detach(s)
	s.feeds = nil
	for _, key := range []string{s.key(), s.Parent + parentSuffix} {
		if cfg := c.record.Cons[key]; cfg != nil {
			delete(c.record.Cons, key)
			c.deleteConsumer(streamMessages, cfg)
			c.out.abandon(nameOf(cfg))
		}
	}
}

// unsubscribe handles UNSUBSCRIBE.
func (c *client) unsubscribe(first byte, body []byte) error {
	p, err := packet.ReadUnsubscribe(c.speaks(), first, body)
	if err != nil {
		return err
	}
	codes, changed := make([]packet.Code, len(p.Topics)), false
	for i, name := range p.Topics {
		filter, err := topic.ParseFilter(name)
		s := c.subs[keyOf(filter.Subject, filter.Group)]
		switch {
		case err != nil:
			codes[i] = packet.CodeInvalidFilter
		case s == nil:
			codes[i] = packet.CodeNoSubscriptionExisted
		default:
			c.forget(s)
			changed = true
		}
	}
	if changed {
		if err := c.save(); err != nil {
			return c.storeFailed(err)
		}
	}
	c.Answer(packet.AppendSuback(nil, c.speaks(), packet.UNSUBACK, p.ID, codes))
	return nil
}
