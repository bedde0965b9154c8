package main

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

func TestListsOfAQueueWhoseFilterMatchesSchedules(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
		jobs.consumer(consumerConfig{FilterSubject: "JOBS.>"})
		jobs.send(1)
		_, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "JOBS.later", Header: nats.Header{"Nats-Schedule": {"@every 24h"}, "Nats-Schedule-Target": {"JOBS.1"}}})
		s.check(err)
		jobs.send(1)
		s.play([]commandStep{
			{"jobs", "", 0, "JOBS c 2 0 0 0 "},
			{"jobs list JOBS c --state waiting", "", 0, `ADDED 1 JOBS.0 \S+ 3 JOBS.0 \S+$`},
			{"jobs list JOBS c --state delayed", "", 0, "REPEATS 2 JOBS.1 "},
		})
	})
}
