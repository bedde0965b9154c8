package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// copies are streams of three replicas that copy from WORK in different ways. Each must receive the
// messages of WORK once and in order.
var copies = []jetstream.StreamConfig{
	{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "WORK"}},
	{Name: "SOURCE", Sources: []*jetstream.StreamSource{{Name: "WORK"}}},
	{Name: "QUEUE", Sources: []*jetstream.StreamSource{{Name: "WORK"}}, Retention: jetstream.WorkQueuePolicy,
		Metadata: map[string]string{"weir.may_skip": "true"}},
	{Name: "DRAIN", Sources: []*jetstream.StreamSource{{Name: "QUEUE"}}},
}

// TestCopiesAreEqual kills the leader of an origin, or of a copy, again and again while publishers
// work. At the end the copies must have the origin's messages, and the queue that was drained on
// the way must be empty.
func TestCopiesAreEqual(t *testing.T) {
	ctx := trial.Context(t)
	c := trial.StartCluster(ctx, t, 3, "")
	nc, js := trial.Connect(t, c.URLs())
	workload.MakeWork(ctx, t, js)
	for _, cfg := range copies {
		cfg.Replicas, cfg.AllowDirect = 3, true
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
	}
	p := workload.StartPublishers(ctx, t, c.URLs(), "work", workload.PublisherCount)
	p.Progress(ctx, t, workload.PhaseAcks)
	for _, victim := range []string{"WORK", "QUEUE", "WORK", "MIRROR", "WORK", "DRAIN", "WORK"} {
		killAndGoOn(ctx, t, c, js, p, victim)
	}
	acked := p.Finish(t)
	want := workload.ReadStream(ctx, t, nc, "WORK")
	if len(want) < len(acked) {
		t.Fatalf("WORK has %d messages, %d were acknowledged", len(want), len(acked))
	}
	for _, name := range []string{"MIRROR", "SOURCE", "DRAIN"} {
		trial.Eventually(ctx, t, name+" has all", func(ctx context.Context) error { return holds(ctx, js, name, len(want)) })
		sameMessages(ctx, t, nc, name, want, name == "MIRROR")
	}
	trial.Eventually(ctx, t, "QUEUE is empty", func(ctx context.Context) error { return holds(ctx, js, "QUEUE", 0) })
	t.Logf("%d messages", len(want))
}

func killAndGoOn(ctx context.Context, t *testing.T, c *procs.Cluster, js jetstream.JetStream, p *workload.Publishers, stream string) {
	t.Helper()
	leader := workload.LeaderOf(ctx, t, c, js, stream)
	p.NextPhase()
	leader.Kill()
	p.Progress(ctx, t, workload.PhaseAcks)
	if err := leader.Start(); err != nil {
		t.Fatal(err)
	}
	if err := leader.Ready(ctx); err != nil {
		t.Fatal(err)
	}
}

// A mirror of a stream that was deleted and recreated keeps its messages, continues after its last
// sequence, and reports an error about the messages that it lacks. It still does so after its
// server restarts.
func TestMirrorOfARecreatedStream(t *testing.T) {
	ctx := trial.Context(t)
	c := trial.StartCluster(ctx, t, 1, "")
	nc, js := trial.Connect(t, c.URLs())
	create := func(cfg jetstream.StreamConfig, messages int) {
		t.Helper()
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
		publishNumbered(ctx, t, js, "o", messages)
	}
	mirrors := func(n int, wantsError bool) {
		t.Helper()
		trial.Eventually(ctx, t, "the mirror", func(ctx context.Context) error {
			m, err := nc.RequestWithContext(ctx, "$JS.API.STREAM.INFO.M", nil)
			if err != nil {
				return err
			}
			var info struct {
				State  struct{ Messages int }
				Mirror struct{ Error *struct{ Description string } }
			}
			if err := json.Unmarshal(m.Data, &info); err != nil {
				return err
			}
			if info.State.Messages != n || info.Mirror.Error != nil != wantsError {
				return fmt.Errorf("it is %s", m.Data)
			}
			return nil
		})
	}
	origin := jetstream.StreamConfig{Name: "O", Subjects: []string{"o"}}
	create(origin, 5)
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "M", Mirror: &jetstream.StreamSource{Name: "O"}}); err != nil {
		t.Fatal(err)
	}
	mirrors(5, false)
	if err := js.DeleteStream(ctx, "O"); err != nil {
		t.Fatal(err)
	}
	create(origin, 3)
	mirrors(5, true)
	publishNumbered(ctx, t, js, "o", 4)
	mirrors(7, true)
	c.Nodes[0].Kill()
	if err := errors.Join(c.Nodes[0].Start(), c.Nodes[0].Ready(ctx)); err != nil {
		t.Fatal(err)
	}
	mirrors(7, true)
}

func publishNumbered(ctx context.Context, t *testing.T, js jetstream.JetStream, subject string, n int) {
	t.Helper()
	for i := range n {
		if _, err := js.Publish(ctx, subject, fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
}

// holds returns an error unless a stream has exactly n messages.
func holds(ctx context.Context, js jetstream.JetStream, stream string, n int) error {
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return err
	}
	if got := s.CachedInfo().State.Msgs; got != uint64(n) {
		return fmt.Errorf("%s has %d of %d messages", stream, got, n)
	}
	return nil
}

// sameMessages checks that a stream has the wanted messages in order. With whole, their headers and
// payloads must be equal too.
func sameMessages(ctx context.Context, t *testing.T, nc *nats.Conn, stream string, want []workload.Stored, whole bool) {
	t.Helper()
	got := workload.ReadStream(ctx, t, nc, stream)
	if len(got) != len(want) {
		t.Fatalf("%s has %d messages, want %d", stream, len(got), len(want))
	}
	for i := range want {
		if got[i].Seq != want[i].Seq || got[i].ID != want[i].ID || whole && got[i].Hash != want[i].Hash {
			t.Fatalf("message %d of %s is %s, want %s of %d", got[i].Seq, stream, got[i].ID, want[i].ID, want[i].Seq)
		}
	}
}
