package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// shop is a server with publishers and workers that act once a second.
type shop struct {
	t       *testing.T
	server  *server.Server
	cluster *servertest.Cluster // set instead of server
	js      jetstream.JetStream
	clients []func(second int)
	second  int
	// series has the value of each series at each minute, as Prometheus would have scraped it.
	series map[string][]string
}

func startShop(t *testing.T) *shop {
	s := &shop{t: t, series: map[string][]string{}, server: servertest.Start(t, `
		server_name: n1, http: "127.0.0.1:-1", jetstream: enabled
		accounts {
			$SYS { users: [{user: sys, password: pw}] }
			SHOP { jetstream: enabled, users: [{user: shop, password: pw}] }
			SMALL { jetstream { max_file: 2KB }, users: [{user: small, password: pw}] }
		}`)}
	s.js = s.login("shop")
	return s
}

func (s *shop) login(user string) jetstream.JetStream {
	js, err := jetstream.New(servertest.Connect(s.t, s.server, user))
	s.check(err)
	return js
}

func (s *shop) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// stream creates a stream with the subjects NAME.*.
func (s *shop) stream(name string) {
	s.t.Helper()
	_, err := s.js.CreateStream(s.t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"}})
	s.check(err)
}

func (s *shop) publish(stream string, key int) {
	s.t.Helper()
	_, err := s.js.Publish(s.t.Context(), fmt.Sprint(stream, ".", key), []byte("hello"))
	s.check(err)
}

// every adds a client that acts every few seconds.
func (s *shop) every(seconds int, act func(n int)) {
	s.clients = append(s.clients, func(second int) {
		if second%seconds == 0 {
			act(second / seconds)
		}
	})
}

// worker creates a consumer, and a client that takes one of its messages every few seconds.
func (s *shop) worker(stream string, cfg jetstream.ConsumerConfig, seconds int, work func(jetstream.Msg) error) {
	c, err := s.js.CreateConsumer(s.t.Context(), stream, cfg)
	s.check(err)
	s.every(seconds, func(int) {
		batch, err := c.FetchNoWait(1)
		s.check(err)
		for m := range batch.Messages() {
			s.check(work(m))
		}
	})
}

// run lets the clients work, and calls look after each minute's scrape.
func (s *shop) run(minutes int, look func()) {
	for range minutes {
		for range 60 {
			s.second++
			for _, act := range s.clients {
				act(s.second)
			}
			time.Sleep(time.Second)
		}
		s.scrape()
		look()
	}
}

func (s *shop) scrape() {
	if s.cluster == nil {
		s.scrapeServer(s.server, "n1")
		return
	}
	for i, x := range s.cluster.Servers {
		if x != nil {
			s.scrapeServer(x, fmt.Sprint("n", i+1))
		}
	}
}

func (s *shop) scrapeServer(x *server.Server, instance string) {
	minute := s.second/60 - 1
	for line := range strings.Lines(page(x, "/metrics?prefix=nats")) {
		i := strings.LastIndexByte(line, ' ')
		if !strings.HasPrefix(line, "weir_") {
			continue
		}
		name, labels, _ := strings.Cut(strings.TrimSuffix(line[:i], "}"), "{")
		key := name + `{job="weir",instance="` + instance + `",` + labels + "}"
		s.series[key] = append(append(s.series[key], slices.Repeat([]string{"stale"}, minute-len(s.series[key]))...), strings.TrimSpace(line[i:]))
	}
}

// wantAlerts has promtool apply the shipped rules to the series. At each of the minutes, the given
// alerts must be firing, and no other may be pending.
func (s *shop) wantAlerts(t *testing.T, minutes []int, alerts ...string) {
	s.wantOf(t, "ALERTS", minutes, alerts...)
}

// wantOf is wantAlerts for the alerts that a selector matches.
func (s *shop) wantOf(t *testing.T, selector string, minutes []int, alerts ...string) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("no promtool: .ci/tools installs it")
	}
	type doc = map[string]any
	var tests []doc
	input := []doc{{"series": `up{job="weir",instance="n1"}`, "values": fmt.Sprint("1+0x", s.second/60)}}
	for _, name := range slices.Sorted(maps.Keys(s.series)) {
		input = append(input, doc{"series": name, "values": strings.Join(s.series[name], " ") + " stale"})
	}
	samples := []doc{}
	for _, labels := range alerts {
		samples = append(samples, doc{"labels": `{alertstate="firing",` + labels + "}", "value": 1})
	}
	for _, minute := range minutes {
		tests = append(tests, doc{"expr": "count by (alertname, alertstate, account, stream, consumer) (" + selector + ")", "eval_time": fmt.Sprint(minute, "m"), "exp_samples": samples})
	}
	rules, err := filepath.Abs("../../packaging/monitoring/weir.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(doc{"rule_files": []string{rules}, "tests": []doc{{"interval": "1m", "input_series": input, "promql_expr_test": tests}}})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "test.yml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// makeTroubles makes six troubles in which the server is healthy and messages do not get through.
func (s *shop) makeTroubles() {
	ctx := s.t.Context()
	small := s.login("small")
	_, err := small.CreateStream(ctx, jetstream.StreamConfig{Name: "UPLOADS"})
	s.check(err)
	s.every(5, func(int) { _, _ = small.Publish(ctx, "UPLOADS", make([]byte, 1000)) }) // soon refused

	for _, name := range []string{"ORIGIN", "MAILS", "ORDERS", "IMAGES", "PAYMENTS", "LETTERS"} {
		s.stream(name)
	}
	_, err = s.js.CreateStream(ctx, jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ORIGIN"}})
	s.check(err)
	s.check(s.js.DeleteStream(ctx, "ORIGIN"))

	s.every(4, func(int) { s.publish("MAILS", 0) })
	s.worker("MAILS", jetstream.ConsumerConfig{Durable: "mailer", MaxDeliver: 2}, 2, jetstream.Msg.Nak)

	s.every(3, func(n int) { s.publish("ORDERS", n%3) })
	s.worker("ORDERS", jetstream.ConsumerConfig{Durable: "billing", Metadata: map[string]string{"weir.order_by": "subject"}}, 3, func(m jetstream.Msg) error {
		if m.Subject() == "ORDERS.1" {
			return m.NakWithDelay(time.Hour)
		}
		return m.Ack()
	})

	s.every(2, func(int) { s.publish("IMAGES", 0) })
	s.worker("IMAGES", jetstream.ConsumerConfig{Durable: "resize"}, 18, jetstream.Msg.Ack)

	s.publish("PAYMENTS", 0)
	s.worker("PAYMENTS", jetstream.ConsumerConfig{Durable: "fraud", Metadata: map[string]string{"weir.dead_letter": "LETTERS.fraud"}}, 10, jetstream.Msg.Term)
	s.check(s.js.DeleteStream(ctx, "LETTERS"))
}

func TestSixQuietTroubles(t *testing.T) {
	basetest.Long(t)
	var s *shop
	virtualtest.Run(t, func(t *testing.T) {
		s = startShop(t)
		s.makeTroubles()
		s.run(15, func() {})
		status, out := weirStatus(t, monitorURL(s.server))
		t.Log("\n" + out)
		for _, want := range []string{
			`Stream UPLOADS refuses messages: account SMALL is at its limit \(15 min\) .* 17\d messages were refused with error 10002`,
			`Stream COPY cannot copy from ORIGIN \(15 min\) The origin does not exist`,
			`Consumer fraud on PAYMENTS cannot store 1 dead letter .* No stream takes the subject LETTERS.fraud`,
			`Consumer mailer on MAILS gives up its messages .* No dead letters keep them`,
			`Consumer billing on ORDERS has blocked keys .* Key \(shown after a login\) has waited 15 min for message 1,`,
			`Consumer resize on IMAGES falls behind .* 400 messages are unprocessed, the oldest for 13 min. Each second 0.5 arrive, and clients finish 0.1`,
		} {
			if !regexp.MustCompile(want).MatchString(oneLine(out)) {
				t.Errorf("weir status lacks %s", want)
			}
		}
		if n := strings.Count(out, "CRITICAL"); status != 1 || n != 5 || strings.Count(out, "WARNING") != 1 {
			t.Errorf("status %d with %d critical problems", status, n)
		}
		as := func(user string) string {
			return titles(t, "-s", s.server.ClientURL(), "--user", user, "--password", "pw")
		}
		if all, own := as("sys"), as("small"); all != titles(t, monitorURL(s.server)) || own != "Stream UPLOADS refuses messages: account SMALL is at its limit" {
			t.Errorf("the system account sees %s, and a small one %s", all, own)
		}
		if z := s.server.Monitor().Healthz(monitor.HealthzOptions{Details: true}); z.StatusCode != 200 || len(z.Errors) != 5 || len(z.Problems) != 6 {
			t.Errorf("health: %+v", z)
		}
		scraped := servertest.Scrape(t, s.server, "")
		if n := servertest.Total(scraped["weir_stream_refused_messages_total"], "stream", "UPLOADS"); n < 170 {
			t.Errorf("%v refused messages are counted", n)
		}
		// The first message of ORDERS still waits, and those of MAILS are given up at once.
		ages := scraped["jetstream_consumer_oldest_unprocessed_seconds"]
		if billing, mailer := servertest.Total(ages, "consumer_name", "billing"), servertest.Total(ages, "consumer_name", "mailer"); billing < 890 || billing > 910 || mailer > 5 {
			t.Errorf("the oldest messages are %v s and %v s old", billing, mailer)
		}
	})
	s.wantAlerts(t, []int{14},
		`alertname="WeirAccountFull",account="SMALL"`,
		`alertname="WeirOriginLost",account="SHOP",stream="COPY"`,
		`alertname="WeirDeadLettersNotStored",account="SHOP",stream="PAYMENTS",consumer="fraud"`,
		`alertname="WeirMessagesGivenUp",account="SHOP",stream="MAILS",consumer="mailer"`,
		`alertname="WeirKeysBlocked",account="SHOP",stream="ORDERS",consumer="billing"`,
		`alertname="WeirBacklogGrows",account="SHOP",stream="IMAGES",consumer="resize"`)
}

// TestHourOfHealthyWork has a steady backlog of 20 minutes. One worker keeps its consumer at
// max_ack_pending, one works in order and fails now and then, and a publisher loses races.
func TestHourOfHealthyWork(t *testing.T) {
	if testing.Short() {
		t.Skip("an hour of work takes long with the race detector")
	}
	var s *shop
	virtualtest.Run(t, func(t *testing.T) {
		s = startShop(t)
		s.stream("ORDERS")
		for n := range 240 {
			s.publish("ORDERS", n%7)
		}
		s.every(5, func(n int) { s.publish("ORDERS", n%7) })
		s.every(20, func(int) {
			if _, err := s.js.Publish(t.Context(), "ORDERS.0", nil, jetstream.WithExpectLastSequence(1)); err == nil {
				t.Fatal("the stream takes a message with a wrong sequence")
			}
		})
		var held jetstream.Msg
		s.every(5, func(int) {
			if held != nil {
				s.check(held.DoubleAck(t.Context()))
			}
		})
		s.worker("ORDERS", jetstream.ConsumerConfig{Durable: "buffered", MaxAckPending: 1}, 5, func(m jetstream.Msg) error { held = m; return nil })
		n := 0
		s.worker("ORDERS", jetstream.ConsumerConfig{Durable: "ordered", Metadata: map[string]string{"weir.order_by": "subject"}}, 4, func(m jetstream.Msg) error {
			n++
			switch {
			case n%100 == 1:
				return m.Term()
			case n%5 == 0:
				return m.Nak()
			}
			return m.Ack()
		})
		s.run(60, func() {
			if status, out := weirStatus(t, monitorURL(s.server)); status != 0 || !strings.HasPrefix(out, "OK") {
				t.Fatalf("after %d s: status %d\n%s", s.second, status, out)
			}
		})
		z, err := s.server.Monitor().Consumerz(monitor.ConsumerzOptions{})
		if err != nil || z.States[problems.Active] != 2 {
			t.Fatalf("%+v, %v", z, err)
		}
		for _, c := range z.Consumers {
			if (c.OldestAge-20*time.Minute).Abs() > time.Minute || c.Rates.Acked < 0.17 || c.Rates.Acked > 0.23 {
				t.Errorf("%s: the oldest message is %v old, rates %+v", c.Name, c.OldestAge, c.Rates)
			}
		}
	})
	var minutes []int
	for minute := range 60 {
		minutes = append(minutes, minute)
	}
	s.wantAlerts(t, minutes)
}
