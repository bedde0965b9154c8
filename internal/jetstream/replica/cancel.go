package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// cancellation deletes a job that no worker has. The log cannot decide that, because deliveries may
// run ahead of their commits. So the stream's leader works in three steps:
//
//  1. The runner of each consumer of the message says where it is, and withholds it.
//  2. The leader proposes an ordinary delete.
//  3. Each runner confirms that it has withheld the message until its replica applied the delete.
//
// The cancel succeeds only if all confirm, and if the consumers still have the same runners. So no
// timer decides about the result, and nothing new is stored. A planned move waits for a cancel. A
// failure after step 1 can leave the message deleted without a confirmation, and the error says so.
type cancellation struct {
	*Stream
	api.JobToCancel
	token  string
	stored msg.Message
	asked  map[string]appointed // by the name of the consumer
}

// appointed identifies the runner of a consumer.
type appointed struct {
	ID    uint64 `json:"id"`
	Epoch uint64 `json:"epoch"`
	node  base.NodeID
}

// WithdrawJob runs a cancellation on the stream's leader. removal is the command of step 2. The
// reply is zero unless that was applied.
func (s *Stream) WithdrawJob(job api.JobToCancel, removal groupstate.Command) (reply groupstate.Reply, _ *apierr.Error) {
	ctx, cancel := context.WithTimeout(s.env.Context, s.patience(CallTimeout))
	defer cancel()
	if !s.runners.cancels.take(ctx) {
		return reply, apierr.WeirCancelLater("the stream is cancelling other jobs")
	}
	defer s.runners.cancels.leave()
	c := &cancellation{Stream: s, JobToCancel: job, token: router.NewID()}
	if refused := c.prepare(); refused != nil {
		return reply, refused
	}
	refused := c.judge(c.askRunners(false))
	if refused == nil {
		reply, refused = c.remove(removal)
	}
	same, confirmed := maps.Equal(c.asked, c.appointments()), c.askRunners(true)
	if refused == nil && (!same || len(confirmed) < len(c.asked)) {
		return reply, apierr.WeirCancelUnsure("a consumer has changed meanwhile, or does not answer")
	}
	return reply, refused
}

func (c *cancellation) prepare() *apierr.Error {
	switch ok, err := c.store.Reader().Load(c.Seq, &c.stored, nil); {
	case !c.HasConsumer(c.Consumer):
		return apierr.JSConsumerNotFoundErr
	case err != nil:
		c.debug("read a job", err)
		return apierr.WeirCancelLater("its message cannot be read")
	case !ok:
		return apierr.WeirNotCancelled("The stream does not have it")
	}
	c.asked = c.appointments()
	return nil
}

// appointments returns the runners that may give the message to workers. The clients of other
// consumers without acks only watch, and mirrors and sources only copy.
func (c *cancellation) appointments() map[string]appointed {
	found := map[string]appointed{}
	c.View(func(m *groupstate.Machine) {
		for x := range m.Consumers() {
			if x.Filter.Match(c.stored.Subject) && (groupstate.Acknowledges(x) || x.Name == c.Consumer) {
				found[x.Name] = appointed{x.ID, x.Epoch, c.NodeOf(x.Runner)}
			}
		}
	})
	return found
}

// judge returns why the message must stay, given its standing for each consumer's ID.
func (c *cancellation) judge(standings map[uint64]runner.Standing) (refused *apierr.Error) {
	for _, name := range slices.Sorted(maps.Keys(c.asked)) {
		switch standings[c.asked[name].ID] {
		case runner.Taken:
			return apierr.WeirNotCancelled("A worker of consumer " + name + " got it, and may still run it. To delete it anyway, use nats stream rmm")
		case runner.Unsure:
			refused = apierr.WeirCancelLater("consumer " + name + " has just moved, or does not answer")
		}
	}
	switch own, matches := c.asked[c.Consumer]; {
	case refused != nil:
		return refused
	case !maps.Equal(c.asked, c.appointments()):
		return apierr.WeirCancelLater("a consumer has just changed")
	case matches && standings[own.ID] == runner.Waits, c.isDelayedJob():
		return nil
	}
	return apierr.WeirNotCancelled("It does not wait for consumer " + c.Consumer)
}

// isDelayedJob reports whether the message is a schedule that adds jobs for the consumer. The entry
// that adds its last job deletes it, so a cancel that comes too late fails.
func (c *cancellation) isDelayedJob() (is bool) {
	c.View(func(m *groupstate.Machine) {
		x, header := m.Consumer(c.Consumer), c.stored.Header
		is = x != nil && m.Stream().Config().AllowMsgSchedules && stream.IsSchedule(header) && x.Filter.Match(stream.ScheduleTarget(header))
	})
	return is
}

func (c *cancellation) remove(removal groupstate.Command) (groupstate.Reply, *apierr.Error) {
	ctx, cancel := context.WithTimeout(c.env.Context, ProposalTimeout)
	defer cancel()
	reply, err := c.Propose(ctx, removal)
	switch {
	case errors.Is(err, rafthost.ErrNotTaken), errors.Is(err, rafthost.ErrOverloaded):
		return reply, apierr.WeirCancelLater(err)
	case err != nil:
		return reply, apierr.WeirCancelUnsure(err)
	case reply.Err != nil:
		return reply, apierr.WeirNotCancelled("The stream refuses: " + reply.Err.Description)
	}
	return reply, nil
}

// withholdRequest is step 1 of a cancellation for the runners on one node, or with Release step 3.
// The node first applies the log up to Index.
type withholdRequest struct {
	Group   base.GroupID `json:"group"`
	Index   uint64       `json:"index"`
	Token   string       `json:"token"`
	Seq     uint64       `json:"seq"`
	Runners []appointed  `json:"runners"`
	Release bool         `json:"release,omitempty"`
}

// methodWithhold answers by the IDs of consumers. In step 3 it names only those that confirm.
var methodWithhold = rpc.Method[withholdRequest, map[uint64]runner.Standing]{Number: 66, Limit: CallTimeout}

func (c *cancellation) askRunners(release bool) map[uint64]runner.Standing {
	byNode := map[base.NodeID][]appointed{}
	for _, a := range c.asked {
		byNode[a.node] = append(byNode[a.node], a)
	}
	nodes := slices.Collect(maps.Keys(byNode))
	parts, index := make([]map[uint64]runner.Standing, len(nodes)), max(c.group.Status().Committed, c.store.Applied())
	base.Parallel(max(len(nodes), 1), len(nodes), func(i int) {
		var err error
		request := withholdRequest{c.id, index, c.token, c.Seq, byNode[nodes[i]], release}
		if nodes[i] == c.env.Self {
			parts[i], err = c.withholdHere(c.env.Context, &request)
		} else {
			parts[i], err = methodWithhold.Call(c.env.Context, c.env.Calls, nodes[i], request)
		}
		c.debug("withhold a job", err)
	})
	all := map[uint64]runner.Standing{}
	for _, part := range parts {
		maps.Copy(all, part)
	}
	return all
}

func (set *Set) handleWithhold(ctx context.Context, _ base.NodeID, r withholdRequest) (map[uint64]runner.Standing, error) {
	s := set.ByGroup(r.Group)
	if s == nil {
		return nil, fmt.Errorf("group %s has no replica here", r.Group)
	}
	return s.withholdHere(ctx, &r)
}

func (s *Stream) withholdHere(ctx context.Context, r *withholdRequest) (map[uint64]runner.Standing, error) {
	limit := s.patience(CallTimeout)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := s.group.WaitApplied(ctx, r.Index); err != nil {
		return nil, err
	}
	found := map[uint64]runner.Standing{}
	for _, a := range r.Runners {
		switch run := s.runners.get(a.ID); {
		case run == nil || run.Epoch() != a.Epoch:
		case !r.Release:
			found[a.ID] = run.Withhold(ctx, r.Token, r.Seq, 2*limit)
		case run.Release(ctx, r.Token):
			found[a.ID] = runner.Finished
		}
	}
	return found, nil
}

// cancelTurn lets one cancel of a stream run at a time, because a runner withholds one message.
type cancelTurn struct {
	once  sync.Once
	taken chan struct{}
}

func (t *cancelTurn) take(ctx context.Context) bool {
	t.once.Do(func() { t.taken = make(chan struct{}, 1) })
	select {
	case t.taken <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (t *cancelTurn) leave() { <-t.taken }
