package jobs

import (
	"fmt"
	"math/rand/v2"
	"time"

	"weir/jobs"
)

// featureQueues track all their jobs. The second is ordered.
var featureQueues = []string{"flows", "ledger"}

// features is the part of a model with flows, groups, replace and handlers for dead jobs. It has
// queues and programs of its own, because the last release knows none of these. The model's lock
// guards its lists.
type features struct {
	*model
	programs []*program
	flows    []*flowJob
	groups   [][]groupJob
	replaced []replacedKey
}

func (m *model) startFeatures(urls string) *features {
	f := &features{model: m}
	for _, lang := range languages {
		p := m.startAt(lang, "admin", urls)
		for _, queue := range featureQueues {
			m.declare(p, queue, with{"track": true, "ordered": queue == "ledger"})
			p.work(with{"on": queue, "concurrency": 4, "onDead": with{"failures": 1}})
		}
		f.programs = append(f.programs, p)
	}
	return f
}

// use makes the calls of one feature. The name is the tenant of its jobs.
func (f *features) use(dice *rand.Rand, name string) {
	pick(dice, f.addFlow, f.addFlow, f.addGroup, f.replace)(dice, name)
	time.Sleep(100 * time.Millisecond)
}

// do makes one call.
func (f *features) do(dice *rand.Rand, name string, options with) (e event, isKnown bool) {
	answers, isKnown := f.together(call{pick(dice, f.programs...), name, options})
	return answers[0], isKnown
}

// mayCancel cancels a job, and reports whether that may have taken effect.
func (f *features) mayCancel(dice *rand.Rand, queue, ref string) bool {
	e, isKnown := f.do(dice, "cancel", with{"on": queue, "ref": ref})
	return isTrue(e) || !isKnown
}

// chooseData returns the data of a job that succeeds, fails once, or dies for a while.
func chooseData(dice *rand.Rand) (data with, mayDie bool) {
	data = with{"sleep": dice.IntN(20), "output": "made"}
	switch dice.IntN(6) {
	case 0:
		data["permanent"] = true
		data["until"] = time.Now().Add(pick(dice, time.Second, 30*time.Second)).UnixMilli()
		return data, true
	case 1:
		data["fail"] = "once"
		data["attempts"] = 1
	}
	return data, false
}

// flowJob is what the programs have done to a job of a flow.
type flowJob struct {
	queue, ref                   string
	isOptional, mayDie           bool
	mayBeCancelled, mayBeCleared bool
	children                     []*flowJob
}

// newFlowJob returns a job with so many levels below it, and its options.
func newFlowJob(dice *rand.Rand, levels int) (*flowJob, with) {
	j := &flowJob{queue: pick(dice, featureQueues...)}
	options := with{"on": j.queue, "kind": "mail", "data": with{"parent": true, "output": "made"}}
	if levels == 0 {
		options["data"], j.mayDie = chooseData(dice)
		return j, options
	}
	var children []with
	for range 1 + dice.IntN(3) {
		child, own := newFlowJob(dice, dice.IntN(levels))
		child.isOptional = dice.IntN(3) == 0
		own["optional"] = child.isOptional
		j.children = append(j.children, child)
		children = append(children, own)
	}
	options["children"] = children
	return j, options
}

// takeRefs gives the jobs of a tree their refs, and returns them all.
func (j *flowJob) takeRefs(added jobs.Added) []*flowJob {
	j.ref = added.Ref
	all := []*flowJob{j}
	for i, child := range j.children {
		all = append(all, child.takeRefs(added.Children[i])...)
	}
	return all
}

// addFlow adds a tree, and may then cancel one of its jobs, clear its part in one queue, or retry
// all dead jobs.
func (f *features) addFlow(dice *rand.Rand, tenant string) {
	root, options := newFlowJob(dice, 2)
	options["tenant"] = tenant
	added, isKnown := f.do(dice, "add", options)
	if !isKnown {
		return
	}
	all := root.takeRefs(jobs.Added{Ref: added.Ref, Children: added.Children})
	switch aim := pick(dice, all...); dice.IntN(6) {
	case 0:
		aim.mayBeCancelled = f.mayCancel(dice, aim.queue, aim.ref)
	case 1:
		f.do(dice, "clear", with{"on": aim.queue, "tenant": tenant})
		for _, j := range all {
			j.mayBeCleared = j.queue == aim.queue
		}
	case 2:
		f.do(dice, "retryAll", with{"on": aim.queue, "state": "dead"})
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flows = append(f.flows, all...)
}

// groupJob is a job of an ordered queue.
type groupJob struct {
	ref                    string
	mayDie, mayBeCancelled bool
}

// addGroup adds the jobs of one group, and may cancel one.
func (f *features) addGroup(dice *rand.Rand, tenant string) {
	group := make([]groupJob, 4)
	for i := range group {
		var data with
		data, group[i].mayDie = chooseData(dice)
		added, isKnown := f.do(dice, "add", with{"on": "ledger", "tenant": tenant, "group": "g", "data": data})
		if !isKnown {
			return
		}
		group[i].ref = added.Ref
	}
	if aim := dice.IntN(3 * len(group)); aim < len(group) {
		group[aim].mayBeCancelled = f.mayCancel(dice, "ledger", group[aim].ref)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.groups = append(f.groups, group)
}

// replacedKey is the key of a tenant that was added several times. The header n numbers the adds.
type replacedKey struct {
	tenant string
	began  time.Time
}

const addsOfKey = 4

// replace aims its adds at about the runs of those before them.
func (f *features) replace(dice *rand.Rand, tenant string) {
	key := replacedKey{tenant, time.Now()}
	for n := range addsOfKey {
		options := with{
			"on": "flows", "tenant": tenant, "key": "k", "replace": true, "delay": pick(dice, 0, 0, 30),
			"headers": with{"n": fmt.Sprint(n + 1)}, "data": with{"sleep": 60},
		}
		if _, isKnown := f.do(dice, "add", options); !isKnown {
			return
		}
		time.Sleep(time.Duration(dice.IntN(50)) * time.Millisecond)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.replaced = append(f.replaced, key)
}
