package groupstate

import (
	"testing"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// TestLevel: a machine knows whether its log has entries that older servers do not understand, also
// when the state has no trace of them any more.
func TestLevel(t *testing.T) {
	by := consumer.Holder{Group: 9, Term: 1, Number: 1}
	for name, c := range map[string]struct {
		use  func(w *world)
		want int
	}{
		"plain consumer": {func(w *world) {
			var ops consumer.Ops
			ops.Ack(1)
			w.delta(w.m.Consumer("C"), &ops)
		}, 0},
		"ordered consumer": {func(w *world) {
			cfg := api.ConsumerConfig{Name: "O", Durable: "O", AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.order_by": "subject"}}
			w.do(&ConsumerCreate{Time: 2, Options: true, Config: cfg})
			w.do(&ConsumerDelete{Name: "O"})
		}, OptionsLevel},
		"held delivery": {func(w *world) {
			var ops consumer.Ops
			ops.Hold(1, by)
			w.delta(w.m.Consumer("C"), &ops)
		}, AckPublishLevel},
		"publish with acks": {func(w *world) {
			w.do(&StoreAndAck{Time: 3, By: by, Body: AppendMessage(nil, "s.b", nil, nil)})
		}, AckPublishLevel},
		"exact headers": {func(w *world) {
			w.apply(Append(nil, Origin{}, &Raise{Level: ExactLevel}))
			if again, err := New(w.store, 0); err != nil || !again.Stream().ExactHeaders || !w.m.Stream().ExactHeaders {
				w.t.Errorf("headers are not taken exactly: %v", err)
			}
		}, ExactLevel},
		"filters that cross": {func(w *world) {
			cfg := api.ConsumerConfig{Name: "X", Durable: "X", FilterSubjects: []string{"s.a.*", "s.*.a"}}
			if r := w.do(&ConsumerCreate{Time: 2, Config: cfg}); r.Err == nil {
				w.t.Error("a command for replicas of every release creates the consumer")
			}
			w.do(&ConsumerCreate{Time: 2, Config: cfg, Limits: consumer.Limits{Relaxed: true}})
		}, ConsumerLevel},
		"reset to the last messages": {func(w *world) { w.do(&ConsumerReset{Name: "C", Lasts: true}) }, ConsumerLevel},
	} {
		t.Run(name, func(t *testing.T) {
			w := &world{t: t}
			w.reset(api.FileStorage)
			cfg, refused := stream.Check(api.StreamConfig{Name: "S", Subjects: []string{"s.*"}}, stream.Limits{}, false)
			if refused != nil {
				t.Fatal(refused)
			}
			w.do(&Init{Config: cfg, Created: 1})
			w.do(&ConsumerCreate{Time: 2, Config: api.ConsumerConfig{Name: "C", Durable: "C", AckPolicy: api.AckExplicit}})
			w.apply(AppendMessage(AppendPublish(nil, Origin{}, 2), "s.a", nil, nil))
			var ops consumer.Ops
			ops.Deliver(2, 1, []uint64{1})
			w.delta(w.m.Consumer("C"), &ops)
			c.use(w)
			if got := w.m.Level(); got != c.want {
				t.Errorf("level %d, want %d", got, c.want)
			}
		})
	}
}

// A snapshot brings the level of a later release without the entry that has raised it.
func TestStoreOfUnknownLevelIsRefused(t *testing.T) {
	w := &world{t: t}
	w.reset(api.FileStorage)
	w.store.Set(keyLevel, []byte{base.Format + 1})
	if _, err := New(w.store, 0); err == nil || base.IsCorrupt(err) {
		t.Errorf("the store opens with %v, want an error that is no corruption", err)
	}
}
