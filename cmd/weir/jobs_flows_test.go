package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// declare declares a queue, and returns its consumer.
func (s *shop) declare(name, settings string) jetstream.Consumer {
	s.t.Helper()
	s.askJobs("ADMIN.DECLARE.QUEUE_"+name+".workers", settings)
	c, err := s.js.Consumer(s.t.Context(), "QUEUE_"+name, "workers")
	s.check(err)
	return c
}

// addFlow adds a parent to the queue mail, with two children in the queue video.
func (s *shop) addFlow() (parent, first, second string) {
	s.t.Helper()
	const child = `{"queue":"video","kind":"cut","data":1}`
	body := fmt.Sprintf(`{"id":%q,"job":{"kind":"report","data":0,"children":[%s,%[2]s]}}`, rand.Text(), child)
	root := s.askJobs("USE.FLOW.QUEUE_mail.workers", body).Added[0]
	return root.Ref, root.Children[0].Ref, root.Children[1].Ref
}

// gathered adds up a metric of all servers.
func (s *shop) gathered(name, label, value string) (sum float64) {
	for _, server := range s.cluster.Servers {
		for _, m := range servertest.Scrape(s.t, server, "")[name].GetMetric() {
			for _, l := range m.GetLabel() {
				if l.GetName() == label && l.GetValue() == value {
					sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
				}
			}
		}
	}
	return sum
}

func TestParentsThatNeedHelp(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.declare("mail", "{}")
		video := s.declare("video", "{}")
		parent, first, second := s.addFlow()
		time.Sleep(time.Minute)
		s.wantNoProblem("QUEUE_mail")
		s.play([]commandStep{
			{"jobs list QUEUE_mail", "", 0, "WAITING FOR CHILDREN QUEUE_mail workers 0 0 0 0 0 .* 1$"},
			{"jobs list mail", "", 0, "FAILURE " + parent + " waiting_for_children 0 - - -$"},
			{"jobs list mail --state delayed", "", 0, "FAILURE$"},
			{"jobs list QUEUE_mail workers --state waiting_for_children", "", 0, parent},
			{"jobs list QUEUE_mail workers --state abandoned", "", 0, "SUBJECT$"},
			{"jobs retry mail " + parent, "", 1, "stays. .*" + first + " in the queue video is waiting"},
		})
		var counted api.ConsumerPendingResponse
		m, err := s.js.Conn().Request("$JS.API.CONSUMER.PENDING.QUEUE_mail.workers", []byte(`{"count":true}`), time.Minute)
		s.check(err)
		s.check(json.Unmarshal(m.Data, &counted))
		if counted.Counts == nil || counted.Counts.Delayed != 0 {
			t.Errorf("the general count is %s", m.Data)
		}

		scene{s, "QUEUE_video"}.take(video, 1, jetstream.Msg.Ack)
		scene{s, "QUEUE_video"}.take(video, 1, func(job jetstream.Msg) error { return job.TermWithReason("no codec") })
		time.Sleep(25 * time.Second)
		// A plain ack leaves no record, so the first child is gone.
		p := s.wantProblem("QUEUE_mail", `^critical Queue mail has 1 parent that can never run.*shown after a login`)
		if strings.Contains(p.Cause+p.Command, parent) {
			t.Errorf("a ref is shown without a login: %+v", p)
		}
		s.wantQuote(parent)
		s.play([]commandStep{
			{"jobs show mail " + parent, "", 0, "State waiting_for_children Added .* " + first + " video gone - " + second + " video dead .*no codec"},
			{"jobs show QUEUE_mail workers 1", "", 0, "State waiting_for_children .* CHILD"},
			{"jobs show video " + second, "", 0, "Parent " + parent + " in mail"},
			{"jobs list QUEUE_video", "", 0, "TOTAL DONE TOTAL DEAD QUEUE_video .* 1 1$"},
			{"jobs retry mail 1", "", 1, "job 1 stays. .*" + second + " in the queue video is dead. Retry that child"},
			{"jobs remove video " + second + " -f", "", 0, "Removed 1 job"},
		})
		time.Sleep(time.Second)
		s.play([]commandStep{{"jobs retry mail 1", "", 0, "1 job will be retried"}, {"jobs cancel mail " + parent + " -f", "", 0, "1 job"}})

		_, first, second = s.addFlow()
		scene{s, "QUEUE_video"}.take(video, 2, jetstream.Msg.Term)
		time.Sleep(25 * time.Second)
		s.wantProblem("QUEUE_mail", `^warning Queue mail has 1 parent that waits for a dead child`)
		s.wantQuote(first)
		got := [...]float64{
			s.gathered("weir_queue_jobs_done_total", "queue", "video"), s.gathered("weir_queue_jobs_dead_total", "queue", "video"),
			s.gathered("weir_problem", "kind", "children_dead"),
		}
		if got != [...]float64{1, 3, 1} {
			t.Errorf("the metrics of done jobs, dead jobs and the problem are %v", got)
		}
		s.play([]commandStep{{"jobs retry video " + first, "", 0, "1 job"}, {"jobs remove video " + second + " -f", "", 0, "1 job"}})
		time.Sleep(25 * time.Second)
		s.wantNoProblem("QUEUE_mail")
	})
}

func TestJobsByNameAndSequence(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		for _, name := range []string{"mail", "e%2Email"} {
			s.declare(name, "{}")
			for range 3 {
				s.addJob("QUEUE_"+name+".workers", "send", `{"delay":3600000}`)
			}
		}
		s.scene("JOBS", streamConfig{})
		_, err := s.js.CreateConsumer(t.Context(), "JOBS", consumerConfig{Durable: "3", Metadata: metadata("weir.retry_after=1h")})
		s.check(err)
		s.askJobs("ADMIN.PAUSE.QUEUE_mail.workers", fmt.Sprintf(`{"paused":true,"until":%q}`, time.Now().Add(3*time.Hour+time.Minute).Format(time.RFC3339)))
		s.play([]commandStep{
			{"jobs show mail 3", "", 0, "Job 3 .* State delayed"},
			{"jobs retry mail 3", "", 0, "1 job will be retried"},
			{"jobs retry e.mail 3", "", 0, "1 job will be retried"},
			{"jobs cancel mail 2", "y\n", 0, "Cancelled 1 job"},
			{"jobs remove mail 1 -f", "", 0, "Removed 1 job"},
			{"jobs show mail 0", "", 1, "not the sequence"},
			{"jobs retry JOBS 3", "", 0, "0 jobs will be retried"},
			{"jobs retry post 3", "", 1, "not found"},
			{"jobs list QUEUE_mail", "", 0, `workers \(paused for 3 ?h.* more\) 1 0 0 0 0`},
		})
	})
}

func TestHandlersForDeadJobsAreNoQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		mail := s.declare("mail", "{}")
		s.askJobs("USE.DEAD.QUEUE_mail.workers", `{"start":true}`)
		for range 28 {
			s.addJob("QUEUE_mail.workers", "send", "")
		}
		for range 7 {
			scene{s, "QUEUE_mail"}.take(mail, 1, jetstream.Msg.Term)
			scene{s, "QUEUE_mail"}.take(mail, 3, jetstream.Msg.Ack)
		}
		handled := s.askJobs("USE.DEAD.QUEUE_mail.workers", "").Job
		time.Sleep(90 * time.Second)
		s.wantProblem("QUEUE_mail", "has 7 new dead letters")
		s.wantNoProblem("DEAD_mail")
		s.play([]commandStep{
			{"jobs", "", 0, "DEAD QUEUE_mail workers [^@]* 21 7$"},
			{"jobs list DEAD_mail", "", 0, "LETTERS$"},
			{"jobs retry mail " + handled.Ref, "", 0, "1 job"},
		})
		s.askJobs("ADMIN.CLEAR.QUEUE_mail.workers", fmt.Sprintf(`{"id":%q,"all_tenants":true,"state":"dead"}`, rand.Text()))
		time.Sleep(25 * time.Second)
		s.wantNoProblem("DEAD_mail")
	})
}

func TestStatusNamesJobsThatCannotReachTheirQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.declare("mail", "{}")
		workers := s.declare("video", "{}").CachedInfo().Config
		video, err := s.js.Stream(t.Context(), "QUEUE_video")
		s.check(err)
		takesNoParents := video.CachedInfo().Config
		takesNoParents.AllowMsgSchedules = false
		s.check(s.js.DeleteStream(t.Context(), "QUEUE_video"))
		video, err = s.js.CreateStream(t.Context(), takesNoParents)
		s.check(err)
		_, err = video.CreateConsumer(t.Context(), workers)
		s.check(err)
		const parent = `{"queue":"video","kind":"cut","data":1,"children":[{"kind":"part","data":2}]}`
		s.askJobs("USE.FLOW.QUEUE_mail.workers", fmt.Sprintf(`{"id":%q,"job":{"kind":"report","data":0,"children":[%s]}}`, rand.Text(), parent))
		time.Sleep(25 * time.Second)
		s.wantProblem("QUEUE_mail", "cannot store new jobs in another queue. Stream QUEUE_video refuses them.* jobs of flows")
		s.check(s.js.DeleteStream(t.Context(), "QUEUE_video"))
		time.Sleep(25 * time.Second)
		s.wantProblem("QUEUE_mail", "Stream QUEUE_video does not exist")
	})
}

func TestArchiveOfAQueueWithAFlow(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		s.declare("mail", "{}")
		video := s.declare("video", "{}")
		for _, name := range []string{"mail", "video"} {
			_, err := s.js.CreateStream(t.Context(), streamConfig{Name: "OLD_" + name, Sources: []*jetstream.StreamSource{{Name: "QUEUE_" + name}}})
			s.check(err)
		}
		parent, first, second := s.addFlow()
		for _, child := range []string{first, second} {
			time.Sleep(20 * time.Second)
			s.play([]commandStep{{"jobs show mail " + parent, "", 0, "State waiting_for_children"}})
			if child == second {
				s.weir("", 0, "0 messages and 0 schedules .* Left out 4 messages of parents",
					"replay", "OLD_mail", "--to", "QUEUE_mail", "--schedules", "--dry-run", "--state-file", t.TempDir()+"/state")
			}
			scene{s, "QUEUE_video"}.take(video, 1, nil)
			s.askJobs("USE.END.QUEUE_video.workers", fmt.Sprintf(`{"id":%q,"ref":%q,"output":7}`, rand.Text(), child))
		}
		time.Sleep(20 * time.Second)
		s.play([]commandStep{{"jobs show mail " + parent, "", 0, "State waiting .* " + first + " video done .* " + second + " video done"}})
		s.wantNoProblem("OLD_mail")
	})
}

func TestTotalHasAJobThatIsClearedBeforeItsLetterIsStored(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		mail := s.declare("mail", "{}")
		s.check(s.js.DeleteStream(t.Context(), "DEAD_mail"))
		s.addJob("QUEUE_mail.workers", "send", "")
		scene{s, "QUEUE_mail"}.take(mail, 1, jetstream.Msg.Term)
		time.Sleep(time.Second)
		s.askJobs("ADMIN.CLEAR.QUEUE_mail.workers", fmt.Sprintf(`{"id":%q,"all_tenants":true}`, rand.Text()))
		s.play([]commandStep{{"jobs --json", "", 0, `"total_dead":1`}})
	})
}

func TestApplyDoesNotNameTheHandlersForDeadJobs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "S {}")
		s.must("JOB.ADMIN.DECLARE.QUEUE_mail.workers", "{}")
		s.must("JOB.USE.DEAD.QUEUE_mail.workers", `{"start":true}`)
		file := s.declaring(`S {}, DEAD_mail { subjects: ["queue.mail.dead"] }`)
		s.apply(nil, file+"--dry-run", 0, "the file lacks them: QUEUE_mail, TRACKED_mail.")
	})
}

// A consumer still counts a cancelled job that it has passed over for another tenant.
func TestCancelledJobsDoNotWaitBesideAParent(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		mail := s.declare("mail", "{}")
		s.declare("video", "{}")
		var refs []string
		for range 3 {
			refs = append(refs, s.addJob("QUEUE_mail.workers", "send", "").Ref)
		}
		s.addFlow()
		s.askJobs("USE.ADD.QUEUE_mail.workers.globex.send", rand.Text()+"\n\n1\n")
		scene{s, "QUEUE_mail"}.take(mail, 2, nil)
		for _, ref := range refs[1:] {
			s.askJobs("ADMIN.CANCEL.QUEUE_mail.workers", fmt.Sprintf(`{"id":%q,"ref":%q}`, rand.Text(), ref))
		}
		if n := s.askJobs("READ.COUNT.QUEUE_mail.workers", "{}").Counts; n.Waiting != 0 || n.Running != 2 {
			t.Errorf("the counts are %+v", n)
		}
	})
}
