package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// absence is a stream with messages of size bytes, and what happens to it while a server is away.
type absence struct {
	title          string
	config         jetstream.StreamConfig
	messages, size int
	change         func(*returning) error
}

// runReturn stops a server, changes a little of a large stream, and measures what the server's
// return costs. A busy neighbour pushes the changes out of Weir's log meanwhile. The bytes are
// those of the machine's loopback device, so nothing else may use that.
func runReturn(ctx context.Context) error {
	var o options
	flags := flag.NewFlagSet("return", flag.ExitOnError)
	o.addServers(flags)
	megabytes := flags.Int("mb", 1000, "size of the stream in the first row")
	count := flags.Int("keys", 1_000_000, "keys and jobs in the other rows; 0 leaves them out")
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	cleanUp, err := o.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	fmt.Printf("%s. Three nodes and the client on one machine: %s.\n\n", time.Now().Format(time.DateOnly), machine())
	fmt.Println("| a server has missed | program | stream, MB | sent, MB | caught up after, s |\n|---|---|---:|---:|---:|")
	for _, a := range []absence{
		{"20 messages", jetstream.StreamConfig{}, *megabytes * 20, 50_000, (*returning).addFew},
		{"new values for 1 % of the keys", jetstream.StreamConfig{MaxMsgsPerSubject: 1}, *count, 100, (*returning).replaceKeys},
		{"1 % of the jobs done, and as many new", jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, *count, 100, (*returning).workOnJobs},
	} {
		for s, name := range []string{peerSide: "nats-server", weirSide: "Weir"} {
			if bin := o.bin(side(s)); bin != noPeer && a.messages > 0 {
				r := &returning{absence: a, ctx: ctx}
				if err := r.run(name, procs.Spec{Bin: bin, Dir: filepath.Join(o.dir, "cluster")}); err != nil {
					return fmt.Errorf("%s, %s: %w", a.title, name, err)
				}
			}
		}
	}
	return nil
}

// returning is one measurement.
type returning struct {
	absence
	ctx    context.Context
	js     jetstream.JetStream
	stream jetstream.Stream
}

// absencePause is enough for elections after a stop, and for a checkpoint after the neighbour's
// load.
const absencePause = 10 * time.Second

func (r *returning) run(name string, spec procs.Spec) error {
	defer os.RemoveAll(spec.Dir)
	cluster, err := procs.New(spec)
	if err != nil {
		return err
	}
	defer cluster.Kill()
	if err := cluster.Start(r.ctx); err != nil {
		return err
	}
	nc, err := nats.Connect(cluster.Nodes[0].URL())
	if err != nil {
		return err
	}
	defer nc.Close()
	away := cluster.Nodes[2]
	for _, step := range []func() error{
		func() error { return r.fill(nc) },
		func() error { return r.awaitCaughtUp(away) },
		func() error { return errors.Join(away.Stop(r.ctx), pause(r.ctx, absencePause)) },
		func() error { return r.change(r) },
		func() error { return publishAll(r.js, 800_000, 440, func(int) string { return "BUSY" }) },
		func() error { return pause(r.ctx, absencePause) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	before, err := loopbackBytes()
	begun := time.Now()
	if err := errors.Join(err, away.Start(), r.awaitCaughtUp(away)); err != nil {
		return err
	}
	took := time.Since(begun)
	after, err := loopbackBytes()
	fmt.Printf("| %s | %s | %s | %.1f | %.1f |\n", r.title, name, commas(int64(r.stream.CachedInfo().State.Bytes/1e6)), (after-before)/1e6, took.Seconds())
	return err
}

func largeSubject(i int) string { return "large." + strconv.Itoa(i) }

func (r *returning) fill(nc *nats.Conn) (err error) {
	r.js, err = jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		return err
	}
	r.config.Name, r.config.Subjects, r.config.Replicas = "LARGE", []string{"large.*"}, 3
	err = procs.Until(r.ctx, "the streams exist", func() (err error) {
		r.stream, err = r.js.CreateStream(r.ctx, r.config)
		if err == nil {
			_, err = r.js.CreateStream(r.ctx, jetstream.StreamConfig{Name: "BUSY", MaxBytes: 100_000, Replicas: 3})
		}
		return err
	})
	if err != nil {
		return err
	}
	return publishAll(r.js, r.messages, r.size, largeSubject)
}

func (r *returning) addFew() error { return publishAll(r.js, 20, 100, largeSubject) }

func (r *returning) replaceKeys() error {
	return publishAll(r.js, r.messages/100, r.size, func(int) string { return largeSubject(rand.IntN(r.messages)) })
}

func (r *returning) workOnJobs() error {
	worker, err := r.stream.CreateConsumer(r.ctx, jetstream.ConsumerConfig{Durable: "worker"})
	for i := 0; i < r.messages/100 && err == nil; i++ {
		var job jetstream.Msg
		if job, err = worker.Next(); err == nil {
			err = job.Ack()
		}
	}
	return errors.Join(err, publishAll(r.js, r.messages/100, r.size, largeSubject))
}

// awaitCaughtUp waits until a server is healthy, and has the messages of the large stream.
func (r *returning) awaitCaughtUp(node *procs.Node) error {
	want, err := r.stream.Info(r.ctx)
	if err != nil {
		return err
	}
	err = procs.Until(r.ctx, node.Name+" has caught up", func() error {
		var doc struct {
			Accounts []struct {
				Streams []jetstream.StreamInfo `json:"stream_detail"`
			} `json:"account_details"`
		}
		err := node.Get(r.ctx, "/jsz?streams=true", &doc)
		for _, account := range doc.Accounts {
			for _, s := range account.Streams {
				if s.State.LastSeq == want.State.LastSeq && s.State.Msgs == want.State.Msgs {
					return nil
				}
			}
		}
		return errors.Join(err, errors.New("its replica differs"))
	})
	return errors.Join(err, node.Ready(r.ctx))
}

// loopbackBytes returns how many bytes the loopback device of a Linux machine has carried.
func loopbackBytes() (bytes float64, err error) {
	devices, err := os.ReadFile("/proc/net/dev")
	if err == nil {
		_, counters, _ := strings.Cut(string(devices), " lo:")
		_, err = fmt.Sscan(counters, &bytes)
	}
	return bytes, err
}
