package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// queueRow is a row of `bench queues`. Each of its cells gets a new server.
type queueRow struct {
	title   string
	work    string // the arguments of queues/main.ts
	atOnce  int    // the jobs of a worker, which Weir's queue limits
	memory  bool   // the figure is the server's memory after the work
	delayed bool
	keyed   bool
}

var queueRows = []queueRow{
	{title: "added a second, one at a time", work: "add 1"},
	{title: "added a second, 16 at a time", work: "add 16"},
	{title: "added a second with keys, 16 at a time", work: "add 16 1", keyed: true},
	{title: "added a second, 500 at a time", work: "fill 30000"},
	{title: "run a second, one at a time", work: "run 1 1 20000", atOnce: 1},
	{title: "run a second, 4 workers with 4 each", work: "run 4 4 40000"},
	{title: "run a second, 2 workers with 100 each", work: "run 2 100 40000", atOnce: 100},
	{title: "median ms from adding to starting", work: "start 300"},
	{title: "MiB with 500,000 waiting jobs", work: "fill 500000", memory: true},
	{title: "MiB with 500,000 delayed jobs", work: "fill 500000 86400000", memory: true, delayed: true},
}

// tableFigures is the data of a template with one table.
type tableFigures struct {
	setting
	Table []string
}

const queuesCorner = "| jobs on one server |"

var queuesSection = regexp.MustCompile(`(?ms)^## Other job queues\n.*?^## `)

// runQueues is `bench queues`. It needs Linux and Node.js.
func runQueues(ctx context.Context) error {
	o := options{peer: noPeer}
	flags := flag.NewFlagSet("bench queues", flag.ExitOnError)
	flags.StringVar(&o.weir, "weir", "", "Weir's program; built from ../cmd/weir if empty")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
	flags.IntVar(&o.rounds, "rounds", pageRounds, "rounds; the median counts")
	root := flags.String("root", "", "the `directory` whose docs get the table; it is printed if empty")
	titles := flags.String("rows", "", "a regular `expression` that selects rows by their titles")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	chosen, err := regexp.Compile(*titles)
	if err != nil || flags.NArg() > 0 || o.rounds < 1 {
		return errors.Join(err, errors.New("wrong usage; see -h"))
	}
	systems := installedQueues()
	if *root != "" && (*titles != "" || len(systems) < len(queueSystems())) {
		return errors.New("the page needs all rows and all servers; leave out -root")
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	if out, err := exec.CommandContext(ctx, "queues/build.sh", filepath.Join(o.dir, "clients")).CombinedOutput(); err != nil {
		return fmt.Errorf("build the clients: %w\n%s", err, out)
	}
	ran, err := o.setting(ctx)
	if err != nil {
		return err
	}
	head, syncs := queuesCorner, "| syncs a job |"
	for _, s := range systems {
		head, syncs = head+" "+s.name+" |", syncs+" "+s.syncs+" |"
	}
	all := tableFigures{ran, []string{head, "|---|" + strings.Repeat("---:|", len(systems)), syncs}}
	for _, row := range queueRows {
		if !chosen.MatchString(row.title) {
			continue
		}
		text, err := o.compareQueues(ctx, systems, row)
		if err != nil {
			return err
		}
		all.Table = append(all.Table, text)
	}
	return writeSection(*root, queuesSection, "queues", all)
}

// compareQueues returns a row of the table. The systems take turns.
func (o *options) compareQueues(ctx context.Context, systems []queueSystem, row queueRow) (string, error) {
	figures := make([][]float64, len(systems))
	for range o.rounds {
		for i, s := range systems {
			if (row.delayed || row.keyed) && s.isBroker {
				continue
			}
			v, err := o.measureQueue(ctx, s, row)
			if err != nil {
				return "", fmt.Errorf("%s on %s: %w", row.title, s.name, err)
			}
			fmt.Fprintf(os.Stderr, "%-40s %-30s %.1f\n", row.title, s.name, v)
			figures[i] = append(figures[i], v)
		}
	}
	return rowOfMedians(row.title, figures), nil
}

func (o *options) measureQueue(ctx context.Context, s queueSystem, row queueRow) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	server, err := o.newQueueServer(ctx, row)
	if err != nil {
		return 0, err
	}
	defer server.end()
	if err := s.start(server); err != nil {
		return 0, err
	}
	args := []string{filepath.Join(o.dir, "clients", "main.js"), s.client, server.ports[0]}
	client := exec.CommandContext(ctx, "node", append(args, strings.Fields(row.work)...)...)
	client.Stderr = os.Stderr
	in, inErr := client.StdinPipe()
	out, outErr := client.StdoutPipe()
	if err := errors.Join(inErr, outErr, client.Start()); err != nil {
		return 0, err
	}
	var figure float64
	_, err = fmt.Fscanln(out, &figure)
	if err == nil && row.memory { // PostgreSQL's buffers count only while the connection's process runs
		figure, err = server.memory()
	}
	return figure, errors.Join(err, in.Close(), client.Wait())
}
