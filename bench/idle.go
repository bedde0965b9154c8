package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/procs"
	"weir/jobs"
)

// idleFigures is the data of the template "idle".
type idleFigures struct {
	setting
	Queues, Instances int
	Length            time.Duration
	Table             []string
}

var idleSection = regexp.MustCompile(`(?ms)^## Idle queues\n.*?^## `)

// idleKind is the job that shows at the end that each queue had workers.
const idleKind jobs.Kind[int] = "probe"

// runIdle is `bench idle`. It needs Linux.
func runIdle(ctx context.Context) error {
	o, f := options{peer: noPeer}, idleFigures{}
	flags := flag.NewFlagSet("bench idle", flag.ExitOnError)
	flags.StringVar(&o.weir, "weir", "", "Weir's program; built from ../cmd/weir if empty")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
	flags.IntVar(&o.rounds, "rounds", pageRounds, "rounds; the median counts")
	flags.IntVar(&f.Queues, "queues", 40, "named queues")
	flags.IntVar(&f.Instances, "instances", 10, "connections, each with a worker on every queue")
	flags.DurationVar(&f.Length, "length", 10*time.Second, "length of each round")
	root := flags.String("root", "", "the `directory` whose docs get the table; it is printed if empty")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	measuresNothing := f.Queues < 1 || f.Instances < 1 || f.Length <= 0
	if flags.NArg() > 0 || measuresNothing {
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
	cluster, err := procs.New(procs.Spec{Bin: o.weir, Dir: o.dir})
	if err != nil {
		return err
	}
	defer cluster.Kill()
	if err := cluster.Start(ctx); err != nil {
		return err
	}
	if err := f.measure(ctx, cluster); err != nil {
		return err
	}
	return writeSection(*root, idleSection, "idle", f)
}

// measure fills the table. A worker that fails to start or to ask for jobs would cost nothing, so
// any trouble of one ends the measurement.
func (f *idleFigures) measure(ctx context.Context, cluster *procs.Cluster) error {
	var instances [][]*jobs.Queue
	for i := range f.Instances {
		nc, err := nats.Connect(cluster.Nodes[i%len(cluster.Nodes)].URL())
		if err != nil {
			return err
		}
		defer nc.Close()
		queues := make([]*jobs.Queue, f.Queues)
		for j := range queues {
			queues[j], err = jobs.Declare(ctx, nc, "queue-"+strconv.Itoa(j), jobs.Settings{})
			if err != nil {
				return err
			}
		}
		instances = append(instances, queues)
	}
	if err := f.addRow(ctx, cluster, "the queues alone"); err != nil {
		return err
	}
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	o := jobs.WorkOptions{OnError: func(err error, _ *jobs.Job[[]byte]) { fail(err) }}
	handler := idleKind.Handle(func(context.Context, *jobs.Job[int]) error { return nil })
	for _, queues := range instances {
		for _, q := range queues {
			workers.Go(func() { fail(q.Work(ctx, o, handler)) })
		}
	}
	if err := f.addRow(ctx, cluster, fmt.Sprintf("with their %d workers", f.Queues*f.Instances)); err != nil {
		return err
	}
	return runOneJobEach(ctx, instances[0])
}

// addRow measures the rounds, after one that does not count.
func (f *idleFigures) addRow(ctx context.Context, cluster *procs.Cluster, title string) error {
	var shares []float64
	for range 1 + f.Rounds {
		m, err := beginMeter(cluster)
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(f.Length):
		}
		spent, err := m.done(1)
		if err != nil {
			return err
		}
		percent := 100 * spent.cpu * spent.rate / 1e6
		fmt.Fprintf(os.Stderr, "%-30s %.1f %% of a core\n", title, percent)
		shares = append(shares, percent)
	}
	f.Table = append(f.Table, rowOfMedians(title, [][]float64{shares[1:]}))
	return nil
}

func runOneJobEach(ctx context.Context, queues []*jobs.Queue) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for i, q := range queues {
		added, err := idleKind.Add(ctx, q, i, jobs.AddOptions{Track: true})
		if err == nil {
			err = q.Wait(ctx, added.Ref, nil)
		}
		if err != nil {
			return fmt.Errorf("queue %d runs no job: %w", i, errors.Join(err, context.Cause(ctx)))
		}
	}
	return nil
}
