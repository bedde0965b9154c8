package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats.go"
)

// TryOptions describe the job of Try. The zero value is the first attempt of a plain job.
type TryOptions struct {
	Tenant, Key, JobID string       // as in AddOptions
	Headers            HeaderSource // as in AddOptions
	Attempt            int          // counted from 1
	Attempts           int          // the most attempts; by default those of the handler, or else 5
	Stopping           bool         // the worker has begun to stop
}

// Outcome is what a worker would make of an attempt.
type Outcome struct {
	End   End
	Err   error         // what the handler has returned
	Delay time.Duration // until the next attempt; 0 if the queue decides

	Progress      json.RawMessage // the last value of SetProgress
	Output        json.RawMessage // the value of SetOutput, if the job is done
	ResultSubject string          // the subject of SetResult, if the job is done
	Result        json.RawMessage // and its value
}

// Try runs the handler without a server, for tests. The data goes through JSON, as that of a real
// job does, and the job is tracked. The handler's time limit ends its context. A panic is not
// recovered.
func (h Handler) Try(ctx context.Context, data any, o TryOptions) Outcome {
	q := &Queue{config: Config{Subject: "jobs"}}
	m, _, err := q.message(cmp.Or(h.kind, "other"), AddOptions{
		Tenant: o.Tenant, Key: o.Key, JobID: o.JobID, Headers: o.Headers, Attempts: o.Attempts, Track: true,
	})
	if err == nil {
		m.Data, err = json.Marshal(data)
	}
	if err != nil {
		return Outcome{End: EndGivenUp, Err: err}
	}
	a := q.newAttempt(m)
	a.seq, a.number = 1, cmp.Or(o.Attempt, 1)
	a.setLimits(h.options, 0)
	a.options.Attempts = cmp.Or(a.options.Attempts, 5)
	if o.Stopping {
		stopping := make(chan struct{})
		close(stopping)
		a.stopping = stopping
	}
	limit := cmp.Or(h.options.Timeout, defaultTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, timeLimitError(limit))
	defer cancel()
	err = h.run(ctx, a)
	if context.Cause(ctx) == timeLimitError(limit) {
		err = timeLimitError(limit)
	}
	return q.outcomeOf(a, err)
}

func (q *Queue) outcomeOf(a *attempt, err error) Outcome {
	outcome := Outcome{Err: err, Progress: a.lastProgress()}
	var result *nats.Msg
	if err == nil {
		result, outcome.Output, outcome.Err = q.encode(a)
	}
	if result != nil {
		outcome.ResultSubject, outcome.Result = result.Subject, result.Data
	}
	outcome.End, outcome.Delay = a.judge(outcome.Err)
	if failureOf(err).misfit != nil {
		outcome.End, outcome.Delay = EndPutOff, misfitDelay(0)
	}
	return outcome
}
