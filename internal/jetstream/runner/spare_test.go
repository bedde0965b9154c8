package runner

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

func declaredQueue(attempts int) api.ConsumerConfig {
	cfg := withOption("retry_after", "100ms")
	cfg.Name, cfg.MaxDeliver = api.QueueConsumer, attempts
	cfg.Metadata["weir.ack_wait_after_disconnect"] = "0s"
	return cfg
}

// takeJobs lets a new worker pull, and returns the ack subjects of its jobs.
func takeJobs(w *world, id int) (c *fakeConnection, taken []Ack) {
	c = &fakeConnection{w: w, id: uint64(id)}
	w.run.Pull(PullRequest{Reply: fmt.Sprint("in", id), Body: []byte(`{"batch":9,"expires":1000000}`), Client: c.Client(), Connection: c})
	w.after(2 * time.Millisecond)
	for _, line := range w.lines() {
		if a, ok := ParseAckTokens(strings.TrimPrefix(strings.Fields(line)[3], "$JS.ACK.S.workers.")); ok {
			taken = append(taken, a)
		}
	}
	return c, taken
}

// TestSpareRuns ends the runs of a job in some ways. It is given up after the last, and no sooner.
func TestSpareRuns(t *testing.T) {
	for _, c := range []struct {
		isDeclared bool
		attempts   int
		ends       string
	}{
		{false, 1, "crash"}, {false, 1, "silence"}, {false, 2, "crash crash"},
		{true, 1, "nak"}, {true, 1, "crash nak"}, {true, 2, "crash nak"},
		{true, 1, "crash crash crash"}, {true, 2, "crash crash crash"}, {true, 4, "crash crash crash crash"},
		{true, 3, "nak nak crash crash"}, {true, 3, "crash crash silence crash"},
		{true, 1, "silence silence silence silence"}, {true, 1, "crash crash link crash"},
		{true, 1, "crash put-off put-off nak"}, {true, 1, "crash crash put-off crash"},
		{true, 1, "late-put-off nak"},
	} {
		for _, moves := range []bool{false, true} {
			t.Run(fmt.Sprint(c, moves), func(t *testing.T) {
				bubble(t, declaredQueue(c.attempts), func(w *world) {
					w.isDeclared = c.isDeclared
					w.takeOver()
					w.publish("s", "job")
					for i, end := range strings.Fields(c.ends) {
						conn, taken := takeJobs(w, i)
						if len(taken) != 1 {
							w.t.Fatalf("the job does not come for its %s in run %d", end, i+1)
						}
						endRun(w, conn, taken[0], end)
						w.after(1200 * time.Millisecond)
						if moves {
							w.takeOver()
						}
					}
					if _, isPending := w.state.PendingOf(1); isPending {
						w.t.Error("the job is not given up")
					}
				})
			})
		}
	}
}

func endRun(w *world, c *fakeConnection, a Ack, end string) {
	switch end {
	case "crash":
		c.watches[0](News{Ended: true})
	case "link":
		c.watches[0](News{Lost: true})
	case "nak":
		w.ack(a.Deliveries, a.Stream, a.Consumer, "-NAK", "")
	case "late-put-off":
		w.after(1050 * time.Millisecond)
		fallthrough
	case "put-off":
		w.ack(a.Deliveries, a.Stream, a.Consumer, `-NAK {"delay":"100ms","count":false}`, "")
	}
}

// With fewer attempts, a job that has failed so often is dead, and one that was lost runs again.
func TestFewerAttemptsKeepSpareRun(t *testing.T) {
	bubble(t, declaredQueue(5), func(w *world) {
		w.isDeclared = true
		w.takeOver()
		w.publish("s", "fails", "lost")
		c, taken := takeJobs(w, 0)
		endRun(w, c, taken[0], "nak")
		endRun(w, c, taken[1], "crash")
		w.after(200 * time.Millisecond)
		w.set(func() { w.state.Config = new(declaredQueue(1)) })
		w.takeOver()
		if _, taken = takeJobs(w, 1); len(taken) != 1 || taken[0].Stream != 2 {
			t.Errorf("the next worker gets %+v, want the lost job", taken)
		}
	})
}

// A job that should run alone is delivered beside a long one in the end. A crash then proves
// nothing.
func TestCrashBesideLongJob(t *testing.T) {
	bubble(t, declaredQueue(1), func(w *world) {
		w.isDeclared = true
		w.takeOver()
		w.publish("s", "good")
		first, _ := takeJobs(w, 0)
		first.watches[0](News{Ended: true})
		w.after(200 * time.Millisecond)
		second, _ := takeJobs(w, 1)
		w.publish("s", "long")
		c := &fakeConnection{w: w, id: 2}
		w.run.Pull(PullRequest{Reply: "in", Body: []byte("9"), Client: c.Client(), Connection: c})
		w.settle()
		second.watches[0](News{Ended: true})
		for range 4 {
			w.after(400 * time.Millisecond)
			w.run.Ack(Ack{Stream: 2, Consumer: 3, Deliveries: 1, Payload: ProgressWord, From: c})
			w.settle()
		}
		if lines := w.lines(); len(lines) != 2 {
			w.t.Fatalf("the worker has %q, want both jobs", lines)
		}
		c.watches[0](News{Ended: true})
		w.after(200 * time.Millisecond)
		if _, isPending := w.state.PendingOf(1); !isPending {
			t.Error("the good job is given up")
		}
	})
}
