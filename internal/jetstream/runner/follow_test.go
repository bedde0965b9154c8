package runner

import (
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// The fakes move no consumer. Package endtoend tests how consumers follow their workers.

func (*world) ListenerNode(string, string) base.NodeID     { return 1 }
func (*benchNode) ListenerNode(string, string) base.NodeID { return 0 }
func (*world) Drawn(*Runner)                               {}
func (*benchNode) Drawn(*Runner)                           {}

func TestWorkersThatDrawTheirConsumer(t *testing.T) {
	conn := &fakeConnection{id: 1}
	pull := func(w *world, _ uint64) {
		w.run.Pull(PullRequest{Reply: "in", Client: conn.Client(), Connection: conn, From: &source{}})
	}
	listen := func(*world, uint64) {}
	for _, c := range []struct {
		name  string
		cfg   api.ConsumerConfig
		work  func(w *world, seq uint64) // runs after each publish
		draws bool
	}{
		{name: "pull", work: pull, draws: true},
		{name: "push", cfg: api.ConsumerConfig{DeliverSubject: "d"}, work: listen, draws: true},
		{name: "MQTT", cfg: api.ConsumerConfig{DeliverSubject: mqttSubjects + "d"}, work: listen},
		{name: "bits a second", cfg: api.ConsumerConfig{DeliverSubject: "d", RateLimit: 1 << 20}, work: listen},
		{name: "original speed", cfg: api.ConsumerConfig{ReplayPolicy: api.ReplayOriginal}, work: pull},
		{name: "+NXT", work: func(w *world, seq uint64) {
			if seq == 1 {
				pull(w, seq)
				w.settle()
			}
			w.run.Ack(Ack{Stream: seq, Consumer: seq, Deliveries: 1, Reply: "in", Payload: NextWord, From: conn})
		}},
		{name: "Weir-Ack", work: func(w *world, seq uint64) {
			pull(w, seq)
			w.settle()
			w.hold(1, seq, holder)
		}},
		{name: "after a failed move", work: func(w *world, seq uint64) {
			if seq == 1 {
				w.run.Drain(DrainTime, func() {})
			}
			pull(w, seq)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.cfg.Durable, c.cfg.AckPolicy = "C", api.AckExplicit
			bubble(t, c.cfg, func(w *world) {
				const messages = 50
				for i := range uint64(messages) {
					w.publish("s", "x")
					c.work(w, i+1)
					w.after(500 * time.Millisecond)
				}
				if got := w.run.Status().Workers; got.Steady != c.draws || w.delivered().Stream != messages {
					w.t.Errorf("the workers are %+v after %v", got, w.delivered())
				}
			})
		})
	}
}
