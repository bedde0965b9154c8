package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"weir/jobs"
)

// command has the options of all calls. Its times are in milliseconds.
type command struct {
	ID                                   int
	Call, Kind, Name, Key, Tenant        string
	Cron, Zone, IdempotencyKey, Priority string
	Ref, From                            string
	State                                jobs.State
	Data                                 json.RawMessage
	Headers                              jobs.Headers
	Kinds                                []string
	Queue                                jobs.Config
	Items                                []command
	Delay, At, Every, Timeout            int64
	StopTimeout                          int64
	Concurrency, Prefetch                int
	Attempts, Limit, Count               int
	Track, SkipUnfinished, Repeats       bool
	Cancellable, Hooked, AllTenants      bool
	ByKind                               map[string]struct {
		Attempts   int
		RetryAfter []int64
		Timeout    int64
	}
	Settings struct {
		jobs.Settings
		RetryAfter                   []int64
		KeepTracked, DuplicateWindow int64
	}
}

func (c command) addOptions() jobs.AddOptions {
	o := jobs.AddOptions{
		Key: c.Key, Tenant: c.Tenant, Delay: ms(c.Delay), IdempotencyKey: c.IdempotencyKey, Priority: c.Priority,
		Attempts: c.Attempts, Track: c.Track, Headers: c.Headers,
	}
	if c.At != 0 {
		o.At = time.UnixMilli(c.At)
	}
	return o
}

// queue returns the named queue that was last declared or opened, or else an operator's.
func (d *driver) queue(c command) *jobs.Queue {
	q := cmp.Or(d.named.Load(), jobs.New(d.nc, c.Queue))
	if !c.Hooked {
		return q
	}
	for _, name := range []string{"outer", "inner"} {
		q = q.WithAddHook(func(ctx context.Context, job *jobs.Adding, next func(context.Context) (jobs.Added, error)) (jobs.Added, error) {
			job.Headers["hooks"] += name + "/" + job.Tenant + "/" + job.Kind + ";"
			return next(ctx)
		})
	}
	return q
}

// call puts its results into e.
func (d *driver) call(c command, e event) (err error) {
	ctx, q, kind := context.Background(), d.queue(c), jobs.Kind[json.RawMessage](c.Kind)
	if c.Timeout > 0 { // the call work does not take this context
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, ms(c.Timeout))
		defer cancel()
	}
	switch c.Call {
	case "declare", "open":
		return d.declare(ctx, c)
	case "add":
		added, err := kind.Add(ctx, q, c.Data, c.addOptions())
		e["seq"], e["duplicate"], e["ref"] = added.Seq, added.Duplicate, added.Ref
		return err
	case "addMany":
		e["value"], err = addMany(ctx, q, kind, c.Items)
	case "burst":
		e["value"] = burst(ctx, q, kind, c.Count)
	case "repeat":
		return kind.Repeat(ctx, q, c.Name, c.Data, jobs.RepeatOptions{
			Every: ms(c.Every), Cron: c.Cron, Zone: c.Zone, Tenant: c.Tenant, SkipUnfinished: c.SkipUnfinished,
			Priority: c.Priority, Attempts: c.Attempts, Headers: c.Headers,
		})
	case "repeats":
		e["value"], err = listRepeats(ctx, q)
	case "remove":
		e["removed"], err = q.RemoveRepeat(ctx, c.Name, jobs.RemoveOptions{Tenant: c.Tenant})
	case "removeDelayed":
		e["removed"], err = kind.RemoveDelayed(ctx, q, c.Key, jobs.RemoveOptions{Tenant: c.Tenant})
	case "ref":
		e["ref"] = kind.Ref(c.addOptions())
	case "subject":
		e["subject"] = kind.Subject(q, c.Tenant)
	case "work":
		return d.work(q, c)
	case "stop":
		d.stop()
	case "release":
		close(d.released)
	case "reconnect":
		return d.nc.ForceReconnect()
	case "reconnects":
		e["value"] = d.nc.Stats().Reconnects
	case "waitMany":
		e["value"] = waitMany(ctx, q, c)
	case "close":
		d.nc.Close()
	default:
		e["value"], err = administer(ctx, q, c)
	}
	return err
}

func (d *driver) declare(ctx context.Context, c command) (err error) {
	s := c.Settings.Settings
	s.RetryAfter, s.KeepTracked, s.DuplicateWindow = allMS(c.Settings.RetryAfter), ms(c.Settings.KeepTracked), ms(c.Settings.DuplicateWindow)
	var q *jobs.Queue
	if c.Call == "open" {
		q, err = jobs.Open(ctx, d.nc, c.Name, jobs.OpenOptions{})
	} else {
		q, err = jobs.Declare(ctx, d.nc, c.Name, s)
	}
	if err == nil {
		d.named.Store(q)
	}
	return err
}

func administer(ctx context.Context, q *jobs.Queue, c command) (any, error) {
	switch c.Call {
	case "get":
		info, err := q.Get(ctx, c.Ref)
		if errors.Is(err, jobs.ErrNoJob) {
			return nil, nil
		}
		return info, err
	case "wait":
		var output json.RawMessage
		err := q.Wait(ctx, c.Ref, &output)
		return output, err
	case "count":
		return q.Count(ctx)
	case "list":
		return q.List(ctx, c.State, jobs.ListOptions{Tenant: c.Tenant, Kind: c.Kind, Limit: c.Limit, From: c.From})
	case "removeJob":
		return q.Remove(ctx, c.Ref)
	case "cancel":
		return q.Cancel(ctx, c.Ref)
	case "retry":
		return q.Retry(ctx, c.Ref)
	case "retryAll":
		return q.RetryAll(ctx, c.State)
	case "clear":
		return q.Clear(ctx, jobs.ClearOptions{Tenant: c.Tenant, AllTenants: c.AllTenants, Repeats: c.Repeats})
	case "clearDead":
		return q.ClearDead(ctx, jobs.ClearDeadOptions{Tenant: c.Tenant, AllTenants: c.AllTenants})
	case "pause":
		return nil, q.Pause(ctx)
	case "resume":
		return nil, q.Resume(ctx)
	}
	return nil, errors.New("no such call: " + c.Call)
}

func addMany(ctx context.Context, q *jobs.Queue, kind jobs.Kind[json.RawMessage], commands []command) (events []event, _ error) {
	var items []jobs.Item[json.RawMessage]
	for _, c := range commands {
		items = append(items, jobs.Item[json.RawMessage]{Data: c.Data, Options: c.addOptions()})
	}
	outcomes, err := kind.AddMany(ctx, q, items)
	for _, o := range outcomes {
		e := event{"seq": o.Seq, "duplicate": o.Duplicate, "ref": o.Ref}
		if o.Err != nil {
			e["error"] = o.Err.Error()
		}
		events = append(events, e)
	}
	return events, err
}

// burst adds jobs all at once, and counts those that have failed.
func burst(ctx context.Context, q *jobs.Queue, kind jobs.Kind[json.RawMessage], count int) int64 {
	var adding sync.WaitGroup
	var failed atomic.Int64
	for range count {
		adding.Go(func() {
			if _, err := kind.Add(ctx, q, nil, jobs.AddOptions{}); err != nil {
				failed.Add(1)
			}
		})
	}
	adding.Wait()
	return failed.Load()
}

// waitMany waits for a job many times at once, and sums up the lengths of the outputs.
func waitMany(ctx context.Context, q *jobs.Queue, c command) int64 {
	var waiting sync.WaitGroup
	var sum atomic.Int64
	for range c.Count {
		waiting.Go(func() {
			var output string
			if q.Wait(ctx, c.Ref, &output) == nil {
				sum.Add(int64(len(output)))
			}
		})
	}
	waiting.Wait()
	return sum.Load()
}

func listRepeats(ctx context.Context, q *jobs.Queue) ([]jobs.Repeat, error) {
	repeats, err := q.Repeats(ctx)
	for i := range repeats {
		repeats[i].Every /= time.Millisecond
	}
	return repeats, err
}
