package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// retireTime is how long runners may take to commit their deliveries and acks on near lines. After
// that, other runners are appointed anyway.
const retireTime = 300 * time.Millisecond

// HandOffRunners prepares the appointment of other runners, on the group's leader. The current
// runners stop delivering and commit their deliveries and acks, so that no message is delivered
// twice and no ack is lost. list names the consumers with their current epochs. HandOffRunners
// returns at once, and calls then when the runners are done or retireTime has passed. It is for the
// moves that an operator requests.
func (s *Stream) HandOffRunners(list groupstate.Runners, then func()) {
	for _, a := range list {
		s.env.Spawn(func() { s.announceByHand(a) })
	}
	s.env.Spawn(func() {
		s.retireRunners(list)
		s.env.Counters.Moves[MoveRequest].Add(int64(len(list)))
		then()
	})
}

// RetireForUpdate prepares the update of a consumer, on the group's leader. If the update will
// replace the runner, that first commits its work. Otherwise deliveries would be repeated, and naks
// lost.
func (s *Stream) RetireForUpdate(cmd *groupstate.ConsumerCreate) {
	var list groupstate.Runners
	s.View(func(m *groupstate.Machine) {
		c := m.Consumer(cmd.Config.Name)
		if c == nil || cmd.Action == groupstate.ActionCreate {
			return
		}
		cfg, refused := consumer.Check(cmd.Config, m.Stream().Config(), cmd.Limits, cmd.Pedantic)
		if refused != nil || consumer.Same(&cfg, c.Config) {
			return
		}
		o, refused := consumer.ParseOptions(&cfg)
		if refused != nil || consumer.FollowOptions(c.Options, o) != nil {
			return
		}
		if m.Widens(c, &cfg) || (c.Options != nil && c.NeedsNewEpoch(&cfg, o)) {
			list = groupstate.Runners{{Consumer: c.ID, Epoch: c.Epoch}}
		}
	})
	if len(list) > 0 {
		s.retireRunners(list)
	}
}

// retireRunners makes the current runners of the listed consumers stop delivering, and waits until
// they have committed their deliveries and acks, for retireTime at most.
func (s *Stream) retireRunners(list groupstate.Runners) {
	byNode := make(map[base.NodeID][]uint64)
	s.View(func(m *groupstate.Machine) {
		for _, a := range list {
			if c := m.ConsumerByID(a.Consumer); c != nil && c.Epoch == a.Epoch {
				node := s.NodeOf(c.Runner)
				byNode[node] = append(byNode[node], c.ID)
			}
		}
	})
	ctx, cancel := context.WithTimeout(s.env.Context, s.patience(retireTime))
	defer cancel()
	base.AwaitEach(ctx, slices.Collect(maps.Keys(byNode)), func(node base.NodeID, done func()) {
		s.env.Spawn(func() {
			defer done()
			s.retireAt(ctx, node, byNode[node])
		})
	})
	// A cancel that these runners have agreed to ends first. They agree to no further one.
	if s.runners.cancels.take(ctx) {
		s.runners.cancels.leave()
	}
}

// AwaitRunner waits until the replica at has applied all entries that this replica's store has, so
// that its runners know of them. It waits for callTimeout at most.
func (s *Stream) AwaitRunner(at base.ReplicaID) {
	ctx, cancel := context.WithTimeout(s.env.Context, s.patience(CallTimeout))
	defer cancel()
	if at == s.replica {
		s.debug("wait for its runners", s.group.WaitApplied(ctx, s.store.Applied()))
		return
	}
	s.awaitApplied(ctx, at, s.store.Applied())
}

// awaitApplied waits until another replica has applied an entry, or cannot be asked.
func (s *Stream) awaitApplied(ctx context.Context, at base.ReplicaID, index uint64) {
	request := AppliedRequest{Group: s.id, Replica: at, Index: index}
	for state := IsBehind; state == IsBehind; { // a slow replica answers isBehind, and is asked again
		state, _ = MethodApplied.Call(ctx, s.env.Calls, s.NodeOf(at), request)
	}
}

// retireRequest asks a node to make some runners of a group stop delivering. The node first applies
// the log up to Index, because it may not know yet that it runs these consumers.
type retireRequest struct {
	Group     base.GroupID `json:"group"`
	Index     uint64       `json:"index"`
	Consumers []uint64     `json:"consumers"`
}

func (s *Stream) retireAt(ctx context.Context, node base.NodeID, ids []uint64) {
	index := s.group.Status().Committed // at least the index of every applied appointment
	if node == s.env.Self {
		s.retireHere(ctx, index, ids)
		return
	}
	if !s.env.Peers.Linked(node) {
		return
	}
	_, err := methodRetire.Call(ctx, s.env.Calls, node, retireRequest{s.id, index, ids})
	s.debug("retire runners on "+s.env.Meta.NodeName(node), err)
}

func (set *Set) handleRetire(ctx context.Context, _ base.NodeID, r retireRequest) (answer rpc.None, err error) {
	s := set.ByGroup(r.Group)
	if s == nil {
		return answer, fmt.Errorf("group %s has no replica here", r.Group)
	}
	s.retireHere(ctx, r.Index, r.Consumers)
	return answer, nil
}

// retireHere makes runners on this node stop delivering as soon as the log is applied up to index.
// It waits until their deliveries and acks are committed, or ctx ends.
func (s *Stream) retireHere(ctx context.Context, index uint64, ids []uint64) {
	soon, cancel := context.WithTimeout(ctx, s.patience(retireTime))
	defer cancel()
	if s.group.WaitApplied(soon, index) != nil {
		// This replica will learn late of the new runners, and must not deliver beside them.
		s.markStale()
		return
	}
	var list []*runner.Runner
	for _, id := range ids {
		if r := s.runners.get(id); r != nil {
			list = append(list, r)
		}
	}
	drainRunners(ctx, list, s.patience(runner.DrainTime))
}

func drainRunners(ctx context.Context, list []*runner.Runner, wait time.Duration) {
	base.AwaitEach(ctx, list, func(r *runner.Runner, done func()) { r.Drain(wait, done) })
}

// handOffChunk is how many consumers are handed off at a time. No server runs a consumer during its
// handoff, so the chunks are small.
const handOffChunk = 256

// handOffInChunks moves consumers to their new runners, handOffChunk at a time. It runs on the
// group's leader. Each consumer keeps running until its turn. If the reconciler is woken for
// another duty, handOffInChunks stops early and returns true.
func (s *Stream) handOffInChunks(ctx context.Context, list groupstate.Runners, why MoveReason) (more bool, err error) {
	for len(list) > 0 {
		part := list[:min(len(list), handOffChunk)]
		s.retireRunners(part)
		if _, err := s.Propose(ctx, part); err != nil {
			return false, err
		}
		s.env.Counters.Moves[why].Add(int64(len(part)))
		list = list[len(part):]
		if s.reconciler.turns.IsAsked() {
			break
		}
	}
	return len(list) > 0, nil
}

// RetireRunners stops the deliveries of all consumers on this node, or only of the consumers that
// another replica could run. It waits until their deliveries and acks are committed, so that no
// message is delivered again by another node, or by this node after a restart.
func (set *Set) RetireRunners(ctx context.Context, all bool) {
	ctx, cancel := context.WithTimeout(ctx, set.env.Peers.Patience(retireTime))
	defer cancel()
	var list []*runner.Runner
	for _, s := range set.AllStreams() {
		if s.lead.Load().Leader != 0 && (all || s.hasOthers()) {
			list = append(list, s.runners.selectRunners(func(*runner.Runner) bool { return true })...)
		}
	}
	drainRunners(ctx, list, set.env.Peers.Patience(runner.DrainTime))
}

// AfterTurns calls done when the runners have ended the turns that are under way. It does not
// block. A node that has stopped does not call done.
func (set *Set) AfterTurns(done func()) {
	set.env.Spawn(func() {
		if sched := set.env.sched; sched != nil {
			sched.AwaitTurns()
		}
		done()
	})
}

// EndPulls tells the clients of all waiting pulls that the server shuts down. It waits for
// retireTime at most.
func (set *Set) EndPulls() {
	ctx, cancel := context.WithTimeout(set.env.Context, retireTime)
	defer cancel()
	var list []*runner.Runner
	for _, s := range set.AllStreams() {
		list = append(list, s.runners.selectRunners(func(*runner.Runner) bool { return true })...)
	}
	base.AwaitEach(ctx, list, (*runner.Runner).EndPulls)
}

// passOnAcks saves the acks in deltas that the group refused because another runner was appointed.
// It publishes these acks again as a client would, so that they reach the new runner.
func (s *Stream) passOnAcks(id uint64, list []groupstate.Delta) {
	var seqs []uint64
	for _, d := range list {
		if err := consumer.AcksIn(d.Ops, func(seq uint64) { seqs = append(seqs, seq) }); err != nil {
			s.env.Logger.Errorf("JetStream stream %s: late acks cannot be read, their messages are delivered again: %v", s.name, err)
		}
	}
	if len(seqs) == 0 {
		return
	}
	// Use another goroutine, because the caller may hold locks that delivering an ack needs.
	s.env.Spawn(func() {
		name := ""
		s.View(func(m *groupstate.Machine) {
			if c := m.ConsumerByID(id); c != nil {
				name = c.Name
			}
		})
		if name == "" {
			return
		}
		header := runner.Appointment{Group: s.id, Consumer: id, Epoch: list[0].Epoch}.MarkRepeated(nil)
		var m msg.Message
		for _, seq := range seqs {
			if ok, err := s.store.Reader().Load(seq, &m, nil); err != nil || !ok {
				continue // the message is gone, and needs no ack
			}
			subj := fmt.Sprintf("%s%s.%s.1.%d.%d.%d.0", api.AckPrefix, s.name, name, seq, seq, m.Time)
			s.runners.env.Ack(subj, "", header, nil)
		}
	})
}

// canHandOff reports whether consumers run on this replica although another one could run them.
func (s *Stream) canHandOff() bool {
	return s.runners.any() && s.lead.Load().Leader != 0 && !slices.Contains(s.onlineVoters(), s.replica)
}

// MovableRunners counts the consumers that run on this node although another node could run them.
func (set *Set) MovableRunners() (n int) {
	for _, s := range set.AllStreams() {
		if s.canHandOff() {
			n += s.runners.len()
		}
	}
	return n
}
