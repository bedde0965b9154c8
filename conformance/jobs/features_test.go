package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

var featureCases = []jobCase{
	{"a handler for dead jobs", named, deadHandlers},
	{"replace, and run now", named, replaceAndRunNow},
	{"an ordered queue", named, orderedQueue},
	{"a flow", named, flowOfTwoQueues},
	{"a flow with failures", named, flowWithFailures},
	{"a large flow", named, largeFlow},
	{"follow-ups with options", named, followUpsWithOptions},
	{"options of the administration", named, optionsOfAdministration},
	{"bounds of a repeat", named, boundsOfRepeats},
	{"a changed concurrency", named, changedConcurrency},
}

func decoded[T any](s *scene, e event) (v T) {
	s.Helper()
	if err := json.Unmarshal(e.Value, &v); err != nil {
		s.Fatal(err)
	}
	return v
}

func (p *program) awaitTotals(done, dead int) {
	p.Helper()
	p.eventually(fmt.Sprintf("the totals are %d and %d", done, dead), func(context.Context) error {
		if got := value[jobs.Counts](p, "count", nil); got.TotalDone != done || got.TotalDead != dead {
			return fmt.Errorf("the counts are %+v", got)
		}
		return nil
	})
}

func deadHandlers(s *scene) {
	p := s.start().work(nil)
	large := with{"fail": "no such user", "permanent": true, "filling": strings.Repeat("x", 500<<10)}
	before := p.add(with{"data": large, "tenant": "a b"})
	p.awaitState(before, jobs.Dead)
	p.stop()

	waiting := p.add(nil)
	h := s.start().work(with{"kinds": []string{}, "onDead": with{"failures": 1, "sleep": 300}})
	h.awaitError("will be called again: the database is down")
	got := decoded[jobs.JobInfo](s, h.await(2, "dead")[1])
	s.equal("the job", []any{got.Ref, got.State, got.Tenant, got.Reason, len(got.Data) > 500<<10}, []any{before, jobs.Dead, "a b", "no such user", true})
	h.stop()
	s.equal("calls that the stop has waited for", len(h.seen("handled")), 1)
	s.equal("the attempts of a job beside it", p.awaitState(waiting, jobs.Waiting).Attempts, 0)

	h = s.start().work(with{"onDead": with{}})
	after := p.add(with{"data": dies})
	s.equal("the next one", h.await(1, "handled")[0].Ref, after)
	began := time.Now()
	h.stop()
	s.equal("the stop has waited for a poll", time.Since(began) > 4*time.Second, false)
	p.awaitTotals(1, 2)
	p.call("declare", with{"name": "mail", "settings": with{"keepDead": 1000}})
	p.awaitCounts(jobs.Counts{})
}

func replaceAndRunNow(s *scene) {
	p := s.start().work(with{"concurrency": 2})
	p.refused("add", with{"replace": true}, "needs a key")
	began := time.Now()
	p.add(with{"key": "k", "replace": true, "delay": 3600_000, "data": dies})
	ref := p.add(with{"key": "k", "replace": true, "delay": 7200_000, "data": with{"wait": true}})
	job := p.awaitState(ref, jobs.Delayed)
	s.equal("the last time", time.Until(job.Due) > 90*time.Minute, true)
	p.returns("retry", with{"ref": ref}, true)
	addedAt := p.await(1, "started")[0].AddedAt
	s.equal("the time of the add", addedAt.After(began.Add(-time.Second)) && addedAt.Sub(job.AddedAt).Abs() < time.Millisecond, true)
	s.equal("an add during the run is a duplicate", p.call("add", with{"key": "k", "replace": true}).Duplicate, false)
	s.hold(300 * time.Millisecond)
	s.equal("runs beside it", len(p.seen("started")), 1)
	p.call("release", nil)
	p.await(2, "done")
	p.awaitCounts(jobs.Counts{})
}

func orderedQueue(s *scene) {
	p := s.start()
	p.refused("add", with{"group": "g"}, "ordered")
	p.call("declare", with{"name": "ledger", "settings": with{"ordered": true, "retryAfter": []int{50}}})
	var items []with
	for i := range 2100 { // three bundles
		items = append(items, with{"group": fmt.Sprint("g.", i%30), "key": fmt.Sprint(i), "data": with{}})
	}
	items[0]["data"] = with{"fail": "busy", "attempts": 2}
	p.call("addMany", with{"items": items})
	p.work(with{"concurrency": 30})
	last := map[string]int{}
	p.await(len(items), "done")
	for _, e := range p.seen("started") {
		var n int
		fmt.Sscan(e.Key, &n)
		if e.Group != fmt.Sprint("g.", n%30) || n < last[e.Group] {
			s.Fatalf("the job %d of the group %q has begun after %d", n, e.Group, last[e.Group])
		}
		last[e.Group] = n
	}

	// A cancelled job holds its group up until its handler has returned, and no longer.
	for _, track := range []bool{false, true} {
		runs := len(p.seen("started"))
		ref := p.add(with{"group": "c", "track": track, "data": with{"linger": 300}})
		p.add(with{"group": "c"})
		p.await(runs+1, "started")
		cancelled := time.Now()
		p.returns("cancel", with{"ref": ref}, true)
		took := p.await(runs+2, "started")[runs+1].at.Sub(cancelled)
		if took < 300*time.Millisecond || took > 4*time.Second {
			s.Errorf("the next job of the group has begun %v after the cancel", took)
		}
	}
	p.awaitTotals(len(items)+2, 0)
	p.call("repeat", with{"name": "r", "every": 3600_000, "atOnce": true, "group": "nightly"})
	s.equal("the group of a repeat", p.await(len(items)+7, "started")[len(items)+6].Group, "nightly")
}

// withTwoQueues returns a program with the queues "mail", which is its default, and "video".
func (s *scene) withTwoQueues() *program {
	p := s.startAs(s.lang, "admin")
	p.call("declare", with{"name": "video"})
	p.call("declare", with{"name": "mail"})
	return p
}

var parent = with{"parent": true, "output": "all"}

func video(data with) with { return with{"on": "video", "kind": "mail", "data": data} }

func flowOfTwoQueues(s *scene) {
	p := s.withTwoQueues()
	middle := with{"kind": "mail", "tenant": "b", "data": parent, "children": []with{video(with{"output": 1})}}
	flow := with{"tenant": "a.b", "data": parent, "hooked": true, "headers": with{"own": "1"}, "idempotencyKey": "7", "children": []with{video(with{"output": 2}), middle}}
	root := p.call("add", flow)
	s.equal("the same flow again", p.call("add", flow).Duplicate, true)
	p.work(nil).awaitCounts(jobs.Counts{WaitingForChildren: 2})
	s.equal("the list", len(p.list("waiting_for_children", nil)), 2)
	children := p.awaitState(root.Ref, jobs.WaitingForChildren).Children
	s.equal("the children", []any{children[0].Queue, children[0].State, children[1].Ref}, []any{"video", jobs.Waiting, root.Children[1].Ref})
	leaf := value[jobs.JobInfo](p, "get", with{"on": "video", "ref": root.Children[1].Children[0].Ref})
	s.equal("a leaf", []any{leaf.Tenant, *leaf.Parent, leaf.Headers}, []any{
		"b", jobs.Parent{Queue: "mail", Ref: children[1].Ref}, jobs.Headers{"hooks": "outer/a.b/mail;inner/a.b/mail;"},
	})
	waiting := p.send("wait", with{"ref": root.Ref})
	p.work(with{"on": "video"})
	s.equal("the output", string(p.succeeded(waiting).Value), `"all"`)
	got := decoded[[]jobs.ChildInfo](s, p.await(2, "children")[1])
	s.equal("what the root has read", got, []jobs.ChildInfo{
		{Queue: "video", Ref: root.Children[0].Ref, Tenant: "a.b", Kind: "mail", State: jobs.Done, Output: []byte("2")},
		{Queue: "mail", Ref: root.Children[1].Ref, Tenant: "b", Kind: "mail", State: jobs.Done, Output: []byte(`"all"`)},
	})
	p.refused("addMany", with{"items": []with{middle}}, "takes children")
	p.refused("add", with{"key": "k", "children": []with{video(nil)}}, "no keys")
}

func flowWithFailures(s *scene) {
	p := s.withTwoQueues().work(nil).work(with{"on": "video"})
	optional := video(dies)
	optional["optional"] = true
	cleared := video(dies)
	cleared["tenant"] = "b"
	root := p.call("add", with{"data": parent, "children": []with{optional, cleared, video(dies)}})
	p.awaitCount("DEAD_video", 3)
	p.awaitCount("QUEUE_video", 0)
	p.returns("removeJob", with{"on": "video", "ref": root.Children[2].Ref}, true)
	p.returns("retry", with{"ref": root.Ref}, false)
	p.awaitState(root.Ref, jobs.WaitingForChildren)
	p.returns("clearDead", with{"on": "video", "tenant": "b"}, 1)
	s.eventually("a retry runs the parent, once it has heard of the other two", func(context.Context) error {
		if !value[bool](p, "retry", with{"ref": root.Ref}) {
			return errors.New("it has said false")
		}
		return nil
	})
	got := decoded[[]jobs.ChildInfo](s, p.await(1, "children")[0])
	s.equal("the children", []any{got[0].State, got[0].Reason, got[1].State, got[2].State}, []any{jobs.Dead, "no such user", jobs.Gone, jobs.Cancelled})

	root = p.call("add", with{"data": parent, "children": []with{video(with{"wait": true, "output": 3})}})
	p.returns("cancel", with{"ref": root.Ref}, true)
	p.call("release", nil)
	p.returns("wait", with{"on": "video", "ref": root.Children[0].Ref}, 3)
	p.awaitCount("QUEUE_mail", 0)
	s.equal("parents that have run", len(p.seen("children")), 1)
}

func largeFlow(s *scene) {
	p := s.withTwoQueues().work(nil).work(with{"on": "video", "concurrency": 50})
	p.refused("add", with{"children": slices.Repeat([]with{video(nil)}, 2000)}, "2000 jobs")
	output := strings.Repeat("x", 500) // they take two pages
	root := p.call("add", with{"data": parent, "children": slices.Repeat([]with{video(with{"output": output})}, 1000)})
	got := decoded[[]jobs.ChildInfo](s, p.await(1, "children")[0])
	s.equal("the children", len(got), 1000)
	for i, child := range got {
		if child.Ref != root.Children[i].Ref || len(child.Output) != len(output)+2 {
			s.Fatalf("the child %d is %+v", i, child)
		}
	}
}

func followUpsWithOptions(s *scene) {
	p := s.withTwoQueues().work(nil)
	next := with{"on": "video", "kind": "cut", "data": with{"output": 1}, "delay": 3600_000, "priority": "high", "headers": with{"a": "b"}}
	for _, track := range []bool{false, true} {
		next["key"] = fmt.Sprint("k.", track)
		p.add(with{"tenant": "a b", "track": track, "data": with{"followUps": []with{next}, "fail": "not yet", "attempts": 1, "retryAfter": 1}})
	}
	p.awaitCounts(jobs.Counts{Ended: 1})
	p.awaitCount("QUEUE_video", 2)
	for _, job := range value[jobs.Page](p, "list", with{"on": "video", "state": "delayed", "kind": ""}).Jobs {
		s.equal("a follow-up", []any{job.Tenant, job.Kind, job.Priority, job.Headers, string(job.Data)}, []any{"a b", "cut", "high", jobs.Headers{"a": "b"}, `{"output":1}`})
	}
	for _, data := range []with{{"followUps": []with{next, next}}, {"followUps": []with{next}, "result": "results."}} {
		s.contains(p.awaitState(p.add(with{"attempts": 1, "key": fmt.Sprint(len(data)), "data": data}), jobs.Dead).Reason, "only one follow-up")
	}
}

func optionsOfAdministration(s *scene) {
	p := s.start()
	refs := p.inEachState()
	s.equal("a tenant", value[jobs.Counts](p, "count", with{"tenant": "b"}), jobs.Counts{Waiting: 1, Delayed: 1, Running: 1, Retrying: 1, Dead: 1, Ended: 1})
	p.awaitTotals(3, 3)
	oldestFirst := p.list("dead", nil)
	slices.Reverse(oldestFirst)
	s.equal("the newest first", p.list("dead", with{"newestFirst": true}), oldestFirst)
	s.equal("the time of an add", time.Since(p.awaitState(refs["dead"][0], jobs.Dead).AddedAt) < 3*time.Minute, true)
	s.equal("as a handler sees it", time.Since(p.seen("started")[0].AddedAt) < 3*time.Minute, true)

	p.refused("clear", with{"allTenants": true, "states": []string{}}, "empty")
	p.refused("clear", with{"allTenants": true, "states": []string{"delayed", "ended"}}, "cannot clear")
	p.returns("clear", with{"tenant": "a", "states": []string{"dead", "waiting", "delayed"}}, 6)
	p.awaitCounts(jobs.Counts{Waiting: 1, Delayed: 1, Running: 3, Retrying: 3, Dead: 1, Ended: 3})

	until := time.Now().Add(time.Hour).Truncate(time.Millisecond)
	p.call("pause", with{"until": until.UnixMilli()})
	counts := value[jobs.Counts](p, "count", nil)
	s.equal("the pause", []bool{counts.Paused, counts.PausedUntil.Equal(until)}, []bool{true, true})

	waits := value[[]int](p, "backoff", with{"backoff": with{"first": 1000, "factor": 3, "longest": 20_000}})
	s.equal("waits that grow", waits, []int{1000, 3000, 9000, 20_000})
	waits = value[[]int](p, "backoff", with{"backoff": with{"first": 1000, "factor": 1.01, "longest": 3600_000}})
	p.call("declare", with{"name": "mail", "settings": with{"retryAfter": waits, "rate": "1/15s", "tenantRate": "5000/d"}})
}

func boundsOfRepeats(s *scene) {
	p := s.start().work(nil)
	start := time.Now().Add(time.Hour).Truncate(time.Second)
	end := start.Add(time.Hour)
	p.call("repeat", with{"name": "later", "every": 1000, "start": start.UnixMilli(), "end": end.UnixMilli()})
	got := value[[]jobs.Repeat](p, "repeats", nil)[0]
	s.equal("the times", []bool{got.Start.Equal(start), got.End.Equal(end), got.Next.Equal(start)}, []bool{true, true, true})
	for range 2 {
		p.call("repeat", with{"name": "now", "every": 3600_000, "atOnce": true})
	}
	p.awaitTotals(1, 0)
	s.equal("what the queue has", trial.Must(s.js.Stream(s.ctx, s.stream)).CachedInfo().State.Msgs, 2)
}

func changedConcurrency(s *scene) {
	p := s.start().work(nil)
	s.fill(3, "mail", `{"wait": true}`)
	p.await(1, "started")
	p.call("setConcurrency", with{"concurrency": 3})
	p.await(3, "started")
	p.call("setConcurrency", with{"concurrency": 1})
	s.fill(4, "mail", `{"sleep": 20}`)
	p.call("release", nil)
	p.firstAttempts(7)
	for _, e := range p.seen("started")[3:] {
		s.equal("jobs that run at once", e.Running, 1)
	}
}
