package mqtt

import (
	"encoding/json"
	"errors"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// The members of a shared subscription use one consumer, which none of them may delete. It ends by
// its inactive threshold, which has to outlast the session of each member. So members only raise
// the threshold. A consumer without one gets it back when no stored session needs it for ever.

const (
	// groupLostAfter is the shortest default for the inactive threshold of a group's consumer.
	groupLostAfter = 24 * time.Hour
	// groupReviewAfter is the time from a member's leaving to the look at the stored sessions. By
	// then its record is written, and other members that leave with it share the look.
	groupReviewAfter = time.Minute
)

// longer returns the longer of two inactive thresholds, of which 0 means for ever.
func longer(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// groupAbsence is like absence, for the consumer of a shared subscription.
func (c *client) groupAbsence() time.Duration {
	if chosen := c.service.block.Load().ConsumerInactiveTimeout; chosen != 0 {
		return chosen
	}
	return longer(groupLostAfter, c.absence())
}

// joinGroup creates a group's consumer, or updates it without shortening its inactive threshold. It
// writes only what it has to, because a write could undo that of another member.
func (c *client) joinGroup(cfg *api.ConsumerConfig, have *consumerInfo, done func(error)) {
	name := streamMessages + "." + nameOf(cfg)
	request := api.ConsumerCreateRequest{Stream: streamMessages, Config: *cfg}
	c.askInTurn("CONSUMER.INFO."+name, struct{}{}, have, func(err error) {
		switch {
		case errors.Is(err, apierr.JSConsumerNotFoundErr):
			request.Action = api.ActionCreate
		case err != nil:
			done(err)
			return
		default:
			next, old := &request.Config, have.Config
			next.InactiveThreshold = longer(next.InactiveThreshold, old.InactiveThreshold)
			if next.InactiveThreshold == old.InactiveThreshold && next.AckWait == old.AckWait && next.MaxAckPending == old.MaxAckPending {
				done(nil)
				return
			}
		}
		c.askInTurn("CONSUMER.CREATE."+name, request, have, func(err error) {
			if errors.Is(err, apierr.JSConsumerAlreadyExists) { // another member was faster
				c.joinGroup(cfg, have, done)
				return
			}
			done(err)
		})
	})
}

// leftGroup is called when a session no longer needs a group's consumer.
func (s *store) leftGroup(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if timer := s.reviews[name]; timer != nil {
		timer.Reset(groupReviewAfter)
		return
	}
	base.Put(&s.reviews, name, s.service.cfg.Clock.AfterFunc(groupReviewAfter, func() {
		s.mu.Lock()
		delete(s.reviews, name)
		s.mu.Unlock()
		s.service.mu.Lock()
		if s.service.stopped {
			s.service.mu.Unlock()
			return
		}
		s.service.running.Add(1)
		s.service.mu.Unlock()
		defer s.service.running.Done()
		if err := s.reviewGroup(name); err != nil && !errors.Is(err, apierr.JSConsumerNotFoundErr) {
			s.service.cfg.Logger.Warnf("MQTT consumer %s of a shared subscription may keep messages for no member: %v", name, err)
		}
	}))
}

// reviewGroup gives a group's consumer that has no inactive threshold the one that its members
// need. It looks again after each change, because a member may have joined meanwhile.
func (s *store) reviewGroup(name string) error {
	var info consumerInfo
	if err := s.do("CONSUMER.INFO."+streamMessages+"."+name, struct{}{}, &info); err != nil || info.Config.InactiveThreshold != 0 {
		return err
	}
	request := api.ConsumerCreateRequest{Stream: streamMessages, Config: info.Config, Action: api.ActionUpdate}
	for {
		needed, err := s.neededByMembers(name)
		if needed == request.Config.InactiveThreshold {
			return err
		}
		request.Config.InactiveThreshold = needed
		if err := s.do("CONSUMER.CREATE."+streamMessages+"."+name, request, nil); err != nil {
			return err
		}
	}
}

// neededByMembers returns the inactive threshold that outlasts the stored sessions which use a
// group's consumer. It is 0 after an error.
func (s *store) neededByMembers(name string) (time.Duration, error) {
	needed := groupLostAfter
	next := func(from uint64) ([]stored, error) {
		if needed == 0 {
			return nil, nil
		}
		return s.readFrom(streamSessions, subjectSessions+s.domain+"*", from, pageMessages)
	}
	err := eachPage(next, func(m *stored) {
		var r record
		if json.Unmarshal(m.payload, &r) != nil || r.isOver(s.service.now()) {
			return // no client can resume it
		}
		for _, cfg := range r.Cons {
			if cfg != nil && nameOf(cfg) == name {
				needed = longer(needed, r.absence())
			}
		}
	})
	if err != nil {
		return 0, err
	}
	return needed, nil
}
