package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/problems"
	"weir/internal/server/servertest"
)

// unread plays a consumer that gets none of ten messages.
func unread(s scene) {
	s.consumer(consumerConfig{})
	s.send(10)
}

// failsAThird plays a worker that answers every third of 30 messages with fail.
func failsAThird(fail func(jetstream.Msg) error) func(scene) {
	return func(s scene) {
		c := s.consumer(consumerConfig{MaxDeliver: 1, AckWait: time.Second})
		s.send(30)
		for range 10 {
			s.take(c, 1, fail)
			s.take(c, 2, jetstream.Msg.Ack)
		}
	}
}

// consumerEnds plays a consumer that its inactive threshold ends between 4 messages and 6 more.
func consumerEnds(s scene) {
	s.consumer(consumerConfig{InactiveThreshold: 5 * time.Second, FilterSubject: s.name + ".*"})
	s.send(4)
	s.at(15, func() { s.send(6) })
}

// schedule plays an hourly job, whose schedule may have a TTL.
func schedule(ttl string) func(scene) {
	return func(s scene) {
		header := nats.Header{"Nats-Schedule": {"@every 1h"}, "Nats-Schedule-Target": {s.name + ".0"}}
		if ttl != "" {
			header.Set("Nats-TTL", ttl)
		}
		_, err := s.js.PublishMsg(s.t.Context(), &nats.Msg{Subject: s.name + ".later", Header: header})
		s.check(err)
	}
}

const lost, dropped, givenUp, late = "WeirMessagesLost", "WeirMessagesDropped", "WeirMessagesGivenUp", "WeirMessagesLate"

// losses has each way in which an acknowledged message goes away, or stays, unprocessed.
var losses = []struct {
	name        string
	stream      streamConfig
	play        func(scene)
	alert, says string
}{
	{"MAX_MSGS", streamConfig{MaxMsgs: 10}, func(s scene) {
		c := s.consumer(consumerConfig{})
		for range 3 {
			s.send(20)
			s.take(c, 4, jetstream.Msg.Ack)
		}
	}, lost, `has lost 42 messages.*max_msgs: 10.*(?i:raise) the stream's limits`},
	{"MAX_BYTES", streamConfig{MaxBytes: 100}, unread, lost, `has lost 8 messages.*max_bytes: 100 B`},
	{"PER_SUBJECT", streamConfig{MaxMsgsPerSubject: 2}, unread, lost, `has lost 6 messages.*max_msgs_per_subject: 2`},
	{"MAX_AGE", streamConfig{MaxAge: 5 * time.Second, Retention: jetstream.WorkQueuePolicy}, unread, lost, `10 expired before their delivery .max_age: 5s`},
	{"TTL", streamConfig{AllowMsgTTL: true}, func(s scene) {
		unread(s)
		servertest.Publish(s.t.Context(), s.t, s.js, "TTL.0", jetstream.WithMsgTTL(time.Second))
	}, lost, `has lost 1 message.*Nats-TTL`},
	{"FILTER", streamConfig{MaxMsgs: 10}, func(s scene) {
		s.consumer(consumerConfig{FilterSubjects: []string{"FILTER.1", "FILTER.2"}})
		s.send(30)
	}, lost, `has lost 10 messages`},
	{"LOWERED", streamConfig{}, func(s scene) {
		unread(s)
		_, err := s.js.UpdateStream(s.t.Context(), streamConfig{Name: s.name, Subjects: []string{"LOWERED.*"}, Replicas: 3, MaxMsgs: 3})
		s.check(err)
	}, lost, `has lost 7 messages`},
	{"IN_FLIGHT", streamConfig{MaxAge: 5 * time.Second}, func(s scene) {
		s.send(3)
		last := s.take(s.consumer(consumerConfig{}), 3, nil)
		s.at(10, func() { s.check(last.Ack()) })
	}, lost, `deleted 2 that waited for an ack`},
	{"BY_KEY", streamConfig{MaxAge: 5 * time.Second}, func(s scene) {
		for _, key := range []int{0, 0, 0, 1, 1} {
			s.publish(s.name, key)
		}
		s.check(s.take(s.consumer(consumerConfig{}, "weir.order_by=subject"), 2, nil).Ack())
	}, lost, `has lost 4 messages. 3 expired`},
	{"RETRIES", streamConfig{MaxAge: 5 * time.Second}, func(s scene) {
		s.send(10)
		s.take(s.consumer(consumerConfig{}, "weir.fair_by=subject", "weir.retry_after=1h"), 3, jetstream.Msg.Nak)
	}, lost, `has lost 10 messages. 7 expired`},
	{"MAX_DELIVER", streamConfig{}, failsAThird(jetstream.Msg.Nak), givenUp, `given up 10 .*weir.dead_letter`},
	{"TERMINATED", streamConfig{}, failsAThird(jetstream.Msg.Term), givenUp, `given up 10 .*weir.dead_letter`},
	{"INTEREST", streamConfig{Retention: jetstream.InterestPolicy}, consumerEnds, dropped, `has dropped 10 messages.*c was deleted by its inactive_threshold. Create`},
	{"DELETED", streamConfig{Retention: jetstream.InterestPolicy}, func(s scene) {
		unread(s)
		s.check(s.js.DeleteConsumer(s.t.Context(), s.name, "c"))
		s.send(3)
	}, dropped, `has dropped 3 messages.*c was deleted. Create`},
	{"ONE_OF_TWO", streamConfig{Retention: jetstream.InterestPolicy}, func(s scene) {
		s.worker(s.name, consumerConfig{Durable: "other", FilterSubject: "ONE_OF_TWO.0"}, 10, jetstream.Msg.Ack)
		consumerEnds(s)
	}, dropped, `has dropped 5 messages`},
	{"UNREAD_QUEUE", streamConfig{Retention: jetstream.WorkQueuePolicy, MaxAge: time.Second}, func(s scene) { s.send(4) }, dropped, `has dropped 4 messages.*Create a consumer`},
	{"SKIPPED", streamConfig{Retention: jetstream.WorkQueuePolicy, MaxAge: 20 * time.Second}, func(s scene) {
		s.send(2)
		s.filter("*")
		s.skip(3)
	}, dropped, `has dropped 2 messages.*no consumer was going to deliver them`},
	{"PILE", streamConfig{Retention: jetstream.WorkQueuePolicy}, consumerEnds, late, `has no consumer. 10 messages wait.*Create the consumer again`},
	{"HALF_READ", streamConfig{Retention: jetstream.WorkQueuePolicy, Metadata: metadata("weir.max_wait=10s")}, func(s scene) {
		s.worker(s.name, consumerConfig{Durable: "other", FilterSubject: "HALF_READ.0"}, 1, jetstream.Msg.Ack)
		s.send(6)
	}, late, `has no consumer for HALF_READ.1. 3 messages wait`},
	{"ENDED", streamConfig{Metadata: metadata("weir.max_wait=10s")}, consumerEnds, late, `has lost a consumer. 10 messages wait.*c was deleted by its inactive`},
	{"ENDED_EXPIRED", streamConfig{MaxAge: 20 * time.Second, Metadata: metadata("weir.max_wait=10s")}, consumerEnds, dropped, `has dropped 10 messages`},
	{"SCHEDULE", streamConfig{MaxAge: 5 * time.Second, AllowMsgSchedules: true}, schedule(""), lost, `has lost 1 schedule.*before they were due`},
	{"SCHEDULE_OF_QUEUE", streamConfig{MaxAge: 5 * time.Second, AllowMsgSchedules: true, Retention: jetstream.WorkQueuePolicy}, schedule(""), lost, `has lost 1 schedule`},
	{"TERMINATED_LATE", streamConfig{MaxAge: 5 * time.Second}, func(s scene) {
		s.send(1)
		job := s.take(s.consumer(consumerConfig{MaxDeliver: 5}), 1, nil)
		s.at(10, func() { s.check(job.Term()) })
	}, lost, `deleted 1 that waited for an ack`},
	{"DEAD_WORKERS", streamConfig{}, func(s scene) {
		s.consumer(consumerConfig{}, "weir.max_wait=30s")
		s.send(2)
	}, late, `is late. 2 messages are unprocessed.*allows 30 s`},
}

func TestEachLossIsReported(t *testing.T) {
	var s *shop
	var alerts []string
	virtualtest.Run(t, func(t *testing.T) {
		s = startClusterShop(t)
		for _, row := range losses {
			row.play(s.scene(row.name, row.stream))
		}
		look := func(when string) {
			found := s.problems(0)
			alerts = nil
			for _, row := range losses {
				i := slices.IndexFunc(found[row.name], func(p problems.Problem) bool {
					return p.Severity == problems.Critical && regexp.MustCompile(row.says).MatchString(p.Title+". "+p.Cause+" "+p.Action)
				})
				if i < 0 {
					t.Errorf("%s, %s: want %s in %+v", when, row.name, row.says, found[row.name])
					continue
				}
				alerts = append(alerts, strings.TrimSuffix(fmt.Sprintf(`alertname=%q,account="$G",stream=%q,consumer=%q`, row.alert, row.name, found[row.name][i].Consumer), `,consumer=""`))
			}
		}
		s.run(1, func() { look("after a minute") })
		s.clients = nil
		s.cluster.Kill(1)
		time.Sleep(20 * time.Second)
		look("after the loss of a server")
		s.cluster.Shutdown()
		s.cluster.StartAll()
		s.run(5, func() { look("after a restart") })

		var byLimit, unclaimed float64
		for _, x := range s.cluster.Servers {
			scraped := servertest.Scrape(t, x, "")
			byLimit += servertest.Total(scraped["jetstream_consumer_lost_messages_total"], "cause", "limit")
			unclaimed = servertest.Total(scraped["weir_stream_dropped_messages_total"], "stream", "INTEREST")
		}
		if byLimit != 42+8+6+10+7 || unclaimed != 10 {
			t.Errorf("the metrics count %v messages lost to limits, and %v dropped", byLimit, unclaimed)
		}
	})
	s.wantOf(t, `ALERTS{severity="critical"}`, []int{5}, alerts...)
}

func TestTroublesOfConnections(t *testing.T) {
	basetest.Long(t)
	knock := func(password string) func(*shop) {
		return func(s *shop) {
			s.every(10, func(int) {
				_, err := nats.Connect(s.server.ClientURL(), nats.SetCustomDialer(virtualtest.StockDialer(s.t)), nats.SkipHostLookup(), nats.UserInfo("shop", password))
				if err == nil {
					s.t.Fatal("the client is accepted")
				}
			})
		}
	}
	for _, row := range []struct {
		config, account string
		play            func(*shop)
		says, alert     string
	}{
		{"max_connections: 1", "", knock("pw"), "CRITICAL n1 refuses clients .* 6 connections were refused", `"WeirClientsRefused"`},
		{"", "limits { max_connections: 1 }", knock("pw"), "CRITICAL n1 refuses clients of account SHOP", `"WeirClientsRefused",account="SHOP"`},
		{"", "", knock("stale"), "WARNING n1 refuses logins .* 1 warning needs attention", `"WeirProblem"`},
		{`max_payload: 64KB, max_pending: 64KB`, "", (*shop).floodDeafClients, "WARNING n1 disconnects slow clients", `"WeirSlowClients"`},
		{`leafnodes { remotes: [{url: "nats://127.0.0.1:7422", account: SHOP}] }`, "", func(*shop) {}, "CRITICAL n1 cannot reach .* 1 critical problem needs", `"WeirLinkDown"`},
	} {
		s := &shop{series: map[string][]string{}}
		virtualtest.Run(t, func(t *testing.T) {
			s.t, s.server = t, servertest.Start(t, fmt.Sprintf("server_name: n1, http: \"127.0.0.1:-1\"\n%s\naccounts { SHOP { users: [{user: shop, password: pw}]\n%s } }", row.config, row.account))
			s.js = s.login("shop")
			row.play(s)
			s.run(1, func() {})
			if _, out := weirStatus(t, monitorURL(s.server)); !regexp.MustCompile(row.says).MatchString(oneLine(out)) {
				t.Errorf("want %s in:\n%s", row.says, out)
			}
			s.run(6, func() {})
		})
		s.wantAlerts(t, []int{6}, "alertname="+row.alert)
	}
}

// floodDeafClients sends many messages to subscribers that never read.
func (s *shop) floodDeafClients() {
	s.every(40, func(int) {
		deaf, err := virtualtest.StockDialer(s.t).Dial("tcp", strings.TrimPrefix(s.server.ClientURL(), "nats://"))
		s.check(err)
		s.t.Cleanup(func() { deaf.Close() })
		_, err = deaf.Write([]byte(`CONNECT {"user":"shop","pass":"pw"}` + "\r\nSUB news 1\r\n"))
		s.check(err)
		time.Sleep(time.Second)
		for range 100 {
			s.check(s.js.Conn().Publish("news", make([]byte, 60_000)))
		}
	})
}
