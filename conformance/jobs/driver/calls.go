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
	ID                                     int
	Call, Kind, Name, Key, Tenant          string
	Cron, Zone, IdempotencyKey, Priority   string
	Ref, From                              string
	State                                  jobs.State
	Data                                   json.RawMessage
	Headers                                jobs.Headers
	Kinds                                  []string
	Queue                                  jobs.Config
	Items                                  []command
	Delay, At, Every, Timeout              int64
	StopTimeout                            int64
	Concurrency, Prefetch                  int
	Attempts, Limit, Count                 int
	Track, SkipUnfinished, Repeats         bool
	Cancellable, Hooked, AllTenants        bool
	On                                     string // the named queue of the call, if that is not the last one
	Group                                  string
	States                                 []jobs.State
	Children                               []command
	Until, Start, End                      int64
	Replace, Optional, AtOnce, NewestFirst bool
	OnDead                                 *struct{ Failures, Sleep int64 }
	Backoff                                struct {
		First, Longest int64
		Factor         float64
	}
	ByKind map[string]struct {
		Attempts   int
		RetryAfter []int64
		Timeout    int64
	}
	Settings struct {
		jobs.Settings
		RetryAfter                   []int64
		KeepTracked, DuplicateWindow int64
		KeepDead                     int64
	}
}

func (d *driver) addOptions(c command) jobs.AddOptions {
	return jobs.AddOptions{
		Key: c.Key, Tenant: c.Tenant, Delay: ms(c.Delay), IdempotencyKey: c.IdempotencyKey, Priority: c.Priority,
		Attempts: c.Attempts, Track: c.Track, Headers: c.Headers, At: timeOf(c.At), Group: c.Group, Replace: c.Replace,
		Children: d.children(c),
	}
}

func (d *driver) children(parent command) (children []jobs.Child) {
	for _, c := range parent.Children {
		children = append(children, jobs.Kind[json.RawMessage](c.Kind).Child(d.queue(c), c.Data, jobs.ChildOptions{
			Optional: c.Optional, Tenant: c.Tenant, Delay: ms(c.Delay), Group: c.Group, Attempts: c.Attempts, Headers: c.Headers,
			Children: d.children(c),
		}))
	}
	return children
}

// queue returns the named queue that was last declared or opened, or else an operator's.
func (d *driver) queue(c command) *jobs.Queue {
	q := cmp.Or(d.named.Load(), jobs.New(d.nc, c.Queue))
	if on, ok := d.byName.Load(c.On); ok {
		q = on.(*jobs.Queue)
	}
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
		added, err := kind.Add(ctx, q, c.Data, d.addOptions(c))
		e["seq"], e["duplicate"], e["ref"] = added.Seq, added.Duplicate, added.Ref
		e["children"] = added.Children
		return err
	case "addMany":
		e["value"], err = d.addMany(ctx, q, kind, c.Items)
	case "burst":
		e["value"] = burst(ctx, q, kind, c.Count)
	case "repeat":
		return kind.Repeat(ctx, q, c.Name, c.Data, jobs.RepeatOptions{
			Every: ms(c.Every), Cron: c.Cron, Zone: c.Zone, Tenant: c.Tenant, SkipUnfinished: c.SkipUnfinished,
			Priority: c.Priority, Attempts: c.Attempts, Headers: c.Headers,
			Group: c.Group, Start: timeOf(c.Start), End: timeOf(c.End), AtOnce: c.AtOnce,
		})
	case "repeats":
		e["value"], err = listRepeats(ctx, q)
	case "remove":
		e["removed"], err = q.RemoveRepeat(ctx, c.Name, jobs.RemoveOptions{Tenant: c.Tenant})
	case "removeDelayed":
		e["removed"], err = kind.RemoveDelayed(ctx, q, c.Key, jobs.RemoveOptions{Tenant: c.Tenant})
	case "ref":
		e["ref"] = kind.Ref(d.addOptions(c))
	case "subject":
		e["subject"] = kind.Subject(q, c.Tenant)
	case "work":
		return d.work(q, c)
	case "setConcurrency":
		d.concurrency <- c.Concurrency
	case "backoff":
		waits := jobs.Backoff(ms(c.Backoff.First), c.Backoff.Factor, ms(c.Backoff.Longest))
		for i := range waits {
			waits[i] /= time.Millisecond
		}
		e["value"] = waits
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
	s.KeepDead = ms(c.Settings.KeepDead)
	var q *jobs.Queue
	if c.Call == "open" {
		q, err = jobs.Open(ctx, d.nc, c.Name, jobs.OpenOptions{})
	} else {
		q, err = jobs.Declare(ctx, d.nc, c.Name, s)
	}
	if err == nil {
		d.named.Store(q)
		d.byName.Store(c.Name, q)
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
		return q.Count(ctx, jobs.CountOptions{Tenant: c.Tenant})
	case "list":
		return q.List(ctx, c.State, jobs.ListOptions{Tenant: c.Tenant, Kind: c.Kind, Limit: c.Limit, From: c.From, NewestFirst: c.NewestFirst})
	case "removeJob":
		return q.Remove(ctx, c.Ref)
	case "cancel":
		return q.Cancel(ctx, c.Ref)
	case "retry":
		return q.Retry(ctx, c.Ref)
	case "retryAll":
		return q.RetryAll(ctx, c.State)
	case "clear":
		return q.Clear(ctx, jobs.ClearOptions{Tenant: c.Tenant, AllTenants: c.AllTenants, Repeats: c.Repeats, States: c.States})
	case "clearDead":
		return q.ClearDead(ctx, jobs.ClearDeadOptions{Tenant: c.Tenant, AllTenants: c.AllTenants})
	case "pause":
		return nil, q.Pause(ctx, jobs.PauseOptions{Until: timeOf(c.Until)})
	case "resume":
		return nil, q.Resume(ctx)
	}
	return nil, errors.New("no such call: " + c.Call)
}

func (d *driver) addMany(ctx context.Context, q *jobs.Queue, kind jobs.Kind[json.RawMessage], commands []command) (events []event, _ error) {
	var items []jobs.Item[json.RawMessage]
	for _, c := range commands {
		items = append(items, jobs.Item[json.RawMessage]{Data: c.Data, Options: d.addOptions(c)})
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
