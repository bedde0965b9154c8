package jobs

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

const (
	// longestWait is when a wait is answered at the latest, so that its client notices a lost one.
	longestWait = 20 * time.Second
	// lookEvery is how often a wait looks for the ends that replica.Stream.WatchJob does not
	// report.
	lookEvery = time.Second
	// settleTime is how long a job may be between two places: until its dead letter is stored, or
	// until a stock client that has acknowledged it has stored its record.
	settleTime = 2 * time.Second
	// waitBytes is the room in the answer. A client cannot pace these answers as it can its reads,
	// and thousands of large ones at once would end its connection.
	waitBytes = 4 << 10
)

// Wait answers READ.WAIT when the job has ended, or else after longestWait. The answer has no job
// if the queue knows none. A request with a sequence is for the job that had it, and no earlier
// one.
func Wait(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.read()
	if err != nil {
		return nil, err
	}
	w := wanted{Ref: req.Ref, Seq: req.Seq, OrLater: true}
	waiting, cancel := context.WithTimeout(ctx, longestWait)
	defer cancel()
	var unsettled time.Duration
	for {
		job, err := q.get(ctx, w)
		if err != nil {
			return nil, err
		}
		if job != nil && w.Seq == 0 && q.hasSuccessor(job) {
			job = nil
		}
		hasLeft := job != nil && job.Stream != ""
		if job != nil && !job.Tracked && job.State != api.JobDead {
			return nil, invalid("cannot wait for %s: add the job with the option track", job.Ref)
		}
		isBetween := job == nil || job.State == api.JobGivenUp
		mayBeReplaced := job != nil && !hasLeft && job.Replaceable
		if mayBeReplaced && namesOnlyKey(w.Ref) {
			job.Ref = w.Ref // so that the wait follows the job that takes its place
		}
		isOver := waiting.Err() != nil
		if isBetween {
			isOver = unsettled >= settleTime
		}
		if hasLeft || isOver {
			if job != nil {
				fit(job, min(waitBytes, q.room()))
			}
			return &api.JobResponse{Job: job}, nil
		}
		if job != nil { // and not the next job with its key
			w.Ref = job.Ref
			w.Seq = job.Seq
		}
		if !isBetween {
			unsettled = 0
			q.awaitEnd(waiting, job)
			continue
		}
		pause := max(unsettled, 10*time.Millisecond)
		unsettled += pause
		if !base.Sleep(q.Clock, pause, ctx.Done()) {
			return nil, ctx.Err()
		}
	}
}

// hasSuccessor reports whether a job has left the queue, and the duplicate window has a later job
// with its id. That one may have left no record, as after a clear.
func (q *Queue) hasSuccessor(job *api.Job) bool {
	r, _ := parseRef(job.Ref)
	if job.Stream == "" || r.id == "" {
		return false
	}
	add := &stream.Pub{Subject: r.subject(q.Layout.Jobs), Header: wire.HeaderBlock(headerMsgID, r.msgID())}
	var last uint64
	q.replica.View(func(m *groupstate.Machine) { last, _ = m.Stream().UsedID(add, q.Clock.Now().UnixNano()) })
	return last > job.Seq
}

// awaitEnd returns when a job has lost its sequence or was given up, or when ctx ends. It asks no
// other node.
func (q *Queue) awaitEnd(ctx context.Context, job *api.Job) {
	ended := make(chan struct{}, 1)
	defer q.replica.WatchJob(job.Seq, ended)()
	pause := lookEvery
	for q.isUnfinished(job) && ctx.Err() == nil {
		if job.State == api.JobDelayed { // it gets another sequence when it is due
			pause = min(max(job.Due.Sub(q.Clock.Now()), 20*time.Millisecond), lookEvery)
		}
		timer := q.Clock.AfterFunc(pause, func() { base.Wake(ended) })
		select {
		case <-ended:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

func (q *Queue) isUnfinished(job *api.Job) bool {
	var state api.JobState
	err := q.replica.Inspect(func(m *groupstate.Machine) { state = m.StandingOf(q.Consumer, job.Subject, job.Seq).State })
	return err == nil && state != "" && state != api.JobGivenUp
}
