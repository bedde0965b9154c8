package endtoend

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// This file has the tools of the jobs_*_test.go files, which test consumers as job queues.

// moment bounds how long the network and a commit delay a delivery.
const moment = 50 * time.Millisecond

// jobQueue is a cluster of three servers with the stream JOBS, its consumer "pool", and the stream
// DEAD for dead letters.
type jobQueue struct {
	*servertest.APICluster
	t   *testing.T
	cfg jetstream.ConsumerConfig
}

func startJobs(t *testing.T, change ...func(*api.StreamConfig)) *jobQueue {
	q := &jobQueue{APICluster: servertest.StartAPICluster(t, 3), t: t}
	for i, s := range q.Servers { // so that clients find a server again after its restart
		addr, _, _ := s.Addrs()
		q.Configs[i] = strings.Replace(q.Configs[i], "127.0.0.1:-1", addr.String(), 1)
	}
	q.Stream("JOBS", 3, change...)
	return q
}

func retaining(policy api.Retention) func(*api.StreamConfig) {
	return func(c *api.StreamConfig) { c.Retention = policy }
}

// withOptions returns cfg with options such as "rate=5/s fair_by=subject:2". An option without a
// value is removed.
func withOptions(cfg jetstream.ConsumerConfig, options string) jetstream.ConsumerConfig {
	metadata := map[string]string{}
	maps.Copy(metadata, cfg.Metadata)
	for _, option := range strings.Fields(options) {
		name, value, _ := strings.Cut(option, "=")
		metadata["weir."+name] = value
	}
	cfg.Metadata = metadata
	return cfg
}

// create creates the consumer, with an ack wait of an hour unless cfg has one.
func (q *jobQueue) create(cfg jetstream.ConsumerConfig, options string) {
	q.t.Helper()
	cfg.Durable = "pool"
	if cfg.AckWait == 0 {
		cfg.AckWait = time.Hour
	}
	q.cfg = cfg
	q.change(options)
}

// change updates the consumer with q.cfg and further options.
func (q *jobQueue) change(options string) {
	q.t.Helper()
	q.cfg = withOptions(q.cfg, options)
	q.must(q.try(q.cfg))
}

func (q *jobQueue) try(cfg jetstream.ConsumerConfig) (err error) {
	if cfg.DeliverSubject != "" {
		_, err = q.JS.CreateOrUpdatePushConsumer(q.Ctx, "JOBS", cfg)
	} else {
		_, err = q.JS.CreateOrUpdateConsumer(q.Ctx, "JOBS", cfg)
	}
	return err
}

// recreate empties the stream, and replaces the consumer.
func (q *jobQueue) recreate(cfg jetstream.ConsumerConfig, options string) {
	q.t.Helper()
	stream := q.Info("JOBS").Config
	q.Must(q.App, "STREAM.DELETE.JOBS", nil)
	q.Must(q.App, "STREAM.CREATE.JOBS", stream)
	q.create(cfg, options)
}

func (q *jobQueue) must(err error) {
	q.t.Helper()
	if err != nil {
		q.t.Fatal(err)
	}
}

// add publishes a message for each word of "a b.high c*20", to JOBS.a, JOBS.b.high and 20 times to
// JOBS.c. Headers are <name>=<value>.
func (q *jobQueue) add(words string, headers ...string) {
	q.t.Helper()
	var acks []jetstream.PubAckFuture
	for _, word := range strings.Fields(words) {
		subject, times, _ := strings.Cut(word, "*")
		n := 1
		fmt.Sscan(times, &n)
		for range n {
			m := nats.NewMsg("JOBS." + subject)
			for _, h := range headers {
				name, value, _ := strings.Cut(h, "=")
				m.Header.Add(name, value)
			}
			ack, err := q.JS.PublishMsgAsync(m, jetstream.WithStallWait(servertest.RequestTime))
			q.must(err)
			acks = append(acks, ack)
		}
	}
	for _, ack := range acks {
		select {
		case <-ack.Ok():
		case err := <-ack.Err():
			q.t.Fatal(err)
		case <-time.After(servertest.RequestTime):
			q.t.Fatal("no answer to a publish")
		}
	}
}

func (q *jobQueue) info() *api.ConsumerInfo {
	q.t.Helper()
	return q.ConsumerInfo("JOBS", "pool")
}

// runner returns the index of the consumer's server.
func (q *jobQueue) runner() int {
	q.t.Helper()
	return q.Server(q.info().Cluster.Leader)
}

// moveTo moves the consumer to a server, unless it runs there.
func (q *jobQueue) moveTo(server int) {
	q.t.Helper()
	if q.runner() != server {
		q.Must(q.App, "CONSUMER.LEADER.STEPDOWN.JOBS.pool", fmt.Sprintf(`{"placement":{"preferred":"n%d"}}`, server+1))
	}
}

// recovered waits until the consumer runs and its stream has a leader.
func (q *jobQueue) recovered() {
	q.t.Helper()
	q.Until("the consumer runs", func() bool {
		for _, subject := range []string{"STREAM.INFO.JOBS", "CONSUMER.INFO.JOBS.pool"} {
			m, err := q.App.Request("$JS.API."+subject, nil, 200*time.Millisecond)
			if err != nil || servertest.Parse(q.t, m).Error != nil || !strings.Contains(string(m.Data), `"leader":"n`) {
				return false
			}
		}
		return true
	})
}

// upheaval is an event that gives the consumer a new runner. Unless all servers restart, the
// clients of n1 stay connected.
type upheaval struct {
	name   string
	happen func(q *jobQueue)
}

var (
	plannedMove  = upheaval{"move", func(q *jobQueue) { q.moveTo((q.runner() + 1) % 3) }}
	killedRunner = upheaval{"kill", func(q *jobQueue) {
		q.moveTo(1)
		time.Sleep(moment)
		q.Kill(1)
		q.recovered()
		q.Start(1)
		q.Ready(1)
	}}
	restartOfAll = upheaval{"restart", func(q *jobQueue) {
		time.Sleep(moment)
		for i := range 3 {
			q.Stop(i)
		}
		q.StartAll()
		q.recovered()
	}}
	restoredBackup = upheaval{"restore", func(q *jobQueue) {
		time.Sleep(moment)
		b := backup(q.APICluster, q.App, "JOBS")
		q.Must(q.App, "STREAM.DELETE.JOBS", nil)
		if a := restore(q.APICluster, q.App, b); a.Error != nil {
			q.t.Fatalf("restore: %s", a.Raw)
		}
	}}
	// newReplicas gives the consumer to a replica that has the state from a snapshot.
	newReplicas = upheaval{"scale", func(q *jobQueue) {
		var kept string
		for _, n := range []int{1, 3} {
			if a := q.Update("JOBS", func(c *api.StreamConfig) { c.Replicas = n }); a.Error != nil {
				q.t.Fatalf("update: %s", a.Raw)
			}
			leader := settled(q.APICluster, "JOBS", n).Leader
			if n == 1 {
				kept = leader
			}
		}
		q.moveTo((q.Server(kept) + 1) % 3)
	}}
	upheavals = []upheaval{plannedMove, killedRunner, restartOfAll, restoredBackup, newReplicas}
)

// delivery is a message as a worker has received it.
type delivery struct {
	jetstream.Msg
	seq, count uint64
	at         time.Time
}

func received(m jetstream.Msg) delivery {
	d := delivery{Msg: m, at: time.Now()}
	if meta, err := m.Metadata(); err == nil {
		d.seq, d.count = meta.Sequence.Stream, meta.NumDelivered
	}
	return d
}

// String returns the first token after JOBS and the sequence, such as a7, or a7#2 for the second
// delivery.
func (d delivery) String() string {
	text := fmt.Sprint(strings.Split(d.Subject(), ".")[1], d.seq)
	if d.count != 1 {
		text += fmt.Sprint("#", d.count)
	}
	return text
}

// jobWorker is a client of the consumer with a connection of its own.
type jobWorker struct {
	*nats.Conn
	q     *jobQueue
	js    jetstream.JetStream
	pulls jetstream.Consumer // nil for a push consumer
	inbox chan delivery      // filled after consume
}

// worker connects a client to a server. If that server stops, the client moves to another one.
func (q *jobQueue) worker(name string, server int) *jobWorker {
	q.t.Helper()
	nc, err := virtualtest.Connect(q.t, q.Servers[server].ClientURL(), nats.Name(name), nats.UserInfo("app", "pw"),
		nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
	q.must(err)
	return q.workerOn(nc, jetstream.DefaultAPIPrefix)
}

// workerOn makes a worker of a connection that reaches the API under a prefix.
func (q *jobQueue) workerOn(nc *nats.Conn, prefix string) *jobWorker {
	q.t.Helper()
	js, err := jetstream.NewWithAPIPrefix(nc, prefix)
	q.must(err)
	w := &jobWorker{Conn: nc, q: q, js: js, inbox: make(chan delivery, 4096)}
	if q.cfg.DeliverSubject == "" {
		w.pulls, err = js.Consumer(q.Ctx, "JOBS", "pool")
		q.must(err)
	}
	return w
}

// fetch returns the messages of one Fetch.
func (w *jobWorker) fetch(n int, wait time.Duration) (list []delivery) {
	w.q.t.Helper()
	batch, err := w.pulls.Fetch(n, jetstream.FetchMaxWait(wait))
	w.q.must(err)
	for m := range batch.Messages() {
		list = append(list, received(m))
	}
	w.q.must(batch.Error())
	return list
}

// take fetches as many messages as want names, and expects them at once.
func (w *jobWorker) take(want string) []delivery {
	w.q.t.Helper()
	return w.q.expect(w.fetch(len(strings.Fields(want)), 2*moment), want)
}

// takeAll is take, and expects that the consumer delivers no further message at once.
func (w *jobWorker) takeAll(want string) []delivery {
	w.q.t.Helper()
	return w.q.expect(w.fetch(len(strings.Fields(want))+5, 2*moment), want)
}

// consume begins to receive messages with Consume, from a pull or a push consumer.
func (w *jobWorker) consume() *jobWorker {
	w.q.t.Helper()
	return w.handle(func(d delivery) { w.inbox <- d })
}

// handle is consume with a function that receives the messages.
func (w *jobWorker) handle(each func(delivery)) *jobWorker {
	w.q.t.Helper()
	var running jetstream.ConsumeContext
	var err error
	handler := func(m jetstream.Msg) { each(received(m)) }
	if w.pulls != nil {
		running, err = w.pulls.Consume(handler)
	} else {
		var c jetstream.PushConsumer
		c, err = w.js.PushConsumer(w.q.Ctx, "JOBS", "pool")
		w.q.must(err)
		running, err = c.Consume(handler)
	}
	w.q.must(err)
	w.q.t.Cleanup(running.Stop)
	return w
}

// await returns the next n messages of consume, or fewer after a time.
func (w *jobWorker) await(n int, wait time.Duration) (list []delivery) {
	for end := time.After(wait); len(list) < n; {
		select {
		case d := <-w.inbox:
			list = append(list, d)
		case <-end:
			return list
		}
	}
	return list
}

// expect fails the test unless the deliveries are those that want names, in that order.
func (q *jobQueue) expect(list []delivery, want string) []delivery {
	q.t.Helper()
	if got := strings.Trim(fmt.Sprint(list), "[]"); got != want {
		q.t.Fatalf("received %q, want %q", got, want)
	}
	return list
}

func bySequence(list []delivery) []delivery {
	return slices.SortedStableFunc(slices.Values(list), func(a, b delivery) int { return int(a.seq) - int(b.seq) })
}

// arrived checks that each message arrived no earlier than least after a time, and at most a moment
// later than most.
func (q *jobQueue) arrived(list []delivery, since time.Time, least, most time.Duration) {
	q.t.Helper()
	for _, d := range list {
		if after := d.at.Sub(since); after < least || after > most+moment {
			q.t.Fatalf("%v arrived after %v, want %v to %v", d, after, least, most)
		}
	}
}

// ack acknowledges messages, and waits for the confirmations.
func (q *jobQueue) ack(list ...delivery) {
	q.t.Helper()
	for _, d := range list {
		q.must(d.DoubleAck(q.Ctx))
	}
}

// nak returns the time at which it has sent a nak for each message.
func (q *jobQueue) nak(list ...delivery) time.Time {
	q.t.Helper()
	for _, d := range list {
		q.must(d.Nak())
	}
	return time.Now()
}

// heldBack checks the reason that consumer info gives for not delivering.
func (q *jobQueue) heldBack(want api.HeldBack) {
	q.t.Helper()
	if i := q.info(); i.Jobs.HeldBack != want || i.Config.Metadata["weir.status.held_back"] != string(want) {
		q.t.Errorf("held back by %q (%q in the metadata), want %q", i.Jobs.HeldBack, i.Config.Metadata["weir.status.held_back"], want)
	}
}

// counts checks the numbers of unprocessed messages, of messages that are ack pending, and of
// messages that wait for their retries.
func (q *jobQueue) counts(unprocessed, ackPending, retries int) {
	q.t.Helper()
	i := q.info()
	if int(i.NumPending) != unprocessed || i.NumAckPending != ackPending || i.Jobs.NumRetries() != retries {
		q.t.Errorf("%d unprocessed, %d ack pending, %d retries; want %d, %d, %d",
			i.NumPending, i.NumAckPending, i.Jobs.NumRetries(), unprocessed, ackPending, retries)
	}
}
