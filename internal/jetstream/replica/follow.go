package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/balance"
	"weir/internal/jetstream/runner"
	"weir/internal/links/rpc"
	"weir/internal/state/groupstate"
)

// This file moves consumers to their workers; package balance has the rule. No such move is
// necessary, so the runner's node gives it up unless the runner has handed over everything.

var (
	// methodFollow asks a group's leader for appointments, and returns those that it accepts.
	methodFollow = rpc.Method[followRequest, groupstate.Runners]{Number: 80, Limit: CallTimeout}
	// methodByHand tells a node that an operator moves consumers to it.
	methodByHand = rpc.Method[followRequest, rpc.None]{Number: 81, Limit: CallTimeout}
	// methodBound returns the consumers that the balancer must leave on the called node.
	methodBound = rpc.Method[rpc.None, []boundConsumers]{Number: 82, Limit: CallTimeout}
)

type followRequest struct {
	Group   base.GroupID       `json:"group"`
	Runners groupstate.Runners `json:"runners"`
	// Drained means that the leader is to make the appointments. Otherwise it only judges them.
	Drained bool `json:"drained,omitempty"`
}

// SetFollowWorkers says whether consumers move to their workers.
func (set *Set) SetFollowWorkers(on bool) { set.env.followWorkers.Store(on) }

// replicaAtWorkers returns the other replica to which a runner's workers draw it, or 0.
func (s *Stream) replicaAtWorkers(r *runner.Runner) base.ReplicaID {
	status := r.Status()
	w, voters := status.Workers, s.Voters()
	i := slices.IndexFunc(voters, func(v base.Replica) bool { return v.Node == w.Node })
	switch {
	case !w.Steady || i < 0 || w.Node == s.env.Self:
		return 0
	case status.Gated && s.lead.Load().Self:
		return 0 // a follower learns of each commit a round trip later
	case !s.env.followWorkers.Load() || s.runners.isByHand(r.ConsumerID()):
		return 0
	}
	return voters[i].ID
}

// Drawn implements runner.Group.
func (g runnerGroup) Drawn(r *runner.Runner) {
	if g.replicaAtWorkers(r) != 0 {
		g.env.Balancer.Follow(balanced(g), r.ConsumerID())
	}
}

// Follow implements balance.Follower. After an error, the runners ask again by themselves.
func (s balanced) Follow(consumers []uint64) {
	var list groupstate.Runners
	for _, id := range consumers {
		r := s.runners.get(id)
		if r == nil {
			continue
		}
		if to := s.replicaAtWorkers(r); to != 0 {
			list = append(list, groupstate.Appointment{Consumer: id, Epoch: r.Epoch(), Runner: to})
		}
	}
	list, err := s.askToFollow(list, false)
	if err == nil {
		list, err = s.drainToFollow(list)
	}
	if err == nil {
		s.runners.noteLeft(list, s.env.Clock.Elapsed())
		_, err = s.askToFollow(list, true)
	}
	s.debug("move consumers to their workers", err)
}

// returnTime is how long a node remembers that a consumer has left it for its workers. One that
// comes back in that time is slow to follow them again; see balance.Tally.Defer.
const returnTime = 10 * time.Minute

func (rs *runnerSet) noteLeft(list groupstate.Runners, now time.Duration) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, a := range list {
		if rs.byID[a.Consumer] != nil { // else it may be deleted
			base.Put(&rs.left, a.Consumer, now+returnTime)
		}
	}
}

func (s *Stream) askToFollow(list groupstate.Runners, drained bool) (groupstate.Runners, error) {
	request := followRequest{s.id, list, drained}
	switch l := s.lead.Load(); {
	case len(list) == 0:
		return nil, nil
	case l.Self:
		return s.follow(request)
	default:
		return methodFollow.Call(s.env.Context, s.env.Calls, l.LeaderNode, request)
	}
}

// drainToFollow stops the deliveries of runners on this node. It returns their appointments once
// successors could neither repeat a message, nor overtake one, nor exceed a rate.
func (s *Stream) drainToFollow(list groupstate.Runners) (drained groupstate.Runners, err error) {
	var runners []*runner.Runner
	heirs, hasRate := map[base.ReplicaID]bool{}, false
	for _, a := range list {
		if r := s.runners.get(a.Consumer); r != nil && r.Epoch() == a.Epoch {
			runners, drained = append(runners, r), append(drained, a)
			heirs[a.Runner], hasRate = true, hasRate || r.Status().HasRate
		}
	}
	wait := s.patience(runner.DrainTime)
	ctx, cancel := context.WithTimeout(s.env.Context, wait/2)
	defer cancel()
	drainRunners(ctx, runners, wait)
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("drain the runners: %w", err)
	}
	// The log has a link of its own, but a call arrives after the last deliveries.
	for id := range heirs {
		_, failed := MethodApplied.Call(ctx, s.env.Calls, s.NodeOf(id), AppliedRequest{Group: s.id, Replica: id})
		err = errors.Join(err, failed)
	}
	if hasRate {
		s.env.Pause(runner.RateRest)
	}
	return drained, err
}

func (set *Set) handleFollow(_ context.Context, _ base.NodeID, r followRequest) (groupstate.Runners, error) {
	s := set.ByGroup(r.Group)
	if s == nil {
		return nil, fmt.Errorf("group %s: %w", r.Group, errNotLeading)
	}
	return s.follow(r)
}

// follow answers a followRequest on the group's leader, which alone knows the fit replicas.
func (s *Stream) follow(r followRequest) (groupstate.Runners, error) {
	if !s.Leads() {
		return nil, fmt.Errorf("group %s: %w", s.id, errNotLeading)
	}
	candidates := s.runnerCandidates()
	list := slices.DeleteFunc(r.Runners, func(a groupstate.Appointment) bool {
		return !slices.ContainsFunc(candidates, func(c balance.Candidate) bool { return c.ID == a.Runner && c.IsFit() && !c.Far })
	})
	if !r.Drained || len(list) == 0 {
		return list, nil
	}
	if err := s.moveRunners(list, MoveWorkers); err != nil {
		return nil, err
	}
	s.runners.load.Followed(list, s.env.Clock.Elapsed())
	return list, nil
}

// announceByHand tells the replica of an appointment that an operator has chosen it.
func (s *Stream) announceByHand(a groupstate.Appointment) {
	node := s.NodeOf(a.Runner)
	if node == s.env.Self {
		s.runners.noteByHand(a)
		return
	}
	_, err := methodByHand.Call(s.env.Context, s.env.Calls, node, followRequest{Group: s.id, Runners: groupstate.Runners{a}})
	s.debug("announce a move by hand", err)
}

func (set *Set) handleByHand(_ context.Context, _ base.NodeID, r followRequest) (answer rpc.None, err error) {
	if s := set.ByGroup(r.Group); s != nil {
		for _, a := range r.Runners {
			s.runners.noteByHand(a)
		}
	}
	return answer, nil
}

func (rs *runnerSet) noteByHand(a groupstate.Appointment) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	base.Put(&rs.byHand, a.Consumer, max(a.Epoch, rs.byHand[a.Consumer]))
}

func (rs *runnerSet) isByHand(id uint64) bool {
	rs.mu.RLock()
	defer rs.mu.RUnlock()
	_, is := rs.byHand[id]
	return is
}

type boundConsumers struct {
	Group     base.GroupID `json:"group"`
	Consumers []uint64     `json:"consumers"`
}

// boundHere lists the consumers on this node that would only move again if the balancer moved them,
// because their workers are at a near replica.
func (set *Set) boundHere() (list []boundConsumers) {
	for _, s := range set.AllStreams() {
		voters, far := s.Voters(), s.Far()
		if len(voters) < 2 || !s.env.followWorkers.Load() || slices.Contains(far, s.env.Self) {
			continue
		}
		var ids []uint64
		for _, r := range s.runners.selectRunners(func(*runner.Runner) bool { return true }) {
			node := r.Status().Workers.Node
			if !slices.Contains(far, node) && slices.ContainsFunc(voters, func(v base.Replica) bool { return v.Node == node }) {
				ids = append(ids, r.ConsumerID())
			}
		}
		if len(ids) > 0 {
			list = append(list, boundConsumers{s.id, ids})
		}
	}
	return list
}

// findBound tells the loads of all streams which consumers the balancer must leave alone. What a
// node has said stays in force until it answers again.
func (set *Set) findBound() {
	env, shared := set.env, map[base.NodeID][]*Stream{}
	for _, s := range set.AllStreams() {
		voters := s.Voters()
		for _, r := range voters {
			if len(voters) > 1 && s.runners.load.Of(r.ID) > 0 {
				shared[r.Node] = append(shared[r.Node], s)
			}
		}
	}
	var asking sync.WaitGroup
	for node, streams := range shared {
		asking.Go(func() {
			var list []boundConsumers
			var err error
			if node == env.Self {
				list = set.boundHere()
			} else {
				list, err = methodBound.Call(env.Context, env.Calls, node, rpc.None{})
			}
			if err == nil {
				bindAt(node, streams, list)
			}
		})
	}
	asking.Wait()
}

func bindAt(node base.NodeID, streams []*Stream, list []boundConsumers) {
	byGroup := make(map[base.GroupID][]uint64, len(list))
	for _, b := range list {
		byGroup[b.Group] = b.Consumers
	}
	for _, s := range streams {
		for _, r := range s.Voters() {
			if r.Node == node {
				s.runners.load.Bind(r.ID, byGroup[s.id], s.env.Clock.Elapsed())
			}
		}
	}
}
