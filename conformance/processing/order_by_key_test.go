package processing

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// orderWait is the ack wait of consumers that deliver in order by key. Their clients assume that it
// is orderSlack shorter, because it begins before a message arrives.
const (
	orderWait  = 2 * time.Second
	orderSlack = 500 * time.Millisecond
)

// keyedWork checks the deliveries that several workers receive from a consumer that delivers in
// order by subject.
type keyedWork struct {
	mu     sync.Mutex
	last   map[string]keyHeld
	done   map[uint64]bool
	faults []string
}

// keyHeld is the last message of a key and the worker that has it.
type keyHeld struct {
	worker int
	seq    uint64
	until  time.Time
}

func (k *keyedWork) got(worker int, key string, seq uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	last := k.last[key]
	switch {
	case time.Now().Before(last.until):
		k.faults = append(k.faults, fmt.Sprintf("%s: worker %d gets %d while worker %d has %d", key, worker, seq, last.worker, last.seq))
	case seq > last.seq && last.seq > 0 && !k.done[last.seq]:
		k.faults = append(k.faults, fmt.Sprintf("%s: %d comes before %d is finished", key, seq, last.seq))
	}
	k.last[key] = keyHeld{worker, seq, time.Now().Add(orderWait - orderSlack)}
}

// says notes that a worker is about to acknowledge a message, or to refuse it.
func (k *keyedWork) says(key string, seq uint64, done bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if last := k.last[key]; last.seq == seq {
		last.until = time.Time{}
		k.last[key] = last
	}
	if done {
		k.done[seq] = true
	}
}

func (k *keyedWork) finished() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.done)
}

// work consumes until ctx ends. Now and then it refuses a message, or forgets it.
func (k *keyedWork) work(ctx context.Context, c jetstream.Consumer, worker int) {
	rnd := rand.New(rand.NewPCG(uint64(worker), 1))
	for ctx.Err() == nil {
		batch, err := c.Fetch(1+rnd.IntN(4), jetstream.FetchMaxWait(500*time.Millisecond))
		if err != nil {
			trial.Pause(ctx)
			continue
		}
		for m := range batch.Messages() {
			meta, err := m.Metadata()
			if err != nil {
				continue
			}
			seq := meta.Sequence.Stream
			k.got(worker, m.Subject(), seq)
			switch n := rnd.IntN(30); {
			case n == 0: // as if the worker had died
			case n < 4:
				k.says(m.Subject(), seq, false)
				_ = m.Nak()
			default:
				k.says(m.Subject(), seq, true)
				once, cancel := context.WithTimeout(ctx, time.Second)
				_ = m.DoubleAck(once) // if the ack is lost, the message is redelivered
				cancel()
			}
		}
	}
}

// TestOrderByKeySurvives: workers fail, leaders change and all servers are killed, and each key's
// messages are still processed one after the other.
func TestOrderByKeySurvives(t *testing.T) {
	const keys, each = 8, 40
	ctx := trial.Context(t)
	cluster := trial.StartCluster(ctx, t, 3, "")
	nc, js := trial.Connect(t, cluster.URLs())
	trial.Eventually(ctx, t, "creating the stream", func(ctx context.Context) error {
		_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}, Replicas: 3})
		return err
	})
	for i := range keys * each {
		trial.Eventually(ctx, t, "publishing", func(ctx context.Context) error {
			_, err := js.Publish(ctx, fmt.Sprint("s.", i%keys), nil, jetstream.WithMsgID(fmt.Sprint(i)))
			return err
		})
	}
	trial.Eventually(ctx, t, "creating the consumer", func(ctx context.Context) error {
		_, err := js.CreateOrUpdateConsumer(ctx, "S", ordered("C", "subject:2"))
		return err
	})
	k := &keyedWork{last: map[string]keyHeld{}, done: map[uint64]bool{}}
	working, stop := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for i := range 4 {
		_, js := trial.Connect(t, cluster.URLs())
		trial.Eventually(ctx, t, "finding the consumer", func(ctx context.Context) error {
			c, err := js.Consumer(ctx, "S", "C")
			if err == nil {
				workers.Go(func() { k.work(working, c, i) })
			}
			return err
		})
	}
	reach := func(n int) {
		trial.Eventually(ctx, t, fmt.Sprintf("finishing %d messages", n), func(context.Context) error {
			if got := k.finished(); got < n {
				return fmt.Errorf("%d are", got)
			}
			return nil
		})
	}
	reach(keys * each / 4)
	_, _ = nc.Request("$JS.API.CONSUMER.LEADER.STEPDOWN.S.C", nil, time.Second)
	_, _ = nc.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", nil, time.Second)
	reach(keys * each / 2)
	cluster.Kill()
	if err := cluster.Start(ctx); err != nil {
		t.Fatal(err)
	}
	reach(keys * each)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, fault := range k.faults {
		t.Error(fault)
	}
}

// ordered is a consumer that delivers in order by key.
func ordered(name, by string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy, AckWait: orderWait, Metadata: map[string]string{"weir.order_by": by}}
}

// orderTrial is a stream with consumers that deliver in order by key.
type orderTrial struct {
	*testing.T
	ctx context.Context
	nc  *nats.Conn
	js  jetstream.JetStream
}

// stream creates a stream that is named after the test, and publishes a message for each word of
// subjects.
func (o *orderTrial) stream(cfg jetstream.StreamConfig, subjects string) {
	o.Helper()
	cfg.Name = strings.ReplaceAll(o.Name(), "/", "-")
	cfg.Subjects = []string{cfg.Name + ".>"}
	cfg.Replicas = cmp.Or(cfg.Replicas, 1)
	if _, err := o.js.CreateStream(o.ctx, cfg); err != nil {
		o.Fatal(err)
	}
	o.publish(subjects)
}

func (o *orderTrial) name() string { return strings.ReplaceAll(o.Name(), "/", "-") }

func (o *orderTrial) publish(keys string) {
	o.Helper()
	for _, key := range strings.Fields(keys) {
		m := nats.NewMsg(o.name() + "." + key)
		m.Header.Set("Key", key[:1])
		if _, err := o.js.PublishMsg(o.ctx, m); err != nil {
			o.Fatal(err)
		}
	}
}

func (o *orderTrial) consumer(cfg jetstream.ConsumerConfig) jetstream.Consumer {
	o.Helper()
	c, err := o.js.CreateOrUpdateConsumer(o.ctx, o.name(), cfg)
	if err != nil {
		o.Fatal(err)
	}
	return c
}

// fetch returns the available messages, at most n.
func (o *orderTrial) fetch(c jetstream.Consumer, n int, opts ...jetstream.FetchOpt) (list []jetstream.Msg) {
	o.Helper()
	batch, err := c.Fetch(n, append(opts, jetstream.FetchMaxWait(300*time.Millisecond))...)
	if err != nil {
		o.Fatal(err)
	}
	for m := range batch.Messages() {
		list = append(list, m)
	}
	return list
}

// want checks the keys and sequences of messages, and acknowledges them.
func (o *orderTrial) want(list []jetstream.Msg, want string) {
	o.Helper()
	var got []string
	for _, m := range list {
		meta, err := m.Metadata()
		if err != nil {
			o.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%s%d", strings.TrimPrefix(m.Subject(), o.name()+"."), meta.Sequence.Stream))
		if err := m.DoubleAck(o.ctx); err != nil {
			o.Error(err)
		}
	}
	slices.Sort(got)
	if text := strings.Join(got, " "); text != want {
		o.Errorf("got %q, wanted %q", text, want)
	}
}

// TestOrderByKey tests order by key in combination with other features of consumers and streams.
func TestOrderByKey(t *testing.T) {
	ctx := trial.Context(t)
	server := trial.StartCluster(ctx, t, 1, "")
	for name, run := range map[string]func(o *orderTrial){
		"BusyKey": orderBusyKey, "InFlight": orderInFlight, "Workers": orderWorkers, "PushGroup": orderPushGroup,
		"WorkQueue": orderWorkQueue, "Limits": orderLimits, "Purge": orderPurge, "Reset": orderReset, "Filters": orderFilters, "Refused": orderRefused,
		"Priority": orderPriority, "Pause": orderPause,
	} {
		t.Run(name, func(t *testing.T) {
			nc, js := trial.Connect(t, server.URLs())
			run(&orderTrial{t, ctx, nc, js})
		})
	}
}

// orderBusyKey checks that many messages of one key do not delay another key, and that consumer
// info says which key waits for which message.
func orderBusyKey(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "")
	for range 20_000 {
		if _, err := o.js.PublishAsync(o.name()+".a", nil); err != nil {
			o.Fatal(err)
		}
	}
	<-o.js.PublishAsyncComplete()
	o.publish("b")
	c := o.consumer(ordered("C", "subject:2"))
	list := o.fetch(c, 2)
	reply, err := o.nc.Request("$JS.API.CONSUMER.INFO."+o.name()+".C", nil, 5*time.Second)
	if err != nil {
		o.Fatal(err)
	}
	var info struct {
		Pending uint64 `json:"num_pending"`
		Order   struct {
			InFlight int `json:"keys_in_flight"`
			Waiting  int `json:"keys_waiting"`
			Longest  struct {
				Key      string `json:"key"`
				WaitsFor uint64 `json:"waits_for_seq"`
			} `json:"longest_waiting"`
		} `json:"order"`
	}
	if err := json.Unmarshal(reply.Data, &info); err != nil {
		o.Fatal(err)
	}
	if w := info.Order; info.Pending != 19_999 || w.InFlight != 2 || w.Waiting != 1 || w.Longest.Key != "a" || w.Longest.WaitsFor != 1 {
		o.Errorf("consumer info is %s", reply.Data)
	}
	o.want(list, "a1 b20001")
}

func orderInFlight(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a a a b")
	cfg := ordered("C", "subject:2")
	cfg.Metadata["weir.order_in_flight"] = "3"
	c := o.consumer(cfg)
	list := o.fetch(c, 9)
	if len(list) != 4 {
		o.Fatalf("got %d messages", len(list))
	}
	o.want(o.fetch(c, 9), "") // another pull receives no message of the key
	_ = list[0].Nak()
	o.want(list[1:], "a2 a3 b5")
	o.want(o.fetch(c, 9), "a1 a4")
}

// orderWorkers: a worker that joins gets other keys at once.
func orderWorkers(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b b c")
	c := o.consumer(ordered("C", "header:Key"))
	first := o.fetch(c, 2)
	_, js := trial.Connect(o.T, o.nc.ConnectedUrl())
	other, err := js.Consumer(o.ctx, o.name(), "C")
	if err != nil {
		o.Fatal(err)
	}
	o.want(o.fetch(other, 5), "c5")
	o.want(first, "a1 b3")
	o.want(o.fetch(other, 5), "a2 b4")
}

func orderPushGroup(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a a b b c")
	got := make(chan *nats.Msg, 10)
	inbox := nats.NewInbox()
	for range 2 {
		if _, err := o.nc.ChanQueueSubscribe(inbox, "workers", got); err != nil {
			o.Fatal(err)
		}
	}
	cfg := ordered("C", "subject:2")
	cfg.DeliverSubject, cfg.DeliverGroup = inbox, "workers"
	if _, err := o.js.CreatePushConsumer(o.ctx, o.name(), cfg); err != nil {
		o.Fatal(err)
	}
	last := map[string]string{}
	for range 6 {
		select {
		case m := <-got:
			if key := m.Subject; last[key] != "" && len(got) > 2 {
				o.Errorf("%d messages are under way with three keys", len(got)+1)
			}
			last[m.Subject] = m.Reply
			_ = m.Ack()
		case <-o.ctx.Done():
			o.Fatal("not all messages came")
		}
	}
}

func orderWorkQueue(o *orderTrial) {
	o.stream(jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, "a a b a")
	c := o.consumer(ordered("C", "subject:2"))
	o.want(o.fetch(c, 9), "a1 b3")
	o.want(o.fetch(c, 9), "a2")
	s, err := o.js.Stream(o.ctx, o.name())
	if err != nil {
		o.Fatal(err)
	}
	if n := s.CachedInfo().State.Msgs; n != 1 {
		o.Errorf("%d messages are left in the work queue, with one to be delivered", n)
	}
	o.want(o.fetch(c, 9), "a4")
}

// orderLimits: a message that reached max_deliver makes way for the next of its key, after its
// backoff.
func orderLimits(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a")
	cfg := ordered("C", "subject:2")
	cfg.MaxDeliver, cfg.BackOff = 2, []time.Duration{200 * time.Millisecond, 400 * time.Millisecond}
	c := o.consumer(cfg)
	var seqs []uint64
	for len(seqs) < 3 && o.ctx.Err() == nil {
		for _, m := range o.fetch(c, 9) {
			meta, err := m.Metadata()
			if err != nil {
				o.Fatal(err)
			}
			seqs = append(seqs, meta.Sequence.Stream)
		}
	}
	if !slices.Equal(seqs[:3], []uint64{1, 1, 2}) {
		o.Errorf("got messages %d", seqs)
	}
}

// orderPurge: a client keeps the key of a message that was purged until it acknowledges it.
func orderPurge(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a a b")
	c := o.consumer(ordered("C", "subject:2"))
	list := o.fetch(c, 9)
	s, err := o.js.Stream(o.ctx, o.name())
	if err != nil {
		o.Fatal(err)
	}
	if err := s.Purge(o.ctx, jetstream.WithPurgeSequence(3)); err != nil {
		o.Fatal(err)
	}
	o.want(o.fetch(c, 9), "")
	o.want(list, "a1 b4")
	o.want(o.fetch(c, 9), "a3")
}

func orderReset(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b")
	c := o.consumer(ordered("C", "subject:2"))
	o.want(o.fetch(c, 9), "a1 b3")
	if _, err := o.nc.Request("$JS.API.CONSUMER.RESET."+o.name()+".C", []byte(`{"seq":1}`), 5*time.Second); err != nil {
		o.Fatal(err)
	}
	o.want(o.fetch(c, 9), "a1 b3")
	o.want(o.fetch(c, 9), "a2")
}

func orderFilters(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a.x a.y a.z b.x")
	cfg := ordered("C", "subject:2")
	cfg.FilterSubjects = []string{o.name() + ".*.x", o.name() + ".*.z"}
	c := o.consumer(cfg)
	o.want(o.fetch(c, 9), "a.x1 b.x4")
	cfg.FilterSubjects = cfg.FilterSubjects[1:]
	c = o.consumer(cfg)
	o.want(o.fetch(c, 9), "a.z3")
}

func orderPriority(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b")
	cfg := ordered("C", "subject:2")
	cfg.PriorityPolicy, cfg.PriorityGroups = jetstream.PriorityPolicyOverflow, []string{"g"}
	c := o.consumer(cfg)
	group := jetstream.FetchPriorityGroup("g")
	o.want(o.fetch(c, 9, group), "a1 b3")
	o.want(o.fetch(c, 9, group), "a2")
}

func orderPause(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a")
	c := o.consumer(ordered("C", "subject:2"))
	first := o.fetch(c, 9)
	if _, err := o.js.PauseConsumer(o.ctx, o.name(), "C", time.Now().Add(time.Hour)); err != nil {
		o.Fatal(err)
	}
	o.want(first, "a1")
	o.want(o.fetch(c, 9), "")
	if _, err := o.js.ResumeConsumer(o.ctx, o.name(), "C"); err != nil {
		o.Fatal(err)
	}
	o.want(o.fetch(c, 9), "a2")
}

func orderRefused(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "")
	for _, c := range []struct {
		change func(*jetstream.ConsumerConfig)
		want   string
	}{
		{func(c *jetstream.ConsumerConfig) { c.Metadata["weir.order_by"] = "token" }, "weir.order_by"},
		{func(c *jetstream.ConsumerConfig) { c.Metadata["weir.orderby"] = "subject" }, "weir.orderby"},
		{func(c *jetstream.ConsumerConfig) { c.Metadata["weir.order_in_flight"] = "0" }, "weir.order_in_flight"},
		{func(c *jetstream.ConsumerConfig) { c.AckPolicy = jetstream.AckAllPolicy }, "ack_policy"},
	} {
		cfg := ordered("C", "subject")
		c.change(&cfg)
		if _, err := o.js.CreateConsumer(o.ctx, o.name(), cfg); err == nil || !strings.Contains(err.Error(), c.want) {
			o.Errorf("refused with %v, which does not name %s", err, c.want)
		}
	}
}
