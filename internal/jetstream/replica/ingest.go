package replica

import (
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/ingest"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

func (set *Set) newIngests() *ingest.Node {
	return ingest.NewNode(ingest.Config{
		Self: set.env.Self, Clustered: set.env.Cluster != "", Domain: set.env.Domain,
		Accounts: set.env.Accounts, Router: set.env.Router, Clock: set.env.Clock, Logger: set.env.Logger,
		Stamp: set.env.Clocks.Stamp, TimeInDoubt: set.env.Clocks.InDoubt,
		Send: set.env.Links.SendRequest, Peers: set.env.Peers.Publishers, FarPeers: set.env.Peers.Far, Linked: set.env.Peers.Linked,
		IsSilent:      set.env.IsSilent,
		ReplaceLeader: func(id base.GroupID, silent base.NodeID) { set.env.Host.ReplaceLeader(id, silent) },
		SyncTime:      func() time.Duration { return set.env.Stores.FileLog.SyncTime() },
		Find: func(id base.GroupID) *ingest.Ingest {
			if s := set.ByGroup(id); s != nil {
				return s.ingest
			}
			return nil
		},
		StreamName: func(id base.GroupID) string {
			if a := set.env.Meta.AssignmentByGroup(id); a != nil {
				return a.Name
			}
			return ""
		},
	})
}

// ForwardsToOthers reports whether a former leader on this node may still forward messages. It is
// false on the last running server of a cluster, which has no server to forward to.
func (set *Set) ForwardsToOthers() bool {
	return slices.ContainsFunc(set.AllStreams(), func(s *Stream) bool { return s.hasOthers() && s.ingest.Forwarding() })
}

// OpenBatches counts the atomic batches that are staged here.
func (set *Set) OpenBatches() int64 { return set.env.Ingests.OpenBatches() }

// ingestReplica is a replica as its ingest sees it: it implements ingest.Replica.
type ingestReplica struct{ *Stream }

func (s ingestReplica) NoAck() bool                  { return s.Assignment().Config.NoAck }
func (s ingestReplica) Leader() *rafthost.LeaderInfo { return s.lead.Load() }
func (s ingestReplica) Former() base.NodeID          { return base.NodeID(s.former.Load()) }
func (s ingestReplica) Propose(cmd []byte) (term uint64, err error) {
	err = s.deltas.Accompany(func(deltas *groupstate.Deltas) error {
		var companion []byte
		if deltas != nil {
			companion = groupstate.Append(nil, groupstate.Origin{Proposer: s.replica}, deltas)
		}
		term, err = s.group.ProposeWith(cmd, companion)
		return err
	})
	return term, err
}
func (s ingestReplica) ProposeSoon()      { s.flushSoon() }
func (s ingestReplica) TendSoon()         { s.checkSoon() }
func (s ingestReplica) Reserve(bytes int) { s.usage.Reserve(bytes) }
func (s ingestReplica) BatchAbandoned(id, reason string) {
	s.env.Events.BatchAbandoned(s.Stream, id, reason)
}

// AppliedConfig has no subjects while the stream must not take messages.
func (s ingestReplica) AppliedConfig() api.StreamConfig {
	cfg := s.Stream.AppliedConfig()
	if cfg.Awaiting().Messages {
		cfg.Subjects = nil
	}
	return cfg
}

func (s ingestReplica) HasMessageID(header []byte, subject string) (has bool) {
	s.View(func(m *groupstate.Machine) {
		_, has = m.Stream().UsedID(&stream.Pub{Subject: subject, Header: header}, s.env.Clocks.Stamping().Now().UnixNano())
	})
	return has
}

func (s *Stream) nextPublish() time.Duration { return s.ingest.NextCommand() }

// TakesMessages reports whether this replica is subscribed to the stream's subjects, and proposes
// the messages that it gets.
func (s *Stream) TakesMessages() bool { return s.ingest.Active() }

// RefuseMessages ends the replica's subscriptions for good, because its stream was deleted.
func (s *Stream) RefuseMessages() { s.ingest.End() }

// PublishersLost tells all replicas that no more messages will come from a node.
func (set *Set) PublishersLost(node base.NodeID) {
	for _, s := range set.AllStreams() {
		s.ingest.Lost(node, true)
	}
}
