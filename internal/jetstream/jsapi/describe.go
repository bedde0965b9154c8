package jsapi

import (
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// describe returns a stream's info as it appears in an answer about that one stream.
func (s *Service) describe(st *replica.Stream) *api.StreamInfo {
	info := st.Info()
	info.Config.Metadata = withVersion(info.Config.Metadata)
	s.completeStream(info, st.Assignment())
	return info
}

// completeStream adds the cluster fields that all groups share, and the target of a move or scale
// that is in progress.
func (s *Service) completeStream(info *api.StreamInfo, a *meta.Assignment) {
	c := info.Cluster
	if c == nil {
		return
	}
	if a != nil && len(c.Replicas) > 0 {
		c.RaftGroup = a.RaftName
	}
	s.CompleteCluster(c)
	if a == nil || a.Reconfig == nil {
		return
	}
	c.Desired = &api.DesiredCluster{
		Created: time.Unix(0, a.Reconfig.Started).UTC(), Name: a.Cluster,
		Origin: &api.DesiredOrigin{Replicas: a.Reconfig.FromReplicas, Placement: a.Reconfig.FromPlacement},
	}
	if st := s.node.Stream(a.Account, a.Name); st != nil {
		c.Desired.Status = st.ReconfigStatus()
	}
	for _, r := range a.Replicas {
		name := s.node.NodeName(r.Node)
		c.Desired.Replicas = append(c.Desired.Replicas, &api.DesiredPeer{Name: name, Offline: !s.node.Linked(r.Node), Peer: meta.PeerID(name)})
	}
}

// CompleteCluster adds the account that carries the group's traffic.
func (s *Service) CompleteCluster(c *api.ClusterInfo) {
	if c != nil && c.RaftGroup != "" {
		c.SystemAccount, c.TrafficAccount = true, s.cfg.Accounts.System().Name()
	}
}

// describeConsumer calls answer with a consumer's info as it appears in an answer about that one
// consumer, or with nil if the consumer does not exist. See describeConsumers.
func (c *call) describeConsumer(st *replica.Stream, name string, answer func(*api.ConsumerInfo) *apierr.Error) *apierr.Error {
	var found *api.ConsumerInfo
	take := func(info *api.ConsumerInfo) {
		info.Config.Metadata = withVersion(info.Config.Metadata)
		found = info
	}
	return c.describeConsumers(st, []string{name}, take, func() *apierr.Error { return answer(found) })
}

// describeConsumers calls take with the info of each named consumer that exists, and then answer.
// Each count that needs a long search is a scan of its own, so both may be called later.
func (c *call) describeConsumers(st *replica.Stream, names []string, take func(*api.ConsumerInfo), answer func() *apierr.Error) *apierr.Error {
	for i, name := range names {
		info, ok := st.QuickConsumerInfo(name)
		if !ok {
			return c.scan(st, func() *apierr.Error {
				if info := c.svc.ConsumerInfo(st, name); info != nil {
					take(info)
				}
				return c.describeConsumers(st, names[i+1:], take, answer)
			})
		}
		if info != nil {
			take(c.svc.completeConsumer(st, info))
		}
	}
	return answer()
}

// ConsumerInfo returns a consumer's info as it appears in lists, or nil if the consumer does not
// exist.
func (s *Service) ConsumerInfo(st *replica.Stream, name string) *api.ConsumerInfo {
	return s.completeConsumer(st, st.ConsumerInfo(name))
}

// completeConsumer adds the cluster fields to info, which may be nil.
func (s *Service) completeConsumer(st *replica.Stream, info *api.ConsumerInfo) *api.ConsumerInfo {
	if info == nil || info.Cluster == nil {
		return info
	}
	s.trimMembers(info.Cluster, st, replica.ConsumerReplicas(info.Config, st.Assignment().Config))
	if info.Cluster.RaftGroup != "" {
		info.Cluster.RaftGroup = consumerGroup(st.Assignment(), info)
	}
	s.CompleteCluster(info.Cluster)
	return info
}

// trimMembers reduces the members in a consumer's cluster info to the consumer's number of
// replicas.
func (s *Service) trimMembers(c *api.ClusterInfo, st *replica.Stream, replicas int) {
	if replicas == 1 {
		*c = api.ClusterInfo{Name: c.Name, Leader: c.Leader}
		return
	}
	voters := st.Voters()
	if replicas >= len(voters) {
		return
	}
	at := slices.IndexFunc(voters, func(r base.Replica) bool { return s.node.NodeName(r.Node) == c.Leader })
	shown := ring(voters, max(at, 0))[:replicas]
	c.Replicas = slices.DeleteFunc(c.Replicas, func(p *api.PeerInfo) bool {
		return !slices.ContainsFunc(shown, func(r base.Replica) bool { return s.node.NodeName(r.Node) == p.Name })
	})
}

// ring returns a group's members, rotated to start at the index first. Every member has a
// consumer's state. A consumer that asks for fewer replicas is shown with that many members of the
// ring that starts at its runner.
func ring(voters []base.Replica, first int) []base.Replica {
	return slices.Concat(voters[first:], voters[:first])
}

// ConsumerGroup returns the Raft group name to show for a consumer, even if it has only one
// replica. It returns "" if c has no cluster info.
func ConsumerGroup(st *replica.Stream, c *api.ConsumerInfo) string {
	if c == nil || c.Cluster == nil {
		return ""
	}
	return consumerGroup(st.Assignment(), c)
}

// consumerGroup returns the Raft group name to show for a consumer. Consumers have no group of
// their own, so the name is derived from the stream's group name and the consumer, and changes when
// the stream's group name does.
func consumerGroup(of *meta.Assignment, c *api.ConsumerInfo) string {
	storage := of.Storage()
	if c.Config.MemoryStorage {
		storage = api.MemoryStorage
	}
	random := meta.PeerID(of.RaftName + " " + c.Name + " " + c.Created.String())
	return "C" + meta.RaftName(len(c.Cluster.Replicas)+1, storage, random)[1:]
}
