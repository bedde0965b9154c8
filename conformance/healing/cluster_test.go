package healing

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

const accounts = `
accounts { APP { jetstream: enabled, users: [{user: app, password: pw}] }, SYS { users: [{user: sys, password: pw}] } }
system_account: SYS
no_auth_user: app
`

// messageSize is the size of the messages that fill streams.
const messageSize = 64 << 10

// cluster has streams of three replicas. Publishers and a worker keep one of them busy.
type cluster struct {
	*procs.Cluster
	t   *testing.T
	ctx context.Context
	nc  *nats.Conn
	js  jetstream.JetStream

	messages   map[string]uint64 // acknowledged messages of the other streams
	publishers *workload.Publishers
	worker     *workload.Worker
}

// start starts servers with further keys in their jetstream blocks, and the clients.
func start(t *testing.T, servers int, keys string) *cluster {
	c := &cluster{t: t, ctx: trial.Context(t), messages: map[string]uint64{}}
	c.Cluster = procs.Run(c.ctx, t, procs.Spec{Bin: trial.Weir, Nodes: servers, JetStream: keys, Extra: accounts})
	c.nc, c.js = trial.Connect(t, c.URLs())
	c.worker = workload.StartWorker(c.ctx, workload.MakeWork(c.ctx, t, c.js))
	const publishers = 4
	c.publishers = workload.NewPublishers(publishers)
	c.publishers.AttemptTime = time.Second // or a series of slow acks would count as one long wait
	for who := range publishers {
		_, js := trial.Connect(t, c.URLs())
		c.publishers.StartPaced(c.ctx, js, who, 20*time.Millisecond, func(n int) (subject, id string) {
			return fmt.Sprint("work.", who), fmt.Sprint(who, "-", n)
		})
	}
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// addStreams creates streams with a durable consumer and some messages each.
func (c *cluster) addStreams(count int, storage jetstream.StorageType, messages int) {
	for range count {
		name := fmt.Sprint("S", len(c.messages))
		s, err := c.js.CreateStream(c.ctx, jetstream.StreamConfig{Name: name, Replicas: 3, Storage: storage})
		c.must(err)
		_, err = s.CreateConsumer(c.ctx, jetstream.ConsumerConfig{Durable: "d"})
		c.must(err)
		for range messages {
			c.publish(name)
		}
	}
}

// publish stores one message. It does not try again, so a refusal fails the test.
func (c *cluster) publish(stream string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
	defer cancel()
	_, err := c.js.Publish(ctx, stream, make([]byte, messageSize), jetstream.WithRetryAttempts(0))
	c.must(err)
	c.messages[stream]++
}

// join starts a server with a new name and an empty disk.
func (c *cluster) join() *procs.Node {
	n, err := c.Add()
	c.must(err)
	c.must(n.Start())
	c.must(n.Ready(c.ctx))
	return n
}

// weir runs a command as the operator, and returns its output on one line.
func (c *cluster) weir(args ...string) (string, error) {
	out, err := exec.CommandContext(c.ctx, trial.Weir, append(args, "--server", c.URLs(), "--user", "sys", "--password", "pw")...).CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " "), err
}

// until is like trial.Eventually, for checks that are too costly to repeat at once.
func (c *cluster) until(what string, check func() error) {
	c.t.Helper()
	var reason error // a check that was cut short does not tell it
	for err := check(); err != nil; err = check() {
		if c.ctx.Err() != nil {
			c.t.Fatalf("waiting until %s: %v", what, errors.Join(reason, err))
		}
		reason = err
		c.pass(250 * time.Millisecond)
	}
}

// pass lets the clients work for some time.
func (c *cluster) pass(d time.Duration) {
	select {
	case <-c.ctx.Done():
	case <-time.After(d):
	}
}

func (c *cluster) untilStatusSays(text string) {
	c.t.Helper()
	c.until("weir status says "+text, func() error {
		if out, _ := c.weir("status"); !strings.Contains(out, text) {
			return errors.New(out)
		}
		return nil
	})
}

func (c *cluster) untilCanStop(n *procs.Node) {
	c.t.Helper()
	c.until(n.Name+" can stop", func() error {
		if out, err := c.weir("status", "--can-stop", n.Name); err != nil {
			return errors.New(out)
		}
		return nil
	})
}

// layout says where the streams are.
type layout struct {
	servers                map[string]string // the sorted names of each stream's servers
	replicas, bytes, leads map[string]int    // by server
}

// layout returns an error unless each stream has three current replicas on servers that run.
func (c *cluster) layout() (*layout, error) {
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
	defer cancel()
	l, list := &layout{map[string]string{}, map[string]int{}, map[string]int{}, map[string]int{}}, c.js.ListStreams(ctx)
	var errs []error
	for info := range list.Info() {
		names := []string{info.Cluster.Leader}
		for _, r := range info.Cluster.Replicas {
			if r.Current {
				names = append(names, r.Name)
			}
		}
		names = slices.DeleteFunc(names, func(name string) bool { return name == "" || !c.Named(name).Running() })
		if len(names) != 3 || len(info.Cluster.Replicas) != 2 {
			errs = append(errs, fmt.Errorf("%s has %d followers, and works on %v", info.Config.Name, len(info.Cluster.Replicas), names))
		}
		l.leads[info.Cluster.Leader]++
		for _, name := range names {
			l.replicas[name]++
			l.bytes[name] += int(info.State.Bytes)
		}
		slices.Sort(names)
		l.servers[info.Config.Name] = strings.Join(names, " ")
	}
	if len(l.servers) != len(c.messages)+1 {
		errs = append(errs, fmt.Errorf("%d streams are listed", len(l.servers)))
	}
	return l, errors.Join(append(errs, list.Err())...)
}

func (c *cluster) untilWhole() (l *layout) {
	c.t.Helper()
	c.until("all streams are whole", func() (err error) {
		l, err = c.layout()
		return err
	})
	return l
}

// moves counts the log lines about automatic moves.
func (c *cluster) moves() (lines int) {
	for _, n := range c.Nodes {
		lines += strings.Count(n.Log(), "moves a replica from")
	}
	return lines
}

// finish checks that all streams and the API work, and that no acknowledged message is lost.
func (c *cluster) finish() {
	c.t.Helper()
	c.publishers.NextPhase()
	c.publishers.Progress(c.ctx, c.t, 10)
	acked := c.publishers.Finish(c.t)
	c.worker.Finish(c.ctx, c.t)
	workload.CheckStream(c.ctx, c.t, c.nc, acked, c.worker)
	for name := range c.messages {
		c.publish(name)
		consumer, err := c.js.Consumer(c.ctx, name, "d")
		c.must(err)
		if has := consumer.CachedInfo().NumPending; has != c.messages[name] {
			c.t.Errorf("%s has %d of %d messages", name, has, c.messages[name])
		}
	}
	_, err := c.js.CreateStream(c.ctx, jetstream.StreamConfig{Name: "LAST", Replicas: 1})
	c.must(err)
}

// checkWaits fails the test if a publisher has waited longer than it may at the loss of a leader.
// The first phase, in which the streams were filled, does not count.
func (c *cluster) checkWaits() {
	c.t.Helper()
	waits := c.publishers.Longest()[1:]
	c.t.Logf("the longest wait for an ack in each phase: %v", waits)
	if slices.Max(waits) > workload.LongestAckWait {
		c.t.Errorf("a publisher has waited for %v", slices.Max(waits))
	}
}
