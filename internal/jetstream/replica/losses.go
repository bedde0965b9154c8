package replica

import (
	"errors"
	"slices"
	"time"

	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// MayCountLosses reports whether a command for a consumer may raise the log to
// groupstate.LossesLevel. The error says why not, if the consumer's metadata needs that level.
func (s *Stream) MayCountLosses(metadata map[string]string) (bool, error) {
	s.debug("raise the level of the log", s.countFineLosses())
	if s.level.Load() >= groupstate.LossesLevel {
		return true, nil
	}
	err := s.Understands(groupstate.LossesLevel)
	if consumer.HasAlarms(metadata) {
		return err == nil, err
	}
	return err == nil && s.env.isUpgraded(true), nil
}

// isUpgraded reports whether all servers of the cluster know groupstate.LossesLevel. A stream that
// counted losses earlier could not move to the others. unknown is the answer for a server that was
// never linked. compat(0.4.0)
func (env *Services) isUpgraded(unknown bool) bool {
	var nodes []*meta.Node
	env.Meta.View(func(s *meta.State) { nodes = s.Nodes() })
	return !slices.ContainsFunc(nodes, func(n *meta.Node) bool {
		err := env.understands(n.ID, groupstate.LossesLevel)
		return err != nil && !n.Removed && n.Cluster == env.Cluster && !(unknown && errors.Is(err, errUnknownLevel))
	})
}

// MissesLosses reports whether the stream could lose messages, and does not count that yet.
func (s *Stream) MissesLosses() (misses bool) {
	if s.level.Load() < groupstate.LossesLevel {
		s.View(func(m *groupstate.Machine) {
			misses = m.Exists() && (m.NumListed() > 0 || groupstate.NeedsConsumers(m.Stream().Config()))
		})
	}
	return misses
}

// beginCountingLosses is the leader's duty for a stream of an older release, and for one that has
// had no consumer yet.
func (s *Stream) beginCountingLosses() error {
	mayLose := s.level.Load() >= groupstate.LossesLevel || s.MissesLosses() || s.Assignment().Config.AllowMsgSchedules
	if mayLose && s.Understands(groupstate.FineLossesLevel) == nil {
		return s.countFineLosses()
	}
	if !s.MissesLosses() || !s.env.isUpgraded(false) {
		return nil
	}
	return s.raiseIfUnderstood(groupstate.LossesLevel)
}

func (s *Stream) countFineLosses() error { return s.raiseIfUnderstood(groupstate.FineLossesLevel) }

// ConsumerLosses are the messages that a consumer has lost.
type ConsumerLosses struct {
	consumer.Losses
	Deliveries uint64 // all of the consumer, for comparison
	// AtStart means that limits have only taken a few old messages from a new consumer. Each
	// consumer that begins at the first message of a full stream has that race.
	AtStart bool
}

// lossesOf returns nil for a consumer that has lost nothing. first is the stream's first sequence.
func lossesOf(m *groupstate.Machine, c *consumer.Consumer, first uint64, now time.Time) *ConsumerLosses {
	all := c.Losses()
	all[consumer.Unacked].Add(c.Overdue(first, now.UnixNano()))
	if !slices.ContainsFunc(all[:], func(t consumer.Tally) bool { return t.N > 0 }) {
		return nil
	}
	const startTime, few = time.Minute, 20 // few is one in so many
	var deleted consumer.Tally
	for _, t := range all[:consumer.Exceeded] {
		deleted.Add(t)
	}
	return &ConsumerLosses{all, c.Delivered.Consumer, !groupstate.NeedsConsumers(m.Stream().Config()) && deleted.Seq <= c.GivenBefore &&
		deleted.Time <= c.Created.Add(startTime).UnixNano() && deleted.N*few <= c.Delivered.Consumer}
}
