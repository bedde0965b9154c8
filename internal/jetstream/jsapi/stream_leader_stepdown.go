package jsapi

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// decodeStepdown returns the requested placement of the new leader, or nil if any member will do.
func (c *call) decodeStepdown() (*api.Placement, *apierr.Error) {
	var req api.LeaderStepdownRequest
	err := c.decodeOptional(&req)
	return req.Placement, err
}

// transferTarget returns the member that a step-down request asks for: the preferred server, or a
// member that is online, in the given cluster and has the given tags. It returns 0 if the request
// has no placement.
func (s *Service) transferTarget(p *api.Placement, leader base.NodeID, members []base.NodeID) (base.NodeID, *apierr.Error) {
	if p == nil || p.Preferred == "" && p.Cluster == "" && len(p.Tags) == 0 {
		return 0, nil
	}
	var suitable []base.NodeID
	for _, node := range members {
		switch name := s.node.NodeName(node); {
		case p.Preferred != "" && name == p.Preferred:
			if node == leader {
				return 0, apierr.JSClusterNoPeersErrF(fmt.Sprintf("preferred server %q is already leader", name))
			}
			return node, nil
		case p.Preferred == "" && node != leader && s.node.Linked(node) && s.nodeSuits(node, p):
			suitable = append(suitable, node)
		}
	}
	switch {
	case p.Preferred != "":
		return 0, apierr.JSClusterNoPeersErrF(fmt.Sprintf("preferred server %q not known", p.Preferred))
	case len(suitable) == 0:
		return 0, apierr.JSClusterNoPeersErrF("no replacement peer connected")
	}
	return anyOf(suitable), nil
}

// nodeSuits reports whether a node is in the cluster of p and has all tags of p.
func (s *Service) nodeSuits(id base.NodeID, p *api.Placement) (suits bool) {
	s.node.View(func(st *meta.State) {
		n := st.NodeByID(id)
		if n == nil {
			return
		}
		suits = p.Cluster == "" || p.Cluster == n.Cluster
		for _, tag := range p.Tags {
			has := func(t string) bool { return strings.EqualFold(t, tag) }
			suits = suits && slices.ContainsFunc(n.Tags, has)
		}
	})
	return suits
}

// streamStepdown answers $JS.API.STREAM.LEADER.STEPDOWN.<stream> on the stream's leader. The leader
// hands over to the preferred member, or to the member with the longest log, and answers once it no
// longer leads. A stream with one replica answers with success and ignores the request's placement.
func (c *call) streamStepdown() *apierr.Error {
	st, err := c.replica(nil)
	if st == nil {
		return err
	}
	if isSingleReplica(st) {
		return c.ok()
	}
	wish, err := c.decodeStepdown()
	if err != nil {
		return err
	}
	to, err := c.svc.successor(st, wish)
	if err != nil {
		return err
	}
	if to != 0 {
		if err := st.Group().TransferLeader(to); err != nil {
			return apierr.JSRaftGeneralErrF(err)
		}
		c.svc.await(func() bool { return !st.Leads() })
	}
	return c.ok()
}

// await checks its condition every awaitStep, for at most awaitTime.
const (
	awaitTime = 2 * time.Second
	awaitStep = 10 * time.Millisecond
)

// await waits until holds returns true, for at most awaitTime.
func (s *Service) await(holds func() bool) {
	tick := s.cfg.Clock.NewTicker(awaitStep)
	defer tick.Stop()
	for end := s.cfg.Clock.Now().Add(awaitTime); !holds(); {
		select {
		case <-s.ctx.Done():
			return
		case now := <-tick.C():
			if now.After(end) {
				return
			}
		}
	}
}

func isSingleReplica(st *replica.Stream) bool { return len(st.Group().Status().Voters) <= 1 }

// successor returns the member that should take over, or 0 if the group has shrunk to one voter.
func (s *Service) successor(st *replica.Stream, wish *api.Placement) (base.ReplicaID, *apierr.Error) {
	status := st.Group().Status()
	if len(status.Voters) <= 1 {
		return 0, nil
	}
	members := []base.NodeID{st.LeaderNode()}
	for _, p := range status.Peers {
		if !p.Learner {
			members = append(members, p.Node)
		}
	}
	node, err := s.transferTarget(wish, st.LeaderNode(), members)
	if err != nil {
		return 0, err
	}
	var heir *rafthost.PeerStatus
	for i := range status.Peers {
		p := &status.Peers[i]
		switch {
		case p.Learner:
		case node != 0 && p.Node == node:
			return p.ID, nil
		case node == 0 && p.Active && (heir == nil || p.IsAheadOf(heir)):
			heir = p
		}
	}
	if heir == nil {
		return 0, apierr.JSClusterNoPeersErrF("no replacement peer connected")
	}
	return heir.ID, nil
}
