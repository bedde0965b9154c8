package mqtt

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
)

// Each subscription with QoS 1 or 2 has a consumer on $MQTT_msgs. A session with a QoS 2
// subscription also has a consumer on $MQTT_out.

const (
	defaultAckWait       = 30 * time.Second
	defaultMaxAckPending = 1024
	// lostAfter is the inactive threshold for the consumers of a session that is not kept. It
	// removes them if the session's server dies.
	lostAfter = 5 * time.Minute
)

func (s *Service) ackWait() time.Duration { return cmp.Or(s.block.Load().AckWait, defaultAckWait) }

func (s *Service) maxAckPending() int {
	return cmp.Or(s.block.Load().MaxAckPending, defaultMaxAckPending)
}

// feedOf returns the configuration of a subscription's consumer. The consumer of a shared
// subscription is created by the first member, and used by all members.
func (c *client) feedOf(s *subscription) *api.ConsumerConfig {
	unique := newClientID()
	cfg := c.newConsumer(base.ShortName(c.id)+"_"+unique, "$MQTT.sub."+unique)
	if s.Group != "" {
		name := "share_" + base.ShortName(s.key())
		cfg.Durable, cfg.Name, cfg.DeliverSubject, cfg.DeliverGroup = name, name, "$MQTT.sub."+name, s.Group
		cfg.InactiveThreshold = c.groupAbsence()
	} else {
		cfg.Description = "MQTT client " + strconv.Quote(base.Shorten(c.id, 200))
	}
	cfg.FilterSubject = subjectMessages + s.Subject
	if s.Parent != "" {
		cfg.FilterSubject, cfg.FilterSubjects = "", []string{subjectMessages + s.Subject, subjectMessages + s.Parent}
	}
	return cfg
}

// releasesOf returns the configuration of the consumer for messages that wait for PUBCOMP. The name
// is unique for each session, because the consumer of an earlier session may be deleted late.
func (c *client) releasesOf() *api.ConsumerConfig {
	hash, unique := base.ShortName(c.id), newClientID()
	cfg := c.newConsumer("$MQTT_PUBREL_"+hash+"_"+unique, "$MQTT.deliver.pubrel."+unique)
	cfg.FilterSubject = subjectReleased + hash
	return cfg
}

func (c *client) newConsumer(name, deliver string) *api.ConsumerConfig {
	block := c.service.block.Load()
	cfg := &api.ConsumerConfig{
		Name: name, DeliverSubject: deliver, DeliverPolicy: api.DeliverNew, AckPolicy: api.AckExplicit, ReplayPolicy: api.ReplayInstant,
		AckWait: c.service.ackWait(), MaxAckPending: c.service.maxAckPending(), MaxDeliver: -1, MemoryStorage: block.ConsumerMemoryStorage,
		InactiveThreshold: c.absence(),
	}
	if c.kept {
		cfg.Durable = name
	}
	return cfg
}

// absence returns how long the session's consumers exist without a client; 0 means for ever. Unless
// consumer_inactive_threshold is shorter, they outlive the session.
func (c *client) absence() time.Duration {
	most := c.service.block.Load().ConsumerInactiveTimeout
	switch end := c.record.absence(); {
	case !c.kept:
		return lostAfter
	case end > 0 && (most == 0 || end < most):
		return end
	}
	return most
}

// absence returns an inactive threshold that outlasts the stored session; 0 means for ever.
func (r *record) absence() time.Duration {
	if r.Expiry == 0 {
		return 0
	}
	return time.Duration(r.Expiry)*time.Second + lostAfter
}

// limitConsumers updates the inactive threshold of the session's consumers after the session was
// resumed or its expiry has changed.
func (c *client) limitConsumers() error {
	c.ensuring.Wait() // ensureConsumer uses the configurations, too
	errs, count := make(chan error, len(c.record.Cons)+1), 0
	limit := func(stream string, cfg *api.ConsumerConfig) {
		if cfg == nil {
			return
		}
		want := c.absence()
		if cfg.DeliverGroup != "" {
			want = c.groupAbsence()
			if cfg.InactiveThreshold == 0 && want != 0 { // the session is no longer kept for ever
				c.store.leftGroup(nameOf(cfg))
			}
		}
		if cfg.InactiveThreshold != want {
			count++
			cfg.InactiveThreshold = want
			c.createConsumer(stream, cfg, nil, func(err error) { errs <- err })
		}
	}
	for _, cfg := range c.record.Cons {
		limit(streamMessages, cfg)
	}
	limit(streamReleased, c.record.PubRel)
	var first error
	for range count {
		first = cmp.Or(first, <-errs)
	}
	return first
}

func nameOf(cfg *api.ConsumerConfig) string {
	if cfg.Durable != "" {
		return cfg.Durable
	}
	return cfg.Name
}

// askInTurn is like store.ask, but limits the concurrent requests of one client. It is for requests
// that a session may send once for each subscription.
func (c *client) askInTurn(subj string, request, response any, done func(error)) {
	since, answered := c.service.cfg.Clock.Now(), c.extendTurn()
	c.asking.take(func() {
		c.store.askSince(since, subj, request, response, func(err error) {
			defer answered(nil)
			c.asking.done()
			done(err)
		})
	})
}

// consumerInfo is the part of api.ConsumerInfo that sessions use.
type consumerInfo struct {
	Config    api.ConsumerConfig `json:"config"`
	Delivered api.SequenceInfo   `json:"delivered"`
}

// createConsumer creates a consumer, and decodes the reply into response unless response is nil.
func (c *client) createConsumer(stream string, cfg *api.ConsumerConfig, response *consumerInfo, done func(error)) {
	response = cmp.Or(response, new(consumerInfo))
	if cfg.DeliverGroup != "" && c.service.block.Load().ConsumerInactiveTimeout == 0 {
		c.joinGroup(cfg, response, done)
		return
	}
	c.askInTurn("CONSUMER.CREATE."+stream+"."+nameOf(cfg), api.ConsumerCreateRequest{Stream: stream, Config: *cfg}, response, done)
}

// ensureConsumer creates a consumer again if it was deleted: after a long absence, or with its
// stream. It also raises the inactive threshold of a group's consumer if that is too short.
func (c *client) ensureConsumer(stream string, cfg *api.ConsumerConfig) {
	c.ensuring.Add(1)
	var have consumerInfo
	c.askInTurn("CONSUMER.INFO."+stream+"."+nameOf(cfg), struct{}{}, &have, func(err error) {
		if isTemporary(err) {
			c.checkConsumerLater(stream, nameOf(cfg))
		}
		isShared := err == nil && cfg.DeliverGroup != ""
		endsEarly := isShared && longer(have.Config.InactiveThreshold, cfg.InactiveThreshold) != have.Config.InactiveThreshold
		if !endsEarly && !errors.Is(err, apierr.JSConsumerNotFoundErr) {
			c.ensuring.Done()
			return
		}
		c.createConsumer(stream, cfg, nil, func(err error) {
			defer c.ensuring.Done()
			if err != nil {
				c.fleetLog().Errorf("Consumer %s cannot be created again: %v", nameOf(cfg), err)
				c.refuse(packet.CodeServerUnavailable, conn.ReasonProtocolViolation)
			}
		})
	})
}

// checkConsumerLater asks whether a consumer exists until JetStream answers or the connection ends.
// Without its consumer, a subscription would lose all messages unnoticed. The connection then ends,
// so that the next one creates the consumer: only the reader knows whether it is still wanted.
func (c *client) checkConsumerLater(stream, name string) {
	c.service.cfg.Clock.AfterFunc(c.service.apiTimeout(), func() {
		if c.leaving.Load() {
			return
		}
		c.store.ask("CONSUMER.INFO."+stream+"."+name, struct{}{}, nil, func(err error) {
			switch {
			case isTemporary(err):
				c.checkConsumerLater(stream, name)
			case errors.Is(err, apierr.JSConsumerNotFoundErr) && !c.leaving.Load():
				c.fleetLog().Warnf("Consumer %s is missing, so the client has to connect again", name)
				c.refuse(packet.CodeServerUnavailable, conn.ReasonProtocolViolation)
			}
		})
	})
}

// dropIdleFeeds deletes the consumers of subscriptions that have changed to QoS 0, if these
// consumers have no pending messages.
func (c *client) dropIdleFeeds() {
	asked, idle := 0, make(chan *subscription, len(c.subs)) // gets nil for a consumer that is not idle
	for key, s := range c.subs {
		cfg := c.record.Cons[key]
		if cfg == nil || c.record.Subs[key] > 0 {
			continue
		}
		asked++
		var info api.ConsumerInfo
		c.askInTurn("CONSUMER.INFO."+streamMessages+"."+nameOf(cfg), struct{}{}, &info, func(err error) {
			if err != nil || info.NumPending > 0 || info.NumAckPending > 0 {
				idle <- nil
			} else {
				idle <- s
			}
		})
	}
	for range asked {
		if s := <-idle; s != nil {
			c.dropFeeds(s)
		}
	}
}

// repeatAll asks a consumer to redeliver all unacknowledged messages, now that this connection
// listens. Some of them may have been sent to the previous connection after it had ended.
func (c *client) repeatAll(stream string, cfg *api.ConsumerConfig) {
	if cfg.DeliverGroup == "" { // in a group, other members may hold the messages
		c.out.tell(api.AckPrefix+stream+"."+nameOf(cfg)+".0.0.0.0.0", nak)
	}
}

// deleteConsumers deletes the consumers of a session, without waiting.
func (c *client) deleteConsumers(r *record) {
	for _, cfg := range r.Cons {
		c.deleteConsumer(streamMessages, cfg)
	}
	if r.PubRel != nil {
		c.deleteConsumer(streamReleased, r.PubRel)
	}
}

func (c *client) deleteConsumer(stream string, cfg *api.ConsumerConfig) {
	c.askToDelete(stream, cfg, nil)
}

// deleteUnlessBound deletes the consumer of a refused filter, which may have been made after all.
// The stored record still names it. So if the request is held up on the line, the client's next
// connection may be using the consumer on another server when it arrives.
func (c *client) deleteUnlessBound(cfg *api.ConsumerConfig) {
	c.askToDelete(streamMessages, cfg, wire.HeaderBlock(api.UnlessBoundHeader, "true"))
}

func (c *client) askToDelete(stream string, cfg *api.ConsumerConfig, header []byte) {
	if cfg.DeliverGroup != "" {
		c.store.leftGroup(nameOf(cfg)) // other members may still use the consumer
		return
	}
	name := nameOf(cfg)
	c.askInTurn("CONSUMER.DELETE."+stream+"."+name, headerOnly{header}, nil, func(err error) {
		isGone, isBound := errors.Is(err, apierr.JSConsumerNotFoundErr), errors.Is(err, apierr.JSConsumerNameExistErr)
		if err != nil && !isGone && !isBound {
			c.fleetLog().Warnf("Consumer %s cannot be deleted: %v", name, err)
		}
	})
}
