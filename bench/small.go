package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// operation is one request of a client, which the client repeats and waits for. n counts the calls
// from 0.
type operation func(n int) error

// beginner prepares a client for its operation.
type beginner func(w *work, js jetstream.JetStream, client int) (operation, error)

func smallRows() []row {
	var rows []row
	add := func(name, title string, makes streamMaker, begin beginner) {
		for _, clients := range []int{1, 16} {
			rows = append(rows, row{
				name: fmt.Sprintf("%s-%d", name, clients), title: fmt.Sprintf("%s, %d", title, clients), clients: clients, size: 128, stream: true,
				makes: makes, run: func(w *work) (figure, error) { return w.repeat(begin) },
			})
		}
	}
	add("kv-update", "update a key at its revision", makeBucket, beginUpdates)
	add("obj-put", "put an object of one chunk", makeObjects, beginObjectPuts)
	add("obj-get", "get an object of one chunk", makeObjects, beginObjectGets)
	return rows
}

// runSmall is `bench small`: operations of buckets and object stores whose clients wait for each.
func runSmall(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("bench small", flag.ExitOnError)
	o.addServers(flags)
	cleanUp, err := o.beginRows(ctx, flags, os.Args[2:], smallRows(), 1, 2)
	if err != nil {
		return err
	}
	defer cleanUp()
	fmt.Printf("%s. R3 file streams, 128 B; three nodes and the clients on one machine: %s.\n", time.Now().Format(time.DateOnly), machine())
	fmt.Printf("Operations per second, the median time of one, and the servers' CPU for it; median of %d rounds of %v in turn.\n\n", o.rounds, o.length)
	fmt.Println("| operation, clients | nats-server | Weir | ratio |\n|---|---:|---:|---:|")
	return o.compareTwo(ctx, func(r row, p, w figure) {
		fmt.Printf("| %s | %s, %.2f ms, %.0f µs | %s, %.2f ms, %.0f µs | %.2f |\n", r.title,
			thousands(p.rate), p.p50/1000, p.cpu, thousands(w.rate), w.p50/1000, w.cpu, w.rate/p.rate)
	})
}

// operations prepares one operation for each client.
func (w *work) operations(clients []*nats.Conn, begin beginner) ([]operation, error) {
	all := make([]operation, len(clients))
	for i, nc := range clients {
		js, err := jetstream.New(nc)
		if err != nil {
			return nil, err
		}
		all[i], err = begin(w, js, i)
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// repeat has each client do its operation again and again.
func (w *work) repeat(begin beginner) (figure, error) {
	operations, err := w.operations(w.conns, begin)
	if err != nil {
		return figure{}, err
	}
	took := make([]waits, len(w.conns))
	f, err := w.perSecond(func(i int, _ *nats.Conn, until time.Time) (int, error) {
		err := took[i].repeat(operations[i], func() bool { return time.Now().Before(until) })
		return len(took[i]), err
	})
	f.p50, f.p99 = percentiles(took)
	return f, err
}

// waits are the durations of a client's operations, in µs.
type waits []float64

// repeat does an operation for as long as more says so.
func (t *waits) repeat(do operation, more func() bool) error {
	for at := time.Now(); more(); {
		if err := do(len(*t)); err != nil {
			return fmt.Errorf("operation %d: %w", len(*t)+1, err)
		}
		now := time.Now()
		*t = append(*t, float64(now.Sub(at).Microseconds()))
		at = now
	}
	return nil
}

// percentiles are the 50th and the 99th; 0 if there are no waits.
func percentiles(all []waits) (p50, p99 float64) {
	sorted := slices.Sorted(slices.Values(slices.Concat(all...)))
	if len(sorted) == 0 {
		return 0, 0
	}
	return sorted[len(sorted)/2], sorted[len(sorted)*99/100]
}
