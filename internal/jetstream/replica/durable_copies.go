package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/durables"
	"weir/internal/jetstream/stores"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// durableCopies is a memory stream's part in package durables.
type durableCopies struct {
	index atomic.Uint64 // see stores.Edition
	used  atomic.Bool   // this replica has seen a durable consumer
	// term and revision are those of the last whole list; only the reconciler uses them.
	term, revision uint64
}

func (s *Stream) copiesDurables() bool { return s.memory && s.env.Cluster != "" }

// lastingFrom is the least inactive_threshold of a consumer that is meant to outlast its client.
const lastingFrom = time.Minute

// countsAsDurable reports whether a consumer is copied. Ordered consumers and watchers have long
// thresholds, too, but take no acks, and their clients recreate them.
func countsAsDurable(cfg *api.ConsumerConfig) bool {
	lasts := cmp.Or(cfg.AckPolicy, api.AckNone) != api.AckNone && cfg.InactiveThreshold >= lastingFrom
	return !cfg.Direct && (cfg.Durable != "" || lasts)
}

func isDurable(c *consumer.Consumer) bool { return c != nil && countsAsDurable(c.Config) }

// edition must be read before the consumers, so that these are at least as new.
func (s *Stream) edition() stores.Edition {
	if a := s.Assignment(); s.copiesDurables() && len(a.Initial) > 0 {
		return stores.Edition{First: a.Initial[0].ID, Index: s.durables.index.Load()}
	}
	return stores.Edition{}
}

// noteDurables sends the durable consumers that the entries up to index have changed.
func (s *Stream) noteDurables(index uint64) {
	var names []string
	for _, c := range s.worker.result.changes {
		mayHaveBeen := c.Change == groupstate.ConsumerUpdated && s.durables.used.Load() // an update can make it ephemeral
		if mayHaveBeen || c.Change != groupstate.RunnerChanged && isDurable(c.Consumer) {
			names = append(names, c.Consumer.Config.Name)
		}
	}
	if len(names) > 0 || s.worker.result.newTerm {
		s.durables.index.Store(index)
	}
	if len(names) > 0 {
		s.durables.used.Store(true)
		if s.lead.Load().Self {
			s.env.Durables.Send(s.id, index, names)
		}
	}
}

// sendDurables sends the whole list if this leadership or the assignment is new.
func (s *Stream) sendDurables(a *meta.Assignment) {
	d, term := &s.durables, s.lead.Load().Term
	if s.copiesDurables() && (d.term != term || d.revision != a.Revision) {
		d.term, d.revision = term, a.Revision
		s.env.Durables.SendToAll(s.id)
	}
}

// SendDurables sends the lists of the streams that this node leads to a node that has connected.
func (set *Set) SendDurables(to base.NodeID) {
	for _, s := range set.AllStreams() {
		if s.copiesDurables() && s.lead.Load().Self {
			set.env.Durables.SendWhole(to, s.id)
		}
	}
}

// readDurables is durables.Config.Read.
func (set *Set) readDurables(id base.GroupID, names []string, whole bool) (durables.Update, bool) {
	s := set.ByGroup(id)
	if s == nil || !s.Ready() {
		return durables.Update{}, false
	}
	u := durables.Update{Key: durables.KeyOf(s.Assignment()), Term: s.lead.Load().Term, Whole: whole}
	u.Edition = s.edition()
	s.View(func(m *groupstate.Machine) {
		if whole {
			for c := range m.Consumers() {
				if isDurable(c) {
					s.durables.used.Store(true) // it may have come in a snapshot
					u.Consumers = append(u.Consumers, asSaved(c, ""))
				}
			}
		}
		for _, name := range names {
			if c := m.Consumer(name); isDurable(c) {
				u.Consumers = append(u.Consumers, asSaved(c, ""))
			} else {
				u.Deleted = append(u.Deleted, name)
			}
		}
	})
	return u, true
}

// NeedsCopies reports whether the answer to a command for a consumer must wait for AwaitCopies,
// because no other replica would know of it.
func (s *Stream) NeedsCopies(name string, cmd groupstate.Command) (needs bool) {
	if !s.copiesDurables() || len(s.Voters()) > 1 {
		return false
	}
	if create, ok := cmd.(*groupstate.ConsumerCreate); ok && countsAsDurable(&create.Config) {
		return true
	}
	s.View(func(m *groupstate.Machine) { needs = isDurable(m.Consumer(name)) })
	return needs
}

// AwaitCopies waits until the other servers know the durable consumers as they are now.
func (s *Stream) AwaitCopies() { s.env.Durables.Await(s.id) }

// meetingTime is how long a stream that begins again on a new store waits for the first link to a
// member, which may hold the latest list.
const meetingTime = 2 * time.Second

// formerConsumers returns the consumers with which a memory stream begins again.
func (s *Stream) formerConsumers(ctx context.Context, a *meta.Assignment) ([]stores.SavedConsumer, error) {
	own, err := s.savedConsumers()
	if err != nil {
		return nil, err
	}
	// An earlier release and a standalone server write no edition, and have sent no copies.
	if !s.copiesDurables() || own.Edition.First == 0 && len(own.Consumers) > 0 {
		return own.Consumers, nil
	}
	if s.env.IsNewStore && s.env.Clock.Now().Sub(s.env.Started).Abs() < s.patience(meetingTime) && !s.hasMetAll() {
		return nil, errors.New("a server that may know its consumers is not linked yet")
	}
	latest, err := s.env.Durables.Latest(ctx, durables.KeyOf(a))
	if err != nil || !latest.Edition.IsAfter(own.Edition) {
		return own.Consumers, err
	}
	// beginAgain takes the first of two consumers with one name.
	slices.SortFunc(latest.Consumers, byCreation)
	return append(latest.Consumers, slices.DeleteFunc(own.Consumers, func(c stores.SavedConsumer) bool { return countsAsDurable(&c.Config) })...), nil
}

func (s *Stream) hasMetAll() bool {
	var nodes []*meta.Node
	s.env.Meta.View(func(m *meta.State) { nodes = m.Nodes() })
	return !slices.ContainsFunc(nodes, func(x *meta.Node) bool {
		return x.ID != s.env.Self && x.Cluster == s.env.Cluster && s.env.Peers.Protocol(x.ID) < 0
	})
}
