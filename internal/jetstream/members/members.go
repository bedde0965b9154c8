// Package members plans the steps that change the members of a Raft group to the wanted set. It
// only reads the status of the group's leader; the caller carries out the steps.
package members

import (
	"cmp"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
)

// MaxPause is the longest pause between two steps. The first pauses are shorter, because replicas
// of small streams catch up at once.
const (
	firstPause = 5 * time.Millisecond
	MaxPause   = 200 * time.Millisecond
)

// NextPause returns the pause before the next step. last is the previous pause, or 0 for none.
func NextPause(last time.Duration) time.Duration { return min(max(2*last, firstPause), MaxPause) }

// Step is the leader's next action on its group's members: a membership change, a leadership
// transfer, or waiting. At most one of them is set. If none is, the group has the wanted members.
type Step struct {
	rafthost.MemberChange
	// TransferTo is the member that should take over from a leader that is being removed.
	TransferTo base.ReplicaID
	// Waits is what the leader is waiting for, or nil if it is not waiting.
	Waits *Wait
}

// IsEmpty reports whether the step changes no member.
func (s *Step) IsEmpty() bool { return len(s.AddLearners)+len(s.Promote)+len(s.Remove) == 0 }

// Wait describes what has to happen before the next step, and on which nodes.
type Wait struct {
	Type api.DesiredStatusType
	On   []base.NodeID
	// Refused is the reason why a new replica cannot join yet, or nil.
	Refused error
}

// Text describes for clients what the change is waiting for. on is the names of the servers in
// w.On.
func (w *Wait) Text(on string) string {
	if w.Refused != nil {
		return "waiting to add a replica: " + w.Refused.Error()
	}
	return map[api.DesiredStatusType]string{
		api.WaitsForMembership: "members are changing",
		api.WaitsForSnapshot:   "copying the stream to " + on,
		api.WaitsForCatchUp:    "waiting for " + on + " to catch up",
		api.WaitsForQuorum:     "waiting for " + on + " to be online",
	}[w.Type]
}

// Next returns the next step that brings the group of the leader with status st closer to the
// wanted members. New members join as learners. Once they have caught up, they become voters in the
// same change that removes the unwanted members. No step leaves the group without a majority that
// is up, so a node that goes down in between delays the change but does not stop the group.
func Next(wanted []base.Replica, st *rafthost.Status) (step Step) {
	isWanted := func(r base.Replica) bool { return slices.Contains(wanted, r) }
	if st.Joint {
		return Step{Waits: &Wait{Type: api.WaitsForMembership}}
	}
	for _, r := range wanted {
		if !slices.Contains(st.Voters, r) && !slices.Contains(st.Learners, r) {
			step.AddLearners = append(step.AddLearners, r)
		}
	}
	for _, r := range st.Learners {
		if !isWanted(r) {
			step.Remove = append(step.Remove, r.ID)
		}
	}
	if len(step.AddLearners)+len(step.Remove) > 0 {
		return step
	}
	for _, r := range st.Learners {
		if isUp(st, r.ID) && HasCaughtUp(st, r.ID) {
			step.Promote = append(step.Promote, r.ID)
		}
	}
	going := removals(st, isWanted)
	if staying := len(st.Voters) - len(going) + len(step.Promote); staying < len(wanted) {
		// Only some new members are ready, so remove only as many old members.
		going = going[:min(len(step.Promote), len(going))]
	}
	if i := slices.Index(going, st.Replica); i >= 0 {
		if to := Heir(st, wanted); to != 0 {
			return Step{TransferTo: to}
		}
		going = slices.Delete(going, i, i+1) // the leader stays until another replica can lead
	}
	step.Remove = going
	switch {
	case len(step.Promote)+len(step.Remove) == 0:
		return Step{Waits: waitsForLearners(st)}
	case !leavesMajority(st, &step.MemberChange):
		return Step{Waits: &Wait{Type: api.WaitsForQuorum, On: downNodes(st, wanted)}}
	}
	return step
}

// NextAmong is Next for a group in which learners may stay offline for good. It disregards wanted
// learners whose nodes are not linked, so that they hold up no other change.
func NextAmong(wanted []base.Replica, st rafthost.Status, linked func(base.NodeID) bool) Step {
	learners := st.Learners
	isAway := func(r base.Replica) bool {
		return !linked(r.Node) && slices.Contains(learners, r) && slices.Contains(wanted, r)
	}
	st.Learners = slices.DeleteFunc(slices.Clone(learners), isAway)
	st.Peers = slices.DeleteFunc(slices.Clone(st.Peers), func(p rafthost.PeerStatus) bool { return isAway(p.Replica) })
	return Next(slices.DeleteFunc(slices.Clone(wanted), isAway), &st)
}

// Demotion returns the change that makes the voter id a learner. ok is false unless that voter is
// down, at least keep voters remain, and a majority of them is up.
func Demotion(st *rafthost.Status, id base.ReplicaID, keep int) (c rafthost.MemberChange, ok bool) {
	c.Demote = []base.ReplicaID{id}
	votes := slices.ContainsFunc(st.Voters, func(r base.Replica) bool { return r.ID == id })
	return c, votes && !st.Joint && !isUp(st, id) && len(st.Voters) > keep && leavesMajority(st, &c)
}

// removals returns the unwanted voters, with those that are down first and the leader last.
func removals(st *rafthost.Status, isWanted func(base.Replica) bool) (ids []base.ReplicaID) {
	for _, r := range st.Voters {
		if !isWanted(r) {
			ids = append(ids, r.ID)
		}
	}
	rank := func(id base.ReplicaID) int {
		switch {
		case id == st.Replica:
			return 2
		case isUp(st, id):
			return 1
		}
		return 0
	}
	slices.SortStableFunc(ids, func(a, b base.ReplicaID) int { return cmp.Compare(rank(a), rank(b)) })
	return ids
}

// leavesMajority reports whether a majority of the voters would be up after the change c.
func leavesMajority(st *rafthost.Status, c *rafthost.MemberChange) bool {
	voters := slices.Clone(c.Promote)
	for _, r := range st.Voters {
		if !slices.Contains(c.Remove, r.ID) && !slices.Contains(c.Demote, r.ID) {
			voters = append(voters, r.ID)
		}
	}
	up := 0
	for _, id := range voters {
		if isUp(st, id) {
			up++
		}
	}
	return up > len(voters)/2
}

// waitsForLearners returns what keeps the learners from becoming voters, or nil if there are no
// learners.
func waitsForLearners(st *rafthost.Status) *Wait {
	var down, filled, behind []base.NodeID
	for _, p := range st.Peers {
		switch {
		case !p.Learner:
		case !p.Active:
			down = append(down, p.Node)
		case p.Snapshot || p.Match == 0:
			filled = append(filled, p.Node)
		default:
			behind = append(behind, p.Node)
		}
	}
	switch {
	case len(filled) > 0:
		return &Wait{Type: api.WaitsForSnapshot, On: filled}
	case len(behind) > 0:
		return &Wait{Type: api.WaitsForCatchUp, On: behind}
	case len(down) > 0:
		return &Wait{Type: api.WaitsForQuorum, On: down}
	}
	return nil
}

// downNodes returns the nodes of the wanted replicas that are not up.
func downNodes(st *rafthost.Status, wanted []base.Replica) (nodes []base.NodeID) {
	for _, r := range wanted {
		if !isUp(st, r.ID) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// isUp reports whether the leader has contact with a member.
func isUp(st *rafthost.Status, id base.ReplicaID) bool {
	return id == st.Replica || slices.ContainsFunc(st.Peers, func(p rafthost.PeerStatus) bool { return p.ID == id && p.Active })
}

// maxLag is how many entries a learner may lack and still become a voter.
const maxLag = 1000

// maxLearnerTrail is how old the commits may be that a learner lacks when it becomes a voter. On a
// slow line, even a few large entries keep it from acknowledging new ones for long.
const maxLearnerTrail = 3 * time.Second

// HasCaughtUp reports whether a member lacks only few committed entries, and only recent ones.
func HasCaughtUp(st *rafthost.Status, id base.ReplicaID) bool {
	for _, p := range st.Peers {
		if p.ID == id {
			isRecent := p.Match >= st.Committed || p.Trails < maxLearnerTrail
			return p.Match > 0 && p.Match+maxLag >= st.Committed && isRecent
		}
	}
	return false
}

// maxTrail is how far a replica may trail the leader and still be given consumers. It is measured
// from the commit of the oldest entry that the replica lacks.
const maxTrail = time.Second

// KeepsUp reports whether a member would deliver new messages about as soon as the leader would. A
// member of a new group qualifies even before its first answer. The lag is checked in entries as
// well as in time, because a leader that has just started does not know when its entries were
// committed.
func KeepsUp(st *rafthost.Status, id base.ReplicaID) bool {
	for _, p := range st.Peers {
		if p.ID == id {
			return (p.Active || p.Match == 0) && !p.Snapshot && p.Trails < maxTrail && p.Match+maxLag >= st.Committed
		}
	}
	return id == st.Replica
}

// Heir returns the wanted voter that is up and has the longest log, or 0 if there is none.
func Heir(st *rafthost.Status, wanted []base.Replica) base.ReplicaID {
	var heir *rafthost.PeerStatus
	for i := range st.Peers {
		p := &st.Peers[i]
		if !p.Learner && p.Active && slices.Contains(wanted, p.Replica) && (heir == nil || p.IsAheadOf(heir)) {
			heir = p
		}
	}
	if heir == nil {
		return 0
	}
	return heir.ID
}

// Votes reports whether the replica with status st is a voter and no change of voters is in
// progress. An operator who restarts the nodes one by one must wait until that is true.
func Votes(st *rafthost.Status) bool {
	return !st.Joint && slices.ContainsFunc(st.Voters, func(r base.Replica) bool { return r.ID == st.Replica })
}

// IsMajority reports whether holds is true for a majority of the voters.
func IsMajority(voters []base.Replica, holds func(base.Replica) bool) bool {
	count := 0
	for _, r := range voters {
		if holds(r) {
			count++
		}
	}
	return count > len(voters)/2
}

// AreSame reports whether two lists have the same replicas, in any order.
func AreSame(a, b []base.Replica) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(r base.Replica) bool { return !slices.Contains(b, r) })
}
