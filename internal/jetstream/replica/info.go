package replica

import (
	"context"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
)

// Info describes the stream as of now.
func (s *Stream) Info() *api.StreamInfo {
	info := &api.StreamInfo{Domain: s.env.Domain, Timestamp: s.env.Clock.Now().UTC()}
	s.View(func(m *groupstate.Machine) {
		st := m.Stream()
		info.Config, info.Created = *st.Config(), st.Created()
		info.State.Consumers = m.NumListed()
	})
	if a := s.Assignment(); info.Config.Name == "" && a.Config != nil { // this replica has not applied its first entry yet
		info.Config, info.Created = *a.Config, time.Unix(0, a.Created).UTC()
	}
	info.MoveAlarms()
	consumers := info.State.Consumers
	info.State = StreamState(s.store.Reader().State())
	info.State.Consumers = consumers
	info.Cluster = s.ClusterInfo()
	info.Mirror, info.Sources = s.mirrors.Info(&info.Config)
	return info
}

func StreamState(st msg.State) api.StreamState {
	return api.StreamState{
		Msgs: st.Msgs, Bytes: st.Bytes, FirstSeq: st.FirstSeq, LastSeq: st.LastSeq,
		FirstTime: timeOf(st.FirstTime), LastTime: timeOf(st.LastTime),
		NumSubjects: st.NumSubjects, NumDeleted: st.NumDeleted,
	}
}

// timeOf converts a stored time in Unix nanoseconds. 0 becomes the zero time.
func timeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

// ClusterInfo describes the stream's replicas for the API. It returns nil without a cluster.
func (s *Stream) ClusterInfo() *api.ClusterInfo {
	return s.clusterInfo(s.lead.Load().Leader, s.leadSince.Load().UTC())
}

// clusterInfo is ClusterInfo with the given replica shown as the leader.
func (s *Stream) clusterInfo(leader base.ReplicaID, since time.Time) *api.ClusterInfo {
	if s.env.Cluster == "" {
		return nil
	}
	a := s.Assignment()
	info := &api.ClusterInfo{Name: s.env.Cluster}
	status := s.group.Status()
	if len(a.Replicas) > 1 {
		info.RaftGroup, info.LeaderSince = a.RaftName, &since
	}
	list := slices.Concat(status.Voters, status.Learners)
	for _, r := range a.Replicas {
		if !slices.Contains(list, r) {
			list = append(list, r)
		}
	}
	for _, r := range list {
		name := s.env.Meta.NodeName(r.Node)
		// A wiped server returns with a new identity and a new replica. Its former replica is not
		// shown.
		isReplaced := name == "" || slices.Contains(a.Lost, r.ID) && !slices.Contains(a.Replicas, r)
		switch {
		case r.ID == leader:
			info.Leader = name
		case !isReplaced:
			info.Replicas = append(info.Replicas, s.peerInfo(name, r, &status, slices.Contains(status.Voters, r)))
		}
	}
	return info
}

func (s *Stream) peerInfo(name string, r base.Replica, st *rafthost.Status, voter bool) *api.PeerInfo {
	p := &api.PeerInfo{Name: name, Peer: meta.PeerID(name), Offline: !s.env.Peers.Linked(r.Node), Pending: !voter}
	for _, x := range st.Peers {
		if x.ID == r.ID {
			p.Current, p.Lag, p.Active = x.Current, x.Lag, x.Since
			if !st.Leader.Self && r.ID != st.Leader.Leader { // only the leader knows the progress of a follower
				p.Current, p.Active = voter, 0
			}
		}
	}
	if p.Active == 0 && !p.Offline {
		p.Active = time.Millisecond // active within the current tick; tools would read 0 as "never"
	}
	if r.ID == s.replica { // this replica is a follower, and describes itself
		p.Current = true
	}
	if why := s.env.Peers.FailureOf(s.id, r); why != nil {
		p.Current, p.Error = false, why.Error()
	}
	if p.Offline {
		p.Current, p.Active = false, s.env.Peers.Away(r.Node)
	}
	return p
}

// ConsumerInfo describes a consumer, or returns nil if it does not exist. NumWaiting and PushBound
// are filled in only on the node that runs the consumer. It may search the stream for seconds.
func (s *Stream) ConsumerInfo(name string) *api.ConsumerInfo {
	info, _ := s.consumerInfo(name, false)
	return info
}

// QuickConsumerInfo is like ConsumerInfo, but returns false instead of making a long search.
func (s *Stream) QuickConsumerInfo(name string) (*api.ConsumerInfo, bool) {
	return s.consumerInfo(name, true)
}

func (s *Stream) consumerInfo(name string, isQuick bool) (*api.ConsumerInfo, bool) {
	info := &api.ConsumerInfo{Stream: s.name, Name: name}
	now := s.env.Clock.Now().UTC()
	info.Timestamp = now
	var runsOn base.ReplicaID
	var id uint64
	var place consumerPlace
	s.View(func(m *groupstate.Machine) {
		if c := m.Consumer(name); c != nil {
			id, runsOn, place = c.ID, c.Runner, placeOf(c, now)
			s.fillConsumer(info, c, now)
			if consumer.HasOptions(c.Config.Metadata) || c.Config.Alarms != nil {
				for _, t := range c.Losses() {
					info.NumLost += t.N
				}
			}
		}
	})
	if id == 0 {
		return nil, true
	}
	var run runner.Status
	if r := s.runners.get(id); r != nil {
		run = r.Status()
	}
	info.NumWaiting, info.PushBound = run.Waiting, run.PushBound
	store := s.store.Reader()
	if isQuick {
		store = store.Quick()
	}
	counter := newPendingCounter(store)
	if isQuick && s.hasSchedulesAhead(&place) {
		return nil, false
	}
	info.NumPending, info.Order, info.Jobs = s.countWaiting(counter, &place), counter.Order(&place), counter.Jobs(&place, &run)
	info.NumAckPending += info.Jobs.NumDueRetries()
	if info.Jobs != nil {
		info.Jobs.UncountedNaks = s.runners.env.SafeQueue.Load() && info.Config.AckPolicy == api.AckExplicit
	}
	if s.LacksLeader() {
		runsOn = 0 // the consumer may run elsewhere by now
	}
	info.Cluster = s.clusterInfo(runsOn, info.Created)
	return info, !counter.gaveUp
}

// priorityGroups describes the priority group of a consumer. If there are several it describes only
// the first, because the API supports only one.
func priorityGroups(c *consumer.Consumer) []api.PriorityGroupState {
	if len(c.Config.PriorityGroups) == 0 {
		return nil
	}
	state := api.PriorityGroupState{Group: c.Config.PriorityGroups[0]}
	if p := c.Pin; p != nil {
		state.PinnedClientID, state.PinnedTS = p.ID, timeOf(p.Since)
	}
	return []api.PriorityGroupState{state}
}

// awaitSynced waits until the deliveries and acks that the runners have handled so far are part of
// the replicated state, for syncTime at most.
func (s *Stream) awaitSynced(ctx context.Context, list []*runner.Runner) {
	ctx, cancel := context.WithTimeout(ctx, s.patience(syncTime))
	defer cancel()
	base.AwaitEach(ctx, list, (*runner.Runner).Sync)
}

// SyncConsumers calls awaitSynced for those of the named consumers that run on this node, so that
// consumer info shows their latest deliveries and acks.
func (s *Stream) SyncConsumers(names ...string) {
	var list []*runner.Runner
	for _, name := range names {
		if r := s.Runner(name); r != nil {
			list = append(list, r)
		}
	}
	s.awaitSynced(s.env.Context, list)
}

func (s *Stream) fillConsumer(info *api.ConsumerInfo, c *consumer.Consumer, now time.Time) {
	info.Config, info.Created = ShownConfig(c.Config), c.Created
	info.MoveAlarms()
	info.Delivered = api.SequenceInfo{Consumer: c.Delivered.Consumer, Stream: c.Delivered.Stream, Last: optionalTime(c.LastDelivered)}
	floor := c.Floor()
	info.AckFloor = api.SequenceInfo{Consumer: floor.Consumer, Stream: floor.Stream, Last: optionalTime(c.LastAcked)}
	info.PriorityGroups = priorityGroups(c)
	info.NumAckPending, info.NumRedelivered, info.NumHeld = c.NumAckPending(), c.NumRedelivered(), c.NumHeld()
	info.DeadLetters = s.describeLetters(c)
	if c.Paused(now) {
		info.Paused, info.PauseRemaining = true, c.Config.PauseUntil.Sub(now)
	}
}

func optionalTime(ns int64) *time.Time {
	if ns == 0 {
		return nil
	}
	return new(time.Unix(0, ns).UTC())
}

// ConsumerNode returns the server name of the replica runsOn, which runs a consumer.
func (s *Stream) ConsumerNode(runsOn base.ReplicaID) string {
	return s.env.Meta.NodeName(s.NodeOf(runsOn))
}

// InMemory reports whether the stream's messages are in memory.
func (s *Stream) InMemory() bool { return s.memory }
