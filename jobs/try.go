package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// TryOptions describe the job of Try. The zero value is the first attempt of a plain job.
type TryOptions struct {
	Tenant, Key, IdempotencyKey string       // as in AddOptions
	Headers                     HeaderSource // as in AddOptions
	Group                       string       // as in AddOptions
	Children                    []ChildInfo  // what Job.Children returns
	Attempt                     int          // counted from 1
	Attempts                    int          // the most attempts; by default those of the handler, or else 5
	Stopping                    bool         // the worker has begun to stop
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
	FollowUp      *FollowUp       // if the job is done and has one, whose queue may be nil in a test
}

// Try runs the handler without a server, for tests. The data goes through JSON, as that of a real
// job does, and the job is tracked. The handler's time limit ends its context. A panic is not
// recovered.
func (h Handler) Try(ctx context.Context, data any, o TryOptions) Outcome {
	m, err := o.delivery(cmp.Or(h.kind, "other"), data)
	if err != nil {
		return Outcome{End: EndGivenUp, Err: err}
	}
	q := &Queue{config: Config{Subject: "jobs"}}
	a := q.newAttempt(m)
	a.seq, a.number = 1, cmp.Or(o.Attempt, 1)
	a.stored = time.Now()
	a.triedChildren = o.Children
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
	return a.outcome(err)
}

// delivery returns the message of a tracked job, as a worker would get it.
func (o TryOptions) delivery(kind string, data any) (m *nats.Msg, err error) {
	id := cmp.Or(Token(o.IdempotencyKey), newID())
	m = nats.NewMsg("jobs" + tokens(o.Tenant, kind) + "." + cmp.Or(Token(o.Key), "~"+id))
	for name, value := range copyHeaders(o.Headers) {
		m.Header.Set(name, value)
	}
	m.Header.Set(headerID, id)
	m.Header.Set(headerGroup, tokens(o.Tenant, o.Group)[1:])
	m.Header.Set(headerTrack, "true")
	m.Header.Set(headerAttempts, strconv.Itoa(o.Attempts))
	m.Data, err = json.Marshal(data)
	return m, err
}

func (a *attempt) outcome(err error) Outcome {
	outcome := Outcome{Err: err, Progress: a.lastProgress()}
	var result *nats.Msg
	if err == nil {
		result, outcome.Output, outcome.Err = a.encode()
	}
	if outcome.Err == nil {
		outcome.FollowUp = a.followUp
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
