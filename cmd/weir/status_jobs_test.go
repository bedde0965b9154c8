package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server/servertest"
)

// TestJobQueuesWaitAsPlanned has a consumer that works off a batch at its rate, one whose messages
// fail at each retry, and one that receives more than its tenants' rate allows. Only the last has a
// problem.
func TestJobQueuesWaitAsPlanned(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startShop(t)
		for _, name := range []string{"BATCH", "HOOKS", "MAILS"} {
			s.stream(name)
		}
		for n := range 30 {
			s.publish("BATCH", n%3)
		}
		s.publish("HOOKS", 0)
		s.every(10, func(int) { s.publish("MAILS", 7) })
		s.consume("BATCH", jetstream.ConsumerConfig{Durable: "paced", Metadata: map[string]string{
			"weir.rate": "1/m", "weir.priority_by": "subject:2", "weir.priorities": "0,1",
		}}, jetstream.Msg.Ack)
		s.consume("HOOKS", jetstream.ConsumerConfig{Durable: "retried", MaxDeliver: 9, Metadata: map[string]string{
			"weir.retry_after": "1s,1s,1s,1s,1s,1h",
		}}, jetstream.Msg.Nak)
		s.consume("MAILS", jetstream.ConsumerConfig{Durable: "flooded", Metadata: map[string]string{
			"weir.fair_by": "subject:2", "weir.tenant_rate": "2/m",
		}}, jetstream.Msg.Ack)
		s.run(5, func() {})

		_, out := weirStatus(t, monitorURL(s.server))
		text := strings.Join(strings.Fields(out), " ")
		if !strings.Contains(text, `keep to weir.tenant_rate (2/m). Tenant (shown after a login) has the largest backlog`) {
			t.Errorf("the tenants' rate is not named:\n%s", out)
		}
		for _, word := range []string{"critical", "stalled", "paced", "retried", "start more clients"} {
			if strings.Contains(strings.ToLower(text), word) {
				t.Errorf("the status says %q:\n%s", word, out)
			}
		}

		scraped := servertest.Scrape(t, s.server, "")
		for _, c := range []struct {
			name, label, value string
			least, most        float64
		}{
			{"jetstream_consumer_held_back", "reason", "rate", 1, 1},
			{"jetstream_consumer_held_back", "reason", "retries", 1, 1},
			{"jetstream_consumer_retries_waiting", "consumer_name", "retried", 1, 1},
			{"jetstream_consumer_priority_backlog", "priority", "1", 10, 10},
			{"jetstream_consumer_tenants_waiting", "consumer_name", "flooded", 1, 1},
			{"jetstream_consumer_tenant_backlog", "tenant", "7", 19, 21},
			{"jetstream_consumer_oldest_unprocessed_seconds", "consumer_name", "retried", 290, 310},
			{"weir_stream_oldest_unprocessed_seconds", "account", "SHOP", 0, 0},
		} {
			if got := servertest.Total(scraped[c.name], c.label, c.value); got < c.least || got > c.most {
				t.Errorf("%s{%s=%q} is %v, want %v to %v", c.name, c.label, c.value, got, c.least, c.most)
			}
		}

		z, err := s.server.Monitor().Consumerz(monitor.ConsumerzOptions{})
		s.check(err)
		doc, err := json.Marshal(z)
		s.check(err)
		for _, want := range []string{
			`"states":{"active":2,"falling_behind":1}`,
			`"jobs":{"held_back":"rate","priorities":[{"name":"0","messages":`,
			`{"name":"1","messages":10},{"name":"","messages":10}]`,
			`"jobs":{"held_back":"retries","retries":{"waiting":1,"next":"`,
			`"tenants_waiting":1,"tenants":[{"name":"7","messages":`,
		} {
			if !strings.Contains(string(doc), want) {
				t.Errorf("/consumerz lacks %s:\n%s", want, doc)
			}
		}
	})
}

// TestStatusWarnsBeforeTheDeadline has four queues with a deadline of an hour. Their workers finish
// two jobs a minute.
func TestStatusWarnsBeforeTheDeadline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		start := func(name string, jobs int, options ...string) (scene, jetstream.Consumer) {
			at := s.scene(name, streamConfig{Retention: jetstream.WorkQueuePolicy})
			at.send(jobs)
			return at, at.consumer(consumerConfig{}, append(options, "weir.max_wait=1h")...)
		}
		flood, flooded := start("FLOOD", 400)
		_, imported := start("IMPORT", 90)
		_, skipping := start("SKIPS", 400, "weir.may_skip=true")
		start("NIGHTLY", 400)
		for range 16 {
			for _, c := range []jetstream.Consumer{flooded, imported, skipping} {
				flood.take(c, 1, jetstream.Msg.Ack)
			}
			time.Sleep(30 * time.Second)
		}
		const says = `^warning Consumer c on FLOOD will be late. 384 messages .* a minute they need \d+ (h|min) more, and weir.max_wait allows 60 min`
		if p := s.wantProblem("FLOOD", says); p.Kind != "backlog_grows" || p.Command != "" || len(s.problems(0)) != 1 {
			t.Errorf("want only this warning, without a command: %+v", s.problems(0))
		}
		time.Sleep(3 * time.Minute)
		s.wantProblem("FLOOD", "will be late.* No client has asked for")

		stream, err := s.js.Stream(t.Context(), "FLOOD")
		s.check(err)
		s.check(stream.Purge(t.Context(), jetstream.WithPurgeKeep(10)))
		s.wantNoProblem("FLOOD")
	})
}

// consume creates a consumer, and a client that always waits for its messages.
func (s *shop) consume(stream string, cfg jetstream.ConsumerConfig, work func(jetstream.Msg) error) {
	c, err := s.js.CreateConsumer(s.t.Context(), stream, cfg)
	s.check(err)
	running, err := c.Consume(func(m jetstream.Msg) { _ = work(m) }) // the test may be over
	s.check(err)
	s.t.Cleanup(running.Stop)
}
