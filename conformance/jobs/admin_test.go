package jobs

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// onBoth returns a case for the manual's queue and one for a named queue.
func onBoth(name string, run func(*scene)) []jobCase {
	return []jobCase{{name, setup{}, run}, {name + " in a named queue", named, run}}
}

var adminCases = slices.Concat(
	onBoth("a job keeps its ref", refsLast),
	onBoth("count and list", countAndList),
	onBoth("remove and retry", removeAndRetry),
	onBoth("calls at the same moment", callsAtOnce),
	onBoth("clear and pause", clearAndPause),
	onBoth("dead jobs respect keys", deadJobsWithKeys),
	[]jobCase{{"dead letters of another queue", twoQueues, lettersOfAnotherQueue}},
)

var (
	allTenants = with{"allTenants": true}
	dies       = with{"fail": "no such user", "permanent": true}
	retries    = with{"fail": "busy", "retryAfter": 3600_000, "attempts": 1}
)

// refsLast follows each form of a ref from its add to the dead letters, in both languages.
func refsLast(s *scene) {
	p, other := s.start(), s.startAs(s.other(), "admin")
	if s.named {
		other.call("open", with{"name": "mail"})
	}
	var refs []string
	for _, delay := range []int{0, 3000} {
		for _, job := range []with{{}, {"key": fmt.Sprint("k.", delay)}, {"idempotencyKey": fmt.Sprint("~", delay)}, {"track": true}} {
			maps.Copy(job, with{"delay": delay, "tenant": "a b", "data": with{"wait": true, "fail": "no", "permanent": true}})
			refs = append(refs, p.add(job))
		}
	}
	s.equal("a delayed job", p.awaitState(refs[7], jobs.Delayed).Due.IsZero(), false)
	trial.Must(s.js.Publish(s.ctx, s.subjects+".100%.mail.a.b", []byte(`{"wait": true, "permanent": true}`)))
	check := func(state jobs.State) {
		for _, ref := range refs {
			for _, q := range []*program{p, other} {
				job := q.awaitState(ref, state)
				s.equal("the job", []string{job.Ref, job.Kind}, []string{ref, "mail"})
			}
		}
	}
	check(jobs.Waiting)
	refs = append(refs, p.list("waiting", with{"tenant": ""})[4])
	s.equal("by its key", p.awaitState(p.call("ref", with{"key": "k.0", "tenant": "a b"}).Ref, jobs.Waiting).Ref, refs[1])
	s.equal("the ref of a duplicate", p.add(with{"key": "k.3000", "tenant": "a b"}), refs[5])
	p.work(with{"concurrency": 4}).await(4, "started")
	p.call("release", nil)
	check(jobs.Dead)
	for _, e := range p.seen("started") {
		s.equal("the handler's ref "+e.Ref, slices.Contains(refs, e.Ref), true)
	}
	for _, text := range []string{"", "*.*.*", "a.b.>", "default.mail.nothing", "default.mail.~x~999", "default.mail.~~1"} {
		p.returns("get", with{"ref": text}, "null")
		for _, call := range []string{"removeJob", "cancel", "retry"} {
			p.returns(call, with{"ref": text}, false)
		}
	}
}

// list returns the refs of all pages.
func (p *program) list(state string, options with) (refs []string) {
	p.Helper()
	query := with{"state": state, "kind": "", "limit": 2}
	maps.Copy(query, options)
	for {
		page := value[jobs.Page](p, "list", query)
		for _, job := range page.Jobs {
			refs = append(refs, job.Ref)
		}
		if page.Next == "" {
			return refs
		}
		p.equal("the size of a page", len(page.Jobs), 2)
		query["from"] = page.Next
	}
}

// inEachState returns the refs of three jobs in each state: two of the tenant a with different
// kinds, and one of b. The worker has no room for more.
func (p *program) inEachState() map[string][]string {
	refs := map[string][]string{}
	p.work(with{"concurrency": 3, "kinds": []string{"mail", "sms"}, "cancellable": true})
	for _, c := range []struct {
		name  string
		state jobs.State
		job   with
	}{
		{"ended", jobs.Done, with{"track": true}},
		{"dead", jobs.Dead, with{"data": dies}},
		{"retrying", jobs.Retrying, with{"data": retries}},
		{"running", jobs.Running, with{"data": with{"hang": true}}},
		{"waiting", jobs.Waiting, with{"data": with{"n": 1}}},
		{"delayed", jobs.Delayed, with{"delay": 3600_000}},
	} {
		if c.state == jobs.Waiting {
			p.awaitNoPull(len(refs) * 3)
		}
		for _, job := range []with{{"tenant": "a"}, {"tenant": "a", "kind": "sms", "key": c.name}, {"tenant": "b"}} {
			maps.Copy(job, c.job)
			ref := p.add(job)
			p.awaitState(ref, c.state)
			refs[c.name] = append(refs[c.name], ref)
		}
	}
	p.call("repeat", with{"name": "n", "tenant": "a", "every": 3600_000})
	p.awaitCounts(jobs.Counts{Waiting: 3, Delayed: 3, Running: 3, Retrying: 3, Dead: 3, Ended: 3})
	return refs
}

// awaitNoPull waits until a worker that is full after so many starts can get no further job. A pull
// that has crossed its last job stays open for a round, and would bring one that it hands back.
func (p *program) awaitNoPull(starts int) {
	p.await(starts, "started")
	p.call("count", nil) // follows the last pull on its connection
	p.eventually("no pull is open", func(context.Context) error {
		if n := p.consumer().NumWaiting; n > 0 {
			return fmt.Errorf("there are %d", n)
		}
		return nil
	})
}

func countAndList(s *scene) {
	p := s.start()
	all := p.inEachState()
	for state, refs := range all {
		s.equal(state, p.list(state, nil), refs)
		s.equal(state+" of a tenant", p.list(state, with{"tenant": "a"}), refs[:2])
		s.equal(state+" of a kind", p.list(state, with{"kind": "sms"}), refs[1:2])
		s.equal(state+" of both", p.list(state, with{"kind": "mail", "tenant": "b"}), refs[2:])
		s.equal(state+" of a wildcard", len(p.list(state, with{"tenant": "*"})), 0)
	}
	retrying, dead := p.awaitState(all["retrying"][1], jobs.Retrying), p.awaitState(all["dead"][1], jobs.Dead)
	s.equal("a retrying job", []any{retrying.Tenant, retrying.Key, retrying.Attempts, retrying.Reason, retrying.Due.IsZero()}, []any{"a", "retrying", 1, "busy", false})
	s.equal("a dead job", []any{dead.Attempts, dead.Reason, string(dead.Data)}, []any{1, "no such user", `{"fail":"no such user","permanent":true}`})
	p.refused("list", with{"state": "failed"}, "choose waiting")
	p.refused("list", with{"state": "dead", "from": "x"}, "a page has up to 1,000 jobs")
}

func removeAndRetry(s *scene) {
	p := s.start()
	all := p.inEachState()
	for state, refs := range all {
		job := with{"ref": refs[0]}
		if state == "running" {
			s.equal("the class", p.refused("removeJob", job, "cancel it").Class, "running")
			continue
		}
		p.returns("removeJob", job, true)
		p.returns("removeJob", job, false)
	}
	p.awaitCounts(jobs.Counts{Waiting: 2, Delayed: 2, Running: 3, Retrying: 2, Dead: 2, Ended: 2})

	p.returns("retry", with{"ref": all["waiting"][1]}, false)
	p.returns("retry", with{"ref": all["delayed"][1]}, true)
	p.returns("retry", with{"ref": all["dead"][1]}, true)
	p.awaitState(all["dead"][1], jobs.Waiting)
	p.returns("retry", with{"ref": all["retrying"][1]}, true)
	p.returns("retryAll", with{"state": "dead"}, 1)
	if s.named {
		p.awaitState(all["dead"][2], jobs.Waiting)
	}
	p.returns("retryAll", with{"state": "retrying"}, 1)
	p.refused("retryAll", with{"state": "waiting"}, "choose retrying or dead")
	for _, ref := range all["running"] {
		p.returns("cancel", with{"ref": ref}, true)
	}
	p.awaitCounts(jobs.Counts{Delayed: 1, Dead: 2, Ended: 2})
	s.equal("the jobs that were done", len(p.await(8, "done")), 8)
}

// callsAtOnce leaves older messages in both streams, because the server then has another error for
// a message that is gone.
func callsAtOnce(s *scene) {
	p := s.start()
	all := p.inEachState()
	p.call("pause", nil)
	for _, c := range []struct {
		call    string
		options with
		want    string // all others return false or 0
	}{
		{"cancel", with{"ref": all["waiting"][1]}, "true"},
		{"cancel", with{"ref": all["running"][1]}, "true"},
		{"removeJob", with{"ref": all["waiting"][2]}, "true"},
		{"removeJob", with{"ref": all["delayed"][1]}, "true"},
		{"removeJob", with{"ref": all["ended"][1]}, "true"},
		{"removeJob", with{"ref": all["dead"][1]}, "true"},
		{"clearDead", with{"tenant": "b"}, "1"},
	} {
		var ids []int
		for range 10 {
			ids = append(ids, p.send(c.call, c.options))
		}
		var effects []string
		for _, id := range ids {
			if got := string(p.succeeded(id).Value); got != "false" && got != "0" {
				effects = append(effects, got)
			}
		}
		s.equal(fmt.Sprint(c.call, c.options), effects, []string{c.want})
	}
}

func clearAndPause(s *scene) {
	p := s.start()
	p.inEachState()
	p.call("pause", nil)
	p.returns("clear", with{"tenant": "*"}, 0)
	for _, call := range []string{"clear", "clearDead"} {
		p.refused(call, with{"tenant": ""}, "either a tenant or all tenants")
	}
	p.returns("clear", with{"tenant": "a"}, 8)
	p.returns("clearDead", with{"tenant": "a"}, 2)
	p.awaitCounts(jobs.Counts{Waiting: 1, Delayed: 1, Running: 1, Retrying: 1, Dead: 1, Ended: 3, Paused: true})
	p.await(2, "cancelled")
	p.call("resume", nil)
	p.await(4, "done")
	p.returns("clear", allTenants, 3)
	p.returns("clearDead", allTenants, 1)
	p.awaitCounts(jobs.Counts{Ended: 3})
	s.equal("the repeats", len(value[[]jobs.Repeat](p, "repeats", nil)), 1)
	p.returns("clear", with{"repeats": true, "allTenants": true}, 1)
	p.returns("repeats", nil, "[]")
}

func deadJobsWithKeys(s *scene) {
	p := s.start().work(nil)
	var refs []string
	for _, key := range []string{"", "k", "", "k", "other", ""} {
		refs = append(refs, p.add(with{"key": key, "data": dies}))
		p.awaitState(refs[len(refs)-1], jobs.Dead)
	}
	p.stop()
	p.call("add", with{"key": "other", "delay": 3600_000})
	p.refused("retry", with{"ref": refs[4]}, "an unfinished job has its key")
	p.returns("retryAll", with{"state": "dead"}, 4)
	s.equal("the jobs that stay dead", p.list("dead", nil), refs[3:5])
}

var twoQueues = setup{changes: []string{"DEAD {", `OTHER { subjects: ["other.>"], retention: workqueue
	consumers { workers { metadata { weir.dead_letter: "dead.other", weir.worker_in_flight: 1 } } } }
DEAD {`}}

func lettersOfAnotherQueue(s *scene) {
	other := with{"stream": "OTHER", "subject": "other"}
	p := s.start().work(with{"queue": other})
	p.call("add", with{"queue": other, "data": dies})
	s.awaitCount("DEAD", 1)
	s.equal("the list", len(p.list("dead", nil)), 0)
	p.returns("retryAll", with{"state": "dead"}, 0)
	p.returns("clearDead", allTenants, 0)
	p.awaitCounts(jobs.Counts{})
	s.awaitCount("DEAD", 1)
}
