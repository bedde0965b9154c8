package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// history has the events of one type by the refs of their jobs, the earliest first.
type history map[string][]event

// by reports whether a job had such an event by a time of the drivers' clock.
func (h history) by(ref string, clock int64) bool { return len(h[ref]) > 0 && h[ref][0].Clock <= clock }

func (f *features) history(kind string) history {
	var all []event
	for _, p := range f.programs {
		all = append(all, p.seen(kind)...)
	}
	slices.SortStableFunc(all, func(a, b event) int { return cmp.Compare(a.Clock, b.Clock) })
	h := history{}
	for _, e := range all {
		h[e.Ref] = append(h[e.Ref], e)
	}
	return h
}

// judge looks at the queues at rest. It then helps the parents that wait, as an operator would, and
// compares what has run with what the programs were told.
func (f *features) judge() {
	f.eventually("the parents that are left need help, and the status says so", f.checkRest)
	f.eventually("each dead job has reached a handler", func(context.Context) error { return f.checkDead() })
	helped := time.Now().UnixMilli()
	f.eventually("nothing is left in the queues", f.help)
	done := map[string]bool{}
	f.eventually("the totals are right", func(context.Context) error { return f.checkTotals(done) })
	starts, ends, reads := f.history("started"), f.history("done"), f.history("children")
	for _, j := range f.flows {
		isSpared := j.mayBeCancelled || j.mayBeCleared || j.mayDie
		if !isSpared && !done[j.ref] {
			f.Errorf("the job %+v of a flow is not done", *j)
		}
		if len(j.children) > 0 && len(starts[j.ref]) > 0 {
			f.judgeParent(j, starts, ends, helped)
			f.judgeReads(j, reads[j.ref], done)
		}
	}
	for _, group := range f.groups {
		f.judgeGroup(group, starts, ends)
	}
	f.judgeReplaced(starts, ends)
}

func (f *features) listed(queue, state string) []jobs.JobInfo {
	return f.listAll(f.programs[0], queue, state)
}

// checkRest returns nil if no job is on its way, and each parent waits for a child that needs help.
// On a far line its calls outlast the context of one try, as do those of help.
func (f *features) checkRest(context.Context) error {
	needsHelp := func(c jobs.ChildInfo) bool {
		isMissing := c.State == jobs.Dead || c.State == jobs.Gone
		isOptional := slices.ContainsFunc(f.flows, func(j *flowJob) bool { return j.ref == c.Ref && j.isOptional })
		return (isMissing && !isOptional) || c.State == jobs.WaitingForChildren
	}
	parents := 0
	for _, queue := range featureQueues {
		for _, state := range []string{"delayed", "waiting", "running", "retrying", "given_up"} {
			if left := f.listed(queue, state); len(left) > 0 {
				return fmt.Errorf("%s is %s", left[0].Ref, state)
			}
		}
		for _, parent := range f.listed(queue, "waiting_for_children") {
			children := value[jobs.JobInfo](f.programs[0], "get", with{"on": queue, "ref": parent.Ref}).Children
			if !slices.ContainsFunc(children, needsHelp) {
				return fmt.Errorf("%s waits for %+v", parent.Ref, children)
			}
			parents++
		}
	}
	// It fails unless the status is OK.
	out, _ := exec.CommandContext(f.ctx, trial.Weir, "status", "--json", "--no-context", "-s", f.cluster.URLs()).CombinedOutput()
	isNamed := strings.Contains(string(out), "children_dead") || strings.Contains(string(out), "children_gone")
	if parents > 0 && !isNamed {
		return fmt.Errorf("%d parents wait, and the status is %s", parents, out)
	}
	return nil
}

func (f *features) checkDead() error {
	handled := f.history("handled")
	for _, queue := range featureQueues {
		for _, job := range f.listed(queue, "dead") {
			if !handled.has(job.Ref, job.Seq) {
				return fmt.Errorf("%s has not", job.Ref)
			}
			f.count("handled dead jobs")
		}
	}
	return nil
}

func (h history) has(ref string, seq uint64) bool {
	return slices.ContainsFunc(h[ref], func(e event) bool { return e.Seq == seq })
}

// help deletes the dead jobs and retries the parents. It returns nil if the queues are empty.
func (f *features) help(context.Context) error {
	p := f.programs[0]
	var left uint64
	for _, queue := range featureQueues {
		p.call("clearDead", with{"on": queue, "allTenants": true})
		for _, parent := range f.listed(queue, "waiting_for_children") {
			p.call("retry", with{"on": queue, "ref": parent.Ref})
		}
		stream, err := f.js.Stream(f.ctx, "QUEUE_"+queue)
		if err != nil {
			return err
		}
		left += stream.CachedInfo().State.Msgs
	}
	if left > 0 {
		return fmt.Errorf("they have %d messages", left)
	}
	return nil
}

// checkTotals notes the refs of the jobs that are done. A retry or a clear can take a dead job
// before a handler gets it, so the deaths are known only within bounds.
func (f *features) checkTotals(done map[string]bool) error {
	var totalDead int
	for _, queue := range featureQueues {
		ended := slices.DeleteFunc(f.listed(queue, "ended"), func(job jobs.JobInfo) bool { return job.State != jobs.Done })
		for _, job := range ended {
			done[job.Ref] = true
		}
		counts := value[jobs.Counts](f.programs[0], "count", with{"on": queue})
		if counts.TotalDone != len(ended) {
			return fmt.Errorf("the queue %s has %d jobs that are done, and the total %d", queue, len(ended), counts.TotalDone)
		}
		totalDead += counts.TotalDead
	}
	least := len(f.history("dead").runs())
	most := len(f.history("dying").runs())
	if totalDead < least || totalDead > most {
		return fmt.Errorf("from %d to %d jobs have died, and the totals have %d", least, most, totalDead)
	}
	return nil
}

// runs returns each ref with each of its sequences. A dead job that is retried gets a new one.
func (h history) runs() map[string]bool {
	runs := map[string]bool{}
	for ref, events := range h {
		for _, e := range events {
			runs[fmt.Sprint(ref, " ", e.Seq)] = true
		}
	}
	return runs
}

// judgeParent allows a parent further attempts, which have the sequence of the first.
func (f *features) judgeParent(j *flowJob, starts, ends history, helped int64) {
	f.count("parents")
	first := starts[j.ref][0]
	if len(history{j.ref: starts[j.ref]}.runs()) > 1 {
		f.Errorf("the parent %s was released twice: %+v", j.ref, starts[j.ref])
	}
	for _, child := range j.children {
		mayBeMissing := child.mayBeCleared || (child.mayDie && starts.by(child.ref, first.Clock))
		isSpared := mayBeMissing && (child.isOptional || first.Clock >= helped)
		if !ends.by(child.ref, first.Clock) && !child.mayBeCancelled && !isSpared {
			f.Errorf("the parent %s has run before its child %+v", j.ref, *child)
		}
	}
}

// judgeReads checks what a parent's handler was told of its children.
func (f *features) judgeReads(j *flowJob, reads []event, done map[string]bool) {
	for _, e := range reads {
		var got []jobs.ChildInfo
		if err := json.Unmarshal(e.Value, &got); err != nil || len(got) != len(j.children) {
			f.Errorf("the parent %s of %d has read %s", j.ref, len(j.children), e.Value)
			continue
		}
		if !done[j.ref] { // a cancel or a clear may have deleted what it was reading
			continue
		}
		for i, child := range j.children {
			isDone := got[i].State == jobs.Done && string(got[i].Output) == `"made"`
			mayLackOutput := got[i].State != jobs.Done && (child.mayDie || child.mayBeCancelled || child.mayBeCleared)
			isLate := e.Clock != reads[0].Clock && got[i].State == jobs.Gone // another attempt has ended the parent
			if !isLate && (got[i].Ref != child.ref || (!isDone && !mayLackOutput)) {
				f.Errorf("the parent %s has read %+v of its child %+v", j.ref, got[i], *child)
			}
		}
	}
}

func (f *features) judgeGroup(group []groupJob, starts, ends history) {
	for i, j := range group {
		if len(starts[j.ref]) == 0 {
			if !j.mayBeCancelled {
				f.Errorf("the job %+v of a group has not run", j)
			}
			continue
		}
		f.count("jobs in order")
		clock := starts[j.ref][0].Clock
		for _, earlier := range group[:i] {
			mayBeDead := earlier.mayDie && starts.by(earlier.ref, clock)
			if !ends.by(earlier.ref, clock) && !mayBeDead && !earlier.mayBeCancelled {
				f.Errorf("%s has begun before the end of %+v in its group", j.ref, earlier)
			}
		}
	}
}

// judgeReplaced allows for a job that a fault has taken from a worker which still runs it.
func (f *features) judgeReplaced(starts, ends history) {
	firstStarts := map[string][]event{}
	for _, events := range starts {
		firstStarts[events[0].Tenant] = append(firstStarts[events[0].Tenant], events[0])
	}
	for _, key := range f.replaced {
		f.count("last adds")
		runs := firstStarts[key.tenant]
		if !slices.ContainsFunc(runs, func(e event) bool { return e.Headers["n"] == fmt.Sprint(addsOfKey) }) {
			f.Errorf("the last add of %s has not run, only %+v", key.tenant, runs)
		}
		for _, a := range runs {
			for _, b := range runs {
				overlaps := a.Headers["n"] < b.Headers["n"] && !ends.by(a.Ref, b.Clock)
				if overlaps && !f.hadFault(key.began, b.at) {
					f.Errorf("%s has begun before the end of %s", b.Ref, a.Ref)
				}
			}
		}
	}
}
