package rafthost

import (
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/host/limits"

	"go.etcd.io/raft/v3"
)

// When thousands of groups lack a leader at once, they take turns; see elections. A replica that
// waits for its turn gets no ticks and sends no requests, so it costs nothing. It still answers the
// other replicas, and stops waiting when one of them leads.

// electionStage says whether a replica without a leader has its turn.
type electionStage int

const (
	noElection    electionStage = iota
	electionRuns                // the replica has, or lately had, a place
	electionWaits               // for a place
	lacksQuorum                 // the replica waits for the return of a node, and then for a place
)

// turnState is a replica's part in the turns of its host's groups.
type turnState struct {
	election    electionStage
	placed      bool      // the group may have a place, which it frees when it falls asleep
	chores      []func()  // see Group.InTurn
	postponed   []func()  // see Group.AfterElections
	wakingUntil uint64    // the tick at which Group.waking ends if the group has not fallen asleep
	awaitedAt   time.Time // when a client last asked for the group, or zero
}

func (n *raftNode) waitsForTurn() bool { return n.election >= electionWaits }

func (n *raftNode) setElection(stage electionStage) {
	waited := n.waitsForTurn()
	n.election = stage
	if waited != n.waitsForTurn() {
		n.h.setAwake(n.g, waited)
	}
}

// needsTurn reports whether this replica has no leader, and may look for one only in its turn.
func (n *raftNode) needsTurn() bool {
	return n.soft.Lead == raft.None && (n.h.votes.crowded.Load() || n.h.busy.Load()) && n.id != base.MetaGroup && n.members.isVoter(n.replica)
}

// hasTurn reports whether this replica may look for a leader now. If not, the replica waits, and
// takeTurn is called later.
func (n *raftNode) hasTurn() bool {
	u := anyTime
	if n.election != electionRuns && n.rank() == 0 {
		u = firstInLine
	}
	switch {
	case !n.members.quorum(n.up):
		n.setElection(lacksQuorum)
	case !n.takesPlace(n.urgency(u)):
		n.setElection(electionWaits)
	default:
		n.setElection(electionRuns)
		return true
	}
	n.stopTimer()
	return false
}

// urgency returns the group's urgency, which is usual unless a client waits.
func (n *raftNode) urgency(usual urgency) urgency {
	if n.awaitedAt.IsZero() || n.h.o.Clock.Now().Sub(n.awaitedAt).Abs() > clientPatience {
		return usual
	}
	return awaited
}

// clientPatience is how long a group counts as awaited after a client has asked for it.
const clientPatience = 5 * time.Second

// takesPlace reports whether the group has a place. If not, takeTurn is called later.
func (n *raftNode) takesPlace(u urgency) bool {
	n.placed = n.h.votes.begin(n.g, u)
	return n.placed
}

// takeTurn runs when the group has got a place.
func (n *raftNode) takeTurn() {
	n.placed = true
	n.noteWaking()
	if n.waitsForTurn() {
		n.setElection(electionRuns)
		n.campaignSoon(0, campaignAttempts)
	} else if !n.callLagging() && len(n.chores) == 0 {
		n.g.waking.Store(false)
		n.freePlace()
	}
}

// noteWaking counts the group among those that are awake only because it was their turn.
func (n *raftNode) noteWaking() {
	n.wakingUntil = n.ticks + wakingTicks
	n.g.waking.Store(n.h.IsCrowded() && n.urgency(anyTime) != awaited)
}

// wakingTicks is after how many ticks a group that stays awake counts as being in use.
const wakingTicks = 2 * electionTicks

func (n *raftNode) freePlace() {
	n.placed = false
	n.h.votes.end(n.g)
}

// InTurn calls chore, which is about to wake the group for work that no client has asked for. It
// does so soon, unless the group sleeps and many other groups are waking: the group then waits for
// its turn, or until something else wakes it. A Raft worker calls chore, so it must not block or
// use the group. It is never called if the group stops first.
func (g *Group) InTurn(chore func()) {
	g.control(func() { g.node.chores = append(g.node.chores, chore) })
}

// AfterElections is InTurn for a chore that follows an election. While other groups wait for
// their elections, the group sleeps first and takes another turn after them, because a leader
// matters more to those groups than the chore to this one. A group in use does not wait.
func (g *Group) AfterElections(chore func()) {
	g.control(func() { g.node.postponed = append(g.node.postponed, chore) })
}

// pursueChores is the last step of a run. It calls the chores if the group is awake or has a place.
func (n *raftNode) pursueChores() {
	if len(n.postponed) > 0 && (n.quiesced || !n.g.waking.Load()) {
		n.chores, n.postponed = append(n.chores, n.postponed...), nil
	}
	if len(n.chores) == 0 || n.waitsForTurn() || n.quiesced && !n.takesPlace(n.urgency(atLeisure)) {
		return
	}
	for _, chore := range n.chores {
		chore()
	}
	n.chores = nil
}

// pursueTurn asks for a place once a replica that lacked a quorum has one again.
func (n *raftNode) pursueTurn() {
	if n.election == lacksQuorum && n.members.quorum(n.up) && n.hasTurn() {
		n.campaignSoon(0, campaignAttempts)
	}
}

// endElection is called when the replica has a leader, or has stopped campaigning for now.
func (n *raftNode) endElection() {
	n.setElection(noElection)
	n.g.rests.Store(false)
	if lead := n.soft.Lead; lead == raft.None {
		n.freePlace()
	} else {
		n.noteWaking()
		n.h.votes.settle(n.g, lead == uint64(n.replica))
	}
}

// IsCrowded reports whether groups wait for their turn to be opened or to get a leader.
func (h *Host) IsCrowded() bool { return h.votes.crowded.Load() }

// Hurry tells the host that a client waits for a group. If the group waits for its turn to be
// opened or to get a leader, it moves ahead of the others.
func (h *Host) Hurry(id base.GroupID) {
	if g := h.group(id); g != nil {
		g.hurry()
	} else {
		h.unopened.hurry(id, true)
	}
}

func (g *Group) hurry() {
	if !g.hurried.Swap(true) { // a busy client asks many times before the group runs
		g.control(func() {
			g.hurried.Store(false)
			g.node.awaitedAt = g.h.o.Clock.Now()
			g.waking.Store(false)
			g.h.votes.hurry(g)
		})
	}
}

// OpenMany calls open for each index of ids, on all processors. open should call Open for that
// group. The groups that a client or another node asks for are opened first. If there are very many
// groups, only those for which a client waits look for a leader before all are open: the other
// nodes are probably opening theirs, too, and could not answer. Calls must not be concurrent.
func (h *Host) OpenMany(ids []base.GroupID, open func(i int)) {
	if len(ids) > places[awaited] {
		defer h.votes.hold()()
	}
	h.unopened.expect(ids)
	defer h.unopened.expect(nil)
	base.Parallel(limits.Processors(), len(ids), func(int) {
		i, isAwaited := h.unopened.take()
		open(i)
		if isAwaited {
			if g := h.group(ids[i]); g != nil {
				g.hurry()
			}
		}
	})
}

// unopened orders the groups that OpenMany has yet to open.
type unopened struct {
	mu    sync.Mutex
	ids   []base.GroupID
	left  map[base.GroupID]int // the index in ids of each group that was not taken yet
	next  int                  // no index below it is left
	first []base.GroupID       // the groups that were asked for, in order
	// asked has the groups in first. The value is true if a client of this node has asked.
	asked map[base.GroupID]bool
}

func (u *unopened) expect(ids []base.GroupID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ids, u.left, u.next, u.first, u.asked = ids, make(map[base.GroupID]int, len(ids)), 0, nil, nil
	for i, id := range ids {
		u.left[id] = i
	}
}

// hurry has a group opened before the groups that were not asked for.
func (u *unopened) hurry(id base.GroupID, byClient bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, isLeft := u.left[id]; !isLeft {
		return
	}
	before, again := u.asked[id]
	base.Put(&u.asked, id, before || byClient)
	if !again {
		u.first = append(u.first, id)
	}
}

// take returns the index of the next group to open, and whether a client has asked for that group.
func (u *unopened) take() (i int, byClient bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for isLeft := false; !isLeft; {
		var id base.GroupID
		if len(u.first) > 0 {
			id, u.first = u.first[0], u.first[1:]
		} else {
			id, u.next = u.ids[u.next], u.next+1
		}
		i, isLeft = u.left[id]
		byClient = u.asked[id]
		delete(u.left, id)
	}
	return i, byClient
}
