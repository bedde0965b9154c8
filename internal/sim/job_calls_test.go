package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// jobCalls is a declared queue whose clients send the requests about jobs, and repeat each through
// any server, also after it was answered. They aim cancels, removals and retries at the jobs that
// workers have just taken or answered. All answers to a request must be equal, a key has one
// unfinished job, and each job has one end with all that belongs to it.
type jobCalls struct {
	world                         *world
	queue, letters, records, outs api.StreamConfig
	isComplete                    bool

	mu    sync.Mutex
	calls []*jobCall
	jobs  []*calledJob // by number, which is their data
	todo  []taken
	// recent has the numbers of the jobs that were last added, taken or answered.
	recent []int
}

type jobCall struct {
	verb         string
	job          int
	header, body []byte
	answer       string // empty until it has one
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

type taken struct {
	job           int
	seq, delivery uint64
	reply         string
}

const (
	callKeys  = 4
	callNames = "QUEUE_calls.workers"
)

func newJobCalls(w *world) side {
	replicas := min(w.options.Nodes, 3)
	c := &jobCalls{
		world: w, queue: plainStream("QUEUE_calls", "queue.calls.jobs.>", replicas), letters: plainStream("DEAD_calls", "queue.calls.dead", replicas),
		records: plainStream("TRACKED_calls", "queue.calls.tracked.>", replicas), outs: plainStream("OUTS", "outs", replicas),
	}
	c.queue.Subjects = append(c.queue.Subjects, "queue.calls.later.>")
	c.queue.Retention = api.WorkQueueRetention
	c.queue.AllowMsgSchedules = true
	c.records.MaxMsgsPer = 1
	c.outs.Duplicates = 100 * time.Millisecond // so that it hides no result that is sent twice
	return c
}

func (c *jobCalls) streams() []api.StreamConfig {
	return []api.StreamConfig{c.queue, c.letters, c.records, c.outs}
}

func (c *jobCalls) consumers() []api.ConsumerCreateRequest {
	options := map[string]string{
		"weir.dead_letter": "queue.calls.dead", "weir.retry_after": "200ms", "weir.priority_by": "header:Weir-Job-Priority", "weir.priorities": "normal",
	}
	options["weir.fair_by"] = "subject:4"
	return []api.ConsumerCreateRequest{{Stream: c.queue.Name, Config: api.ConsumerConfig{
		Name: "workers", Durable: "workers", AckPolicy: api.AckExplicit, AckWait: time.Second, FilterSubject: "queue.calls.jobs.>",
		DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant, Metadata: options,
	}}}
}

// step makes several calls within one instant, so that they meet in the log.
func (c *jobCalls) step(n *node) {
	if !c.exists() {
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
			c.pull(n, 1+c.world.rand.IntN(3))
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

// exists reports whether the queue is complete, as it is for a program that has declared it.
func (c *jobCalls) exists() bool {
	has := map[string]bool{}
	for _, cfg := range c.streams() {
		c.world.eachReplica(cfg.Name, func(_ *node, s *replica.Stream) {
			if cfg.Name != c.queue.Name || s.HasConsumer("workers") {
				has[cfg.Name] = true
			}
		})
	}
	c.isComplete = c.isComplete || len(has) == len(c.streams())
	return c.isComplete
}

func (c *jobCalls) nextID() string { return fmt.Sprintf("request-%09d-", len(c.calls)) }

func (c *jobCalls) call(n *node, call *jobCall) {
	c.calls = append(c.calls, call)
	c.send(n, len(c.calls)-1)
}

func (c *jobCalls) send(n *node, number int) {
	call := c.calls[number]
	request := "JOB." + call.verb + "." + callNames
	if call.verb == "USE.ADD" {
		request += ".acme.send"
	}
	n.say(apiPrefix+request, fmt.Sprintf("_INBOX.%s.calls.call.%d", n.name, number), call.header, call.body)
}

// repeat sends the requests again that have no answer, and counts them.
func (c *jobCalls) repeat(n *node) (open int) {
	for number, call := range c.calls {
		if call.answer == "" {
			open++
			c.send(n, number)
		}
	}
	return open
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
	c.call(n, &jobCall{verb: "USE.ADD", job: number, body: fmt.Appendf(nil, "%s\n%s\n%d\n", c.nextID(), base.JSON(o), number)})
}

func (c *jobCalls) pull(n *node, batch int) {
	n.say(apiPrefix+"CONSUMER.MSG.NEXT."+callNames, fmt.Sprintf("_INBOX.%s.calls.pull.0", n.name), nil,
		fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, 500*time.Millisecond))
}

// work ends, fails or forgets a job that a worker has taken. Every end has a result.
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
		c.call(n, &jobCall{verb: "USE.END", job: t.job, header: wire.HeaderBlock(api.JobResultHeader, "outs"), body: body})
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
		c.call(n, &jobCall{verb: verb, job: number, body: base.JSON(api.JobRequest{ID: c.nextID(), Ref: job.ref})})
	}
}

func (c *jobCalls) heard(_ *life, rest string, m *message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kind, text, _ := strings.Cut(rest, ".")
	if _, _, isStatus := wire.Status(m.Header); isStatus {
		return
	}
	if kind == "pull" {
		c.take(m)
		return
	}
	var answer api.JobResponse
	number, err := strconv.Atoi(text)
	if err != nil || json.Unmarshal(m.Payload, &answer) != nil {
		c.world.fail("answer to %q: %q", rest, m.Payload)
		return
	}
	call := c.calls[number]
	if e := answer.Error; e != nil && (e.Code >= 500 || e.ErrCode == apierr.JSStreamTooManyRequests.ErrCode) {
		return
	}
	if len(answer.Added) == 1 && answer.Added[0].Duplicate {
		answer.Added[0].Ref = "" // it has less once the earlier job has left
	}
	switch text := string(base.JSON(answer)); call.answer {
	case "":
		call.answer = text
		c.note(call, &answer)
	case text:
	default:
		c.world.fail("%s of job %d is answered with %s and with %s", call.verb, call.job, call.answer, text)
	}
}

func (c *jobCalls) take(m *message) {
	number, _ := strconv.Atoi(string(m.Payload))
	tokens := strings.Split(string(m.Reply), ".")
	t := taken{job: number, reply: string(m.Reply)}
	t.seq, _ = strconv.ParseUint(tokens[5], 10, 64)
	t.delivery, _ = strconv.ParseUint(tokens[6], 10, 64)
	if job := c.jobs[number]; t.delivery > job.last {
		job.last, job.handedBack = t.delivery, false
	}
	c.todo = append(c.todo, t)
	c.recent = append(c.recent, number)
}

func (c *jobCalls) note(call *jobCall, answer *api.JobResponse) {
	job := c.jobs[call.job]
	c.world.logf("%s of job %d: %s", call.verb, call.job, call.answer)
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
	c.pull(n, 20)
	for range len(c.todo) {
		c.work(n)
	}
	if open := c.repeat(n); open > 0 {
		left = fmt.Sprintf("%d requests have no answer", open)
	}
	c.mu.Unlock()
	for _, cfg := range c.streams() {
		c.world.eachReplica(cfg.Name, func(n *node, s *replica.Stream) {
			if msgs := s.Store().Reader().State().Msgs; msgs > 0 && cfg.Name == c.queue.Name {
				left = cmp.Or(left, fmt.Sprintf("%d jobs on %s", msgs, n.name))
			}
			s.View(func(m *groupstate.Machine) {
				if outbox, _ := m.Outbox(); len(outbox)+len(m.Held())+len(m.Creditors()) > 0 {
					left = cmp.Or(left, fmt.Sprintf("%s on %s: %d in the outbox, held %v", cfg.Name, n.name, len(outbox), m.Held()))
				}
			})
		})
	}
	return left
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
