package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// askJobs sends a request about jobs as a library does.
func (s *shop) askJobs(request, body string) (answer api.JobResponse) {
	s.t.Helper()
	m, err := s.js.Conn().Request("$JS.API.JOB."+request, []byte(body), time.Minute)
	s.check(err)
	if err := json.Unmarshal(m.Data, &answer); err != nil || answer.Error != nil {
		s.t.Fatalf("%s: %s", request, m.Data)
	}
	return answer
}

// addJob adds a job of the tenant acme to a queue, which is STREAM.CONSUMER.
func (s *shop) addJob(queue, kind, options string) api.AddedJob {
	s.t.Helper()
	return s.askJobs("USE.ADD."+queue+".acme."+kind, rand.Text()+"\n"+options+"\n{\"to\":\"ada\"}\n").Added[0]
}

func TestJobsByNameAndRef(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		const queue = "QUEUE_e%2Email.workers"
		s.askJobs("ADMIN.DECLARE."+queue, `{"retry_after":[3600000],"track":true}`)
		c, err := s.js.Consumer(t.Context(), "QUEUE_e%2Email", "workers")
		s.check(err)
		var refs []string
		for _, options := range []string{"", "", "", `{"key":"k"}`, "", `{"delay":3600000}`} {
			refs = append(refs, s.addJob(queue, "send", options).Ref)
		}
		dead, failed, running, waiting, delayed := refs[0], refs[1], refs[2], refs[4], refs[5]
		other := s.addJob(queue, "print", "").Ref
		jobs := scene{s, "QUEUE_e%2Email"}
		jobs.take(c, 1, jetstream.Msg.Term)
		jobs.take(c, 1, s.nak("the service is down"))
		jobs.take(c, 1, nil)
		time.Sleep(time.Second)
		s.play([]commandStep{
			{"jobs list e.mail", "", 0, running + " running .* " + failed + " retrying 1 .* the service is down .* " + delayed + " delayed .* " + dead + " dead"},
			{"jobs list e.mail --kind print --tenant acme", "", 0, "FAILURE " + other + " waiting 0 - - -$"},
			{"jobs list e.mail --tenant globex", "", 0, "FAILURE$"},
			{"jobs list e.mail --state dead --json", "", 0, `^{"ref":"` + dead + `","state":"dead"`},
			{"jobs list post", "", 1, "stream not found.* No queue is declared"},
			{"jobs show e.mail acme.send.k", "", 0, "Ref " + refs[3] + ` .* State waiting .* Data {"to":"ada"}`},
			{"jobs show e.mail acme.send.none", "", 1, "does not know job"},
			{"jobs show e.mail", "", 1, "see weir jobs -h"},
			{"jobs remove e.mail " + running + " -f", "", 1, "a worker has the job"},
			{"jobs cancel QUEUE_e%2Email workers " + running + " -f", "", 1, "A worker has it"},
			{"jobs cancel e.mail " + running, "", 1, "running.* nothing was cancelled"},
			{"jobs cancel e.mail " + running, "y\n", 0, "Cancelled 1 job"},
			{"jobs cancel e.mail " + running + " -f", "", 1, "was not cancelled"},
			{"jobs cancel QUEUE_e%2Email workers 5 -f", "", 0, "Cancelled 1 job"},
			{"jobs cancel QUEUE_e%2Email workers acme.send.k -f", "", 0, "Cancelled 1 job"},
			{"jobs show e.mail " + waiting, "", 0, "State cancelled"},
			{"jobs remove e.mail " + waiting + " -f --json", "", 0, `"removed":1`},
			{"jobs list e.mail --state ended", "", 0, "FAILURE " + running + " cancelled .* " + refs[3] + " cancelled [^~]*$"},
			{"jobs retry QUEUE_e%2Email workers " + delayed, "", 1, "is not waiting for a retry"},
			{"jobs retry e.mail", "", 0, "1 job will be retried"},
			{"jobs retry e.mail --state dead", "", 0, "1 job will be retried"},
			{"jobs", "", 0, "workers 2 1 0 1 0 "},
		})
		// A cancel that comes too late must not take the job's record for the job.
		if late := s.askJobs("ADMIN.REMOVE."+queue, fmt.Sprintf(`{"id":%q,"ref":%q,"state":"unfinished"}`, rand.Text(), running)); late.Changed != 0 {
			t.Error("an ended job was removed as an unfinished one")
		}
		s.askJobs("ADMIN.DECLARE.QUEUE_mail.workers", "{}")
		s.weir("", 0, "^REF STATE", "jobs", "list", "mail")
	})
}

// operatorsQueue creates a stream with the libraries' usual prefixes, and one for dead letters.
func (s *shop) operatorsQueue(filter string) jetstream.Consumer {
	s.t.Helper()
	s.scene("DEAD", streamConfig{})
	_, err := s.js.CreateStream(s.t.Context(), streamConfig{Name: "JOBS", Subjects: []string{"jobs.>", "later.>"}, Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
	s.check(err)
	return scene{s, "JOBS"}.consumer(consumerConfig{FilterSubject: filter}, "weir.retry_after=1h", "weir.dead_letter=DEAD.jobs")
}

func TestSchedulesOfStockClientsAreCountedAndListed(t *testing.T) {
	for _, filter := range []string{"jobs.>", "jobs.acme.>"} {
		virtualtest.Case(t, filter, func(t *testing.T) {
			s := startClusterShop(t)
			s.operatorsQueue(filter)
			add := func(subject, schedule, target string) {
				s.check(s.js.Conn().PublishMsg(&nats.Msg{Subject: subject, Header: nats.Header{"Nats-Schedule": {schedule}, "Nats-Schedule-Target": {target}}}))
			}
			add("later.acme.report.nightly", "@daily", "jobs.acme.report")
			add("later.globex.report.nightly", "@daily", "jobs.globex.report")
			for i := range 1001 {
				add(fmt.Sprint("later.acme.", i), "@at 2099-01-31T08:00:00Z", "jobs.acme.remind")
			}
			time.Sleep(5 * time.Second)
			repeats := map[string]string{"jobs.>": "2", "jobs.acme.>": "1"}[filter]
			s.play([]commandStep{
				{"jobs list JOBS --json", "", 0, `"delayed":1001,"running".*"repeats":` + repeats},
				{"jobs list JOBS c --state delayed --limit 0", "", 0, "REPEATS 1 jobs.acme.report .* later.acme.0 .* later.acme.1000 - -$"},
			})
		})
	}
}

func TestLetterStaysWhileItsKeyIsDelayed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		c := s.operatorsQueue("jobs.>")
		// A job that is published, and not added by a request, does not name its twin.
		_, err := s.js.PublishMsg(t.Context(), &nats.Msg{Subject: "jobs.acme.send.k", Header: nats.Header{"Weir-Job-Id": {"first"}}})
		s.check(err)
		scene{s, "JOBS"}.take(c, 1, jetstream.Msg.Term)
		time.Sleep(time.Second)
		s.addJob("JOBS.c", "send", `{"key":"k","delay":3600000}`)
		s.play([]commandStep{
			{"letters send-back DEAD", "", 1, "an unfinished job has its key"},
			{"jobs retry JOBS c 1", "", 1, "an unfinished job has its key"},
			{"jobs remove JOBS c acme.send.k -f", "", 0, "Removed 1 job"},
			{"letters send-back DEAD", "", 0, "Sent back 1"},
		})
	})
}
