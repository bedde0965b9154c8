package main

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/problems"
)

// longJob plays a worker that reports progress on the first of some jobs, and finishes all of them
// after 8 minutes.
func longJob(jobs int, cfg consumerConfig, options ...string) func(scene) {
	return func(s scene) {
		c := s.consumer(cfg, options...)
		for range jobs {
			s.publish(s.name, 0)
		}
		job := s.take(c, 1, nil)
		s.every(10, func(n int) {
			if n < 48 {
				s.check(job.InProgress())
			} else if n == 48 {
				s.check(job.Ack())
				s.take(c, jobs-1, jetstream.Msg.Ack)
			}
		})
	}
}

// removedOnPurpose plays a client that removes messages before a worker gets them.
func removedOnPurpose(remove func(scene, jetstream.Stream) error) func(scene) {
	return func(s scene) {
		s.worker(s.name, consumerConfig{Durable: "c"}, 30, jetstream.Msg.Ack)
		s.send(6)
		stream, err := s.js.Stream(s.t.Context(), s.name)
		s.check(err)
		s.check(remove(s, stream))
	}
}

// healthyWork has work that only looks odd. It raises no problem, except the given warning.
var healthyWork = []struct {
	name    string
	stream  streamConfig
	play    func(scene)
	warning problems.Kind
}{
	{"LONG_JOB", streamConfig{}, longJob(2, consumerConfig{MaxAckPending: 1}), ""},
	{"LONG_JOB_IN_ORDER", streamConfig{}, longJob(2, consumerConfig{}, "weir.order_by=subject"), ""},
	{"LONG_JOB_OF_QUEUE", streamConfig{}, longJob(2, consumerConfig{MaxAckPending: 1}, "weir.worker_in_flight=1"), ""},
	{"JOB_OUTLASTS_MESSAGE", streamConfig{MaxAge: time.Minute}, longJob(1, consumerConfig{}), ""},
	{"JOB_OUTLASTS_KEY", streamConfig{MaxAge: time.Minute}, longJob(1, consumerConfig{}, "weir.order_by=subject"), ""},
	{"JOB_OUTLASTS_ALL", streamConfig{MaxAge: time.Minute}, longJob(1, consumerConfig{AckPolicy: jetstream.AckAllPolicy}), ""},
	{"SCHEDULE", streamConfig{AllowMsgSchedules: true, AllowMsgTTL: true, Retention: jetstream.WorkQueuePolicy}, schedule("2m"), ""},
	{"LATE_ACKS", streamConfig{}, func(s scene) {
		s.send(8)
		s.take(s.consumer(consumerConfig{MaxDeliver: 1, AckWait: time.Second}), 8, func(job jetstream.Msg) error {
			s.at(3, func() { s.check(job.Ack()) })
			return nil
		})
	}, ""},
	{"PUT_OFF", streamConfig{}, func(s scene) {
		s.send(1)
		s.worker(s.name, consumerConfig{Durable: "c"}, 20, func(job jetstream.Msg) error { return job.NakWithDelay(15 * time.Second) })
	}, problems.ConsumerStalled},
	{"REPLAY", streamConfig{Metadata: metadata("weir.max_wait=1m")}, func(s scene) {
		s.send(3)
		s.at(90, func() { s.worker(s.name, consumerConfig{Durable: "c"}, 15, jetstream.Msg.Ack) })
	}, ""},
	{"LEFT_BEHIND", streamConfig{MaxMsgs: 1}, func(s scene) {
		_, err := s.js.CreateConsumer(s.t.Context(), s.name, consumerConfig{InactiveThreshold: 50 * time.Second})
		s.check(err)
		s.at(5, func() { s.send(3) })
	}, ""},
	{"NIGHTLY", streamConfig{}, func(s scene) {
		s.consumer(consumerConfig{}, "weir.max_wait=26h")
		s.every(20, func(int) { s.send(1) })
	}, ""},
	{"NIGHTLY_QUEUE", streamConfig{Retention: jetstream.WorkQueuePolicy, Metadata: metadata("weir.max_wait=26h")}, func(s scene) { s.send(1) }, ""},
	{"NIGHTLY_UNDECLARED", streamConfig{}, unread, problems.ConsumerUnused},
	{"IMPORT", streamConfig{}, func(s scene) {
		s.worker(s.name, consumerConfig{Durable: "c"}, 10, jetstream.Msg.Ack)
		s.every(20, func(n int) {
			if n <= 15 {
				s.send(3)
			}
		})
	}, problems.BacklogGrows},
	{"BUCKET", streamConfig{}, func(s scene) {
		kv, err := s.js.CreateKeyValue(s.t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 3, TTL: 20 * time.Second, Replicas: 3})
		s.check(err)
		s.worker("KV_B", consumerConfig{Durable: "c"}, 40, jetstream.Msg.Ack)
		s.every(60, func(int) {
			for range 5 {
				_, err := kv.Put(s.t.Context(), "key", nil)
				s.check(err)
			}
		})
	}, ""},
	{"LAST_VALUE", streamConfig{MaxMsgsPerSubject: 1}, removedOnPurpose(func(scene, jetstream.Stream) error { return nil }), ""},
	{"PURGE", streamConfig{}, removedOnPurpose(func(s scene, st jetstream.Stream) error { return st.Purge(s.t.Context()) }), ""},
	{"DELETE", streamConfig{}, removedOnPurpose(func(s scene, st jetstream.Stream) error { return st.DeleteMsg(s.t.Context(), 2) }), ""},
	{"ROLLUP", streamConfig{AllowRollup: true}, removedOnPurpose(func(s scene, _ jetstream.Stream) error {
		_, err := s.js.PublishMsg(s.t.Context(), &nats.Msg{Subject: "ROLLUP.0", Header: nats.Header{"Nats-Rollup": {"sub"}}})
		return err
	}), ""},
	{"ABANDONED_WATCHER", streamConfig{MaxMsgs: 3}, func(s scene) {
		_, err := s.js.OrderedConsumer(s.t.Context(), s.name, jetstream.OrderedConsumerConfig{})
		s.check(err)
		s.send(10)
	}, ""},
	{"MAY_SKIP", streamConfig{MaxMsgs: 3}, func(s scene) {
		s.worker(s.name, consumerConfig{Durable: "c", Metadata: metadata("weir.may_skip=true")}, 30, jetstream.Msg.Ack)
		s.send(10)
	}, ""},
	{"RING", streamConfig{MaxAge: time.Second, Metadata: metadata("weir.may_skip=true")}, unread, ""},
	{"KEEPS_UP", streamConfig{MaxMsgs: 1}, func(s scene) {
		c := s.consumer(consumerConfig{AckPolicy: jetstream.AckNonePolicy})
		s.every(60, func(int) {
			for range 5 { // each deletion overtakes the record of a delivery
				s.send(1)
				s.take(c, 1, nil)
			}
		})
	}, ""},
	{"JOINS_FULL_STREAM", streamConfig{MaxMsgs: 30}, func(s scene) {
		s.send(30)
		c := s.consumer(consumerConfig{})
		s.send(1)
		s.take(c, 30, jetstream.Msg.Ack)
	}, ""},
	{"SOME_INTEREST", streamConfig{Retention: jetstream.InterestPolicy}, func(s scene) {
		s.consumer(consumerConfig{FilterSubject: "SOME_INTEREST.2"})
		s.send(4)
	}, ""},
	// The examples of the manual leave a dead letter, a retry, a schedule, and a consumer in order
	// that no client has read.
	{"DEAD", streamConfig{}, func(scene) {}, ""},
	{"JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true}, func(s scene) {
		c := s.consumer(consumerConfig{MaxDeliver: 5, FilterSubjects: []string{"JOBS.0", "JOBS.1"}},
			"weir.worker_in_flight=4", "weir.retry_after=1s,30s,10m", "weir.fair_by=subject:2", "weir.dead_letter=DEAD.jobs")
		s.send(2)
		s.take(c, 1, jetstream.Msg.Term)
		s.take(c, 1, jetstream.Msg.Nak)
		_, err := s.js.PublishMsg(s.t.Context(), &nats.Msg{Subject: "JOBS.later", Header: nats.Header{"Nats-Schedule": {"@every 3m"}, "Nats-Schedule-Target": {"JOBS.0"}}})
		s.check(err)
	}, problems.ConsumerUnused},
	{"ORDERS", streamConfig{}, func(s scene) {
		s.send(4)
		s.consumer(consumerConfig{}, "weir.order_by=subject:2")
	}, problems.ConsumerUnused},
}

func TestHealthyWorkIsQuiet(t *testing.T) {
	basetest.Slow(t)
	var s *shop
	var minutes []int
	virtualtest.Run(t, func(t *testing.T) {
		s = startClusterShop(t)
		allowed := map[string]problems.Kind{}
		for _, row := range healthyWork {
			row.play(s.scene(row.name, row.stream))
			allowed[row.name] = row.warning
		}
		asked := 0
		s.every(15, func(int) {
			for stream, list := range s.problems(asked) {
				for _, p := range list {
					if p.Severity == problems.Critical || p.Kind != allowed[stream] {
						t.Errorf("after %d s: %+v", s.second, p)
					}
				}
			}
		})
		note := func() { minutes = append(minutes, len(minutes)) }
		s.run(9, note)

		allowed[""] = problems.ServerOffline // a rolling restart, while the clients keep working
		for i := range s.cluster.Servers {
			asked = (i + 1) % 3
			s.cluster.Stop(i)
			time.Sleep(5 * time.Second)
			s.run(1, note)
			s.cluster.Start(i)
			s.cluster.Ready(i)
		}
		s.run(1, note)
	})
	s.wantOf(t, `ALERTS{severity="critical",alertstate="firing"}`, minutes)
}
