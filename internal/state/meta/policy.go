package meta

import (
	"slices"
	"time"

	"weir/internal/base"
)

// Policy decides how a cluster heals and balances itself. The meta leader calls Next now and then,
// and carries out the plan. The result depends only on the arguments of this call and the earlier
// ones. A new leader begins with the zero Policy, which at worst puts balancing off.
//
// policy_servers.go decides about offline servers and their votes, policy_moves.go about replicas
// that have to leave a server, and policy_balance.go about uneven clusters. The reasons are in
// metagroup's DESIGN.md.
type Policy struct {
	// shunned has the elapsed time until which a stream stays off a server that failed to take it.
	shunned  map[seat]time.Duration
	peaks    peaks
	clusters map[string]*balance
	// last is the outlook of the last round that looked at streams.
	last Outlook
	// waits means that the last round found replicas whose repair is not due yet.
	waits bool
}

// seat is a stream on a node.
type seat struct {
	group base.GroupID
	node  base.NodeID
}

// Facts are what the meta leader knows in addition to its Planner.
type Facts struct {
	Settings
	// Now ends holds and stalled moves. Elapsed measures all other times.
	Now     time.Time
	Elapsed time.Duration
	// Voters are those of the meta group.
	Voters []base.Replica
	// Views has the answers of the nodes, including the leader's own.
	Views map[base.NodeID]NodeView
	// Linked reports whether the leader has a link to a node.
	Linked func(base.NodeID) bool
	// HasFailed reports whether a node has reported that its replica does not work.
	HasFailed func(base.GroupID, base.Replica) bool
}

// NodeView is what a node tells the meta leader for the Policy.
type NodeView struct {
	Settings
	// Missed is the result of the node's Absences.
	Missed map[base.NodeID]time.Duration `json:"missed,omitempty"`
	// Evacuated means that an operator has evacuated the node since it started.
	Evacuated bool `json:"evacuated,omitempty"`
	// CaughtUp lists the streams that a repair moves away from the node, although its replicas are
	// up to date again.
	CaughtUp []base.GroupID `json:"caught_up,omitempty"`
}

// Plan is the next step of the Policy.
type Plan struct {
	Heal Heal
	// Demote is a node that should lose its vote in the meta group, or nil.
	Demote  *Node
	Outlook Outlook
}

// round is one call of Next.
type round struct {
	*Policy
	*Planner
	*Facts
	Plan
	// servers are the members, by name. They are set only if the round looks at streams.
	servers []*server
	byID    map[base.NodeID]*server
}

// Next returns the next step. It looks at streams only if the planner has their Sizes: see Pace.
func (p *Policy) Next(planner *Planner, facts *Facts) Plan {
	r := &round{Policy: p, Planner: planner, Facts: facts}
	if facts.RebalanceAfter == 0 {
		p.peaks, p.clusters = peaks{}, nil
	}
	switch pace := p.Pace(planner, facts.Settings); {
	case pace == 0:
	case planner.Sizes == nil:
		r.Outlook = p.last
	default:
		r.planMoves()
		r.forecast()
	}
	p.last = r.Outlook
	r.Outlook.Settings, r.Outlook.RebalanceIn = facts.Settings, r.rebalanceIn()
	r.expireHolds()
	p.waits = false
	r.planServers()
	return r.Plan
}

// Pace returns how often Next needs new Sizes, or 0 if it needs none. Sizes cost time for each
// stream, so a cluster with many streams gathers them less often.
func (p *Policy) Pace(planner *Planner, settings Settings) time.Duration {
	s := planner.State
	quick := 250*time.Millisecond + time.Duration(s.Len())*200*time.Microsecond
	isPressed := func(n *Node) bool {
		spaces := planner.Status(n).Spaces
		sheds := isExcluded(n) || spaces.File.IsCrowdedWith(0) || spaces.Memory.IsCrowdedWith(0)
		return s.loads[n.ID].HAStreams > 0 && (n.Absent && settings.ReplaceAfter > 0 || sheds && settings.RebalanceAfter > 0)
	}
	switch {
	case len(s.moving)+len(p.last.Moves)+len(p.last.Obstacles) > 0, slices.ContainsFunc(s.Nodes(), isPressed):
		return quick
	case settings.RebalanceAfter > 0 && p.waits:
		return max(quick, min(settings.RebalanceAfter/4, time.Minute, forecastFactor*quick))
	case settings.RebalanceAfter > 0:
		return max(quick, min(settings.RebalanceAfter/4, time.Minute))
	case p.waits:
		return forecastFactor * quick
	}
	return 0
}

// forecastFactor slows the pace while sizes are needed only for a Forecast.
const forecastFactor = 20

func isExcluded(n *Node) bool { return hasTag(n.Tags, "!jetstream") }

func (r *round) expireHolds() {
	for _, h := range r.State.Holds() {
		if r.Now.Before(h.Until) {
			r.Outlook.Holds = append(r.Outlook.Holds, h)
		} else {
			r.Heal.Expired = append(r.Heal.Expired, h)
		}
	}
}
