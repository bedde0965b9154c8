package runner

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/stream/storetest"
)

// letterStored updates the replicated state as if the dead letter of a message had been stored.
func (w *world) letterStored(seq uint64) {
	w.t.Helper()
	w.set(func() {
		if !w.state.Take(seq, holder) {
			w.t.Errorf("message %d is held", seq)
		}
	})
	w.outcome(seq, holder, true)
}

// deadOf returns the reason why a message was given up, from the replicated state. It returns "" if
// the message does not wait for a letter.
func (w *world) deadOf(seq uint64) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	d, _ := w.state.DeadOf(seq)
	return d.Reason
}

// TestGivenUpWaitsForLetter: a message that is given up stays pending until its letter is stored.
// It is not delivered again, whoever runs the consumer, and its key waits.
func TestGivenUpWaitsForLetter(t *testing.T) {
	long := strings.Repeat("x", 2*maxReason)
	for _, c := range []struct {
		name   string
		giveUp func(w *world) // runs after message 1 was delivered
		reason string
		event  EventKind
	}{
		{"last delivery", func(w *world) { w.after(time.Second); w.pull("b", "1"); w.after(time.Second) }, "max_deliver", EventMaxDeliveries},
		{"nak of the last delivery", func(w *world) { w.after(time.Second); w.pull("b", "1"); w.ack(2, 1, 2, "-NAK", "") }, "max_deliver", EventMaxDeliveries},
		{"terminated", func(w *world) { w.ack(1, 1, 1, "+TERM", "") }, "terminated", EventTerminated},
		{"terminated for a reason", func(w *world) { w.ack(1, 1, 1, "+TERM a\r\nb\xff", "") }, "terminated: a  b", EventTerminated},
		{"a long reason", func(w *world) { w.ack(1, 1, 1, "+TERM "+long, "") }, "terminated: " + long[:maxReason], EventTerminated},
	} {
		for _, inOrder := range []bool{false, true} {
			cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: time.Second, MaxDeliver: 2, Metadata: map[string]string{consumer.DeadLetterOption: "letters"}}
			name := c.name
			if inOrder {
				cfg.Metadata["weir.order_by"] = "subject"
				name += " in order"
			}
			t.Run(name, func(t *testing.T) {
				bubble(t, cfg, func(w *world) {
					w.publish("s", "bad")
					w.pull("a", "1")
					c.giveUp(w)
					if got := w.deadOf(1); got != c.reason {
						t.Fatalf("reason %q", got)
					}
					if e := w.events(); e[len(e)-1].Kind != c.event {
						t.Errorf("told %+v", e)
					}
					w.lines()
					w.publish("s", "behind")
					w.publish("other", "other")
					for range 2 {
						w.pull("c", `{"batch":3,"expires":1000000000}`)
						w.ack(9, 1, 9, "", "late")
						w.ack(9, 1, 9, "-NAK", "")
						w.ack(9, 1, 9, "+TERM", "")
						w.after(5 * time.Second)
						w.takeOver()
					}
					for _, line := range w.lines() {
						if strings.HasSuffix(line, " bad") || inOrder && strings.HasSuffix(line, " behind") || strings.Contains(line, "late") {
							t.Errorf("on the wire: %s", line)
						}
					}
					if len(w.events()) > 2 { // the advisories of the other two messages
						t.Error("told again")
					}
					w.letterStored(1)
					if n := w.run.Status().AckPending; w.deadOf(1) != "" || !w.released[1] || n != w.state.NumAckPending() {
						t.Errorf("%q, released: %t, %d pending, %d in the state", w.deadOf(1), w.released[1], n, w.state.NumAckPending())
					}
					if inOrder {
						w.pull("d", "1")
						if got := w.lines(); len(got) != 1 || !strings.HasSuffix(got[0], " behind") {
							t.Errorf("after the letter was stored: %q", got)
						}
					}
				})
			})
		}
	}
}

// evict removes a message as a stream limit would, while the consumer works on it.
func (w *world) evict(seq uint64) {
	w.t.Helper()
	w.set(func() {
		if !w.state.KeepsCopy(seq) {
			w.t.Errorf("message %d is not copied", seq)
		}
		w.state.Leave(seq, consumer.Dead{Time: 1, Reason: "evicted"}, nil, storetest.New())
	})
	w.store.remove(seq)
}

func expiredToo(cfg api.ConsumerConfig) api.ConsumerConfig {
	cfg.AckPolicy = api.AckExplicit
	cfg.Metadata = map[string]string{consumer.DeadLetterOption: "letters", "weir.dead_letter_expired": "true"}
	return cfg
}

// TestCopiesCountAsPending checks that an evicted message that waits for its letter counts toward
// max_ack_pending, in whatever order the runner is notified. Otherwise a full dead letter stream
// would let the copies of such messages grow without bound.
func TestCopiesCountAsPending(t *testing.T) {
	for name, tell := range map[string]func(w *world, seq uint64){
		"stored first":   func(w *world, seq uint64) { w.run.Stored(); w.settle(); w.run.GivenUp(seq) },
		"given up first": func(w *world, seq uint64) { w.run.GivenUp(seq); w.settle(); w.run.Stored() },
		"due first":      func(w *world, seq uint64) { w.after(time.Second); w.run.GivenUp(seq) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, expiredToo(api.ConsumerConfig{AckWait: time.Second, MaxAckPending: 2}), func(w *world) {
				w.publish("s", "a", "b", "c", "d")
				w.pull("a", "2")
				w.lines()
				w.pull("b", "4")
				for seq := range uint64(2) {
					w.evict(seq + 1)
				}
				for seq := range uint64(2) {
					tell(w, seq+1)
					w.settle()
				}
				w.after(5 * time.Second)
				w.want()
				if n, told := w.run.Status().AckPending, len(w.events()); n != 2 || told != 2 {
					t.Errorf("%d messages pending, %d advisories", n, told)
				}
				w.letterStored(1)
				if got := w.lines(); len(got) != 1 || !strings.HasSuffix(got[0], " c") {
					t.Errorf("after a letter was stored: %q", got)
				}
			})
		})
	}
}

// TestAckOfWhatLeft evicts a message while its ack is not yet committed. Either the ack counts and
// is confirmed, or the message becomes a dead letter.
func TestAckOfWhatLeft(t *testing.T) {
	for _, taken := range []bool{false, true} {
		t.Run(fmt.Sprint("letter under way ", taken), func(t *testing.T) {
			bubble(t, expiredToo(api.ConsumerConfig{AckWait: time.Second}), func(w *world) {
				w.publish("s", "a")
				w.pull("a", "1")
				w.lines()
				w.set(func() { w.stalled = true })
				w.ack(1, 1, 1, "", "confirm")
				w.evict(1)
				w.run.GivenUp(1)
				if taken {
					w.set(func() { w.state.Take(1, other) })
				}
				w.commit()
				w.set(func() { w.stalled = false })
				if !taken {
					w.want("0 confirm  ")
				} else {
					w.ack(1, 1, 1, "", "again")
					w.want()
					if n := w.run.Status().AckPending; n != 1 || w.deadOf(1) != "evicted" {
						t.Errorf("%d messages pending, %q", n, w.deadOf(1))
					}
					w.outcome(1, other, true)
					w.ack(1, 1, 1, "", "letter")
					w.want()
				}
				if n := w.run.Status().AckPending + w.state.NumAckPending(); n != 0 || w.deadOf(1) != "" {
					t.Errorf("%d messages pending, %q", n, w.deadOf(1))
				}
			})
		})
	}
}

// TestLeftBeforeItsDelivery evicts a message before its delivery is committed. No copy exists for a
// letter, so no client receives the message, and the next message of its key is delivered.
func TestLeftBeforeItsDelivery(t *testing.T) {
	for _, order := range []string{"", "subject"} {
		t.Run("order "+order, func(t *testing.T) {
			cfg := expiredToo(api.ConsumerConfig{MaxDeliver: 2})
			if order != "" {
				cfg.Metadata["weir.order_by"] = order
			}
			bubble(t, cfg, func(w *world) {
				w.set(func() { w.stalled = true })
				w.publish("s", "gone")
				w.pull("a", `{"batch":1,"expires":5000000000}`)
				w.store.remove(1)
				w.publish("s", "next")
				w.set(func() { w.stalled = false })
				w.commit()
				w.settle()
				if got := w.lines(); len(got) != 1 || !strings.HasSuffix(got[0], " next") {
					t.Errorf("on the wire: %q", got)
				}
				if _, waits := w.state.PendingOf(1); waits {
					t.Error("the message is still pending")
				}
			})
		})
	}
}

// An ack turns out to be too late after the idle runner has freed its memory.
func TestAckIsTakenBackAfterIdleTime(t *testing.T) {
	bubble(t, expiredToo(api.ConsumerConfig{}), func(w *world) {
		w.publish("s", make([]string, 100)...)
		w.pull("a", "100")
		w.set(func() { w.stalled = true })
		for seq := range uint64(100) {
			w.ack(1, seq+1, seq+1, "", "")
		}
		w.evict(1)
		w.set(func() { w.state.Take(1, other) })
		w.after(idleShrink + time.Second)
		w.resume()
		if n := w.run.Status().AckPending; n != 1 {
			t.Errorf("%d messages are pending", n)
		}
	})
}

// A second ack of a deleted message must not count, or it would hide the loss of another message.
func TestDeletedMessageIsAcknowledgedOnce(t *testing.T) {
	bubble(t, explicit(), func(w *world) {
		w.publish("s", "a", "b")
		w.pull("a", "2")
		for seq := range uint64(2) {
			w.store.remove(seq + 1)
			w.run.Gone(seq + 1)
		}
		w.settle()
		w.ack(1, 1, 1, "", "")
		w.ack(1, 1, 1, "", "")
		if acked := w.run.totals.Acked; acked != 1 {
			t.Errorf("%d messages count as acknowledged", acked)
		}
	})
}

// The dead letter is stored already when the runner learns that an ack was too late.
func TestLateAckIsNotConfirmedWhenRepeated(t *testing.T) {
	bubble(t, expiredToo(api.ConsumerConfig{}), func(w *world) {
		w.publish("s", "a")
		w.pull("a", "1")
		w.ack(1, 1, 1, "", "")
		w.lines()
		w.run.TooLate([]uint64{1})
		w.ack(1, 1, 1, "", "again")
		w.want()
	})
}
