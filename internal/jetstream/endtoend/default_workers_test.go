package endtoend

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

const defaultAckWait = 30 * time.Second

// TestDefaultWorkersWorkOnce checks that no ack wait ends in the buffer of a worker that needs
// longer than an ack wait for the messages that its client fetches ahead.
func TestDefaultWorkersWorkOnce(t *testing.T) {
	const messages = 1000
	twoPulling := func(q *jobQueue, work func(delivery)) {
		q.worker("a", 0).handle(work)
		q.worker("b", 1).handle(work)
	}
	for _, c := range []struct {
		name  string
		cfg   jetstream.ConsumerConfig
		start func(q *jobQueue, work func(delivery))
	}{
		{name: "pull", start: twoPulling},
		{name: "moves", start: twoPulling},
		{name: "pool on one buffer", start: func(q *jobQueue, work func(delivery)) {
			w := q.worker("a", 0).consume()
			for i := range 3 {
				go func() {
					for list := w.await(1, time.Minute); len(list) > 0; list = w.await(1, time.Minute) {
						time.Sleep(time.Duration(i) * time.Second)
						work(list[0])
					}
				}()
			}
		}},
		{"push", jetstream.ConsumerConfig{DeliverSubject: "pushed"}, func(q *jobQueue, work func(delivery)) {
			q.worker("a", 0).handle(work)
		}},
		{"deliver group", jetstream.ConsumerConfig{DeliverSubject: "pushed", DeliverGroup: "g"}, twoPulling},
		{name: "two on one connection", start: func(q *jobQueue, work func(delivery)) {
			w := q.worker("a", 0).handle(func(d delivery) {
				time.Sleep(100 * time.Millisecond)
				work(d)
			})
			w.handle(work)
		}},
		{"unequal members", jetstream.ConsumerConfig{DeliverSubject: "pushed", DeliverGroup: "g"}, func(q *jobQueue, work func(delivery)) {
			q.worker("a", 0).handle(work)
			q.worker("b", 1).handle(func(d delivery) {
				if len(d.Headers()) > 0 {
					q.t.Errorf("a member has got the headers %v", d.Headers())
				}
				time.Sleep(200 * time.Millisecond)
				work(d)
			})
			time.Sleep(moment)
		}},
		{"ack all", jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy}, twoPulling},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			q := startJobs(t)
			c.cfg.AckWait = defaultAckWait
			q.create(c.cfg, "")
			var runs atomic.Int64
			c.start(q, func(d delivery) {
				time.Sleep(100 * time.Millisecond)
				runs.Add(1)
				_ = d.Ack() // a lost ack shows as a second run
			})
			q.add("a*1000")
			if c.name == "moves" {
				time.Sleep(10 * time.Second)
				plannedMove.happen(q)
			}
			time.Sleep(4 * time.Minute)
			if runs.Load() != messages {
				t.Errorf("%d messages were processed %d times", messages, runs.Load())
			}
		})
	}
}

// TestDefaultWorkerRecovers disturbs a worker whose buffer takes longer than an ack wait. Messages
// come again for some time, but that ends.
func TestDefaultWorkerRecovers(t *testing.T) {
	const messages, late = 4000, 3700
	const ackWait, work = 3 * time.Second, 20 * time.Millisecond
	reconnect := func(q *jobQueue, w *jobWorker) { q.must(w.ForceReconnect()) }
	for _, c := range []struct {
		name    string
		cfg     jetstream.ConsumerConfig
		slowRun int64 // this run takes longer than an ack wait
		disturb func(q *jobQueue, w *jobWorker)
		isCalm  bool // no message comes again
	}{
		{name: "reconnect", disturb: reconnect},
		{name: "restart", disturb: func(q *jobQueue, _ *jobWorker) { restartOfAll.happen(q) }},
		{name: "slow message", slowRun: 100},
		{name: "ack all", cfg: jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy}, disturb: reconnect},
		{name: "push", cfg: jetstream.ConsumerConfig{DeliverSubject: "pushed"}, slowRun: 100},
		{name: "push moves", cfg: jetstream.ConsumerConfig{DeliverSubject: "pushed"}, disturb: func(q *jobQueue, _ *jobWorker) { plannedMove.happen(q) }, isCalm: true},
		{name: "job queue", cfg: jetstream.ConsumerConfig{Metadata: map[string]string{"weir.retry_after": "1s"}}, disturb: reconnect},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			q := startJobs(t)
			c.cfg.AckWait = ackWait
			q.create(c.cfg, "")
			var runs, lateRuns atomic.Int64
			w := q.worker("a", 0).handle(func(d delivery) {
				time.Sleep(work)
				if runs.Add(1) == c.slowRun {
					time.Sleep(ackWait + time.Second)
				}
				if d.seq > late {
					lateRuns.Add(1)
				}
				_ = d.Ack() // a lost ack shows as a second run
			})
			q.add("a*4000")
			time.Sleep(time.Second)
			if c.disturb != nil {
				c.disturb(q, w)
			}
			time.Sleep(2 * messages * work)
			if info := q.info(); lateRuns.Load() != messages-late || info.NumAckPending > 0 {
				t.Errorf("the last %d messages were processed %d times, and %d lack an ack", messages-late, lateRuns.Load(), info.NumAckPending)
			}
			if c.isCalm && runs.Load() != messages {
				t.Errorf("%d messages were processed %d times", messages, runs.Load())
			}
		})
	}
}

// TestDeliverGroupRecovers disturbs a group whose buffers take longer than an ack wait. That
// repeats the pending messages at most once.
func TestDeliverGroupRecovers(t *testing.T) {
	const messages, pending = 1000, 300
	const ackWait, work = 3 * time.Second, 100 * time.Millisecond
	for _, c := range []struct {
		name    string
		slowRun int64 // this run takes longer than an ack wait
		disturb func(q *jobQueue, w *jobWorker)
	}{
		{name: "reconnect", disturb: func(q *jobQueue, w *jobWorker) { q.must(w.ForceReconnect()) }},
		{name: "kill", disturb: func(q *jobQueue, _ *jobWorker) { killedRunner.happen(q) }},
		{name: "restart", disturb: func(q *jobQueue, _ *jobWorker) { restartOfAll.happen(q) }},
		{name: "slow message", slowRun: 20},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{DeliverSubject: "pushed", DeliverGroup: "g", AckWait: ackWait, MaxAckPending: pending}, "")
			var runs atomic.Int64
			handler := func(d delivery) {
				time.Sleep(work)
				if runs.Add(1) == c.slowRun {
					time.Sleep(ackWait + time.Second)
				}
				_ = d.Ack() // a lost ack shows as a second run
			}
			w := q.worker("a", 0).handle(handler)
			q.worker("b", 2).handle(handler)
			time.Sleep(moment)
			q.add("a*1000")
			time.Sleep(time.Second)
			if c.disturb != nil {
				c.disturb(q, w)
			}
			time.Sleep(messages * work)
			if info := q.info(); runs.Load() > messages+pending || info.NumAckPending > 0 {
				t.Errorf("%d messages were processed %d times, and %d lack an ack", messages, runs.Load(), info.NumAckPending)
			}
		})
	}
}

// The retry after a nak waits in the buffer of a slow member as any other message does.
func TestRetriesInADeliverGroupRunOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{DeliverSubject: "pushed", DeliverGroup: "g", AckWait: 3 * time.Second}, "")
		var done atomic.Int64
		for i, work := range []time.Duration{50 * time.Millisecond, 5 * time.Millisecond} {
			q.worker(work.String(), i).handle(func(d delivery) {
				time.Sleep(work)
				if d.seq%10 == 0 && d.count == 1 {
					_ = d.Nak() // a lost answer shows in the count
					return
				}
				done.Add(1)
				_ = d.Ack()
			})
		}
		time.Sleep(moment)
		q.add("a*1000")
		time.Sleep(time.Minute)
		if done.Load() != 1000 {
			t.Errorf("1000 messages were done %d times", done.Load())
		}
	})
}

// A member that hangs gets no time from the others, which work on what they got before a failover.
func TestHungMemberLosesMessagesAfterAFailover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const ackWait = 3 * time.Second
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{DeliverSubject: "pushed", DeliverGroup: "g", AckWait: ackWait}, "")
		q.worker("working", 0).handle(func(d delivery) {
			time.Sleep(100 * time.Millisecond)
			_ = d.Ack() // the test may have ended
		})
		var taken atomic.Int64
		q.worker("hung", 2).handle(func(d delivery) {
			if d.count > 3 {
				taken.Add(1)
			}
		})
		time.Sleep(moment)
		q.add("a*1000")
		time.Sleep(time.Second)
		killedRunner.happen(q)
		time.Sleep(5 * ackWait)
		if taken.Load() == 0 {
			t.Error("no message has come three more times")
		}
	})
}

// The acks of deliveries from before a reset say nothing of how far a subscriber has come.
func TestSubscriberWorksOnceAfterAReset(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckWait: time.Second, DeliverSubject: "pushed"}, "")
		var runs atomic.Int64
		w := q.worker("a", 0).handle(func(d delivery) {
			if d.seq > 500 {
				time.Sleep(20 * time.Millisecond)
			}
			runs.Add(1)
			_ = d.Ack() // a lost ack shows as a second run
		})
		q.add("a*520")
		time.Sleep(100 * time.Millisecond)
		_, err := w.Request("$JS.API.CONSUMER.RESET.JOBS.pool", []byte(`{"seq":521}`), time.Minute)
		q.must(err)
		time.Sleep(time.Second)
		q.add("a*200")
		time.Sleep(30 * time.Second)
		if runs.Load() != 720 {
			t.Errorf("720 messages were processed %d times", runs.Load())
		}
	})
}

// A worker whose naks come after the ack wait is still silent, and gets no retries.
func TestLateNaksKeepRetriesFromAWorker(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckWait: 3 * time.Second, Metadata: map[string]string{"weir.retry_after": "100ms"}}, "")
		var taken, retries atomic.Int64
		q.worker("bad", 0).handle(func(d delivery) {
			taken.Add(1)
			if m, _ := d.Metadata(); m.NumDelivered > 1 {
				retries.Add(1)
			}
			time.AfterFunc(4*time.Second, func() { _ = d.Nak() })
		})
		q.worker("good", 1).handle(func(d delivery) { _ = d.Ack() })
		for range 100 {
			q.add("a")
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(20 * time.Second)
		if taken.Load() == 0 || retries.Load() > 0 {
			t.Errorf("the bad worker has got %d jobs, of which %d were retries", taken.Load(), retries.Load())
		}
	})
}

// TestDefaultWorkerLosesMessages checks when the messages come again that a worker does not answer.
func TestDefaultWorkerLosesMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		for _, c := range []struct {
			name, want string
			act        func(nc *nats.Conn, list []delivery)
			after      time.Duration
		}{
			{"hangs at once", "a1#2 a2#2 a3#2", func(*nats.Conn, []delivery) {}, defaultAckWait},
			{"hangs later", "a2#2 a3#2", func(_ *nats.Conn, list []delivery) {
				time.Sleep(10 * time.Second)
				q.ack(list[0])
			}, 10*time.Second + defaultAckWait},
			{"leaves", "a2#2 a3#2", func(nc *nats.Conn, list []delivery) {
				time.Sleep(10 * time.Second)
				q.ack(list[0])
				nc.Close()
			}, defaultAckWait},
			{"skips one beside a long one", "a2#2", func(_ *nats.Conn, list []delivery) {
				q.ack(list[2])
				for range 5 {
					time.Sleep(5 * time.Second)
					q.must(list[0].InProgress())
				}
			}, defaultAckWait},
		} {
			virtualtest.Step(t, c.name, func() {
				q.recreate(jetstream.ConsumerConfig{AckWait: defaultAckWait}, "")
				q.add("a*3")
				w, began := q.worker("w", 0), time.Now()
				list := w.take("a1 a2 a3")
				other := q.worker("other", 1).consume()
				c.act(w.Conn, list)
				again := other.await(3, time.Until(began.Add(c.after+time.Second)))
				q.arrived(q.expect(bySequence(again), c.want), began, c.after, c.after)
				other.Close()
			})
		}
	})
}

// TestMemberOfGroupLosesMessages checks that the answers of one member of a deliver group do not
// keep the messages of another one that has ended.
func TestMemberOfGroupLosesMessages(t *testing.T) {
	for _, far := range farWorkers[:2] {
		virtualtest.Case(t, far.name, func(t *testing.T) {
			q, connect := far.start(t)
			q.create(jetstream.ConsumerConfig{DeliverSubject: "pushed", DeliverGroup: "g", AckWait: 3 * time.Second}, "")
			dying := connect().consume()
			connect().handle(func(d delivery) {
				time.Sleep(300 * time.Millisecond)
				_ = d.Ack() // the test may have ended
			})
			time.Sleep(moment)
			q.add("a*200")
			held := dying.await(200, moment)
			dying.Close()
			replacement := connect().consume()
			missing := map[uint64]bool{}
			for _, d := range held {
				missing[d.seq] = true
			}
			time.Sleep(3*time.Second + moment)
			if n := q.info().NumRedelivered; n < len(held) {
				t.Errorf("%d of %d messages have come again", n, len(held))
			}
			// Those that go to the slow member do not wait behind its buffer.
			for end := time.Now().Add(16 * time.Second); time.Now().Before(end); {
				for _, d := range replacement.await(1, time.Second) {
					q.ack(d)
					delete(missing, d.seq)
				}
			}
			if len(missing) > len(held)/5 {
				t.Errorf("%d of %d messages have not reached the free member", len(missing), len(held))
			}
		})
	}
}
