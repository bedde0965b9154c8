package mqtt

import (
	"slices"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/subject"
	"weir/internal/router"
)

// A client whose filters overlap gets one copy of a message (3.3.4). So each subscription knows its
// rivals: the client's other subscriptions that may match the same messages. Most subscriptions
// have no rivals.

// patterns returns the subjects under which a subscription can have rivals.
func (s *subscription) patterns() []string {
	switch {
	case s.Group != "":
		return nil
	case s.Parent != "":
		return []string{s.Subject, s.Parent}
	}
	return []string{s.Subject}
}

// overlaps reports whether a message may match both subscriptions.
func (s *subscription) overlaps(other *subscription) bool {
	for _, a := range s.patterns() {
		if slices.ContainsFunc(other.patterns(), func(b string) bool { return subject.Overlap(a, b) }) {
			return true
		}
	}
	return false
}

func (s *subscription) matches(literal string) bool {
	if literal[0] == '$' && s.HidesInternal() {
		return false
	}
	return subject.Match(literal, s.Subject) || s.Parent != "" && subject.Match(literal, s.Parent)
}

func (s *subscription) rivalList() []*subscription {
	if list := s.rivals.Load(); list != nil {
		return *list
	}
	return nil
}

// addRivals links a subscription with its rivals. It is called after the subscription has begun to
// get messages, and dropRivals before the subscription ends. So a message may arrive twice during
// the change, but is never missed.
func (c *client) addRivals(s *subscription) {
	c.lastRank++
	s.rank = c.lastRank
	rivals := c.findRivals(s)
	s.setRivals(rivals)
	for _, other := range rivals {
		// Appending leaves the elements that readers of the old list see as they are.
		other.setRivals(append(other.rivalList(), s))
	}
}

// fewFilters is how many subscriptions of a client are compared one by one. A client with more gets
// an index, which costs memory.
const fewFilters = 32

// findRivals returns the subscriptions that may match the same messages as s, and adds s to the
// index.
func (c *client) findRivals(s *subscription) (rivals []*subscription) {
	if c.filters == nil && len(c.subs) <= fewFilters {
		for _, other := range c.subs {
			if other != s && other.rank != 0 && s.overlaps(other) {
				rivals = append(rivals, other)
			}
		}
		return rivals
	}
	if c.filters == nil {
		c.filters = subject.NewIndex[*subscription]()
		for _, other := range c.subs {
			if other != s && other.rank != 0 {
				c.index(other)
			}
		}
	}
	for _, p := range s.patterns() {
		c.filters.Overlapping(p, func(_, _ string, other *subscription) bool {
			rivals = append(rivals, other)
			return true
		})
	}
	c.index(s)
	slices.SortFunc(rivals, func(a, b *subscription) int { return a.rank - b.rank })
	return slices.Compact(rivals)
}

func (c *client) index(s *subscription) {
	for _, p := range s.patterns() {
		c.filters.Insert(p, "", s)
	}
}

func (c *client) dropRivals(s *subscription) {
	if c.filters != nil {
		for _, p := range s.patterns() {
			c.filters.Remove(p, "", s)
		}
	}
	for _, other := range s.rivalList() {
		other.setRivals(slices.DeleteFunc(slices.Clone(other.rivalList()), func(r *subscription) bool { return r == s }))
	}
}

func (s *subscription) setRivals(list []*subscription) { s.rivals.Store(&list) }

// yields reports whether another subscription delivers a routed message to the client in place of
// s. If not, ids holds the identifiers of the other subscriptions that match the message.
func (s *subscription) yields(m *router.Msg, stored bool) (yields bool, ids packet.Properties) {
	for _, r := range s.rivalList() {
		o := r.options.Load()
		if !r.matches(base.View(m.Subject)) || o.isOwn(m.Header) {
			continue
		}
		if stored && o.fed || r.rank < s.rank {
			return true, nil
		}
		ids = o.identify(ids)
	}
	return false, ids
}

// combination is the merged settings of all subscriptions of a client that match a message.
type combination struct {
	settings
	ids packet.Properties // the identifiers of all these subscriptions
	// unwanted means that the client published the message, and this subscription excludes the
	// client's own messages.
	unwanted bool
}

// combined returns the merged settings for a stored message, which the client gets once, with the
// highest QoS (3.3.4). The other matching subscriptions either bring the message too, or leave it
// to s.
func (s *subscription) combined(subj string, header []byte) (all combination) {
	o := s.options.Load()
	all.settings = *o
	if o.isOwn(header) {
		all.unwanted = true
		return all
	}
	all.ids = o.identify(nil)
	for _, r := range s.rivalList() {
		o := r.options.Load()
		if !r.matches(subj) || o.isOwn(header) {
			continue
		}
		all.qos = max(all.qos, o.qos)
		all.AsPublished = all.AsPublished || o.AsPublished
		all.ids = o.identify(all.ids)
	}
	return all
}
