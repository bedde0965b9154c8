package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// lineWork is a running row of `bench lines`. It has one connection to each server, in their order.
type lineWork struct {
	*work
	net *network
	bin string
	hub string // the address for leaf nodes
}

// create creates a stream whose subject is its name, through the client of a server. The servers
// differ in their default number of replicas, so it asks for one.
func (w *lineWork) create(server int, cfg jetstream.StreamConfig) (s jetstream.Stream, err error) {
	js, err := jetstream.New(w.conns[server])
	if err != nil {
		return nil, err
	}
	cfg.Replicas = cmp.Or(cfg.Replicas, 1)
	err = procs.Until(w.ctx, "the stream is created", func() error {
		s, err = js.CreateStream(w.ctx, cfg)
		return err
	})
	if err == nil && cfg.Mirror == nil && cfg.Sources == nil {
		err = w.awaitStream(cfg.Name, w.conns)
	}
	return s, err
}

// fill publishes n messages of a size, which are cut from payload.
func (w *lineWork) fill(server int, subject string, payload []byte, size, n int) error {
	_, err := w.send(w.conns[server], batch{only(subject), payload, size, min(window, 4<<20/size)}, func(sent int) bool { return sent < n })
	return err
}

// stored returns how many messages the replicas on some servers have together.
func (w *lineWork) stored(nodes ...*procs.Node) (sum int, err error) {
	for _, n := range nodes {
		var jsz struct{ Messages int }
		err = errors.Join(err, n.Get(w.ctx, "/jsz", &jsz))
		sum += jsz.Messages
	}
	return sum, err
}

// awaitStored waits until all replicas together have n messages.
func (w *lineWork) awaitStored(n int) error {
	return procs.Until(w.ctx, "the replicas have all messages", func() error {
		sum, err := w.stored(w.cluster.Nodes...)
		if sum < n {
			err = cmp.Or(err, fmt.Errorf("%d of %d", sum, n))
		}
		return err
	})
}

// invoices returns JSON that S2 compresses to about a quarter.
func invoices(size int) (text []byte) {
	random := rand.New(rand.NewPCG(0, 0))
	for len(text) < size {
		text = fmt.Appendf(text, `{"invoice":%d,"customer":{"country":%q,"segment":%q},"total":{"cents":%d,"currency":"EUR"},"payment":%q,"delivered":%t},`,
			random.IntN(1e7), []string{"DE", "FR", "NL", "PL"}[random.IntN(4)], []string{"retail", "wholesale", "public"}[random.IntN(3)],
			random.IntN(1e5), []string{"card", "transfer", "direct debit"}[random.IntN(3)], random.IntN(2) == 0)
	}
	return text[:size]
}

// bytesOf measures the bytes on all lines for one message of a stream with three replicas. Each
// server has a publisher.
func bytesOf(size int) func(*lineWork) (string, error) {
	return func(w *lineWork) (string, error) {
		if _, err := w.create(0, jetstream.StreamConfig{Name: streamName, Replicas: 3}); err != nil {
			return "", err
		}
		return w.countBytes(size, func(n int) error { return w.awaitStored(3 * n) })
	}
}

// countBytes publishes messages, and returns the bytes for each until await returns.
func (w *lineWork) countBytes(size int, await func(messages int) error) (string, error) {
	w.net.change(func() { w.net.shape = shape{rtt: 2 * time.Millisecond} })
	const share = 8 << 20 // of each publisher
	text, before, errs := invoices(3*share), w.net.bytes.Load(), make(chan error, 3)
	for i := range 3 {
		go func() { errs <- w.fill(i, streamName, text[i*share:], size, share/size) }()
	}
	if err := errors.Join(<-errs, <-errs, <-errs); err != nil {
		return "", err
	}
	err := await(3 * share / size)
	return humanize.Comma((w.net.bytes.Load() - before) / int64(3*share/size)), err
}

// bytesWithWorkers is bytesOf with five durable consumers. Their workers are at the second server,
// and have been busy for 30 s.
func (w *lineWork) bytesWithWorkers() (string, error) {
	const consumers, early = 5, 300
	s, err := w.create(1, jetstream.StreamConfig{Name: streamName, Replicas: 3})
	if err != nil {
		return "", err
	}
	var acked atomic.Int64
	for i := range consumers {
		c, err := s.CreateConsumer(w.ctx, jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), AckWait: 5 * time.Minute})
		if err != nil {
			return "", err
		}
		worker, err := c.Consume(func(m jetstream.Msg) {
			if m.Ack() == nil {
				acked.Add(1)
			}
		})
		if err != nil {
			return "", err
		}
		defer worker.Stop()
	}
	if _, err := paced(early, 100*time.Millisecond, func(int) error { _, err := w.conns[0].Request(streamName, nil, echoTime); return err }); err != nil {
		return "", err
	}
	return w.countBytes(1<<10, func(n int) error {
		return cmp.Or(w.awaitStored(3*(early+n)), procs.Until(w.ctx, "the workers have all messages", func() error {
			if got, want := acked.Load(), int64(consumers*(early+n)); got < want {
				return fmt.Errorf("%d of %d", got, want)
			}
			return nil
		}))
	})
}

var thinLine = shape{rtt: 600 * time.Millisecond, rate: mbit}

// backlogTime is how long a thin line needs at least for the backlog of a row.
const backlogTime = 30

// copies measures how a leaf node catches up with streams of its hub over a thin line.
func copies(origins, size int, areMirrors bool) func(*lineWork) (string, error) {
	return func(w *lineWork) (string, error) {
		each := backlogTime * int(thinLine.rate) / origins / size
		var configs []jetstream.StreamConfig
		all := jetstream.StreamConfig{Name: "ALL"}
		for i := range origins {
			origin := &jetstream.StreamSource{Name: "S" + strconv.Itoa(i), External: &jetstream.ExternalStream{APIPrefix: "$JS.hub.API"}}
			if _, err := w.create(0, jetstream.StreamConfig{Name: origin.Name}); err != nil {
				return "", err
			}
			if err := w.fill(0, origin.Name, newPayload(size), size, each); err != nil {
				return "", err
			}
			configs, all.Sources = append(configs, jetstream.StreamConfig{Name: "M" + origin.Name, Mirror: origin}), append(all.Sources, origin)
		}
		if !areMirrors {
			configs = []jetstream.StreamConfig{all}
		}
		edge, err := w.newEdge()
		if err != nil {
			return "", err
		}
		defer edge.Kill()
		if err := w.linkEdge(edge); err != nil {
			return "", err
		}
		w.net.change(func() { w.net.shape = thinLine })
		for _, cfg := range configs {
			if _, err := w.create(1, cfg); err != nil {
				return "", err
			}
		}
		return w.watchCopies(edge.Nodes[0], origins*each, size)
	}
}

func (w *lineWork) newEdge() (*procs.Cluster, error) {
	at, err := w.net.proxy(w.hub)
	if err != nil {
		return nil, err
	}
	return procs.New(procs.Spec{Bin: w.bin, Dir: filepath.Dir(w.cluster.Nodes[0].Dir), Nodes: 1, NodeNames: "edge", JetStream: "domain: edge",
		Extra: fmt.Sprintf("leafnodes { remotes: [{url: \"nats-leaf://%s\"}] }\n", at)})
}

// linkEdge starts the leaf node, and waits until the hub answers the requests of its client.
func (w *lineWork) linkEdge(edge *procs.Cluster) error {
	_, err := w.conns[0].Subscribe("echo", func(m *nats.Msg) { m.Respond(nil) })
	if err = cmp.Or(err, edge.Start(w.ctx)); err == nil {
		err = w.connect(edge.Nodes[0])
	}
	if err != nil {
		return err
	}
	return procs.Until(w.ctx, "the hub answers", func() error { return w.echo(0) })
}

// echoTime is how long a request waits on a thin line.
const echoTime = 10 * time.Second

func (w *lineWork) echo(int) error {
	_, err := w.conns[1].Request("echo", nil, echoTime)
	return err
}

// watchCopies returns the stored payload as a share of the line, from the first stored message on,
// and the longest wait of a request meanwhile.
func (w *lineWork) watchCopies(edge *procs.Node, messages, size int) (string, error) {
	longest := make(chan string, 1)
	go func() {
		if took, err := paced(backlogTime-5, time.Second, w.echo); err != nil {
			longest <- fmt.Sprintf("over %.0f s", echoTime.Seconds())
		} else {
			longest <- fmt.Sprintf("%.1f s", took[len(took)-1].Seconds())
		}
	}()
	var first, stored int
	began := time.Now()
	for end := began.Add(backlogTime * 4 / 3 * time.Second); stored < messages && time.Until(end) > 0; {
		time.Sleep(50 * time.Millisecond)
		var err error
		if stored, err = w.stored(edge); err != nil {
			return "", err
		}
		if first == 0 {
			first, began = stored, time.Now()
		}
	}
	share := float64((stored-first)*size) / thinLine.rate / max(time.Since(began).Seconds(), 1)
	return fmt.Sprintf("%.0f %%, %s", 100*share, <-longest), nil
}

// stall counts the core messages that a subscriber on another server misses.
func (w *lineWork) stall() (string, error) {
	const n = 800
	var received atomic.Int64
	if _, err := w.conns[1].Subscribe("ticks", func(m *nats.Msg) {
		if m.Respond(nil) != nil { // only the request below has a reply subject
			received.Add(1)
		}
	}); err != nil {
		return "", err
	}
	isLinked := func() error { _, err := w.conns[0].Request("ticks", nil, time.Second); return err }
	if err := procs.Until(w.ctx, "the subscriber is known", isLinked); err != nil {
		return "", err
	}
	w.net.change(func() { w.net.shape = shape{rtt: 30 * time.Millisecond} })
	time.AfterFunc(time.Second, func() { w.net.change(func() { w.net.stalled = time.Now().Add(4 * time.Second) }) })
	_, err := paced(n, 10*time.Millisecond, func(int) error { return w.conns[0].Publish("ticks", nil) })
	err = cmp.Or(err, procs.Until(w.ctx, "the last message has arrived", isLinked))
	return humanize.Comma(n - received.Load()), err
}

// newReplica measures how fast a second replica gets 80 MiB, after its first 2 MB.
func (w *lineWork) newReplica() (string, error) {
	const size, n = 64 << 10, 1280
	cfg := jetstream.StreamConfig{Name: streamName}
	_, err := w.create(0, cfg)
	if err = cmp.Or(err, w.fill(0, streamName, newPayload(n*size), size, n)); err != nil {
		return "", err
	}
	js, err := jetstream.New(w.conns[0])
	if err != nil {
		return "", err
	}
	w.net.change(func() { w.net.shape = shape{rtt: 300 * time.Millisecond, rate: 400 * mbit} })
	before := w.net.bytes.Load()
	cfg.Replicas = 2
	if _, err := js.UpdateStream(w.ctx, cfg); err != nil {
		return "", err
	}
	for w.net.bytes.Load()-before < 2e6 && w.ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	began, left := time.Now(), n*size-(w.net.bytes.Load()-before)
	err = w.awaitStored(2 * n)
	return fmt.Sprintf("%.1f", float64(left)/1e6/time.Since(began).Seconds()), err
}

// balanceTime is long enough for a cluster to spread its leaders after a server has started.
const balanceTime = 15 * time.Second

// overlap measures the median wait of independent calls, on the server that leads the stream and
// runs the consumer.
func (w *lineWork) overlap() (string, error) {
	const n, rtt = 800, 300 * time.Millisecond
	time.Sleep(balanceTime)
	s, err := w.create(0, jetstream.StreamConfig{Name: streamName, Replicas: 3})
	if err != nil {
		return "", err
	}
	c, err := s.CreateConsumer(w.ctx, jetstream.ConsumerConfig{Durable: "c", AckWait: time.Minute})
	if err = cmp.Or(err, w.leadHere("STREAM", streamName), w.leadHere("CONSUMER", streamName+".c")); err != nil {
		return "", err
	}
	w.net.change(func() { w.net.shape = shape{rtt: rtt} })
	time.Sleep(35 * time.Second) // Weir takes a line for longer once it has had no quick ping for 30 s
	js, err := jetstream.New(w.conns[0])
	if err != nil {
		return "", err
	}
	publishes, err := paced(n, 5*time.Millisecond, func(int) error { _, err := js.Publish(w.ctx, streamName, []byte("small")); return err })
	if err != nil {
		return "", err
	}
	fetched, err := c.Fetch(n)
	if err != nil {
		return "", err
	}
	var messages []jetstream.Msg
	for m := range fetched.Messages() {
		messages = append(messages, m)
	}
	if len(messages) < n {
		return "", fmt.Errorf("fetched %d of %d messages: %v", len(messages), n, fetched.Error())
	}
	acks, err := paced(n, 5*time.Millisecond, func(i int) error { return messages[i].DoubleAck(w.ctx) })
	return fmt.Sprintf("%.1f, %.1f", float64(publishes[n/2])/float64(rtt), float64(acks[n/2])/float64(rtt)), err
}

// leaderOf returns the server that leads a stream or runs a consumer.
func (w *lineWork) leaderOf(kind, name string) (string, error) {
	m, err := w.conns[0].Request("$JS.API."+kind+".INFO."+name, nil, 2*time.Second)
	if err != nil {
		return "", err
	}
	var info struct{ Cluster struct{ Leader string } }
	if err := json.Unmarshal(m.Data, &info); err != nil || info.Cluster.Leader == "" {
		return "", fmt.Errorf("%s has no leader: %s", name, m.Data)
	}
	return info.Cluster.Leader, nil
}

// leadHere makes the first server lead a stream or run a consumer.
func (w *lineWork) leadHere(kind, name string) error {
	here := w.cluster.Nodes[0].Name
	return procs.Until(w.ctx, here+" leads "+name, func() error {
		leader, err := w.leaderOf(kind, name)
		if err != nil || leader == here {
			return err
		}
		_, err = w.conns[0].Request("$JS.API."+kind+".LEADER.STEPDOWN."+name, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, here), 2*time.Second)
		time.Sleep(500 * time.Millisecond)
		return cmp.Or(err, errors.New(leader+" leads"))
	})
}

// farLeaders restarts the third server behind a far line, and counts the streams that it leads.
func (w *lineWork) farLeaders() (string, error) {
	const streams = 12
	for i := range streams {
		if _, err := w.create(0, jetstream.StreamConfig{Name: "S" + strconv.Itoa(i), Replicas: 3}); err != nil {
			return "", err
		}
	}
	far := w.cluster.Nodes[2]
	if err := far.Stop(w.ctx); err != nil {
		return "", err
	}
	var err error
	w.net.change(func() { // holds back new connections until the process is known
		err = far.Start()
		w.net.shape, w.net.farPID, w.net.farRoute = shape{rtt: 80 * time.Millisecond}, far.PID(), loopback(far.Route)
	})
	if err = cmp.Or(err, far.Ready(w.ctx)); err != nil {
		return "", err
	}
	time.Sleep(balanceTime + 5*time.Second)
	led := 0
	for i := range streams {
		leader, err := w.leaderOf("STREAM", "S"+strconv.Itoa(i))
		if err != nil {
			return "", err
		}
		if leader == far.Name {
			led++
		}
	}
	return strconv.Itoa(led), nil
}
