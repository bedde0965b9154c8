package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/monitoring/problems"
	"weir/internal/server/servertest"
)

type (
	streamConfig   = jetstream.StreamConfig
	consumerConfig = jetstream.ConsumerConfig
)

// scene is one stream in a shop, and what clients do with it. Its consumer is called c.
type scene struct {
	*shop
	name string
}

func startClusterShop(t *testing.T) *shop {
	s := &shop{t: t, series: map[string][]string{}, cluster: servertest.StartClusterWith(t, 3, `http: "127.0.0.1:-1"`)}
	_, s.js = s.cluster.Connect(0)
	return s
}

func (s *shop) scene(name string, cfg streamConfig) scene {
	cfg.Name, cfg.Subjects, cfg.Replicas = name, []string{name + ".*"}, 3
	_, err := s.js.CreateStream(s.t.Context(), cfg)
	s.check(err)
	return scene{s, name}
}

// problems returns the problems that weir status lists, by stream.
func (s *shop) problems(server int) map[string][]problems.Problem {
	_, out := weirStatus(s.t, monitorURL(s.cluster.Servers[server]), "--json")
	var st problems.Status
	s.check(json.Unmarshal([]byte(out), &st))
	found := map[string][]problems.Problem{}
	for _, g := range st.Groups {
		for _, p := range g.Problems {
			found[p.Stream] = append(found[p.Stream], p)
		}
	}
	return found
}

// metadata returns the map of pairs such as "key=value".
func metadata(pairs ...string) map[string]string {
	m := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		m[key] = value
	}
	return m
}

func (s scene) consumer(cfg consumerConfig, options ...string) jetstream.Consumer {
	s.t.Helper()
	cfg.Durable, cfg.Metadata = "c", metadata(options...)
	c, err := s.js.CreateConsumer(s.t.Context(), s.name, cfg)
	s.check(err)
	return c
}

// send publishes n messages, in turn to the subjects NAME.0 and NAME.1.
func (s scene) send(n int) {
	s.t.Helper()
	for i := range n {
		s.publish(s.name, i%2)
	}
}

// take fetches n messages, and answers each if answer is not nil.
func (s scene) take(c jetstream.Consumer, n int, answer func(jetstream.Msg) error) (last jetstream.Msg) {
	s.t.Helper()
	for range n {
		m, err := c.Next(jetstream.FetchMaxWait(time.Second))
		s.check(err)
		last = m
		if answer != nil {
			s.check(answer(m))
		}
	}
	return last
}

// at lets a client act once, some seconds after the shop has opened.
func (s scene) at(second int, act func()) {
	s.every(second, func(n int) {
		if n == 1 {
			act()
		}
	})
}
