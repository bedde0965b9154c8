package upgrade

import (
	"context"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestUnescapedLettersGoBack sends letters back that 0.4.0 has stored without escaping anything.
func TestUnescapedLettersGoBack(t *testing.T) {
	old := trial.BuildRelease(t, "31cb942")
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: old, Nodes: 1})
	_, js := trial.Connect(t, c.URLs())
	letters := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "LETTERS"}))
	jobs := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.*"}}))
	worker := trial.Must(jobs.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "prüfer", Metadata: map[string]string{"weir.dead_letter": "LETTERS"}}))
	subjects := []string{"jobs.Müller", "jobs.M%C3%BCller"}
	for i, subject := range subjects {
		trial.Must(js.Publish(ctx, subject, nil))
		if err := trial.Must(worker.Next()).Term(); err != nil {
			t.Fatal(err)
		}
		trial.Eventually(ctx, t, "the letter is stored", func(ctx context.Context) error {
			_, err := letters.GetMsg(ctx, uint64(i+1))
			return err
		})
	}
	trial.Upgrade(ctx, t, c.Nodes[0])
	nc, js := trial.Connect(t, c.URLs())
	worker = trial.Must(js.Consumer(ctx, "JOBS", "prüfer"))
	for i, subject := range subjects {
		answer := trial.Must(nc.RequestWithContext(ctx, "$JS.API.STREAM.MSG.RETURN.LETTERS", fmt.Appendf(nil, `{"seq":%d,"to_consumer":true}`, i+1)))
		if m, err := worker.Next(); err != nil || m.Subject() != subject {
			t.Errorf("the letter of %s comes back as %v, %v: %s", subject, m, err, answer.Data)
		}
	}
}
