package meta

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// NodeStatus describes a node apart from its assignments. MaxMemory and MaxStore are its total
// limits in bytes.
type NodeStatus struct {
	Online bool
	// Older means that the node's version may not understand the log of every stream.
	Older bool
	// WrongClock means that the node's clock is wrong, so it gets a stream only if too few other
	// nodes are suitable.
	WrongClock bool
	// Follows means that the node gives away its leaderships, as one with a slow disk does. New
	// streams avoid it.
	Follows bool
	// Evacuated means that the node is about to be taken away, so it is the last to get a stream.
	Evacuated bool
	MaxMemory int64
	MaxStore  int64
	// Spaces is the node's last report. Full means that its disk is too full to take messages.
	Spaces Spaces
	Full   bool
}

// spaces returns the reported spaces, with the limits in place of a room that is not reported.
func (st *NodeStatus) spaces() Spaces {
	s := st.Spaces
	s.Memory.Room, s.File.Room = cmp.Or(s.Memory.Room, st.MaxMemory), cmp.Or(s.File.Room, st.MaxStore)
	return s
}

// Candidate is a node as placement sees it.
type Candidate struct {
	Node    base.NodeID
	Name    string
	Cluster string
	Tags    []string
	Online  bool
	// Older, WrongClock, Follows, Evacuated, Full and Spaces are as in NodeStatus.
	Older, WrongClock, Follows, Evacuated, Full bool
	Spaces                                      Spaces
	// AvailableMemory and AvailableStore are the configured maximum minus what is
	// reserved, in bytes.
	AvailableMemory int64
	AvailableStore  int64
	// NoMemory and NoStore say that the node is configured to take no streams of that storage.
	NoMemory, NoStore bool
	// HAAssets counts groups of more than one replica, the meta group included.
	HAAssets int
	Streams  int
}

// Candidates returns the nodes as candidates for placement, combining their load with their status.
func (s *State) Candidates(status func(*Node) NodeStatus) []Candidate {
	var list []Candidate
	for _, n := range s.Nodes() {
		st, load := status(n), s.loads[n.ID]
		list = append(list, Candidate{
			Node: n.ID, Name: n.Name, Cluster: n.Cluster, Tags: n.Tags,
			Online:          st.Online,
			Older:           st.Older,
			WrongClock:      st.WrongClock,
			Follows:         st.Follows,
			Evacuated:       st.Evacuated,
			Full:            st.Full,
			Spaces:          st.spaces(),
			AvailableMemory: st.MaxMemory - load.ReservedMemory,
			AvailableStore:  st.MaxStore - load.ReservedStore,
			NoMemory:        st.MaxMemory == 0,
			NoStore:         st.MaxStore == 0,
			HAAssets:        load.HAStreams + 1,
			Streams:         load.Streams,
		})
	}
	return list
}

// add counts a stream that the state does not have yet.
func (c *Candidate) add(s *Placed) {
	c.Streams++
	if len(s.Nodes) > 1 {
		c.HAAssets++
	}
	if s.Config.Storage == api.MemoryStorage {
		c.AvailableMemory -= reserved(s.Config)
	} else {
		c.AvailableStore -= reserved(s.Config)
	}
}

// PlacementRequest asks for nodes.
type PlacementRequest struct {
	// Replicas is the total number of nodes wanted. 0 means 1.
	Replicas int
	Config   *api.StreamConfig
	// Keep lists nodes that stay; they come first in the result, in this order. Prefer lists nodes
	// that are chosen before others if they are suitable, so that a move need not leave a node that
	// fits. Ignore lists nodes that are never chosen.
	Keep   []base.NodeID
	Prefer []base.NodeID
	Ignore []base.NodeID
	// IsNew means that the stream has no log yet, so an older node can take it.
	IsNew bool
	// Bytes is the size of the stream, which has to fit on each node that gets a copy.
	Bytes int64
	// OnlineOnly means that no offline node gets a copy. Strict implies that, and also refuses the
	// nodes that the copy would leave crowded.
	OnlineOnly, Strict bool
	// MaxHAAssets refuses nodes with more HA assets than that; 0: no limit.
	MaxHAAssets int
	// UniqueTag is a tag prefix. No two chosen nodes may have the same tag with that prefix.
	UniqueTag string
}

// PlaceIn tries clusters in order and returns the first with room. A cluster
// named by the configuration's placement is the only one tried.
func PlaceIn(clusters []string, req PlacementRequest, candidates []Candidate, rng *rand.Rand) (cluster string, nodes []base.NodeID, err *PlacementError) {
	if req.Config != nil && req.Config.Placement != nil && req.Config.Placement.Cluster != "" {
		clusters = []string{req.Config.Placement.Cluster}
	}
	err = new(PlacementError)
	for _, cluster := range clusters {
		nodes, failed := Place(cluster, req, candidates, rng)
		if failed == nil {
			return cluster, nodes, nil
		}
		err.merge(failed)
	}
	return "", nil, err
}

// Place chooses the nodes for a stream: first the kept nodes, then the best of the suitable nodes.
// Ties are broken at random. An offline node may be chosen, but online and kept nodes together must
// be a majority.
func Place(cluster string, req PlacementRequest, candidates []Candidate, rng *rand.Rand) ([]base.NodeID, *PlacementError) {
	replicas := max(req.Replicas, 1)
	if req.Config == nil {
		return nil, &PlacementError{Misc: true}
	}
	if len(req.Keep) >= replicas {
		return slices.Clone(req.Keep[:replicas]), nil
	}
	if len(candidates) == 0 {
		return nil, &PlacementError{NoJetStream: true}
	}
	p := &placer{PlacementRequest: req, cluster: cluster, causes: new(PlacementError)}
	suitable := p.filter(candidates)
	rng.Shuffle(len(suitable), func(i, j int) { suitable[i], suitable[j] = suitable[j], suitable[i] })
	slices.SortStableFunc(suitable, func(a, b Candidate) int { return p.compare(&a, &b) })
	suitable = p.unique(suitable, candidates)

	need, online := replicas-len(req.Keep), 0
	for _, c := range suitable {
		if c.Online {
			online++
		}
	}
	if online+len(req.Keep) < replicas/2+1 && len(suitable) >= need {
		p.causes.Offline = true
		return nil, p.causes
	}
	if len(suitable) < need {
		p.countServers(replicas, candidates)
		return nil, p.causes
	}
	nodes := slices.Clone(req.Keep)
	for _, c := range suitable[:need] {
		nodes = append(nodes, c.Node)
	}
	return nodes, nil
}

// placer is the state of one placement.
type placer struct {
	PlacementRequest
	cluster string
	causes  *PlacementError
}

// countServers records it as a cause if the cluster has too few servers.
func (p *placer) countServers(replicas int, candidates []Candidate) {
	servers := 0
	for _, c := range candidates {
		if c.Cluster == p.cluster {
			servers++
		}
	}
	if servers < replicas {
		p.causes.Replicas, p.causes.Servers = replicas, servers
	}
}

// filter drops the unsuitable nodes, and records the first reason for each.
func (p *placer) filter(candidates []Candidate) []Candidate {
	var suitable []Candidate
	for _, c := range candidates {
		if p.suits(&c) {
			suitable = append(suitable, c)
		}
	}
	return suitable
}

func (p *placer) suits(c *Candidate) bool {
	switch {
	case c.Cluster != p.cluster:
		return false
	case slices.Contains(p.Ignore, c.Node), slices.Contains(p.Keep, c.Node):
		return false
	case hasTag(c.Tags, "!jetstream"):
		p.causes.ExcludedTag = true
		return false
	case !p.tagsMatch(c):
		return false
	case p.Config.MaxBytes > 0 && p.Config.MaxBytes > p.available(c), p.takesNone(c):
		p.causes.NoStorage = true
		return false
	case p.MaxHAAssets > 0 && c.HAAssets > p.MaxHAAssets:
		p.causes.Misc = true
		return false
	case slices.Contains(p.Prefer, c.Node): // it needs no copy
	case !c.Online && (p.OnlineOnly || p.Strict):
		p.causes.Offline = true
		return false
	case !p.space(c).Fits(p.Bytes), p.Strict && p.isCrowded(c):
		p.causes.NoStorage = true
		return false
	}
	return true
}

func (p *placer) space(c *Candidate) Space { return *c.Spaces.Of(p.Config.Storage) }

// isCrowded reports whether the node would have little room left with the stream.
func (p *placer) isCrowded(c *Candidate) bool {
	return p.space(c).IsCrowdedWith(p.Bytes) || c.Full && p.Config.Storage != api.MemoryStorage
}

// takesNone reports whether the node takes no streams of this storage at all.
func (p *placer) takesNone(c *Candidate) bool {
	if p.Config.Storage == api.MemoryStorage {
		return c.NoMemory
	}
	return c.NoStore
}

// tagsMatch reports whether the node matches the placement tags, and records the first tag that it
// fails.
func (p *placer) tagsMatch(c *Candidate) bool {
	if p.Config.Placement == nil {
		return true
	}
	for _, tag := range p.Config.Placement.Tags {
		if excluded, not := strings.CutPrefix(tag, "!"); not {
			if hasTag(c.Tags, excluded) {
				addTag(&p.causes.ExcludedTags, excluded)
				return false
			}
		} else if !hasTag(c.Tags, tag) {
			addTag(&p.causes.MissingTags, tag)
			return false
		}
	}
	return true
}

func (p *placer) available(c *Candidate) int64 {
	if p.Config.Storage == api.MemoryStorage {
		return c.AvailableMemory
	}
	return c.AvailableStore
}

// compare orders the suitable nodes, best first. It prefers, in this order: online nodes, preferred
// nodes, nodes that are not evacuated, nodes of the current version, nodes that are not crowded,
// and nodes with a correct clock. A large stream then goes to the emptiest node. Other streams go
// by the fewest HA assets (if they are replicated) and the fewest streams, both relative to the
// free room. Free room alone would not do for them: nodes usually differ slightly in room, so one
// node would get all streams.
func (p *placer) compare(a, b *Candidate) int {
	first := func(x, y bool) int {
		switch {
		case x == y:
			return 0
		case x:
			return -1
		}
		return 1
	}
	if c := first(a.Online, b.Online); c != 0 {
		return c
	}
	if c := first(slices.Contains(p.Prefer, a.Node), slices.Contains(p.Prefer, b.Node)); c != 0 {
		return c
	}
	if c := first(a.Evacuated, b.Evacuated); c != 0 {
		return -c
	}
	if c := first(a.Older, b.Older); c != 0 && !p.IsNew {
		return -c
	}
	if c := first(p.isCrowded(a), p.isCrowded(b)); c != 0 {
		return -c
	}
	if c := first(a.WrongClock, b.WrongClock); c != 0 {
		return -c
	}
	if c := first(a.Follows, b.Follows); c != 0 && p.IsNew {
		return -c
	}
	if c := cmp.Compare(p.space(a).percentWith(p.Bytes), p.space(b).percentWith(p.Bytes)); c != 0 && p.Bytes >= largeStream {
		return c
	}
	if c := cmp.Compare(a.HAAssets*p.freeTenths(b), b.HAAssets*p.freeTenths(a)); c != 0 && p.Replicas > 1 {
		return c
	}
	return cmp.Compare(p.crowding(a), p.crowding(b))
}

// largeStream is the size from which a stream's bytes matter more than the number of streams.
const largeStream = 4 << 20

// freeTenths returns how many tenths of the node's room are free, rounded up, and at least 1.
func (p *placer) freeTenths(c *Candidate) int { return max(10-p.space(c).Percent()/10, 1) }

// crowding returns the node's number of streams, including the new one, per byte of free room.
func (p *placer) crowding(c *Candidate) float64 {
	free := p.available(c)
	if s := p.space(c); s.Room > 0 {
		free = min(free, s.Room-s.Stored)
	}
	return float64(c.Streams+1) / float64(max(free, 1))
}

// unique drops the nodes whose unique tag is already taken by a kept or better node. The rule does
// not apply if a placement tag itself begins with the prefix.
func (p *placer) unique(suitable, all []Candidate) []Candidate {
	if p.UniqueTag == "" || p.placementNamesUniqueTag() {
		return suitable
	}
	taken := map[string]bool{}
	for _, c := range all {
		if slices.Contains(p.Keep, c.Node) {
			taken[tagWithPrefix(c.Tags, p.UniqueTag)] = true
		}
	}
	var rest []Candidate
	for _, c := range suitable {
		tag := tagWithPrefix(c.Tags, p.UniqueTag)
		if tag == "" || taken[tag] {
			p.causes.NotUnique = true
			continue
		}
		taken[tag] = true
		rest = append(rest, c)
	}
	return rest
}

func (p *placer) placementNamesUniqueTag() bool {
	return p.Config.Placement != nil && tagWithPrefix(p.Config.Placement.Tags, p.UniqueTag) != ""
}

func hasTag(tags []string, tag string) bool {
	return slices.ContainsFunc(tags, func(t string) bool { return strings.EqualFold(t, tag) })
}

// tagWithPrefix returns the first tag with the prefix, in lower case, or "" if there is none.
func tagWithPrefix(tags []string, prefix string) string {
	prefix = strings.ToLower(prefix)
	for _, tag := range tags {
		if tag = strings.ToLower(tag); strings.HasPrefix(tag, prefix) {
			return tag
		}
	}
	return ""
}

// PlacementError says why there were no suitable peers. Its text is the
// description of the API error 10005.
type PlacementError struct {
	Offline      bool
	ExcludedTag  bool // a server tagged !jetstream
	NoStorage    bool
	NotUnique    bool
	Misc         bool
	NoJetStream  bool
	MissingTags  []string // wanted tags that a node lacked, without duplicates
	ExcludedTags []string // unwanted tags that a node had, without the "!"
	// Replicas and Servers are set if the cluster has fewer servers than the wanted replicas.
	Replicas, Servers int
}

const noSuitablePeers = "no suitable peers for placement"

func (e *PlacementError) Error() string {
	var b strings.Builder
	b.WriteString(noSuitablePeers)
	for _, cause := range []struct {
		seen bool
		text string
	}{
		{e.Offline, "peer offline"},
		{e.ExcludedTag, "exclude tag set"},
		{e.NoStorage, "insufficient storage"},
		{e.NotUnique, "server tag not unique"},
		{e.Misc, "miscellaneous issue"},
		{e.NoJetStream, "jetstream not enabled in cluster"},
	} {
		if cause.seen {
			b.WriteString(", " + cause.text)
		}
	}
	writeTags(&b, "tags not matched", e.MissingTags)
	writeTags(&b, "tags excluded", e.ExcludedTags)
	if b.Len() == len(noSuitablePeers) && e.Servers > 0 {
		fmt.Fprintf(&b, ": %d replicas need %[1]d servers, the cluster has %d", e.Replicas, e.Servers)
	}
	return b.String()
}

func writeTags(b *strings.Builder, cause string, tags []string) {
	if len(tags) > 0 {
		b.WriteString(", " + cause + " ['" + strings.Join(tags, "', '") + "']")
	}
}

// merge adds the causes of another attempt.
func (e *PlacementError) merge(o *PlacementError) {
	e.Offline = e.Offline || o.Offline
	e.ExcludedTag = e.ExcludedTag || o.ExcludedTag
	e.NoStorage = e.NoStorage || o.NoStorage
	e.NotUnique = e.NotUnique || o.NotUnique
	e.Misc = e.Misc || o.Misc
	e.NoJetStream = e.NoJetStream || o.NoJetStream
	e.Replicas, e.Servers = max(e.Replicas, o.Replicas), max(e.Servers, o.Servers)
	for _, tag := range o.MissingTags {
		addTag(&e.MissingTags, tag)
	}
	for _, tag := range o.ExcludedTags {
		addTag(&e.ExcludedTags, tag)
	}
}

func addTag(tags *[]string, tag string) {
	if !slices.Contains(*tags, tag) {
		*tags = append(*tags, tag)
	}
}
