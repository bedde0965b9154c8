package runner

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
)

var (
	holder = consumer.Holder{Group: 5, Term: 2, Number: 1}
	other  = consumer.Holder{Group: 5, Term: 2, Number: 2}
)

// hold asks the runner to hold a delivery, and returns the answer: "held", "busy", the error code,
// or "" if there is no answer yet.
func (w *world) hold(deliveries, seq uint64, by consumer.Holder) (said string) {
	w.run.Hold(Ack{Stream: seq, Consumer: seq, Deliveries: deliveries}, by, func(err error) {
		switch refused := apierr.From(err); {
		case err == nil:
			said = "held"
		case errors.Is(err, ErrBusy):
			said = "busy"
		default:
			said = fmt.Sprint(refused.ErrCode)
		}
	})
	w.settle()
	return said
}

// outcome applies the outcome of a publish to the replicated state, as the stream's group does.
func (w *world) outcome(seq uint64, by consumer.Holder, stored bool) {
	w.set(func() { w.state.Settle(time.Now().UnixNano(), seq, by, stored, origin{w}) })
	w.run.Settled(seq, by, stored)
	w.settle()
}

func TestHold(t *testing.T) {
	explicit := api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: time.Second}
	for _, c := range []struct {
		name   string
		config api.ConsumerConfig
		before func(w *world) // runs after message 1 was delivered
		want   string
	}{
		{"pending", explicit, func(*world) {}, "held"},
		{"acknowledged", explicit, func(w *world) { w.ack(1, 1, 1, "", "") }, "60001"},
		{"terminated", explicit, func(w *world) { w.ack(1, 1, 1, "+TERM", "") }, "60001"},
		{"ack wait over", explicit, func(w *world) { w.after(time.Second) }, "held"},
		{"in progress", explicit, func(w *world) {
			w.after(900 * time.Millisecond)
			w.ack(1, 1, 1, "+WPI", "")
			w.after(900 * time.Millisecond)
		}, "held"},
		{"delivered again", explicit, func(w *world) { w.after(time.Second); w.pull("b", "1") }, "held"},
		{"nak", explicit, func(w *world) { w.ack(1, 1, 1, "-NAK", "") }, "held"},
		{"held by another", explicit, func(w *world) { w.hold(1, 1, other) }, "busy"},
		{"held already", explicit, func(w *world) { w.hold(1, 1, holder) }, "held"},
		{"a later delivery held by another", explicit, func(w *world) {
			w.after(time.Second)
			w.pull("b", "1")
			w.hold(2, 1, other)
		}, "busy"},
		{"no contact", explicit, func(w *world) { w.set(func() { w.dead = true }) }, "busy"},
		{"not committed", explicit, func(w *world) { w.set(func() { w.stalled = true }) }, ""},
		{"ack all", api.ConsumerConfig{AckPolicy: api.AckAll}, func(*world) {}, "60003"},
		{"after a runner that was lost", explicit, func(w *world) { w.takeOver() }, "held"},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, c.config, func(w *world) {
				w.publish("s", "a")
				w.pull("a", "1")
				c.before(w)
				if got := w.hold(1, 1, holder); got != c.want {
					t.Errorf("%q, want %q", got, c.want)
				}
			})
		})
	}
}

// TestSettling checks that a held delivery is not redelivered until the outcome of its publish is
// known, even across changes of runner. Acks also wait for the outcome.
func TestSettling(t *testing.T) {
	for _, stored := range []bool{true, false} {
		t.Run(fmt.Sprint("stored ", stored), func(t *testing.T) {
			bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: time.Second}, func(w *world) {
				w.publish("s", "a")
				w.pull("a", "1")
				w.hold(1, 1, holder)
				w.lines()
				w.pull("b", `{"batch":2}`)
				w.after(5 * time.Second)
				w.ack(1, 1, 1, "-NAK", "")
				w.after(time.Second)
				w.takeOver()
				w.pull("b", `{"batch":2}`)
				w.after(5 * time.Second)
				w.replaceRunner()
				w.ack(1, 1, 1, "", "confirm")
				w.replaceRunner()
				w.after(5 * time.Second)
				w.want()
				w.outcome(1, other, stored)
				w.want()
				w.outcome(1, holder, stored)
				w.want("16000 confirm  ") // if the publish was refused, the ack counts
				w.after(5 * time.Second)
				w.want()
				if n := w.state.NumAckPending(); n != 0 || !w.released[1] {
					t.Errorf("%d messages pending", n)
				}
			})
		})
	}
}

// TestLateResult publishes a result when its message is about to be redelivered. No client receives
// the message while the publish holds it.
func TestLateResult(t *testing.T) {
	for _, metadata := range []map[string]string{nil, {"weir.order_by": "subject"}} {
		for _, pulled := range []bool{false, true} { // if pulled, the redelivery waits for its commit
			bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: time.Second, MaxDeliver: 5, Metadata: metadata}, func(w *world) {
				w.publish("s", "a")
				w.pull("a", "1")
				w.after(2 * time.Second)
				w.lines()
				w.set(func() { w.stalled = true })
				if pulled {
					w.pull("b", "1")
				}
				w.hold(1, 1, holder)
				w.pull("c", "1")
				w.set(func() { w.stalled = false })
				w.commit()
				w.after(5 * time.Second)
				w.outcome(1, holder, true)
				w.want()
				if n := w.state.NumAckPending(); n != 0 {
					t.Errorf("%d messages pending", n)
				}
			})
		}
	}
}

// TestReleased checks that a refused publish gives the client a full ack wait again.
func TestReleased(t *testing.T) {
	bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: time.Second}, func(w *world) {
		w.publish("s", "a")
		w.pull("a", "1")
		w.hold(1, 1, holder)
		w.lines()
		w.pull("b", "1")
		w.after(5 * time.Second)
		w.outcome(1, holder, false)
		w.after(900 * time.Millisecond)
		if got := w.hold(1, 1, other); got != "held" {
			t.Errorf("held again: %s", got)
		}
		w.outcome(1, other, false)
		w.after(900 * time.Millisecond)
		w.want()
		w.after(100 * time.Millisecond)
		w.want("6900 b s 2.1.2.T.0 a")
	})
}

// TestHoldComesTooLate evicts a message while a client's hold on it is uncommitted, so that the
// publish of its dead letter holds it first. The client's publish must be refused. Otherwise there
// would be both a letter and a result.
func TestHoldComesTooLate(t *testing.T) {
	bubble(t, expiredToo(api.ConsumerConfig{AckWait: time.Second}), func(w *world) {
		w.publish("s", "a")
		w.pull("a", "1")
		w.set(func() { w.stalled = true })
		said := ""
		w.run.Hold(Ack{Stream: 1, Consumer: 1, Deliveries: 1}, holder, func(err error) { said = fmt.Sprint(apierr.From(err)) })
		w.settle()
		w.evict(1)
		w.set(func() {
			if !w.state.Take(1, other) {
				t.Error("the letter cannot be stored")
			}
		})
		w.commit()
		w.run.GivenUp(1)
		w.settle()
		if by, _ := w.state.HolderOf(1); by != other || !strings.Contains(said, "left its stream") {
			t.Errorf("held by %v, the publisher is told %s", by, said)
		}
		w.outcome(1, other, true)
		if n := w.run.Status().AckPending + w.state.NumAckPending(); n != 0 || len(w.run.holds) != 0 {
			t.Errorf("%d messages pending, %d settling", n, len(w.run.holds))
		}
	})
}

// TestRefusedPublishOfWhatLeft evicts a message while a publish holds it, and then refuses the
// publish. The message then waits for its dead letter, and is not redelivered.
func TestRefusedPublishOfWhatLeft(t *testing.T) {
	bubble(t, expiredToo(api.ConsumerConfig{AckWait: time.Second, MaxDeliver: 1}), func(w *world) {
		w.publish("s", "a")
		w.pull("a", "1")
		w.hold(1, 1, holder)
		w.evict(1)
		w.run.GivenUp(1)
		w.settle()
		w.outcome(1, holder, false)
		w.after(5 * time.Second)
		if n, told := w.run.Status().AckPending, w.events(); n != 1 || w.deadOf(1) != "evicted" || len(told) != 1 {
			t.Errorf("%d messages pending, %q, told %+v", n, w.deadOf(1), told)
		}
	})
}
