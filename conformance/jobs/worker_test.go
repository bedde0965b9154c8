package jobs

import (
	"fmt"
	"os/exec"
	"strings"
	"time"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

var workerCases = []jobCase{
	{"a dead job says what went wrong", named, whatWentWrong},
	{"onError gets the data", named, dataOfErrors},
	{"huge delays and progress", named, hugeValues},
	{"prefetch in a queue with a rate", named, prefetchWithRate},
}

func whatWentWrong(s *scene) {
	s.settings = with{"attempts": 1}
	p := s.start().work(nil)
	for odd, parts := range map[string][]string{
		"cause":   {"query failed: deadlock"},
		"several": {"no route", "refused"},
		"object":  {"402", "declined"},
		"long":    {"SELECT ö", "deadlock"},
	} {
		job := p.awaitState(p.add(with{"data": with{"odd": odd}}), jobs.Dead)
		s.contains(job.Reason, parts...)
		s.equal("the size of "+odd, len(job.Reason)+len(job.Stack) <= 512, true)
	}
	ref := p.add(with{"data": with{"odd": "bug"}})
	job := p.awaitState(ref, jobs.Dead)
	top, _, _ := strings.Cut(job.Stack, " < ")
	s.contains(top, "oddFailure", "/handler.")
	s.equal("the stack in the reason", strings.Contains(job.Reason, "oddFailure"), false)

	command := func(args ...string) string {
		args = append([]string{"jobs", "--no-context", "-s", s.cluster.Nodes[0].URL()}, args...)
		return string(trial.Must(exec.CommandContext(s.ctx, trial.Weir, args...).CombinedOutput()))
	}
	list := command("list", "mail", "--state", "dead")
	s.contains(list, "query failed: deadlock")
	s.equal("the stack in the list", strings.Contains(list, "oddFailure"), false)
	s.contains(command("show", "mail", ref), "oddFailure")
}

func dataOfErrors(s *scene) {
	p := s.start().work(nil)
	p.add(with{"kind": "unknown", "data": with{"to": "a"}})
	p.await(1, "error")
	s.fill(1, "mail", "no JSON")
	reported := p.await(2, "error")
	s.equal("the data", []string{reported[0].Data, reported[1].Data}, []string{`{"to":"a"}`, "no JSON"})
}

func hugeValues(s *scene) {
	p := s.start().work(nil)
	for _, odd := range []string{"put off for ever", "retry never"} {
		job := p.awaitState(p.add(with{"data": with{"odd": odd}}), jobs.Retrying)
		s.equal(odd+" waits for over 90 years", time.Until(job.Due) > 90*365*24*time.Hour, true)
	}
	s.equal("the runs", len(p.await(2, "started")), 2)
	for _, size := range []int{1<<20 - 9000, 1<<20 - 100, 2 << 20} {
		ref := p.add(with{"track": true, "data": with{"progressSize": size, "output": size}})
		p.returns("wait", with{"ref": ref}, fmt.Sprint(size))
	}
	p.awaitError("its progress is not stored")
}

// prefetchWithRate lets jobs become available behind a slow one. They must not begin all at once.
func prefetchWithRate(s *scene) {
	s.settings = with{"rate": "10/s"}
	p := s.start()
	p.add(waits)
	s.fill(30, "mail", "{}")
	p.work(with{"prefetch": 300}).await(1, "started")
	s.hold(500 * time.Millisecond)
	p.awaitCounts(jobs.Counts{Running: 1, Waiting: 30})
	p.call("release", nil)
	p.await(3, "done")
	p.awaitError("takes no jobs ahead")
}
