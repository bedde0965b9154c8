package runner

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// TestWorkerLimitOutlastsLostLink loses the link to a worker's server. The worker's connection is
// the same when the link is back, and still has its message.
func TestWorkerLimitOutlastsLostLink(t *testing.T) {
	cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.worker_in_flight": "1"}}
	bubble(t, cfg, func(w *world) {
		c := &fakeConnection{w: w, id: 7}
		pull := PullRequest{Reply: "in", Body: []byte("1"), Client: c.Client(), Connection: c}
		w.publish("s", "a", "b")
		w.run.Pull(pull)
		w.want("0 in s 1.1.1.T.1 a")
		c.watches[0](News{Lost: true})
		w.run.Pull(pull)
		w.want()
		w.ack(1, 1, 1, "+ACK", "")
		w.want("0 in s 1.2.2.T.0 b")
	})
}

// TestReceiptsComeBeforePulls moves a consumer. A new pull overtakes the predecessor's receipt, and
// must not give the worker a second message.
func TestReceiptsComeBeforePulls(t *testing.T) {
	cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.worker_in_flight": "1"}}
	bubble(t, cfg, func(w *world) {
		c := &fakeConnection{w: w, id: 7}
		pull := PullRequest{Reply: "in", Body: []byte("1"), Client: c.Client(), Connection: c}
		w.publish("s", "a", "b")
		w.run.Pull(pull)
		w.want("0 in s 1.1.1.T.1 a")
		w.takeOver()
		w.run.Pull(pull)
		w.settle()
		w.run.Ack(Ack{Stream: 1, Deliveries: 1, Payload: ReceiptWord, From: c})
		w.after(time.Second)
		w.want()
	})
}

func TestLastingInbox(t *testing.T) {
	const unique = "4Zx0qLr7TbWm2Kd9VnC5aE"
	for _, c := range [][2]string{ // the inbox, and what a pull appends
		{"_INBOX." + unique, ""}, {"_INBOX." + unique, ".17"}, {"_INBOX." + unique, "." + unique},
		{"my.own.prefix." + unique, ""}, {"my.own.prefix." + unique, ".17"},
		{"_INBOX.billing-service-europe." + unique, ""},
		{"worker.1", ""}, {"in", ""}, {"_R_." + unique + ".17", ""},
	} {
		if got := lastingInbox(c[0]+c[1], ""); got != c[0] {
			t.Errorf("%s%s has the inbox %s", c[0], c[1], got)
		}
	}
	if got := lastingInbox("own.inbox.any", "own.inbox.*"); got != "own.inbox" {
		t.Errorf("a subscription with a wildcard has the inbox %s", got)
	}
}

// A last attempt waits for the only worker to become idle, but not for a job that runs on and on.
func TestLastAttemptBesideLongJob(t *testing.T) {
	cfg := withOption("worker_in_flight", "4")
	cfg.MaxDeliver = 2
	bubble(t, cfg, func(w *world) {
		w.publish("s", "lost", "long")
		w.pull("dead", "1")
		w.sentOf(9)
		for i := range 6 {
			w.after(400 * time.Millisecond)
			w.ack(1, 2, 2, "+WPI", "")
			if i == 2 {
				w.publish("s", "new")
			}
		}
		w.ack(2, 1, 3, "", "")
		w.want("2000 a s 2.1.3.T.1 lost", "2400 a s 1.3.4.T.0 new")
	})
}

// A worker that is being emptied gets jobs again as soon as another takes the last attempt.
func TestEmptiedWorkerContinues(t *testing.T) {
	cfg := withOption("worker_in_flight", "4")
	cfg.MaxDeliver = 2
	bubble(t, cfg, func(w *world) {
		w.publish("s", "lost")
		w.pull("dead", "1")
		w.after(800 * time.Millisecond)
		w.publish("s", "long")
		w.sentOf(9)
		w.after(400 * time.Millisecond)
		w.publish("s", "new")
		w.want()
		w.set(func() { w.stalled = true }) // so that no commit gives the runner another turn
		w.pull("idle", "1")
		if w.run.next != 4 {
			t.Error("the new job waits")
		}
		w.resume()
		w.want("1200 idle s 2.1.3.T.1 lost", "1200 a s 1.3.4.T.0 new")
	})
}
