package runner

import (
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/limits"
	"weir/internal/protocol/api"
)

// A client can send faster than a runner can process. Events of any kind that do not fit into the
// inbox are dropped.
func TestInboxIsBounded(t *testing.T) {
	sched := NewScheduler(base.SystemClock, limits.Sizing{}) // no worker empties the inbox
	defer sched.Stop()
	cfg := explicit()
	for name, send := range map[string]func(r *Runner){
		"pulls":                func(r *Runner) { r.Pull(PullRequest{Reply: "in"}) },
		"flow control replies": func(r *Runner) { r.FlowReply("$JS.FC.S.C.1", nil) },
	} {
		r := New(&Env{Clock: base.SystemClock}, sched, Identity{}, &cfg, State{})
		for range maxInboxEvents + 100 {
			send(r)
		}
		if n := len(r.in.events); n != maxInboxEvents {
			t.Errorf("%s: %d wait, where %d are allowed", name, n, maxInboxEvents)
		}
	}
}

// While nothing commits, a client can request any number of ack confirmations. The runner keeps a
// bounded number of them, and sends those after the commit.
func TestConfirmationsAreBounded(t *testing.T) {
	bubble(t, explicit(), func(w *world) {
		w.publish("s", "1")
		w.pull("a", "1")
		w.set(func() { w.wire, w.stalled = nil, true })
		for range maxAwaited / 1000 * 2 {
			for range 1000 {
				w.run.Ack(Ack{Stream: 1, Consumer: 1, Deliveries: 1, Reply: "r"})
			}
			w.settle()
		}
		if n := len(w.run.deltas.onCommit); n > maxAwaited+1 {
			t.Errorf("%d confirmations are kept", n)
		}
		w.commit()
		w.settle()
		if n := len(w.lines()); n < maxAwaited/2 || n > maxAwaited {
			t.Errorf("%d confirmations came", n)
		}
	})
}

// A consumer of large messages yields its worker to other consumers after a few messages.
func TestTurnsAreBounded(t *testing.T) {
	bubble(t, explicit(), func(w *world) {
		const size, msgs = 100 << 10, 60
		for range msgs {
			w.store.add("s", strings.Repeat("x", size))
		}
		n, turns := 0, map[uint64]bool{}
		w.onMsg = func(string, string) {
			n++
			turns[w.run.turn] = true
		}
		w.pull("a", "100")
		if n != msgs || len(turns) < msgs*size/turnBytes {
			t.Errorf("%d messages in %d turns", n, len(turns))
		}
	})
}

// TestHeldBytesAreBounded checks that the runner holds only a few large messages in memory while
// nothing commits, and that all messages are delivered in the end.
func TestHeldBytesAreBounded(t *testing.T) {
	cfg := explicit()
	cfg.MaxDeliver = 5
	bubble(t, cfg, func(w *world) {
		const size, msgs = 1 << 20, 30
		n := 0
		w.onMsg = func(string, string) { n++ }
		for range msgs {
			w.store.add("s", strings.Repeat("x", size))
		}
		w.set(func() { w.stalled = true })
		w.pull("a", "100")
		if kept := w.run.numGated * size; kept > maxGatedBytes+size {
			t.Errorf("%d bytes are kept", kept)
		}
		w.set(func() { w.stalled = false })
		w.commit()
		w.settle()
		if n != msgs {
			t.Errorf("%d messages came, want %d", n, msgs)
		}
	})
}

// TestShortIntervals checks that intervals of one nanosecond, which a client can configure, do not
// keep a worker busy.
func TestShortIntervals(t *testing.T) {
	short := func(set func(c *api.ConsumerConfig)) api.ConsumerConfig {
		cfg := explicit()
		set(&cfg)
		return cfg
	}
	for name, c := range map[string]struct {
		cfg  api.ConsumerConfig
		body string
	}{
		"heartbeat":          {explicit(), `{"batch":9,"expires":1000000000,"idle_heartbeat":1}`},
		"inactive_threshold": {short(func(c *api.ConsumerConfig) { c.InactiveThreshold = 1 }), `{"batch":9,"expires":1000000000}`},
		"ack_wait":           {short(func(c *api.ConsumerConfig) { c.AckWait = 1 }), "1000000"},
		"backoff":            {short(func(c *api.ConsumerConfig) { c.BackOff = []time.Duration{1} }), "1000000"},
	} {
		bubble(t, c.cfg, func(w *world) {
			w.publish("s", "1")
			w.pull("a", c.body)
			before := w.run.sentInTurn
			time.Sleep(10 * time.Microsecond)
			w.settle()
			if n := w.run.sentInTurn - before; n > 5 {
				t.Errorf("%s: %d turns in 10 µs", name, n)
			}
		})
	}
}

func TestHeartbeatTooLong(t *testing.T) {
	bubble(t, explicit(), func(w *world) {
		w.pull("a", `{"batch":1,"expires":1000000000,"idle_heartbeat":4611686018427387904}`)
		w.want("0 a  NATS/1.0 400 Bad Request - heartbeat value too large|")
	})
}
