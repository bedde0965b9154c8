package jsapi

import (
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/jobs"
	"weir/internal/jetstream/jsroute"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// jobTable has the requests $JS.API.JOB.ROLE.VERB.<stream>.<consumer>, which package jobs answers.
// nats-server has none of them.
func jobTable() []*endpoint {
	list := []*endpoint{
		{subject: "JOB.USE.ADD.*.*.*.*", by: jsroute.StreamLeader, writes: true, handle: (*call).addJobs},
		{subject: "JOB.USE.REPEAT.*.*.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Repeat)},
		{subject: "JOB.USE.FLOW.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Flow)},
		{subject: "JOB.USE.CHILDREN.*.*", by: jsroute.StreamLeader, repeat: jsroute.Harmless, handle: serveJobs(jobs.Children)},
		{subject: takeDeadJob, by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.TakeDead)},
		{subject: "JOB.USE.HANDLED.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Handled)},
		{subject: "JOB.USE.OPEN.*.*", by: jsroute.StreamLeader, repeat: jsroute.Harmless, handle: serveJobs(jobs.Open)},
		{subject: "JOB.USE.END.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.End)},
		{subject: "JOB.USE.PROGRESS.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Progress)},
		{subject: "JOB.USE.ALIVE.*.*", by: jsroute.ConsumerRunner, repeat: jsroute.Harmless, handle: serveJobs(jobs.Alive)},
		{subject: "JOB.READ.GET.*.*", by: jsroute.ConsumerRunner, repeat: jsroute.Harmless, handle: serveJobs(jobs.Get)},
		{subject: waitForJob, by: jsroute.ConsumerRunner, repeat: jsroute.Harmless, handle: serveJobs(jobs.Wait)},
		{subject: "JOB.READ.COUNT.*.*", by: jsroute.ConsumerRunner, repeat: jsroute.Harmless, handle: serveJobs(jobs.Count)},
		{subject: "JOB.READ.LIST.*.*", by: jsroute.ConsumerRunner, repeat: jsroute.Harmless, handle: serveJobs(jobs.List)},
		{subject: "JOB.ADMIN.DECLARE.*.*", by: jsroute.AnyNode, writes: true, handle: (*call).declareQueue},
		{subject: "JOB.ADMIN.CANCEL.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Cancel)},
		{subject: removeJob, by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Remove)},
		{subject: "JOB.ADMIN.RETRY.*.*", by: jsroute.ConsumerRunner, writes: true, handle: serveJobs(jobs.Retry)},
		{subject: "JOB.ADMIN.CLEAR.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Clear)},
		{subject: "JOB.ADMIN.PAUSE.*.*", by: jsroute.StreamLeader, writes: true, handle: serveJobs(jobs.Pause)},
	}
	for _, e := range list {
		e.response = jobResponse
		e.bodyFirst = true // so that the handler explains a missing queue
	}
	return list
}

const (
	waitForJob  = "JOB.READ.WAIT.*.*"
	takeDeadJob = "JOB.USE.DEAD.*.*"
	removeJob   = "JOB.ADMIN.REMOVE.*.*"
	jobResponse = "io.weir.jetstream.api.v1.job_response"
)

// checkJobFormat refuses a request about jobs that the cluster cannot answer yet. to is the node
// that would get it, or 0. compat(0.10.0): such a node ignores these requests, and before format 11
// the log cannot decide a change. A retry and a removal then do without; see jobs/old_format.go.
func (c *call) checkJobFormat(to base.NodeID) *apierr.Error {
	if c.endpoint.response != jobResponse || c.node == nil || c.node.Meta().Format() >= groupstate.SafeChangeLevel {
		return nil
	}
	needsNoFormat := c.endpoint.by == jsroute.ConsumerRunner || c.endpoint.subject == removeJob
	if needsNoFormat && (to == 0 || base.FormatOf(max(c.node.Protocol(to), base.OldestProtocol)) >= groupstate.SafeChangeLevel) {
		return nil
	}
	if !c.node.Meta().IsUpgrading() { // it has just started, and does not know the format yet
		return apierr.JSClusterNotAvailErr
	}
	return jobs.ErrNeedsUpgrade
}

func (c *call) jobRequest(st *replica.Stream) *jobs.Request {
	return &jobs.Request{
		Account: c.acc, Replica: st, Stream: c.stream(), Consumer: c.consumer(), Tenant: c.arg(2), Kind: c.arg(3), Header: c.Header, Body: c.Body,
	}
}

// queueReplica is call.replica for a request about jobs.
func (c *call) queueReplica() (*replica.Stream, *apierr.Error) {
	st, err := c.replica(nil)
	if err != nil {
		err = jobs.Advise(c.stream(), c.consumer(), c.Header, err)
	}
	return st, err
}

// answerJobs sends the answer of package jobs. Only administration is audited, because the other
// requests occur for every job, and would show its data.
func (c *call) answerJobs(body []byte, refused *apierr.Error) {
	c.quiet = !strings.HasPrefix(c.endpoint.subject, "JOB.ADMIN.")
	if refused != nil {
		c.fail(refused)
		return
	}
	c.svc.stats.of(c.Account).total.Add(1)
	c.publish(nil, body)
	if !c.quiet {
		c.audit(body)
	}
}

func (c *call) addJobs() *apierr.Error {
	st, err := c.queueReplica()
	if st != nil {
		c.svc.jobs.Add(c.jobRequest(st), c.answerJobs)
	}
	return err
}

func serveJobs(verb jobs.Verb) handler {
	return func(c *call) *apierr.Error {
		st, err := c.queueReplica()
		if st == nil {
			return err
		}
		return c.spawnJobs(c.jobRequest(st), verb)
	}
}

func (c *call) declareQueue() *apierr.Error {
	if c.Everywhere && !c.node.MetaLeader().Here {
		return nil
	}
	r := c.jobRequest(nil)
	r.Client = c.ClientInfo()
	return c.spawnJobs(r, jobs.Declare)
}

// spawnJobs gives a request a goroutine of its own. It spends its time waiting for other nodes, so
// a pool of workers would answer only as many in a round trip as it has workers.
func (c *call) spawnJobs(r *jobs.Request, verb jobs.Verb) *apierr.Error {
	key := jobCallers{c.Account, c.endpoint.subject == waitForJob || c.endpoint.subject == takeDeadJob}
	size := len(c.Header) + len(c.Body) + jobCallSize
	if !c.svc.jobCalls.admit(key, size) {
		return apierr.JSStreamTooManyRequests
	}
	c.svc.spawn(func() {
		defer c.svc.jobCalls.release(key, size)
		c.contain(func() *apierr.Error {
			c.answerJobs(c.svc.jobs.Serve(r, verb))
			return nil
		})
	})
	return nil
}

// These bound the memory of the requests about jobs that are under way, in bytes. An account has
// one share for its waits, and one for the rest.
const (
	jobCallSize      = 8 << 10 // of its goroutine
	maxJobCallsShare = 128 << 20
	maxJobCalls      = 4 * maxJobCallsShare
)

type jobCallers struct {
	account string
	waits   bool
}

type jobCalls struct {
	mu     sync.Mutex
	all    int
	shares map[jobCallers]int
}

func (j *jobCalls) admit(key jobCallers, size int) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.all+size > maxJobCalls || j.shares[key]+size > maxJobCallsShare {
		return false
	}
	j.all += size
	base.Put(&j.shares, key, j.shares[key]+size)
	return true
}

func (j *jobCalls) release(key jobCallers, size int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.all -= size
	j.shares[key] -= size
	if j.shares[key] == 0 {
		delete(j.shares, key)
	}
}

// OutboxFilled moves what a queue has decided for other streams, and watches its flows.
func (s *Service) OutboxFilled(st *replica.Stream) {
	s.jobs.Move(st)
	s.jobs.WatchFlows(st)
}

// StuckFlows returns the parents of a queue that cannot run without help.
func (s *Service) StuckFlows(st *replica.Stream) []jobs.StuckParents { return s.jobs.StuckFlows(st) }

// OutboxBacklogs returns what a queue has decided for other streams before a time, and still has.
func (s *Service) OutboxBacklogs(st *replica.Stream, before time.Time) []jobs.Backlog {
	return s.jobs.Backlogs(st, before)
}

// LettersLeft returns what is left of a consumer's dead letters; see jobs.Service.LettersLeft.
func (s *Service) LettersLeft(st *replica.Stream, consumer string, givenUp uint64) *jobs.LettersLeft {
	return s.jobs.LettersLeft(st, consumer, givenUp)
}
