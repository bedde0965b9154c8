package meta

import (
	"slices"
	"time"

	"weir/internal/base"
)

const (
	// togetherFactor lengthens the wait for servers that went offline together, because a rack or a
	// zone usually comes back.
	togetherFactor = 4
	// LeastVoters is how many voters the meta group keeps, whether they are online or not.
	LeastVoters = 3
	// removeAfter is how long a server without replicas and vote may be offline and stay a member.
	removeAfter = 7 * 24 * time.Hour
)

// planServers decides which servers are absent, lose their votes, or leave the cluster.
func (r *round) planServers() {
	nodes := r.State.Nodes()
	missed := make(map[base.NodeID]time.Duration, len(nodes))
	for _, n := range nodes {
		missed[n.ID] = r.missedByMajority(n.ID)
	}
	for _, n := range nodes {
		if view, ok := r.Views[n.ID]; ok && view.Settings != r.Settings {
			r.Outlook.Differing = append(r.Outlook.Differing, n.Name)
		}
		switch {
		case !r.Linked(n.ID):
			r.planOffline(n, nodes, missed)
		case n.Absent:
			r.Heal.Back = append(r.Heal.Back, n.ID)
		}
	}
}

func (r *round) planOffline(n *Node, nodes []*Node, missed map[base.NodeID]time.Duration) {
	o := OfflineServer{
		Name: n.Name, For: missed[n.ID], Absent: n.Absent, Kept: r.whyKept(n, nodes),
		Replicas: r.State.loads[n.ID].Streams, Votes: onNode(r.Voters, n.ID) >= 0,
	}
	switch {
	case o.Kept != "":
	case !n.Absent:
		o.ReplacedIn = max(r.patience(n, nodes, missed)-o.For, 0)
		r.waits = r.waits || r.State.loads[n.ID].HAStreams > 0
		if o.ReplacedIn == 0 {
			r.Heal.Absent = append(r.Heal.Absent, n.ID)
		}
	case o.Votes:
		if r.canLowerMajority(nodes) && countLinked(r.Voters, r.Linked) > len(r.Voters)/2 {
			r.Demote = n
		}
	case o.For >= removeAfter && o.Replicas == 0 && !r.State.IsNamed(n.ID):
		r.Heal.Remove = append(r.Heal.Remove, n.ID)
	}
	r.Outlook.Offline = append(r.Outlook.Offline, o)
}

// canLowerMajority reports whether the meta group would need fewer servers if the absent ones lost
// their votes. Otherwise a vote costs nothing, and helps when its server returns.
func (r *round) canLowerMajority(nodes []*Node) bool {
	left := len(r.Voters)
	for _, n := range nodes {
		if n.Absent && !r.Linked(n.ID) && onNode(r.Voters, n.ID) >= 0 && r.whyKept(n, nodes) == "" {
			left--
		}
	}
	return max(left, LeastVoters)/2 < len(r.Voters)/2
}

// whyKept returns why an offline server keeps its replicas and its vote, or "".
func (r *round) whyKept(n *Node, nodes []*Node) string {
	switch {
	case r.ReplaceAfter == 0:
		return "replace_offline_after is false"
	case r.State.IsHeld(n):
		return "it is on hold"
	case !isClusterOnline(nodes, n.Cluster, r.Linked):
		return "its whole cluster is offline"
	}
	return ""
}

// missedByMajority returns the longest time for which a majority of the voters has missed a node.
func (r *round) missedByMajority(node base.NodeID) time.Duration {
	if len(r.Voters) == 0 {
		return 0
	}
	times := make([]time.Duration, len(r.Voters))
	for i, v := range r.Voters {
		times[i] = r.Views[v.Node].Missed[node]
	}
	slices.Sort(times)
	return times[(len(times)-1)/2]
}

// patience returns how long a server must be missed to be absent. A server that has just returned
// still counts as its companion, because the servers of a zone do not all return at once.
func (r *round) patience(n *Node, nodes []*Node, missed map[base.NodeID]time.Duration) time.Duration {
	isCompanion := func(o *Node) bool {
		return o != n && o.Cluster == n.Cluster && !o.Absent && missed[o.ID] > 0 && (missed[o.ID]-missed[n.ID]).Abs() <= r.ReplaceAfter/2
	}
	if slices.ContainsFunc(nodes, isCompanion) {
		return max(r.ReplaceAfter, togetherFactor*r.ReplaceAfter) // the product may overflow
	}
	return r.ReplaceAfter
}
