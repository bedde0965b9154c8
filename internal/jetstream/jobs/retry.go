package jobs

import (
	"cmp"
	"context"
	"errors"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// Retry answers ADMIN.RETRY, on the node of the consumer's runner. A job that is retrying or
// delayed becomes due, and a dead one gets all its attempts again. A request with a state does so
// for all jobs that are retrying, or for a page of the dead ones.
func Retry(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.readChange()
	if err != nil {
		return nil, err
	}
	id := "retry " + req.ID
	var o outcome
	switch req.State {
	case "":
		o, err = q.retryOne(ctx, id, req)
	case api.JobRetrying:
		if req.Tenant != "" || req.Kind != "" {
			return nil, invalid("the jobs that are retrying can only be retried all, not by tenant or kind")
		}
		o.Changed, err = q.endRests(ctx, 0)
		if err == nil {
			o, err = q.decide(ctx, id, o, nil)
		}
	case api.JobDead:
		return q.moveDead(ctx, id, req, false)
	default:
		err = invalid("cannot retry the state %.40q: choose retrying or dead", req.State)
	}
	return &api.JobResponse{Changed: o.Changed}, err
}

func (q *Queue) retryOne(ctx context.Context, id string, req *api.JobRequest) (outcome, error) {
	plan, err := q.insist(ctx, func(ctx context.Context) (outcome, error) { return q.planRetry(ctx, id, req) })
	switch {
	case err != nil || plan.Seq == 0:
		return plan, err
	case plan.Group == 0:
		return q.endRest(ctx, plan.Seq)
	}
	id += " letter"
	move := letterMove{letterQuery: q.letterQuery(), Return: plan.Seq}
	if !q.hasOldFormat() { // an older log would store the id as a header of the job
		move.Request = id
	}
	_, err = q.errands.moveLetters.ask(ctx, q.Service, plan.Group, move)
	isGone := errors.Is(err, apierr.JSNoMessageFoundErr) || errors.Is(err, apierr.WeirAckLost(""))
	if err == nil {
		return outcome{Changed: 1}, nil
	}
	if !isGone && !errors.Is(err, apierr.WeirKeyTaken) {
		return outcome{}, err
	}
	// An earlier try may have sent it back. If not, none may do so after this answer.
	o, undecided := q.decide(ctx, id, outcome{Running: !isGone}, nil)
	if undecided == nil && o.Running {
		return outcome{}, apierr.WeirKeyTaken
	}
	return o, undecided
}

// planRetry decides which job a request retries. The outcome has a Seq if a step has to follow.
func (q *Queue) planRetry(ctx context.Context, id string, req *api.JobRequest) (outcome, error) {
	if err := q.current(ctx); err != nil {
		return outcome{}, err
	}
	f, err := q.find(ctx, wanted{Ref: req.Ref, Seq: req.Seq})
	var plan outcome
	var change *groupstate.ChangeJob
	switch {
	case f == nil:
	case f.State == api.JobRetrying && f.standing.Consumer == q.consumerID:
		plan.Seq, err = f.Seq, q.mayOfConsumer(api.RetryConsumer)
	case f.State == api.JobDead:
		letters := q.letters()
		plan, err = outcome{Group: letters.group, Seq: f.StreamSeq}, q.may(api.ReturnMessage, letters.name)
	case f.State == api.JobDelayed && f.Repeat == nil && !req.OnlyFailed:
		plan.Changed = 1
		err = q.mayOfConsumer(api.RetryConsumer)
		change = q.runNow(f)
	case f.State == api.JobWaitingForChildren:
		var isHopeless bool
		isHopeless, err = q.canNeverRun(ctx, f.message)
		if isHopeless {
			plan.Changed = 1
			err = cmp.Or(err, q.mayOfConsumer(api.RetryConsumer))
			change = q.runNow(f)
		}
	}
	if err != nil {
		return outcome{}, err
	}
	return q.decide(ctx, id, plan, change)
}

// runNow returns the change that makes a job due which is a schedule.
func (q *Queue) runNow(f *found) *groupstate.ChangeJob {
	next := stream.JobOf(f.message)
	if f.Replaceable { // it stays a schedule, because a job with its key may run
		next.Subject = f.message.Subject
		next.Header = wire.AppendHeader(next.Header, headerSchedule, "@at "+spellTime(f.Time))
		next.Header = wire.AppendHeader(next.Header, headerTarget, f.Subject)
	}
	return &groupstate.ChangeJob{Seq: f.Seq, Next: &groupstate.NewJob{Pub: next}}
}

// endRest makes one job due. That is true, too, of a job that is due already, as after an earlier
// try. A job that has no attempt left keeps waiting.
func (q *Queue) endRest(ctx context.Context, seq uint64) (outcome, error) {
	if n, err := q.endRests(ctx, seq); n > 0 || err != nil {
		return outcome{Changed: n}, err
	}
	f, err := q.findInQueue(ctx, &wanted{Seq: seq})
	if f != nil && f.State == api.JobRetrying && f.Due.After(q.Clock.Now()) {
		return outcome{}, err
	}
	return outcome{Changed: 1}, err
}

// endRests makes a job that is retrying due, or all of them if seq is 0, and counts them.
func (q *Queue) endRests(ctx context.Context, seq uint64) (int, error) {
	if err := q.mayOfConsumer(api.RetryConsumer); err != nil {
		return 0, err
	}
	type result struct {
		retried int
		err     error
	}
	done := make(chan result, 1)
	run := q.replica.Runner(q.Consumer)
	if run == nil || !run.RetryNow(seq, func(retried int, err error) { done <- result{retried, err} }) {
		return 0, apierr.JSClusterNotAvailErr
	}
	select {
	case r := <-done:
		return r.retried, r.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// moveDead sends a page of the dead jobs back, or deletes it.
func (q *Queue) moveDead(ctx context.Context, id string, req *api.JobRequest, deletes bool) (*api.JobResponse, error) {
	letters := q.letters()
	move := letterMove{letterQuery: q.letterQuery(), Clear: deletes}
	denied := q.may(api.ReturnMessage, letters.name)
	if deletes {
		denied = cmp.Or(q.may(api.DeleteMessage, letters.name), q.may(api.PurgeStream, letters.name))
	}
	if err := cmp.Or(denied, move.choose(req)); err != nil {
		return nil, err
	}
	if move.UpTo == 0 { // a job that dies again, or after the request, is not meant
		last, err := q.errands.readLetters.ask(ctx, q.Service, letters.group, letterQuery{names: q.names, Last: true})
		if err != nil {
			return nil, err
		}
		plan, err := q.decide(ctx, id+" last", outcome{Seq: last.Count}, nil)
		move.UpTo = plan.Seq
		if err != nil || move.UpTo == 0 {
			return new(api.JobResponse), err
		}
	}
	moved, err := q.errands.moveLetters.ask(ctx, q.Service, letters.group, move)
	if err != nil {
		return nil, err
	}
	o, err := q.decide(ctx, id, outcome{Changed: int(moved.Count), Seq: moved.Next}, nil)
	return &api.JobResponse{Changed: o.Changed, Next: cursor(o.Seq, move.UpTo)}, err
}
