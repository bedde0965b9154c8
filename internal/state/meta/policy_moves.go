package meta

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

const (
	// A move is given up if it takes longer than movePatience plus the time for its bytes at
	// slowestCopy bytes per second.
	movePatience = 10 * time.Minute
	slowestCopy  = 256 << 10
	// A stream stays off a server that has failed to take it for Settings.ReplaceAfter, within
	// these bounds. A move waits at most as long for a new server that is offline.
	leastShunned, mostShunned = 10 * time.Second, 5 * time.Minute
)

// planMoves looks at all streams. The more urgent moves come first, and take the free turns.
func (r *round) planMoves() {
	maps.DeleteFunc(r.shunned, func(_ seat, until time.Duration) bool { return until <= r.Elapsed })
	r.reviewMoves(r.takeStock())
	r.repair()
	if r.RebalanceAfter == 0 {
		return
	}
	for _, s := range r.servers {
		switch {
		case !s.linked || s.held:
		case isExcluded(s.node):
			r.drain(s)
		default:
			r.relieve(s, api.FileStorage)
			r.relieve(s, api.MemoryStorage)
		}
	}
	for _, cluster := range r.State.Clusters() {
		r.balance(cluster)
	}
}

// reviewMoves counts the running moves, and gives up those whose new servers have failed or are no
// longer needed. A stream without a majority is left as it is, and takes no other stream's turn.
func (r *round) reviewMoves(moving []*stream) {
	for _, a := range moving {
		to := r.byID[a.Auto.To]
		if to == nil || !r.hasMajority(a) {
			continue
		}
		replica, _, _ := a.ReplicaOn(to.Node)
		copyTime := time.Duration(a.bytes/slowestCopy) * time.Second
		failed := r.HasFailed(a.Group, replica) || r.Now.Sub(time.Unix(0, a.Auto.Started)) > movePatience+copyTime
		if failed {
			base.Put(&r.shunned, seat{a.Group, to.Node}, r.Elapsed+r.shunTime())
		}
		// A server that restarts continues its copy, which is worth a wait if the stream is large.
		isLost := !to.linked && !to.held && r.missedByMajority(to.Node) >= min(copyTime, r.shunTime())
		if failed || isLost || to.isFullFor(a) || r.isNeedless(a) {
			r.Heal.GiveUp = append(r.Heal.GiveUp, PlannedMove{a.Group, a.Revision, *a.Auto})
		} else {
			r.noteRunning(a, *a.Auto)
		}
	}
}

// isNeedless reports whether the server that a repair replaces has returned, has caught up, and has
// stayed online for so long that its absence is forgotten.
func (r *round) isNeedless(a *stream) bool {
	from := a.Auto.From
	return r.Linked(from) && !r.State.isRemoved(from) && slices.Contains(r.Views[from].CaughtUp, a.Group) && r.missedByMajority(from) == 0
}

func (r *round) shunTime() time.Duration { return min(max(r.ReplaceAfter, leastShunned), mostShunned) }

func (r *round) noteRunning(a *stream, m AutoMove) {
	to := r.byID[m.To]
	to.copies++
	to.copyBytes += a.bytes
	to.isUrgent = to.isUrgent || m.Reason != ClusterUneven
	running := RunningMove{Account: a.Account, Stream: a.Name, To: to.Name, Reason: m.Reason, Bytes: a.bytes}
	if from := r.State.byNode[m.From]; from != nil {
		running.From = from.Name
	}
	r.Outlook.Moves = append(r.Outlook.Moves, running)
}

// repair moves replicas off absent servers, first those of the streams with the fewest working
// replicas.
func (r *round) repair() {
	type need struct {
		*stream
		from    *server
		working int
	}
	var needs []need
	for _, s := range r.servers {
		if !s.node.Absent || s.linked || r.whyKept(s.node, r.State.Nodes()) != "" {
			continue
		}
		for _, a := range s.streams {
			if a.mayMove() && r.hasMajority(a) {
				needs = append(needs, need{a, s, r.countWorking(a)})
			}
		}
	}
	slices.SortStableFunc(needs, func(a, b need) int { return a.working - b.working })
	for _, n := range needs {
		if !n.planned {
			r.moveOff(n.stream, n.from, ServerOffline)
		}
	}
}

// forecast tries the repairs that are not due yet. It books their replicas on the round's servers,
// so it comes after all real moves.
func (r *round) forecast() {
	for _, from := range r.servers {
		if from.linked || from.node.Absent {
			continue
		}
		f := Forecast{Server: from.Name}
		for _, a := range from.streams {
			if !a.mayMove() || !r.hasMajority(a) {
				continue
			}
			if to := r.target(a, from, ServerOffline); to == nil {
				f.Blocked++
			} else {
				f.Placed++
				to.count(a, 1)
				to.assign(a.Assignment, a.bytes)
			}
		}
		r.Outlook.Forecasts = append(r.Outlook.Forecasts, f)
	}
}

// drain moves all replicas off a server that may have none.
func (r *round) drain(s *server) {
	for _, a := range s.streams {
		if r.canSpare(a, s) {
			r.moveOff(a, s, ServerExcluded)
		}
	}
}

// moveOff begins a move that has to happen, or notes why it does not begin.
func (r *round) moveOff(a *stream, from *server, reason MoveReason) {
	switch to := r.target(a, from, reason); {
	case to == nil:
		r.noteObstacle(a, from, reason)
	case to.isBusyFor(a):
		r.Outlook.Queued++
		r.Outlook.QueuedBytes += a.bytes
	default:
		r.begin(a, from, to, reason)
	}
}

// relieve moves the largest replicas off a crowded server, until the rest does not crowd it.
func (r *round) relieve(s *server, storage api.Storage) {
	staying := s.wanted.Of(storage)
	if !staying.IsCrowdedWith(0) {
		return
	}
	slices.SortStableFunc(s.streams, func(a, b *stream) int { return cmp.Compare(b.bytes, a.bytes) })
	var stuck []*stream
	for _, a := range s.streams {
		if a.Storage() != storage || a.bytes == 0 || !r.canSpare(a, s) {
			continue
		}
		switch to := r.target(a, s, ServerFull); {
		case to == nil:
			stuck = append(stuck, a)
		case to.isBusyFor(a):
			return
		default:
			r.begin(a, s, to, ServerFull)
		}
		if !staying.IsCrowdedWith(0) {
			return
		}
	}
	for _, a := range stuck {
		r.noteObstacle(a, s, ServerFull)
	}
}

// begin adds a move to the plan, and books it for the rest of the round.
func (r *round) begin(a *stream, from, to *server, reason MoveReason) {
	m := AutoMove{From: from.Node, To: to.Node, Reason: reason, Started: r.Now.UnixNano()}
	r.Heal.Begin = append(r.Heal.Begin, PlannedMove{a.Group, a.Revision, m})
	r.noteRunning(a, m)
	a.planned = true
	from.count(a, -1)
	to.count(a, 1)
	to.assign(a.Assignment, a.bytes)
}

// noteObstacle counts a stream that finds no server. The first stream is the example for all.
func (r *round) noteObstacle(a *stream, from *server, reason MoveReason) {
	list := r.Outlook.Obstacles
	if i := slices.IndexFunc(list, func(o Obstacle) bool { return o.Server == from.Name && o.Reason == reason }); i >= 0 {
		list[i].Streams++
		return
	}
	r.Outlook.Obstacles = append(list, Obstacle{from.Name, reason, 1, a.Account, a.Name, r.describeTarget(a)})
}

// works reports whether a replica runs on a server that has reported its size.
func (r *round) works(a *stream, replica base.Replica) bool {
	s := r.byID[replica.Node]
	return s != nil && s.linked && r.Sizes.Has(s.Node) && !a.IsGone(replica.ID) && !r.HasFailed(a.Group, replica)
}

func (r *round) countWorking(a *stream) (count int) {
	for _, m := range a.Members {
		if r.works(a, m) {
			count++
		}
	}
	return count
}

func (r *round) hasMajority(a *stream) bool { return r.countWorking(a) > len(a.Members)/2 }

// canSpare reports whether a stream may give up its replica on a server that is online: nothing
// else changes its members, and all its other replicas work.
func (r *round) canSpare(a *stream, from *server) bool {
	isDown := func(m base.Replica) bool { return m.Node != from.Node && !r.works(a, m) }
	return !a.planned && a.mayMove() && a.isSettled() && !slices.ContainsFunc(a.Members, isDown) && r.hasMajority(a)
}

func (a *Assignment) isSettled() bool {
	return a.Reconfig == nil && len(a.Leaving) == 0 && sameSet(a.Members, a.Replicas)
}
