package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"weir/jobs"
)

// script is the data of a job, and says what its handler does.
type script struct {
	Sleep, RetryAfter      int64
	Fail, Result           string
	Permanent, Panic, Hang bool
	Wait                   bool  // until the call release
	Attempts               int   // fail only so many attempts
	Until                  int64 // fail only until this time
	PutOff                 int64 // put jobs off for 100 ms, until this program has done it so often
	Yield                  bool  // wait for a stop, and put the job off
	Progress               []any
	Output                 any
	Large                  bool   // the result and the output are larger than a message
	ProgressSize           int    // set a progress with so many bytes
	Odd                    string // fail as oddFailure says
	Parent                 bool   // tell of the job's children
	Linger                 int64  // wait for a cancel, and return so much later
	FollowUps              []command
}

func (d *driver) work(q *jobs.Queue, c command) error {
	var handlers []jobs.Handler
	for _, name := range c.Kinds {
		own := c.ByKind[name]
		limits := jobs.KindOptions{Attempts: own.Attempts, RetryAfter: allMS(own.RetryAfter), Timeout: ms(own.Timeout)}
		handlers = append(handlers, jobs.Kind[script](name).Handle(d.handle).With(limits))
	}
	o := jobs.WorkOptions{
		Concurrency: c.Concurrency, Timeout: ms(c.Timeout), StopTimeout: ms(c.StopTimeout), Prefetch: c.Prefetch,
		Cancellable: c.Cancellable, ConcurrencyChanges: d.concurrency,
	}
	if c.OnDead != nil {
		var calls atomic.Int64
		o.OnDead = func(_ context.Context, job jobs.JobInfo) error {
			d.say(event{"type": "dead", "ref": job.Ref, "seq": job.Seq, "value": job})
			time.Sleep(ms(c.OnDead.Sleep))
			if calls.Add(1) <= c.OnDead.Failures {
				return errors.New("the database is down")
			}
			d.say(event{"type": "handled", "ref": job.Ref, "seq": job.Seq})
			return nil
		}
	}
	o.OnError = func(err error, job *jobs.Job[[]byte]) {
		e := event{"type": "error", "error": err.Error()}
		if job != nil {
			e["tenant"], e["seq"], e["attempt"] = job.Tenant, job.Seq, job.Attempt
			e["data"] = string(job.Data)
		}
		d.say(e)
	}
	if c.Hooked {
		o.Hook = func(ctx context.Context, job *jobs.Job[[]byte], next func(context.Context) error) error {
			err := next(ctx)
			d.say(event{"type": "hooked", "headers": job.Headers(), "value": err == nil})
			return err
		}
	}
	return q.Work(d.working, o, handlers...)
}

func (d *driver) handle(ctx context.Context, job *jobs.Job[script]) error {
	d.say(event{
		"type": "started", "tenant": job.Tenant, "kind": job.Kind, "key": job.Key, "subject": job.Subject,
		"seq": job.Seq, "attempt": job.Attempt, "running": d.running.Add(1),
		"jobId": job.ID, "ref": job.Ref, "headers": job.Headers(), "lastAttempt": job.LastAttempt,
		"group": job.Group, "addedAt": job.AddedAt,
	})
	defer d.running.Add(-1)
	s := job.Data
	if s.ProgressSize > 0 {
		s.Progress = []any{strings.Repeat("x", s.ProgressSize)}
	}
	for _, value := range s.Progress {
		if err := job.SetProgress(value); err != nil {
			return err
		}
	}
	time.Sleep(ms(s.Sleep))
	if s.Wait {
		<-d.released
	}
	if err := d.meetOthers(ctx, job); err != nil {
		return err
	}
	var value any = map[string]int{"attempt": job.Attempt}
	if s.Large {
		value = strings.Repeat("x", 2<<20)
		s.Output = value
	}
	if s.Result != "" {
		job.SetResult(s.Result+jobs.Token(job.Key), value)
	}
	job.SetOutput(s.Output)
	isCured := (s.Attempts > 0 && job.Attempt > s.Attempts) || (s.Until > 0 && time.Now().UnixMilli() > s.Until)
	if !isCured {
		if err := d.misbehave(ctx, job); err != nil {
			return err
		}
	}
	d.say(event{"type": "done", "key": job.Key, "seq": job.Seq, "attempt": job.Attempt, "ref": job.Ref})
	return nil
}

// meetOthers reads the job's children, and names its follow-ups.
func (d *driver) meetOthers(ctx context.Context, job *jobs.Job[script]) error {
	if job.Data.Parent {
		children, err := job.Children(ctx)
		if err != nil {
			return err
		}
		d.say(event{"type": "children", "ref": job.Ref, "value": children})
	}
	for _, c := range job.Data.FollowUps {
		if err := jobs.Kind[json.RawMessage](c.Kind).FollowUp(job, d.queue(c), c.Data, d.addOptions(c)); err != nil {
			return err
		}
	}
	return nil
}

func (d *driver) misbehave(ctx context.Context, job *jobs.Job[script]) error {
	s := job.Data
	var reason error
	if s.Fail != "" {
		reason = errors.New(s.Fail)
	}
	switch {
	case s.PutOff > 0 && d.putOff.Add(1) <= s.PutOff:
		return jobs.PutOff(100*time.Millisecond, errors.New("not yet"))
	case s.Odd != "":
		return oddFailure(s.Odd)
	case s.Yield:
		<-job.Stopping()
		return jobs.PutOff(0, nil)
	case s.Linger > 0:
		<-ctx.Done()
		time.Sleep(ms(s.Linger))
	case s.Hang:
		<-ctx.Done()
		d.say(event{"type": "cancelled", "error": context.Cause(ctx).Error()})
		select {}
	case s.Panic:
		panic(s.Fail)
	case s.Permanent:
		d.say(event{"type": "dying", "ref": job.Ref, "seq": job.Seq})
		return jobs.Permanent(reason)
	case s.RetryAfter > 0:
		return jobs.RetryAfter(ms(s.RetryAfter), reason)
	}
	return reason
}

// queryError leaves its cause out of its text.
type queryError struct{ cause error }

func (e queryError) Error() string { return "query failed" }
func (e queryError) Unwrap() error { return e.cause }

func oddFailure(name string) error {
	switch name {
	case "cause":
		return queryError{errors.New("deadlock")}
	case "several":
		return errors.Join(errors.New("no route"), errors.New("refused"))
	case "object":
		panic(struct{ Status, Body any }{402, "declined"})
	case "long":
		return fmt.Errorf("SELECT %s: %w", strings.Repeat("ö", 1000), errors.New("deadlock"))
	case "put off for ever":
		return jobs.PutOff(math.MaxInt64, nil)
	case "retry never":
		return jobs.RetryAfter(math.MaxInt64, nil)
	}
	return []error{}[len(name)] // a bug
}
