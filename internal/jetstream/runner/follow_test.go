package runner

import (
	"fmt"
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

func TestRapidFetchesDrawNoConsumer(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name             string
		pause            time.Duration
		clients, inboxes int
		waits, draws     bool
	}{
		{name: "rapid", pause: 80 * ms, clients: 1, inboxes: 1000},
		{name: "two rapid workers", pause: 40 * ms, clients: 2, inboxes: 1000},
		{name: "slow", pause: 200 * ms, clients: 1, inboxes: 1000, draws: true},
		{name: "waiting", pause: 80 * ms, clients: 1, inboxes: 1000, waits: true, draws: true},
		{name: "two that consume", pause: 40 * ms, clients: 2, inboxes: 2, draws: true},
	} {
		bubble(t, api.ConsumerConfig{Durable: "C", AckPolicy: api.AckNone}, func(w *world) {
			conns := []*fakeConnection{{id: 1}, {id: 2}}
			for i := range int(22 * time.Second / c.pause) {
				if i > 0 || !c.waits {
					w.publish("s", "x")
				}
				conn := conns[i%c.clients]
				w.run.Pull(PullRequest{Reply: fmt.Sprint("in", i%c.inboxes), Client: conn.Client(), Connection: conn, From: &source{}})
				w.after(c.pause)
			}
			if got := w.run.Status().Workers; got.Steady != c.draws {
				w.t.Errorf("%s: the workers are %+v", c.name, got)
			}
		})
	}
}
