package main

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

func TestPutOffJobIsShownAndLate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
		c := jobs.consumer(consumerConfig{MaxDeliver: 1}, "weir.retry_after=1s", "weir.fair_by=subject:2", "weir.max_wait=1m")
		_, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "JOBS.later", Header: nats.Header{"Nats-Schedule": {"@every 24h"}, "Nats-Schedule-Target": {"JOBS.0"}}})
		s.check(err)
		time.Sleep(2 * time.Minute)
		jobs.send(1)
		s.weir("", 0, `JOBS c 1 1 0 0 - \d+ m?s`, "jobs")
		jobs.take(c, 1, func(m jetstream.Msg) error {
			_, err := s.js.Conn().Request(m.Reply(), []byte(`-NAK {"delay": "1h", "count": false, "reason": "busy"}`), time.Second)
			return err
		})
		time.Sleep(20 * time.Second)
		s.wantNoProblem("JOBS") // the schedule is older than the deadline
		s.play([]commandStep{
			{"jobs", "", 0, "JOBS c 0 1 0 1 "},
			{"jobs list JOBS c", "", 0, "2 JOBS.0 retrying 1 .* put_off: busy$"},
			{"jobs show JOBS c 1", "", 0, "State delayed: "},
		})
		time.Sleep(2 * time.Minute)
		s.wantProblem("JOBS", "max_wait")
		s.weir("", 0, "", "jobs", "retry", "JOBS", "c", "2")
		jobs.take(c, 1, jetstream.Msg.Ack)
	})
}

// A replica of the last release cannot apply the rule. Only the consumer needs the new level.
func TestPutOffBeginsWithTheFinishedUpgrade(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, "false")
		o.restartAs(2, 0)
		o.ConnectAll(t)
		o.Stream("Q", 3)
		c, err := o.JS.CreateConsumer(t.Context(), "Q", consumerConfig{Durable: "c", Metadata: metadata("weir.worker_in_flight=1")})
		if err != nil {
			t.Fatal(err)
		}
		o.Publish("Q.job", 1)
		putOff := func(number uint64, isOffered bool) {
			t.Helper()
			m, err := c.Next(jetstream.FetchMaxWait(time.Second))
			if err != nil {
				t.Fatal(err)
			}
			if meta, _ := m.Metadata(); meta.NumDelivered != number || o.ConsumerInfo("Q", "c").Jobs.UncountedNaks != isOffered {
				t.Fatalf("delivery %d, want %d and uncounted_naks %t", meta.NumDelivered, number, isOffered)
			}
			if _, err := o.App.Request(m.Reply(), []byte(`-NAK {"count": false}`), time.Second); err != nil {
				t.Fatal(err)
			}
		}
		putOff(1, false)
		putOff(2, false)
		o.finishUpgrade()
		time.Sleep(time.Second)
		putOff(3, true)
		putOff(3, true)
	})
}
