// Package balance spreads stream leaderships and consumers over the servers again after a server
// has come back, or has received replicas. It also moves busy consumers to their workers.
package balance

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/state/groupstate"
)

// Config gives a Balancer access to its node.
type Config struct {
	Node  base.NodeID
	Clock base.Clock
	// After is how long the balancer waits after a node was linked, so that a node that comes and
	// goes causes no moves; 0: 10 s.
	After time.Duration
	// Spawn runs a function on a goroutine. Done is closed when the node stops.
	Spawn func(func())
	Done  <-chan struct{}
	// IsDraining reports whether the node is giving all its work to other nodes.
	IsDraining func() bool
	// Streams returns the streams that have a replica on the node.
	Streams func() []Stream
	// Leaderships asks the other nodes for the result of their CountLed. It returns nil unless all
	// linked nodes answer.
	Leaderships func() map[base.NodeID]int
	// FindBound calls Load.Bind for the replicas of all streams.
	FindBound func()
}

// Stream is the node's replica of a stream, with its knowledge of the other replicas.
type Stream interface {
	Replica() base.ReplicaID
	// IsAlone reports whether the stream has one replica, and should have no more.
	IsAlone() bool
	// Leads reports whether this replica leads and can take messages.
	Leads() bool
	LeaderNode() base.NodeID
	Voters() []base.Replica
	// Far returns the nodes of the voters that are far away from the others.
	Far() []base.NodeID
	// IsSettled reports whether the voters are the replicas that the stream should have.
	IsSettled() bool
	// Candidates returns the voters that are online, are not leaving, and have caught up. waits is
	// true if other voters have not caught up yet.
	Candidates() (fit []base.Replica, waits bool)
	// Runs returns how many movable consumers a replica runs; see IsMovable. AddRuns adds that
	// number for every replica to the sum of the replica's node.
	Runs(base.ReplicaID) int
	AddRuns(sum map[base.NodeID]int)
	// Bound returns how many of these consumers Choose leaves on the replica; see Load.Bind.
	Bound(base.ReplicaID) int
	// Choose returns appointments that move up to n movable consumers from one replica to another.
	Choose(from, to base.ReplicaID, n int) groupstate.Runners
	// Move moves consumers to other replicas, and then transfers leadership to heir, unless that is
	// 0.
	Move(runners groupstate.Runners, heir base.ReplicaID)
}

// Balancer spreads leaderships and consumers again after a node has come back. Each node balances
// the streams that it leads: first the runners of a stream's consumers, then the leadership. It
// moves a few at a time, and ignores small differences. When only small differences are left, it
// stops until another node comes back. A replica that becomes a stream's leader soon after a node
// has come back continues with the stream's runners, because the previous leader may not have
// finished them.
type Balancer struct {
	cfg   Config
	turns base.Coalescer
	// Elapsed times in ns: when ask was last called, when a node last came back, and when the last
	// finished balancing began.
	asked, linked, balanced atomic.Int64

	following following
}

const (
	// defaultAfter is the default of Config.After.
	defaultAfter = 10 * time.Second
	// stepPause is the shortest time between two steps. waitPause is the time between two surveys
	// while a replica has to catch up.
	stepPause = 200 * time.Millisecond
	waitPause = time.Second
	// maxWait is how long the balancer waits for a replica to catch up.
	maxWait = 10 * time.Minute
	// stepSize is about how many consumers and leaderships one step moves. It is large enough for
	// their groups' writes to share syncs, and small enough that no group is without a leader for
	// long.
	stepSize = 64
	// After a step, the balancer pauses at least timePerMove for each stream that the step has
	// changed. While it waits for a replica, it pauses at least timePerLook for each stream of the
	// node.
	timePerMove = 30 * time.Millisecond
	timePerLook = 500 * time.Microsecond
	// extraLooks is how often a node without moves of its own looks again while leaderships are
	// uneven. Several nodes may give it one at the same moment, and then it leads too many.
	extraLooks = 3
	// A difference of up to 1/worthPart of the highest load is left alone.
	worthPart = 8
)

// New returns a balancer that has nothing to do yet.
func New(cfg Config) *Balancer {
	base.Default(&cfg.After, defaultAfter)
	return &Balancer{cfg: cfg}
}

// isWorth reports whether the difference between the loads most and least is worth a move.
func isWorth(most, least int) bool { return most-least > max(1, most/worthPart) }

// Soon schedules a balancing, Config.After after the last call. Call it when a node has come back,
// or a stream has a new member.
func (b *Balancer) Soon() {
	b.linked.Store(int64(b.cfg.Clock.Elapsed()))
	b.ask()
}

// ask starts run, or makes it run again.
func (b *Balancer) ask() {
	b.asked.Store(int64(b.cfg.Clock.Elapsed()))
	b.turns.Run(b.cfg.Spawn, b.run)
}

// Resume is called when this node has become a stream's leader. It balances runners again if a node
// came back within maxWait. It moves no leaderships, because an operator may have chosen this
// leader.
func (b *Balancer) Resume() {
	linked := b.linked.Load()
	if linked != 0 && b.cfg.Clock.Elapsed()-time.Duration(linked) < maxWait {
		b.ask()
	}
}

// withLeaders reports whether leaderships are to be spread, too.
func (b *Balancer) withLeaders() bool { return b.linked.Load() > b.balanced.Load() }

// run waits until Config.After has passed since the last call of ask. Then it moves work until only
// small differences are left.
func (b *Balancer) run() {
	var begun time.Duration
	for {
		begun = b.cfg.Clock.Elapsed()
		wait := b.cfg.After - (begun - time.Duration(b.asked.Load()))
		if wait <= 0 {
			break
		}
		if !b.pause(wait) {
			return
		}
	}
	for more, looks := true, 0; more; {
		b.cfg.FindBound()
		v := b.survey()
		moved := b.spread(v)
		more = moved > 0 || v.waits && b.cfg.Clock.Elapsed()-begun < maxWait
		if !more && v.isUneven && looks < extraLooks {
			more, looks = true, looks+1
		}
		pause := stepPause
		if moved == 0 {
			pause = max(waitPause, time.Duration(len(b.cfg.Streams()))*timePerLook)
		}
		if more && !b.pause(pause) {
			return
		}
	}
	if b.asked.Load() <= int64(begun) {
		b.balanced.Store(int64(begun))
	}
}

// pause sleeps for d. It returns false if the node stops first.
func (b *Balancer) pause(d time.Duration) bool { return base.Sleep(b.cfg.Clock, d, b.cfg.Done) }

// CountLed returns how many streams of several replicas this node leads.
func (b *Balancer) CountLed() (n int) {
	for _, s := range b.cfg.Streams() {
		if !s.IsAlone() && s.LeaderNode() == b.cfg.Node {
			n++
		}
	}
	return n
}

// spread makes the moves that a survey finds worthwhile, and counts them.
func (b *Balancer) spread(v *survey) (moved int) {
	for {
		step, size := v.next()
		if b.cfg.IsDraining() {
			v.waits = false
			return moved
		}
		if size == 0 {
			break
		}
		moved += size
		var underWay sync.WaitGroup
		for _, m := range step {
			underWay.Go(func() { m.s.Move(m.runners, m.heir) })
		}
		underWay.Wait()
		if !b.pause(max(stepPause, time.Duration(len(step))*timePerMove)) {
			break
		}
	}
	return moved
}
