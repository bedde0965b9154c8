package replica

import (
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream/leaderchange"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// facts has the router.Facts that a replica has declared.
type facts struct {
	mu       sync.Mutex
	declared map[router.Fact]*router.Sub
	ended    bool
}

func (s *Stream) declare(fact router.Fact, holds bool) {
	f := &s.facts
	f.mu.Lock()
	defer f.mu.Unlock()
	switch sub := f.declared[fact]; {
	case holds && sub == nil && !f.ended:
		if sub = s.env.Router.Declare(s.account, fact); sub != nil {
			base.Put(&f.declared, fact, sub)
		}
	case !holds && sub != nil:
		s.env.Router.Unsubscribe(sub)
		delete(f.declared, fact)
	}
}

// declareFacts declares what follows from the stream's configuration and its consumers.
func (s *Stream) declareFacts() {
	noAck, acks := false, false
	s.View(func(m *groupstate.Machine) {
		cfg := m.Stream().Config()
		noAck = cfg != nil && cfg.NoAck
		for c := range m.Consumers() {
			acks = acks || hasAckSubjects(c)
		}
	})
	s.declare(router.OnlyListens(leaderchange.QueueGroup(s.id)), noAck)
	if acks {
		s.declareAcks()
	}
}

// declareAcks declares router.TakesAcks. The fact outlasts the consumers, so that short-lived ones
// cause no traffic.
func (s *Stream) declareAcks() { s.declare(router.TakesAcks(s.env.scope(s.acc)+s.name), true) }

func hasAckSubjects(c *consumer.Consumer) bool {
	return c.Config.AckPolicy == api.AckExplicit || c.Config.AckPolicy == api.AckAll
}

func (s *Stream) withdrawFacts() {
	f := &s.facts
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, sub := range f.declared {
		s.env.Router.Unsubscribe(sub)
	}
	f.declared, f.ended = nil, true
}
