package jsapi

import (
	"context"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// planAttempts is how often a change is planned when competing changes keep making the plan stale.
const planAttempts = 5

// planner builds a command from a stream's assignment.
type planner func(p *meta.Planner, a *meta.Assignment) (meta.Body, *apierr.Error)

// sizes asks all servers how large their replicas are, for a plan that copies streams.
func (c *call) sizes() *meta.Sizes { return c.node.Meta().GatherSizes(c.svc.ctx) }

// proposePlanned proposes the command that plan builds for a stream to the meta group. It plans
// again if another change was applied first.
func (c *call) proposePlanned(account, name string, sizes *meta.Sizes, plan planner) *apierr.Error {
	for range planAttempts {
		var cmd meta.Body
		err := apierr.JSClusterNotAvailErr
		c.node.Meta().PlanMoves(sizes, func(p *meta.Planner) {
			if a := p.State.Stream(account, name); a == nil {
				err = apierr.JSStreamNotFoundErr
			} else {
				cmd, err = plan(p, a)
			}
		})
		if err != nil {
			return err
		}
		result, failed := c.svc.proposePart(cmd)
		switch {
		case failed != nil:
			return apierr.JSClusterNotAvailErr
		case result.Err != nil && c.svc.awaitReconfig(result.Err, account, name):
		case result.Err != nil:
			return result.Err
		case !result.Stale:
			return nil
		}
	}
	return apierr.JSClusterNotAvailErr
}

// awaitReconfig reports whether why is an error about a move or scale in progress that has ended
// now. Clients see a stream's new replicas before the meta group learns of them, and until then the
// meta group refuses further changes. So if the move or scale looks done, awaitReconfig waits for
// its end.
func (s *Service) awaitReconfig(why *apierr.Error, account, name string) bool {
	if why.ErrCode != apierr.JSStreamMoveInProgressErr.ErrCode && why.ErrCode != apierr.JSStreamReconfigureInProgressErr.ErrCode {
		return false
	}
	ctx, cancel := context.WithTimeout(s.ctx, proposeTimeout)
	defer cancel()
	a := s.assignment(account, name)
	if a != nil && a.Reconfig != nil && !s.looksDone(ctx, a) {
		return false
	}
	for ; a != nil && a.Reconfig != nil; a = s.assignment(account, name) {
		if s.awaitToken(ctx.Done(), reconfigLook, nil) != nil || ctx.Err() != nil {
			return false
		}
	}
	return true
}

const reconfigLook = 20 * time.Millisecond

// looksDone reports whether a stream has the replicas that it should have, and no others.
func (s *Service) looksDone(ctx context.Context, a *meta.Assignment) bool {
	info := s.node.StreamDetails(ctx, a.Account, []string{a.Name})[a.Name]
	if info == nil || info.Cluster == nil || len(info.Cluster.Replicas)+1 != len(a.Replicas) {
		return false
	}
	wanted := func(server string) bool {
		return slices.ContainsFunc(a.Replicas, func(r base.Replica) bool { return s.node.NodeName(r.Node) == server })
	}
	other := func(p *api.PeerInfo) bool { return !p.Current || !wanted(p.Name) }
	return wanted(info.Cluster.Leader) && !slices.ContainsFunc(info.Cluster.Replicas, other)
}

// proposeMeta proposes a command to the meta group, for a call that has no other effect. If ok is
// false, result.Err is the error to answer with. That error is nil if the call will be retried on
// the leader. It is also nil if the outcome is unknown, in which case the client gets no answer and
// repeats the request.
func (c *call) proposeMeta(body meta.Body) (result meta.Result, ok bool) {
	result, err := c.svc.proposePart(body)
	if err != nil {
		return meta.Result{Err: c.notDone(err)}, false
	}
	return result, result.Err == nil
}

func (s *Service) proposePart(body meta.Body) (meta.Result, error) {
	ctx, cancel := context.WithTimeout(s.ctx, proposeTimeout)
	defer cancel()
	return s.node.Meta().Propose(ctx, body)
}
