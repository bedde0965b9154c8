package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/procs"
)

// runTurns is `bench turns`: it compares programs, or settings of one, by the processor time that a
// message costs. All clusters stay up, and each works for a moment at a time in turn, so that other
// load on the machine affects all of them alike. A difference of a few percent shows after some 40
// rounds, also on a machine that others use.
func runTurns(ctx context.Context) error {
	o := consuming{options: new(options), size: 128, scale: 1}
	flags := flag.NewFlagSet("bench turns", flag.ExitOnError)
	seconds := flags.Float64("seconds", 0.4, "length of a turn")
	flags.IntVar(&o.rounds, "rounds", 40, "rounds")
	flags.StringVar(&o.weir, "weir", "", "`programs`, comma-separated; the others are compared with the first. A script may set the environment of one")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
	names := flags.String("rows", "1,16,async", "rows to run, comma-separated, of "+strings.Join(rowNames(turnRows()), ","))
	only := flags.String("cells", "", "regular `expression` for the whole names of cells of bench consuming, which run in place of the rows")
	servers := flags.Int("servers", 3, "3, or 1 with -cells")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	if flags.NArg() > 0 || *seconds <= 0 || o.rounds < 1 || o.weir == "" || *servers != 3 && (*servers != 1 || *only == "") {
		return errors.New("wrong usage; see -h")
	}
	var err error
	if *only == "" {
		o.rows, err = selectRows(turnRows(), *names)
	} else {
		o.cells, err = selectCells(*only)
	}
	if err != nil {
		return err
	}
	o.length, o.peer = time.Duration(*seconds*float64(time.Second)), noPeer
	o.limit = o.length
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	var all []*turnTaker
	for i, bin := range strings.Split(o.weir, ",") {
		c, err := procs.New(procs.Spec{Bin: bin, Nodes: *servers, Dir: filepath.Join(o.dir, fmt.Sprint(i))})
		if err != nil {
			return err
		}
		t := &turnTaker{name: filepath.Base(bin), cluster: c}
		defer t.close()
		if err := t.start(ctx, &o); err != nil {
			return fmt.Errorf("%s: %w", bin, err)
		}
		all = append(all, t)
	}
	if err := takeTurns(all, o.rounds); err != nil {
		return err
	}
	reportTurns(all)
	return nil
}

// turnRows returns the rows that each program may run in its turn, all on one stream.
func turnRows() []row {
	waits, streams := (*work).publishSync, (*work).publishAsync
	return []row{
		{name: "1", title: "1 client waits", clients: 1, size: 128, run: waits, atLeader: true},
		{name: "16", title: "16 clients wait", clients: 16, size: 128, run: waits, atLeader: true},
		{name: "async", title: "1 client, async", clients: 1, size: 128, run: streams, atLeader: true},
		{name: "async-128", title: "1 client at another server, async", clients: 1, size: 128, run: streams},
		{name: "async-1k", title: "4 clients everywhere, async, 1 KiB", clients: 4, size: 1024, run: streams},
		{name: "async-1m", title: "4 clients everywhere, async, 1 MiB", clients: 4, size: 1<<20 - 1024, run: streams},
	}
}

// turnTaker is one of the programs.
type turnTaker struct {
	name    string
	cluster *procs.Cluster
	conns   []*nats.Conn
	tasks   []*turnTask
}

// turnTask is a row or a cell, with its figures by round.
type turnTask struct {
	title   string
	run     func() (figure, error)
	figures []figure
}

const turnClients = 16 // the most clients that a row has

// start starts the servers, and prepares the cells or else the rows.
func (t *turnTaker) start(ctx context.Context, o *consuming) error {
	if err := t.cluster.Start(ctx); err != nil {
		return err
	}
	if len(o.cells) == 0 {
		return t.addRows(ctx, o.options)
	}
	trial := o.newTrial(t.cluster)
	for _, c := range o.cells {
		t.tasks = append(t.tasks, &turnTask{title: c.name, run: func() (figure, error) { return trial.run(ctx, c) }})
	}
	return nil
}

func (t *turnTaker) addRows(ctx context.Context, o *options) error {
	atLeader, err := newWork(ctx, t.cluster, row{clients: turnClients, size: 128, stream: true, atLeader: true}, o.length)
	if err != nil {
		return err
	}
	spread, err := atLeader.connectFrom(atLeader.stream.CachedInfo().Cluster.Leader, turnClients)
	t.conns = slices.Concat(atLeader.conns, spread)
	if err != nil {
		return err
	}
	for _, r := range o.rows {
		t.tasks = append(t.tasks, &turnTask{title: r.title, run: func() (figure, error) {
			w := *atLeader
			if !r.atLeader {
				w.conns = spread
			}
			w.conns, w.payload = w.conns[:r.clients], newPayload(r.size)
			return r.run(&w)
		}})
	}
	return nil
}

func (t *turnTaker) close() {
	for _, nc := range t.conns {
		nc.Close()
	}
	t.cluster.Kill()
}

// takeTurns lets all programs do one task, then the next. Another program begins in each round.
func takeTurns(all []*turnTaker, rounds int) error {
	for round := range rounds {
		for i := range all[0].tasks {
			for turn := range all {
				t := all[(round+turn)%len(all)]
				task := t.tasks[i]
				f, err := task.run()
				if err != nil {
					return fmt.Errorf("%s with %s, round %d: %w", task.title, t.name, round+1, err)
				}
				task.figures = append(task.figures, f)
			}
		}
	}
	return nil
}

// reportTurns prints the messages per second, the processor time per message, and the ratios of
// both to the first program's figures. Each is the median over the rounds.
func reportTurns(all []*turnTaker) {
	fmt.Print("| |")
	for _, t := range all {
		fmt.Printf(" %s |", t.name)
	}
	fmt.Println("\n|---|" + strings.Repeat("---:|", len(all)))
	for i, first := range all[0].tasks {
		fmt.Printf("| %s |", first.title)
		for _, t := range all {
			var rates, cpu, faster, ratios []float64
			for round, f := range t.tasks[i].figures {
				rates, faster = append(rates, f.rate), append(faster, f.rate/first.figures[round].rate)
				cpu, ratios = append(cpu, f.cpu), append(ratios, f.cpu/first.figures[round].cpu)
			}
			fmt.Printf(" %s, %.2f; %.1f µs, %.2f |", thousands(median(rates)), median(faster), median(cpu), median(ratios))
		}
		fmt.Println()
	}
}
