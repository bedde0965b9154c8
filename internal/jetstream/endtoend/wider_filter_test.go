package endtoend

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

// takeAll fetches jobs until none comes, and returns their sequences. Each must be a first attempt.
func (q *jobQueue) takeAll(c jetstream.Consumer, mostAtOnce int) (seqs []uint64) {
	q.t.Helper()
	for {
		batch, err := c.Fetch(100, jetstream.FetchMaxWait(time.Second))
		q.must(err)
		var jobs []jetstream.Msg
		for m := range batch.Messages() {
			jobs = append(jobs, m)
		}
		if len(jobs) == 0 {
			return seqs
		}
		if len(jobs) > mostAtOnce {
			q.t.Errorf("%d jobs run at once, want at most %d", len(jobs), mostAtOnce)
		}
		for _, m := range jobs {
			md, err := m.Metadata()
			q.must(err)
			if md.NumDelivered != 1 {
				q.t.Errorf("job %d comes as attempt %d", md.Sequence.Stream, md.NumDelivered)
			}
			seqs = append(seqs, md.Sequence.Stream)
			q.must(m.DoubleAck(q.Ctx))
		}
	}
}

// The jobs that a wider filter adds run once, and those that run or are finished do not run again.
func TestWiderFilterDeliversStoredJobs(t *testing.T) {
	for name, c := range map[string]struct {
		options    map[string]string
		mostAtOnce int
	}{
		"plain":   {nil, 2},
		"retries": {map[string]string{"weir.retry_after": "1h"}, 2},
		"ordered": {map[string]string{"weir.order_by": "subject"}, 1},
		"fair":    {map[string]string{"weir.fair_by": "subject:2"}, 2},
	} {
		for _, hasArchive := range []bool{false, true} {
			virtualtest.Case(t, fmt.Sprint(name, "_archive_", hasArchive), func(t *testing.T) {
				q := startJobs(t, func(cfg *api.StreamConfig) { cfg.Retention = api.WorkQueueRetention })
				cfg := jetstream.ConsumerConfig{Durable: "w", FilterSubject: "JOBS.old", MaxDeliver: 1, MaxAckPending: 3, AckWait: time.Hour, Metadata: c.options}
				worker, err := q.JS.CreateConsumer(q.Ctx, "JOBS", cfg)
				q.must(err)
				if hasArchive {
					_, err = q.JS.CreateStream(q.Ctx, jetstream.StreamConfig{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "JOBS", FilterSubject: "JOBS.old"}})
					q.must(err)
				}
				q.Publish("JOBS.new", 3)
				q.Publish("JOBS.old", 1)
				q.takeAll(worker, 1)
				q.Publish("JOBS.new", 2)
				q.Publish("JOBS.old", 1)
				running, err := worker.Next()
				q.must(err)

				cfg.FilterSubject = "JOBS.*"
				_, err = q.JS.UpdateConsumer(q.Ctx, "JOBS", cfg)
				q.must(err)
				q.Publish("JOBS.new", 1)
				if hasArchive { // the next runner has only the replicated state
					q.Must(q.App, "CONSUMER.LEADER.STEPDOWN.JOBS.w", nil)
				}
				if got := q.takeAll(worker, c.mostAtOnce); !slices.Equal(got, []uint64{1, 2, 3, 5, 6, 8}) {
					t.Fatalf("the jobs %v have run", got)
				}
				q.must(running.DoubleAck(q.Ctx))
				time.Sleep(10 * time.Second)
				q.holds(0)
			})
		}
	}
}

func startEmptyQueue(t *testing.T) *jobQueue {
	return startJobs(t, func(cfg *api.StreamConfig) { cfg.Retention = api.WorkQueueRetention })
}

// filter gives a worker its filters, which are tokens after "JOBS.".
func (q *jobQueue) filter(cfg jetstream.ConsumerConfig, tokens ...string) jetstream.Consumer {
	q.t.Helper()
	for _, token := range tokens {
		cfg.FilterSubjects = append(cfg.FilterSubjects, "JOBS."+token)
	}
	c, err := q.JS.CreateOrUpdateConsumer(q.Ctx, "JOBS", cfg)
	q.must(err)
	return c
}

// gives checks the jobs that a worker gets, in their order.
func (q *jobQueue) gives(c jetstream.Consumer, want ...uint64) {
	q.t.Helper()
	if got := q.takeAll(c, 100); !slices.Equal(got, want) {
		q.t.Fatalf("the jobs %v have run, want %v", got, want)
	}
}

func (q *jobQueue) next(c jetstream.Consumer) jetstream.Msg {
	q.t.Helper()
	m, err := c.Next()
	q.must(err)
	return m
}

// waiting waits until a worker has so many undelivered and so many pending jobs.
func (q *jobQueue) waiting(name string, undelivered uint64, pending int) {
	q.t.Helper()
	q.Until(fmt.Sprintf("%d jobs wait and %d run", undelivered, pending), func() bool {
		info := q.ConsumerInfo("JOBS", name)
		return info.NumPending == undelivered && info.NumAckPending == pending
	})
}

// stallArchive gives the queue a mirror that copies only one job until resume is called.
func (q *jobQueue) stallArchive() (resume func()) {
	q.Stream("ARCHIVE", 1, func(c *api.StreamConfig) {
		c.Subjects, c.Mirror, c.MaxMsgs, c.Discard = nil, &api.StreamSource{Name: "JOBS"}, 1, api.DiscardNew
	})
	q.Until("the archive reads the queue", q.isCopied)
	return func() { q.Update("ARCHIVE", func(c *api.StreamConfig) { c.MaxMsgs = -1 }) }
}

func (q *jobQueue) isCopied() (is bool) {
	q.Servers[0].Node().Stream(q.Account, "JOBS").View(func(m *groupstate.Machine) { is = m.IsCopied() })
	return is
}

var kindsOfWorkers = map[string]map[string]string{
	"plain":   nil,
	"ordered": {"weir.order_by": "subject:3", "weir.order_in_flight": "10"},
	"fair":    {"weir.fair_by": "subject:3"},
}

func TestAddedJobsKeepTheirPriority(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startEmptyQueue(t)
		cfg := jetstream.ConsumerConfig{Durable: "w", Metadata: map[string]string{"weir.priority_by": "subject:3", "weir.priorities": "high,low"}}
		w := q.filter(cfg, "a.*")
		q.Publish("JOBS.b.low", 2)
		q.Publish("JOBS.b.high", 1)
		q.Publish("JOBS.a.low", 2)
		running := q.next(w)
		q.filter(cfg, ">")
		q.Publish("JOBS.a.high", 1)
		q.waiting("w", 5, 1)
		q.gives(w, 3, 6, 1, 2, 5)
		q.must(running.DoubleAck(q.Ctx))
		q.holds(0)
	})
}

// All jobs have one key, so those that were delivered lie among those that wait.
func TestWiderFilterRepeatsNoJob(t *testing.T) {
	for name, options := range kindsOfWorkers {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startEmptyQueue(t)
			resume := q.stallArchive()
			cfg := jetstream.ConsumerConfig{Durable: "w", MaxDeliver: 1, AckWait: time.Hour, Metadata: options}
			w := q.filter(cfg, "a.*")
			q.Publish("JOBS.b.x", 2)
			q.Publish("JOBS.a.x", 1)
			q.must(q.next(w).DoubleAck(q.Ctx)) // it waits for the archive
			q.Publish("JOBS.a.x", 1)
			givenUp := q.next(w)
			q.must(givenUp.Nak())
			q.waiting("w", 0, 0)
			q.Publish("JOBS.b.x", 1)
			q.Publish("JOBS.a.y", 3)
			batch, err := w.Fetch(2)
			q.must(err)
			first, second := <-batch.Messages(), <-batch.Messages()
			q.holds(8)

			q.filter(cfg, "c.*")
			q.filter(cfg, ">")
			q.must(first.DoubleAck(q.Ctx))
			q.must(second.DoubleAck(q.Ctx))
			q.Must(q.App, "CONSUMER.LEADER.STEPDOWN.JOBS.w", nil)
			resume()
			q.Until("the finished jobs have left", func() bool { return q.Info("JOBS").State.Msgs == 5 })
			q.waiting("w", 4, 0)
			got := q.takeAll(w, 100)
			slices.Sort(got)
			if !slices.Equal(got, []uint64{1, 2, 5, 8}) {
				t.Fatalf("the jobs %v have run", got)
			}
			q.waiting("w", 0, 0)
			q.Until("only the job that was given up stays", func() bool { return q.Info("JOBS").State.Msgs == 1 })
		})
	}
}

// A job stays with the worker that has it while its subject moves to another.
func TestSubjectMovesToAnotherWorker(t *testing.T) {
	for name, options := range kindsOfWorkers {
		for _, end := range []string{"ack", "delete", "reset"} {
			virtualtest.Case(t, name+"_"+end, func(t *testing.T) {
				q := startEmptyQueue(t)
				q.stallArchive()()
				from := jetstream.ConsumerConfig{Durable: "from", MaxDeliver: 1, AckWait: time.Hour}
				to := jetstream.ConsumerConfig{Durable: "to", Metadata: options}
				old, w := q.filter(from, "a", "b"), q.filter(to, "c")
				q.Publish("JOBS.b", 4)
				q.Publish("JOBS.c", 1)
				q.gives(w, 5)
				q.must(q.next(old).Nak())
				q.waiting("from", 3, 0)
				early, late := q.next(old), q.next(old)
				q.Publish("JOBS.b", 1)

				q.filter(from, "a")
				q.filter(to, "b", "c")
				q.must(late.DoubleAck(q.Ctx))
				q.gives(w, 4, 6)
				q.waiting("to", 0, 0)
				switch end {
				case "ack":
					q.must(early.DoubleAck(q.Ctx))
					q.gives(w)
				case "delete":
					q.must(q.JS.DeleteConsumer(q.Ctx, "JOBS", "from"))
					q.gives(w, 2)
				case "reset":
					q.Must(q.App, "CONSUMER.RESET.JOBS.from", nil)
					q.gives(w, 2)
				}
				q.Until("only the job that was given up stays", func() bool { return q.Info("JOBS").State.Msgs == 1 })
			})
		}
	}
}

// The consumer goes back while the jobs that it has begun, and a tenant's older ones, still wait.
func TestWiderFilterBesideRunningJobs(t *testing.T) {
	for name, options := range kindsOfWorkers {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startEmptyQueue(t)
			cfg := jetstream.ConsumerConfig{Durable: "w", AckWait: time.Hour, Metadata: options}
			w := q.filter(cfg, "a.*")
			q.Publish("JOBS.b.x", 30)
			q.Publish("JOBS.a.x", 2)
			batch, err := w.Fetch(2)
			q.must(err)
			first, second := <-batch.Messages(), <-batch.Messages()
			q.filter(cfg, ">")
			q.waiting("w", 30, 2)
			q.must(first.DoubleAck(q.Ctx))
			if floor := q.ConsumerInfo("JOBS", "w").AckFloor.Stream; floor != 0 {
				t.Errorf("the ack floor has passed waiting jobs: %d", floor)
			}
			if name == "ordered" { // the key is busy
				q.gives(w)
				q.waiting("w", 30, 1)
			}
			q.must(second.DoubleAck(q.Ctx))
			if got := q.takeAll(w, 100); len(got) != 30 {
				t.Errorf("the jobs %v have run", got)
			}
			q.holds(0)
		})
	}
}

// A tenant's backlog begins before the first job that the filter adds.
func TestWiderFilterKeepsAnOlderBacklog(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startEmptyQueue(t)
		cfg := jetstream.ConsumerConfig{Durable: "w", Metadata: kindsOfWorkers["fair"]}
		w := q.filter(cfg, "a.*")
		q.Publish("JOBS.a.x", 3)
		q.Publish("JOBS.b.x", 1)
		q.Publish("JOBS.a.y", 1)
		first, second := q.next(w), q.next(w)
		q.filter(cfg, ">")
		q.must(first.DoubleAck(q.Ctx))
		q.must(second.DoubleAck(q.Ctx))
		q.gives(w, 2, 3, 4)
	})
}

// The deliveries of a busy worker are not all committed when the update arrives.
func TestWiderFilterUnderLoad(t *testing.T) {
	for name, options := range kindsOfWorkers {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startEmptyQueue(t)
			cfg := jetstream.ConsumerConfig{Durable: "w", AckWait: time.Hour, Metadata: options}
			w := q.filter(cfg, "a.*")
			for i := range 50 {
				q.Publish(fmt.Sprint("JOBS.b.", i), 1)
				q.Publish(fmt.Sprint("JOBS.a.", i), 1)
			}
			batch, err := w.Fetch(20)
			q.must(err)
			running := []jetstream.Msg{<-batch.Messages()}
			q.filter(cfg, ">")
			for m := range batch.Messages() {
				running = append(running, m)
			}
			got := q.takeAll(w, 100)
			for _, m := range running {
				q.must(m.DoubleAck(q.Ctx))
			}
			got = append(got, q.takeAll(w, 100)...)
			if len(running)+len(got) != 100 {
				t.Errorf("%d and %d of 100 jobs have run", len(running), len(got))
			}
			q.holds(0)
		})
	}
}

// Ahead of the consumer are only a job that waits for the archive, and one that has left.
func TestWiderFilterPassesFinishedJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startEmptyQueue(t)
		q.stallArchive()
		cfg := jetstream.ConsumerConfig{Durable: "w"}
		w := q.filter(cfg, "a")
		q.Publish("JOBS.b", 2)
		q.Publish("JOBS.a", 2)
		q.must(q.next(w).DoubleAck(q.Ctx))
		last := q.next(w)
		q.must(last.DoubleAck(q.Ctx))
		q.Must(q.App, "STREAM.MSG.DELETE.JOBS", `{"seq":4}`)
		q.filter(cfg, ">")
		_, err := q.App.Request(last.Reply(), []byte("+ACK"), time.Second) // as after a lost answer
		q.must(err)
		q.gives(w, 1, 2)
		q.waiting("w", 0, 0)
	})
}
