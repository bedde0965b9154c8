package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nats.go"

	"weir/conformance/procs"
)

const (
	streamsCreates = 64 // requests under way while streams are made
	// streamsWindow is the most unanswered messages. For the step spread, -window overrides it.
	streamsWindow = 2000
	askAgain      = 5 * time.Second        // the time after which an unanswered request is repeated
	askPause      = 100 * time.Millisecond // the time after which a refused request is repeated
	checkpointed  = 40 * time.Second       // long enough for a checkpoint to begin and end
)

// streamsWork is the measurement of many streams.
type streamsWork struct {
	*options
	cluster  *procs.Cluster
	n        int
	spreads  []int
	messages int
	window   int

	nc *nats.Conn
	// idleMemory is the resident memory of a server at rest, in bytes.
	idleMemory int64
}

func (w *streamsWork) put(figure, format string, args ...any) {
	fmt.Printf("| %s | %s |\n", figure, fmt.Sprintf(format, args...))
}

func (w *streamsWork) run(ctx context.Context) error {
	if err := w.connect(); err != nil {
		return err
	}
	defer func() { w.nc.Close() }()
	for _, step := range []func(context.Context) error{w.subjects, w.create, w.rest, w.pause, w.restart, w.spread, w.failover} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// connect gives the client a new connection to the first server.
func (w *streamsWork) connect() error {
	first := w.cluster.Nodes[0]
	nc, err := nats.Connect(first.URL(), nats.NoReconnect())
	if err != nil {
		return fmt.Errorf("connect to %s: %w", first.Name, err)
	}
	w.nc = nc
	return nil
}

// question makes the request that is the i-th of many.
type question func(i int) (subject, body string)

func streamOf(i int) string { return "S" + strconv.Itoa(i) }

func createStream(i int) (subject, body string) {
	return "$JS.API.STREAM.CREATE." + streamOf(i), fmt.Sprintf(`{"name":"%s","subjects":["many.%d"],"num_replicas":3}`, streamOf(i), i)
}

func publishTo(i int) (subject, body string) { return "many." + strconv.Itoa(i), "0123456789abcdef" }

// manySubjects is a number of subjects that fits into a request of a megabyte.
const manySubjects = 100_000

// subjects makes a stream with a hundred thousand subjects, on a new cluster and once more, and
// deletes it.
func (w *streamsWork) subjects(ctx context.Context) error {
	names := make([]string, manySubjects)
	for i := range names {
		names[i] = "s." + strconv.Itoa(i)
	}
	config, err := json.Marshal(map[string]any{"name": "MANY", "subjects": names, "num_replicas": 3})
	if err != nil {
		return err
	}
	var took [2]time.Duration
	for i := range took {
		begun := time.Now()
		if err := w.ask(ctx, 1, 1, func(int) (string, string) { return "$JS.API.STREAM.CREATE.MANY", string(config) }); err != nil {
			return fmt.Errorf("create a stream with many subjects: %w", err)
		}
		took[i] = time.Since(begun)
		if err := w.ask(ctx, 1, 1, func(int) (string, string) { return "$JS.API.STREAM.DELETE.MANY", "" }); err != nil {
			return fmt.Errorf("delete the stream with many subjects: %w", err)
		}
	}
	w.put("a stream with "+humanize.Comma(manySubjects)+" subjects created in, and once more, s", "%.1f, %.1f", took[0].Seconds(), took[1].Seconds())
	return nil
}

func (w *streamsWork) create(ctx context.Context) error {
	m, err := beginMeter(w.cluster)
	if err != nil {
		return err
	}
	err = w.ask(ctx, w.n, streamsCreates, createStream)
	if full := (*fullError)(nil); errors.As(err, &full) {
		w.n = full.first
		w.put("refused after so many streams", "%s: %s", humanize.Comma(int64(w.n)), full.description)
	} else if err != nil {
		return fmt.Errorf("create streams: %w", err)
	}
	made, err := m.done(w.n)
	if err != nil {
		return err
	}
	w.put("streams created per second", "%.0f", made.rate)
	w.put("CPU of the three servers for one, ms", "%.1f", made.cpu/1000)
	if err := w.ask(ctx, w.n, streamsCreates, func(i int) (string, string) {
		return "$JS.API.CONSUMER.CREATE." + streamOf(i) + ".d", fmt.Sprintf(`{"stream_name":"%s","config":{"durable_name":"d","name":"d","ack_policy":"explicit"}}`, streamOf(i))
	}); err != nil {
		return fmt.Errorf("create durables: %w", err)
	}
	return nil
}

// rest measures the idle servers, after a checkpoint has covered all new streams and consumers.
func (w *streamsWork) rest(ctx context.Context) error {
	select {
	case <-time.After(checkpointed):
	case <-ctx.Done():
		return ctx.Err()
	}
	r, err := (&scaleWork{ctx: ctx, cluster: w.cluster, idle: w.length}).atRest()
	if err != nil {
		return err
	}
	w.put("idle CPU of the three servers, % of a core", "%.1f", r.cpu)
	w.idleMemory = r.memory / int64(len(w.cluster.Nodes))
	w.put("memory per stream and node, KiB", "%.0f", float64(r.memory)/float64(w.n*len(w.cluster.Nodes))/1024)
	return nil
}

// spread measures messages that go to some of the streams in turn.
func (w *streamsWork) spread(ctx context.Context) error {
	for _, k := range w.spreads {
		k = min(k, w.n)
		onSome := func(i int) (string, string) { return publishTo(i % k) }
		if err := w.ask(ctx, k, w.window, onSome); err != nil { // the first message makes files
			return err
		}
		m, err := beginMeter(w.cluster)
		if err != nil {
			return err
		}
		if err := w.ask(ctx, w.messages, w.window, onSome); err != nil {
			return fmt.Errorf("messages on %d streams: %w", k, err)
		}
		f, err := m.done(w.messages)
		if err != nil {
			return err
		}
		w.put("CPU of the three servers for a message spread over "+humanize.Comma(int64(k))+", µs", "%.0f", f.cpu)
	}
	return nil
}

// failover kills a node, has every stream take a message, and starts the node again.
func (w *streamsWork) failover(ctx context.Context) error {
	victim := w.cluster.Nodes[len(w.cluster.Nodes)-1]
	victim.Kill()
	begun := time.Now()
	if err := w.ask(ctx, w.n, streamsWindow, publishTo); err != nil {
		return fmt.Errorf("after %s was killed: %w", victim.Name, err)
	}
	w.put("node killed: each has taken a message after, s", "%.1f", time.Since(begun).Seconds())
	begun = time.Now()
	if err := victim.Start(); err != nil {
		return err
	}
	if err := untilHealthy(ctx, victim); err != nil {
		return err
	}
	w.put("node started again: healthy after, s", "%.1f", time.Since(begun).Seconds())
	spent, err := ticksOf(&procs.Cluster{Nodes: []*procs.Node{victim}})
	if err != nil {
		return err
	}
	w.put("CPU of that node until then, s", "%.1f", float64(spent)/clockTicks)
	return w.awaitShare(ctx, victim)
}

// awaitShare waits until a node leads its part of the streams again.
func (w *streamsWork) awaitShare(ctx context.Context, node *procs.Node) error {
	m, err := beginMeter(w.cluster)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	err = untilCalmly(ctx, node.Name+" leads its share", 2*time.Second, func() error {
		var has struct {
			Leads int `json:"streams_leader"`
		}
		if err := node.Get(ctx, "/jsz", &has); err != nil {
			return err
		}
		if has.Leads < w.n/4 {
			return fmt.Errorf("it leads %d of %d", has.Leads, w.n)
		}
		return nil
	})
	if err != nil {
		return err
	}
	took := time.Since(m.begun).Seconds()
	f, err := m.done(1)
	if err != nil {
		return err
	}
	w.put("leads its share again after, s", "%.0f", took)
	w.put("CPU of the three servers meanwhile, % of a core", "%.0f", f.cpu/1e4/took)
	return nil
}

func untilHealthy(ctx context.Context, node *procs.Node) error {
	return untilCalmly(ctx, node.Name+" is healthy", time.Second, func() error {
		var health struct{ Status, Error string }
		if err := node.Get(ctx, "/healthz", &health); err != nil {
			return err
		}
		if health.Status != "ok" {
			return errors.New(health.Error)
		}
		return nil
	})
}

// untilCalmly is procs.Until with a longer pause, for requests that make a server examine all of
// its streams.
func untilCalmly(ctx context.Context, what string, pause time.Duration, check func() error) error {
	return procs.Until(ctx, what, func() error {
		err := check()
		if err != nil {
			time.Sleep(pause)
		}
		return err
	})
}

// fullError means that the servers take no more streams.
type fullError struct {
	first       int // the first request that was refused
	description string
}

func (e *fullError) Error() string { return e.description }

// noteFull records an answer to the i-th request that says that the servers take no more streams.
// It reports whether the answer says so.
func (e *fullError) noteFull(i int, answer []byte) bool {
	var doc struct{ Error struct{ Description string } }
	if !bytes.Contains(answer, []byte("max_ha_assets")) || json.Unmarshal(answer, &doc) != nil {
		return false
	}
	if e.description == "" || i < e.first {
		e.first, e.description = i, doc.Error.Description
	}
	return true
}

// ask sends n requests, at most window at a time, and returns when all have been answered. It
// repeats requests that are refused or not answered in time. If the servers accept no more streams,
// the error is a *fullError.
func (w *streamsWork) ask(ctx context.Context, n, window int, what question) error {
	var mu sync.Mutex
	answered, left := make([]bool, n), n
	asked := make([]time.Time, n)
	room, done := make(chan struct{}, window), make(chan struct{})
	inbox := nats.NewInbox() + "."
	var refusal string // the last one
	var full fullError
	again := make(chan int, n)
	sub, err := w.nc.Subscribe(inbox+"*", func(m *nats.Msg) {
		i, _ := strconv.Atoi(m.Subject[len(inbox):])
		mu.Lock()
		defer mu.Unlock()
		if answered[i] {
			return
		}
		if !full.noteFull(i, m.Data) && (len(m.Data) == 0 || bytes.Contains(m.Data, []byte(`"error":`))) {
			refusal = string(m.Data) + m.Header.Get("Status")
			time.AfterFunc(askPause, func() { again <- i })
			return
		}
		answered[i] = true
		<-room
		left--
		if left == 0 {
			close(done)
		}
	})
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // its work is done
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		return err
	}
	send := func(i int) error {
		subject, body := what(i)
		asked[i] = time.Now()
		return w.nc.PublishRequest(subject, inbox+strconv.Itoa(i), []byte(body))
	}
	patience := time.NewTicker(askAgain / 10)
	defer patience.Stop()
	sent := 0
	for {
		next := room
		if sent == n {
			next = nil
		}
		select {
		case next <- struct{}{}:
			err = send(sent)
			sent++
		case i := <-again:
			err = send(i)
		case <-patience.C:
			mu.Lock()
			for i := range answered[:sent] {
				if !answered[i] && time.Since(asked[i]) > askAgain && err == nil {
					err = send(i)
				}
			}
			mu.Unlock()
		case <-done:
			if full.description != "" {
				return &full
			}
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%d of %d are not answered, the last refusal is %q: %w", left, n, refusal, ctx.Err())
		}
		if err != nil {
			return err
		}
	}
}
