package main

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// A replica of the last release deletes a schedule that a worker has acknowledged.
func TestSchedulesArePassedByAfterTheFinishedUpgrade(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, "false")
		o.restartAs(2, 0)
		o.ConnectAll(t)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		o.Stream("Q", 3, func(c *api.StreamConfig) { c.Retention, c.AllowMsgSchedules = api.WorkQueueRetention, true })
		c, err := o.JS.CreateConsumer(t.Context(), "Q", consumerConfig{Durable: "c", Metadata: metadata("weir.fair_by=subject:2")})
		must(err)
		for _, subject := range []string{"Q.a.first", "Q.a.second", "Q.a.third"} {
			header := nats.Header{"Nats-Schedule": {"@every 24h"}, "Nats-Schedule-Target": {"Q.a"}}
			_, err := o.JS.PublishMsg(t.Context(), &nats.Msg{Subject: subject, Header: header})
			must(err)
		}
		first, err := c.Next(jetstream.FetchMaxWait(time.Second))
		must(err)
		second, err := c.Next(jetstream.FetchMaxWait(time.Second))
		must(err)
		must(first.DoubleAck(t.Context()))

		o.finishUpgrade()
		time.Sleep(time.Second)
		must(second.DoubleAck(t.Context()))
		if m, err := c.Next(jetstream.FetchMaxWait(time.Second)); err == nil {
			t.Errorf("the worker got %s after the finish", m.Subject())
		}
		if stored, waiting := o.Info("Q").State.Msgs, o.ConsumerInfo("Q", "c").NumPending; stored != 2 || waiting != 0 {
			t.Errorf("%d schedules and %d waiting jobs, want 2 and 0", stored, waiting)
		}
	})
}

func TestListsOfAQueueWhoseFilterMatchesSchedules(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
		jobs.consumer(consumerConfig{FilterSubject: "JOBS.>"}, "weir.retry_after=1s")
		jobs.send(1)
		_, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "JOBS.later", Header: nats.Header{"Nats-Schedule": {"@every 24h"}, "Nats-Schedule-Target": {"JOBS.1"}}})
		s.check(err)
		jobs.send(1)
		s.play([]commandStep{
			{"jobs", "", 0, "JOBS c 2 1 0 0 "},
			{"jobs list JOBS c --state waiting", "", 0, `ADDED 1 JOBS.0 \S+ 3 JOBS.0 \S+$`},
			{"jobs list JOBS c --state delayed", "", 0, "REPEATS 2 JOBS.1 "},
		})
	})
}
