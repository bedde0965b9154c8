package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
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
	var o options
	flags := flag.NewFlagSet("bench turns", flag.ExitOnError)
	seconds := flags.Float64("seconds", 0.4, "length of a turn")
	flags.IntVar(&o.rounds, "rounds", 40, "rounds")
	flags.StringVar(&o.weir, "weir", "", "`programs`, comma-separated; the others are compared with the first. A script may set the environment of one")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
	names := flags.String("rows", "1,16,async", "rows to run, comma-separated, of "+strings.Join(rowNames(turnRows()), ","))
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	if flags.NArg() > 0 || *seconds <= 0 || o.rounds < 1 || o.weir == "" {
		return errors.New("wrong usage; see -h")
	}
	var err error
	o.rows, err = selectRows(turnRows(), *names)
	if err != nil {
		return err
	}
	o.length, o.peer = time.Duration(*seconds*float64(time.Second)), noPeer
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	var all []*turnTaker
	defer func() {
		for _, t := range all {
			t.close()
		}
	}()
	for i, bin := range strings.Split(o.weir, ",") {
		t, err := o.startTurns(ctx, bin, fmt.Sprint(i))
		if err != nil {
			return fmt.Errorf("%s: %w", bin, err)
		}
		all = append(all, t)
	}
	for round := range o.rounds {
		for i := range all {
			t := all[(round+i)%len(all)]
			if err := t.turn(); err != nil {
				return fmt.Errorf("round %d with %s: %w", round+1, t.name, err)
			}
		}
	}
	reportTurns(o.rows, all)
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

// turnTaker is one of the programs, with its figures by row and round.
type turnTaker struct {
	name    string
	rows    []row
	work    *work
	leader  []*nats.Conn // connections to the leader; those of work are spread over the servers
	figures [][]figure
}

const turnClients = 16 // the most clients that a row has

func (o *options) startTurns(ctx context.Context, bin, dir string) (_ *turnTaker, err error) {
	c, err := procs.New(procs.Spec{Bin: bin, Dir: filepath.Join(o.dir, dir)})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			c.Kill()
		}
	}()
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	w, err := newWork(ctx, c, row{clients: turnClients, size: 128, stream: true, atLeader: true}, o.length)
	if err != nil {
		return nil, err
	}
	t := &turnTaker{name: filepath.Base(bin), rows: o.rows, work: w, leader: w.conns, figures: make([][]figure, len(o.rows))}
	w.conns, err = w.connectFrom(w.stream.CachedInfo().Cluster.Leader, turnClients)
	return t, err
}

func (t *turnTaker) close() {
	t.work.close()
	t.work.conns = t.leader
	t.work.close()
	t.work.cluster.Kill()
}

func (t *turnTaker) turn() error {
	for i, r := range t.rows {
		w := *t.work
		if r.atLeader {
			w.conns = t.leader
		}
		w.conns, w.payload = w.conns[:r.clients], newPayload(r.size)
		f, err := r.run(&w)
		if err != nil {
			return err
		}
		t.figures[i] = append(t.figures[i], f)
	}
	return nil
}

// reportTurns prints the messages per second, the processor time per message, and the ratios of
// both to the first program's figures. Each is the median over the rounds.
func reportTurns(rows []row, all []*turnTaker) {
	fmt.Print("| |")
	for _, r := range rows {
		fmt.Printf(" %s |", r.title)
	}
	fmt.Println("\n|---|" + strings.Repeat("---:|", len(rows)))
	for _, t := range all {
		fmt.Printf("| %s |", t.name)
		for i := range rows {
			var rates, cpu, faster, ratios []float64
			for round, f := range t.figures[i] {
				first := all[0].figures[i][round]
				rates, faster = append(rates, f.rate), append(faster, f.rate/first.rate)
				cpu, ratios = append(cpu, f.cpu), append(ratios, f.cpu/first.cpu)
			}
			fmt.Printf(" %s, %.2f; %.1f µs, %.2f |", thousands(median(rates)), median(faster), median(cpu), median(ratios))
		}
		fmt.Println()
	}
}
