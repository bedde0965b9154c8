package workload

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

const (
	PublisherCount = 8
	// LongestAckWait is how long a publisher may wait when the stream's leader is killed.
	LongestAckWait = 2 * time.Second
	PhaseAcks      = 100 // acks that each publisher must receive before the next fault
)

// MakeWork creates the stream WORK with three replicas, and returns its consumer.
func MakeWork(ctx context.Context, t *testing.T, js jetstream.JetStream) jetstream.Consumer {
	t.Helper()
	return MakeWorkWith(ctx, t, js, 3)
}

// MakeWorkWith is MakeWork for any number of replicas.
func MakeWorkWith(ctx context.Context, t *testing.T, js jetstream.JetStream, replicas int) jetstream.Consumer {
	t.Helper()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: "WORK", Subjects: []string{"work.>"}, Replicas: replicas, AllowDirect: true,
		Duplicates: trial.TimeLimit, // publishers repeat a message for as long as it takes
	})
	if err != nil {
		t.Fatal(err)
	}
	consumer, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy, AckWait: AckWait,
	})
	if err != nil {
		t.Fatal(err)
	}
	return consumer
}

// CheckStream checks that each acknowledged message is stored once, where its ack
// said, nothing else is, and the worker has seen all.
func CheckStream(ctx context.Context, t *testing.T, nc *nats.Conn, acked map[string]uint64, w *Worker) {
	t.Helper()
	messages := ReadStream(ctx, t, nc, "WORK")
	seen := make(map[string]bool)
	for i, m := range messages {
		if m.Seq != uint64(i+1) {
			t.Fatalf("message %d of the stream has sequence %d", i+1, m.Seq)
		}
		if seen[m.ID] {
			t.Errorf("%s is stored twice", m.ID)
		}
		seen[m.ID] = true
		if seq, ok := acked[m.ID]; !ok {
			t.Errorf("%s is stored and was never acknowledged or retried", m.ID)
		} else if seq != m.Seq {
			t.Errorf("%s is stored at %d and was acknowledged at %d", m.ID, m.Seq, seq)
		}
		if w.Delivered[m.Seq] == 0 {
			t.Errorf("message %d was not delivered", m.Seq)
		}
	}
	for id, seq := range acked {
		if !seen[id] {
			t.Errorf("%s was acknowledged at %d and is lost", id, seq)
		}
	}
	t.Logf("%d messages acknowledged and stored, %d double acks confirmed", len(acked), len(w.Confirmed))
}

// Lead makes node the leader of the stream that publishers write to.
func Lead(ctx context.Context, t *testing.T, nc *nats.Conn, c *procs.Cluster, js jetstream.JetStream, node *procs.Node) {
	t.Helper()
	if LeaderOf(ctx, t, c, js, "WORK") == node {
		return
	}
	trial.Eventually(ctx, t, node.Name+" is asked to lead", func(ctx context.Context) error {
		_, err := nc.RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN.WORK", []byte(`{"placement":{"preferred":"`+node.Name+`"}}`))
		return err
	})
	if got := LeaderOf(ctx, t, c, js, "WORK"); got != node {
		t.Errorf("%s leads, want %s", got.Name, node.Name)
	}
}
