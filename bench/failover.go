package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/procs"
)

// probeEvery is the time between two publishes of the client that waits for a new leader.
const probeEvery = 10 * time.Millisecond

// restTime is long enough for the Raft group of a stream to fall asleep.
const restTime = time.Second

func failoverRows() []row {
	kill, pause := (*procs.Node).Kill, (*procs.Node).Pause
	return []row{
		{name: "killed", title: "the leader is killed", clients: 1, size: 128, stream: true, run: loseLeader(kill, 0)},
		{name: "silent", title: "its machine goes silent", clients: 1, size: 128, stream: true, run: loseLeader(pause, 0)},
		{name: "silent-idle", title: "the same, while the stream is idle", clients: 1, size: 128, stream: true, run: loseLeader(pause, restTime)},
	}
}

// runFailover is `bench failover`. It measures the time to the first ack after a leader is lost.
func runFailover(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("bench failover", flag.ExitOnError)
	o.addContenders(flags)
	cleanUp, err := o.beginRows(ctx, flags, os.Args[2:], failoverRows(), 1, 3)
	if err != nil {
		return err
	}
	defer cleanUp()
	all := o.contenders()
	fmt.Printf("%s. R3 file stream; three nodes and the client on one machine: %s.\n", time.Now().Format(time.DateOnly), machine())
	fmt.Printf("Time to the first ack; median of %d rounds in turn.\n\n", o.rounds)
	printHead(all)
	return o.compare(ctx, all, func(r row) {
		printCells(r.title, all, func(c *contender) string { return fmt.Sprintf("%.2f s", c.middle(r).longest/1e6) })
	})
}

// loseLeader returns the work of a row that measures how long a stream takes no message after a
// fault of its leader's server. The row's client is connected to another server, and publishes
// nothing for the time idle before the fault.
func loseLeader(fault func(*procs.Node), idle time.Duration) func(*work) (figure, error) {
	return func(w *work) (figure, error) {
		if _, err := w.publishSync(); err != nil {
			return figure{}, err
		}
		info, err := w.stream.Info(w.ctx)
		if err != nil {
			return figure{}, err
		}
		answers := make(chan *nats.Msg, 1024)
		inbox := nats.NewInbox() + "."
		if _, err := w.conns[0].ChanSubscribe(inbox+"*", answers); err != nil {
			return figure{}, err
		}
		time.Sleep(idle)
		begun := time.Now()
		fault(w.cluster.Named(info.Cluster.Leader))
		probe := time.NewTicker(probeEvery)
		defer probe.Stop()
		for n := 0; ; n++ {
			select {
			case m := <-answers:
				if len(m.Data) > 0 && !bytes.Contains(m.Data, []byte(`"error"`)) {
					return figure{longest: float64(time.Since(begun).Microseconds())}, nil
				}
			case <-probe.C:
				if err := w.conns[0].PublishRequest(streamSubject, inbox+strconv.Itoa(n), w.payload); err != nil {
					return figure{}, err
				}
			case <-w.ctx.Done():
				return figure{}, fmt.Errorf("wait for an ack: %w", w.ctx.Err())
			}
		}
	}
}
