package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/problems"
	"weir/internal/server/servertest"
)

var adviceRequest = regexp.MustCompile(`^nats request '(\S+)' '(\S+)' --server `)

// sendAdvice sends the request of a problem's command.
func (s *shop) sendAdvice(p problems.Problem) {
	s.t.Helper()
	words := adviceRequest.FindStringSubmatch(p.Command)
	if words == nil {
		s.t.Fatalf("the command %q is no request", p.Command)
	}
	answer, err := s.js.Conn().Request(words[1], []byte(words[2]), servertest.RequestTime)
	s.check(err)
	if strings.Contains(string(answer.Data), `"error"`) {
		s.t.Fatalf("%s: %s", p.Command, answer.Data)
	}
}

func TestJobsBehindAWidenedFilter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for name, options := range map[string][]string{"PLAIN": nil, "ORDERED": {"weir.order_by=subject"}, "FAIR": {"weir.fair_by=header:Tenant"}} {
			jobs := s.scene(name, streamConfig{Retention: jetstream.WorkQueuePolicy})
			cfg := consumerConfig{Durable: "c", FilterSubject: name + ".0", Metadata: metadata(options...)}
			c := jobs.consumer(cfg, options...)
			jobs.send(21)
			jobs.take(c, 11, jetstream.Msg.Ack)
			time.Sleep(40 * time.Second)
			s.wantProblem(name, "warning Work queue .* has no consumer for .*1. 10 messages wait")
			s.weir("", 0, "ABANDONED .* c 0 0 0 0 - - - 0 .* - 0 0 0 0 - - - 10 No consumer will", "jobs", "list", name)

			cfg.FilterSubject = name + ".*"
			_, err := s.js.UpdateConsumer(t.Context(), name, cfg)
			s.check(err)
			time.Sleep(10 * time.Second)
			p := s.wantProblem(name, "warning Consumer c on .* will not deliver 10 messages. The oldest is on .*1, .* before its filter matched")
			s.weir("", 0, `^{\S*"consumer":"c",\S*"abandoned":10,\S*$`, "jobs", "list", name, "--json")
			s.weir("", 0, "State abandoned: .* will not deliver", "jobs", "show", name, "c", "2")
			if !strings.Contains(p.Action, "may run twice") {
				t.Errorf("the advice has no price: %s", p.Action)
			}

			s.sendAdvice(p)
			jobs.take(c, 10, jetstream.Msg.Ack)
			time.Sleep(10 * time.Second)
			s.wantNoProblem(name)
			s.weir("", 0, "LETTERS .* c 0 0 0 0 - - -$", "jobs", "list", name)
		}
	})
}

func TestJobsThatWereGivenUpStayAProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.send(2)
		s.weir("", 0, "ABANDONED JOBS - 0 0 0 0 - - - 2 ", "jobs")
		c := jobs.consumer(consumerConfig{MaxDeliver: 1, AckWait: time.Second})
		jobs.take(c, 2, nil)
		time.Sleep(problems.LostTime + time.Minute)
		p := s.wantProblem("JOBS", "warning Consumer c on JOBS will not deliver 2 messages. .* 2 reached max_deliver")
		for _, step := range []struct{ flag, want string }{{"--max-wait=1m", "critical"}, {"--may-skip", ""}, {"--reset", "warning"}} {
			s.weir("", 0, "", "alarms", "JOBS", "c", step.flag)
			time.Sleep(10 * time.Second)
			if step.want == "" {
				s.wantNoProblem("JOBS")
			} else {
				s.wantProblem("JOBS", step.want+" Consumer c on JOBS will not deliver")
			}
		}
		s.sendAdvice(p)
		jobs.take(c, 2, jetstream.Msg.Ack)
	})
}
