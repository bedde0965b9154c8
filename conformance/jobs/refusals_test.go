package jobs

import (
	"strings"
	"testing"

	"weir/jobs"
)

var refusalCases = []jobCase{
	{"values that would be changed", named, changedValues},
	{"the longest keys of tracked jobs", named, longestKeys},
	{"many waits for large outputs", setup{named: true, extra: "max_pending: 8MB"}, manyLargeOutputs},
}

func changedValues(s *scene) {
	p := s.start()
	p.refused("repeat", with{"name": "n", "every": 1400}, "whole seconds")
	p.refused("add", with{"attempts": -1}, "attempts")
	p.refused("add", with{"priority": "1"}, "only high, normal, low")
	p.refused("declare", with{"name": "mail", "settings": with{"keepTracked": 10}}, "at least a second")
	s.awaitCount(s.stream, 0)
}

// TestUnknownOptions has what Go's compiler refuses.
func TestUnknownOptions(t *testing.T) {
	t.Parallel()
	s := newScene(t, typeScript, setup{})
	p := s.start()
	odd := with{"odd": 1}
	for _, call := range strings.Fields("open add repeat remove removeDelayed ref wait list count pause clear clearDead work") {
		p.refused(call, with{"name": "n", "options": odd}, "has no option odd: it has only")
	}
	p.refused("count", with{"queue": odd}, "has no option odd")
	p.refused("work", with{"byKind": with{"mail": odd}}, "has no option odd")
	s.start().work(with{"byKind": with{"sms": with{}}}).awaitError(`"sms", for which there is no handler`)
	p.refused("work", with{"concurrency": 0}, "the option concurrency has to be")
	p.refused("work", with{"timeout": 0}, "the option timeout has to be")
	p.refused("work", with{"options": with{"limiter": 1}}, "has no option limiter", "rate")
	p.call("stop", nil) // so that the next worker stops at once
	p.refused("work", with{"stopOptions": with{"force": true}}, "has no option force", "stopTimeout")
	p.refused("addMany", with{"items": []with{{"options": odd}}}, "has no option odd")
	for name, advice := range map[string]string{"jobId": "use key", "runAt": "option at", "tz": "zone", "backoff": "retryAfter", "limiter": "rate"} {
		p.refused("add", with{"options": with{name: 1}}, "has no option "+name, advice)
	}
	for name, value := range (with{"attempts": 0, "priority": 1, "headers": []int{}}) {
		p.refused("add", with{name: value}, "the option "+name+" has to be")
	}
	for name, value := range (with{"attempts": 0, "maxJobs": 1.5, "keepTracked": 0, "rate": "", "retryAfter": []int{}}) {
		p.refused("declare", with{"name": "n", "settings": with{name: value}}, "the option "+name)
	}
	for _, data := range strings.Fields("Map Set ArrayBuffer Uint8Array Error Infinity undefined") {
		p.refused("add", with{"oddData": data}, data, "JSON would change")
		p.refused("repeat", with{"oddData": data, "name": "n", "every": 1000}, data, "JSON would change")
	}
	s.awaitCount("JOBS", 0)

	p.call("declare", with{"name": "mail"})
	none := with{"oddData": "none", "kind": "mail"}
	p.call("add", with{"oddData": "none", "children": []with{none}})
	p.call("repeat", with{"oddData": "none", "name": "n", "every": 1000})
}

// longestKeys expects each key to be refused at once, or its job to succeed.
func longestKeys(s *scene) {
	p := s.start().work(nil)
	accepted := 0
	for size := 1900; size <= 2000; size += 5 {
		added := p.ask("add", with{"key": strings.Repeat("k", size), "track": true, "data": with{"output": size, "progress": []int{1}}})
		if added.Error != "" {
			s.contains(added.Error, "use a shorter key")
			continue
		}
		accepted++
		p.returns("wait", with{"ref": added.Ref}, size)
	}
	s.equal("some are accepted", accepted > 0, true)
	s.equal("the errors", p.seen("error"), []event{})
}

// manyLargeOutputs has one output that fits into an answer about its job, and one that does not.
func manyLargeOutputs(s *scene) {
	p := s.start().work(nil)
	for size, count := range map[int]int{200_000: 120, 400_000: 60} {
		ref := p.add(with{"track": true, "data": with{"output": strings.Repeat("x", size)}})
		p.awaitState(ref, jobs.Done)
		p.returns("waitMany", with{"ref": ref, "count": count}, count*size)
	}
	p.returns("reconnects", nil, 0)
}
