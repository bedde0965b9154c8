package runner

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// A runner vouches for the replicated state only if it has delivered nothing since it was drained.
func TestHandoverOnlyAfterACompleteDrain(t *testing.T) {
	drain := func(w *world) {
		w.run.Drain(DrainTime, func() {})
		w.settle()
	}
	for name, c := range map[string]struct {
		before func(*world)
		want   bool
	}{
		"drained":     {drain, true},
		"not drained": {func(*world) {}, false},
		"not committed": {func(w *world) {
			w.set(func() { w.stalled = true })
			w.pull("a", "1")
			w.settle()
			drain(w)
		}, false},
		"delivered again": {func(w *world) {
			drain(w)
			w.pull("a", "1")
			w.after(DrainTime + time.Millisecond)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit}, func(w *world) {
				w.publish("s", "1")
				c.before(w)
				told := false
				w.run.CloseForSuccessor(func(Handover) { told = true })
				w.settle()
				if told != c.want {
					w.t.Errorf("the runner hands over: %t", told)
				}
			})
		})
	}
}

// move makes a planned move. It returns the Handover, which the successor has not got yet.
func (w *world) move() (h Handover) {
	w.run.Drain(DrainTime, func() {})
	w.settle()
	w.run.CloseForSuccessor(func(told Handover) { h = told })
	w.settle()
	w.takeOver()
	return h
}

// wantStanding checks what a cancel of the first message finds.
func (w *world) wantStanding(want Standing) {
	w.t.Helper()
	if got := w.run.Withhold(w.t.Context(), "cancel", 1, time.Second); got != want {
		w.t.Errorf("the standing is %d, want %d", got, want)
	}
	w.run.Release(w.t.Context(), "cancel")
}

// The first message of a key is handed back while its worker still has the second.
func TestOrderHoldsAfterAHandover(t *testing.T) {
	for _, delay := range []time.Duration{0, 20 * time.Second, time.Hour} {
		cfg := inOrder(api.ConsumerConfig{})
		cfg.Metadata["weir.order_in_flight"] = "2"
		bubble(t, cfg, func(w *world) {
			w.publish("s.a", "a1", "a2", "a3")
			w.pull("x", "2")
			w.ack(1, 1, 1, "-NAK "+delay.String(), "")
			w.run.TakeHandover(w.move())
			w.wantStanding(Waits)
			w.lines()
			w.pull("y", "9")
			due := max(delay, 30*time.Second) // the end of the second message's ack wait
			w.after(due)
			at := fmt.Sprint(due.Milliseconds())
			w.want(at+" y s.a 2.1.3.T.1 a1", at+" y s.a 2.2.4.T.1 a2")
		})
	}
}

// Without a Handover, a delivery in the future may be a nak, or come from a clock that was ahead.
func TestNakAfterACrash(t *testing.T) {
	for option, c := range map[string]struct {
		value string
		want  api.PendingState
	}{
		"weir.dead_letter": {"dead", api.PendingRetry},
		"weir.order_by":    {"subject", api.PendingInFlight},
	} {
		cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, MaxDeliver: 5, Metadata: map[string]string{option: c.value}}
		bubble(t, cfg, func(w *world) {
			w.publish("s", "1")
			w.pull("a", "1")
			w.ack(1, 1, 1, "-NAK 1h", "")
			w.after(time.Second)
			w.takeOver()
			w.after(DrainTime)
			if list, _ := w.run.Find(w.t.Context(), []uint64{1}); len(list) != 1 || list[0].State != c.want {
				w.t.Errorf("%s: the message is %+v, want %v", option, list, c.want)
			}
			w.wantStanding(Taken)
		})
	}
}

// A Handover lets a job be cancelled only if no worker can be running it.
func TestHandoverFreesOnlyWhatWasHandedBack(t *testing.T) {
	putOff := func(w *world) { w.ack(1, 1, 1, "-NAK 20s", "") }
	for name, c := range map[string]struct {
		until func(*world) Handover // what happens until the Handover arrives
		want  Standing
	}{
		"handed back": {func(w *world) Handover { putOff(w); return w.move() }, Waits},
		"never answered": {func(w *world) Handover {
			w.after(time.Minute)
			return w.move()
		}, Taken},
		"in progress again": {func(w *world) Handover {
			putOff(w)
			h := w.move()
			w.ack(1, 1, 1, "+WPI", "")
			return h
		}, Taken},
		"delivered again": {func(w *world) Handover {
			w.ack(1, 1, 1, "-NAK", "")
			h := w.move()
			w.pull("b", "1")
			return h
		}, Taken},
		"delivered by a runner that was lost since": {func(w *world) Handover {
			w.ack(1, 1, 1, "-NAK", "")
			h := w.move()
			w.set(func() { w.stalled = true })
			w.pull("b", "1")
			w.takeOver()
			return h
		}, Taken},
		"reset meanwhile": {func(w *world) Handover {
			putOff(w)
			w.tune = func(r *Runner) { r.state.Continues = false }
			return w.move()
		}, Taken},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, explicit(), func(w *world) {
				w.publish("s", "1")
				w.pull("a", "1")
				w.run.TakeHandover(c.until(w))
				w.after(DrainTime)
				w.wantStanding(c.want)
			})
		})
	}
}
