package ecosystem

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/counters"
	"github.com/synadia-io/orbit.go/jetstreamext"
	"github.com/synadia-io/orbit.go/pcgroups"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestOrbit uses Synadia's extensions of the Go client on replicated streams.
func TestOrbit(t *testing.T) {
	ctx := trial.Context(t)
	nc, err := nats.Connect(procs.Run(ctx, t, procs.Spec{Bin: trial.Weir}).URLs())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	create := func(t *testing.T, cfg jetstream.StreamConfig) {
		t.Helper()
		cfg.Replicas, cfg.AllowDirect = 3, true
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
	}

	t.Run("batches", func(t *testing.T) {
		create(t, jetstream.StreamConfig{Name: "B", Subjects: []string{"b.*"}, AllowAtomicPublish: true, AllowBatchPublish: true})
		atomic, err := jetstreamext.NewBatchPublisher(js)
		if err != nil {
			t.Fatal(err)
		}
		fast, err := jetstreamext.NewFastPublisher(js)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 9 {
			if err := atomic.Add(fmt.Sprintf("b.%d", i%3), nil); err != nil {
				t.Fatal(err)
			}
		}
		if ack, err := atomic.Commit(ctx, "b.end", nil); err != nil || ack.Sequence != 10 || ack.BatchSize != 10 {
			t.Errorf("atomic batch: %+v, %v", ack, err)
		}
		for range 999 {
			if _, err := fast.Add("b.fast", nil); err != nil {
				t.Fatal(err)
			}
		}
		if ack, err := fast.Commit(ctx, "b.fast", nil); err != nil || ack.Sequence != 1010 || ack.BatchSize != 1000 {
			t.Errorf("fast batch: %+v, %v", ack, err)
		}
		last, err := jetstreamext.GetLastMsgsFor(ctx, js, "B", []string{"b.*"})
		if err != nil {
			t.Fatal(err)
		}
		var found []uint64
		for m, err := range last {
			if err != nil {
				t.Fatal(err)
			}
			found = append(found, m.Sequence)
		}
		if want := []uint64{7, 8, 9, 10, 1010}; !slices.Equal(found, want) {
			t.Errorf("last messages %d, want %d", found, want)
		}
	})

	t.Run("counters", func(t *testing.T) {
		create(t, jetstream.StreamConfig{Name: "C", Subjects: []string{"c.*"}, AllowMsgCounter: true})
		counter, err := counters.GetCounter(ctx, js, "C")
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range []int{5, -2, 40} {
			if _, err := counter.AddInt(ctx, "c.hits", n); err != nil {
				t.Fatal(err)
			}
		}
		if value, err := counter.Load(ctx, "c.hits"); err != nil || value.Int64() != 43 {
			t.Errorf("the counter is %v, %v", value, err)
		}
	})

	t.Run("partitioned consumer group", func(t *testing.T) {
		create(t, jetstream.StreamConfig{Name: "P", Subjects: []string{"p.*"}})
		filter := []pcgroups.PartitioningFilter{{Filter: "p.*", PartitioningWildcards: []int{1}}}
		if _, err := pcgroups.CreateElastic(ctx, js, "P", "group", 6, filter, 0, 0); err != nil {
			t.Fatal(err)
		}
		members := []string{"one", "two", "three"}
		if _, err := pcgroups.AddMembers(ctx, js, "P", "group", members); err != nil {
			t.Fatal(err)
		}
		const keys, rounds = 20, 10
		var mu sync.Mutex
		got, left, done := map[string][]string{}, keys*rounds, make(chan struct{})
		for _, member := range members {
			consumer, err := pcgroups.ElasticConsume(ctx, js, "P", "group", member, func(m jetstream.Msg) {
				mu.Lock()
				defer mu.Unlock()
				got[m.Subject()] = append(got[m.Subject()], member+string(m.Data()))
				left--
				if left == 0 {
					close(done)
				}
				_ = m.Ack()
			}, jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 1, AckWait: 10 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer consumer.Stop()
		}
		for i := range keys * rounds {
			if _, err := js.Publish(ctx, fmt.Sprintf("p.%d", i%keys), fmt.Append(nil, i/keys)); err != nil {
				t.Fatal(err)
			}
		}
		select {
		case <-done:
		case <-ctx.Done():
			t.Fatalf("%d messages are missing", left)
		}
		mu.Lock()
		defer mu.Unlock()
		for subject, list := range got {
			member := list[0][:len(list[0])-1]
			for i, text := range list {
				if text != fmt.Sprint(member, i) {
					t.Errorf("%s is not in order, or has two members: %s", subject, list)
					break
				}
			}
		}
	})
}
