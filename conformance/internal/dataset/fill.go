package dataset

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The number of messages in the stream ORDERS, and the size of its largest payloads.
const (
	migratedMsgs = 6000
	migratedBig  = 700 << 10
)

// Fill makes streams of all kinds, with consumers in the middle of their work.
func (s *Side) Fill(ctx context.Context, t *testing.T) {
	t.Helper()
	orders := s.Stream(ctx, t, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}, AllowMsgTTL: true, AllowRollup: true,
		Compression: jetstream.S2Compression, Metadata: map[string]string{"made": "here"}, MaxMsgsPerSubject: 900})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ORDERS"}})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "SUM", Subjects: []string{"sum"},
		Sources: []*jetstream.StreamSource{{Name: "ORDERS", FilterSubject: "orders.3"}}})
	s.fillOrders(ctx, t, orders)
	s.fillConsumers(ctx, t, orders)

	works := s.Stream(ctx, t, jetstream.StreamConfig{Name: "WORKS", Subjects: []string{"works"}, Retention: jetstream.WorkQueuePolicy})
	s.Publish(ctx, t, "works", 100)
	s.Work(ctx, t, works, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy}, 30)
	wanted := s.Stream(ctx, t, jetstream.StreamConfig{Name: "WANTED", Subjects: []string{"wanted"}, Retention: jetstream.InterestPolicy})
	if _, err := wanted.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "second", AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}
	if _, err := wanted.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "first", AckPolicy: jetstream.AckExplicitPolicy}); err != nil {
		t.Fatal(err)
	}
	s.Publish(ctx, t, "wanted", 50)
	s.Work(ctx, t, wanted, jetstream.ConsumerConfig{Durable: "first", AckPolicy: jetstream.AckExplicitPolicy}, 20)
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "MEMORY", Subjects: []string{"memory"}, Storage: jetstream.MemoryStorage})
	s.Publish(ctx, t, "memory", 40)
	empty := s.Stream(ctx, t, jetstream.StreamConfig{Name: "EMPTY", Subjects: []string{"empty"}})
	s.Publish(ctx, t, "empty", 10)
	if err := empty.Purge(ctx); err != nil {
		t.Fatal(err)
	}
	s.fillBuckets(ctx, t)
	s.settle(ctx, t)
}

// fillOrders publishes messages of all sizes and deletes some.
func (s *Side) fillOrders(ctx context.Context, t *testing.T, orders jetstream.Stream) {
	t.Helper()
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range migratedMsgs {
		m := &nats.Msg{Subject: fmt.Sprint("orders.", i%8), Header: nats.Header{}, Data: make([]byte, rng.IntN(700))}
		if i%1000 == 999 {
			m.Data = make([]byte, migratedBig)
		}
		for j := range m.Data {
			m.Data[j] = byte(rng.Uint32())
		}
		if i%5 == 0 {
			m.Header.Set("Kind", fmt.Sprint(i))
		}
		if i%50 == 1 {
			m.Header.Set("Nats-TTL", []string{"1h", "never"}[i/50%2])
		}
		if i == 4000 {
			m.Subject = "orders.rolled"
			m.Header.Set("Nats-Rollup", "sub")
		}
		if _, err := s.JS.PublishMsgAsync(m); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-s.JS.PublishAsyncComplete():
	case <-ctx.Done():
		t.Fatal("messages were not acknowledged")
	}
	for range 300 {
		if err := orders.DeleteMsg(ctx, 1+rng.Uint64N(migratedMsgs)); err != nil && !strings.Contains(err.Error(), "not found") &&
			!strings.Contains(err.Error(), "sequence") {
			t.Fatal(err)
		}
	}
	if err := orders.Purge(ctx, jetstream.WithPurgeSubject("orders.5"), jetstream.WithPurgeKeep(10)); err != nil {
		t.Fatal(err)
	}
}

func (s *Side) fillConsumers(ctx context.Context, t *testing.T, orders jetstream.Stream) {
	t.Helper()
	start := time.Now().Add(-time.Hour)
	for _, cfg := range []jetstream.ConsumerConfig{
		{Durable: "explicit", AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: 20},
		{Durable: "filtered", AckPolicy: jetstream.AckExplicitPolicy, FilterSubjects: []string{"orders.1", "orders.2"}},
		{Durable: "all", AckPolicy: jetstream.AckAllPolicy},
		{Durable: "none", AckPolicy: jetstream.AckNonePolicy},
		{Durable: "late", AckPolicy: jetstream.AckExplicitPolicy, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 3000},
		{Durable: "since", AckPolicy: jetstream.AckExplicitPolicy, DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &start},
		{Durable: "headers", AckPolicy: jetstream.AckExplicitPolicy, HeadersOnly: true, Description: "of headers"},
	} {
		s.Work(ctx, t, orders, cfg, 200)
	}
	for _, cfg := range []jetstream.ConsumerConfig{
		{Durable: "fresh", AckPolicy: jetstream.AckExplicitPolicy, DeliverPolicy: jetstream.DeliverNewPolicy},
		{Durable: "last", AckPolicy: jetstream.AckExplicitPolicy, DeliverPolicy: jetstream.DeliverLastPolicy},
		{Durable: "untouched", AckPolicy: jetstream.AckExplicitPolicy},
	} {
		if _, err := orders.CreateConsumer(ctx, cfg); err != nil {
			t.Fatal(err)
		}
	}
	push := jetstream.ConsumerConfig{Durable: "push", AckPolicy: jetstream.AckExplicitPolicy, DeliverSubject: "push.here", DeliverGroup: "q"}
	if _, err := orders.CreatePushConsumer(ctx, push); err != nil {
		t.Fatal(err)
	}
}

// Work fetches messages and settles them in various ways.
func (s *Side) Work(ctx context.Context, t *testing.T, st jetstream.Stream, cfg jetstream.ConsumerConfig, n int) {
	t.Helper()
	cfg.AckWait = time.Hour
	c, err := st.CreateOrUpdateConsumer(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	for i, m := range s.Fetch(ctx, t, c, n) {
		switch {
		case cfg.AckPolicy == jetstream.AckNonePolicy:
		case cfg.AckPolicy == jetstream.AckAllPolicy:
			if i == n/2 {
				err = m.DoubleAck(ctx)
			}
		case i%7 == 3: // stays pending
		case i%11 == 5:
			err = m.Nak()
		case i%13 == 6:
			err = m.Term()
		default:
			err = m.DoubleAck(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if cfg.AckPolicy == jetstream.AckExplicitPolicy {
		s.Fetch(ctx, t, c, 1) // redelivers a message that got a nak
	}
}

func (s *Side) fillBuckets(ctx context.Context, t *testing.T) {
	t.Helper()
	kv, err := s.JS.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "CONF", History: 5, LimitMarkerTTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 60 {
		if _, err := kv.Put(ctx, fmt.Sprint("key.", i%9), fmt.Appendf(nil, "value %d", i)); err != nil {
			t.Fatal(err)
		}
	}
	if err := kv.Delete(ctx, "key.3"); err != nil {
		t.Fatal(err)
	}
	if err := kv.Purge(ctx, "key.4"); err != nil {
		t.Fatal(err)
	}
	if _, err := kv.Create(ctx, "short", []byte("lived"), jetstream.KeyTTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	files, err := s.JS.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "FILES"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := files.PutBytes(ctx, "big", object()); err != nil {
		t.Fatal(err)
	}
	if _, err := files.PutString(ctx, "gone", "soon"); err != nil {
		t.Fatal(err)
	}
	if err := files.Delete(ctx, "gone"); err != nil {
		t.Fatal(err)
	}
}

// object returns the contents of the large object in the object store.
func object() []byte {
	b := make([]byte, 3<<20)
	rng := rand.New(rand.NewPCG(7, 7))
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

// settle waits until the streams COPY and SUM have caught up with their origin.
func (s *Side) settle(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, name := range []string{"COPY", "SUM"} {
		s.Until(ctx, t, name+" is complete", func() bool {
			st, err := s.JS.Stream(ctx, name)
			if err != nil {
				return false
			}
			info := st.CachedInfo()
			for _, from := range append(info.Sources, info.Mirror) {
				if from != nil && (from.Lag != 0 || from.Active < 0) {
					return false
				}
			}
			return info.State.Msgs > 0
		})
	}
}
