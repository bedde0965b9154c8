package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/problems"
)

func TestWrongValuesForAlarms(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for i, option := range []string{"weir.max_wait=1w", "weir.max_wait=0s", "weir.may_skip=yes"} {
			name := s.scene(fmt.Sprint("S", i), streamConfig{Metadata: metadata(option)}).name
			if _, err := s.js.CreateConsumer(t.Context(), name, consumerConfig{Metadata: metadata(option)}); err == nil || !strings.Contains(err.Error(), ": want ") {
				t.Errorf("%s in a consumer: %v", option, err)
			}
			if list := s.problems(0)[name]; len(list) != 1 || list[0].Kind != problems.OptionIgnored {
				t.Errorf("%s in a stream: %+v", option, list)
			}
		}
	})
}

func TestOptionsInMemoryStreamsOutlastARestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		options := map[string][]string{"ALARMS": {"weir.max_wait=1m"}, "JOBS": {"weir.rate=1/s"}, "BOTH": {"weir.order_by=subject", "weir.may_skip=true"}}
		for name, list := range options {
			s.scene(name, streamConfig{Storage: jetstream.MemoryStorage}).consumer(consumerConfig{}, list...)
		}
		s.cluster.Shutdown()
		s.cluster.StartAll()
		s.run(1, func() {})
		_, js := s.cluster.Connect(0)
		for name := range options {
			if _, err := js.Consumer(t.Context(), name, "c"); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
