package endtoend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// refuses checks that a consumer is refused with an error that has each of the words.
func (q *jobQueue) refuses(cfg jetstream.ConsumerConfig, options, words string) {
	q.t.Helper()
	cfg.Durable = "pool"
	err := q.try(withOptions(cfg, options))
	for word := range strings.SplitSeq(words, " ") {
		if err == nil || !strings.Contains(err.Error(), word) {
			q.t.Errorf("%s: got %v, want an error with %q", options, err, word)
		}
	}
}

// TestRefusedJobOptions checks that the error for a wrong value or combination names it.
func TestRefusedJobOptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		type config = jetstream.ConsumerConfig
		q := startJobs(t)
		tooMany := "p"
		for i := range 32 {
			tooMany += fmt.Sprint(",p", i)
		}
		for name, values := range map[string]string{
			"retry_after": "soon 5 -1s 1s,,2s 1s, 9000h", "ack_wait_after_disconnect": "1 -1s 1s,2s", "retry": "1s",
			"rate": "200 0/s -1/s 1.5/s 5/w /s 99999999999999999999/s", "tenant_rate": "0/m 5/", "worker_in_flight": "0 -1 many",
			"tenant_in_flight": "0 1e3", "fair_by": "tenant subject:0 header:", "priority_by": "subject:x", "priorities": ", a,,b a,a " + tooMany,
		} {
			for _, value := range strings.Fields(values) {
				q.refuses(config{}, "fair_by=subject:2 priority_by=subject:3 priorities=a "+name+"="+value, "weir."+name)
			}
		}
		for _, c := range []struct {
			cfg            config
			options, words string
		}{
			{config{BackOff: []time.Duration{time.Second}}, "retry_after=1s", "weir.retry_after backoff"},
			{config{}, "tenant_rate=1/s", "weir.tenant_rate weir.fair_by"},
			{config{}, "tenant_in_flight=1", "weir.tenant_in_flight weir.fair_by"},
			{config{}, "priorities=a", "weir.priorities weir.priority_by"},
			{config{}, "priority_by=subject:2", "weir.priorities weir.priority_by"},
			{config{}, "fair_by=subject:2 order_by=subject:3", "weir.fair_by weir.order_by"},
			{config{}, "priority_by=subject:2 priorities=a order_by=subject:3", "weir.priority_by weir.order_by"},
			{config{AckPolicy: jetstream.AckAllPolicy}, "retry_after=1s", "weir.retry_after ack_policy"},
			{config{AckPolicy: jetstream.AckNonePolicy}, "fair_by=subject:2", "weir.fair_by ack_policy"},
			{config{DeliverSubject: "d"}, "ack_wait_after_disconnect=1s", "weir.ack_wait_after_disconnect deliver_group"},
			{config{DeliverSubject: "d", DeliverGroup: "g"}, "worker_in_flight=1", "weir.worker_in_flight pull"},
			{config{ReplayPolicy: jetstream.ReplayOriginalPolicy}, "fair_by=subject:2", "weir.fair_by replay_policy"},
			{config{DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "JOBS.>"}, "fair_by=subject:2", "weir.fair_by last_per_subject"},
		} {
			q.refuses(c.cfg, c.options, c.words)
		}
		q.Refused(q.App, "CONSUMER.INFO.JOBS.pool", nil, 10014)

		q.create(config{}, "")
		q.refuses(q.cfg, "fair_by=subject:2", "weir.fair_by cannot")
		q.refuses(q.cfg, "priority_by=subject:2 priorities=a", "weir.priority_by cannot")
		q.recreate(q.cfg, "fair_by=subject:2 priority_by=subject:3 priorities=a")
		for _, options := range []string{"fair_by=subject:3", "fair_by=", "priority_by=header:P", "priority_by= priorities="} {
			q.refuses(q.cfg, options, "weir."+options[:strings.Index(options, "=")]+" cannot")
		}
		names := func(round int) string { return strings.ReplaceAll(tooMany[2:], "p", fmt.Sprint("r", round, "p")) }
		for round := range 3 {
			q.change("priorities=" + names(round))
		}
		q.refuses(q.cfg, "priorities="+names(3), "weir.priorities 127")

		// Clients send back the configuration that they have read, with its status.
		q.add("a.b")
		c, err := q.JS.Consumer(q.Ctx, "JOBS", "pool")
		q.must(err)
		q.must(q.try(c.CachedInfo().Config))
	})
}

// allOptions are the options for jobs that can be combined, in two sets.
var allOptions = map[string]string{
	"turns": "fair_by=subject:2 priority_by=subject:3 priorities=high tenant_in_flight=5 tenant_rate=1000/s " + anyOrder,
	"order": "order_by=subject:2 " + anyOrder,
}

const anyOrder = "retry_after=1s ack_wait_after_disconnect=0s rate=1000/s worker_in_flight=5"

// TestJobsLeaveStreamWhenDone checks for each retention policy that a message is removed when it is
// acknowledged, by a publish with Weir-Ack too, or has its dead letter, and no earlier.
func TestJobsLeaveStreamWhenDone(t *testing.T) {
	for name, options := range allOptions {
		for _, retention := range []api.Retention{api.LimitsRetention, api.InterestRetention, api.WorkQueueRetention} {
			virtualtest.Case(t, name+" "+string(retention), func(t *testing.T) {
				q := startWithLetters(t, retention, jetstream.ConsumerConfig{MaxDeliver: 2, FilterSubjects: []string{"JOBS.a.*", "JOBS.b.*", "JOBS.c.*"}}, options)
				q.Stream("RESULTS", 3)
				left := func(n uint64) {
					t.Helper()
					if retention == api.LimitsRetention {
						n = 4
					}
					q.stored("JOBS", n)
				}
				q.add("a.high a.low b.high c.high")
				w := q.worker("w", 1)
				held := w.take("a1 b3 c4")
				left(4)
				q.ack(held[2])
				left(3)
				_, err := q.JS.PublishMsg(q.Ctx, &nats.Msg{Subject: "RESULTS.x", Header: nats.Header{"Weir-Ack": {held[1].Reply()}}})
				q.must(err)
				left(2)
				q.nak(held[0])
				left(2)
				q.counts(1, 0, 1)
				plannedMove.happen(q)
				time.Sleep(time.Second)
				w.take("a1#2")
				w.Close()
				left(1)
				q.attempts("1 w nak", "2 w disconnect")
				q.ack(q.worker("w", 2).takeAll("a2")...)
				left(0)
				q.counts(0, 0, 0)
				if floor := q.info().AckFloor.Stream; floor != 4 {
					t.Errorf("ack floor %d, want 4", floor)
				}
			})
		}
	}
}

// TestPauseResetPurgeOfJobs applies each to a consumer that has a retry, a message in flight and a
// backlog.
func TestPauseResetPurgeOfJobs(t *testing.T) {
	for name, options := range allOptions {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{}, options)
			var w *jobWorker
			step := func(name string, do func()) {
				virtualtest.Step(t, name, func() {
					q.recreate(q.cfg, "worker_in_flight=2")
					q.add("a b c d")
					w = q.worker("w", 1)
					q.nak(w.take("a1 b2")[0])
					time.Sleep(moment)
					q.counts(2, 1, 1)
					do()
					w.Close()
				})
			}
			step("pause", func() {
				until := time.Now().Add(2 * time.Second)
				_, err := q.JS.PauseConsumer(q.Ctx, "JOBS", "pool", until)
				q.must(err)
				w.Close()
				w = q.worker("w", 2)
				got := append(w.fetch(2, 3*time.Second), q.worker("other", 0).fetch(1, moment)...)
				if len(got) != 3 {
					t.Fatalf("received %v after the pause", got)
				}
				q.arrived(got, until, 0, 0)
			})
			step("reset", func() {
				q.Must(q.App, "CONSUMER.RESET.JOBS.pool", api.ConsumerResetRequest{Seq: 2})
				q.counts(3, 0, 0)
				q.ack(w.takeAll("b2 c3")...)
				q.expect(w.fetch(2, 2*time.Second), "d4")
			})
			step("reset to the ack floor", func() {
				q.Must(q.App, "CONSUMER.RESET.JOBS.pool", nil)
				q.counts(4, 0, 0)
				w.takeAll("a1 b2")
			})
			step("purge", func() {
				q.Must(q.App, "STREAM.PURGE.JOBS", nil)
				if name == "order" { // The message in flight still blocks its key.
					q.counts(0, 1, 0)
					q.add("b a")
					q.expect(w.fetch(3, 2*time.Second), "a6")
					return
				}
				q.counts(0, 0, 0)
				q.backlogs(`"high" 0, "" 0`, "")
				q.add("b a x")
				q.expect(w.fetch(3, 2*time.Second), "b5 a6")
			})
			step("purge of subjects", func() {
				q.Must(q.App, "STREAM.PURGE.JOBS", `{"filter":"JOBS.a"}`)
				q.Must(q.App, "STREAM.PURGE.JOBS", `{"filter":"JOBS.c"}`)
				q.expect(q.worker("other", 2).fetch(2, 2*time.Second), "d4")
				q.counts(0, 2, 0)
			})
			step("deleted messages", func() {
				for seq := range 3 {
					q.Must(q.App, "STREAM.MSG.DELETE.JOBS", fmt.Sprintf(`{"seq":%d}`, seq+1))
				}
				q.add("a")
				q.expect(bySequence(q.worker("other", 2).fetch(3, 2*time.Second)), "d4 a5")
				if n := q.info().Jobs.Retries.Waiting; n != 0 {
					t.Errorf("%d retries wait", n)
				}
			})
		})
	}
}

// TestBusyJobsAreChanged updates and moves a consumer again and again while workers acknowledge and
// reject its messages. No delivery is repeated, and no ack or nak is lost.
func TestBusyJobsAreChanged(t *testing.T) {
	for _, c := range []struct {
		kind    clientKind
		options string
	}{
		{"consume", "order_by=subject:2"}, {"push", "order_by=subject:2 retry_after=5ms"},
		{"consume", "fair_by=subject:2"}, {"push", "priority_by=subject:2 priorities=b,c"},
		{"consume", "fair_by=subject:2 tenant_rate=200/s retry_after=5ms ack_wait_after_disconnect=0s worker_in_flight=2"},
	} {
		virtualtest.Case(t, fmt.Sprint(c.kind, " ", c.options), func(t *testing.T) {
			q := startJobs(t, retaining(api.WorkQueueRetention))
			q.create(c.kind.config(jetstream.ConsumerConfig{MaxAckPending: 12}), c.options)
			q.add("a*50 b*50 c*50")
			log := &jobWorker{inbox: make(chan delivery, 1000)}
			for i := range 3 {
				q.worker("w", i).handle(func(d delivery) {
					log.inbox <- d
					time.Sleep(time.Duration(d.seq%7) * 1100 * time.Microsecond)
					if d.count == 1 && d.seq%2 == 0 {
						d.Nak()
					} else {
						d.Ack()
					}
				})
			}
			for i := range 15 {
				time.Sleep(13 * time.Millisecond)
				switch i % 3 {
				case 0:
					q.change(fmt.Sprint("rate=", 10_000+i, "/s"))
				case 1:
					q.cfg.FilterSubjects = []string{"JOBS.a", "JOBS.b", "JOBS.c", fmt.Sprint("JOBS.x", i)}
					q.change("")
				case 2:
					plannedMove.happen(q)
				}
			}
			var want []string
			for seq := 1; seq <= 150; seq++ {
				name := fmt.Sprintf("%c%d", 'a'+(seq-1)/50, seq)
				want = append(want, name)
				if seq%2 == 0 {
					want = append(want, name+"#2")
				}
			}
			q.expect(bySequence(log.await(len(want), 3*time.Second)), strings.Join(want, " "))
			q.stored("JOBS", 0)
			q.expect(log.await(1, moment), "")
		})
	}
}
