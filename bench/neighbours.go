package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// neighbours holds the options of `bench neighbours`. A neighbour is a large load that runs beside
// publishers of small messages.
type neighbours struct {
	options
	size int // bytes of one of a neighbour's messages
	data int // MiB that a neighbour moves, unless it is the bulk publisher
}

const (
	smallPublishers = 4
	smallSize       = 128
	slowest         = 200 * time.Millisecond // the time that a neighbour may take per MiB
)

// job is the measured work of a neighbour. It returns the number of messages that it moved.
type job func() (messages int, err error)

// rows are the small publishers alone, and each neighbour alone and beside them.
func (o *neighbours) rows() []row {
	rest := func(w *work) (job, error) {
		return func() (int, error) { return 0, pause(w.ctx, w.length) }, nil
	}
	rows := []row{{name: "alone", title: "small publishers alone", size: smallSize, run: o.beside(rest, smallPublishers)}}
	for _, n := range []struct {
		name, title string
		prepare     func(*work) (job, error)
	}{
		{"bulk", "a bulk publisher", o.publishBulk},
		{"full", "a bulk publisher to a full stream", o.publishFull},
		{"restore", "a backup that is restored", o.restoreBackup},
		{"replica", "a replica that catches up", o.catchUp},
		{"mirror", "a mirror that is filled", o.fillMirror},
		{"reader", "a consumer that reads from the disk", o.readOld(1)},
		{"readers", "three of them, for clients of three servers", o.readOld(3)},
	} {
		rows = append(rows,
			row{name: n.name + "-alone", title: n.title + " alone", run: o.beside(n.prepare, 0)},
			row{name: n.name, title: "small publishers beside " + n.title, size: smallSize, run: o.beside(n.prepare, smallPublishers)})
	}
	return rows
}

// runNeighbours is `bench neighbours`: how long publishers of small messages wait for their acks
// while another client moves large ones on the same servers.
func runNeighbours(ctx context.Context) error {
	var o neighbours
	flags := flag.NewFlagSet("bench neighbours", flag.ExitOnError)
	flags.IntVar(&o.size, "size", 256<<10, "bytes of a neighbour's message")
	flags.IntVar(&o.data, "data", 500, "`MiB` that are restored, copied to a replica or mirror, or read")
	three := func(list *[]string) func(string) error {
		return func(text string) error {
			*list = strings.Split(text, ",")
			if len(*list) != 3 {
				return errors.New("want three, with commas between them")
			}
			return nil
		}
	}
	flags.Func("stores", "three `folders`, comma-separated, for the data of a server each, as on disks of their own", three(&o.stores))
	flags.Func("hosts", "three `addresses`, comma-separated, of the network namespaces that they name, for a server each; one of them leads both streams", three(&o.hosts))
	o.addContenders(flags)
	cleanUp, err := o.beginRows(ctx, flags, os.Args[2:], o.rows(), 10, 1)
	if err != nil {
		return err
	}
	defer cleanUp()
	o.moving = time.Duration(o.data) * slowest
	all := o.contenders()
	fmt.Printf("%s. R3 file streams; three nodes and the clients on one machine: %s.\n", time.Now().Format(time.DateOnly), machine())
	fmt.Printf("%d clients that publish %d B and wait for the ack: acks per second, median and 99th percentile of the wait. Their neighbours: messages of %d KiB per second. %v each, median of the rounds: %d.\n\n",
		smallPublishers, smallSize, o.size>>10, o.length, o.rounds)
	printHead(all)
	return o.compare(ctx, all, func(r row) { printNeighbours(r, all) })
}

// printNeighbours prints a line for the small publishers and a line for their neighbour, if the row
// has them.
func printNeighbours(r row, all []*contender) {
	title := r.title
	if all[0].middle(r).rate > 0 {
		printCells(title, all, func(c *contender) string {
			f := c.middle(r)
			return fmt.Sprintf("%s, %.1f ms, %.1f ms", thousands(f.rate), f.p50/1000, f.p99/1000)
		})
		title = "the neighbour meanwhile"
	}
	if all[0].middle(r).neighbour > 0 {
		printCells(title, all, func(c *contender) string { return thousands(c.middle(r).neighbour) })
	}
}

// beside has clients publish small messages, each after the ack of the last one, while a neighbour
// does its job.
func (o *neighbours) beside(prepare func(*work) (job, error), clients int) func(*work) (figure, error) {
	return func(w *work) (f figure, err error) {
		_, leader, err := w.makeStream()
		if err != nil {
			return f, err
		}
		do, err := prepare(w)
		if err != nil {
			return f, fmt.Errorf("prepare the neighbour: %w", err)
		}
		small, err := w.connectFrom(leader, clients)
		if err != nil {
			return f, err
		}
		if err := w.awaitStream(streamSubject, small); err != nil {
			return f, err
		}
		if err := o.settle(w.ctx); err != nil {
			return f, err
		}
		publish, err := w.operations(small, beginPublishes)
		if err != nil {
			return f, err
		}
		return w.publishDuring(do, publish)
	}
}

// publishDuring has clients publish until a job is done.
func (w *work) publishDuring(do job, publish []operation) (figure, error) {
	during, end := context.WithCancel(w.ctx)
	defer end()
	took, errs := make([]waits, len(publish)), make([]error, len(publish))
	var publishing sync.WaitGroup
	begun := time.Now()
	for i := range publish {
		publishing.Go(func() { errs[i] = took[i].repeat(publish[i], func() bool { return during.Err() == nil }) })
	}
	messages, err := do()
	length := time.Since(begun).Seconds()
	end()
	publishing.Wait()
	f := figure{rate: float64(len(slices.Concat(took...))) / length, neighbour: float64(messages) / length}
	f.p50, f.p99 = percentiles(took)
	return f, errors.Join(append(errs, err)...)
}
