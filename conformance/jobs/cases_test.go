package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

var (
	twoAttempts   = setup{changes: []string{"max_deliver: 5", "max_deliver: 2", `"1s,30s,10m"`, `"100ms"`}}
	noWorkerLimit = setup{changes: []string{"weir.worker_in_flight: 4", "", "max_deliver: 5", `max_deliver: 5, ack_wait: "5s"`}}
	fullArchive   = setup{changes: []string{"DEAD {", "ARCHIVE { sources: [{name: JOBS}], max_msgs: 1, discard: new }\nDEAD {"}}
)

// waits is a job that runs until its program is told "release".
var waits = with{"data": with{"wait": true}}

type jobCase struct {
	name  string
	setup setup
	run   func(*scene)
}

var cases = []jobCase{
	{"a rolling restart", setup{servers: 3, changes: []string{"max_deliver: 5", `max_deliver: 20, ack_wait: "5s"`, ",30s,10m", ""}}, rollingRestart},
	{"the only server is killed", setup{}, killedServer},
	{"a killed worker", setup{changes: []string{`"5s"`, `"0s"`}}, killedWorker},
	{"jobs of the other language and of a plain client", setup{}, otherLanguage},
	{"add now and later", setup{}, addNowAndLater},
	{"add once by a key", setup{}, addOnce},
	{"a finished job waits for an archive", fullArchive, keyBesideArchive},
	{"add without an answer", setup{}, addWithoutAnswer},
	{"names stay text", setup{}, namesStayText},
	{"repeat with an interval", setup{}, repeatWithInterval},
	{"repeat with cron", setup{}, repeatWithCron},
	{"tenants remove their repeated and delayed jobs", setup{}, removals},
	{"failures", twoAttempts, failures},
	{"retry after a time", setup{changes: []string{`"1s,30s,10m"`, `"1h"`}}, retryAfter},
	{"a nak that is confirmed late", setup{}, lateNak},
	{"long jobs and their number", noWorkerLimit, longJobs},
	{"the consumer limits the jobs", setup{}, limitOfConsumer},
	{"the time limit", twoAttempts, timeLimit},
	{"stop", setup{}, stopAfterJobs},
	{"stop under load", setup{servers: 3, changes: []string{"max_deliver: 5", "max_deliver: 1", "in_flight: 4", "in_flight: 16", `"5s"`, `"0s"`}}, stopUnderLoad},
	{"stop before a backlog", setup{}, stopBeforeABacklog},
	{"stop without servers", setup{}, stopWithoutServers},
	{"results", twoAttempts, results},
	{"other names", setup{changes: []string{
		`"jobs.>", "later.>"`, `"a.now.>", "a.then.>"`, `"jobs.>"`, `"a.now.>"`,
		`tenant_by: "subject:2"`, `tenant_by: "subject:3"`, `fair_by: "subject:2"`, `fair_by: "subject:3"`,
	}}, otherNames},
	{"a missing queue", setup{changes: []string{"allow_msg_schedules: true", ""}}, missingQueue},
	{"permissions", setup{extra: users}, permissions},
	{"only Weir", setup{}, onlyWeir},
}

func TestCases(t *testing.T) {
	for _, c := range slices.Concat(productionCases, workerCases, misfitCases, cases, namedCases, adminCases, featureCases, trackedCases, decisionCases, refusalCases) {
		for _, lang := range languages {
			t.Run(c.name+"/"+lang.name, func(t *testing.T) {
				t.Parallel()
				c.run(newScene(t, lang, c.setup))
			})
		}
	}
}

// TestOptionsOfOtherTypes has the values that Go's compiler refuses.
func TestOptionsOfOtherTypes(t *testing.T) {
	t.Parallel()
	s := newScene(t, typeScript, setup{})
	p := s.start()
	for call, options := range map[string]with{
		"add":    {"delay": "10m", "at": "soon", "key": 0, "tenant": 0},
		"repeat": {"every": "10m", "cron": 5, "zone": 1},
		"work":   {"timeout": "10", "concurrency": "4"},
	} {
		for name, value := range options {
			p.refused(call, with{"name": "n", name: value}, "the option "+name+" has to be")
		}
	}
	for _, call := range []string{"add", "remove", "removeDelayed"} {
		p.refused(call, with{"name": "n", "options": "b"}, "the options have to be an object")
	}
	p.refused("declare", with{"name": "n", "settings": with{"concurrency": 5}}, "has no option concurrency")
	p.refused("add", with{"delay": "NaN"}, "the option delay has to be a finite number")
	p.refused("add", with{"queue": with{"stream": 0}}, "the option stream has to be text")
	s.awaitCount("JOBS", 0)
}

func addNowAndLater(s *scene) {
	p, began := s.start().work(nil), time.Now()
	added := p.call("add", nil)
	first := p.await(1, "started")[0]
	s.equal("the job", []any{first.Subject, first.Seq, first.Attempt, added.Duplicate}, []any{"jobs.default.mail", added.Seq, 1, false})
	p.call("add", with{"delay": 1500})
	p.call("add", with{"delay": 1500}) // does not replace the first
	p.call("add", with{"at": time.Now().Add(1500 * time.Millisecond).UnixMilli()})
	for _, e := range p.await(4, "started")[1:] {
		if e.at.Sub(began) < 1500*time.Millisecond {
			s.Errorf("a job has run early: %+v", e)
		}
	}
	p.call("add", with{"at": 1}) // long ago
	p.await(5, "done")
	s.awaitCount("JOBS", 0)
	p.refused("add", with{"at": 1, "delay": 1}, "either a delay or a time")
}

func addOnce(s *scene) {
	p := s.start()
	for key, delay := range map[string]int{"now": 0, "later": 3600_000} {
		var calls []int
		for range 20 {
			calls = append(calls, p.send("add", with{"key": key, "delay": delay}))
		}
		calls = slices.DeleteFunc(calls, func(id int) bool { return p.succeeded(id).Duplicate })
		s.equal("added of "+key, len(calls), 1)
		for _, delay := range []int{0, 1000} {
			s.equal("a duplicate of "+key, p.call("add", with{"key": key, "delay": delay}).Duplicate, true)
		}
	}
	s.equal("another tenant's duplicate", p.call("add", with{"key": "now", "tenant": "acme"}).Duplicate, false)
	s.awaitCount("JOBS", 3)
	p.work(nil)
	s.awaitCount("JOBS", 1)
	s.equal("a duplicate of a finished job", p.call("add", with{"key": "now"}).Duplicate, false)
	p.await(3, "done")
}

// keyBesideArchive has finished jobs stay in the queue, because its archive is full.
func keyBesideArchive(s *scene) {
	p := s.start()
	p.call("add", nil)
	p.work(nil)
	s.awaitCount("JOBS", 0)
	addWhenFree := func(job with) {
		s.eventually("the key is free", func(context.Context) error {
			if p.call("add", job).Duplicate {
				return fmt.Errorf("%v is a duplicate", job)
			}
			return nil
		})
	}
	for i, job := range []with{{}, {}, {"delay": 100}, {"data": with{"fail": "no", "permanent": true}}, {"data": waits["data"]}} {
		job["key"] = "k"
		addWhenFree(job)
		p.await(i+2, "started")
	}
	for range 2 { // so the running job is older than a finished one
		addWhenFree(with{"key": "other"})
	}
	for _, delay := range []int{0, 100} {
		s.equal("a duplicate of a running job", p.call("add", with{"key": "k", "delay": delay}).Duplicate, true)
	}
	s.awaitCount("JOBS", 7)
}

func addWithoutAnswer(s *scene) {
	p := s.start()
	p.call("add", with{"kind": "first"})
	copies := trial.Must(s.nc.SubscribeSync("$JS.API.JOB.USE.ADD.JOBS.workers.default.mail"))
	s.nc.Flush()
	s.cluster.Nodes[0].Pause()
	id := p.send("add", nil)
	s.hold(4 * time.Second)
	s.cluster.Nodes[0].Resume()
	s.equal("a duplicate", p.succeeded(id).Duplicate, false)
	for range 2 {
		trial.Must(copies.NextMsgWithContext(s.ctx))
	}
	s.equal("the last job", s.awaitCount("JOBS", 2).LastSeq, 2)

	s.cluster.Nodes[0].Pause()
	defer s.cluster.Nodes[0].Resume()
	id = p.send("add", nil)
	s.hold(200 * time.Millisecond)
	p.send("close", nil)
	s.equal("an unknown outcome", p.answer(id).Unknown, true)
}

func namesStayText(s *scene) {
	texts := []string{"*", ">", "a.b", "a%2Eb", "a b\r\nNats-Rollup: all", "Müller 😀 (x)!~'+", "constructor"}
	p := s.start().work(with{"kinds": texts})
	for i, text := range texts {
		p.call("add", with{"kind": text, "tenant": text, "key": text, "delay": i % 2})
		e := p.await(i+1, "started")[i]
		s.equal("the names", []string{e.Tenant, e.Kind, e.Key}, []string{text, text, text})
		p.call("repeat", with{"name": text, "every": 3600_000})
	}
	s.last("JOBS", "later.default.M%C3%BCller%20%F0%9F%98%80%20%28x%29%21%7E%27%2B")
	for i, text := range texts {
		s.awaitCount("JOBS", uint64(len(texts)-i))
		p.call("remove", with{"name": text})
	}
	p.refused("add", with{"key": strings.Repeat("k", 5000)}, "use a shorter key")
	p.refused("add", with{"kind": "", "delay": 1}, "empty name")
	p.refused("remove", with{"name": ""}, "empty name")
	p.refused("repeat", with{"name": "n", "cron": "* * * * *", "zone": "UTC\r\nA: b"}, "time zone")
}

func repeatWithInterval(s *scene) {
	report := with{"name": "report", "every": 2000, "data": with{"a": 1}}
	instances := []*program{s.start().work(nil), s.start()}
	for range 10 {
		for _, p := range instances {
			p.send("repeat", report)
		}
	}
	for _, p := range instances {
		for _, e := range p.await(10, "answer") {
			s.equal("the error", e.Error, "")
		}
	}
	p := instances[0]
	for len(p.seen("done")) < 2 { // as a program does that restarts more often than the interval
		p.call("repeat", report)
		s.equal("the schedule's sequence", s.last("JOBS", "later.default.report").Sequence, 1)
		s.hold(200 * time.Millisecond)
	}
	for key, value := range (with{"every": 3600_000, "data": with{"a": 2}, "kind": "other"}) {
		before := s.last("JOBS", "later.default.report").Sequence
		report[key] = value
		p.call("repeat", report)
		s.equal("replaced after a change of "+key, s.last("JOBS", "later.default.report").Sequence > before, true)
	}
	p.call("remove", report)
	p.call("remove", report)
	s.awaitCount("JOBS", 0)
	p.refused("repeat", with{"name": "n", "every": 10}, "at least a second")
	p.refused("repeat", with{"name": "n"}, "either an interval or a cron")
}

func repeatWithCron(s *scene) {
	p := s.start().work(nil)
	for _, zone := range []string{"Europe/Berlin", "Asia/Tokyo", ""} {
		p.call("repeat", with{"name": "nightly", "kind": "clean", "cron": "0 3 * * *", "zone": zone})
		header := s.last("JOBS", "later.default.nightly").Header
		s.equal("the schedule", header.Get("Nats-Schedule")+" "+header.Get("Nats-Schedule-Time-Zone"), "0 0 3 * * * "+zone)
	}
	p.call("repeat", with{"name": "often", "cron": "* * * * * *", "zone": "Asia/Tokyo"})
	p.await(2, "done")
	p.refused("repeat", with{"name": "n", "cron": "0 3 * *"}, "five or six fields")
	p.refused("repeat", with{"name": "n", "cron": "0 3 * * *", "zone": "Mars/Olympus"}, "such as Europe/Berlin")
}

func removals(s *scene) {
	p := s.start()
	for _, tenant := range []string{"", "a", "b"} { // the name is also the kind of the delayed jobs
		p.call("repeat", with{"name": "mail", "tenant": tenant, "every": 3600_000})
		p.call("add", with{"key": "k.*", "tenant": tenant, "delay": 3600_000})
	}
	p.call("add", with{"key": "due", "tenant": "a"})
	s.awaitCount("JOBS", 7)
	for _, call := range []string{"remove", "removeDelayed"} {
		for _, want := range []bool{true, false} {
			s.equal(call, p.call(call, with{"name": "mail", "key": "k.*", "tenant": "a"}).Removed, want)
		}
	}
	s.equal("a due job is removed", p.call("removeDelayed", with{"key": "due", "tenant": "a"}).Removed, false)
	p.refused("removeDelayed", nil, "empty name")
	s.awaitCount("JOBS", 5)
	s.equal("the other tenant's job", s.last("JOBS", "later.b.mail").Header.Get("Nats-Schedule-Target"), "jobs.b.mail")
	s.equal("a duplicate of a removed job", p.call("add", with{"key": "k.*", "tenant": "a"}).Duplicate, false)
}

func failures(s *scene) {
	p := s.start().work(nil)
	for i, c := range []struct {
		subject, data string
		attempts      int
		reason        string
	}{
		{"jobs.a.mail", `{"fail": "the service is down"}`, 2, "nak: the service is down"},
		{"jobs.a.mail", `{"fail": "no such\r\nuser", "permanent": true}`, 1, "terminated: no such"},
		{"jobs.a.mail", `{"fail": "out of range", "panic": true}`, 2, "out of range"},
		{"jobs.a.mail", `{"fail": "` + strings.Repeat("long ", 1000) + `"}`, 2, "nak: long long"},
		{"jobs.a.mail", `{"permanent": true}`, 1, "terminated: the handler gave no reason"},
		{"jobs.a.mail", `{"retryAfter": 1}`, 2, "nak: the handler gave no reason"},
		{"jobs.a.mail", `no JSON`, 1, "terminated: unreadable payload"},
	} {
		trial.Must(s.js.Publish(s.ctx, c.subject, []byte(c.data)))
		attempts, text := s.letter(uint64(i + 1))
		s.equal("the attempts of "+c.reason, attempts, c.attempts)
		s.contains(text, c.reason)
	}
	e := p.await(1, "error")[0]
	s.contains(e.Error, "jobs.a.mail has failed: the service is down")
	s.equal("the job of the error", []any{e.Tenant, e.Seq, e.Attempt}, []any{"a", 1, 1})
	p.call("add", with{"data": with{"fail": "once", "attempts": 1}})
	s.equal("the attempt", p.await(1, "done")[0].Attempt, 2)
	p.stop()
}

func retryAfter(s *scene) {
	p, began := s.start().work(nil), time.Now()
	p.call("add", with{"data": with{"fail": "busy", "retryAfter": 1500, "attempts": 1}})
	if e := p.await(1, "done")[0]; e.Attempt != 2 || e.at.Sub(began) < 1500*time.Millisecond {
		s.Errorf("the retry is early: %+v", e)
	}
}

// lateNak lets a round begin between a nak and its confirmation. An "in progress" would then
// replace the nak's delay with the ack wait.
func lateNak(s *scene) {
	p := s.start().work(nil)
	p.call("add", with{"data": with{"wait": true, "fail": "busy", "attempts": 1}})
	p.await(1, "started")
	answers := trial.Must(s.nc.SubscribeSync("$JS.ACK.>"))
	s.nc.Flush()
	s.cluster.Nodes[0].Pause()
	p.call("release", nil)
	s.hold(1500 * time.Millisecond)
	s.cluster.Nodes[0].Resume()
	for failed := ""; ; {
		m := trial.Must(answers.NextMsgWithContext(s.ctx))
		switch body := string(m.Data); {
		case strings.HasPrefix(body, "-NAK"):
			failed = m.Subject
		case m.Subject == failed:
			s.Fatalf("%s follows the nak", body)
		case body == "+ACK":
			return
		}
	}
}

// mostAtOnce lets n jobs end, each at its first attempt.
func (p *program) mostAtOnce(n int) (most int) {
	p.hold(300 * time.Millisecond) // in which too many jobs would start
	p.call("release", nil)
	p.await(n, "done")
	p.awaitCount("JOBS", 0)
	for _, e := range p.seen("started") {
		p.equal("the attempt", e.Attempt, 1)
		most = max(most, e.Running)
	}
	return most
}

func longJobs(s *scene) {
	p := s.start()
	for range 8 {
		p.call("add", waits)
	}
	p.work(with{"concurrency": 3}).await(3, "started")
	s.hold(7 * time.Second) // longer than the ack wait
	pending := trial.Must(s.nc.RequestWithContext(s.ctx, "$JS.API.CONSUMER.PENDING.JOBS.workers", nil))
	s.equal("running jobs", strings.Count(string(pending.Data), `"state":"in_flight"`), 3)
	s.equal("jobs left to other workers", s.consumer().NumPending, 5)
	s.equal("jobs at once", p.mostAtOnce(8), 3)
}

func limitOfConsumer(s *scene) {
	for _, c := range []struct{ concurrency, most int }{{0, 4}, {2, 2}, {8, 4}} {
		p := s.start()
		for range 8 {
			p.call("add", waits)
		}
		options := with{}
		if c.concurrency > 0 {
			options["concurrency"] = c.concurrency
		}
		p.work(options).await(c.most, "started")
		s.equal("jobs at once", p.mostAtOnce(8), c.most)
		if c.concurrency > c.most {
			s.contains(p.await(1, "error")[0].Error, "raise weir.worker_in_flight")
		}
		p.stop()
	}
	// If the consumer's limit is raised, the worker keeps to its own.
	p := s.start().work(nil)
	p.call("add", nil)
	p.await(1, "done")
	config := s.consumer().Config
	config.Metadata["weir.worker_in_flight"] = "100"
	trial.Must(s.js.UpdateConsumer(s.ctx, "JOBS", config))
	for range 10 {
		p.call("add", waits)
	}
	p.await(5, "started")
	s.equal("jobs at once", p.mostAtOnce(11), 4)
}

func timeLimit(s *scene) {
	p := s.start().work(with{"timeout": 500, "concurrency": 1})
	p.call("add", with{"data": with{"hang": true}})
	_, text := s.letter(1)
	s.equal("attempts that ended at the limit", strings.Count(text, "nak: the time limit"), 2)
	p.await(2, "cancelled")
	p.call("add", nil)
	p.await(1, "done")
	p.stop()

	// The limit holds also for a job that begins and ends between two rounds of the worker.
	p = s.start()
	p.call("add", with{"data": with{"sleep": 400}})
	p.work(with{"timeout": 50})
	_, text = s.letter(2)
	s.equal("short attempts that ended at the limit", strings.Count(text, "nak: the time limit"), 2)
}

func stopAfterJobs(s *scene) {
	p := s.start()
	for range 6 {
		p.call("add", waits)
	}
	p.work(nil).await(4, "started")
	p.call("stop", nil)
	s.hold(2 * time.Second) // the pulls of its last round expire
	s.equal("answers before the jobs have ended", len(p.seen("answer")), 7)
	p.call("release", nil)
	p.succeeded(p.workID)
	s.equal("started and done", []int{len(p.seen("started")), len(p.seen("done"))}, []int{4, 4})
	s.awaitCount("JOBS", 2)
	for _, e := range s.start().work(nil).await(2, "started") {
		s.equal("the attempt of a job that was left", e.Attempt, 1)
	}
}

func results(s *scene) {
	p := s.start().work(nil)
	p.call("add", with{"key": "a.b", "data": with{"result": "results.", "fail": "once", "attempts": 1}})
	s.equal("the result", string(s.last("RESULTS", "results.a%2Eb").Data), `{"attempt":2}`)
	s.awaitCount("JOBS", 0)

	p.call("add", with{"data": with{"result": "nowhere.a"}})
	_, text := s.letter(1)
	s.contains(text, "no stream has the subject nowhere.a")
	p.call("add", with{"data": with{"result": "results.*"}})
	_, text = s.letter(2)
	s.contains(text, "terminated: invalid result")

	// A job that has ended elsewhere meanwhile stores no result.
	p.stop()
	p = s.start().work(nil)
	acks := trial.Must(s.nc.SubscribeSync("$JS.ACK.>"))
	s.nc.Flush()
	p.call("add", with{"data": with{"result": "results.late", "wait": true}})
	trial.Must(s.nc.RequestWithContext(s.ctx, trial.Must(acks.NextMsgWithContext(s.ctx)).Subject, []byte("+ACK")))
	p.call("release", nil)
	p.stop()
	s.equal("done and errors", []int{len(p.seen("done")), len(p.seen("error"))}, []int{1, 0})
	s.awaitCount("RESULTS", 1)
}

func otherNames(s *scene) {
	queue := with{"subject": "a.now", "later": "a.then"}
	p := s.start().work(with{"queue": queue})
	p.call("add", with{"queue": queue, "key": "k", "delay": 1})
	e := p.await(1, "started")[0]
	s.equal("the job", []string{e.Subject, e.Kind, e.Key}, []string{"a.now.default.mail.k", "mail", "k"})
	p.stop()
	p = s.start().work(nil)
	p.call("add", with{"queue": queue})
	s.contains(strings.ToLower(p.await(1, "error")[0].Error), `does not begin with "jobs."`, "option subject")
}

func missingQueue(s *scene) {
	p := s.start().work(nil)
	p.refused("add", with{"queue": with{"subject": "mails"}}, "the stream JOBS needs the subjects mails.>")
	p.refused("add", with{"queue": with{"stream": "MAILS"}}, "create the stream MAILS")
	p.refused("work", with{"queue": with{"stream": "MAILS"}}, "create the stream MAILS")
	p.refused("work", with{"queue": with{"consumer": "senders"}}, "create the consumer senders")
	p.refused("add", with{"delay": 1000}, "set allow_msg_schedules: true in the stream JOBS")
	p.refused("repeat", with{"name": "n", "every": 1000}, "set allow_msg_schedules: true")

	// The worker outlasts its consumer.
	p.call("add", nil)
	s.awaitCount("JOBS", 0)
	config := s.consumer().Config
	if err := s.js.DeleteConsumer(s.ctx, "JOBS", "workers"); err != nil {
		s.Fatal(err)
	}
	s.contains(p.await(1, "error")[0].Error, "the consumer workers of the stream JOBS delivers no jobs")
	trial.Must(s.js.CreateOrUpdateConsumer(s.ctx, "JOBS", config))
	p.call("add", nil)
	p.await(2, "done")
}

// onlyWeir uses consumers without options for jobs, whose descriptions are alike on both servers.
func onlyWeir(s *scene) {
	other := procs.Run(s.ctx, s.T, procs.Spec{Bin: trial.Need(s.T, procs.NatsServer), Nodes: 1})
	_, otherJS := trial.Connect(s.T, other.URLs())
	for _, js := range []jetstream.JetStream{s.js, otherJS} {
		trial.Must(js.CreateStream(s.ctx, jetstream.StreamConfig{Name: "PLAIN", Subjects: []string{"plain.>"}}))
		trial.Must(js.CreateConsumer(s.ctx, "PLAIN", jetstream.ConsumerConfig{Durable: "workers"}))
	}
	plain := with{"queue": with{"stream": "PLAIN", "subject": "plain"}}
	p := s.start().work(plain)
	p.call("add", plain)
	p.await(1, "done")
	s.startAt(s.lang, "admin", other.URLs()).refused("work", plain, "needs Weir 0.11.0")
}

// users has the permissions that the reference lists in the user least.
const users = `authorization { users: [
	{ user: admin, password: secret }
	{ user: least, password: secret, permissions: { subscribe: "own.>", publish: [
		"jobs.>", "later.>", "results.>", "$JS.ACK.>", "$JS.API.JOB.*.*.JOBS.>"
		"$JS.API.CONSUMER.MSG.NEXT.JOBS.workers" ] } }
	{ user: nothing, password: secret, permissions: { publish: { deny: ">" } } }
	{ user: deaf, password: secret, permissions: { subscribe: { deny: ">" } } }
	{ user: noPull, password: secret, permissions: { publish: { deny: "$JS.API.CONSUMER.MSG.>" } } }
	{ user: noAck, password: secret, permissions: { publish: { deny: "$JS.ACK.>" } } }
] }`

func permissions(s *scene) {
	const advice = "allow that subject in the user's permissions"
	p := s.startAs(s.lang, "least").work(nil)
	p.call("add", with{"key": "k", "delay": 1, "data": with{"result": "results."}})
	p.call("repeat", with{"name": "n", "every": 3600_000})
	p.call("remove", with{"name": "n"})
	s.awaitCount("RESULTS", 1)
	p.stop()

	p = s.startAs(s.lang, "nothing")
	// Go's client does not say which request a denial is about.
	isGo := s.lang.name == golang.name
	s.equal("an unknown outcome", p.refused("add", nil, "$JS.API.JOB.USE.ADD.JOBS.workers.default.mail", advice).Unknown, isGo)
	p.refused("add", with{"timeout": 3000}, advice)
	p.refused("work", nil, "$JS.API.JOB.USE.OPEN.JOBS.workers", advice)
	deaf := s.startAs(s.lang, "deaf").refused("add", nil, "Subscription to", advice) // is stored
	s.equal("an unknown outcome", deaf.Unknown, true)
	s.contains(s.startAs(s.lang, "noPull").work(nil).await(1, "error")[0].Error, "CONSUMER.MSG.NEXT", advice)
	s.contains(s.startAs(s.lang, "noAck").work(nil).await(1, "error")[0].Error, "$JS.ACK.", advice)
}

func otherLanguage(s *scene) {
	other := s.startAs(languages[1-slices.IndexFunc(languages, func(l language) bool { return l.name == s.lang.name })], "admin")
	p := s.start()
	job := with{"key": "ü. *", "tenant": "a b", "data": with{"result": "results."}}
	other.call("add", job)
	s.equal("a duplicate", p.call("add", job).Duplicate, true)
	other.call("repeat", with{"name": "n", "every": 3601_000, "data": json.RawMessage(`{"a": "<ü>", "b": [1.5]}`)})
	p.call("repeat", with{"name": "n", "every": 3601_000, "data": json.RawMessage(`{"b": [1.5], "a": "<ü>"}`)})
	s.equal("the schedule's sequence", s.last("JOBS", "later.default.n").Sequence, 2)

	e := p.work(with{"kinds": []string{"mail", ""}}).await(1, "started")[0]
	s.equal("the names", []string{e.Tenant, e.Key}, []string{"a b", "ü. *"})
	s.awaitCount("RESULTS", 1)
	for i, subject := range []string{"jobs.acme.mail", "jobs.acme", "jobs.100%.sms.a.b"} {
		trial.Must(s.js.Publish(s.ctx, subject, []byte("{}")))
		e = p.await(i+2, "started")[i+1]
	}
	s.equal("the names", []string{e.Tenant, e.Kind, e.Key}, []string{"100%", "sms", "a.b"})
}

func killedWorker(s *scene) {
	first := s.start().work(nil)
	first.call("add", with{"data": with{"hang": true, "attempts": 1, "result": "results.a"}})
	first.await(1, "started")
	second := s.start().work(nil)
	if err := first.cmd.Process.Kill(); err != nil {
		s.Fatal(err)
	}
	s.equal("the attempt", second.await(1, "done")[0].Attempt, 2)
	s.awaitCount("RESULTS", 1)
	s.awaitCount("JOBS", 0)
}

// killedServer ends a job and adds one while there is no server. Each runs once.
func killedServer(s *scene) {
	p := s.start().work(nil)
	p.call("add", waits)
	p.await(1, "started")
	s.hold(200 * time.Millisecond) // the ack of a shorter job may be lost
	s.cluster.Kill()
	id := p.send("add", nil)
	p.call("release", nil)
	p.await(1, "done")
	if err := s.cluster.Start(s.ctx); err != nil {
		s.Fatal(err)
	}
	p.succeeded(id)
	p.await(2, "done")
	s.awaitCount("JOBS", 0)
	s.equal("the runs", len(p.seen("started")), 2)
	p.stop()
}

// rollingRestart adds jobs all the time. No call fails, and each job has exactly one result.
func rollingRestart(s *scene) {
	p, workers := s.start(), []*program{s.start().work(nil), s.start().work(nil)}
	restarted := make(chan error, 1)
	go func() {
		defer close(restarted)
		for _, node := range s.cluster.Nodes {
			s.hold(500 * time.Millisecond)
			for _, step := range []func(context.Context) error{node.Stop, func(context.Context) error { return node.Start() }, s.cluster.Ready} {
				if err := step(s.ctx); err != nil {
					restarted <- err
					return
				}
			}
		}
	}()
	added := 0
	for going := true; going; {
		select {
		case err, failed := <-restarted:
			if failed {
				s.Fatal(err)
			}
			going = false
		case <-time.After(20 * time.Millisecond):
		}
		added++
		p.send("add", with{"delay": added % 2 * 100, "data": with{"sleep": added % 3 * 60, "result": fmt.Sprint("results.", added)}})
	}
	for _, e := range p.await(added, "answer") {
		s.equal("the error", e.Error, "")
	}
	s.awaitCount("JOBS", 0)
	s.equal("jobs with a result", s.awaitCount("RESULTS", uint64(added)).NumSubjects, added)
	before := []int{len(workers[0].seen("started")), len(workers[1].seen("started"))}
	for range 8 {
		p.call("add", waits)
	}
	for i, w := range workers { // both still take their four jobs
		w.await(before[i]+4, "started")
	}
}
