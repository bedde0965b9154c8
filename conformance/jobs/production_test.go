package jobs

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

var (
	named      = setup{named: true}
	oneAttempt = setup{changes: []string{"max_deliver: 5", "max_deliver: 1"}}
	manyAhead  = setup{changes: []string{"max_deliver: 5", "max_deliver: 1", "in_flight: 4", "in_flight: 50"}}
	noOptions  = setup{changes: []string{
		"weir.worker_in_flight: 4", "", `weir.ack_wait_after_disconnect: "5s"`, "", retryTimes, "", turns, "",
	}}
)

var productionCases = []jobCase{
	{"a silent server", setup{servers: 3}, silentServer},
	{"a burst", setup{}, burst},
	{"a burst to a queue that does not answer", setup{}, burstToSilentQueue},
	{"adds during reconnects", setup{}, addsDuringReconnects},
	{"a raised limit", setup{}, raisedLimit},
	{"a filter without keys", setup{changes: []string{`filter_subject: "jobs.>"`, `filter_subject: "jobs.*.mail"`}}, filterWithoutKeys},
	{"a large result", setup{}, largeResult},
	{"stop with a deadline", oneAttempt, stopWithDeadline},
	{"stop with a deadline under load", setup{servers: 3, named: true}, stopWithDeadlineUnderLoad},
	{"stop with a deadline and a silent server", setup{}, stopWithSilentServer},
	{"put a job off", oneAttempt, putOff},
	{"a chosen id", twoAttempts, chosenID},
	{"headers and hooks", setup{}, headersAndHooks},
	{"add many", setup{}, addMany},
	{"limits by kind and by job", setup{changes: []string{`"1s,30s,10m"`, `"1h"`, `"5s"`, `"0s"`}}, limitsByKind},
	{"repeats that skip", setup{}, repeatsThatSkip},
	{"prefetch", manyAhead, prefetch},
	{"prefetch and a closed connection", manyAhead, prefetchWithoutConnection},
	{"a consumer that cannot put jobs off", noOptions, countedNaks},
}

// silentServer freezes the server of two workers. One has the manual's ping interval.
func silentServer(s *scene) {
	plain := s.start().work(nil)
	plain.call("add", nil)
	plain.await(1, "done")
	s.env = []string{"PINGS=1"}
	p := s.start().work(nil)
	for len(p.seen("done")) == 0 {
		p.call("add", nil)
	}
	s.awaitCount("JOBS", 0)
	s.cluster.Nodes[0].Pause()
	defer s.cluster.Nodes[0].Resume()
	before := len(p.seen("done"))
	p.call("add", nil) // both take effect within the 30 seconds of a call
	p.await(before+1, "done")
	p.awaitError("no server has answered")
	plain.awaitError("no server has answered")
}

func burst(s *scene) {
	const n = 60_000
	copies := trial.Must(s.nc.SubscribeSync("$JS.API.JOB.USE.ADD.>"))
	s.equal("the limits", copies.SetPendingLimits(-1, -1), nil)
	s.nc.Flush()
	s.start().returns("burst", with{"count": n}, 0)
	s.awaitCount("JOBS", n)
	s.nc.Flush()
	if sent, _, _ := copies.Pending(); sent > n+n/20 {
		s.Errorf("%d requests were sent", sent)
	}
}

func burstToSilentQueue(s *scene) {
	silent := trial.Must(s.nc.SubscribeSync("silent.>"))
	s.nc.Flush()
	p := s.start()
	for range 300 {
		p.send("count", with{"queue": with{"stream": "SILENT", "api": "silent"}})
	}
	for range 256 {
		trial.Must(silent.NextMsgWithContext(s.ctx))
	}
	p.call("add", nil)
	s.equal("the calls that have ended before an add to another queue", len(p.seen("answer"))-1, 0)
}

// addsDuringReconnects wants no error for a job that is stored.
func addsDuringReconnects(s *scene) {
	p := s.start()
	id := p.send("burst", with{"count": 5000})
	for range 5 {
		s.hold(50 * time.Millisecond)
		p.call("reconnect", nil)
	}
	s.equal("the failures", string(p.succeeded(id).Value), 0)
	s.awaitCount("JOBS", 5000)
}

func raisedLimit(s *scene) {
	p := s.start().work(nil)
	p.call("add", nil)
	p.await(1, "done")
	config := s.consumer().Config
	config.Metadata["weir.worker_in_flight"] = "64"
	trial.Must(s.js.UpdateConsumer(s.ctx, "JOBS", config))
	s.fill(60, "mail", `{"wait": true}`)
	p.await(5, "started")
	other := s.start().work(nil)
	other.call("release", nil)
	other.firstAttempts(56)
	s.equal("the jobs of the first worker", len(p.seen("started")), 5)
}

func filterWithoutKeys(s *scene) {
	s.start().work(nil).awaitError("add the filter jobs.*.mail.*")
	config := s.consumer().Config
	config.FilterSubject, config.FilterSubjects = "", []string{"jobs.*.mail", "jobs.*.mail.*"}
	trial.Must(s.js.UpdateConsumer(s.ctx, "JOBS", config))
	p := s.start().work(nil)
	for len(p.seen("done")) == 0 {
		p.call("add", with{"key": fmt.Sprint(time.Now())})
	}
	s.equal("the errors", len(p.seen("error")), 0)
}

func largeResult(s *scene) {
	p := s.start().work(nil)
	for i, job := range []with{{"data": with{"large": true, "result": "results.a"}}, {"data": with{"large": true}, "track": true}} {
		p.call("add", job)
		attempts, text := s.letter(uint64(i + 1))
		s.equal("the attempts", attempts, 1)
		s.contains(text, "terminated: cannot store the")
	}
}

func stopWithDeadline(s *scene) {
	p := s.start()
	for _, data := range []with{{"hang": true}, {"yield": true}, {"wait": true}} {
		p.call("add", with{"data": data})
	}
	p.work(with{"stopTimeout": 3000}).await(3, "started")
	p.call("stop", nil)
	s.hold(100 * time.Millisecond) // in which the stop reaches the worker
	s.fill(20, "mail", "{}")       // some go to its open pull
	p.call("release", nil)
	p.succeeded(p.workID)
	s.contains(p.await(1, "cancelled")[0].Error, "the worker has stopped")
	s.equal("started, done and errors", []int{len(p.seen("started")), len(p.seen("done")), len(p.seen("error"))}, []int{3, 1, 0})

	next := s.start().work(nil)
	next.firstAttempts(20)
	for _, e := range next.await(22, "started") {
		s.equal("the attempt", e.Attempt, 1)
	}
	s.awaitCount("DEAD", 0)
}

// stopWithDeadlineUnderLoad gives each job one attempt, and deploys nine times.
func stopWithDeadlineUnderLoad(s *scene) {
	s.settings = with{"attempts": 1}
	admin, done := s.start(), map[uint64]bool{}
	s.fill(1500, "mail", `{"sleep": 30}`)
	for i := range 9 {
		p := s.startAt(s.lang, "admin", s.cluster.Nodes[i%3].URL())
		p.call("open", with{"name": "mail"})
		p.work(with{"concurrency": 8, "prefetch": i % 2 * 40, "stopTimeout": 1 + i}).await(10, "done")
		p.stop()
		for _, e := range p.seen("done") {
			done[e.Seq] = true
		}
	}
	admin.work(with{"concurrency": 100})
	s.awaitCount(s.stream, 0)
	admin.stop()
	for _, e := range admin.seen("done") {
		done[e.Seq] = true
	}
	s.awaitCount(s.dead, 0)
	s.equal("the jobs that were done", len(done), 1500)
}

func stopWithSilentServer(s *scene) {
	p := s.start().work(with{"stopTimeout": 100})
	p.call("add", with{"data": with{"hang": true}})
	p.await(1, "started")
	s.cluster.Nodes[0].Pause()
	defer s.cluster.Nodes[0].Resume()
	stopped := p.call("stop", nil)
	end := p.answer(p.workID)
	s.contains(end.Error, "no server answers")
	if took := end.at.Sub(stopped.at); took > 25*time.Second {
		s.Errorf("the stop has waited for %v, as if it had no deadline", took)
	}
}

func putOff(s *scene) {
	p := s.start().work(nil)
	p.call("add", with{"data": with{"putOff": 6}})
	p.firstAttempts(1)
	runs := p.seen("started")
	s.equal("runs and errors", []int{len(runs), len(p.seen("error"))}, []int{7, 0})
	if took := runs[6].at.Sub(runs[0].at); took < 400*time.Millisecond {
		s.Errorf("six delays of 100 ms have taken %v", took)
	}
}

func chosenID(s *scene) {
	p := s.start().work(nil)
	job := with{"idempotencyKey": "order 17.ü"}
	first := p.call("add", job)
	s.equal("the id and the key", []string{p.await(1, "done")[0].Key, p.seen("started")[0].JobID}, []string{"", "order 17.ü"})
	s.awaitCount("JOBS", 0)
	again := p.call("add", job)
	s.equal("the second add", []any{first.Duplicate, again.Duplicate, again.Ref}, []any{false, true, first.Ref})
	s.equal("the ref of the id", p.call("ref", job).Ref, first.Ref)
	for _, other := range []with{{"tenant": "acme"}, {"kind": "sms"}} {
		other["idempotencyKey"], other["delay"] = job["idempotencyKey"], 3600_000
		s.equal("a duplicate", []bool{p.call("add", other).Duplicate, p.call("add", other).Duplicate}, []bool{false, true})
	}

	ref := p.add(with{"idempotencyKey": "late", "key": "k", "delay": 50, "data": with{"fail": "no"}})
	s.equal("the id of the dead job", p.awaitState(ref, jobs.Dead).ID, "late")
	s.equal("the header", s.last("DEAD", "dead.jobs").Header.Get("Weir-Job-Id"), "late")
	for _, e := range p.seen("started")[1:] {
		s.equal("the names", []string{e.JobID, e.Key, e.Ref}, []string{"late", "k", ref})
	}
	p.refused("add", with{"idempotencyKey": strings.Repeat("i", 201)}, "at most 200 bytes")
}

func headersAndHooks(s *scene) {
	p := s.start().work(with{"hooked": true})
	headers := map[string]string{"traceparent": "00-a-b-01", "X-Name": "Müller: 😀"}
	p.call("add", with{"headers": headers, "delay": 1, "hooked": true, "tenant": "a.b"})
	headers["hooks"] = "outer/a.b/mail;inner/a.b/mail;"
	s.equal("the hook's headers", p.await(1, "hooked")[0].Headers, headers)
	s.equal("the handler's headers", p.seen("started")[0].Headers, headers)
	p.call("addMany", with{"hooked": true, "items": []with{{"data": with{"permanent": true}}}})
	failed := p.await(2, "hooked")[1]
	s.equal("a failed job", []string{failed.Headers["hooks"], string(failed.Value)}, []string{"outer/default/mail;inner/default/mail;", "false"})
	s.awaitCount("DEAD", 1)

	for text, headers := range map[string]with{
		"reserved": {"nats-rollup": "all"}, "is reserved": {"Weir-Ack": "x"}, "line break": {"a": "b\r\nNats-Rollup: sub"}, "a name": {"a: b": "c"},
	} {
		p.refused("add", with{"headers": headers}, text)
		p.refused("repeat", with{"name": "n", "every": 1000, "headers": headers}, text)
	}
	p.call("repeat", with{"name": "n", "every": 1000, "headers": with{"a": "b"}, "hooked": true})
	s.equal("the headers of a repeat", p.await(3, "started")[2].Headers, map[string]string{"a": "b"})
}

func addMany(s *scene) {
	items := []with{{"key": "k"}, {"idempotencyKey": "i"}, {"idempotencyKey": "i"}, {"at": 1, "delay": 1}, {"delay": 3600_000}}
	for range 1000 {
		items = append(items, with{})
	}
	p := s.start()
	p.call("add", with{"key": "k"})
	failing := func(options with, text string) (outcomes []event) {
		s.equal("reading the outcomes", json.Unmarshal(p.refused("addMany", options, text).Value, &outcomes), nil)
		return outcomes
	}
	outcomes := failing(with{"items": items}, "1 of 1005 jobs have failed")
	s.equal("the duplicates", []bool{outcomes[0].Duplicate, outcomes[1].Duplicate, outcomes[2].Duplicate}, []bool{true, false, true})
	s.contains(outcomes[3].Error, "either a delay or a time")
	s.equal("the delayed job", p.awaitState(outcomes[4].Ref, jobs.Delayed).Seq, outcomes[4].Seq)
	s.equal("in order", slices.IsSortedFunc(outcomes[4:], func(a, b event) int { return int(a.Seq) - int(b.Seq) }), true)
	s.awaitCount("JOBS", 1003)
	for _, e := range failing(with{"items": items[5:9], "queue": with{"subject": "nowhere"}}, "4 of 4") {
		s.contains(e.Error, "needs the subjects nowhere.>")
	}
}

// limitsByKind has a queue whose retries wait for an hour.
func limitsByKind(s *scene) {
	p := s.start().work(with{"kinds": []string{"mail", "sms", "fax"}, "byKind": with{
		"mail": with{"attempts": 3, "retryAfter": []int{10, 20}}, "sms": with{"attempts": 1, "timeout": 50}, "fax": with{"attempts": 6},
	}})
	p.awaitError(`the kind "fax" gets only the 5 attempts`)
	fails := with{"fail": "no"}
	for i, c := range []struct {
		job  with
		want []bool
	}{
		{with{"data": fails}, []bool{false, false, true}},
		{with{"data": fails, "attempts": 2, "delay": 1}, []bool{false, true}},
		{with{"data": fails, "attempts": 9}, []bool{false, false, false, false, true}},
		{with{"data": with{"hang": true}, "kind": "sms"}, []bool{true}},
	} {
		before := len(p.seen("started"))
		p.call("add", c.job)
		s.letter(uint64(i + 1))
		var last []bool
		for _, e := range p.await(before+len(c.want), "started")[before:] {
			last = append(last, e.LastAttempt)
		}
		s.equal("the last attempts", last, c.want)
	}
	p.awaitError("jobs.default.mail gets only the 5 attempts")
	p.awaitError("sms has failed: the time limit")

	// A crash does not end a job at its own limit, but the next failure of its handler does.
	ref := p.add(with{"data": with{"wait": true, "fail": "its own fault"}, "attempts": 1})
	p.await(12, "started")
	next := s.start().work(nil)
	next.call("release", nil)
	s.equal("the kill", p.cmd.Process.Kill(), nil)
	next.awaitState(ref, jobs.Retrying)
	next.returns("retry", with{"ref": ref}, true)
	s.contains(next.awaitState(ref, jobs.Dead).Reason, "its own fault")
	run := next.await(1, "started")[0]
	s.equal("the run after the crash", []any{run.Attempt, run.LastAttempt}, []any{2, true})
}

func repeatsThatSkip(s *scene) {
	p := s.start()
	report := with{"name": "a.b", "every": 1000, "skipUnfinished": true, "data": with{"wait": true}}
	p.call("repeat", report)
	p.call("repeat", with{"name": "nightly", "tenant": "acme", "kind": "clean", "cron": "0 3 1 1 *", "zone": "Asia/Tokyo"})
	p.call("add", with{"key": "k", "delay": 3600_000})
	s.hold(3 * time.Second)
	p.awaitCounts(jobs.Counts{Waiting: 1, Delayed: 1})
	p.work(nil).await(1, "started")
	s.hold(3 * time.Second)
	p.awaitCounts(jobs.Counts{Running: 1, Delayed: 1})
	p.call("release", nil)
	p.await(2, "done")

	p.call("repeat", report)
	s.equal("the schedule's sequence", s.last("JOBS", "later.default.a%2Eb").Sequence, 1)
	var texts []string
	for _, r := range value[[]jobs.Repeat](p, "repeats", nil) {
		texts = append(texts, fmt.Sprintln(r.Tenant, r.Name, r.Kind, string(r.Data), int(r.Every), r.Cron, r.Zone, r.SkipUnfinished, r.Next.IsZero()))
	}
	s.equal("the repeats", texts, []string{
		"acme nightly clean null 0 0 0 3 1 1 * Asia/Tokyo false false\n", "default a.b mail {\"wait\":true} 1000   true false\n",
	})
}

func prefetch(s *scene) {
	p := s.start()
	p.refused("work", with{"prefetch": 20}, "oncurrency beside")
	s.fill(40, "mail", `{"wait": true}`)
	p.work(with{"concurrency": 2, "prefetch": 20}).await(2, "started")
	p.awaitCounts(jobs.Counts{Waiting: 18, Running: 22})
	p.call("stop", nil)
	p.awaitCounts(jobs.Counts{Waiting: 18, Running: 2, Retrying: 20})
	p.call("release", nil)
	p.succeeded(p.workID)
	s.equal("started", len(p.seen("started")), 2)

	next := s.start().work(with{"concurrency": 1, "prefetch": 60})
	next.awaitError("only 49 jobs are taken ahead")
	next.call("release", nil)
	next.firstAttempts(38)
	s.awaitCount("DEAD", 0)
}

func prefetchWithoutConnection(s *scene) {
	s.fill(10, "mail", `{"wait": true}`)
	p := s.start().work(with{"concurrency": 1, "prefetch": 20})
	p.await(1, "started") // the server counts a job as running before it arrives
	p.awaitCounts(jobs.Counts{Running: 10})
	p.call("close", nil)
	s.hold(200 * time.Millisecond) // in which the worker learns of it
	p.call("release", nil)
	s.contains(p.answer(p.workID).Error, "may run again")
	s.equal("started", len(p.seen("started")), 1)
}

// countedNaks has a consumer without an option for jobs, where each nak uses an attempt.
func countedNaks(s *scene) {
	p := s.start()
	p.work(with{"concurrency": 1, "prefetch": 3})
	p.awaitError("a stop will run the jobs that have not begun")
	p.call("add", with{"data": with{"putOff": 1}})
	s.equal("the attempt", p.await(1, "done")[0].Attempt, 2)
	p.awaitError("is put off, and uses an attempt")

	s.fill(4, "mail", `{"wait": true}`)
	p.awaitCounts(jobs.Counts{Running: 4})
	p.call("stop", nil)
	p.call("release", nil)
	p.succeeded(p.workID)
	s.awaitCount("JOBS", 0)
}

// TestBlockingHandlers has four jobs that together block the program for longer than the ack wait.
func TestBlockingHandlers(t *testing.T) {
	t.Parallel()
	s := newScene(t, typeScript, setup{changes: []string{"max_deliver: 5", `max_deliver: 5, ack_wait: "6s"`}})
	s.fill(4, "mail", `{"block": 2200}`)
	p := s.start().work(nil)
	s.awaitCount("JOBS", 0)
	s.equal("runs and errors", []int{len(p.await(4, "done")), len(p.seen("error"))}, []int{4, 0})
	s.equal("the deliveries", s.consumer().Delivered.Consumer, 4)
	s.fill(1, "mail", `{"block": 7500}`)
	p.awaitError("the program was blocked")
}
