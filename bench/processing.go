package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// processing is a backlog that workers share, in order by key and without order, on one server of
// each kind.
type processing struct {
	options
	messages, keys, workers int
	work                    time.Duration // the time that a worker takes for a message
	rabbitMQ                string
	rabbitPID               int
}

// broker is one way to share a backlog. fill stores the backlog. consume starts a worker, which
// calls done for each message before its ack, until stop is called.
type broker struct {
	title   string
	pid     int
	fill    func(ctx context.Context, b *processing) error
	consume func(ctx context.Context, b *processing, worker int, done func()) (stop func(), err error)
}

// runProcessing is `bench processing`: how fast workers process a backlog in order by key, beside
// other brokers, and what it costs to publish a result together with the ack of its task.
func runProcessing(ctx context.Context) error {
	var b processing
	flags := flag.NewFlagSet("bench processing", flag.ExitOnError)
	flags.IntVar(&b.messages, "messages", 100_000, "messages of the backlog")
	flags.IntVar(&b.keys, "keys", 10_000, "keys that they have")
	flags.IntVar(&b.workers, "workers", 16, "workers that share them")
	flags.DurationVar(&b.work, "work", 0, "how long a worker takes for a message")
	flags.IntVar(&b.rounds, "rounds", 3, "rounds; the median counts")
	flags.StringVar(&b.rabbitMQ, "rabbitmq", "", "`address` of a RabbitMQ to compare with, as in amqp://guest:guest@127.0.0.1")
	flags.IntVar(&b.rabbitPID, "rabbitmq-pid", 0, "its process id, to measure its CPU; needed with -rabbitmq")
	b.addServers(flags)
	if err := flags.Parse(os.Args[2:]); err != nil {
		return err
	}
	if flags.NArg() > 0 || b.messages < 1 || b.keys < 1 || b.workers < 1 || b.rounds < 1 {
		return errors.New("wrong usage; see -h")
	}
	if b.rabbitMQ != "" && b.rabbitPID == 0 {
		return errors.New("-rabbitmq needs -rabbitmq-pid, the process id of RabbitMQ: pgrep -o beam.smp")
	}
	cleanUp, err := b.prepare(ctx)
	if err != nil {
		return err
	}
	defer cleanUp()
	weir, weirPID, stopWeir, err := b.startAlone(ctx, b.weir, "weir-data")
	if err != nil {
		return err
	}
	defer stopWeir()
	peer, peerPID, stopPeer, err := b.startAlone(ctx, b.peer, "peer-data")
	if err != nil {
		return err
	}
	defer stopPeer()
	brokers := []broker{
		plainConsumer("Weir, any order", weir, weirPID, nil),
		plainConsumer("Weir, in order by key", weir, weirPID, map[string]string{"weir.order_by": "subject:2"}),
		plainConsumer("nats-server, any order", peer, peerPID, nil),
		partitionedGroup("nats-server, partitioned group of orbit.go", peer, peerPID),
	}
	if b.rabbitMQ != "" {
		brokers = append(brokers, rabbitQueue("RabbitMQ, any order", b.rabbitPID, false), rabbitQueue("RabbitMQ, single active consumer", b.rabbitPID, true))
	}
	figures := make([][]figure, len(brokers))
	for range b.rounds {
		for i := range brokers {
			f, err := b.process(ctx, &brokers[i])
			if err != nil {
				return fmt.Errorf("%s: %w", brokers[i].title, err)
			}
			fmt.Fprintf(os.Stderr, "%s: %s, %.0f µs\n", brokers[i].title, thousands(f.rate), f.cpu)
			figures[i] = append(figures[i], f)
		}
	}
	fmt.Printf("%s. %d messages of %d keys, %d workers, %v a message; one server: %s. Median of %d rounds in turn.\n\n", time.Now().Format(time.DateOnly),
		b.messages, b.keys, b.workers, b.work, machine(), b.rounds)
	fmt.Println("| | messages per second | CPU of the server for one |\n|---|---:|---:|")
	for i := range brokers {
		f := middle(figures[i])
		fmt.Printf("| %s | %s | %.0f µs |\n", brokers[i].title, thousands(f.rate), f.cpu)
	}
	return b.compareResults(ctx)
}

func (b *processing) startAlone(ctx context.Context, bin, dir string) (nc *nats.Conn, pid int, stop func(), err error) {
	c, err := procs.New(procs.Spec{Bin: bin, Dir: filepath.Join(b.dir, dir), Nodes: 1})
	if err != nil {
		return nil, 0, nil, err
	}
	if err := c.Start(ctx); err != nil {
		c.Kill()
		return nil, 0, nil, err
	}
	nc, err = nats.Connect(c.Nodes[0].URL())
	if err != nil {
		c.Kill()
		return nil, 0, nil, err
	}
	return nc, c.Nodes[0].PID(), func() {
		nc.Close()
		c.Kill()
	}, nil
}

// process stores a backlog and measures how all workers process it.
func (b *processing) process(ctx context.Context, of *broker) (f figure, err error) {
	if err := of.fill(ctx, b); err != nil {
		return f, fmt.Errorf("store the backlog: %w", err)
	}
	before, err := ticksOfProcess(of.pid)
	if err != nil {
		return f, err
	}
	var left atomic.Int64
	left.Store(int64(b.messages))
	all := make(chan struct{})
	begun := time.Now()
	for worker := range b.workers {
		stop, err := of.consume(ctx, b, worker, func() {
			time.Sleep(b.work)
			if left.Add(-1) == 0 {
				close(all)
			}
		})
		if err != nil {
			return f, err
		}
		defer stop()
	}
	select {
	case <-all:
	case <-ctx.Done():
		return f, ctx.Err()
	}
	took := time.Since(begun)
	after, err := ticksOfProcess(of.pid)
	n := float64(b.messages)
	return figure{rate: n / took.Seconds(), cpu: float64(after-before) * (1e6 / clockTicks) / n}, err
}

// resultWays are the ways to store the result of a task, which publishers wait for.
var resultWays = []struct {
	title string
	do    func(ctx context.Context, js jetstream.JetStream, task jetstream.Msg) error
}{
	{"publish", func(ctx context.Context, js jetstream.JetStream, _ jetstream.Msg) error {
		_, err := js.Publish(ctx, "results", nil)
		return err
	}},
	{"publish, then a confirmed ack", func(ctx context.Context, js jetstream.JetStream, task jetstream.Msg) error {
		if _, err := js.Publish(ctx, "results", nil); err != nil {
			return err
		}
		return task.DoubleAck(ctx)
	}},
	{"publish with `Weir-Ack`", func(ctx context.Context, js jetstream.JetStream, task jetstream.Msg) error {
		m := nats.NewMsg("results")
		m.Header.Set("Weir-Ack", task.Reply())
		_, err := js.PublishMsg(ctx, m)
		return err
	}},
}

// compareResults measures the time that a publisher waits, on three nodes.
func (b *processing) compareResults(ctx context.Context) error {
	const each = 100
	c, err := procs.New(procs.Spec{Bin: b.weir, Dir: filepath.Join(b.dir, "three")})
	if err != nil {
		return err
	}
	defer c.Kill()
	if err := c.Start(ctx); err != nil {
		return err
	}
	nc, err := nats.Connect(c.URLs())
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	for _, name := range []string{"tasks", "results"} {
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: 3}); err != nil {
			return err
		}
	}
	tasks, err := js.CreateConsumer(ctx, "tasks", jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		return err
	}
	took := make([][]float64, len(resultWays))
	for range each {
		for i, way := range resultWays {
			if _, err := js.Publish(ctx, "tasks", nil); err != nil {
				return err
			}
			task, err := tasks.Next()
			if err != nil {
				return err
			}
			begun := time.Now()
			if err := way.do(ctx, js, task); err != nil {
				return fmt.Errorf("%s: %w", way.title, err)
			}
			took[i] = append(took[i], float64(time.Since(begun).Microseconds())/1000)
		}
	}
	fmt.Printf("\nMedian time that one publisher waits; three nodes, streams with three replicas:\n\n| | ms |\n|---|---:|\n")
	for i, way := range resultWays {
		fmt.Printf("| %s | %.2f |\n", way.title, median(took[i]))
	}
	return nil
}
