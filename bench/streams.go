package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"weir/conformance/procs"
)

// runStreams measures how long it takes to create a stream with very many subjects, and the cost of
// thousands of replicated streams, each with a durable, for a cluster of Weir. That covers their
// creation, their idle CPU and memory, their recovery after one server was paused and after all
// were killed, and messages spread over few and many of them. It then kills a node, and measures
// how long it takes until all streams accept messages, and until that node is healthy and leads its
// share again. nats-server is not measured, because with 2,000 streams it accepts no more messages
// on a small machine.
func runStreams(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("streams", flag.ExitOnError)
	n := flags.Int("streams", 10_000, "how many streams")
	spread := flags.String("spread", "20,200,5000", "over how many of them messages are spread, comma-separated")
	messages := flags.Int("messages", 20_000, "how many messages are spread")
	window := flags.Int("window", streamsWindow, "how many of these may be unanswered")
	idle := flags.Float64("idle", 20, "seconds over which idle CPU is measured")
	extra := flags.String("extra", "", "further `lines` of the servers' configuration; {dir} is a node's directory")
	flags.StringVar(&o.weir, "weir", "", "Weir's program; built from ../cmd/weir if empty")
	flags.StringVar(&o.dir, "dir", "", "directory for the servers' data; a temporary one if empty")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	o.length = time.Duration(*idle * float64(time.Second))
	w := &streamsWork{options: &o, n: *n, messages: *messages, window: *window}
	for _, text := range strings.Split(*spread, ",") {
		k, err := strconv.Atoi(text)
		if err != nil || k < 1 || k > w.n || w.window < 1 || flags.NArg() > 0 {
			return fmt.Errorf("wrong usage; see -h")
		}
		w.spreads = append(w.spreads, k)
	}
	o.peer = noPeer
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	w.cluster, err = procs.New(procs.Spec{Bin: o.weir, Dir: o.dir, Extra: *extra + "\n"})
	if err != nil {
		return err
	}
	defer w.cluster.Kill()
	if err := w.cluster.Start(ctx); err != nil {
		return err
	}
	version, err := versionOf(ctx, o.weir)
	if err != nil {
		return err
	}
	fmt.Printf("%s. %s R3 file streams with a durable each; three nodes and the client on one machine: %s. %s.\n\n| | |\n|---|---:|\n",
		time.Now().Format(time.DateOnly), humanize.Comma(int64(w.n)), machine(), version)
	return w.run(ctx)
}
