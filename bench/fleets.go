package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// fleet is a kind of party that a server has many of. It is measured with a tenth of count, too.
type fleet struct {
	name  string
	count int
	run   func(*fleetTrial) error
}

var fleets = []fleet{
	{"accounts", 2_000, (*fleetTrial).accounts},
	{"MQTT devices", 5_000, (*fleetTrial).devices},
	{"edges", 100, (*fleetTrial).edges},
}

// runFleets is `bench fleets`: it prints a table of measurements.md. It needs Linux.
func runFleets(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("bench fleets", flag.ExitOnError)
	o.addServers(flags)
	flags.IntVar(&o.rounds, "rounds", 3, "rounds; the median counts")
	scale := flags.Float64("scale", 1, "factor for the numbers of parties")
	names := flags.String("fleets", "", "a regular `expression` that selects among accounts, devices and edges")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	chosen, err := regexp.Compile(*names)
	if err != nil || flags.NArg() > 0 || *scale <= 0 || o.rounds < 1 {
		return errors.Join(err, errors.New("wrong usage; see -h"))
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	fmt.Printf("Processor time and memory of one server, median of %d rounds, on %s.\n\n", o.rounds, machine())
	fmt.Println("| for each | Weir, few | many | nats-server, few | many |\n|---|---:|---:|---:|---:|")
	for _, f := range fleets {
		if !chosen.MatchString(f.name) {
			continue
		}
		f.count = max(int(float64(f.count)**scale), 10)
		if err := o.compareFleet(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// compareFleet prints the rows of one fleet. The programs and sizes take turns.
func (o *options) compareFleet(ctx context.Context, f fleet) error {
	columns := []fleetTrial{{bin: o.weir, count: f.count / 10}, {bin: o.weir, count: f.count}}
	if o.peer != noPeer {
		columns = append(columns, fleetTrial{bin: o.peer, count: f.count / 10}, fleetTrial{bin: o.peer, count: f.count})
	}
	for range o.rounds {
		for i := range columns {
			t := &columns[i]
			if err := t.round(ctx, o.dir, f); err != nil {
				return fmt.Errorf("%d %s on %s: %w", t.count, f.name, t.bin, err)
			}
		}
	}
	fmt.Printf("| **%s and %s %s** | | | | |\n", humanize.Comma(int64(f.count/10)), humanize.Comma(int64(f.count)), f.name)
	for _, title := range columns[0].titles {
		var figures [][]float64
		for _, t := range columns {
			figures = append(figures, t.figures[title])
		}
		fmt.Println(rowOfMedians(title, figures))
	}
	return nil
}

// fleetTrial is a column of the table: one program with a number of parties.
type fleetTrial struct {
	bin     string
	count   int
	titles  []string
	figures map[string][]float64 // by title, one for each round

	// These belong to the present round.
	ctx      context.Context // its end closes the clients
	dir      string
	servers  []*procs.Cluster // the first is measured
	resident int64            // of that server, before the parties came
}

func (t *fleetTrial) round(ctx context.Context, parent string, f fleet) (err error) {
	t.dir, err = os.MkdirTemp(parent, "fleet-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(t.dir)
	var cancel func()
	t.ctx, cancel = context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	defer func() {
		for _, c := range t.servers {
			c.Kill()
		}
		t.servers = nil
	}()
	return f.run(t)
}

// start starts a server that ends with the round.
func (t *fleetTrial) start(spec procs.Spec) (*procs.Node, error) {
	spec.NodeNames = fmt.Sprintf("s%d-", len(t.servers))
	spec.Bin, spec.Dir, spec.Nodes = t.bin, t.dir, 1
	c, err := procs.New(spec)
	if err != nil {
		return nil, err
	}
	t.servers = append(t.servers, c)
	err = c.Start(t.ctx)
	if err == nil && len(t.servers) == 1 {
		t.resident, err = residentOf(c.Nodes[0].PID())
	}
	return c.Nodes[0], err
}

func (t *fleetTrial) connect(n *procs.Node, options ...nats.Option) (jetstream.JetStream, error) {
	nc, err := nats.Connect(n.URL(), append(options, nats.NoReconnect(), nats.Timeout(time.Minute))...)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(t.ctx, nc.Close)
	return jetstream.New(nc)
}

func (t *fleetTrial) note(title string, value float64) {
	if t.figures == nil {
		t.figures = map[string][]float64{}
	}
	if t.figures[title] == nil {
		t.titles = append(t.titles, title)
	}
	t.figures[title] = append(t.figures[title], value)
}

// timed notes the server's processor time for one of the n parts of some work.
func (t *fleetTrial) timed(title string, n int, work func() error) error {
	m, err := beginMeter(t.servers[0])
	if err != nil {
		return err
	}
	if err := work(); err != nil {
		return fmt.Errorf("%s: %w", title, err)
	}
	f, err := m.done(n)
	t.note(title+", ms", f.cpu/1000)
	return err
}

// partiesAtOnce is how many parties act at the same time.
const partiesAtOnce = 32

// each is timed for work that every party does once.
func (t *fleetTrial) each(title string, do func(i int) error) error {
	return t.timed(title, t.count, func() error { return inParallel(partiesAtOnce, t.count, do) })
}

// weigh notes by how much the server's resident memory has grown for each party.
func (t *fleetTrial) weigh() error {
	now, err := residentOf(t.servers[0].Nodes[0].PID())
	t.note("memory, KiB", float64(now-t.resident)/1024/float64(t.count))
	return err
}
