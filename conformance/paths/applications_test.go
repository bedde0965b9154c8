package paths

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// applications are the columns of the table. Each does half of its work, and returns the other
// half. needs has the least that it must publish to on nats-server.
var applications = []struct {
	name, needs string
	begin       func(*app) (finish func())
}{
	{"publisher", "app.orders", publisher},
	{"fetch", "API.CONSUMER.INFO.fetch.w API.CONSUMER.MSG.NEXT.fetch.w $JS.ACK.fetch.w.>", fetcher},
	{"consume", "API.CONSUMER.INFO.consume.w API.CONSUMER.MSG.NEXT.consume.w $JS.ACK.consume.w.>", consumer},
	{"push", "$JS.ACK.push.w.>", pushWorker},
	{"replay", "API.CONSUMER.INFO.replay.w API.CONSUMER.MSG.NEXT.replay.w $JS.ACK.replay.w.>", replayer},
	{"deployment", "API.STREAM.*.limited API.STREAM.*.retired", deployment},
	{"keys", "API.STREAM.INFO.KV_k API.DIRECT.GET.KV_k.> API.CONSUMER.*.KV_k.>", keyReader},
	{"objects", "API.STREAM.INFO.OBJ_o API.DIRECT.GET.OBJ_o.> API.STREAM.MSG.GET.OBJ_o API.CONSUMER.*.OBJ_o.>", objectReader},
}

// app is a running application. Its checks end it with a panic, which try turns into an error.
type app struct {
	site  *site
	js    jetstream.JetStream
	ctx   context.Context // of the present half
	infos []string        // the requests for the info of its streams and durable consumers
}

type failure struct{ error }

func (a *app) try(ctx context.Context, half func()) (err error) {
	ctx, cancel := context.WithTimeout(ctx, halfTime)
	defer cancel()
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = p.error
		default:
			panic(p)
		}
	}()
	a.ctx = ctx
	half()
	return nil
}

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func get[T any](v T, err error) T {
	check(err)
	return v
}

func equal[T comparable](what string, got, want T) {
	if got != want {
		check(fmt.Errorf("%s: %v, want %v", what, got, want))
	}
}

// jobs is how many messages a worker takes at a time.
const jobs = 5

func (a *app) config(name string) jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: name, Subjects: []string{"app." + name}, Replicas: len(a.site.far)}
}

func (a *app) createStream(cfg jetstream.StreamConfig) {
	get(a.site.admin.CreateStream(a.ctx, cfg))
	a.infos = append(a.infos, "STREAM.INFO."+cfg.Name)
}

func (a *app) fill(stream string) {
	for range jobs {
		get(a.site.admin.Publish(a.ctx, "app."+stream, []byte("job")))
	}
}

// createQueue creates a stream with jobs, and its consumer w.
func (a *app) createQueue(name string, retention jetstream.RetentionPolicy, deliver string) {
	cfg := a.config(name)
	cfg.Retention = retention
	a.createStream(cfg)
	a.createWorker(name, deliver)
	a.infos = append(a.infos, "CONSUMER.INFO."+name+".w")
	a.fill(name)
}

func (a *app) createWorker(stream, deliver string) {
	cfg := jetstream.ConsumerConfig{Durable: "w", AckWait: time.Hour, DeliverSubject: deliver}
	if deliver != "" {
		get(a.site.admin.CreatePushConsumer(a.ctx, stream, cfg))
	} else {
		get(a.site.admin.CreateConsumer(a.ctx, stream, cfg))
	}
}

func (a *app) stored(stream string) uint64 {
	return get(a.site.admin.Stream(a.ctx, stream)).CachedInfo().State.Msgs
}

func (a *app) awaitEmpty(stream string) {
	check(procs.Until(a.ctx, "the queue is empty", func() error {
		if n := a.stored(stream); n > 0 {
			return fmt.Errorf("%d jobs are left", n)
		}
		return nil
	}))
}

func (a *app) fetch(stream string) (list []jetstream.Msg) {
	for m := range get(get(a.js.Consumer(a.ctx, stream, "w")).Fetch(jobs)).Messages() {
		checkDelivery(stream, m.Subject(), m.Reply())
		list = append(list, m)
	}
	equal("fetched jobs", len(list), jobs)
	return list
}

// awaitStored waits until a delivery outlasts a kill. Before that, its ack from beyond a link or an
// import would not count.
func (a *app) awaitStored(reply string) {
	get(a.site.admin.Conn().RequestWithContext(a.ctx, reply, []byte("+WPI")))
}

// checkDelivery wants a job to have its own subject, and a reply subject that clients can read.
func checkDelivery(stream, subject, reply string) {
	equal("subject", subject, "app."+stream)
	equal(reply+" is an ack subject", strings.HasPrefix(reply, "$JS.ACK.") && !strings.Contains(reply, "@"), true)
}

// publisher sends a message before the event and after it, under one id.
func publisher(a *app) func() {
	a.createStream(a.config("orders"))
	get(a.site.probe.Stream(a.ctx, "orders")) // the answer follows the stream's interest
	publish := func(id string) { get(a.js.Publish(a.ctx, "app.orders", nil, jetstream.WithMsgID(id))) }
	publish("1")
	return func() {
		publish("1")
		publish("2")
		equal("orders", a.stored("orders"), 2)
	}
}

// fetcher holds jobs during the event, and finishes them in each way.
func fetcher(a *app) func() {
	a.createQueue("fetch", jetstream.WorkQueuePolicy, "")
	held := a.fetch("fetch")
	a.awaitStored(held[jobs-1].Reply())
	return func() {
		check(errors.Join(held[0].InProgress(), held[0].Ack(), held[1].Term(), held[2].Ack(), held[3].DoubleAck(a.ctx), held[4].DoubleAck(a.ctx)))
		a.awaitEmpty("fetch")
	}
}

// consumer waits for jobs during the event.
func consumer(a *app) func() {
	a.createQueue("consume", jetstream.WorkQueuePolicy, "")
	running := get(get(a.js.Consumer(a.ctx, "consume", "w")).Consume(func(m jetstream.Msg) {
		_ = m.Ack() // the job then stays in the queue
	}, jetstream.PullExpiry(10*time.Second)))
	a.awaitEmpty("consume")
	return func() {
		defer running.Stop()
		a.fill("consume")
		a.awaitEmpty("consume")
	}
}

func pushWorker(a *app) func() {
	sub := get(a.js.Conn().SubscribeSync(a.js.Conn().NewInbox()))
	a.createQueue("push", jetstream.WorkQueuePolicy, sub.Subject)
	var held []*nats.Msg
	for range jobs {
		held = append(held, get(sub.NextMsgWithContext(a.ctx)))
	}
	a.awaitStored(held[jobs-1].Reply)
	return func() {
		for _, m := range held {
			checkDelivery("push", m.Subject, m.Reply)
			check(m.AckSync(nats.Context(a.ctx)))
		}
		a.awaitEmpty("push")
	}
}

// replayer finishes jobs, and holds them again from a new consumer of the same name.
func replayer(a *app) func() {
	a.createQueue("replay", jetstream.LimitsPolicy, "")
	for _, m := range a.fetch("replay") {
		check(m.DoubleAck(a.ctx))
	}
	check(a.site.admin.DeleteConsumer(a.ctx, "replay", "w"))
	a.createWorker("replay", "")
	a.fetch("replay")
	return func() {
		info := get(a.js.Consumer(a.ctx, "replay", "w")).CachedInfo()
		equal("unfinished jobs", info.NumAckPending+int(info.NumPending), jobs)
	}
}

// deployment declares a stream and raises its limit, and deletes another one.
func deployment(a *app) func() {
	cfg := a.config("limited")
	for _, cfg.MaxMsgs = range []int64{1, 1000} {
		get(a.js.CreateOrUpdateStream(a.ctx, cfg))
	}
	a.infos = append(a.infos, "STREAM.INFO.limited")
	a.fill("limited")
	get(a.site.admin.CreateStream(a.ctx, a.config("retired")))
	get(a.js.CreateStream(a.ctx, a.config("retired")))
	check(a.js.DeleteStream(a.ctx, "retired"))
	return func() {
		equal("messages", a.stored("limited"), jobs)
		_, err := a.js.Stream(a.ctx, "retired")
		equal("the deleted stream is missing", errors.Is(err, jetstream.ErrStreamNotFound), true)
	}
}

// keyReader lists more keys than fit into 256 KiB.
func keyReader(a *app) func() {
	const keys = 3000
	get(a.site.admin.CreateKeyValue(a.ctx, jetstream.KeyValueConfig{Bucket: "k", Replicas: len(a.site.far)}))
	a.infos = append(a.infos, "STREAM.INFO.KV_k")
	for i := range keys - 1 {
		check(a.site.admin.Conn().Publish(fmt.Sprint("$KV.k.key", i), []byte("value")))
	}
	get(a.site.admin.Publish(a.ctx, "$KV.k.last", nil))
	bucket := get(a.js.KeyValue(a.ctx, "k"))
	return func() {
		equal("value", string(get(bucket.Get(a.ctx, "key1")).Value()), "value")
		equal("keys", len(get(bucket.Keys(a.ctx))), keys)
	}
}

// objectReader reads nearly as much as nats-server sends without an answer to flow control.
func objectReader(a *app) func() {
	data := bytes.Repeat([]byte("0123456789"), 190_000)
	store := get(a.site.admin.CreateObjectStore(a.ctx, jetstream.ObjectStoreConfig{Bucket: "o", Replicas: len(a.site.far)}))
	a.infos = append(a.infos, "STREAM.INFO.OBJ_o")
	get(store.PutBytes(a.ctx, "file", data))
	store = get(a.js.ObjectStore(a.ctx, "o"))
	return func() { equal("the object is intact", bytes.Equal(get(store.GetBytes(a.ctx, "file")), data), true) }
}
