package jobs

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestTryHasEachOutcome(t *testing.T) {
	busy := errors.New("busy")
	for name, row := range map[string]struct {
		returns error
		kind    KindOptions
		job     TryOptions
		end     End
		delay   time.Duration
	}{
		"done":                   {end: EndDone},
		"an error":               {returns: busy, end: EndRetry},
		"a wait of the handler":  {returns: RetryAfter(time.Hour, busy), end: EndRetry, delay: time.Hour},
		"a wait of the kind":     {returns: busy, kind: KindOptions{RetryAfter: []time.Duration{time.Minute}}, end: EndRetry, delay: time.Minute},
		"put off":                {returns: PutOff(time.Hour, nil), job: TryOptions{Attempt: 5}, end: EndPutOff, delay: time.Hour},
		"permanent":              {returns: Permanent(busy), end: EndGivenUp},
		"the fifth attempt":      {returns: busy, job: TryOptions{Attempt: 5}, end: EndGivenUp},
		"the last of its kind":   {returns: busy, kind: KindOptions{Attempts: 1}, end: EndGivenUp},
		"the job's own attempts": {returns: busy, kind: KindOptions{Attempts: 1}, job: TryOptions{Attempts: 2}, end: EndRetry},
	} {
		got := number.Handle(func(_ context.Context, job *Job[int]) error {
			job.SetOutput(job.Data + 1)
			job.SetResult("results.a", job.Data+2)
			check(t, errors.Join(job.SetProgress(10), job.SetProgress(20)))
			return row.returns
		}).With(row.kind).Try(t.Context(), 1, row.job)
		want := Outcome{End: row.end, Err: row.returns, Delay: row.delay, Progress: []byte("20")}
		if row.end == EndDone {
			want.Output, want.ResultSubject, want.Result = []byte("2"), "results.a", []byte("3")
		}
		equal(t, name, got, want)
	}
}

func TestTryDescribesTheJob(t *testing.T) {
	var got *Job[int]
	o := TryOptions{Tenant: "a.b", Key: "c d", IdempotencyKey: "e*", Headers: Headers{"locale": "de"}, Attempt: 2, Attempts: 2, Stopping: true}
	check(t, number.Handle(func(_ context.Context, job *Job[int]) error {
		got = job
		return nil
	}).Try(t.Context(), 9, o).Err)
	equal(t, "the job", *got, Job[int]{
		Data: 9, Subject: "jobs.a%2Eb.number.c%20d", Tenant: "a.b", Kind: "number", Key: "c d", Seq: 1,
		Attempt: 2, LastAttempt: true, ID: "e*", Ref: "a%2Eb.number.c%20d~e%2A", AddedAt: got.AddedAt, attempt: got.attempt,
	})
	equal(t, "the headers", got.Headers(), Headers{"locale": "de"})
	select {
	case <-got.Stopping():
	default:
		t.Error("the job does not learn of the stop")
	}
}

func TestTryFailsAsAWorkerWould(t *testing.T) {
	for text, row := range map[string]struct {
		data any
		work func(context.Context, *Job[int])
		end  End
	}{
		"unreadable payload":    {"one", nil, EndPutOff},
		"unsupported type":      {make(chan int), nil, EndGivenUp},
		"invalid output":        {1, func(_ context.Context, job *Job[int]) { job.SetOutput(make(chan int)) }, EndGivenUp},
		"invalid result":        {1, func(_ context.Context, job *Job[int]) { job.SetResult("results.*", 1) }, EndGivenUp},
		"the time limit of 1m0": {1, func(ctx context.Context, _ *Job[int]) { <-ctx.Done() }, EndRetry},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := number.Handle(func(ctx context.Context, job *Job[int]) error {
				row.work(ctx, job)
				return nil
			}).With(KindOptions{Timeout: time.Minute}).Try(t.Context(), row.data, TryOptions{})
			fails(t, fmt.Sprint(row.data), got.Err, text)
			equal(t, text, got.End, row.end)
		})
	}
}

func TestTryHasChildrenAndAFollowUp(t *testing.T) {
	got := number.Handle(func(ctx context.Context, job *Job[int]) error {
		children, err := job.Children(ctx)
		job.SetOutput([]any{children[0].Output, job.Group})
		return errors.Join(err, number.FollowUp(job, nil, 2, AddOptions{Key: "k"}))
	}).Try(t.Context(), 1, TryOptions{Tenant: "a", Group: "g.h", Children: []ChildInfo{{Output: []byte("7")}}})
	equal(t, "the output", string(got.Output), `[7,"g.h"]`)
	f := got.FollowUp
	equal(t, "the follow-up", fmt.Sprintf("%s %s %s %s", f.Kind, f.Data, f.Options.Tenant, f.Options.Key), "number 2 a k")
}
