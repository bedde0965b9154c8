package metagroup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// leaderChanged reacts to a change of the meta group's leader.
func (m *Member) leaderChanged(before, now *rafthost.LeaderInfo) {
	if now.Leader != 0 && (before.Leader != now.Leader || before.Term != now.Term) {
		m.Measures.MetaLeaders.Add(1)
	}
	switch {
	case now.Self && now.Ready && !(before.Self && before.Ready):
		m.cfg.Logger.Noticef("JetStream cluster new metadata leader: self")
		m.cfg.Server.Elected()
		m.Reconcile()
		m.RestoreReplicas()
	case now.Leader != 0 && before.Leader != now.Leader && !now.Self:
		m.UpdateSelf()
		m.cfg.Logger.Noticef("JetStream cluster new metadata leader: %s/%s", m.NodeName(now.LeaderNode), m.clusterOf(now.LeaderNode))
	}
}

// firstCommand returns the command that initialises the meta group with its founding nodes.
func (m *Member) firstCommand(voters []base.Replica) *meta.MetaInit {
	cmd := &meta.MetaInit{ClusterID: m.boot.Membership().ClusterID, Format: base.Format}
	for _, r := range voters {
		protocol := m.protocolOf(r.Node)
		if protocol < 0 {
			protocol = base.OldestProtocol
		}
		cmd.Format = min(cmd.Format, base.FormatOf(protocol))
		name := cmp.Or(m.boot.Membership().NameOf(r.Node), m.NodeName(r.Node), r.Node.String())
		// The tags allow a first stream to be placed before the node has reported its storage
		// limits.
		join := meta.NodeJoin{Name: name, Node: r.Node, Cluster: m.clusterOf(r.Node), Tags: m.cfg.Peers.Peer(r.Node).Tags}
		if r.Node == m.cfg.Identity.Node {
			self := m.cfg.Server.Self()
			join.Tags, join.Room = self.Tags, self.Room
		}
		cmd.Nodes = append(cmd.Nodes, meta.NodeSpec{NodeJoin: join, Replica: r.ID})
	}
	return cmd
}

// selfOutdated reports whether this node's entry in the meta state differs from its configuration.
// The name of a standalone server is ignored, because it may change at each start.
func (m *Member) selfOutdated() bool {
	x, self := m.NodeByID(m.cfg.Identity.Node), m.cfg.Server.Self()
	return x != nil && !x.Removed && (x.Cluster != m.cfg.Cluster || m.misnamed(x) || !slices.Equal(x.Tags, self.Tags) || x.Room != self.Room)
}

// misnamed reports whether this node is in a cluster and has another name in the meta state, which
// happens if it ran standalone before.
func (m *Member) misnamed(self *meta.Node) bool {
	return m.cfg.Cluster != "" && self.Name != m.cfg.Name
}

// UpdateSelf asks the meta leader to correct this node's entry in the meta state.
func (m *Member) UpdateSelf() {
	g := m.MetaReplica()
	if g == nil || g.Leads() || !m.selfOutdated() {
		return
	}
	m.updatingSelf.Run(m.cfg.Spawn, func() {
		for m.selfOutdated() && !g.Leads() {
			req := m.cfg.Server.Self()
			req.Member = true
			ctx, cancel := context.WithTimeout(m.cfg.Context, m.cfg.Peers.Patience(callTimeout))
			_, err := MethodJoin.Call(ctx, m.cfg.Calls, g.Leader().LeaderNode, req)
			cancel()
			if err != nil {
				m.cfg.Logger.Debugf("Correct this node's entry in the meta group: %v", err)
			}
			if !m.cfg.Pause(time.Second) {
				return
			}
		}
	})
}

// selfCorrection returns the next command that corrects this node's entry in the meta state.
func (m *Member) selfCorrection() meta.Body {
	name, self := m.cfg.Name, m.cfg.Server.Self()
	if x := m.NodeByID(self.Node); x != nil {
		name = x.Name
		if m.misnamed(x) {
			return &meta.NodeRename{Node: self.Node, Name: m.cfg.Name}
		}
	}
	return &meta.NodeJoin{Name: name, Node: self.Node, Cluster: self.Cluster, Tags: self.Tags, Room: self.Room, Member: true}
}

// Candidates returns the nodes that a stream may be placed on.
func (m *Member) Candidates() []meta.Candidate {
	var list []meta.Candidate
	m.View(func(s *meta.State) { list = s.Candidates(m.status) })
	return list
}

// status returns the facts about a node that placement needs. A node that has not reported its
// storage limits is assumed to have the same limits as this node. A node that is shutting down
// counts as offline.
func (m *Member) status(x *meta.Node) meta.NodeStatus {
	room, status := x.Room, m.cfg.Peers.Status(x.ID)
	if room == (meta.Room{}) {
		room = m.cfg.Server.Self().Room
	}
	return meta.NodeStatus{
		Online: m.cfg.Peers.Linked(x.ID) && (!status.Draining || status.Follows), Older: x.ID != m.cfg.Identity.Node && m.cfg.Peers.Protocol(x.ID) < base.Protocol,
		WrongClock: status.WrongClock, Follows: status.Follows, Evacuated: status.Evacuated, MaxMemory: room.MaxMemory, MaxStore: room.MaxStore, Spaces: status.Spaces, Full: status.Full,
	}
}

// Plan calls f with a planner for the meta state. f must not keep the planner. Plan returns false
// if this node has no meta state yet.
func (m *Member) Plan(f func(*meta.Planner)) bool {
	m.planning.Lock()
	defer m.planning.Unlock()
	return m.View(func(s *meta.State) {
		p := m.cfg.Server.Planner()
		p.State, p.Status = s, m.status
		f(&p)
	})
}

// TransferLeader hands the leadership of the meta group to the member on the node to. If to is 0,
// it picks the member with the longest log.
func (m *Member) TransferLeader(to base.NodeID) error {
	g := m.MetaReplica()
	if g == nil || !g.Leads() {
		return ErrNoLeader
	}
	status := g.Group().Status()
	heirs := slices.DeleteFunc(slices.Clone(status.Voters), func(r base.Replica) bool { return to != 0 && r.Node != to })
	if heir := members.Heir(&status, heirs); heir != 0 {
		return g.Group().TransferLeader(heir)
	}
	return errors.New("no other member can lead the meta group")
}

// isUnderReplicated reports whether a stream has fewer replicas than configured. That happens when
// a stream loses a replica and no node is free for a replacement.
func isUnderReplicated(a *meta.Assignment) bool { return len(a.Replicas) < a.Config.Replicas }

// RestoreReplicas makes the meta leader add the replicas that streams lack. It is called when a
// server may have become available for them: a node has joined or is linked again.
func (m *Member) RestoreReplicas() {
	if g := m.MetaReplica(); g != nil && g.Leads() {
		m.restoring.Run(m.cfg.Spawn, m.restoreAllReplicas)
	}
}

// restoreAllReplicas handles each stream once. It handles them one at a time, so that each
// placement accounts for the earlier ones. A stream that cannot get a replica now is tried again
// with the next call.
func (m *Member) restoreAllReplicas() {
	g := m.MetaReplica()
	var list []*meta.Assignment
	g.View(func(s *meta.State) {
		s.All(func(a *meta.Assignment) bool {
			if isUnderReplicated(a) || s.IsLeftBehind(a) {
				list = append(list, a)
			}
			return true
		})
	})
	if len(list) == 0 {
		return
	}
	sizes := m.GatherSizes(m.cfg.Context)
	for _, a := range list {
		var c meta.Body
		m.PlanMoves(sizes, func(p *meta.Planner) {
			if now := p.State.ByGroup(a.Group); now != nil {
				c = p.Refill(now)
			}
		})
		if c == nil {
			continue
		}
		r, err := g.Propose(m.cfg.Context, c)
		switch {
		case err != nil: // the next leader repeats the search
			m.cfg.Logger.Debugf("Refill stream %s > %s: %v", a.Account, a.Name, err)
			return
		case r.Err == nil && !r.Stale:
			m.cfg.Logger.Noticef("JetStream stream %s > %s was under-replicated: adding replicas", a.Account, a.Name)
		}
	}
}

// reconcileLoop performs the meta leader's duties: it proposes the group's first command and keeps
// the Raft members in line with the meta state. It returns when nothing is left to do or another
// node leads.
func (m *Member) reconcileLoop() {
	var pause time.Duration
	for g := m.MetaReplica(); g.Leads() && m.cfg.Context.Err() == nil; {
		ctx, cancel := context.WithTimeout(m.cfg.Context, proposalTimeout)
		done, err := m.reconcileOnce(ctx, g)
		cancel()
		if err != nil {
			m.cfg.Logger.Warnf("JetStream meta group: %v", err)
		}
		if done {
			return
		}
		if pause = members.NextPause(pause); !m.cfg.Pause(pause) {
			return
		}
	}
}

func (m *Member) reconcileOnce(ctx context.Context, g *Replica) (done bool, err error) {
	var wanted []base.Replica
	var initialised, hasOldFormat bool
	g.View(func(s *meta.State) {
		wanted = s.MetaReplicas()
		initialised = s.ClusterID() != ""
		hasOldFormat = s.RecordsOldFormat()
	})
	if !initialised {
		_, err := g.Propose(ctx, m.firstCommand(g.Voters()))
		return false, err
	}
	if hasOldFormat {
		// This server accepts all that base.OldestFormat has. Members of base.OldestPeer use its
		// rules for the streams that they lead only once the format is recorded.
		_, err := g.Propose(ctx, &meta.FormatRaise{Format: base.OldestFormat})
		return false, err
	}
	if m.selfOutdated() {
		_, err := g.Propose(ctx, m.selfCorrection())
		return false, err
	}
	m.healSoon()
	m.changing.Lock()
	defer m.changing.Unlock()
	status := g.Group().Status()
	if m.Removed() != nil {
		stay := slices.DeleteFunc(slices.Clone(wanted), func(r base.Replica) bool { return r.ID == g.ID() })
		if to := members.Heir(&status, stay); to != 0 {
			return false, g.Group().TransferLeader(to)
		}
	}
	step := members.NextAmong(wanted, status, m.cfg.Peers.Linked)
	switch {
	case step.TransferTo != 0:
		return false, g.Group().TransferLeader(step.TransferTo)
	case step.IsEmpty():
		return step.Waits == nil, nil
	}
	return false, g.Group().ChangeMembers(ctx, step.MemberChange)
}
