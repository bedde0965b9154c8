package sim

import (
	"slices"
	"strconv"
	"testing"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// jobFlows is two declared queues whose clients add flows, and jobs that replace others. Workers
// end, fail and give up jobs, while an operator cancels, retries, removes and clears them.
// job_flows_check_test.go has the checks.
type jobFlows struct {
	jobCaller
	all []api.StreamConfig

	jobs   []*flowJob // by number, which is their data
	todo   []taken
	recent []int // the jobs that were last added, taken or answered
	dying  []int // the jobs that workers have given up
	// isClosing means that workers end all their jobs.
	isClosing bool
}

type flowJob struct {
	number        int
	queue, tenant string
	optional      bool
	children      []*flowJob
	key           string // of a job that replaces others, and belongs to no flow

	ref string // empty unless it was added
	seq uint64 // at which a job with a key was added
	// seqs has the sequences at which it was delivered.
	seqs []uint64
	// sent and changed count its requests and a worker's answers by their verbs: all of them, and
	// those that have changed it.
	sent, changed map[string]int
	// seen has what its workers were told of its children.
	seen [][]*api.JobChild
}

var flowQueues = []string{"a", "b"}

const (
	// doomed is the tenant that is cleared. The jobs of others must not vanish.
	doomed       = "doomed"
	replacedKeys = 2
)

func newJobFlows(w *world) side {
	c := new(jobFlows)
	c.jobCaller = jobCaller{world: w, ear: "flows", delivered: c.take, answered: c.note}
	for _, name := range flowQueues {
		queue, letters, records := queueStreams(w, name)
		c.all = append(c.all, queue, letters, records)
	}
	return c
}

func (c *jobFlows) streams() []api.StreamConfig { return c.all }

func (c *jobFlows) consumers() []api.ConsumerCreateRequest {
	return []api.ConsumerCreateRequest{queueConsumer("a"), queueConsumer("b")}
}

func (c *jobFlows) someQueue() string { return flowQueues[c.world.rand.IntN(len(flowQueues))] }

// step makes several calls within one instant, so that they meet in the logs.
func (c *jobFlows) step(n *node) {
	w := c.world
	if !c.exists(c.all) {
		w.history.askNext(n, len(w.history.asks))
		return
	}
	c.checkKeys()
	c.mu.Lock()
	defer c.mu.Unlock()
	for range 2 + w.rand.IntN(8) {
		switch p := w.rand.IntN(100); {
		case p < 6:
			c.addFlow(n)
		case p < 12:
			c.replace(n)
		case p < 35:
			c.pull(n, c.someQueue(), 1+w.rand.IntN(4))
		case p < 78:
			c.work(n)
		case p < 88:
			c.administer(n)
		case p < 89:
			c.clear(n)
		case p < 94 && len(c.calls) > 0:
			c.send(n, max(len(c.calls)-1-w.rand.IntN(20), 0))
		default:
			c.repeat(n)
		}
	}
}

func (c *jobFlows) newJob(queue string) *flowJob {
	job := &flowJob{number: len(c.jobs), queue: queue, tenant: "acme", sent: map[string]int{}, changed: map[string]int{}}
	c.jobs = append(c.jobs, job)
	return job
}

func (job *flowJob) data() []byte { return []byte(strconv.Itoa(job.number)) }

func (c *jobFlows) ask(n *node, job *flowJob, verb string, body []byte) {
	job.sent[verb]++
	c.call(n, &jobCall{queue: job.queue, verb: verb, job: job.number, body: body})
}

func (c *jobFlows) addFlow(n *node) {
	root := c.newJob(c.someQueue())
	tree := c.grow(root, 2, c.world.chance(60))
	if c.world.chance(10) { // nothing of this flow may be stored
		tree.Children[len(tree.Children)-1].Priority = "unknown"
		root.sent["invalid"]++
	}
	c.ask(n, root, "USE.FLOW", base.JSON(api.FlowRequest{ID: c.nextID(), Job: tree}))
}

// grow gives a job some levels of children.
func (c *jobFlows) grow(job *flowJob, levels int, isAcross bool) *api.FlowJob {
	w := c.world
	if w.chance(15) {
		job.tenant = doomed
	}
	tree := &api.FlowJob{Queue: job.queue, Tenant: job.tenant, Kind: "part", Data: job.data(), Optional: job.optional}
	if levels == 0 {
		if w.chance(20) {
			tree.Delay = 1 + w.rand.Int64N(500)
		}
		return tree
	}
	for range 1 + w.rand.IntN(3) {
		child := c.newJob(job.queue)
		child.optional = w.chance(25)
		if isAcross {
			child.queue = c.someQueue()
		}
		job.children = append(job.children, child)
		tree.Children = append(tree.Children, c.grow(child, w.rand.IntN(levels), isAcross))
	}
	return tree
}

func (c *jobFlows) replace(n *node) {
	job := c.newJob("a")
	job.key = strconv.Itoa(c.world.rand.IntN(replacedKeys))
	o := api.JobOptions{Key: job.key, Replace: true}
	if c.world.chance(40) {
		o.Delay = 1 + c.world.rand.Int64N(300)
	}
	c.ask(n, job, "USE.ADD", slices.Concat([]byte(c.nextID()+"\n"), base.JSON(o), []byte("\n"), job.data(), []byte("\n")))
}

func (c *jobFlows) take(t taken) {
	job := c.jobs[t.job]
	c.checkDelivery(job, t.seq)
	if !slices.Contains(job.seqs, t.seq) {
		job.seqs = append(job.seqs, t.seq)
	}
	c.todo = append(c.todo, t)
	c.recent = append(c.recent, t.job)
}

// work ends, fails or forgets a job that a worker has taken. The output of a job is its number.
func (c *jobFlows) work(n *node) {
	if len(c.todo) == 0 {
		return
	}
	t := c.todo[0]
	c.todo = c.todo[1:]
	job := c.jobs[t.job]
	if len(job.children) > 0 && job.sent["USE.CHILDREN"] <= job.sent["+TERM"] {
		c.ask(n, job, "USE.CHILDREN", base.JSON(api.JobRequest{Seq: t.seq}))
		c.todo = append(c.todo, t)
		return
	}
	switch p := c.world.rand.IntN(100); {
	case p < 65 || c.isClosing:
		c.ask(n, job, "USE.END", base.JSON(api.JobRequest{ID: c.nextID(), Seq: t.seq, Output: job.data()}))
	case p < 77:
		job.sent["-NAK"]++
		n.say(t.reply, "", nil, []byte("-NAK"))
	case p < 94:
		job.sent["+TERM"]++
		c.dying = append(c.dying, t.job)
		n.say(t.reply, "", nil, []byte("+TERM"))
	}
}

// administer removes only jobs that may be dead. It never cancels or removes a job with a key, so
// the last one has to run.
func (c *jobFlows) administer(n *node) {
	w := c.world
	from, verbs := c.recent, []string{"ADMIN.CANCEL", "ADMIN.RETRY"}
	if w.chance(50) {
		from, verbs = c.dying, []string{"ADMIN.REMOVE", "ADMIN.RETRY", "ADMIN.RETRY"}
	}
	if len(from) == 0 {
		return
	}
	job := c.jobs[from[max(len(from)-1-w.rand.IntN(8), 0)]]
	verb := verbs[w.rand.IntN(len(verbs))]
	if job.ref != "" && (job.key == "" || verb == "ADMIN.RETRY") {
		c.ask(n, job, verb, base.JSON(api.JobRequest{ID: c.nextID(), Ref: job.ref}))
	}
}

func (c *jobFlows) clear(n *node) {
	states := []api.JobState{"", "", api.JobWaiting, api.JobWaitingForChildren, api.JobDead}
	body := base.JSON(api.JobRequest{ID: c.nextID(), Tenant: doomed, State: states[c.world.rand.IntN(len(states))]})
	c.call(n, &jobCall{queue: c.someQueue(), verb: "ADMIN.CLEAR", job: -1, body: body})
}

func (c *jobFlows) note(call *jobCall, answer *api.JobResponse) {
	if call.job < 0 {
		return
	}
	job := c.jobs[call.job]
	isInvalid := call.verb == "USE.FLOW" && job.sent["invalid"] > 0
	switch {
	case answer.Error != nil:
		hasLeft := call.verb == "USE.CHILDREN"
		if answer.Error.Code != 409 && !isInvalid && !hasLeft {
			c.world.fail("%s of job %d: %v", call.verb, call.job, answer.Error)
		}
	case isInvalid:
		c.world.fail("the invalid flow %d is accepted", call.job)
	case len(answer.Added) > 0 && answer.Added[0].Error != nil && answer.Added[0].Error.Code >= 500:
		// The leader's disk hangs or is full, so the job is not added.
	case len(answer.Added) > 0:
		c.noteAdded(job, answer.Added[0])
	case call.verb == "USE.CHILDREN":
		job.seen = append(job.seen, answer.Children)
	default:
		job.changed[call.verb] += answer.Changed
	}
}

func (c *jobFlows) noteAdded(job *flowJob, added api.AddedJob) {
	if added.Ref == "" || len(added.Children) != len(job.children) {
		c.world.fail("job %d with %d children is added as %s", job.number, len(job.children), base.JSON(added))
		return
	}
	job.ref = added.Ref
	job.seq = added.Seq
	c.recent = append(c.recent, job.number)
	for i, child := range job.children {
		c.noteAdded(child, added.Children[i])
	}
}

// TestJobFlows runs schedules with flows, and with jobs that replace others.
func TestJobFlows(t *testing.T) {
	runSchedules(t, func(o *Options) {
		o.Flows = true
		o.Steps = size(150, 300)
	})
}
