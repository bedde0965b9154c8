package jobs

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

var namedCases = []jobCase{
	{"many instances declare at once", setup{servers: 3, named: true}, declareAtOnce},
	{"a changed declaration", named, changedDeclaration},
	{"names of queues stay text", setup{}, queueNames},
	{"priorities and a follow-up", named, priorities},
	{"a follow-up from an operator's queue", setup{}, followUpIntoNamedQueue},
	{"a full queue", named, fullQueue},
	{"a follow-up into a full queue", named, followUpIntoFullQueue},
	{"a declaration without rights", setup{named: true, extra: declarers}, declareWithoutRights},
}

// other returns the language that the scene does not test.
func (s *scene) other() language {
	return languages[1-slices.IndexFunc(languages, func(l language) bool { return l.name == s.lang.name })]
}

func (s *scene) streamConfig(name string) jetstream.StreamConfig {
	return trial.Must(s.js.Stream(s.ctx, name)).CachedInfo().Config
}

func declareAtOnce(s *scene) {
	instances := []*program{s.startAs(s.lang, "admin"), s.startAs(s.lang, "admin")}
	instances[0].refused("open", with{"name": "mail"}, `declare the queue "mail"`)
	var calls [2][]int
	for range 10 {
		for i, p := range instances { // two releases
			calls[i] = append(calls[i], p.send("declare", with{"name": "mail", "settings": with{"attempts": 3 + i, "maxJobs": 100 + i}}))
		}
	}
	for i, p := range instances {
		for _, id := range calls[i] {
			p.succeeded(id)
		}
	}
	for _, stream := range []string{"QUEUE_mail", "DEAD_mail", "TRACKED_mail"} {
		s.equal("the replicas of "+stream, s.streamConfig(stream).Replicas, 3)
	}
	instances[0].call("add", with{"delay": 1})
	instances[1].work(nil).await(1, "done")
	s.eventually("the status is OK", func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, trial.Weir, "status", "--no-context", "-s", s.cluster.Nodes[0].URL()).CombinedOutput()
		if err != nil || strings.Contains(string(out), "WARNING") {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}

func changedDeclaration(s *scene) {
	s.settings = with{
		"attempts": 7, "retryAfter": []int{1500, 60_000}, "rate": "200/s", "tenantRate": "600/m", "maxRunning": 50, "tenantMaxRunning": 5,
		"maxJobs": 100, "maxBytes": 1 << 20, "priorities": []string{"now", "normal"}, "track": true, "keepTracked": 3600_000, "duplicateWindow": 600_000,
	}
	p := s.start()
	summary := func() string {
		c, queue := s.consumer().Config, s.streamConfig(s.stream)
		m := c.Metadata
		return fmt.Sprintln(c.MaxDeliver, m["weir.retry_after"], m["weir.rate"], m["weir.tenant_rate"], c.MaxAckPending, m["weir.tenant_in_flight"],
			queue.MaxMsgs, queue.MaxBytes, m["weir.priorities"], s.streamConfig("TRACKED_mail").MaxAge, queue.Duplicates, queue.Replicas)
	}
	s.equal("the settings", summary(), "7 1500ms,60s 200/s 600/m 50 5 100 1048576 now,normal 1h0m0s 10m0s 1\n")

	writes := trial.Must(s.nc.SubscribeSync("$JS.API.*.*.>"))
	s.nc.Flush()
	for _, q := range []*program{p, s.startAs(s.other(), "admin")} {
		q.call("declare", with{"name": "mail", "settings": s.settings})
	}
	s.nc.Flush()
	for pending, _, _ := writes.Pending(); pending > 0; pending-- {
		if subject := trial.Must(writes.NextMsgWithContext(s.ctx)).Subject; !strings.Contains(subject, ".DECLARE.") {
			s.contains(subject, ".INFO.")
		}
	}
	producer := s.startAs(s.lang, "admin")
	producer.call("open", with{"name": "mail"})
	s.equal("tracked", p.awaitState(producer.add(with{"priority": "now"}), jobs.Waiting).Tracked, true)
	producer.refused("add", with{"attempts": 8}, "allows 7 attempts")

	p.call("declare", with{"name": "mail"})
	p.call("declare", with{"name": "mail", "settings": with{"attempts": 6, "reset": []string{"tenantRate"}}})
	s.equal("the settings", summary(), "6 1500ms,60s 200/s  50 5 100 1048576 now,normal 1h0m0s 10m0s 1\n")
	s.equal("tracked", s.consumer().Config.Metadata["jobs.track"], true)

	// A release that resets these settings keeps the jobs, and what the operator has set.
	p.call("add", nil)
	p.call("pause", nil)
	alarm := `{"stream_name": "QUEUE_mail", "set_alarms": {"weir.max_wait": "2h"}}`
	s.contains(trial.Ask(s.ctx, s.nc, "$JS.API.CONSUMER.CREATE.QUEUE_mail.workers", alarm), "2h")
	p.call("declare", with{"name": "mail", "settings": with{"maxJobs": 1, "reset": strings.Fields(
		"attempts retryAfter rate maxRunning tenantMaxRunning maxBytes priorities track keepTracked duplicateWindow")}})
	s.equal("tracked", s.consumer().Config.Metadata["jobs.track"], "")
	s.equal("the settings", summary(), "5 1s,30s,600s   1000  1 -1 high,normal,low 24h0m0s 2m0s 1\n")
	s.contains(trial.Ask(s.ctx, s.nc, "$JS.API.CONSUMER.INFO.QUEUE_mail.workers", ""), "2h")
	p.awaitCounts(jobs.Counts{Waiting: 2, Paused: true})
	p.call("resume", nil)
	p.work(nil).await(2, "done")

	for text, settings := range map[string]with{
		"weir.rate": {"rate": "fast"}, `include "normal"`: {"priorities": []string{"a"}}, "at least a minute": {"duplicateWindow": 1000}, "replicas": {"replicas": 3},
		"cannot be reset": {"reset": []string{"speed"}}, "is also reset": {"rate": "1/s", "reset": []string{"rate"}},
	} {
		p.refused("declare", with{"name": "mail", "settings": settings}, `cannot declare the queue "mail"`, text)
		p.refused("declare", with{"name": "new", "settings": settings}, text)
	}
	s.contains(trial.Ask(s.ctx, s.nc, "$JS.API.STREAM.INFO.QUEUE_new", ""), "stream not found")
}

// queueNames also shows that named queues work beside queue.conf.
func queueNames(s *scene) {
	p := s.start()
	names := []string{"a.b", "a%2Eb", "A.b", "*", ">", "a b/\\\r\n", "Müller 😀", "DEAD_a.b"}
	for _, name := range names {
		p.call("declare", with{"name": name})
		p.call("add", with{"key": "k"})
	}
	other := s.startAs(s.other(), "admin")
	for _, name := range names {
		other.call("open", with{"name": name})
		other.awaitCounts(jobs.Counts{Waiting: 1})
	}
	s.awaitCount("JOBS", 0)
	s.equal("the plain name", s.streamConfig("QUEUE_a%2Eb").Metadata["jobs.queue"], "a.b")
	p.refused("declare", with{"name": ""}, "needs a name")
	p.refused("declare", with{"name": strings.Repeat("ü", 40)}, "at most 200 bytes")
	trial.Must(s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: "DEAD_LETTERS", Subjects: []string{"letters"}}))
	p.refused("declare", with{"name": "LETTERS"}, "a stream DEAD_LETTERS exists for other subjects")
	s.equal("its subjects", s.streamConfig("DEAD_LETTERS").Subjects, []string{"letters"})
}

func priorities(s *scene) {
	p := s.start()
	followUp := p.call("subject", with{"kind": "sms"}).Subject
	s.equal("the priority", p.awaitState(p.add(with{"priority": "low", "key": "low"}), jobs.Waiting).Priority, "low")
	p.call("add", with{"data": with{"result": followUp, "fail": "once", "retryAfter": 1, "attempts": 1}, "priority": "high"})
	p.call("add", with{"key": "normal"})
	p.refused("add", with{"priority": "urgent"}, "no priority urgent, only high, normal, low")
	p.work(with{"kinds": []string{"mail", "sms"}}).await(4, "done")
	s.awaitCount(s.stream, 0)
	runs := p.seen("started")
	s.equal("the first jobs", []any{runs[0].Seq, runs[len(runs)-1].Running}, []any{2, 1})
	position := func(key, kind string) int {
		return slices.IndexFunc(runs, func(e event) bool { return e.Key == key && e.Kind == kind })
	}
	s.equal("normal before low, and one follow-up", []any{position("normal", "mail") < position("low", "mail"), position("", "sms") > 0, len(runs)}, []any{true, true, 5})
}

func followUpIntoNamedQueue(s *scene) {
	operators, p := s.start(), s.start()
	p.call("declare", with{"name": "mail"})
	p.call("add", with{"priority": "low"})
	operators.call("add", with{"data": with{"result": p.call("subject", with{"kind": "sms"}).Subject}})
	operators.work(nil)
	s.awaitCount("QUEUE_mail", 2)
	runs := p.work(with{"kinds": []string{"mail", "sms"}}).await(2, "started")
	s.equal("the follow-up before the low job", []string{runs[0].Kind, runs[1].Kind}, []string{"sms", "mail"})
}

func fullQueue(s *scene) {
	s.settings = with{"maxJobs": 2}
	p := s.start()
	p.call("add", nil)
	p.call("add", with{"at": time.Now().Add(time.Second).UnixMilli()})
	s.equal("an unknown outcome", p.refused("add", nil, `the queue "mail" is full`).Unknown, false)
	p.awaitCounts(jobs.Counts{Waiting: 2})
	p.work(nil).await(2, "done")
}

func followUpIntoFullQueue(s *scene) {
	p, full := s.start(), s.start()
	full.call("declare", with{"name": "sms", "settings": with{"maxJobs": 1}})
	full.call("add", nil)
	p.call("add", with{"data": with{"result": full.call("subject", nil).Subject}})
	s.contains(p.work(nil).await(1, "error")[0].Error, "cannot store the result on queue.sms.jobs.default.mail", "maximum messages")
}

const declarers = `authorization { users: [
	{ user: admin, password: secret }
	{ user: reader, password: secret, permissions: { subscribe: "own.>", publish: [ "$JS.API.JOB.USE.*.QUEUE_mail.>",
		"queue.mail.jobs.acme.>", "$JS.API.CONSUMER.MSG.NEXT.>", "$JS.ACK.>" ] } }
] }`

func declareWithoutRights(s *scene) {
	const advice = "allow that subject in the user's permissions"
	p := s.startAs(s.lang, "reader")
	p.refused("declare", with{"name": "mail"}, "$JS.API.JOB.ADMIN.DECLARE.QUEUE_mail.workers", advice)
	s.start()
	p.call("open", with{"name": "mail"})
	ref := p.add(with{"track": true, "tenant": "acme"})
	p.refused("add", nil, "queue.mail.jobs.default.mail")
	p.refused("pause", with{"timeout": 1000}, "$JS.API.JOB.ADMIN.PAUSE.QUEUE_mail.workers", advice)
	p.refused("cancel", with{"ref": ref, "timeout": 1000}, "$JS.API.JOB.ADMIN.CANCEL.QUEUE_mail.workers", advice)
	p.refused("wait", with{"ref": ref, "timeout": 1000}, "$JS.API.JOB.READ.WAIT.QUEUE_mail.workers", advice)
}
