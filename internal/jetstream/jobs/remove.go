package jobs

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// readChange decodes a request that changes something.
func (q *Queue) readChange() (*api.JobRequest, error) {
	req, err := q.read()
	return req, cmp.Or(err, checkRequestID(req.ID))
}

// Cancel answers ADMIN.CANCEL. It deletes an unfinished job, even one that runs.
func Cancel(ctx context.Context, q *Queue) (*api.JobResponse, error) { return q.remove(ctx, true) }

// Remove answers ADMIN.REMOVE. It deletes a job that no worker has, a dead job, the record of an
// ended one, or a repeat.
func Remove(ctx context.Context, q *Queue) (*api.JobResponse, error) { return q.remove(ctx, false) }

// maxRounds bounds how often a request follows a dead job that others have just retried.
const maxRounds = 8

func (q *Queue) remove(ctx context.Context, cancels bool) (*api.JobResponse, error) {
	req, err := q.readChange()
	if err != nil {
		return nil, err
	}
	if req.State != "" && req.State != api.JobDelayed && req.State != api.JobUnfinished {
		return nil, invalid("only the states delayed and unfinished can be demanded of a job")
	}
	for round := range maxRounds {
		id := "remove " + req.ID + strconv.Itoa(round)
		o, err := q.insist(ctx, func(ctx context.Context) (outcome, error) { return q.removeOnce(ctx, id, req, cancels) })
		if err == nil && o.Group != 0 {
			o, err = q.removeElsewhere(ctx, id, o)
			if err == nil && o.Changed == 0 {
				continue
			}
		}
		if err == nil && o.Beside != 0 {
			beside := &api.JobRequest{Seq: o.Beside}
			_, err = q.insist(ctx, func(ctx context.Context) (outcome, error) { return q.removeOnce(ctx, id+" beside", beside, true) })
		}
		switch {
		case err != nil:
			return nil, err
		case o.Running:
			return nil, apierr.WeirJobRunning
		case o.Changed > 0: // the answer follows the advisory that tells the job's worker
			q.awaitRunners(ctx)
		}
		return &api.JobResponse{Changed: o.Changed, Lost: o.Lost}, nil
	}
	return nil, errMoved
}

func (q *Queue) awaitRunners(ctx context.Context) {
	known := make(chan struct{})
	q.replica.AfterRunners(func() { close(known) })
	select {
	case <-known:
	case <-ctx.Done():
	}
}

// removeOnce reads the job, and lets the log decide. The outcome has a Group if the job is a
// message of another stream.
func (q *Queue) removeOnce(ctx context.Context, id string, req *api.JobRequest, cancels bool) (outcome, error) {
	f, err := q.findToRemove(ctx, req, cancels)
	switch {
	case err != nil:
		return outcome{}, err
	case f == nil || (req.State == api.JobDelayed && f.State != req.State):
		return q.decide(ctx, id, outcome{}, nil)
	case f.message == nil && q.hasOldFormat():
		return outcome{}, ErrNeedsUpgrade
	case f.message == nil:
		return q.planRemoval(ctx, id, f.Job)
	}
	if err := q.may(api.DeleteMessage, q.Stream); err != nil {
		return outcome{}, err
	}
	if q.hasOldFormat() {
		return q.removeByDelete(ctx, f)
	}
	o := outcome{Changed: 1}
	change := &groupstate.ChangeJob{Consumer: f.standing.Consumer, Seq: f.Seq}
	if f.Tracked && f.Repeat == nil {
		o.Lost, err = q.checkOutbox()
		if err = cmp.Or(q.mayWriteRecords(f.ref), err); err != nil {
			return outcome{}, err
		}
		if o.Lost == "" {
			change.Send = append(change.Send, q.recordOf(f.Job, f.ref, record{State: api.JobCancelled}))
		}
	}
	if err := q.endInFlow(change, f, note{State: api.JobCancelled}); err != nil {
		return outcome{}, err
	}
	if cancels && f.Replaceable && namesOnlyKey(req.Ref) {
		o.Beside, err = q.jobBefore(f)
		if err != nil {
			return outcome{}, err
		}
	}
	isWithoutWorker := f.State == api.JobGivenUp || f.standing.Consumer == 0
	switch {
	case cancels || isWithoutWorker:
	case !f.standing.LogKnows:
		return q.withdraw(ctx, id, o, f, change)
	case f.standing.MayRun:
		return q.decide(ctx, id, outcome{Running: true}, nil)
	default:
		change.End = groupstate.Withdrawn
	}
	return q.decide(ctx, id, o, change)
}

// jobBefore returns the sequence of the job for whose end another with its key waits, or 0.
func (q *Queue) jobBefore(f *found) (uint64, error) {
	m, err := lastMatching(q.replica.Store().Reader(), f.Subject)
	if m == nil || m.Seq >= f.Seq {
		return 0, err
	}
	return m.Seq, nil
}

func (q *Queue) findToRemove(ctx context.Context, req *api.JobRequest, cancels bool) (*found, error) {
	if err := q.current(ctx); err != nil {
		return nil, err
	}
	w := wanted{Ref: req.Ref, Seq: req.Seq}
	switch {
	case req.Repeat != "":
		m := new(msg.Message)
		ok, err := q.replica.Store().Reader().LoadLast(q.repeatSubject(token(cmp.Or(req.Tenant, api.DefaultTenant)), req.Repeat), m, nil)
		if !ok || err != nil {
			return nil, err
		}
		w = wanted{Seq: m.Seq}
	case !cancels && req.State == "":
		return q.find(ctx, w)
	}
	if !w.parse() {
		return nil, nil
	}
	return q.findInQueue(ctx, &w)
}

// withdraw removes a job of a consumer whose deliveries may run ahead of the log. Its runners have
// to withhold the job meanwhile.
func (q *Queue) withdraw(ctx context.Context, id string, o outcome, f *found, change *groupstate.ChangeJob) (outcome, error) {
	at, err := now(q.replica)
	if err != nil {
		return outcome{}, err
	}
	change.Time = at.UnixNano()
	change.Request = id
	change.Outcome = base.JSON(o)
	return q.withhold(ctx, id, f, change)
}

// withhold applies a command that deletes a job, unless a worker has the job.
func (q *Queue) withhold(ctx context.Context, id string, f *found, removal groupstate.Command) (outcome, error) {
	job := api.JobToCancel{Consumer: cmp.Or(f.standing.ConsumerName, q.Consumer), Seq: f.Seq}
	reply, refused := q.replica.WithdrawJob(job, removal)
	switch {
	case reply.Late:
		return outcome{}, errMoved
	case refused == nil:
		return outcomeOf(reply.Outcome), nil
	case errors.Is(refused, apierr.WeirCancelLater("")):
		return outcome{}, errMoved
	case !errors.Is(refused, apierr.WeirNotCancelled("")):
		return outcome{}, refused
	}
	if err := q.current(ctx); err != nil {
		return outcome{}, err
	}
	if still, err := q.describeByLog(f.message); len(still) == 0 {
		return outcome{}, cmp.Or(err, errMoved)
	}
	if reply.Err != nil {
		return outcome{}, reply.Err
	}
	return q.decide(ctx, id, outcome{Running: true}, nil)
}

// planRemoval decides which dead letter or record a request deletes. A repeat then leaves the next
// job with the same key alone.
func (q *Queue) planRemoval(ctx context.Context, id string, job *api.Job) (outcome, error) {
	from := q.letters()
	if job.State != api.JobDead {
		from = q.records()
		r, _ := parseRef(job.Ref) // without names, only the right to all records counts
		if err := q.mayWriteRecords(r); err != nil {
			return outcome{}, err
		}
	}
	if err := q.may(api.DeleteMessage, from.name); err != nil {
		return outcome{}, err
	}
	if job.StreamSeq == 0 { // its record is about to leave the outbox
		return outcome{}, errMoved
	}
	plan := outcome{Group: from.group, Seq: job.StreamSeq}
	if job.State == api.JobDead {
		plan.Notes = q.noteFor(job, note{State: api.JobCancelled})
	}
	return q.decide(ctx, id, plan, nil)
}

// removeElsewhere deletes the message of a plan. Its stream's log decides between this and a retry.
func (q *Queue) removeElsewhere(ctx context.Context, id string, plan outcome) (outcome, error) {
	q.awaitRecords(ctx) // a record that is sent again would come back
	change := &groupstate.ChangeJob{Request: id, Seq: plan.Seq, Send: plan.Notes, Outcome: base.JSON(outcome{Changed: 1})}
	moved, err := q.errands.moveLetters.ask(ctx, q.Service, plan.Group, letterMove{Delete: change})
	return outcome{Changed: int(moved.Count)}, err
}
