package meta

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// This file has the Policy's picture of the servers, and its choice among them.

const (
	// replicaWeight is what a replica weighs in addition to its bytes, so that tiny streams are
	// spread, too.
	replicaWeight = 256 << 10
	// A server receives up to largeCopies replicas at a time, or up to smallCopies that together
	// have at most smallBytes.
	largeCopies, smallCopies = 4, 128
	smallBytes               = 64 << 20
	// roomyPercent is up to which share of its room balancing fills a server. It is well below the
	// share at which the server gives replicas away again.
	roomyPercent = 70
)

// stream is an assignment with its size, now and at its recent peak.
type stream struct {
	*Assignment
	bytes, peak int64
	planned     bool // this round has begun a move of it
}

// server is a member as it will be when all moves have ended.
type server struct {
	Candidate
	node                    *Node
	linked, held, evacuated bool
	// streams are those with a wanted replica here when the round began.
	streams []*stream
	// wanted counts the bytes of the wanted replicas, and atPeak their peaks. Candidate.Spaces also
	// counts replicas that are about to be deleted.
	wanted, atPeak     Spaces
	weight, peakWeight int64
	// copies and copyBytes count the running moves to this server. isUrgent means that some of them
	// are not for balance.
	copies    int
	copyBytes int64
	isUrgent  bool
}

// takeStock sets the round's servers, and returns the streams that are being moved.
func (r *round) takeStock() (moving []*stream) {
	for _, c := range r.candidates() {
		n := r.State.byNode[c.Node]
		s := &server{Candidate: c, node: n, linked: r.Linked(n.ID), held: r.State.IsHeld(n), evacuated: r.Views[n.ID].Evacuated}
		s.wanted = Spaces{Memory: Space{Room: c.Spaces.Memory.Room}, File: Space{Room: c.Spaces.File.Room}}
		s.atPeak = s.wanted
		r.servers = append(r.servers, s)
		base.Put(&r.byID, n.ID, s)
	}
	r.peaks.age(r.Elapsed, r.RebalanceAfter)
	streams := make([]stream, r.State.Len())
	for i, id := range r.State.groupIDs() {
		a := &streams[i]
		a.Assignment, a.bytes = r.State.groups[id], r.Sizes.Of(id)
		a.peak = r.peaks.note(id, a.bytes)
		for _, replica := range a.Replicas {
			if s := r.byID[replica.Node]; s != nil {
				s.streams = append(s.streams, a)
				s.count(a, 1)
			}
		}
		if a.Auto != nil {
			moving = append(moving, a)
		}
	}
	return moving
}

// count adds a replica to the server's sums, or subtracts it if sign is -1.
func (s *server) count(a *stream, sign int64) {
	s.wanted.Of(a.Storage()).Stored += sign * a.bytes
	s.atPeak.Of(a.Storage()).Stored += sign * a.peak
	s.weight += sign * (a.bytes + replicaWeight)
	s.peakWeight += sign * (a.peak + replicaWeight)
}

func (s *server) isFullFor(a *stream) bool { return s.Full && a.Storage() != api.MemoryStorage }

func (s *server) isBusyFor(a *stream) bool {
	return s.copies >= smallCopies || s.copies >= largeCopies && s.copyBytes+a.bytes > smallBytes
}

// welcomes reports whether the server takes a replica that need not move.
func (s *server) welcomes(a *stream) bool {
	space := s.atPeak.Of(a.Storage())
	return !s.evacuated && space.Stored+a.peak <= space.Room/100*roomyPercent
}

// target returns the lightest server that may take a stream's replica from the server from, or nil.
// Servers that do not welcome the replica are the last resort for moves that have to happen.
func (r *round) target(a *stream, from *server, reason MoveReason) *server {
	rules := r.rulesFor(a, from)
	best := r.lightest(func(s *server) bool { return s.welcomes(a) && r.allows(rules, a, s) })
	if best != nil || reason == ClusterUneven {
		return best
	}
	return r.lightest(func(s *server) bool { return (!s.evacuated || reason == ServerOffline) && r.allows(rules, a, s) })
}

func (r *round) lightest(fits func(*server) bool) (best *server) {
	for _, s := range r.servers {
		if (best == nil || s.weight < best.weight) && fits(s) {
			best = s
		}
	}
	return best
}

// rulesFor returns the rules of placement for a replica in the place of that on the server from.
func (r *round) rulesFor(a *stream, from *server) *placer {
	req := r.request(a.Config)
	req.Keep = slices.DeleteFunc(a.Nodes(), func(n base.NodeID) bool { return n == from.Node })
	req.Ignore = append([]base.NodeID{from.Node}, a.Avoid...)
	req.Bytes, req.Strict = a.bytes, true
	return &placer{PlacementRequest: req, cluster: from.Cluster, causes: new(PlacementError)}
}

func (r *round) allows(rules *placer, a *stream, s *server) bool {
	if s.held || !rules.suits(&s.Candidate) || !r.Sizes.Has(s.Node) || r.shunned[seat{a.Group, s.Node}] > 0 {
		return false
	}
	if r.UniqueTag == "" || rules.placementNamesUniqueTag() {
		return true
	}
	tag := tagWithPrefix(s.Tags, r.UniqueTag)
	return tag != "" && !slices.ContainsFunc(rules.Keep, func(id base.NodeID) bool {
		return r.byID[id] != nil && tagWithPrefix(r.byID[id].Tags, r.UniqueTag) == tag
	})
}

// describeTarget says what kind of server a stream needs for another replica.
func (r *round) describeTarget(a *stream) string {
	needs := []string{fmt.Sprintf("room for %s in %s storage while staying below %d %%", base.Size(a.bytes), a.Storage(), CrowdedPercent)}
	if bytes := reserved(a.Config); bytes > 0 {
		needs = append(needs, fmt.Sprintf("%s to reserve for max_bytes", base.Size(bytes)))
	}
	if p := a.Config.Placement; p != nil && len(p.Tags) > 0 {
		needs = append(needs, "the tags "+strings.Join(p.Tags, " "))
	}
	if r.UniqueTag != "" {
		needs = append(needs, fmt.Sprintf("a tag %q that differs from those of the other replicas", r.UniqueTag))
	}
	if r.MaxHAAssets > 0 {
		needs = append(needs, "fewer replicated streams than max_ha_assets")
	}
	return fmt.Sprintf("it needs another server in cluster %s with %s", r.home(a.Assignment), strings.Join(needs, ", and "))
}

// peaks remembers the largest size of each stream, in the current period and the one before.
type peaks struct {
	since         time.Duration
	current, last map[base.GroupID]int64
}

// peakFactor is the length of a period in units of Settings.RebalanceAfter. With the setting "1h",
// the peaks cover a daily cycle.
const peakFactor = 24

// age begins a new period if it is due.
func (p *peaks) age(now, rebalanceAfter time.Duration) {
	if p.current == nil || (now-p.since)/peakFactor >= rebalanceAfter {
		p.since, p.last, p.current = now, p.current, make(map[base.GroupID]int64, len(p.current))
	}
}

// note records the size of a stream, and returns its peak.
func (p *peaks) note(group base.GroupID, bytes int64) int64 {
	peak := p.current[group]
	if bytes > peak {
		p.current[group] = bytes
	}
	return max(bytes, peak, p.last[group])
}
