package main

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

func TestQueueByState(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		dead := s.scene("DEAD", streamConfig{})
		s.scene("TWICE", streamConfig{})
		dead.consumer(consumerConfig{}, "weir.dead_letter=TWICE.jobs")
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
		c := jobs.consumer(consumerConfig{FilterSubjects: []string{"JOBS.0", "JOBS.1"}, AckWait: time.Hour}, "weir.retry_after=1h", "weir.dead_letter=DEAD.jobs")
		s.play([]commandStep{
			{"jobs list JOBS", "", 0, "JOBS c 0 0 0 0 0 - DEAD.jobs in DEAD$"},
			{"letters list DEAD", "", 0, "REASON$"}, // although it has a queue with letters of its own
		})
		jobs.send(10)
		for _, later := range [][2]string{{"once", "@at 2099-01-31T08:00:00Z"}, {"often", "@every 24h"}} {
			name, schedule := later[0], later[1]
			_, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "JOBS." + name, Header: nats.Header{"Nats-Schedule": {schedule}, "Nats-Schedule-Target": {"JOBS.1"}}})
			s.check(err)
		}
		jobs.take(c, 1, jetstream.Msg.Term)
		jobs.take(c, 2, s.nak("the service is down"))
		jobs.take(c, 1, nil)
		time.Sleep(30 * time.Second)
		s.play([]commandStep{
			{"jobs", "", 0, `OLDEST LETTERS DEAD c 1 .* JOBS c 6 1 1 2 1 3\d s DEAD.jobs in DEAD$`},
			{"jobs list JOBS --json", "", 0, `^{"stream":"JOBS","consumer":"c","waiting":6,"delayed":1,"running":1,"retrying":2,"dead":1,`},
			{"jobs list JOBS c", "", 0, "4 JOBS.1 running .* 6 more jobs wait"},
			{"jobs list JOBS c --state waiting --limit 2", "", 0, `ADDED 5 JOBS.0 \S+ 6 JOBS.1 \S+ These are the first 2`},
			{"jobs list JOBS c --state waiting --subject *.1 --json", "", 0, `^{"seq":6,\S* {"seq":8,\S* {"seq":10,\S*$`},
			{"jobs list JOBS c --state delayed", "", 0, `JOBS.1 2030-01-0\S+ JOBS.often - @every 24h \d+ JOBS.1 2099-01-3\S+ JOBS.once - -$`},
			{"jobs list JOBS c --state delayed --subject JOBS.0", "", 0, "REPEATS$"},
			{"jobs list JOBS c --state running --json", "", 0, `^{"seq":4,[^{]*({[^{]*)?$`},
			{"jobs list JOBS c --state retrying --subject JOBS.0", "", 0, "FAILURE 3 JOBS.0 retrying .* the service is down$"},
			{"jobs list JOBS c --state dead", "", 0, "REASON 1 JOBS.0 DEAD 1 "},
			{"jobs show JOBS c 11", "", 0, "Subject JOBS.1 State delayed: .* Next run 2"},
			{"jobs retry JOBS c --subject JOBS.0", "", 1, "only for weir jobs list"},
			{"jobs cancel JOBS c 4 -f", "", 1, "cannot be cancelled. A worker has it"},
			{"jobs cancel JOBS c 1 -f", "", 1, "cannot be cancelled"},
			{"jobs cancel JOBS c 5", "", 1, `Cancel job 5 of JOBS \(JOBS.0, waiting\) on cluster test .* nothing was cancelled`},
			{"jobs cancel JOBS c 5", "y\n", 0, "Cancelled 1 job"},
			{"jobs cancel JOBS c 2 -f", "", 0, "Cancelled 1 job"},
			{"jobs cancel JOBS c 11 -f", "", 0, "Cancelled 1 job"},
		})
		s.wantNoProblem("JOBS")
		s.weir("", 0, "JOBS c 5 0 1 1 1 ", "jobs")
	})
}

// With tenants, jobs wait before others that are finished.
func TestWaitingJobsThatWereOvertaken(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{})
		for _, tenant := range []int{0, 0, 0, 1, 1} {
			s.publish(jobs.name, tenant)
			time.Sleep(10 * time.Second)
		}
		jobs.take(jobs.consumer(consumerConfig{}, "weir.fair_by=subject:2"), 2, func(m jetstream.Msg) error { return m.DoubleAck(t.Context()) })
		s.play([]commandStep{
			{"jobs list JOBS c --state waiting --json", "", 0, `^{"seq":2,\S* {"seq":3,\S* {"seq":5,\S*$`},
			{"jobs", "", 0, `JOBS c 3 0 0 0 - 4\d s`},
		})
	})
}

// A job's letter is found after a restore, but not in a stream that only has the same name.
func TestLetterOfARestoredStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d, site := newDesk(t), startSite(t, t.TempDir(), "")
		s := &shop{t: t}
		var err error
		s.js, err = jetstream.New(site.app)
		s.check(err)
		site.create("DEAD", `"subjects":["DEAD.*"]`)
		work := func(answer func(jetstream.Msg) error) {
			_, err := s.js.CreateStream(t.Context(), streamConfig{Name: "JOBS", Subjects: []string{"JOBS.*"}, Retention: jetstream.WorkQueuePolicy})
			s.check(err)
			jobs := scene{s, "JOBS"}
			jobs.send(2)
			jobs.take(jobs.consumer(consumerConfig{}, "weir.dead_letter=DEAD.jobs"), 1, answer)
			time.Sleep(time.Second)
		}
		show := "jobs show JOBS c 1 --user app --password pw -s " + site.ClientURL()
		work(jetstream.Msg.Term)
		site.saved()
		site.deleteSaved("JOBS")
		site.restore("JOBS", 0)
		d.want(show, 0, "dead: ")
		site.must("STREAM.DELETE.JOBS", "")
		work(jetstream.Msg.Ack)
		d.want(show, 0, "ended: ")
		d.want(strings.Replace(show, "show", "retry", 1), 1, "is not waiting for a retry")
	})
}

// While a service is down, the status quotes the workers, and its commands list the jobs.
func TestAdviceInAnOutage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d, s := newDesk(t), startClusterShop(t)
		s.scene("DEAD", streamConfig{})
		jobs := s.scene("JOBS", streamConfig{})
		c := jobs.consumer(consumerConfig{MaxDeliver: 2}, "weir.retry_after=50s", "weir.dead_letter=DEAD.jobs")
		jobs.send(60)
		time.Sleep(15 * time.Second)
		for _, pattern := range []string{"^warning .* fails all its messages. 60 messages wait", "^critical .* gives up its messages"} {
			jobs.take(c, 60, s.nak("the service is down"))
			time.Sleep(45 * time.Second)
			p := s.wantProblem("JOBS", pattern)
			s.wantQuote("the service is down")
			d.want(strings.TrimPrefix(p.Command, "weir "), 0, "JOBS.1", "the service is down")
			time.Sleep(12 * time.Second)
		}
	})
}

func TestCancelSparesWorkers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{AllowMsgSchedules: true})
		c := jobs.consumer(consumerConfig{AckWait: time.Minute})
		_, err := s.js.CreateConsumer(t.Context(), "JOBS", consumerConfig{Durable: "idle"})
		s.check(err)
		jobs.send(3)
		_, err = s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "JOBS.often", Header: nats.Header{"Nats-Schedule": {"@every 24h"}, "Nats-Schedule-Target": {"JOBS.1"}}})
		s.check(err)
		jobs.take(c, 1, nil)
		jobs.take(c, 1, func(m jetstream.Msg) error { return m.NakWithDelay(time.Hour) })
		jobs.take(c, 1, s.nak("busy"))
		s.weir("", 1, "A worker got it", "jobs", "cancel", "JOBS", "idle", "1", "-f")
		time.Sleep(2 * time.Minute)
		s.play([]commandStep{
			{"jobs show JOBS c 1", "", 0, "retrying: It is delivered again"},
			{"jobs cancel JOBS c 1 -f", "", 1, "may still run it"},
			{"jobs cancel JOBS idle 2 -f", "", 0, "Cancelled 1 job"},
			{"jobs cancel JOBS c 3 -f", "", 0, "Cancelled 1 job"},
			{"jobs cancel JOBS idle 4", "", 1, `"@every 24h". Cancelling it ends all its repeats. Cancel job 4`},
		})
	})
}

func TestCancelBesideAnArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.consumer(consumerConfig{})
		jobs.archive("")
		time.Sleep(5 * time.Second)
		for _, seq := range []string{"1", "2"} {
			jobs.send(1)
			time.Sleep(100 * time.Millisecond) // the archive has the job, and has not acknowledged it
			s.weir("", 0, "Cancelled 1 job", "jobs", "cancel", "JOBS", "c", seq, "-f")
		}
	})
}
