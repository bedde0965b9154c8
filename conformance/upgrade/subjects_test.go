package upgrade

import (
	"context"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// Before the finish, a server with many subjects is killed. Its store has sealed subjects and a
// large open area. The last release must open it, and find each subject's messages.
func TestManySubjectsGoBackAfterAKill(t *testing.T) {
	const each, limit = 5, 450_000
	last := trial.BuildRelease(t, trial.LastRelease)
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: last, Nodes: 1})
	node := c.Nodes[0]
	upgradeTogether(ctx, t, c)
	_, js := trial.Connect(t, node.URL())
	trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"ev.>"}, MaxMsgs: limit}))
	subjectOf := func(seq int) string { return fmt.Sprintf("ev.%d.%d", seq%1000, (seq-1)/(1000*each)) }
	published := 0
	publish := func(n int) {
		_, js := trial.Connect(t, node.URL())
		for range n / 1000 {
			var acks []jetstream.PubAckFuture
			for range 1000 {
				published++
				acks = append(acks, trial.Must(js.PublishAsync(subjectOf(published), nil)))
			}
			awaitAcks(t, acks)
		}
	}
	check := func() {
		_, js := trial.Connect(t, node.URL())
		var s jetstream.Stream
		trial.Eventually(ctx, t, "the stream answers", func(ctx context.Context) (err error) {
			s, err = js.Stream(ctx, "S")
			return err
		})
		want := map[string]uint64{}
		for seq := published - limit + 1; seq <= published; seq++ {
			want[subjectOf(seq)]++
		}
		state := trial.Must(s.Info(ctx, jetstream.WithSubjectFilter(">"))).State
		if state.Msgs != limit || state.NumSubjects != uint64(len(want)) || fmt.Sprint(state.Subjects) != fmt.Sprint(want) {
			t.Fatalf("%d messages on %d subjects, of which %d are listed; want %d", state.Msgs, state.NumSubjects, len(state.Subjects), len(want))
		}
		for _, seq := range []int{published - limit + 1, published - limit/2, published} {
			one := trial.Must(s.CreateConsumer(ctx, jetstream.ConsumerConfig{FilterSubject: subjectOf(seq)}))
			m := trial.Must(one.Next())
			if got := trial.Must(m.Metadata()).NumPending + 1; m.Subject() != subjectOf(seq) || got != want[m.Subject()] {
				t.Fatalf("a consumer of %s gets %d messages of %s", subjectOf(seq), got, m.Subject())
			}
		}
	}
	killAndStart := func(program string) {
		node.Kill()
		node.Replace(program)
		if err := c.Start(ctx); err != nil {
			t.Fatal(err)
		}
	}
	publish(limit + 2000)
	trial.Upgrade(ctx, t, node) // a stop makes a checkpoint, so the log does not bring these back
	publish(20_000)
	for _, program := range []string{last, trial.Weir} {
		killAndStart(program)
		check()
		publish(20_000)
		check()
	}
}
