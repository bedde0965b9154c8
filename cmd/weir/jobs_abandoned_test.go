package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/problems"
	"weir/internal/server/servertest"
)

var adviceToReset = regexp.MustCompile(`^nats consumer reset (\S+) (\S+) --sequence (\d+) --force --server `)

// resetAsAdvised sends the request of a problem's command.
func (s *shop) resetAsAdvised(p problems.Problem) {
	s.t.Helper()
	words := adviceToReset.FindStringSubmatch(p.Command)
	if words == nil {
		s.t.Fatalf("the command %q is no reset", p.Command)
	}
	answer, err := s.js.Conn().Request("$JS.API.CONSUMER.RESET."+words[1]+"."+words[2], []byte(`{"seq":`+words[3]+`}`), servertest.RequestTime)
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
			jobs.take(c, 10, jetstream.Msg.Ack)
			time.Sleep(10 * time.Second)
			s.wantNoProblem(name)
			s.weir("", 0, "LETTERS .* c 0 0 0 0 - - -$", "jobs", "list", name)
		}
	})
}

// skip lets the scene's consumer continue at a sequence.
func (s scene) skip(to int) {
	_, err := s.js.Conn().Request("$JS.API.CONSUMER.RESET."+s.name+".c", fmt.Appendf(nil, `{"seq":%d}`, to), servertest.RequestTime)
	s.check(err)
}

func TestJobsBehindAReset(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.send(10)
		c := jobs.filter("*")
		jobs.skip(11)
		time.Sleep(40 * time.Second)
		p := s.wantProblem("JOBS", "warning Consumer c on .* will not deliver 10 messages. The oldest is on .*0, .* by a reset.* sequences are 1, 2 and 8 more")
		s.weir("", 0, `^JOB SUBJECT 2 \S+1 4 \S+1 6 .* 10 \S+1$`, "jobs", "list", "JOBS", "c", "--state", "abandoned", "--subject", "*.1")
		s.weir("", 0, `^{\S*"consumer":"c",\S*"abandoned":10,\S*$`, "jobs", "list", "JOBS", "--json")
		s.weir("", 0, "State abandoned: .* will not deliver", "jobs", "show", "JOBS", "c", "2")
		if _, out := weirStatus(t, monitorURL(s.cluster.Servers[0])); !strings.Contains(out, "Next: Reset the consumer") || strings.Contains(out, "To silence") {
			t.Errorf("the cure is not the first advice, or is marked as silencing:\n%s", out)
		}
		if !strings.Contains(p.Action, "may run twice") {
			t.Errorf("the advice has no price: %s", p.Action)
		}
		s.resetAsAdvised(p)
		jobs.take(c, 10, jetstream.Msg.Ack)
		time.Sleep(10 * time.Second)
		s.wantNoProblem("JOBS")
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
		p := s.wantProblem("JOBS", "warning Consumer c on JOBS will not deliver 2 messages. .* 2 reached max_deliver.* sequences are 1 and 2")
		s.weir("", 0, `^{"seq":1,"state":"abandoned","subject":"JOBS.0"} {"seq":2,\S*$`, "jobs", "list", "JOBS", "c", "--state", "abandoned", "--json")
		for _, step := range []struct{ flag, want string }{{"--max-wait=1m", "critical"}, {"--may-skip", ""}, {"--reset", "warning"}} {
			s.weir("", 0, "", "alarms", "JOBS", "c", step.flag)
			time.Sleep(10 * time.Second)
			if step.want == "" {
				s.wantNoProblem("JOBS")
			} else {
				s.wantProblem("JOBS", step.want+" Consumer c on JOBS will not deliver")
			}
		}
		s.resetAsAdvised(p)
		jobs.take(c, 2, jetstream.Msg.Ack)
	})
}

func TestAbandonedJobsAreListedInPages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.send(1003)
		jobs.filter("*")
		_, err := s.js.Conn().Request("$JS.API.CONSUMER.RESET.JOBS.c", []byte(`{"seq":1003}`), servertest.RequestTime)
		s.check(err)
		s.weir("", 0, "^JOB SUBJECT 1 JOBS.0 .* 1000 JOBS.1 1001 JOBS.0 1002 JOBS.1$", "jobs", "list", "JOBS", "c", "--state", "abandoned", "--limit", "0")
	})
}

func TestStatusNamesTheJobThatWasGivenUp(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{})
		c := jobs.consumer(consumerConfig{MaxDeliver: 1, AckWait: time.Second})
		jobs.send(12)
		jobs.take(c, 2, jetstream.Msg.Ack)
		jobs.take(c, 1, nil)
		jobs.take(c, 2, jetstream.Msg.Ack)
		time.Sleep(20 * time.Second)
		s.wantProblem("JOBS", `has given up 1 message.* has sequence 3\.`)
		s.weir("", 0, "State ended: .* given up", "jobs", "show", "JOBS", "c", "3")
		s.weir("", 0, "^JOB SUBJECT$", "jobs", "list", "JOBS", "c", "--state", "abandoned")
		jobs.take(c, 6, jetstream.Msg.Term)
		time.Sleep(20 * time.Second)
		s.wantProblem("JOBS", `gives up its messages.* has sequence 11\.`)
	})
}

// An archive of jobs leaves the messages that no worker has had. Other copies exist to take them.
func TestJobsThatOnlyACopyGets(t *testing.T) {
	const toNoWorker = "^warning Work queue .* has no consumer"
	rows := []struct {
		name   string
		play   func(scene)
		stored uint64
		says   string
	}{
		{"FORWARDED", func(s scene) { s.source("HUB", ""); s.send(4) }, 0, ""},
		{"HALF_FORWARDED", func(s scene) { s.filter("0"); s.source("HUB", s.name+".1"); s.send(4) }, 2, ""},
		{"BEFORE_THE_WORKER", func(s scene) {
			s.archive("")
			s.send(4)
			time.Sleep(5 * time.Second)
			s.take(s.filter("*"), 4, jetstream.Msg.Ack)
		}, 0, ""},
		{"BESIDE_A_SOURCE", func(s scene) {
			s.archive("")
			s.send(4)
			time.Sleep(5 * time.Second)
			s.source("HUB", "")
		}, 4, toNoWorker},
		{"NEW_KIND_OF_SOURCE", func(s scene) { s.filter("0"); s.source("DONE", ""); s.send(4) }, 4, toNoWorker},
		{"NEW_KIND", func(s scene) { s.filter("0"); s.archive(""); s.send(4) }, 4, toNoWorker},
		{"RECREATED", func(s scene) {
			s.filter("*")
			s.archive("")
			time.Sleep(5 * time.Second)
			s.check(s.js.DeleteConsumer(s.t.Context(), s.name, "c"))
			s.send(2)
			time.Sleep(5 * time.Second)
			s.take(s.filter("*"), 2, jetstream.Msg.Ack)
		}, 0, ""},
		{"TWO_DELETED", func(s scene) {
			for _, token := range []string{"0", "1"} {
				s.filter(token)
				s.check(s.js.DeleteConsumer(s.t.Context(), s.name, "c"))
			}
			s.source("DONE", s.name+".0")
			s.send(1)
		}, 1, toNoWorker},
		{"REPLACED", func(s scene) {
			s.filter("*")
			s.check(s.js.DeleteConsumer(s.t.Context(), s.name, "c"))
			s.archive(s.name + ".*")
			s.send(2)
		}, 2, toNoWorker},
		{"SKIPPED", func(s scene) {
			s.send(5)
			s.take(s.filter("0"), 3, jetstream.Msg.Ack)
			c := s.filter("*")
			s.archive("")
			time.Sleep(5 * time.Second)
			s.take(c, 2, jetstream.Msg.Ack)
		}, 0, ""},
		{"RESET", func(s scene) {
			s.send(2)
			s.filter("*")
			_, err := s.js.Conn().Request("$JS.API.CONSUMER.RESET.RESET.c", []byte(`{"seq":3}`), servertest.RequestTime)
			s.check(err)
			s.archive("")
		}, 2, "will not deliver 2 messages"},
		{"NARROWED", func(s scene) {
			s.filter("*")
			s.source("DONE", s.name+".1")
			time.Sleep(5 * time.Second)
			s.filter("0")
			s.send(4)
		}, 4, toNoWorker},
		{"CANCELLED", func(s scene) {
			s.filter("0")
			s.archive("")
			_, err := s.js.PublishMsg(s.t.Context(), &nats.Msg{Subject: s.name + ".cancel", Header: nats.Header{"Nats-Schedule-Next": {"purge"}, "Nats-Scheduler": {s.name + ".once"}}})
			s.check(err)
		}, 0, ""},
		{"OLDER_DONE_FIRST", func(s scene) {
			s.send(4)
			c := s.filter("*")
			s.archive("")
			time.Sleep(100 * time.Millisecond) // the mirror has a consumer, and has not acknowledged yet
			s.take(c, 4, jetstream.Msg.Ack)
		}, 0, ""},
		{"WIDENED_IN_TIME", func(s scene) {
			s.filter("0")
			s.archive("")
			time.Sleep(5 * time.Second)
			s.pauseCopy(20 * time.Second)
			s.publish(s.name, 1)
			s.take(s.filter("*"), 1, jetstream.Msg.Ack)
		}, 0, ""},
		{"TWO_COPIES", func(s scene) {
			s.source("FIRST", s.name+".audit")
			s.send(5)
			s.take(s.filter("0"), 3, jetstream.Msg.Ack)
			s.filter("0", "1")
			s.archive("")
			s.source("THIRD", "")
		}, 2, ""},
		{"SKIPPED_WHILE_BEHIND", skipsWhileCopyIsBehind, 2, ""},
		{"COPY_DELETED", func(s scene) {
			skipsWhileCopyIsBehind(s)
			s.check(s.js.DeleteStream(s.t.Context(), s.name+"_COPY"))
		}, 2, ""},
		{"FORWARDED_AFTER_CHANGES", func(s scene) {
			s.filter("0")
			s.check(s.js.DeleteConsumer(s.t.Context(), s.name, "c"))
			s.source("HUB", s.name+".1")
			s.publish(s.name, 1)
		}, 0, ""},
		{"DONE_BEFORE_COPIED", func(s scene) {
			s.send(1)
			c := s.filter("0")
			s.archive("")
			time.Sleep(5 * time.Second)
			s.pauseCopy(20 * time.Second)
			s.send(1)
			s.take(c, 2, jetstream.Msg.Ack)
			s.filter("*")
		}, 0, ""},
	}
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for _, row := range rows {
			row.play(s.scene(row.name, streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true}))
		}
		time.Sleep(35 * time.Second)
		s.cluster.Shutdown()
		s.cluster.StartAll()
		_, s.js = s.cluster.Connect(0)
		time.Sleep(10 * time.Second)
		found := s.problems(0)
		for _, row := range rows {
			says := ""
			for _, p := range found[row.name] {
				if p.Kind != problems.ConsumerUnused {
					says += fmt.Sprint(p.Severity, " ", p.Title)
				}
			}
			if n := s.stored(row.name); n != row.stored || !regexp.MustCompile(cmp.Or(row.says, "^$")).MatchString(says) {
				t.Errorf("%s has %d messages and the problems %q, want %d and %q", row.name, n, says, row.stored, row.says)
			}
		}
	})
}

// skipsWhileCopyIsBehind plays a worker that finishes three jobs and skips two, before a mirror has
// any of them.
func skipsWhileCopyIsBehind(s scene) {
	c := s.filter("0")
	s.archive("")
	time.Sleep(5 * time.Second)
	s.pauseCopy(20 * time.Second)
	s.send(5)
	s.take(c, 3, func(m jetstream.Msg) error { return m.DoubleAck(s.t.Context()) })
	s.filter("*")
}

// source creates a stream that copies the scene's stream, and waits until it reads it.
func (s scene) source(name, filter string) {
	cfg := streamConfig{Name: s.name + "_" + name, Sources: []*jetstream.StreamSource{{Name: s.name, FilterSubject: filter}}}
	if name == "HUB" { // it moves the jobs, and any other is an archive
		cfg.Retention = jetstream.WorkQueuePolicy
	}
	_, err := s.js.CreateStream(s.t.Context(), cfg)
	s.check(err)
	time.Sleep(100 * time.Millisecond)
}

// pauseCopy keeps the mirror of the scene's stream from reading it for some time.
func (s scene) pauseCopy(d time.Duration) {
	st, err := s.js.Stream(s.t.Context(), s.name)
	s.check(err)
	for name := range st.ConsumerNames(s.t.Context()).Name() {
		if name != "c" {
			_, err := st.PauseConsumer(s.t.Context(), name, time.Now().Add(d))
			s.check(err)
			return
		}
	}
	s.t.Fatal("the mirror has no consumer")
}

func TestConsumerMaySkipJobsThatExpire(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, MaxAge: 10 * time.Second})
		jobs.send(5)
		jobs.filter("*")
		jobs.skip(6)
		s.weir("", 0, "", "alarms", "JOBS", "c", "--may-skip")
		time.Sleep(20 * time.Second)
		s.wantNoProblem("JOBS")
	})
}

func TestAbandonedJobHidesNoMissingConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.send(1)
		jobs.take(jobs.consumer(consumerConfig{FilterSubject: "JOBS.0", MaxDeliver: 1, AckWait: time.Second}), 1, nil)
		for range 1100 {
			s.check(s.js.Conn().Publish("JOBS.0", nil))
		}
		jobs.send(2)
		time.Sleep(35 * time.Second)
		s.problems(0)
		time.Sleep(10 * time.Second)
		if list := s.problems(0)["JOBS"]; !slices.ContainsFunc(list, func(p problems.Problem) bool { return p.Kind == problems.NoConsumer }) {
			t.Errorf("the status has only %+v", list)
		}
	})
}

// flood adds many messages. Each gets its subject and options from of.
func (s scene) flood(n int, of func(i int) *nats.Msg) {
	s.t.Helper()
	for i := range n {
		m := of(i)
		if i%500 < 499 && i < n-1 {
			s.check(s.js.Conn().PublishMsg(m))
			continue
		}
		_, err := s.js.PublishMsg(s.t.Context(), m)
		s.check(err)
	}
}

// wantTitles checks the problems of the scene's stream that concern abandoned jobs.
func (s scene) wantTitles(want ...string) {
	s.t.Helper()
	var titles []string
	for _, p := range s.problems(0)[s.name] {
		if p.Kind == problems.MessagesAbandoned || p.Kind == problems.NoConsumer {
			titles = append(titles, p.Title)
		}
	}
	slices.Sort(titles)
	if !slices.Equal(titles, want) {
		s.t.Errorf("the status has %q, want %q", titles, want)
	}
}

// queueOnOneServer creates a work queue with one replica, which is quicker to fill.
func (s *shop) queueOnOneServer() scene {
	_, err := s.js.CreateStream(s.t.Context(), streamConfig{Name: "JOBS", Subjects: []string{"JOBS.>"}, Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
	s.check(err)
	return scene{s, "JOBS"}
}

func TestNothingHidesAbandonedJobs(t *testing.T) {
	const many = 11_000
	later := time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC).Format(time.RFC3339)
	for name, front := range map[string]func(i int) *nats.Msg{
		"delayed jobs": func(i int) *nats.Msg {
			return &nats.Msg{Subject: fmt.Sprint("JOBS.later.", i), Header: nats.Header{"Nats-Schedule": {"@at " + later}, "Nats-Schedule-Target": {"JOBS.0"}}}
		},
		"a backlog": func(int) *nats.Msg { return nats.NewMsg("JOBS.slow") },
	} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				s := startClusterShop(t)
				jobs := s.queueOnOneServer()
				slow, err := s.js.CreateConsumer(t.Context(), "JOBS", consumerConfig{Durable: "slow", FilterSubject: "JOBS.slow", MaxDeliver: 1, AckWait: time.Second})
				s.check(err)
				servertest.Publish(t.Context(), t, s.js, "JOBS.slow")
				jobs.take(slow, 1, nil)
				jobs.flood(many, front)
				jobs.send(20)
				c := jobs.consumer(consumerConfig{FilterSubject: "JOBS.0", MaxDeliver: 1, AckWait: time.Second})
				time.Sleep(35 * time.Second) // the search passes the jobs while they still wait
				jobs.wantTitles("Consumer slow on JOBS will not deliver 1 message", "Work queue JOBS has no consumer for JOBS.1")
				jobs.take(c, 10, nil)
				time.Sleep(10 * time.Second)
				jobs.wantTitles("Consumer c on JOBS will not deliver 10 messages", "Consumer slow on JOBS will not deliver 1 message", "Work queue JOBS has no consumer for JOBS.1")
				s.weir("", 0, `"consumer":"c",\S*"abandoned":10,\S* \S*"consumer":"slow",\S*"abandoned":1,\S* \S*"consumer":"",\S*"abandoned":10,`, "jobs", "--json")

				// New jobs and the status do not make the server read the old messages again.
				searched := func() (cost uint64) {
					for _, server := range s.cluster.Servers {
						if st := server.Node().Stream("$G", "JOBS"); st != nil {
							cost += st.Store().Reader().Searched()
						}
					}
					return cost
				}
				before := searched()
				for range 5 {
					jobs.send(1)
					time.Sleep(6 * time.Second)
					s.problems(0)
				}
				if cost := searched() - before; cost >= many {
					t.Errorf("the searches have cost %d", cost)
				}
			})
		})
	}
}

func TestManyAbandonedJobsHideNoOthers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.queueOnOneServer()
		jobs.flood(11_000, func(int) *nats.Msg { return nats.NewMsg("JOBS.unread") })
		jobs.send(20)
		jobs.filter("0", "1")
		jobs.skip(11_021)
		time.Sleep(35 * time.Second)
		jobs.wantTitles("Consumer c on JOBS will not deliver at least 10 messages", "Work queue JOBS has no consumer for JOBS.unread")
		st, err := s.js.Stream(t.Context(), "JOBS")
		s.check(err)
		s.check(st.Purge(t.Context(), jetstream.WithPurgeSubject("JOBS.unread")))
		for range 2 { // the first step makes room, and the second one uses it
			time.Sleep(6 * time.Second)
			s.problems(0)
		}
		jobs.wantTitles("Consumer c on JOBS will not deliver 20 messages")
	})
}

func TestWiderFilterBesideTheBacklogOfATenant(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.queueOnOneServer()
		add := func(n int, subject, tenant string) {
			jobs.flood(n, func(int) *nats.Msg { return &nats.Msg{Subject: subject, Header: nats.Header{"Tenant": {tenant}}} })
		}
		jobs.archive("JOBS.0")
		add(50, "JOBS.0", "large")
		add(3, "JOBS.1", "small")
		add(1, "JOBS.0", "small")
		cfg := consumerConfig{Durable: "c", FilterSubject: "JOBS.0", Metadata: metadata("weir.fair_by=header:Tenant")}
		c, taken := jobs.consumer(cfg, "weir.fair_by=header:Tenant"), 1
		for jobs.take(c, 1, jetstream.Msg.Ack).Headers().Get("Tenant") != "small" {
			taken++
		}
		if taken > 40 {
			t.Fatal("the large tenant has no backlog left")
		}
		time.Sleep(time.Second)
		cfg.FilterSubject = "JOBS.*"
		_, err := s.js.UpdateConsumer(t.Context(), "JOBS", cfg)
		s.check(err)
		time.Sleep(35 * time.Second)
		jobs.wantTitles()
		jobs.take(c, 54-taken, jetstream.Msg.Ack)
		if m, err := c.Next(jetstream.FetchMaxWait(time.Second)); err == nil {
			t.Errorf("the consumer delivers a job on %s again", m.Subject())
		}
	})
}

// Jobs that were finished before the upgrade have no mark, and still leave once they are copied.
func TestJobsThatWaitForACopyDuringTheUpgrade(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startFromFormat7(t)
		s := &shop{t: t, cluster: o.Cluster, js: o.JS}
		time.Sleep(2 * time.Minute)
		if queue, mirror := s.stored("JOBS"), s.stored("JOBS_COPY"); queue != 0 || mirror != 2 {
			t.Errorf("the queue has %d messages, and its mirror %d", queue, mirror)
		}
	})
}
