package meta

import (
	"math/rand/v2"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// Planner chooses the nodes for commands that name nodes. It uses the current state, and Apply
// checks the choice again.
type Planner struct {
	State  *State
	Status func(*Node) NodeStatus
	// MaxHAAssets and UniqueTag are as in PlacementRequest.
	MaxHAAssets int
	UniqueTag   string
	Rand        *rand.Rand
	// Clusters lists, in order, the clusters that a stream may go to unless its placement names a
	// cluster. An existing stream stays in its cluster if that cluster is suitable.
	Clusters []string
	// Placed lists new streams that the state may not have yet. They count towards the load of
	// their nodes, because otherwise streams that are created at the same time would all be given
	// the same room.
	Placed []Placed
	// Sizes has the sizes of the streams. If it is nil, every stream counts as empty.
	Sizes *Sizes
	// FarAmong, unless nil, returns those of a stream's nodes that are far from the others.
	FarAmong func([]base.NodeID) []base.NodeID
}

// Placed is a new stream with the nodes that were chosen for it.
type Placed struct {
	Account string
	Config  *api.StreamConfig
	Nodes   []base.NodeID
}

// Create chooses the nodes of a new stream in the first cluster that has room, and picks an online
// node among them as the first leader. If no cluster has room, the error is 10005.
func (p *Planner) Create(config *api.StreamConfig) (cluster string, nodes []base.NodeID, preferred base.NodeID, err *apierr.Error) {
	req := p.request(config)
	req.IsNew = true
	cluster, nodes, failed := PlaceIn(p.Clusters, req, p.candidates(), p.Rand)
	if failed != nil {
		return "", nil, 0, apierr.JSClusterNoPeersErrF(failed)
	}
	var online []base.NodeID
	for _, node := range nodes {
		if p.online(node) {
			online = append(online, node)
		}
	}
	follows := func(node base.NodeID) bool { return p.Status(p.State.NodeByID(node)).Follows }
	if leaders := slices.DeleteFunc(slices.Clone(online), follows); len(leaders) > 0 {
		online = leaders
	}
	if p.FarAmong != nil {
		far := p.FarAmong(nodes)
		if near := slices.DeleteFunc(slices.Clone(online), func(n base.NodeID) bool { return slices.Contains(far, n) }); len(near) > 0 {
			online = near
		}
	}
	if len(online) > 0 {
		preferred = online[p.Rand.IntN(len(online))]
	}
	return cluster, nodes, preferred, nil
}

// home returns the cluster that a stream is in.
func (p *Planner) home(a *Assignment) string { return p.State.ClusterOf(a) }

// fromHome returns the clusters that a stream may move to, starting with its own.
func (p *Planner) fromHome(a *Assignment) []string {
	home := p.home(a)
	return append([]string{home}, slices.DeleteFunc(slices.Clone(p.Clusters), func(c string) bool { return c == home })...)
}

// Update chooses the nodes for an update to the configuration next. nodes is nil if the update
// neither scales nor moves the stream. Scaling up keeps the current nodes. Scaling down keeps the
// leader first, then the online nodes. A move keeps the nodes that suit the new placement. The
// errors are 10005, 10123 for a scale together with a move, and 10047 or 10028 if the remaining
// nodes have no room for a higher max_bytes.
//
// A scale may omit the stream's placement. No entry may both move and scale, so such an update has
// to be preceded by the command from Unplace.
func (p *Planner) Update(a *Assignment, next *api.StreamConfig, leader base.NodeID) (cluster string, nodes []base.NodeID, err *apierr.Error) {
	req, clusters := p.copyRequest(a, next), []string{p.home(a)}
	scales := next.Replicas != a.Config.Replicas
	moves := !samePlacement(a.Config.Placement, next.Placement) && !LosesPlacement(a, next)
	if moves && scales {
		return "", nil, apierr.JSStreamMoveAndScaleErr
	}
	if !moves {
		if err := p.checkGrowth(a, next); err != nil {
			return "", nil, err
		}
	}
	switch have := len(a.Replicas); {
	case moves:
		req.Prefer, clusters = a.Nodes(), p.fromHome(a)
	case !scales:
		return a.Cluster, nil, nil
	case next.Replicas <= have:
		return a.Cluster, p.shrink(a, next.Replicas, leader), nil
	default:
		req.Keep = a.Nodes()
	}
	cluster, nodes, failed := PlaceIn(clusters, req, p.candidates(), p.Rand)
	if failed != nil {
		return "", nil, apierr.JSClusterNoPeersErrF(failed)
	}
	return cluster, nodes, nil
}

// MayCopy reports whether an update to the configuration next may copy the stream to other nodes.
func MayCopy(a *Assignment, next *api.StreamConfig) bool {
	return next.Replicas > len(a.Replicas) || !samePlacement(a.Config.Placement, next.Placement)
}

// LosesPlacement reports whether an update scales a stream and omits its placement.
func LosesPlacement(a *Assignment, next *api.StreamConfig) bool {
	return next.Replicas != a.Config.Replicas && next.Placement == nil && !samePlacement(a.Config.Placement, nil)
}

// Unplace returns a command that removes the placement from a stream's configuration. The replicas
// stay where they are.
func Unplace(a *Assignment) (*StreamUpdate, *apierr.Error) {
	raw, err := editConfig(a.RawConfig, map[string]any{"placement": nil})
	if err != nil {
		return nil, apierr.JSStreamUpdateErrF(err)
	}
	return &StreamUpdate{Account: a.Account, Name: a.Name, Config: raw, IfRevision: a.Revision}, nil
}

// checkGrowth returns an error if the stream's nodes have no room for the additional bytes that the
// next configuration reserves.
func (p *Planner) checkGrowth(a *Assignment, next *api.StreamConfig) *apierr.Error {
	more := reserved(next) - reserved(a.Config)
	if more <= 0 {
		return nil
	}
	for _, c := range p.candidates() {
		if onNode(a.Replicas, c.Node) < 0 {
			continue
		}
		switch {
		case a.Storage() == api.MemoryStorage && more > c.AvailableMemory:
			return apierr.JSMemoryResourcesExceededErr
		case a.Storage() != api.MemoryStorage && more > c.AvailableStore:
			return apierr.JSStorageResourcesExceededErr
		}
	}
	return nil
}

// Move chooses the nodes for a move that does not change the configuration. away is a node to
// leave, or 0. cluster is the target cluster, or "" for any. tags are the tags that the nodes must
// have; if there are none, the stream's placement tags apply. Current nodes that fit are kept.
// If the request names a node to leave and too few nodes have the tags for all replicas, only the
// replica on that node moves.
func (p *Planner) Move(a *Assignment, away base.NodeID, cluster string, tags []string) (string, []base.NodeID, *apierr.Error) {
	config, placement := *a.Config, api.Placement{Cluster: cluster, Tags: tags}
	if own := a.Config.Placement; own != nil && len(tags) == 0 {
		placement.Tags = own.Tags
	}
	config.Placement = &placement
	req, candidates := p.copyRequest(a, &config), p.candidates()
	req.OnlineOnly = true
	req.Prefer = slices.DeleteFunc(a.Nodes(), func(n base.NodeID) bool { return n == away })
	if away != 0 {
		req.Ignore = []base.NodeID{away}
	}
	target, nodes, failed := PlaceIn(p.fromHome(a), req, candidates, p.Rand)
	if failed == nil {
		return target, nodes, nil
	}
	if home := p.home(a); away != 0 && (cluster == "" || cluster == home) {
		req.Keep, req.Replicas = req.Prefer, len(req.Prefer)+1
		if nodes, failed := Place(home, req, candidates, p.Rand); failed == nil {
			return home, nodes, nil
		}
	}
	return "", nil, apierr.JSClusterNoPeersErrF(failed)
}

// shrink chooses the nodes to keep: first the leader, then the online members, then the others. A
// leader that is offline gets no preference, because it may have just failed.
func (p *Planner) shrink(a *Assignment, replicas int, leader base.NodeID) []base.NodeID {
	rank := func(node base.NodeID) int {
		switch {
		case !p.online(node):
			return 2
		case node != leader:
			return 1
		}
		return 0
	}
	nodes := a.Nodes()
	slices.SortStableFunc(nodes, func(x, y base.NodeID) int { return rank(x) - rank(y) })
	return nodes[:min(max(replicas, 1), len(nodes))]
}

// Replacement returns a node to take over a stream's replica from the node from, or 0 if there is
// none. The node is online, is in the stream's cluster, matches its placement and has room.
func (p *Planner) Replacement(a *Assignment, from base.NodeID) base.NodeID {
	return p.replacement(a, from, p.candidates())
}

// Refill returns a command that gives a stream the replicas that it lacks because there were too
// few nodes. A replica on a removed node moves to another node, and missing replicas are added on
// nodes that are up. Refill returns nil if the stream lacks nothing or no node is available.
func (p *Planner) Refill(a *Assignment) Body {
	if a.Reconfig != nil || a.Survey != nil || a.Restoring {
		return nil
	}
	// Counting the copies that are under way takes a pass over all streams, and thousands may be
	// refilled in a row. So that is done only for a large stream that has somewhere to go.
	c := p.refill(a, p.State.Candidates(p.Status))
	if c == nil || p.Sizes.Of(a.Group) < largeStream {
		return c
	}
	return p.refill(a, p.candidates())
}

func (p *Planner) refill(a *Assignment, candidates []Candidate) Body {
	var offline []base.NodeID
	for _, c := range candidates {
		if !c.Online {
			offline = append(offline, c.Node)
		}
	}
	for _, r := range a.Replicas {
		if !p.State.isRemoved(r.Node) {
			continue
		}
		if to := p.replacement(a, r.Node, candidates); to != 0 {
			return &PeerRemove{Account: a.Account, Name: a.Name, Node: r.Node, Replacement: to, IfRevision: a.Revision}
		}
		return nil
	}
	req := p.copyRequest(a, a.Config)
	for req.Keep, req.Ignore = a.Nodes(), slices.Concat(a.Avoid, offline); req.Replicas > len(req.Keep); req.Replicas-- {
		if nodes, failed := Place(p.home(a), req, candidates, p.Rand); failed == nil {
			return &StreamUpdate{Account: a.Account, Name: a.Name, Config: a.RawConfig, IfRevision: a.Revision, Nodes: nodes, Cluster: a.Cluster}
		}
	}
	return nil
}

// RemoveNode finds a replacement node for every replica on a node.
func (p *Planner) RemoveNode(from base.NodeID) []Remap {
	candidates := p.candidates()
	var remaps []Remap
	for _, id := range p.State.groupIDs() {
		a := p.State.groups[id]
		if onNode(a.Replicas, from) < 0 {
			continue
		}
		to := p.replacement(a, from, candidates)
		if to == 0 {
			continue
		}
		remaps = append(remaps, Remap{Group: id, Node: to})
		for i := range candidates {
			if candidates[i].Node == to {
				candidates[i].assign(a, p.Sizes.Of(id))
			}
		}
	}
	return remaps
}

// assign adds a planned replica of a stream to the candidate's load.
func (c *Candidate) assign(a *Assignment, bytes int64) {
	c.Spaces.Of(a.Storage()).Stored += bytes
	c.Streams++
	if len(a.Replicas) > 1 {
		c.HAAssets++
	}
	c.AvailableMemory -= a.reservedMemory()
	c.AvailableStore -= a.reservedStore()
}

func (p *Planner) replacement(a *Assignment, from base.NodeID, candidates []Candidate) base.NodeID {
	req := p.copyRequest(a, a.Config)
	req.Ignore, req.OnlineOnly = []base.NodeID{from}, true
	for _, node := range a.Nodes() {
		if node != from {
			req.Keep = append(req.Keep, node)
		}
	}
	req.Replicas = len(req.Keep) + 1
	nodes, failed := Place(p.home(a), req, candidates, p.Rand)
	if failed != nil {
		return 0
	}
	return nodes[len(nodes)-1]
}

func (p *Planner) request(config *api.StreamConfig) PlacementRequest {
	return PlacementRequest{Replicas: config.Replicas, Config: config, MaxHAAssets: p.MaxHAAssets, UniqueTag: p.UniqueTag}
}

// copyRequest is a request for nodes that get a copy of an existing stream.
func (p *Planner) copyRequest(a *Assignment, config *api.StreamConfig) PlacementRequest {
	req := p.request(config)
	req.Bytes = p.Sizes.Of(a.Group)
	return req
}

func (p *Planner) candidates() []Candidate {
	list := p.State.Candidates(p.Status)
	p.Sizes.correct(p.State, list)
	for _, s := range p.Placed {
		if p.State.Stream(s.Account, s.Config.Name) != nil {
			continue
		}
		for i := range list {
			if slices.Contains(s.Nodes, list[i].Node) {
				list[i].add(&s)
			}
		}
	}
	return list
}

func (p *Planner) online(id base.NodeID) bool {
	n := p.State.NodeByID(id)
	return n != nil && !n.Removed && p.Status(n).Online
}
