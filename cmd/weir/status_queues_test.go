package main

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

const billingStream = "QUEUE_billing%2Eeu"

// killJobs declares the queue billing.eu, and lets a worker give up n jobs.
func (s *shop) killJobs(n int) jetstream.Consumer {
	s.t.Helper()
	s.askJobs("ADMIN.DECLARE."+billingStream+".workers", "{}")
	for range n {
		s.addJob(billingStream+".workers", "charge", "")
	}
	workers, err := s.js.Consumer(s.t.Context(), billingStream, "workers")
	s.check(err)
	scene{s, billingStream}.take(workers, n, jetstream.Msg.Term)
	time.Sleep(20 * time.Second)
	return workers
}

// wantOnly checks the severities and titles of all problems of a stream.
func (s *shop) wantOnly(stream, pattern string) {
	s.t.Helper()
	var titles []string
	for _, p := range s.problems(0)[stream] {
		titles = append(titles, fmt.Sprint(p.Severity, " ", p.Title))
	}
	if got := strings.Join(titles, "; "); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
		s.t.Fatalf("%s has %q, want %s", stream, got, pattern)
	}
}

func TestMissingWorkersDoNotHideBehindFailures(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.killJobs(5)
		s.wantOnly(billingStream, `critical Queue billing\.eu gives up its messages`)
		s.addJob(billingStream+".workers", "charge", "")
		plain := s.scene("PLAIN", streamConfig{})
		plain.send(6)
		plain.take(plain.consumer(consumerConfig{}), 5, jetstream.Msg.Term)
		time.Sleep(3 * time.Minute)
		s.wantOnly(billingStream, `critical Queue billing\.eu gives up its messages; warning Queue billing\.eu has had no workers for 3 min`)
		s.wantOnly("PLAIN", `critical Consumer c on PLAIN gives up its messages; warning Consumer c on PLAIN has had no clients for 3 min`)
	})
}

func TestWarningEndsWithTheDeadLetters(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		workers := s.killJobs(5)
		queue := scene{s, billingStream}
		for range 10 {
			s.addJob(billingStream+".workers", "charge", "")
		}
		queue.take(workers, 10, jetstream.Msg.Ack)
		time.Sleep(30 * time.Second)
		s.wantOnly(billingStream, `warning Queue billing\.eu has 5 new dead letters`)
		s.askJobs("ADMIN.RETRY."+billingStream+".workers", fmt.Sprintf(`{"id":%q,"seq":1}`, rand.Text()))
		queue.take(workers, 1, jetstream.Msg.Ack)
		time.Sleep(30 * time.Second)
		s.wantOnly(billingStream, `warning Queue billing\.eu has 4 new dead letters`)
		s.askJobs("ADMIN.RETRY."+billingStream+".workers", fmt.Sprintf(`{"id":%q,"state":"dead"}`, rand.Text()))
		queue.take(workers, 4, jetstream.Msg.Ack)
		time.Sleep(30 * time.Second)
		s.wantOnly(billingStream, "")
	})
}

func TestGivingUpEndsWithTheDeadLetters(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.killJobs(6)
		s.wantOnly(billingStream, `critical Queue billing\.eu gives up its messages`)
		const command = "weir jobs list billing.eu --state dead"
		if got := s.problems(0)[billingStream][0].Command; !strings.HasPrefix(got, command) {
			t.Errorf("the command is %q, want %q", got, command)
		}
		s.askJobs("ADMIN.CLEAR."+billingStream+".workers", fmt.Sprintf(`{"id":%q,"state":"dead","all_tenants":true}`, rand.Text()))
		time.Sleep(30 * time.Second)
		s.wantOnly(billingStream, "")
	})
}

// Dead jobs that expire were not handled, so the status is the same as if they were kept.
func TestDeadJobsThatExpireStayInTheStatus(t *testing.T) {
	for _, c := range []struct {
		done int
		want string
	}{{0, `critical Queue billing\.eu gives up its messages`}, {20, `warning Queue billing\.eu has \d new dead letters`}} {
		t.Run(fmt.Sprint(c.done, " done"), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				s := startClusterShop(t)
				s.askJobs("ADMIN.DECLARE."+billingStream+".workers", `{"keep_dead":5000}`)
				workers, err := s.js.Consumer(t.Context(), billingStream, "workers")
				s.check(err)
				run := func(n int, end func(jetstream.Msg) error) {
					for range n {
						s.addJob(billingStream+".workers", "charge", "")
						scene{s, billingStream}.take(workers, 1, end)
					}
				}
				for _, dead := range []int{6, 1, 1} {
					run(dead, jetstream.Msg.Term)
					run(c.done, jetstream.Msg.Ack)
					time.Sleep(2 * time.Minute)
					s.wantOnly(billingStream, c.want)
				}
				time.Sleep(9 * time.Minute)
				s.wantOnly(billingStream, "")
			})
		})
	}
}

func TestSeveralQueuesAreCalledQueues(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for _, queue := range []string{"QUEUE_east.workers", "QUEUE_west.workers"} {
			s.askJobs("ADMIN.DECLARE."+queue, "{}")
			s.addJob(queue, "charge", "")
		}
		time.Sleep(2 * time.Minute)
		if _, out := weirStatus(t, monitorURL(s.cluster.Servers[0])); !strings.Contains(out, "2 queues have no workers") {
			t.Errorf("want queues and workers:\n%s", out)
		}
	})
}

func TestCountOfOneConsumerIsNotThatOfTwo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for _, name := range []string{"EAST", "WEST"} {
			stream := s.scene(name, streamConfig{})
			stream.consumer(consumerConfig{})
			stream.send(7)
		}
		time.Sleep(2 * time.Minute)
		if _, out := weirStatus(t, monitorURL(s.cluster.Servers[0])); strings.Count(oneLine(out), "7 messages are waiting") != 2 {
			t.Errorf("want the waiting messages of each consumer:\n%s", out)
		}
	})
}
