package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weir/conformance/procs"
)

// consuming measures the throughput of consumers in cells, which are single scenarios. All cells of
// one server program run on the same servers, because filling their streams takes longer than
// measuring them.
type consuming struct {
	*options
	cells []cell
	size  int           // bytes of a message
	scale float64       // factor for all numbers of messages, keys and consumers
	limit time.Duration // the time after which a cell starts no more work
}

// cellTime is the default of consuming.limit.
const cellTime = 700 * time.Millisecond

// runConsuming is `bench consuming`.
func runConsuming(ctx context.Context) error {
	o := consuming{options: new(options)}
	flags := flag.NewFlagSet("bench consuming", flag.ExitOnError)
	o.addServers(flags)
	flags.StringVar(&o.jetStream, "jetstream", "", "further keys of Weir's jetstream `block`, as in 'key: k, cipher: aes'")
	only := flags.String("cells", ".*", "regular `expression` for the whole names of the cells to run")
	servers := flags.Int("servers", 0, "1 or 3; both if 0")
	flags.IntVar(&o.size, "size", 128, "bytes of a message; above 1024 there are a fifth as many")
	flags.Float64Var(&o.scale, "scale", 1, "factor for all numbers of messages, keys and consumers")
	flags.DurationVar(&o.limit, "limit", cellTime, "time after which a cell starts no more work")
	flags.IntVar(&o.rounds, "rounds", 3, "rounds of each cell; the median counts")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	var err error
	o.cells, err = selectCells(*only)
	if err != nil {
		return err
	}
	if flags.NArg() > 0 || o.size < 1 || o.scale <= 0 || o.rounds < 1 || !slices.Contains([]int{0, 1, 3}, *servers) {
		return errors.New("wrong usage; see -h")
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	fmt.Printf("%s. File streams, %d B; servers and clients on one machine: %s.\n", time.Now().Format(time.DateOnly), o.size, machine())
	for _, n := range []int{3, 1} {
		if *servers != 0 && *servers != n {
			continue
		}
		lines, err := o.compareCells(ctx, n)
		if err != nil {
			return err
		}
		fmt.Printf("\n| per second, servers: %d | nats-server | Weir | ratio | nats-server, µs | Weir, µs |\n|---|---:|---:|---:|---:|---:|\n", n)
		for _, l := range lines {
			fmt.Printf("| `%s`: %s | %s |\n", l.Name, l.Title, l.Figures())
		}
		fmt.Printf("| geometric mean | | | %.2f | | |\n", lines.Mean())
	}
	return nil
}

// line is the result of one row or cell for both servers. Its exported parts are for the template
// of the page.
type line struct {
	Name, Title string
	Common      bool
	peer, weir  figure
	synced      figure // nats-server with `sync_interval: always`; only in the rows of publishers
}

// Ratio is Weir's rate divided by that of nats-server.
func (l line) Ratio() float64 { return l.weir.rate / l.peer.rate }

// Rates returns two cells of a table: the rates of nats-server and Weir.
func (l line) Rates() string { return thousands(l.peer.rate) + " | " + thousands(l.weir.rate) }

// WithRatio is Rates with the ratio as a third cell.
func (l line) WithRatio() string { return fmt.Sprintf("%s | %.2f", l.Rates(), l.Ratio()) }

// AllRates is Rates with the rate of nats-server that syncs in between. That cell is empty if it
// was not measured.
func (l line) AllRates() string {
	synced := ""
	if l.synced.rate > 0 {
		synced = thousands(l.synced.rate)
	}
	return thousands(l.peer.rate) + " | " + synced + " | " + thousands(l.weir.rate)
}

// AllFigures is Figures with AllRates.
func (l line) AllFigures() string { return l.AllRates() + strings.TrimPrefix(l.Figures(), l.Rates()) }

// Waits returns two cells of a table: the longest waits with nats-server and Weir.
func (l line) Waits() string {
	return fmt.Sprintf("%.2f s | %.2f s", l.peer.longest/1e6, l.weir.longest/1e6)
}

// Figures returns five cells of a table: both rates, their ratio, and both processor times.
func (l line) Figures() string {
	return fmt.Sprintf("%s | %s | %s", l.WithRatio(), micros(l.peer.cpu), micros(l.weir.cpu))
}

func micros(us float64) string {
	if us < 100 {
		return fmt.Sprintf("%.1f", us)
	}
	return thousands(us)
}

type lines []line

// Mean is the geometric mean of the ratios.
func (all lines) Mean() float64 {
	sum := 0.0
	for _, l := range all {
		sum += math.Log(l.Ratio())
	}
	return math.Exp(sum / float64(len(all)))
}

func byRatio(a, b line) int { return cmp.Compare(a.Ratio(), b.Ratio()) }

// Median returns the line with the median ratio. Of two in the middle, it is the lower one.
func (all lines) Median() line { return slices.SortedFunc(slices.Values(all), byRatio)[(len(all)-1)/2] }

// Worst returns the line with the lowest ratio.
func (all lines) Worst() line { return slices.MinFunc(all, byRatio) }

// Named returns the line of a row or cell.
func (all lines) Named(name string) (line, error) {
	i := slices.IndexFunc(all, func(l line) bool { return l.Name == name })
	if i < 0 {
		return line{}, fmt.Errorf("%s was not measured", name)
	}
	return all[i], nil
}

// compareCells runs all cells on the given number of servers. nats-server and Weir take turns in
// each cell, because the speed of a shared machine changes within minutes.
func (o *consuming) compareCells(ctx context.Context, servers int) (all lines, err error) {
	var trials []*trial
	for _, spec := range []procs.Spec{{Bin: o.peer}, {Bin: o.weir, JetStream: o.jetStream}} {
		spec.Nodes = servers
		spec.Dir, err = os.MkdirTemp(o.dir, "cells-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(spec.Dir)
		if err := keepConsumersAway(ctx, &spec); err != nil {
			return nil, err
		}
		c, err := procs.New(spec)
		if err != nil {
			return nil, err
		}
		defer c.Kill()
		if err := errors.Join(o.settle(ctx), c.Start(ctx)); err != nil {
			return nil, err
		}
		trials = append(trials, o.newTrial(c))
	}
	for _, c := range o.cells {
		one := options{rows: []row{{name: c.name}}, rounds: o.rounds}
		peer, weir := trials[0].contender("nats-server", c), trials[1].contender("Weir", c)
		err := one.compare(ctx, []*contender{peer, weir}, func(r row) {
			all = append(all, line{Name: c.name, Title: c.title, Common: c.common, peer: peer.middle(r), weir: weir.middle(r)})
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// keepConsumersAway stops consumers from following their workers, if the program knows the key for
// that. So all releases are measured with a consumer on another server, however long a cell runs.
func keepConsumersAway(ctx context.Context, spec *procs.Spec) error {
	const key = "follow_workers: false"
	file := filepath.Join(spec.Dir, "probe.conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, "jetstream { store_dir: %q, %s }", spec.Dir, key), 0o644); err != nil {
		return err
	}
	if !strings.Contains(spec.JetStream, "follow_workers") && exec.CommandContext(ctx, spec.Bin, "-t", "-c", file).Run() == nil {
		spec.JetStream += "\n" + key
	}
	return nil
}

// contender returns the contender that runs a cell on the trial's servers.
func (t *trial) contender(program string, c cell) *contender {
	name := fmt.Sprintf("%d × %s", len(t.cluster.Nodes), program)
	return &contender{name: name, measure: func(ctx context.Context, _ row) (figure, error) {
		f, err := t.run(ctx, c)
		if err != nil && ctx.Err() == nil { // one timeout should not cost the figures of a long run
			fmt.Fprintf(os.Stderr, "%s with %s has failed, and runs once more: %v\n", c.name, name, err)
			return t.run(ctx, c)
		}
		return f, err
	}}
}
