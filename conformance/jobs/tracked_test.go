package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

var trackedCases = slices.Concat(
	[]jobCase{
		{"waiting sends nothing", named, waitingIsQuiet},
		{"waiting through a kill", setup{servers: 3, named: true}, waitThroughKill},
		{"a cancel whose news is lost", setup{named: true, extra: declarers}, lostCancel},
		{"records expire", named, recordsExpire},
		{"tracking without a stream", setup{changes: []string{`"tracked.>"`, `"other.>"`}}, trackingWithoutStream},
	},
	onBoth("progress and output", progressAndOutput),
	onBoth("the ends of a wait", endsOfAWait),
	onBoth("cancel a running job", cancelRunning),
)

func progressAndOutput(s *scene) {
	p, other := s.start().work(nil), s.startAs(s.other(), "admin")
	if s.named {
		other.call("open", with{"name": "mail"})
	}
	data := with{"wait": true, "progress": []int{10, 20, 30}, "output": with{"total": 42}}
	ref := p.add(with{"track": true, "key": "k", "delay": 1, "data": data})
	byKey := with{"ref": p.call("ref", with{"key": "k"}).Ref}
	waits := []int{p.send("wait", with{"ref": ref}), p.send("wait", byKey)}
	s.eventually("the last progress", func(context.Context) error {
		if job := other.awaitState(ref, jobs.Running); string(job.Progress) != "30" {
			return fmt.Errorf("it is %s", job.Progress)
		}
		return nil
	})
	p.call("release", nil)
	for _, id := range waits {
		s.equal("the output", string(p.succeeded(id).Value), `{"total":42}`)
	}
	other.returns("wait", byKey, `{"total":42}`)
	job := other.awaitState(ref, jobs.Done)
	s.equal("the job", []any{job.Key, job.Attempts, string(job.Progress), string(job.Output)}, []any{"k", 1, "30", `{"total":42}`})
	s.contains(string(job.Data), `"wait":true`)

	// The next job with the key has its own output, and may have a result, too.
	result := p.call("subject", with{"kind": "mail"}).Subject + "."
	next := p.add(with{"track": true, "key": "k2", "data": with{"output": 2, "result": result + "after-"}})
	p.returns("wait", with{"ref": next}, 2)
	s.equal("the follow-up", p.await(3, "done")[2].Key, "after-k2")
	p.returns("wait", with{"ref": p.add(with{"track": true, "key": "k", "data": with{"output": 3}})}, 3)
	p.returns("wait", byKey, 3)
	p.returns("wait", with{"ref": ref}, `{"total":42}`)

	// A job that is not tracked leaves nothing behind.
	p.awaitState(p.add(with{"data": data}), "")
	p.awaitCounts(jobs.Counts{Ended: 3})
}

func endsOfAWait(s *scene) {
	p := s.start()
	waitFor := func(job with) (ref string, id int) {
		job["track"] = true
		ref = p.add(job)
		return ref, p.send("wait", with{"ref": ref})
	}
	_, failed := waitFor(with{"data": dies, "delay": 500})
	_, exhausted := waitFor(with{"data": with{"fail": "down", "retryAfter": 1}})
	ref, removed := waitFor(with{"delay": 3600_000})
	s.equal("a timeout", p.refused("wait", with{"ref": ref, "timeout": 100}).Class, "timeout")
	p.refused("wait", with{"ref": p.add(with{"delay": 3600_000})}, "add the job with the option")
	p.returns("removeJob", with{"ref": ref}, true)
	s.equal("a removed job", p.answer(removed).Class, "cancelled")
	p.work(nil)
	for id, reason := range map[int]string{failed: "no such user", exhausted: "down"} {
		s.equal("a dead job", p.answer(id).Class, "failed")
		s.contains(p.answer(id).Error, reason)
	}
	_, cleared := waitFor(with{"delay": 3600_000})
	p.call("clear", allTenants)
	s.equal("a cleared job", p.answer(cleared).Class, "no job")
	s.equal("no ref", p.refused("wait", with{"ref": ">"}).Class, "no job")
}

func cancelRunning(s *scene) {
	p, admin := s.start().work(with{"cancellable": !s.named, "concurrency": 2, "prefetch": 1}), s.start()
	followUp := p.call("subject", nil).Subject
	obeys := admin.add(with{"data": with{"hang": true}})
	ignores := admin.add(with{"track": true, "data": with{"wait": true, "output": 1, "result": followUp}})
	p.await(2, "started")
	ahead := admin.add(with{"track": true})
	admin.awaitState(ahead, jobs.Running)
	waits := admin.send("wait", with{"ref": ignores})
	for _, ref := range []string{ahead, obeys, ignores} {
		admin.returns("cancel", with{"ref": ref}, true)
		admin.returns("cancel", with{"ref": ref}, false)
	}
	s.contains(p.await(1, "cancelled")[0].Error, "the job was cancelled")
	s.equal("the wait", admin.answer(waits).Class, "cancelled")
	p.call("release", nil)
	p.await(1, "done")
	p.stop()
	s.equal("its output", string(admin.awaitState(ignores, jobs.Cancelled).Output), "")
	admin.awaitCounts(jobs.Counts{Ended: 2})
	s.equal("runs and errors", []int{len(p.seen("started")), len(p.seen("error"))}, []int{2, 0})
	if s.named {
		return
	}

	// A worker that does not hear of the cancel stores no output either.
	deaf := s.start().work(nil)
	ref := admin.add(with{"track": true, "data": with{"wait": true, "output": 1}})
	deaf.await(1, "started")
	admin.returns("cancel", with{"ref": ref}, true)
	deaf.call("release", nil)
	deaf.stop()
	admin.awaitState(ref, jobs.Cancelled)
	s.equal("errors", len(deaf.seen("error")), 0)
}

// lostCancel has a worker that gets no advisories, because it lacks the right.
func lostCancel(s *scene) {
	admin, p := s.start(), s.startAs(s.lang, "reader")
	p.call("open", with{"name": "mail"})
	ref := admin.add(with{"data": with{"hang": true}})
	p.work(nil).await(1, "started")
	admin.returns("cancel", with{"ref": ref}, true)
	s.contains(p.await(1, "cancelled")[0].Error, "the job was cancelled")
	admin.call("add", nil)
	p.await(1, "done")
	s.equal("the reports", p.seen("error"), []event{})
}

// waitingIsQuiet counts the requests of a wait, which the server answers after 20 seconds.
func waitingIsQuiet(s *scene) {
	p := s.start()
	ref := p.add(with{"track": true, "data": with{"output": 1}})
	looks := trial.Must(s.nc.SubscribeSync("$JS.API.>"))
	s.nc.Flush()
	id := p.send("wait", with{"ref": ref})
	s.hold(10 * time.Second)
	if n, _, _ := looks.Pending(); n != 1 {
		s.Errorf("it has looked %d times", n)
	}
	p.work(nil)
	s.equal("the output", string(p.succeeded(id).Value), 1)
}

func waitThroughKill(s *scene) {
	s.settings = with{"track": true}
	p, worker := s.start(), s.start().work(with{"concurrency": 20})
	var waits []int
	for i := range 20 {
		waits = append(waits, p.send("wait", with{"ref": p.add(with{"data": with{"wait": true, "output": i}})}))
	}
	worker.await(20, "started")
	s.cluster.Nodes[0].Kill() // both programs are connected to it
	worker.call("release", nil)
	for i, id := range waits {
		s.equal("the output", string(p.succeeded(id).Value), i)
	}
}

func recordsExpire(s *scene) {
	s.settings = with{"track": true, "keepTracked": 3000}
	p := s.start().work(nil)
	p.call("repeat", with{"name": "n", "cron": "* * * * * *", "data": with{"output": 7}})
	ref := p.await(1, "done")[0].Ref
	p.call("remove", with{"name": "n"})
	p.returns("wait", with{"ref": ref}, 7)
	p.call("add", with{"data": with{"result": p.call("subject", with{"tenant": "next"}).Subject}})
	s.eventually("the follow-up is tracked, too", func(context.Context) error {
		if len(p.list("ended", with{"tenant": "next"})) == 0 {
			return errors.New("it has no record")
		}
		return nil
	})
	p.awaitState(ref, "")
	p.awaitCounts(jobs.Counts{})
}

func trackingWithoutStream(s *scene) {
	p := s.start()
	p.refused("add", with{"track": true}, "needs a stream with the subjects tracked.>")
	p.returns("get", with{"ref": "default.mail.k"}, "null")
	p.awaitCounts(jobs.Counts{})
}
