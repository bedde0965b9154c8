package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/procs"
	"weir/jobs"
)

// flowLoad is a row of the flows of `bench calls`.
type flowLoad struct {
	name            string
	flows, children int
}

var flowLoads = []flowLoad{{"one with 1,000 children", 1, 1000}, {"10,000 at once, with 3 children each", 10_000, 3}}

// measureFlows returns a row of the table.
func (o *options) measureFlows(ctx context.Context, load flowLoad) (row string, _ error) {
	cluster, remove, err := o.singleServer()
	if err != nil {
		return "", err
	}
	defer remove()
	places := load.flows * (1 + load.children)
	err = withQueue(ctx, cluster, places, func(nc *nats.Conn, parents *jobs.Queue) error {
		parts, err := jobs.Declare(ctx, nc, "parts", jobs.Settings{})
		if err == nil {
			row, err = load.run(ctx, parents, parts)
		}
		return err
	})
	return row, err
}

func (l flowLoad) run(ctx context.Context, parents, parts *jobs.Queue) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	var working sync.WaitGroup
	defer func() { cancel(); working.Wait() }()
	for _, q := range []*jobs.Queue{parents, parts} {
		working.Go(func() {
			defer cancel()
			_ = q.Work(ctx, jobs.WorkOptions{Concurrency: 200}, callKind.Handle(l.handle)) // the total decides
		})
	}
	o := jobs.AddOptions{Children: slices.Repeat([]jobs.Child{callKind.Child(parts, "child", jobs.ChildOptions{})}, l.children)}
	began := time.Now()
	since := func() string { return thousands(math.Ceil(time.Since(began).Seconds() * 1000)) }
	failures := make([]error, l.flows)
	var adding sync.WaitGroup
	for i := range failures {
		adding.Go(func() { _, failures[i] = callKind.Add(ctx, parents, "parent", o) })
	}
	adding.Wait()
	added := since()
	if err := errors.Join(failures...); err != nil {
		return "", err
	}
	err := procs.Until(ctx, "all parents are done", func() error {
		counts, err := parents.Count(ctx)
		if err == nil && counts.TotalDone != l.flows {
			return fmt.Errorf("the queue has %+v", counts)
		}
		return err
	})
	return fmt.Sprintf("| %s | %s | %s |", l.name, added, since()), err
}

func (l flowLoad) handle(ctx context.Context, job *jobs.Job[string]) error {
	job.SetOutput("made")
	children, err := job.Children(ctx)
	if err == nil && job.Data == "parent" && len(children) != l.children {
		return jobs.Permanent(fmt.Errorf("the parent has %d children", len(children)))
	}
	return err
}
