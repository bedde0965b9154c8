package metagroup

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/jetstream/peers"
	"weir/internal/links/rpc"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// Every member measures how long it has missed the others. The leader gathers these times and the
// sizes of streams, asks meta.Policy for the next step, and carries it out. See DESIGN.md.

// healing is a member's state for that work.
type healing struct {
	mu       sync.Mutex
	absences meta.Absences
	// leaders are the settings of the last meta leader that asked for this node's view, or nil.
	leaders atomic.Pointer[meta.Settings]

	rounds base.Coalescer
	// hasNews means that the next round should look at streams, and isOutdated that it needs new
	// views and sizes for that.
	hasNews, isOutdated atomic.Bool
	outlook             atomic.Pointer[meta.Outlook]
	lines               moveLines
	tenure              *tenure // only healOnce uses it
}

// tenure is what a leader has gathered during one term. The times are elapsed times.
type tenure struct {
	term             uint64
	policy           meta.Policy
	views            map[base.NodeID]meta.NodeView
	sizes            *meta.Sizes
	viewsAt, sizesAt time.Duration
}

// The method numbers are part of the wire format.
var (
	// methodView tells a node the leader's settings, and returns the node's view.
	methodView = rpc.Method[meta.Settings, meta.NodeView]{Number: 54, Limit: time.Second}
	// methodEvacuated tells a node that an operator evacuates it.
	methodEvacuated = rpc.Method[rpc.None, rpc.None]{Number: 55, Limit: time.Second}
)

const (
	// healBeat is how often a member checks its links, and the leader asks the policy. It is a
	// fraction of the shortest time that can be configured.
	healBeat = 250 * time.Millisecond
	// longestStep is the most that one beat counts, however long the process was suspended.
	longestStep = 2 * healBeat
	// viewsEvery is how often the leader gathers views while no server is about to be replaced.
	viewsEvery = 5 * time.Second
	// After a round that has looked at streams, the leader pauses for roundPause plus streamPause
	// for each stream of the cluster.
	roundPause, streamPause = 10 * time.Millisecond, 10 * time.Microsecond
)

func (m *Member) handleHealingCalls() {
	methodView.Handle(m.cfg.Calls, func(_ context.Context, _ base.NodeID, s meta.Settings) (meta.NodeView, error) {
		return m.viewFor(s), nil
	})
	methodEvacuated.Handle(m.cfg.Calls, func(context.Context, base.NodeID, rpc.None) (rpc.None, error) {
		m.markEvacuated()
		return rpc.None{}, nil
	})
}

// Heal does this member's part in healing the cluster, until the node stops.
func (m *Member) Heal() {
	last := m.cfg.Clock.Elapsed()
	m.cfg.Every(healBeat, func(time.Time) {
		now := m.cfg.Clock.Elapsed()
		m.countAbsences(min(now-last, longestStep))
		last = now
		m.healing.lines.flush(now, m.cfg.Logger)
		m.healSoon()
	})
}

func (m *Member) countAbsences(step time.Duration) {
	g, h, settings := m.MetaReplica(), &m.healing, m.cfg.Server.Settings()
	if g == nil {
		return
	}
	if leaders := h.leaders.Load(); leaders != nil {
		settings = *leaders
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	g.View(func(s *meta.State) { h.absences.Add(step, settings.ReplaceAfter, s, g.Voters(), m.cfg.Peers.Linked) })
}

// viewFor returns this node's view for a leader with the given settings.
func (m *Member) viewFor(leaders meta.Settings) meta.NodeView {
	h := &m.healing
	h.leaders.Store(&leaders)
	view := meta.NodeView{Settings: m.cfg.Server.Settings(), Evacuated: m.cfg.Peers.Status(m.cfg.Identity.Node).Evacuated, CaughtUp: m.caughtUpAgain()}
	h.mu.Lock()
	defer h.mu.Unlock()
	view.Missed = h.absences.Missed()
	return view
}

// caughtUpAgain returns meta.NodeView.CaughtUp.
func (m *Member) caughtUpAgain() (groups []base.GroupID) {
	m.View(func(s *meta.State) { groups = s.RepairsOf(m.cfg.Identity.Node) })
	return slices.DeleteFunc(groups, func(id base.GroupID) bool { return !m.cfg.Server.KeepsUp(id) })
}

func (m *Member) markEvacuated() {
	m.cfg.Peers.Change(func(own *peers.Status) { own.Evacuated = true })
}

func (m *Member) healSoon() {
	if m.LeadsMeta() && m.cfg.Cluster != "" {
		m.healing.rounds.Run(m.cfg.Spawn, m.healOnce)
	} else {
		m.healing.outlook.Store(nil)
	}
}

// healOnce is one round of the leader. The next round repeats whatever fails.
func (m *Member) healOnce() {
	g, h := m.MetaReplica(), &m.healing
	if !g.Leads() || m.cfg.Context.Err() != nil {
		return
	}
	if term := g.Leader().Term; h.tenure == nil || h.tenure.term != term {
		h.tenure = &tenure{term: term}
	}
	facts, sizes := m.gatherFacts(g, h.tenure)
	var plan meta.Plan
	pause := roundPause
	m.PlanMoves(sizes, func(p *meta.Planner) {
		plan = h.tenure.policy.Next(p, facts)
		pause += time.Duration(p.State.Len()) * streamPause
	})
	m.logOutlook(h.outlook.Swap(&plan.Outlook), &plan.Outlook)
	if err := m.carryOut(g, &plan); err != nil {
		m.cfg.Logger.Debugf("Heal the cluster: %v", err)
	}
	if sizes != nil {
		m.cfg.Pause(pause)
	}
}

// gatherFacts asks the other nodes for what is due. sizes is nil if this round need not look at
// streams.
func (m *Member) gatherFacts(g *Replica, t *tenure) (facts *meta.Facts, sizes *meta.Sizes) {
	h, settings, now := &m.healing, m.cfg.Server.Settings(), m.cfg.Clock.Elapsed()
	var pace time.Duration
	var isMissing bool
	m.Plan(func(p *meta.Planner) {
		pace = t.policy.Pace(p, settings)
		isMissing = slices.ContainsFunc(p.State.Nodes(), func(n *meta.Node) bool { return !n.Absent && !m.cfg.Peers.Linked(n.ID) })
	})
	isOutdated, hasNews := h.isOutdated.Swap(false), h.hasNews.Swap(false)
	switch {
	case pace == 0:
		t.sizes = nil
	case t.sizes == nil || isOutdated || now-t.sizesAt >= pace:
		t.sizes, t.sizesAt, hasNews, isOutdated = m.GatherSizes(m.cfg.Context), now, true, true
	}
	if t.views == nil || isOutdated || isMissing || now-t.viewsAt >= viewsEvery {
		t.views, t.viewsAt = m.gatherViews(settings, t.views), now
	}
	if hasNews {
		sizes = t.sizes
	}
	return &meta.Facts{
		Settings: settings, Now: m.cfg.Server.Now(), Elapsed: now, Voters: g.Voters(), Views: t.views, Linked: m.cfg.Peers.Linked,
		HasFailed: func(group base.GroupID, r base.Replica) bool { return m.cfg.Peers.FailureOf(group, r) != nil },
	}, sizes
}

// gatherViews asks the linked nodes for their views. A node that does not answer misses no other
// node, and is otherwise taken to be as before.
func (m *Member) gatherViews(settings meta.Settings, before map[base.NodeID]meta.NodeView) map[base.NodeID]meta.NodeView {
	views := map[base.NodeID]meta.NodeView{m.cfg.Identity.Node: m.viewFor(settings)}
	methodView.CallAll(m.cfg.Context, m.cfg.Calls, settings, func(from base.NodeID, view meta.NodeView, err error) {
		if err == nil {
			views[from] = view
		} else if view, ok := before[from]; ok {
			view.Missed, view.CaughtUp = nil, nil
			views[from] = view
		}
	})
	return views
}

func (m *Member) carryOut(g *Replica, plan *meta.Plan) error {
	ctx, cancel := context.WithTimeout(m.cfg.Context, proposalTimeout)
	defer cancel()
	if !plan.Heal.IsEmpty() {
		if err := proposeHealing(ctx, g, &plan.Heal); err != nil {
			return err
		}
		m.reportServers(&plan.Heal)
	}
	if plan.Demote == nil {
		return nil
	}
	return m.demote(ctx, g, plan.Demote)
}

// demote takes the vote of an absent node. reconcileLoop gives it back when the node has caught up.
func (m *Member) demote(ctx context.Context, g *Replica, n *meta.Node) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	status := g.Group().Status()
	change, ok := members.Demotion(&status, n.Replica, meta.LeastVoters)
	if !ok {
		return nil
	}
	if err := g.Group().ChangeMembers(ctx, change); err != nil {
		return err
	}
	m.cfg.Logger.Noticef("JetStream server %s has no vote in the meta group until it is online again: %d voters remain", n.Name, len(status.Voters)-1)
	return nil
}

func proposeHealing(ctx context.Context, g *Replica, body meta.Body) *apierr.Error {
	result, err := g.Propose(ctx, body)
	if err != nil {
		return apierr.JSClusterNotAvailErr
	}
	return result.Err
}

// Hold suspends the automatic changes that concern a server for the time d. Without a name it does
// so for all servers. A time of 0 ends that hold. This node must lead the meta group.
func (m *Member) Hold(ctx context.Context, server string, d time.Duration) *apierr.Error {
	if !m.LeadsMeta() {
		return apierr.JSClusterNotAvailErr
	}
	cmd := &meta.HoldSet{Server: server}
	if d > 0 {
		cmd.Until = m.cfg.Server.Now().Add(d).UTC()
	}
	defer m.healSoon()
	return proposeHealing(ctx, m.MetaReplica(), cmd)
}

// NoteEvacuated keeps balancing and placement from giving replicas to a node until it restarts. The
// node itself remembers that, so a node that cannot be told is treated as if it had restarted.
func (m *Member) NoteEvacuated(ctx context.Context, node base.NodeID) {
	if node == m.cfg.Identity.Node {
		m.markEvacuated()
	} else if _, err := methodEvacuated.Call(ctx, m.cfg.Calls, node, rpc.None{}); err != nil {
		m.cfg.Logger.Debugf("Tell server %s that it is evacuated: %v", m.NodeName(node), err)
	}
	m.healing.isOutdated.Store(true)
}

// Outlook returns the result of the last round, which must not be changed. It returns nil unless
// this node leads the meta group of a cluster.
func (m *Member) Outlook() *meta.Outlook {
	if !m.LeadsMeta() {
		return nil
	}
	return m.healing.outlook.Load()
}
