package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// schedules is a work queue with delayed jobs and a repeated one. Its worker takes only the
// subjects of the jobs, and not those of their schedules.
type schedules struct {
	js            jetstream.JetStream
	queue, mirror jetstream.Stream
	delayed       arrivals
	repeats       atomic.Int64
}

func startSchedules(ctx context.Context, t *testing.T, js jetstream.JetStream, replicas int) *schedules {
	s := &schedules{js: js, queue: trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{
		Name: "PLANNED", Subjects: []string{"plan.*", "due.*"}, Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true, Replicas: replicas,
	}))}
	s.mirror = trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "PLANNED"}, Replicas: replicas}))
	worker := trial.Must(s.queue.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker", FilterSubject: "due.*", AckWait: 2 * time.Second}))
	t.Cleanup(trial.Must(worker.Consume(func(m jetstream.Msg) {
		if m.Subject() == "due.repeated" {
			s.repeats.Add(1)
		} else {
			s.delayed.add(m.Data())
		}
		_ = m.Ack() // an ack that fails only makes the job come again
	})).Stop)
	if err := errors.Join(s.plan(ctx, "repeated", "@every 1s", "due.repeated"), s.plan(ctx, "far", after(1000*time.Hour), "due.delayed")); err != nil {
		t.Fatal(err)
	}
	return s
}

func after(d time.Duration) string { return "@at " + time.Now().Add(d).UTC().Format(time.RFC3339) }

func (s *schedules) plan(ctx context.Context, name, when, target string) error {
	header := nats.Header{"Nats-Schedule": {when}, "Nats-Schedule-Target": {target}}
	_, err := s.js.PublishMsg(ctx, &nats.Msg{Subject: "plan." + name, Header: header, Data: []byte(name)})
	return err
}

// delay adds a job whose delay is long enough for a server to restart meanwhile.
func (s *schedules) delay(ctx context.Context, n int) error {
	return s.plan(ctx, strconv.Itoa(n), after(4*time.Second), "due.delayed")
}

// finish checks that the schedules outlast their copies, and that each repeated job reaches the
// worker. All delayed jobs must have arrived.
func (s *schedules) finish(ctx context.Context, t *testing.T) {
	last, repeats := trial.Must(s.queue.Info(ctx)).State.LastSeq, s.repeats.Load()
	trial.Eventually(ctx, t, "the mirror has the queue's messages, and the job repeats", func(ctx context.Context) error {
		info, err := s.mirror.Info(ctx)
		if err == nil && (info.State.LastSeq < last || s.repeats.Load() < repeats+2) {
			err = fmt.Errorf("it has %d of %d, and the job has run %d times", info.State.LastSeq, last, s.repeats.Load()-repeats)
		}
		return err
	})
	if err := s.queue.Purge(ctx, jetstream.WithPurgeSubject("plan.repeated")); err != nil {
		t.Fatal(err)
	}
	trial.Eventually(ctx, t, "only the far schedule is left", func(ctx context.Context) error {
		info, err := s.queue.Info(ctx, jetstream.WithSubjectFilter(">"))
		if err != nil {
			return err
		}
		return expect(fmt.Sprint(info.State.Subjects), "map[plan.far:1]")
	})
	t.Logf("the repeated job has run %d times", s.repeats.Load())
}
