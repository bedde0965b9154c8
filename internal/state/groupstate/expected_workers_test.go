package groupstate

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
	"weir/internal/state/stream/storetest"
)

func startQueue(t *testing.T, level int) *world {
	w := &world{t: t}
	w.reset("")
	cfg, refused := stream.Check(api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Retention: api.WorkQueueRetention}, stream.Limits{}, false)
	if refused != nil {
		t.Fatal(storetest.ErrorText(refused))
	}
	w.do(&Init{Config: cfg, Created: w.now})
	w.apply(Append(nil, Origin{}, &Raise{Level: level}))
	return w
}

func (w *world) put(cfg api.ConsumerConfig) *consumer.Consumer {
	w.t.Helper()
	if r := w.do(&ConsumerCreate{Time: w.now, Config: cfg, Runner: self}); r.Err != nil {
		w.t.Fatal(r.Err)
	}
	return w.m.Consumer(cfg.Name)
}

func workerOn(filter string) api.ConsumerConfig {
	return api.ConsumerConfig{Name: "w", Durable: "w", AckPolicy: api.AckExplicit, FilterSubject: filter}
}

// finish stores a job, and lets a consumer deliver and acknowledge it.
func (w *world) finish(name, subject string) {
	w.apply(AppendMessage(AppendPublish(nil, Origin{}, w.now), subject, nil, nil))
	c, seq := w.m.Consumer(name), w.store.State().LastSeq
	var ops consumer.Ops
	ops.Deliver(w.now, c.Delivered.Consumer+1, []uint64{seq})
	ops.Ack(seq)
	w.delta(c, &ops)
}

func TestWorkerThatWasDeletedDaysAgo(t *testing.T) {
	for level, want := range map[int]uint64{SafeQueueLevel: 0, SafeChangeLevel: 2} {
		w := startQueue(t, level)
		w.put(workerOn("s.>"))
		w.put(api.ConsumerConfig{Name: "JS_SRC_a", DeliverSubject: "d", Direct: true, Sourcing: true, FlowControl: true, Heartbeat: time.Second})
		w.do(&ConsumerDelete{Name: "w", Time: w.now})
		w.now += int64(48 * time.Hour)
		w.finish("JS_SRC_a", "s.a")
		w.apply(Append(nil, Origin{}, &Raise{Level: SafeChangeLevel}))
		w.finish("JS_SRC_a", "s.a")
		if n := w.store.State().Msgs; n != want {
			t.Errorf("deleted at level %d: the queue has %d jobs, want %d", level, n, want)
		}
	}
}

// Replicas of 0.10.0 would not go back.
func TestWorkerGoesBackOnlyFromItsLevelOn(t *testing.T) {
	for level, want := range map[int]uint64{SafeQueueLevel: 2, SafeChangeLevel: 0} {
		w := startQueue(t, level)
		w.put(workerOn("s.a"))
		w.apply(AppendMessage(AppendPublish(nil, Origin{}, w.now), "s.b", nil, nil))
		w.finish("w", "s.a")
		if at := w.put(workerOn("s.>")).Position(); at != want {
			t.Errorf("level %d: the worker is at %d, want %d", level, at, want)
		}
	}
}
