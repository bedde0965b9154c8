package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// hasReplicas returns a check for the result of a stream's creation or update.
func hasReplicas(t *testing.T, want int) func(jetstream.Stream, error) {
	return func(s jetstream.Stream, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if cfg := s.CachedInfo().Config; cfg.Replicas != want {
			t.Errorf("%s has %d replicas, want %d", cfg.Name, cfg.Replicas, want)
		}
	}
}

func TestStreamWithoutANumberOfReplicas(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		small, err := jetstream.New(r.As(t, "small", 0))
		if err != nil {
			t.Fatal(err)
		}
		type config = jetstream.StreamConfig
		hasReplicas(t, 3)(r.JS.CreateStream(r.Ctx, config{Name: "NEW"}))
		hasReplicas(t, 3)(r.JS.CreateStream(r.Ctx, config{Name: "NEW"}))
		hasReplicas(t, 3)(r.JS.CreateOrUpdateStream(r.Ctx, config{Name: "NEW", Description: "updated"}))
		hasReplicas(t, 1)(r.JS.UpdateStream(r.Ctx, config{Name: "NEW", Replicas: 1}))

		hasReplicas(t, 1)(r.JS.CreateStream(r.Ctx, config{Name: "OLD", Replicas: 1}))
		hasReplicas(t, 1)(r.JS.CreateStream(r.Ctx, config{Name: "OLD"}))
		hasReplicas(t, 1)(r.JS.UpdateStream(r.Ctx, config{Name: "OLD", Description: "updated"}))

		hasReplicas(t, 1)(r.JS.CreateStream(r.Ctx, config{Name: "PLACED", Placement: &jetstream.Placement{Tags: []string{"n2"}}}))
		hasReplicas(t, 1)(r.JS.CreateStream(r.Ctx, config{Name: "ASYNC", PersistMode: jetstream.AsyncPersistMode}))
		hasReplicas(t, 2)(small.CreateStream(r.Ctx, config{Name: "LIMITED", MaxBytes: 400_000})) // the account has 1 MB

		r.Stop(2)
		time.Sleep(10 * time.Second)
		hasReplicas(t, 3)(r.JS.CreateStream(r.Ctx, config{Name: "ONE_OF_THREE_OFFLINE"}))
		hasReplicas(t, 1)(r.JS.CreateStream(r.Ctx, config{Name: "ONE_OF_TWO_OFFLINE", Placement: &jetstream.Placement{Tags: []string{"!n2"}}}))
	})
}

func TestStreamOfASingleServerHasOneReplica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		hasReplicas(t, 1)(r.JS.CreateStream(r.Ctx, jetstream.StreamConfig{Name: "S"}))
	})
}

// Ordered consumers ask for one replica.
func TestConsumersWithFewerReplicasThanTheirStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		hasReplicas(t, 3)(r.JS.CreateStream(r.Ctx, jetstream.StreamConfig{Name: "I", Retention: jetstream.InterestPolicy}))
		ordered, err := r.JS.OrderedConsumer(r.Ctx, "I", jetstream.OrderedConsumerConfig{})
		if err != nil {
			t.Fatal(err)
		}
		legacy, _ := r.App.JetStream()
		sub, err := legacy.SubscribeSync("I", nats.OrderedConsumer())
		if err != nil {
			t.Fatal(err)
		}
		messages, err := ordered.Messages()
		if err != nil {
			t.Fatal(err)
		}
		defer messages.Stop()
		if _, err := r.JS.Publish(r.Ctx, "I", nil); err != nil {
			t.Fatal(err)
		}
		if _, err := messages.Next(jetstream.NextMaxWait(time.Second)); err != nil {
			t.Error(err)
		}
		if _, err := sub.NextMsg(time.Second); err != nil {
			t.Error(err)
		}

		hasReplicas(t, 3)(r.JS.CreateStream(r.Ctx, jetstream.StreamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy}))
		worker, err := r.JS.CreateConsumer(r.Ctx, "Q", jetstream.ConsumerConfig{Durable: "w", Replicas: 1})
		if err != nil || worker.CachedInfo().Config.Replicas != 1 {
			t.Errorf("a worker with one replica: %v", err)
		}
		saved := backup(r, r.App, "Q")
		r.Must(r.App, "STREAM.DELETE.Q", nil)
		if code := restore(r, r.App, saved).Code(); code != 0 {
			t.Fatalf("the restore fails with error %d", code)
		}
		r.ConsumerInfo("Q", "w")
	})
}
