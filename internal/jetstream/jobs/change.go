package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/state/groupstate"
)

// checkRequestID refuses an id that is too short to be random. The ids of a bundle's jobs begin
// with it.
func checkRequestID(id string) error {
	if len(id) < 16 || len(id) > 64 || token(id) != id {
		return invalid("a request needs a random id of 16 to 64 letters, digits, - and _")
	}
	return nil
}

var errClockInDoubt = errors.New("the server doubts its clock")

func now(st *replica.Stream) (time.Time, error) {
	at, ok := st.Now()
	if !ok {
		return at, errClockInDoubt
	}
	return at, nil
}

// outcome is what a log remembers of a request. A step that follows the decision is repeated with
// the request, so it has to be harmless then.
type outcome struct {
	Changed int  `json:"changed,omitempty"`
	Running bool `json:"running,omitempty"`
	// Group and Seq name the message that the next step is about.
	Group base.GroupID `json:"group,omitempty"`
	Seq   uint64       `json:"seq,omitempty"`
	Lost  string       `json:"lost,omitempty"`
	// Beside is a second job with the key of a cancel.
	Beside uint64 `json:"beside,omitempty"`
	// Notes go into the outbox of that message's stream when it is deleted.
	Notes []groupstate.Outgoing `json:"notes,omitempty"`
}

// errMoved means that a job does not meet the condition of a change, so that it has to be read
// again.
var errMoved = errors.New("the job has moved on")

// decide lets the queue's log decide a request. It returns the outcome that the log remembers,
// which is that of an earlier try if there was one.
func (q *Queue) decide(ctx context.Context, id string, o outcome, change *groupstate.ChangeJob) (outcome, error) {
	if q.hasOldFormat() {
		return decideAlone(o, change)
	}
	if change == nil {
		change = new(groupstate.ChangeJob)
	}
	change.Request = id
	change.Outcome = base.JSON(o)
	var reply decision
	var err error
	if q.replica.Ready() {
		reply, err = propose(ctx, q.replica, change)
	} else {
		reply, err = q.errands.propose.ask(ctx, q.Service, q.replica.GroupID(), change)
	}
	if reply.HasMoved {
		err = errMoved
	}
	if err != nil {
		return outcome{}, err
	}
	return outcomeOf(reply.Outcome), nil
}

// outcomeOf reads an outcome. That of a dead letter which has returned is empty, as is that of
// an ordinary delete.
func outcomeOf(remembered []byte) (o outcome) {
	if len(remembered) == 0 {
		return outcome{Changed: 1}
	}
	err := json.Unmarshal(remembered, &o)
	base.Assert(err == nil, "the outcome %q does not decode: %v", remembered, err)
	return o
}

// decision is the result of a ChangeJob.
type decision struct {
	Outcome []byte
	Deleted int
	// HasMoved stands for errMoved between nodes.
	HasMoved bool
}

func proposeForOther(ctx context.Context, st *replica.Stream, change *groupstate.ChangeJob) (decision, error) {
	d, err := propose(ctx, st, change)
	if errors.Is(err, errMoved) {
		return decision{HasMoved: true}, nil
	}
	return d, err
}

// propose proposes a change on the leader of a stream.
func propose(ctx context.Context, st *replica.Stream, change *groupstate.ChangeJob) (decision, error) {
	at, err := now(st)
	if err != nil {
		return decision{}, err
	}
	change.Time = at.UnixNano()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return decisionOf(st.Propose(ctx, change))
}

func decisionOf(reply groupstate.Reply, err error) (decision, error) {
	switch {
	case err != nil:
		return decision{}, err
	case reply.Err != nil:
		return decision{}, reply.Err
	case reply.Late:
		return decision{}, errMoved
	}
	return decision{Outcome: reply.Outcome, Deleted: int(reply.Purged)}, nil
}

// insist repeats a step that reads a job and changes it, for as long as the job moves in between.
// That includes the time in which a publish holds it.
func (q *Queue) insist(ctx context.Context, step func(context.Context) (outcome, error)) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for tries := 0; ; tries++ {
		o, err := step(ctx)
		if !errors.Is(err, errMoved) {
			return o, err
		}
		if tries == 0 {
			continue
		}
		if err := q.pause(ctx); err != nil {
			return o, err
		}
	}
}
