package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// storeOptions say how much `bench store` stores and how long it may take.
type storeOptions struct {
	options
	subjects   int      // messages of the first stream, each with a subject of its own
	overwrites int      // messages that replace others of the first stream
	messages   int      // messages of the second stream
	limited    int      // messages of each stream with limits that nothing reaches
	events     int      // messages of the stream of events; 0 selects the other parts
	by         []string // the limits at which that stream turns over
	size       int      // bytes of a payload
	replicas   int
	limit      time.Duration // the time limit of each filling
	sides      []side
}

// storeSides are the values of -only.
var storeSides = map[string][]side{"": {peerSide, weirSide}, "peer": {peerSide}, "weir": {weirSide}}

// runStore is `bench store`: large streams on each side in turn, and what they
// cost in time, memory and disk.
func runStore(ctx context.Context) error {
	var o storeOptions
	flags := flag.NewFlagSet("bench store", flag.ExitOnError)
	flags.IntVar(&o.subjects, "subjects", 10_000_000, "subjects with one message each; 0 leaves this part out")
	flags.IntVar(&o.overwrites, "overwrites", 1_000_000, "messages that then replace random ones of them")
	flags.IntVar(&o.messages, "messages", 0, "messages of a second stream with 1000 subjects; 0 leaves this part out")
	flags.IntVar(&o.limited, "limited", 0, "messages of each of a few streams with limits that nothing reaches; 0 leaves this part out")
	flags.IntVar(&o.events, "events", 0, "messages of a stream at its limit, with five for each subject; it replaces the other parts")
	by := flags.String("by", "max_msgs,max_bytes,max_age", "the `limits` at which that stream turns over, one after the other")
	flags.IntVar(&o.rounds, "rounds", 1, "rounds of the stream of events; the median counts")
	root := flags.String("root", "", "the `directory` whose docs get the table of the stream of events")
	flags.IntVar(&o.size, "size", 64, "bytes of a payload")
	flags.IntVar(&o.replicas, "replicas", 1, "replicas, and nodes")
	flags.DurationVar(&o.limit, "limit", 15*time.Minute, "longest time of one filling; it ends there with what is stored")
	only := flags.String("only", "", "weir or peer: one side only")
	o.addServers(flags)
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	o.sides, o.by = storeSides[*only], strings.FieldsFunc(*by, func(r rune) bool { return r == ',' })
	hasUnknownLimit := slices.ContainsFunc(o.by, func(limit string) bool { return eventLimits[limit] == nil })
	measuresNothing := o.sides == nil || o.replicas < 1 || o.size < 1 || o.rounds < 1
	lacksEvents := o.events == 0 && (o.rounds > 1 || *root != "")
	misfitsThePage := *root != "" && (o.replicas > 1 || *only != "")
	if flags.NArg() > 0 || hasUnknownLimit || measuresNothing || lacksEvents || misfitsThePage {
		return errors.New("wrong usage; see -h")
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	var t storeTable
	defer t.print(os.Stdout, &o)
	for range o.rounds {
		for _, s := range o.sides {
			if err := o.storeSide(ctx, s, &t); err != nil {
				return fmt.Errorf("%s: %w", o.bin(s), err)
			}
		}
	}
	if *root == "" {
		return nil
	}
	return o.writeEvents(ctx, *root, &t)
}

// storeSide runs all parts on one side.
func (o *storeOptions) storeSide(ctx context.Context, s side, t *storeTable) (err error) {
	dir, err := os.MkdirTemp(o.dir, "store-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := procs.New(procs.Spec{Bin: o.bin(s), Dir: dir, Nodes: o.replicas})
	if err != nil {
		return err
	}
	defer c.Kill()
	if err := c.Start(ctx); err != nil {
		return err
	}
	trial := &storeTrial{o: o, c: c, side: s, table: t}
	if o.events > 0 {
		return trial.events(ctx)
	}
	if o.subjects > 0 {
		if err := trial.manySubjects(ctx); err != nil {
			return fmt.Errorf("many subjects: %w", err)
		}
	}
	if o.messages > 0 {
		if err := trial.manyMessages(ctx); err != nil {
			return fmt.Errorf("many messages: %w", err)
		}
	}
	if o.limited > 0 {
		if err := trial.limits(ctx); err != nil {
			return fmt.Errorf("limits: %w", err)
		}
	}
	return nil
}

// storeTrial runs the parts of `bench store` on one of the two programs.
type storeTrial struct {
	o     *storeOptions
	c     *procs.Cluster
	side  side
	table *storeTable
}

// stream makes a stream, and removes all others.
func (t *storeTrial) stream(ctx context.Context, config jetstream.StreamConfig) error {
	nc, js, err := t.connect()
	if err != nil {
		return err
	}
	defer nc.Close()
	for name := range js.StreamNames(ctx).Name() {
		if err := js.DeleteStream(ctx, name); err != nil {
			return fmt.Errorf("delete stream %s: %w", name, err)
		}
	}
	return t.create(ctx, js, config)
}

// create makes a stream on disk.
func (t *storeTrial) create(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) error {
	config.Replicas, config.Storage, config.AllowDirect = t.o.replicas, jetstream.FileStorage, true
	return procs.Until(ctx, "the stream is made", func() error {
		_, err := js.CreateStream(ctx, config)
		return err
	})
}

func (t *storeTrial) connect() (*nats.Conn, jetstream.JetStream, error) {
	nc, err := nats.Connect(t.c.URLs(), nats.MaxReconnects(-1))
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		nc.Close()
	}
	return nc, js, err
}

// note enters a figure into the table.
func (t *storeTrial) note(row, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	fmt.Fprintf(os.Stderr, "%-5s %-60s %s\n", [...]string{"peer", "weir"}[t.side], row, text)
	t.table.set(row, t.side, text)
}

// measured enters one round's value of a figure. The table shows the median.
func (t *storeTrial) measured(row string, value float64, format func(float64) string) {
	t.note(row, "%s", format(value))
	key := storeCell{row, t.side}
	t.table.rounds[key] = append(t.table.rounds[key], value)
	t.table.set(row, t.side, format(median(t.table.rounds[key])))
}

type storeCell struct {
	row  string
	side side
}

// storeTable collects figures by row, in the order in which rows first appear.
type storeTable struct {
	rows    []string
	figures map[string]*[2]string
	rounds  map[storeCell][]float64
}

func (t *storeTable) set(row string, s side, text string) {
	if t.figures == nil {
		t.figures, t.rounds = map[string]*[2]string{}, map[storeCell][]float64{}
	}
	if t.figures[row] == nil {
		t.figures[row] = &[2]string{"–", "–"}
		t.rows = append(t.rows, row)
	}
	t.figures[row][s] = text
}

func (t *storeTable) print(out io.Writer, o *storeOptions) {
	fmt.Fprintf(out, "\n%s. %d replicas, file storage, %d B payloads, one client with a window of %d: %s.\n\n",
		time.Now().Format(time.DateOnly), o.replicas, o.size, storeWindow, machine())
	fmt.Fprintln(out, strings.Join(t.lines(), "\n"))
}

// lines returns the table in Markdown.
func (t *storeTable) lines() []string {
	lines := []string{"| | nats-server | Weir |", "|---|---:|---:|"}
	for _, row := range t.rows {
		lines = append(lines, fmt.Sprintf("| %s | %s | %s |", row, t.figures[row][peerSide], t.figures[row][weirSide]))
	}
	return lines
}
