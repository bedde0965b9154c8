package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/nemesis"
	"weir/jobs"
)

// life is what the programs of a model have done to one job, and what they were told.
type life struct {
	name, ref              string // the name is its key, its id and its output
	isTracked, dies, isFar bool
	followsUp              bool    // its result is a job in its own queue, with its name as the kind
	isKnown                bool    // no call had an unknown outcome
	stops                  []event // the answers true of cancel and remove, with the call as Type
	isRetried              bool
	waited, got            *event // got is the answer to a get after all other calls
	waiter, getter         *program
}

// live adds a job, and aims up to three calls at about the moment of its run.
func (m *model) live(dice *rand.Rand, name string, waits *sync.WaitGroup) {
	l := &life{name: name, isTracked: dice.IntN(2) == 0, dies: dice.IntN(4) == 0}
	delay := pick(dice, 0, 0, 0, 50, hour)
	l.isFar = delay == hour
	data := with{"sleep": dice.IntN(30), "output": name, "result": "results.", "permanent": l.dies}
	l.followsUp = dice.IntN(3) == 0
	if l.followsUp {
		data["result"] = "queue.mail.jobs.default."
	}
	if dice.IntN(25) == 0 { // the jobs that a worker has taken ahead wait behind it
		data["sleep"] = 1500
	}
	if !l.dies && dice.IntN(3) == 0 {
		data["fail"], data["attempts"] = "once", 1
	}
	// The drivers of the last release know the idempotencyKey by its old name.
	options := with{"key": name, "idempotencyKey": name, "jobId": name, "track": l.isTracked, "delay": delay, "data": data}
	added, isKnown := m.together(call{pick(dice, m.all...), "add", options})
	if !isKnown {
		return
	}
	l.ref = added[0].Ref
	job := with{"ref": l.ref}
	l.waiter, l.getter = pick(dice, m.all...), pick(dice, m.all...)
	if l.isTracked && !l.isFar {
		options := with{"ref": l.ref}
		if m.isOld(l.waiter) { // after lost news, it may look again only minutes later
			options["timeout"] = 6000
		}
		waits.Go(func() { l.waited = new(l.waiter.ask("wait", options)) })
	}
	time.Sleep(time.Duration(dice.IntN(40)) * time.Millisecond)
	var calls []call
	for range dice.IntN(4) {
		calls = append(calls, call{pick(dice, m.current...), pick(dice, "cancel", "removeJob", "retry"), job})
	}
	answers, isKnown := m.together(calls...)
	l.isKnown = isKnown
	for i, e := range answers {
		e.Type = calls[i].name
		switch {
		case isTrue(e) && e.Type == "retry":
			l.isRetried = true
		case isTrue(e):
			l.stops = append(l.stops, e)
		}
	}
	waits.Go(func() { l.got = new(l.getter.ask("get", job)) })
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lives = append(m.lives, l)
}

// ending is what is left when the queue has come to rest, by the names of the jobs.
type ending struct {
	states  map[string][]jobs.State
	outputs map[string]string
	results map[string]uint64 // with the follow-ups
	starts  map[string][]event
	// ranInOld has the jobs that a worker of the last release has begun.
	ranInOld map[string]bool
}

// settle waits until only jobs are left that are due in an hour.
func (m *model) settle() ending {
	p := m.current[0]
	end := ending{map[string][]jobs.State{}, map[string]string{}, map[string]uint64{}, map[string][]event{}, map[string]bool{}}
	m.eventually("the queue is at rest", func(context.Context) error {
		for _, state := range []string{"delayed", "waiting", "running", "retrying", "given_up", "waiting", "running"} {
			for _, job := range m.listAll(p, "mail", state) {
				if time.Until(job.Due) < 30*time.Minute {
					return fmt.Errorf("%s is %s", job.Ref, job.State)
				}
			}
		}
		return nil
	})
	for _, state := range []string{"delayed", "dead", "ended"} {
		for _, job := range m.listAll(p, "mail", state) {
			end.states[job.Key] = append(end.states[job.Key], job.State)
			end.outputs[job.Key] = string(job.Output)
		}
	}
	m.eventually("the results can be read, and none is on its way", func(ctx context.Context) error {
		results, err := m.js.Stream(ctx, "RESULTS")
		if err != nil {
			return err
		}
		info, err := results.Info(ctx, jetstream.WithSubjectFilter(">"))
		if err != nil {
			return err
		}
		for subject, n := range info.State.Subjects {
			end.results[strings.TrimPrefix(subject, "results.")] = n
		}
		for name, seqs := range m.followUps() {
			end.results[name] = uint64(len(seqs))
		}
		for name, states := range end.states {
			if slices.Contains(states, jobs.Done) && end.results[name] == 0 && m.isLife(name) {
				return fmt.Errorf("%s is done without its result", name)
			}
		}
		return nil
	})
	for _, worker := range m.all {
		for _, e := range worker.seen("started") {
			end.starts[e.Key] = append(end.starts[e.Key], e)
			end.ranInOld[e.Key] = end.ranInOld[e.Key] || m.isOld(worker)
		}
	}
	return end
}

// followUps returns the sequences of the follow-ups that have begun, by the names of their parents.
func (m *model) followUps() map[string]map[uint64]bool {
	seqs := map[string]map[uint64]bool{}
	for _, worker := range m.all {
		for _, e := range worker.seen("started") {
			if e.Kind == "mail" {
				continue
			}
			if seqs[e.Kind] == nil {
				seqs[e.Kind] = map[uint64]bool{}
			}
			seqs[e.Kind][e.Seq] = true
		}
	}
	return seqs
}

func (m *model) isLife(name string) bool {
	return slices.ContainsFunc(m.lives, func(l *life) bool { return l.name == name })
}

func (m *model) listAll(p *program, queue, state string) (all []jobs.JobInfo) {
	for from := ""; ; {
		var page jobs.Page
		e := p.ask("list", with{"on": queue, "state": state, "kind": "", "limit": 1000, "from": from})
		if err := json.Unmarshal(e.Value, &page); err != nil || e.Error != "" {
			m.Fatalf("list %s: %s %v", state, e.Error, err)
		}
		all = append(all, page.Jobs...)
		if from = page.Next; from == "" {
			return all
		}
	}
}

// judge compares what the programs were told about a job with what is left of it.
func (m *model) judge(l *life, end ending, healed time.Time) {
	states, results, starts := end.states[l.name], end.results[l.name], end.starts[l.name]
	fail := func(fault string) {
		m.Errorf("%s %s: %+v has the states %v, %d results, %d starts, old worker %t, and the wait %+v",
			l.name, fault, *l, states, results, len(starts), end.ranInOld[l.name], l.waited)
	}
	if results > 1 || (l.dies && results > 0) {
		fail("has too many results")
	}
	if !l.isKnown {
		return
	}
	var want []jobs.State
	isCancelled := slices.ContainsFunc(l.stops, func(e event) bool { return e.Type == "cancel" })
	isRemoved := slices.ContainsFunc(l.stops, func(e event) bool { return e.Type == "removeJob" })
	// A remove also takes a dead job, or the record of an ended one.
	mayHaveEnded := isRemoved && !isCancelled && (l.isTracked || l.dies) && len(starts) > 0
	switch {
	case len(l.stops) > 0:
		m.count("stopped")
		if l.isTracked && (!isRemoved || len(states) > 0) {
			want = []jobs.State{jobs.Cancelled}
		}
		if results > 0 && !mayHaveEnded {
			fail("was stopped, and has a result")
		}
		if len(l.stops) > 1 && !l.isTracked && !l.dies {
			fail("was stopped twice")
		}
		// A frozen server can hold a delivery that was on its way.
		if len(starts) > 0 && slices.ContainsFunc(starts, func(e event) bool { return e.at.Sub(l.stops[0].at) > 2*nemesis.LongestPause }) {
			fail("has begun after it was stopped")
		}
		stopped := l.stops[0].at
		if !m.hadFault(stopped, stopped.Add(time.Second)) {
			m.count("stops without a fault")
		}
		if slices.ContainsFunc(starts, func(e event) bool { return e.at.Sub(stopped) > time.Second && !m.hadFault(stopped, e.at) }) {
			fail("has begun after it was stopped, without a fault in between")
		}
		if !isCancelled && !mayHaveEnded && slices.ContainsFunc(starts, func(e event) bool { return e.at.Sub(l.stops[0].at) > time.Second }) {
			fail("has begun after it was removed")
		}
	case l.isFar && !l.isRetried:
		want = []jobs.State{jobs.Delayed}
	case l.dies:
		m.count("dead")
		want = []jobs.State{jobs.Dead}
	default:
		m.count("done")
		if l.followsUp {
			m.count("follow-ups")
		}
		if l.isTracked {
			want = []jobs.State{jobs.Done}
		}
		if results != 1 || (l.isTracked && end.outputs[l.name] != fmt.Sprintf("%q", l.name)) {
			fail("lacks its result or its output")
		}
	}
	if !slices.Equal(states, want) {
		fail(fmt.Sprintf("should be %v", want))
	}
	if m.isAnswer(l.getter, l.got, "gets") {
		// A worker of the last release ends a job with its result, and stores the record
		// afterwards. Its get looks into one stream after the other, and misses a record that is on
		// its way.
		mayMiss := (end.ranInOld[l.name] && !l.dies) || m.isOld(l.getter)
		if fault := l.faultOfGet(mayMiss); fault != "" {
			fail(fmt.Sprintf("%s (%s%s)", fault, l.got.Value, l.got.Error))
		}
	}
	if m.isAnswer(l.waiter, l.waited, "waits") {
		// A fault can come between the result and the record of a worker of the last release.
		began := end.lastStart(l.name, time.Time{})
		missedRecord := end.ranInOld[l.name] && l.waited.Class == "no job" && m.hadFault(began, l.waited.at)
		if fault := l.faultOfWait(isRemoved, end.lastStart(l.name, healed)); fault != "" && !missedRecord {
			fail(fault)
		}
	}
}

// isAnswer reports whether a read has an outcome to judge, and counts it. The last release passes
// the errors of an outage to its caller. A get of either may have an unknown outcome.
func (m *model) isAnswer(by *program, e *event, what string) bool {
	switch {
	case e == nil || (e.Unknown && what == "gets"):
		return false
	case !m.isOld(by):
		m.count(what)
	case e.Class == "timeout" || (e.Error != "" && e.Class == ""):
		m.count("old reads without an answer")
		return false
	default:
		m.count("old " + what)
	}
	return true
}

// faultOfGet judges a get of a job that may still be moving.
func (l *life) faultOfGet(mayMiss bool) string {
	var job jobs.JobInfo
	if err := json.Unmarshal(l.got.Value, &job); err != nil || l.got.Error != "" {
		return "cannot be read"
	}
	isStopped := len(l.stops) > 0
	isKept := !isStopped && (l.isTracked || l.dies || (l.isFar && !l.isRetried))
	isUnfinished := slices.Contains([]jobs.State{jobs.Waiting, jobs.Delayed, jobs.Running, jobs.Retrying}, job.State)
	switch {
	case job.State == "" && isKept && !mayMiss:
		return "was not found"
	case job.State != "" && job.Ref != l.ref:
		return "was mistaken for another"
	case isStopped && isUnfinished:
		return "was unfinished after it was stopped"
	case job.State == jobs.Cancelled && !isStopped, job.State == jobs.Dead && !l.dies:
		return "was in a state that it cannot reach"
	case job.State == jobs.Done && (l.dies || string(job.Output) != fmt.Sprintf("%q", l.name)):
		return "was done without its output"
	}
	return ""
}

// getWithOldLibraries compares what those say of some jobs at rest with the lists of this release.
func (m *model) getWithOldLibraries(end ending) {
	const most = 100
	old := m.all[len(m.current):]
	var asking sync.WaitGroup
	step := 1 + len(m.lives)/most
	for i := 0; i < len(m.lives); i += step {
		l, p := m.lives[i], old[i/step%len(old)]
		if !l.isKnown {
			continue
		}
		asking.Go(func() {
			var job jobs.JobInfo
			e := p.ask("get", with{"ref": l.ref})
			err := json.Unmarshal(e.Value, &job)
			got, want := job.State, cmp.Or(end.states[l.name]...)
			if err != nil || got != want || string(job.Output) != end.outputs[l.name] {
				m.Errorf("%s is %q, but the last release gets %s %s", l.name, want, e.Value, e.Error)
			}
			m.count("old gets at rest")
		})
	}
	asking.Wait()
}

// lastStart returns the time of a job's last start, or another time if that is later.
func (end ending) lastStart(name string, other time.Time) time.Time {
	for _, e := range end.starts[name] {
		if e.at.After(other) {
			other = e.at
		}
	}
	return other
}

func (l *life) faultOfWait(isRemoved bool, couldEnd time.Time) string {
	isDone := l.waited.Error == "" && string(l.waited.Value) == fmt.Sprintf("%q", l.name)
	var isRight bool
	switch class := l.waited.Class; {
	case isRemoved: // before the job's end or after it
		isRight = class == "cancelled" || class == "no job" || (class == "failed" && l.dies) || (isDone && !l.dies)
	case len(l.stops) > 0:
		isRight = class == "cancelled" || (class == "failed" && l.dies && l.isRetried)
	case l.dies:
		isRight = class == "failed"
	default:
		isRight = isDone
	}
	switch {
	case !isRight:
		return "has given its waiter another outcome"
	case l.waited.at.Sub(couldEnd) > 30*time.Second:
		return "has let its waiter wait too long"
	}
	return ""
}
