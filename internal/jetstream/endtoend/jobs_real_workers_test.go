package endtoend

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// This file tests job queues with workers that are slow, fall silent, crash or fail.

// working returns a handler that takes a time for each job, and acknowledges it.
func working(d time.Duration) func(delivery) {
	return func(job delivery) { time.AfterFunc(d, func() { job.Ack() }) }
}

// finished checks that the work queue is empty, and how many dead letters there are.
func (q *jobQueue) finished(letters uint64) {
	q.t.Helper()
	if left, dead := q.Info("JOBS").State.Msgs, q.Info("DEAD").State.Msgs; left > 0 || dead != letters {
		q.t.Errorf("%d jobs are left and %d are dead letters, want 0 and %d", left, dead, letters)
	}
}

func startWorkQueue(t *testing.T) *jobQueue {
	q := startJobs(t, retaining(api.WorkQueueRetention))
	q.Stream("DEAD", 1)
	return q
}

// Autoscalers take num_pending + num_ack_pending for the work that is left.
func TestDueRetriesAreAckPending(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "retry_after=1s")
		q.add("a*3")
		jobs := q.worker("w", 0).take("a1 a2 a3")
		q.nak(jobs[:2]...)
		q.must(jobs[2].NakWithDelay(time.Hour))
		time.Sleep(moment)
		q.counts(0, 0, 3)
		time.Sleep(2 * time.Second)
		q.counts(0, 2, 1)
	})
}

// A worker that answers nothing is the only one with room in a busy pool. Its client either says
// nothing at all, or keeps pulling.
func TestSilentWorkerMakesNoLetters(t *testing.T) {
	for _, kind := range []string{"frozen", "pulling"} {
		virtualtest.Case(t, kind, func(t *testing.T) {
			q := startWorkQueue(t)
			q.create(jetstream.ConsumerConfig{AckWait: time.Second, MaxDeliver: 2}, "worker_in_flight=2 dead_letter=DEAD.x")
			q.add("a*40")
			thaw := make(chan struct{})
			defer close(thaw)
			q.worker("silent", 0).handle(func(delivery) {
				if kind == "frozen" {
					<-thaw
				}
			})
			q.worker("healthy", 1).handle(working(150 * time.Millisecond))
			time.Sleep(8 * time.Second)
			q.finished(0)
		})
	}
}

func TestFailingJobsStarveNoOthers(t *testing.T) {
	for _, options := range []string{"", "fair_by=subject:2", "order_by=subject"} {
		virtualtest.Case(t, options, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{}, "worker_in_flight=1 retry_after=100ms "+options)
			q.add("a.1 a.2 a.3 a.4 a.5 a.6 a.good")
			w := q.worker("w", 0)
			for range 22 {
				job := w.fetch(1, time.Second)[0]
				if job.Subject() == "JOBS.a.good" {
					return
				}
				time.Sleep(100 * time.Millisecond)
				q.nak(job)
			}
			t.Error("the good job has not begun")
		})
	}
}

// Consume runs one job at a time, and the others wait in its buffer for longer than the ack wait.
func TestJobsInBufferRunOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWorkQueue(t)
		q.create(jetstream.ConsumerConfig{AckWait: time.Second}, "worker_in_flight=4")
		q.add("a*8")
		var runs atomic.Int32
		q.worker("serial", 0).handle(func(job delivery) {
			runs.Add(1)
			for range 3 {
				time.Sleep(250 * time.Millisecond)
				job.InProgress()
			}
			job.Ack()
		})
		time.Sleep(2900 * time.Millisecond)
		plannedMove.happen(q)
		time.Sleep(5 * time.Second)
		q.finished(0)
		if n := runs.Load(); n != 8 {
			t.Errorf("%d runs of 8 jobs", n)
		}
	})
}

// A job that its worker has begun or passed is in no buffer, so a long job does not keep it.
func TestLongJobKeepsNoJobThatHangs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{AckWait: time.Second}, "worker_in_flight=4")
		q.add("a*4")
		jobs := q.worker("parallel", 0).take("a1 a2 a3 a4")
		q.must(jobs[2].InProgress())
		for range 3 {
			time.Sleep(500 * time.Millisecond)
			q.must(jobs[0].InProgress())
		}
		q.worker("other", 1).takeAll("a2#2 a3#2")
	})
}

func TestLimitOfFarWorkersOutlastsMoves(t *testing.T) {
	for _, far := range farWorkers {
		virtualtest.Case(t, far.name, func(t *testing.T) {
			q, connect := far.start(t)
			q.Stream("DEAD", 1)
			q.create(jetstream.ConsumerConfig{}, "worker_in_flight=2")
			q.add("a*20")
			w := connect().consume()
			jobs := q.expect(w.await(3, time.Second), "a1 a2")
			for range 2 {
				plannedMove.happen(q)
				q.expect(w.await(1, time.Second), "")
			}
			q.change("dead_letter=DEAD.x")
			q.must(jobs[0].Ack())
			q.expect(w.await(2, time.Second), "a3")
		})
	}
}

// Behind a leaf node a worker is known only by its inbox. Java's client appends a number for each
// pull, and others a random token.
func TestLimitWithInboxForEachPull(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q, connect := farWorkers[1].start(t)
		q.create(jetstream.ConsumerConfig{}, "worker_in_flight=2")
		q.add("a*40")
		for _, suffix := range []string{".%d", ".token%d"} {
			w, inbox := connect(), nats.NewInbox()
			sub, err := w.SubscribeSync(inbox + ".*")
			q.must(err)
			for i := range 4 {
				q.must(w.PublishRequest("$JS.hub.API.CONSUMER.MSG.NEXT.JOBS.pool", inbox+fmt.Sprintf(suffix, i), []byte("5")))
			}
			time.Sleep(time.Second)
			if n, _, _ := sub.Pending(); n != 2 {
				t.Errorf("inboxes that end in %s have got %d jobs", suffix, n)
			}
		}
	})
}

func TestPollingBesideFullWorker(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "worker_in_flight=2")
		q.add("a*10")
		q.expect(q.worker("full", 0).consume().await(2, time.Second), "a1 a2")
		batch, err := q.worker("polling", 1).pulls.FetchNoWait(1)
		q.must(err)
		if <-batch.Messages() == nil {
			t.Error("the idle worker gets no job")
		}
	})
}

func TestLateNakEndsNoOtherDelivery(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWorkQueue(t)
		q.create(jetstream.ConsumerConfig{AckWait: time.Second, MaxDeliver: 2}, "dead_letter=DEAD.x")
		q.add("a")
		late := q.worker("late", 0).take("a1")
		second := q.expect(q.worker("second", 1).fetch(1, 2*time.Second), "a1#2")
		q.nak(late...)
		time.Sleep(moment)
		q.must(second[0].Ack())
		time.Sleep(moment)
		q.finished(0)
	})
}

// The second update also replaces the runner. A delay that a worker has asked for stays.
func TestShorterRetryReachesWaitingJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWorkQueue(t)
		for _, update := range []string{"retry_after=2s", "retry_after=2s dead_letter=DEAD.x"} {
			q.recreate(jetstream.ConsumerConfig{}, "retry_after=1h")
			q.add("a a")
			w := q.worker("w", 0)
			jobs := w.take("a1 a2")
			failed := q.nak(jobs[0])
			q.must(jobs[1].NakWithDelay(time.Hour))
			time.Sleep(time.Second)
			plannedMove.happen(q)
			q.change(update)
			plannedMove.happen(q)
			q.arrived(q.expect(w.fetch(2, 3*time.Second), "a1#2"), failed, 2*time.Second, 2200*time.Millisecond)
		}
	})
}

// One job ends each worker that runs it, with the three jobs beside it.
func TestCrashingJobTakesNoOthersAlong(t *testing.T) {
	for _, options := range []string{"ack_wait_after_disconnect=0s retry_after=100ms fair_by=subject:2", "order_by=subject", ""} {
		virtualtest.Case(t, options, func(t *testing.T) {
			q := startWorkQueue(t)
			q.create(jetstream.ConsumerConfig{AckWait: time.Second, MaxDeliver: 3}, "worker_in_flight=4 dead_letter=DEAD.x "+options)
			q.add("a.1 a.kills a.3 a.4")
			for range 4 {
				w := q.worker("w", 0)
				w.handle(func(job delivery) {
					if job.Subject() == "JOBS.a.kills" {
						time.AfterFunc(100*time.Millisecond, w.Close)
					}
					working(200 * time.Millisecond)(job)
				})
				time.Sleep(2 * time.Second)
				plannedMove.happen(q)
			}
			q.finished(1)
		})
	}
}

func TestLastNakWaitsForNoDelay(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWorkQueue(t)
		q.create(jetstream.ConsumerConfig{MaxDeliver: 1}, "dead_letter=DEAD.x")
		q.add("a")
		q.must(q.worker("w", 0).take("a1")[0].NakWithDelay(time.Hour))
		time.Sleep(time.Second)
		q.finished(1)
	})
}

// A consumer with tenants has delivered far ahead of its backlog when its filter gets wider.
func TestWiderFilterFindsBacklogOfTenants(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWorkQueue(t)
		q.create(jetstream.ConsumerConfig{FilterSubject: "JOBS.*.old"}, "fair_by=subject:2")
		q.add("a.old a.old b.new c.new c.old d.old d.new")
		w := q.worker("w", 0)
		jobs := w.take("a1 c5 d6")
		q.ack(jobs[:2]...)
		q.cfg.FilterSubject = "JOBS.>"
		q.change("")
		q.expect(bySequence(w.fetch(10, time.Second)), "a2 b3 c4 d7")
	})
}

func TestBacklogLeavesOutReplacedJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t, func(c *api.StreamConfig) { c.MaxMsgsPer = 1 })
		q.create(jetstream.ConsumerConfig{}, "fair_by=subject:2")
		q.add("a.first")
		for range 20 {
			q.add("a.x a.y")
		}
		time.Sleep(3 * time.Second)
		if got := q.info().Jobs.Tenants; len(got) != 1 || got[0].Messages != 3 {
			t.Errorf("the largest tenants of three jobs: %v", got)
		}
	})
}

func TestOrderCountsExactlyAfterMove(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "order_by=subject worker_in_flight=10")
		q.add("a b c a b c")
		w := q.worker("w", 0)
		jobs := w.takeAll("a1 b2 c3")
		plannedMove.happen(q)
		q.ack(jobs...)
		w.takeAll("a4 b5 c6")
		q.counts(0, 3, 0)
	})
}
