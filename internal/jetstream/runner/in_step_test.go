package runner

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// This file has rare ways in which the runner's parts could get out of step, and which the models
// seldom take. The world checks Runner.Inconsistency after each step.

func withOption(name, value string) api.ConsumerConfig {
	return api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: time.Second, Metadata: map[string]string{"weir." + name: value}}
}

// A scan reads messages into the memory of the run and of the guess.
func TestScanEndsRunAndGuess(t *testing.T) {
	for _, option := range []string{"order_by", "fair_by"} {
		bubble(t, withOption(option, "header:Key"), func(w *world) {
			w.publish("s", make([]string, 9)...)
			w.run.post(func(r *Runner) {
				var m msg.Message
				if r.sharing != nil {
					r.sharing.guess.msgs = r.scratch.runMsgs[:2]
				} else {
					r.readNew(&m)
				}
				if _, err := r.scanKeys(5, 9, func(uint64, consumer.Key) bool { return true }); err != nil {
					t.Error(err)
				}
				if r.sharing != nil && len(r.sharing.guess.msgs) > 0 || r.order != nil && (r.readNew(&m) != ready || m.Seq != 1) {
					t.Errorf("%s: overwritten messages are still in use", option)
				}
			})
			w.settle()
		})
	}
}

func TestRepeatedAckIsConfirmedBesideLetters(t *testing.T) {
	bubble(t, withOption("dead_letter", "dead"), func(w *world) {
		w.publish("s", "x")
		w.sentOf(1)
		w.ack(1, 1, 1, "", "")
		w.ack(1, 1, 1, "", "again")
		w.want("0 again  ")
	})
}

// A late progress report revives a delivery whose worker the runner has forgotten.
func TestLateProgressOfForgottenWorker(t *testing.T) {
	bubble(t, withOption("worker_in_flight", "1"), func(w *world) {
		w.publish("s", "x")
		w.sentOf(1)
		w.after(time.Second)
		w.ack(1, 1, 1, "+WPI", "")
		w.pull("b", "1")
		w.want()
	})
}

// A pull waits again after the link to its worker was lost while its message was at the gate.
func TestLinkIsLostAtTheGate(t *testing.T) {
	bubble(t, withOption("retry_after", "1s"), func(w *world) {
		c := &fakeConnection{w: w}
		w.publish("s", "x")
		w.set(func() { w.stalled = true })
		w.run.Pull(PullRequest{Reply: "in", Client: c.Client(), Connection: c})
		w.settle()
		c.watches[0](News{Lost: true})
		w.settle()
		w.set(func() { w.deaf["in"] = true })
		w.resume()
		w.pull("b", "1")
		w.want("0 b s 1.1.2.T.0 x")
	})
}

func TestLetterForAnotherConsumerFreesItsKey(t *testing.T) {
	bubble(t, withOption("order_by", "subject"), func(w *world) {
		w.publish("s", "other", "mine")
		w.store.list[0].Header = wire.HeaderBlock(stream.ReturnedToHeader, "another")
		w.pull("a", "1")
		w.want("0 a s 1.2.1.T.0 mine")
	})
}
