package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// weir runs a command with some input, and checks its exit status and its output.
func (s *shop) weir(input string, status int, pattern string, args ...string) {
	s.t.Helper()
	var out bytes.Buffer
	env := &environment{
		stdin: strings.NewReader(input), stdout: &out, stderr: &out, disk: vfs.Default,
		natsOptions: []nats.Option{nats.SetCustomDialer(virtualtest.StockDialer(s.t)), nats.SkipHostLookup()},
	}
	got := env.run(slices.Insert(args, 1, "-s", s.cluster.Servers[0].ClientURL()))
	if got != status || !regexp.MustCompile(pattern).MatchString(oneLine(out.String())) || strings.ContainsAny(out.String(), "\x1b\u009b") {
		s.t.Errorf("weir %q: status %d, want %d and %s:\n%s", args, got, status, pattern, &out)
	}
}

// wantProblem returns the first problem of a stream, which must match a pattern.
func (s *shop) wantProblem(stream, pattern string) problems.Problem {
	s.t.Helper()
	list := s.problems(0)[stream]
	if len(list) == 0 || !regexp.MustCompile(pattern).MatchString(fmt.Sprint(list[0].Severity, " ", list[0].Title, ". ", list[0].Cause)) {
		s.t.Fatalf("%s: want %s in %+v", stream, pattern, list)
	}
	return list[0]
}

// wantQuote checks that the status quotes a worker's text for a client that has connected.
func (s *shop) wantQuote(text string) {
	s.t.Helper()
	_, out := weirStatus(s.t, "--server", s.cluster.Servers[0].ClientURL(), "--no-context", "--all")
	if !strings.Contains(oneLine(out), `"`+text+`"`) {
		s.t.Errorf("%q is not in:\n%s", text, out)
	}
}

// follow runs the command of a problem as a shell reads it, and checks that the problem ends.
func (s *shop) follow(p problems.Problem) {
	s.t.Helper()
	if _, out := weirStatus(s.t, monitorURL(s.cluster.Servers[0]), "--all"); !strings.Contains(out, "  "+p.Command+"\n") || !strings.Contains(p.Command, s.cluster.Servers[0].ClientURL()) {
		s.t.Fatalf("%q is not in:\n%s", p.Command, out)
	}
	_, out := weirStatus(s.t, monitorURL(s.cluster.Servers[0]), "--all")
	if !strings.Contains(oneLine(out), "To silence this without fixing it: weir alarms ") {
		s.t.Errorf("the command is not marked:\n%s", out)
	}
	words, err := exec.Command("sh", "-c", `weir() { printf '%s\n' "$@"; }; `+p.Command).Output()
	if errors.Is(err, exec.ErrNotFound) {
		s.t.Skip("no sh")
	}
	s.check(err)
	s.weir("", 0, "weir.may_skip", strings.Fields(string(words))...)
	s.wantNoProblem(p.Stream)
}

func (s *shop) wantNoProblem(stream string) {
	s.t.Helper()
	time.Sleep(10 * time.Second)
	if list := s.problems(0)[stream]; len(list) > 0 {
		s.t.Errorf("%+v", list)
	}
}

func TestAdviceOutlastsTheApplicationsStart(t *testing.T) {
	worker := &consumerConfig{Durable: "-it's$(echo)`x`", MaxDeliver: 1, AckWait: time.Second, Metadata: metadata("weir.retry_after=1d")}
	finish := func(answer func(jetstream.Msg) error) func(scene, jetstream.Consumer) {
		return func(s scene, c jetstream.Consumer) { s.take(c, 1, answer) }
	}
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for i, row := range []struct {
			says     string
			stream   streamConfig
			worker   *consumerConfig
			messages int
			play     func(scene, jetstream.Consumer)
		}{
			{"has lost 2 messages", streamConfig{MaxMsgs: 1}, worker, 3, finish(jetstream.Msg.Ack)},
			{"has given up 1 message", streamConfig{}, worker, 1, finish(jetstream.Msg.Nak)},
			{"has had no clients", streamConfig{}, worker, 1, nil},
			{"has dropped 1 message", streamConfig{Retention: jetstream.InterestPolicy}, nil, 1, nil},
			{"has lost 1 schedule", streamConfig{MaxAge: time.Second, AllowMsgSchedules: true}, nil, 0, func(s scene, _ jetstream.Consumer) { schedule("")(s) }},
		} {
			start := func() (at scene, c jetstream.Consumer) {
				at, cfg := s.scene(fmt.Sprint("$S", i), row.stream), row.stream
				cfg.Name, cfg.Subjects, cfg.Replicas = at.name, []string{at.name + ".*"}, 3
				stream, err := s.js.CreateOrUpdateStream(t.Context(), cfg)
				if row.worker != nil && err == nil {
					_, err = stream.CreateConsumer(t.Context(), *row.worker)
					s.check(err)
					c, err = stream.CreateOrUpdateConsumer(t.Context(), *row.worker)
				}
				s.check(err)
				return at, c
			}
			at, c := start()
			at.send(row.messages)
			if row.play != nil {
				row.play(at, c)
			}
			time.Sleep(70 * time.Second)
			s.follow(s.wantProblem(at.name, row.says))
			start()
			s.wantNoProblem(at.name)
		}
		s.weir("", 0, "^{}$", "alarms", "--reset", "--json", "--", "$S2", worker.Durable)
		s.weir("", 0, "max_wait not set", "alarms", "--", "$S2", worker.Durable)
		s.weir("", 1, "at least 1s", "alarms", "$S2", "--max-wait", "5")
	})
}

func TestGapOfASource(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		origin := s.scene("ORIGIN", streamConfig{MaxMsgs: 20})
		origin.send(10)
		setSources := func(on bool) {
			for name, filter := range map[string]string{"ALL": "", "WIDE": ">", "SOME": "ORIGIN.1", "OLDEST": "ORIGIN.0", "COVERS": "ORIGIN.>", "RENAMES": ""} {
				cfg := streamConfig{Name: name}
				if on {
					cfg.Sources = []*jetstream.StreamSource{{Name: origin.name, FilterSubject: filter}}
				}
				if on && name == "RENAMES" {
					cfg.Sources[0].SubjectTransforms = []jetstream.SubjectTransformConfig{{Source: "ORIGIN.>", Destination: "site.>"}}
				}
				_, err := s.js.CreateOrUpdateStream(t.Context(), cfg)
				s.check(err)
			}
			time.Sleep(10 * time.Second)
		}
		setSources(true)
		s.wantNoProblem("ALL")
		setSources(false)
		origin.send(100)
		setSources(true)
		s.wantNoProblem("SOME")
		s.wantNoProblem("OLDEST") // its filter matches the oldest message that is left
		if s.cluster.Logged("SOME: messages may be missing") != 1 {
			t.Error("the log does not say that messages may be missing")
		}
		s.wantProblem("COVERS", "critical .* has missed 80 messages")
		s.wantProblem("RENAMES", "critical .* has missed 80 messages")
		s.wantProblem("WIDE", "critical .* has missed 80 messages")
		s.follow(s.wantProblem("ALL", "critical .* has missed 80 messages. ORIGIN deleted its messages 11 to 90"))
	})
}

func TestFilteredCopiesMissNothingByARestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, "")
		o.Stream("EV", 3, func(c *api.StreamConfig) { c.MaxMsgs = 20 })
		from := &api.StreamSource{Name: "EV", FilterSubject: "EV.rare"}
		o.Stream("MIRROR", 3, func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, from })
		o.Stream("SOURCE", 3, func(c *api.StreamConfig) { c.Sources = []*api.StreamSource{from} })
		copyOne := func(total uint64) {
			o.Publish("EV.rare", 1)
			servertest.UntilCopied(o.Ctx, t, o.JS, "MIRROR", total)
			servertest.UntilCopied(o.Ctx, t, o.JS, "SOURCE", total)
		}
		copyOne(1)
		o.Publish("EV.other", 100)
		// The filter now matches all subjects, but not all that the origin has stored.
		narrowed := o.Info("EV").Config
		narrowed.Subjects = []string{"EV.rare"}
		o.Must(o.App, "STREAM.UPDATE.EV", narrowed)
		o.Shutdown()
		o.StartAll()
		o.ConnectAll(t)
		time.Sleep(30 * time.Second)
		copyOne(2)
		o.want("status", 0, "OK", "!missed")
		if o.Logged("before they were copied") > 0 {
			t.Error("the log reports a gap")
		}
	})
}

func TestSleepingDevice(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := &shop{t: t, cluster: servertest.StartClusterWith(t, 3, `http: "127.0.0.1:-1", mqtt { listen: "127.0.0.1:-1" }`)}
		_, s.js = s.cluster.Connect(0)
		visit := func(id, packets string, answered int) { // in MQTT 3.1.1, with a session that stays
			conn, err := virtualtest.StockDialer(t).Dial("tcp", s.cluster.Servers[0].MQTTAddr().String())
			s.check(err)
			defer conn.Close()
			_, err = io.WriteString(conn, "\x10\x10\x00\x04MQTT\x04\x00\x00\x3c\x00\x04"+id+packets)
			s.check(err)
			_, err = io.ReadFull(conn, make([]byte, 4+answered))
			s.check(err)
		}
		const subscribe, publish, messages = "\x82\x06\x00\x01\x00\x01t\x01", "\x32\x06\x00\x01t\x00\x01x", "$MQTT_msgs"
		visit("lamp", subscribe, 5)
		time.Sleep(time.Second)
		visit("boss", strings.Repeat(publish, 5), 5*4)
		time.Sleep(2 * time.Minute)
		s.wantNoProblem(messages)

		stream, err := s.js.Stream(t.Context(), messages)
		s.check(err)
		stream.CachedInfo().Config.MaxMsgs = 2
		_, err = s.js.UpdateStream(t.Context(), stream.CachedInfo().Config)
		s.check(err)
		time.Sleep(20 * time.Second)
		s.follow(s.wantProblem(messages, `critical MQTT client "lamp" has lost 3 messages`))
	})
}

func TestMistakesOfTheFirstDay(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.scene("MISSPELT", streamConfig{Metadata: metadata("weir.max_wiat=1m")})
		s.scene("MISPLACED", streamConfig{Metadata: metadata("weir.retry_after=1m")})
		s.scene("DAYS", streamConfig{Metadata: metadata("weir.max_wait=1d12h")}).consumer(consumerConfig{}, "weir.retry_after=1h, 2d", "weir.order_by=subject:2")
		s.scene("TENANTS", streamConfig{Metadata: metadata("weir.tenant_by=subject:2")})
		s.scene("ACK_WAIT", streamConfig{}).consumer(consumerConfig{AckWait: 30000})
		s.scene("TOKEN", streamConfig{}).consumer(consumerConfig{}, "weir.order_by=subject:3")
		header := s.scene("HEADER", streamConfig{})
		time.Sleep(time.Minute) // The leaders spread first. A new leader counts the messages anew.
		header.send(20)
		header.take(header.consumer(consumerConfig{}, "weir.order_by=header:Customer"), 20, jetstream.Msg.Ack)
		s.wantNoProblem("DAYS")
		s.wantNoProblem("TENANTS")
		for stream, says := range map[string]string{
			"MISSPELT": "unknown option. weir.max_wiat", "MISPLACED": "only for consumers", "ACK_WAIT": "ack wait of 30µs",
			"TOKEN": "subject:3 has no effect", "HEADER": "keeps no order. At least 20",
		} {
			s.wantProblem(stream, "^warning .*"+says)
		}
		answer, err := s.js.Conn().Request("$JS.API.CONSUMER.CREATE.DAYS", []byte(`{"config":{"metadata":{"weir.worker_in_flight": 4}}}`), time.Second)
		if err != nil || !bytes.Contains(answer.Data, []byte("weir.worker_in_flight in quotes")) {
			t.Errorf("a number as an option: %+v, %v", answer, err)
		}
	})
}
