package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/msg"
)

// jobCalls is a declared queue whose clients send the requests about jobs, and repeat each through
// any server, also after it was answered. They aim cancels, removals and retries at the jobs that
// workers have just taken or answered. All answers to a request must be equal, a key has one
// unfinished job, and each job has one end with all that belongs to it.
type jobCalls struct {
	jobCaller
	queue, letters, records, outs api.StreamConfig
	refuses                       api.StreamConfig // takes no result

	jobs []*calledJob // by number, which is their data
	todo []taken
	// recent has the numbers of the jobs that were last added, taken or answered.
	recent []int
}

type calledJob struct {
	tracked bool
	ref     string // empty unless it was added
	// last is its last delivery, in the order of the consumer. handedBack means that the worker has
	// answered that with a failure.
	last       uint64
	terminated bool // a worker has given it up
	handedBack bool
	// These count the requests that have said so.
	ended, cancelled, removed int
}

const callKeys = 4

func newJobCalls(w *world) side {
	c := &jobCalls{outs: plainStream("OUTS", "outs", min(w.options.Nodes, 3))}
	c.jobCaller = jobCaller{world: w, ear: "calls", delivered: c.take, answered: c.note}
	c.queue, c.letters, c.records = queueStreams(w, "calls")
	c.outs.Duplicates = 100 * time.Millisecond // so that it hides no result that is sent twice
	c.refuses = plainStream("REFUSES", "refuses", 1)
	c.refuses.MaxMsgSize = 1
	return c
}

func (c *jobCalls) streams() []api.StreamConfig {
	return []api.StreamConfig{c.queue, c.letters, c.records, c.outs, c.refuses}
}

func (c *jobCalls) consumers() []api.ConsumerCreateRequest {
	return []api.ConsumerCreateRequest{queueConsumer("calls")}
}

// step makes several calls within one instant, so that they meet in the log.
func (c *jobCalls) step(n *node) {
	if !c.exists(c.streams()) {
		c.world.history.askNext(n, len(c.world.history.asks))
		return
	}
	c.checkKeys()
	c.mu.Lock()
	defer c.mu.Unlock()
	for range 1 + c.world.rand.IntN(5) {
		switch p := c.world.rand.IntN(100); {
		case p < 25:
			c.add(n)
		case p < 45:
			c.pull(n, "calls", 1+c.world.rand.IntN(3))
		case p < 67:
			c.work(n)
		case p < 87:
			c.administer(n)
		case p < 92 && len(c.calls) > 0:
			c.send(n, max(len(c.calls)-1-c.world.rand.IntN(20), 0))
		default:
			c.repeat(n)
		}
	}
}

func (c *jobCalls) add(n *node) {
	w := c.world
	o := api.JobOptions{Track: w.chance(60)}
	if w.chance(50) {
		o.Key = strconv.Itoa(w.rand.IntN(callKeys))
	}
	if w.chance(30) {
		o.Delay = 1 + w.rand.Int64N(500)
	}
	c.jobs = append(c.jobs, &calledJob{tracked: o.Track})
	number := len(c.jobs) - 1
	c.call(n, &jobCall{queue: "calls", verb: "USE.ADD", job: number, body: fmt.Appendf(nil, "%s\n%s\n%d\n", c.nextID(), base.JSON(o), number)})
}

// work ends, fails or forgets a job that a worker has taken. Every end has a result, and some
// results are refused.
func (c *jobCalls) work(n *node) {
	if len(c.todo) == 0 {
		return
	}
	t := c.todo[0]
	c.todo = c.todo[1:]
	c.recent = append(c.recent, t.job)
	job := c.jobs[t.job]
	data := []byte(strconv.Itoa(t.job))
	switch p := c.world.rand.IntN(100); {
	case p < 45:
		body := base.JSON(api.JobRequest{ID: c.nextID(), Seq: t.seq, Output: data, Result: data})
		call := &jobCall{queue: "calls", verb: "USE.END", job: t.job, header: wire.HeaderBlock(api.JobResultHeader, "outs"), body: body}
		if p < 8 {
			call.header = wire.HeaderBlock(api.JobResultHeader, "refuses")
		}
		c.call(n, call)
	case p < 72:
		job.handedBack = job.handedBack || t.delivery == job.last
		n.say(t.reply, "", nil, []byte("-NAK"))
	case p < 90:
		job.terminated = true
		n.say(t.reply, "", nil, []byte("+TERM"))
	}
}

// administer removes only jobs without a record, because it could not tell which of the two has
// gone.
func (c *jobCalls) administer(n *node) {
	if len(c.recent) == 0 {
		return
	}
	number := c.recent[max(len(c.recent)-1-c.world.rand.IntN(4), 0)]
	job := c.jobs[number]
	verb := []string{"ADMIN.CANCEL", "ADMIN.RETRY", "ADMIN.REMOVE", "ADMIN.REMOVE"}[c.world.rand.IntN(4)]
	if job.ref != "" && (verb != "ADMIN.REMOVE" || !job.tracked) {
		c.call(n, &jobCall{queue: "calls", verb: verb, job: number, body: base.JSON(api.JobRequest{ID: c.nextID(), Ref: job.ref})})
	}
}

func (c *jobCalls) take(t taken) {
	if job := c.jobs[t.job]; t.delivery > job.last {
		job.last, job.handedBack = t.delivery, false
	}
	c.todo = append(c.todo, t)
	c.recent = append(c.recent, t.job)
}

func (c *jobCalls) note(call *jobCall, answer *api.JobResponse) {
	job := c.jobs[call.job]
	switch {
	case answer.Error != nil && answer.Error.Code != 409:
		c.world.fail("%s of job %d: %v", call.verb, call.job, answer.Error)
	case call.verb == "USE.ADD":
		job.ref = answer.Added[0].Ref
		c.recent = append(c.recent, call.job)
	case call.verb == "USE.END":
		job.ended += answer.Changed
	case call.verb == "ADMIN.CANCEL":
		job.cancelled += answer.Changed
	case call.verb == "ADMIN.REMOVE":
		job.removed += answer.Changed
	}
}

func (c *jobCalls) checkKeys() {
	c.world.eachReplica(c.queue.Name, func(n *node, s *replica.Stream) {
		for key := range callKeys {
			both := subject.NewFilter(fmt.Sprint("queue.calls.jobs.acme.send.", key), fmt.Sprint("queue.calls.later.acme.send.", key))
			// A replica that has stopped or is damaged cannot count.
			if many, err := s.Store().Reader().NumPending(0, both); err == nil && many > 1 {
				c.world.fail("%s: key %d has %d jobs", n.name, key, many)
			}
		}
	})
}

func (c *jobCalls) unsettled(n *node) (left string) {
	c.mu.Lock()
	c.pull(n, "calls", 20)
	for range len(c.todo) {
		c.work(n)
	}
	if open := c.repeat(n); open > 0 {
		left = fmt.Sprintf("%d requests have no answer", open)
	}
	c.mu.Unlock()
	c.world.eachReplica(c.queue.Name, func(n *node, s *replica.Stream) {
		if msgs := s.Store().Reader().State().Msgs; msgs > 0 {
			left = cmp.Or(left, fmt.Sprintf("%d jobs on %s", msgs, n.name))
		}
	})
	return cmp.Or(left, c.underWay(c.streams()))
}

func (c *jobCalls) check() {
	c.checkKeys()
	c.checkEach(c.outs.Name, "results", func(m *msg.Message) string { return string(m.Data) }, func(job *calledJob) int { return job.ended })
	c.checkEach(c.letters.Name, "dead letters", func(m *msg.Message) string { return string(m.Data) }, func(job *calledJob) int {
		if job.ref == "" {
			return 0
		}
		return 1 - job.ended - job.cancelled - job.removed // so it has one end in all
	})
	for state, ends := range map[string]func(*calledJob) int{
		"done": func(job *calledJob) int { return job.ended }, "cancelled": func(job *calledJob) int { return job.cancelled },
	} {
		numberOf := func(m *msg.Message) string {
			var record struct {
				State string
				Data  json.RawMessage
			}
			if json.Unmarshal(m.Data, &record) != nil || record.State != state {
				return ""
			}
			return string(record.Data)
		}
		c.checkEach(c.records.Name, state+" records", numberOf, func(job *calledJob) int {
			if !job.tracked {
				return 0
			}
			return ends(job)
		})
	}
	c.checkRemoved()
}

// checkRemoved checks that no worker had a job that was removed. It cannot tell for one that was
// dead at some time.
func (c *jobCalls) checkRemoved() {
	ends := [3]int{}
	for number, job := range c.jobs {
		ends = [3]int{ends[0] + job.ended, ends[1] + job.cancelled, ends[2] + job.removed}
		if job.removed > 0 && job.last != 0 && !job.handedBack && !job.terminated {
			c.world.fail("job %d was removed, and its delivery %d has no failure", number, job.last)
		}
	}
	c.world.logf("%d jobs in calls, of which ended, cancelled and removed: %v", len(c.jobs), ends)
}

// checkEach compares how many messages each job has in a stream with what its requests have said.
func (c *jobCalls) checkEach(name, what string, numberOf func(*msg.Message) string, want func(*calledJob) int) {
	c.world.eachContent(name, func(n *node, _ *replica.Stream, list []msg.Message) {
		has := map[string]int{}
		for i := range list {
			has[numberOf(&list[i])]++
		}
		for number, job := range c.jobs {
			if got := has[strconv.Itoa(number)]; got != want(job) {
				c.world.fail("%s: job %d has %d %s, want %d: %+v", n.name, number, got, what, want(job), *job)
			}
		}
	})
}

// TestJobCalls runs schedules whose clients send requests about jobs.
func TestJobCalls(t *testing.T) {
	runSchedules(t, func(o *Options) { o.JobCalls = true })
}
