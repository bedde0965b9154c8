package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/procs"
	"weir/jobs"
)

// callFigures is the data of the template "calls".
type callFigures struct {
	setting
	Jobs  int
	Table []string
	Flows []string
}

var callsSection = regexp.MustCompile(`(?ms)^## Calls about jobs\n.*?^## `)

const (
	callKind jobs.Kind[string] = "call"
	// callRepeats is how often each call is timed after the first.
	callRepeats = 21
	// lastTenant has only the newest jobs, so that its page lies behind all others.
	lastTenant = "last"
	bundleSize = 1000
)

// callState is a row of `bench calls`.
type callState struct {
	state   jobs.State
	add     jobs.AddOptions
	count   func(jobs.Counts) int
	works   bool  // a worker runs each job once
	failure error // of its handler
}

var callStates = []callState{
	{state: jobs.Waiting, count: func(c jobs.Counts) int { return c.Waiting }},
	{state: jobs.Delayed, count: func(c jobs.Counts) int { return c.Delayed }, add: jobs.AddOptions{Delay: 24 * time.Hour}},
	{state: jobs.Retrying, count: func(c jobs.Counts) int { return c.Retrying }, works: true, failure: jobs.RetryAfter(24*time.Hour, os.ErrDeadlineExceeded)},
	{state: jobs.Dead, count: func(c jobs.Counts) int { return c.Dead }, works: true, failure: jobs.Permanent(os.ErrInvalid)},
	{state: jobs.Ended, count: func(c jobs.Counts) int { return c.Ended }, works: true, add: jobs.AddOptions{Track: true}},
}

// runCalls is `bench calls`.
func runCalls(ctx context.Context) error {
	o, f := options{peer: noPeer, rounds: 1}, callFigures{}
	flags := flag.NewFlagSet("bench calls", flag.ExitOnError)
	flags.StringVar(&o.weir, "weir", "", "Weir's program; built from ../cmd/weir if empty")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
	flags.IntVar(&f.Jobs, "jobs", 1_000_000, "jobs in the queue, in whole thousands")
	states := flags.String("states", "", "the states to measure, or flows, with commas; all if empty")
	root := flags.String("root", "", "the `directory` whose docs get the table; it is printed if empty")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	isPartOfPage := *root != "" && *states != ""
	if flags.NArg() > 0 || f.Jobs < bundleSize || f.Jobs%bundleSize != 0 || isPartOfPage {
		return errors.New("wrong usage; see -h")
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	f.setting, err = o.setting(ctx)
	if err != nil {
		return err
	}
	isChosen := func(name string) bool { return *states == "" || slices.Contains(strings.Split(*states, ","), name) }
	for _, s := range callStates {
		if !isChosen(string(s.state)) {
			continue
		}
		row, err := o.measureCalls(ctx, s, f.Jobs)
		if err != nil {
			return fmt.Errorf("%s jobs: %w", s.state, err)
		}
		fmt.Fprintln(os.Stderr, row)
		f.Table = append(f.Table, row)
	}
	for _, load := range flowLoads {
		if !isChosen("flows") {
			break
		}
		row, err := o.measureFlows(ctx, load)
		if err != nil {
			return fmt.Errorf("%s: %w", load.name, err)
		}
		fmt.Fprintln(os.Stderr, row)
		f.Flows = append(f.Flows, row)
	}
	return writeSection(*root, callsSection, "calls", f)
}

// measureCalls fills a queue, restarts its server, and returns a row of the table.
func (o *options) measureCalls(ctx context.Context, s callState, count int) (string, error) {
	cluster, remove, err := o.singleServer()
	if err != nil {
		return "", err
	}
	defer remove()
	var refs []string
	err = withQueue(ctx, cluster, count, func(_ *nats.Conn, q *jobs.Queue) (err error) {
		if refs, err = s.fill(ctx, q, count); err != nil {
			return err
		}
		return s.reach(ctx, q, count)
	})
	if err = errors.Join(err, cluster.Stop(ctx)); err != nil {
		return "", err
	}
	row := "| " + string(s.state) + " |"
	err = withQueue(ctx, cluster, count, func(_ *nats.Conn, q *jobs.Queue) error {
		for _, call := range s.calls(ctx, q, count) {
			var times []float64
			for _, ref := range refs[:1+callRepeats] {
				began := time.Now()
				if err := call(ref); err != nil {
					return fmt.Errorf("after %q: %w", row, err)
				}
				times = append(times, time.Since(began).Seconds()*1000)
			}
			refs = refs[1+callRepeats:]
			row += fmt.Sprintf(" %.1f (%s) |", median(times[1:]), thousands(math.Ceil(times[0])))
		}
		return nil
	})
	return row, err
}

// singleServer returns a server that has not started, and what ends it and deletes its data.
func (o *options) singleServer() (_ *procs.Cluster, remove func(), _ error) {
	dir, err := os.MkdirTemp(o.dir, "calls-")
	if err != nil {
		return nil, nil, err
	}
	cluster, err := procs.New(procs.Spec{Bin: o.weir, Dir: dir, Nodes: 1})
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(dir))
	}
	return cluster, func() { cluster.Kill(); os.RemoveAll(dir) }, nil
}

// withQueue starts the server, and declares the queue there.
func withQueue(ctx context.Context, cluster *procs.Cluster, count int, use func(*nats.Conn, *jobs.Queue) error) error {
	if err := cluster.Start(ctx); err != nil {
		return err
	}
	nc, err := nats.Connect(cluster.URLs())
	if err != nil {
		return err
	}
	defer nc.Close()
	q, err := jobs.Declare(ctx, nc, "calls", jobs.Settings{MaxJobs: 2 * count, MaxRunning: 4000})
	if err != nil {
		return err
	}
	return use(nc, q)
}

// fill adds the jobs, and returns refs from all over the queue, the newest first.
func (s callState) fill(ctx context.Context, q *jobs.Queue, count int) (refs []string, err error) {
	items := make([]jobs.Item[string], bundleSize)
	for added := 0; added < count; added += bundleSize {
		for i := range items {
			items[i] = jobs.Item[string]{Data: strings.Repeat("x", 220), Options: s.add}
			items[i].Options.Tenant = "tenant-" + strconv.Itoa(added/bundleSize%10)
			if added+bundleSize == count {
				items[i].Options.Tenant = lastTenant
			}
		}
		outcomes, err := callKind.AddMany(ctx, q, items)
		if err != nil {
			return nil, err
		}
		for i, outcome := range outcomes {
			if outcome.Err != nil {
				return nil, outcome.Err
			}
			if (added+i)%(count/200) == 0 {
				refs = append(refs, outcome.Ref)
			}
		}
	}
	slices.Reverse(refs)
	return refs, nil
}

// reach returns when all jobs have the state.
func (s callState) reach(ctx context.Context, q *jobs.Queue, count int) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	if s.works {
		ended := make(chan struct{})
		defer func() { cancel(); <-ended }()
		o := jobs.WorkOptions{Concurrency: 1000, Prefetch: 1000, OnError: func(error, *jobs.Job[[]byte]) {}}
		go func() {
			defer close(ended)
			defer cancel()
			_ = q.Work(ctx, o, callKind.Handle(func(context.Context, *jobs.Job[string]) error { return s.failure })) // the count decides
		}()
	}
	return procs.Until(ctx, "all jobs have the state", func() error { return s.hasAll(ctx, q, count) })
}

func (s callState) hasAll(ctx context.Context, q *jobs.Queue, count int) error {
	counts, err := q.Count(ctx)
	if err == nil && s.count(counts) != count {
		return fmt.Errorf("the queue has %+v", counts)
	}
	return err
}

// calls returns the columns. Each call checks its answer.
func (s callState) calls(ctx context.Context, q *jobs.Queue, count int) []func(ref string) error {
	want := func(holds bool, err error) error {
		if err == nil && !holds {
			return errors.New("the answer is wrong")
		}
		return err
	}
	list := func(tenant string) func(string) error {
		return func(string) error {
			page, err := q.List(ctx, s.state, jobs.ListOptions{Tenant: tenant})
			for err == nil && len(page.Jobs) == 0 && page.Next != "" {
				page, err = q.List(ctx, s.state, jobs.ListOptions{Tenant: tenant, From: page.Next})
			}
			return want(len(page.Jobs) > 0, err)
		}
	}
	isFinished := s.state == jobs.Dead || s.state == jobs.Ended
	return []func(string) error{
		func(ref string) error {
			job, err := q.Get(ctx, ref)
			return want(job.Ref == ref, err)
		},
		func(string) error { return s.hasAll(ctx, q, count) },
		list(""),
		list(lastTenant),
		func(ref string) error {
			isCancelled, err := q.Cancel(ctx, ref)
			return want(isCancelled != isFinished, err)
		},
		func(ref string) error {
			isRetried, err := q.Retry(ctx, ref)
			return want(isRetried || s.failure == nil, err)
		},
	}
}

// Count is Jobs for the page.
func (f callFigures) Count() string { return thousands(float64(f.Jobs)) }
