package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func singleRows() []row {
	inMemory := func(maxBytes int64) streamMaker {
		return makeStreamOf(jetstream.StreamConfig{Storage: jetstream.MemoryStorage, MaxBytes: maxBytes})
	}
	repeats := func(begin beginner) func(*work) (figure, error) {
		return func(w *work) (figure, error) { return w.repeat(begin) }
	}
	rows := []row{
		{
			name: "memory-16k", title: "3 async publishers of 16 KiB, memory stream of 64 MiB",
			clients: 3, size: 16 << 10, makes: inMemory(64 << 20), run: (*work).publishAsync,
		},
		{
			name: "memory-full", title: "the same, 256 MiB",
			clients: 3, size: 16 << 10, makes: inMemory(256 << 20), run: (*work).publishAsync,
		},
		{
			name: "memory-put", title: "16 clients put 256 B on 10,000 keys, in memory with a TTL",
			clients: 16, size: 256, makes: makeCache, run: repeats(beginCachePuts),
		},
		{
			name: "memory-wait", title: "1 publisher of 256 B waits for each ack, memory stream",
			clients: 1, size: 256, makes: inMemory(0), run: (*work).publishSync,
		},
		{
			name: "buffered-wait", title: "the same, file stream with `persist_mode: async`",
			clients: 1, size: 256, run: (*work).publishSync,
			makes: makeStreamOf(jetstream.StreamConfig{PersistMode: jetstream.AsyncPersistMode}),
		},
		{
			name: "import", title: "core messages of 128 B through a stream import",
			size: 128, config: importingAccounts, run: (*work).coreThroughImport,
		},
		{
			name: "history", title: "3 clients read the history of a key, 10 values",
			clients: 3, size: 128, makes: makeHistories, run: repeats(beginHistories),
		},
		{
			name: "ordered", title: "3 clients create an ordered consumer, read 10 messages, and delete it",
			clients: 3, size: 128, makes: makeHistories, run: repeats(beginOrderedReads),
		},
	}
	for i := range rows {
		r := &rows[i]
		r.nodes = 1
		r.stream = r.makes != nil
		r.run = withPeak(r.run)
	}
	return rows
}

// withPeak adds the first server's peak memory to the figure of a row.
func withPeak(run func(*work) (figure, error)) func(*work) (figure, error) {
	return func(w *work) (figure, error) {
		f, err := run(w)
		if err != nil {
			return f, err
		}
		peak, err := peakResidentOf(w.cluster.Nodes[0].PID())
		f.peak = float64(peak)
		return f, err
	}
}

// runSingle is `bench single`: work on one server that waits for no disk.
func runSingle(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("bench single", flag.ExitOnError)
	o.addContenders(flags)
	cleanUp, err := o.beginRows(ctx, flags, os.Args[2:], singleRows(), 2, 5)
	if err != nil {
		return err
	}
	defer cleanUp()
	fmt.Printf("%s. One server and the clients on one machine: %s.\n", time.Now().Format(time.DateOnly), machine())
	return o.comparePeaks(ctx)
}

// comparePeaks prints a table of nats-server and each of Weir's programs, with their memory.
func (o *options) comparePeaks(ctx context.Context) error {
	var all []*contender
	if o.peer != noPeer {
		all = append(all, o.server("nats-server", o.peer, ""))
	}
	for _, bin := range strings.Split(o.weir, ",") {
		all = append(all, o.server(filepath.Base(bin), bin, ""))
	}
	fmt.Printf("Operations per second, their share of the first column's, the server's CPU for one, and its peak memory; median of %d rounds of %v in turn.\n\n", o.rounds, o.length)
	printHead(all)
	return o.compare(ctx, all, func(r row) {
		printCells(r.title, all, func(c *contender) string {
			f := c.middle(r)
			return fmt.Sprintf("%s, %.2f; %.1f µs, %.0f MiB", thousands(f.rate), f.rate/all[0].middle(r).rate, f.cpu, f.peak/(1<<20))
		})
	})
}

// peakResidentOf is the most memory that a process has had, in bytes.
func peakResidentOf(pid int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	var kib int64
	_, rest, _ := strings.Cut(string(text), "VmHWM:")
	_, err = fmt.Sscan(rest, &kib)
	return kib << 10, err
}
