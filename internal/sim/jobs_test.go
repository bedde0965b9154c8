package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// jobs is a stream whose consumer has the options for job queues, and the stream of its dead
// letters. Workers with connections of their own fail many jobs, and often disconnect. Letters are
// sent back to the consumer, beside a second consumer that must not get them. A jobHistory records
// what the clients see, and judges it in the end.
type jobs struct {
	world          *world
	queue, letters api.StreamConfig
	workers        []*jobWorker
	turns          int

	mu       sync.Mutex // also guards the workers
	rand     *rand.Rand // for the workers' answers, which handlers draw too
	settling bool       // the faults are over, and workers acknowledge every job at once
	inboxes  int
	jobHistory
}

// jobWorker is a client that keeps its jobs when its server ends, and answers them over its next
// connection.
type jobWorker struct {
	name string
	node *node
	conn *connection
	id   int // of conn, in jobHistory.closed
	todo []*attempt
	// pulled is when its last pull was sent.
	pulled time.Time
}

const (
	jobConsumer   = "workers"
	otherConsumer = "audit"
	letterReader  = "reader" // sees most letters before they are sent back
	jobPullTime   = 200 * time.Millisecond
)

// jobPriorities has the priorities, the most urgent first. The consumer does not list the last one.
var jobPriorities = []string{"high", "low", "unlisted"}

func newJobs(w *world) side {
	j := &jobs{world: w, rand: w.newRand()}
	replicas := min(w.options.Nodes, 3)
	j.queue, j.letters = plainStream("JOBS", "job.>", replicas), plainStream("FAILED", "failed", replicas)
	j.queue.Duplicates = time.Hour
	// The number of nodes follows from the seed too, and must not decide the retention.
	j.queue.Retention = []api.Retention{api.LimitsRetention, api.InterestRetention, api.WorkQueueRetention}[(w.options.Seed+w.options.Seed/3)%3]
	j.jobHistory = jobHistory{world: w, jobRules: drawJobRules(w), closed: []time.Duration{notYet}}
	for i := range 4 {
		j.workers = append(j.workers, &jobWorker{name: fmt.Sprint("worker", i)})
	}
	return j
}

// drawJobRules draws the options of the consumer. A run without faults has all of them.
func drawJobRules(w *world) jobRules {
	r := jobRules{
		ackWait: 2 * time.Second, maxDeliver: 3, retryAfter: []time.Duration{300 * time.Millisecond, 900 * time.Millisecond},
		afterDisconnect: time.Duration(w.rand.IntN(3)) * 200 * time.Millisecond,
	}
	if w.options.ClockSteps { // retries outlast the move that follows a step
		r.retryAfter = []time.Duration{2 * time.Second, 3 * time.Second}
	}
	has := func() bool { return w.chance(70) || !w.options.Faults }
	if has() {
		r.workerInFlight = 3
	}
	if has() {
		r.perSecond = 25
	}
	r.priorities = has()
	r.fair = has()
	if r.fair && has() {
		r.tenantInFlight = 3
	}
	if r.fair && has() {
		r.tenantPerSecond = 15
	}
	return r
}

func (r *jobRules) metadata() map[string]string {
	m := map[string]string{
		"weir.dead_letter": "failed", "weir.ack_wait_after_disconnect": r.afterDisconnect.String(),
		"weir.retry_after": fmt.Sprint(r.retryAfter[0], ",", r.retryAfter[1]),
	}
	set := func(wanted bool, key string, value ...any) {
		if wanted {
			m["weir."+key] = fmt.Sprint(value...)
		}
	}
	set(r.workerInFlight > 0, "worker_in_flight", r.workerInFlight)
	set(r.perSecond > 0, "rate", r.perSecond, "/s")
	set(r.fair, "fair_by", "subject:2")
	set(r.tenantInFlight > 0, "tenant_in_flight", r.tenantInFlight)
	set(r.tenantPerSecond > 0, "tenant_rate", r.tenantPerSecond, "/s")
	set(r.priorities, "priority_by", "header:Priority")
	set(r.priorities, "priorities", jobPriorities[0], ",", jobPriorities[1])
	return m
}

func (j *jobs) streams() []api.StreamConfig { return []api.StreamConfig{j.queue, j.letters} }

// consumers has no second consumer for a work queue, where a subject has only one. In every other
// run the second consumer has tenants, because it then passes returned letters by in another way.
func (j *jobs) consumers() []api.ConsumerCreateRequest {
	request := func(name string, maxDeliver int, metadata map[string]string) api.ConsumerCreateRequest {
		return api.ConsumerCreateRequest{Stream: j.queue.Name, Config: api.ConsumerConfig{
			Name: name, Durable: name, AckPolicy: api.AckExplicit, AckWait: j.ackWait, MaxDeliver: maxDeliver,
			DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant, Metadata: metadata,
		}}
	}
	list := []api.ConsumerCreateRequest{request(jobConsumer, j.maxDeliver, j.metadata()), request(letterReader, 0, nil)}
	list[1].Stream, list[1].Config.AckPolicy = j.letters.Name, api.AckNone
	switch {
	case !j.hasOther():
		return list
	case j.world.options.Seed%2 == 0:
		return append(list, request(otherConsumer, 0, map[string]string{"weir.fair_by": "subject:2"}))
	}
	return append(list, request(otherConsumer, 0, nil))
}

func (j *jobs) hasOther() bool { return j.queue.Retention != api.WorkQueueRetention }

func (j *jobs) step(n *node) {
	w := j.world
	switch p := w.rand.IntN(100); {
	case p < 30:
		for range 1 + w.rand.IntN(7) {
			j.publish(n, j.newJob())
		}
	case p < 42:
		j.disconnect(j.workers[w.rand.IntN(len(j.workers))])
	case p < 57:
		j.publishAgain(n)
		j.pullOthers(n)
	case p < 60:
		j.sendBack(n)
	case p < 63:
		w.request(n, "CONSUMER.LEADER.STEPDOWN."+j.queue.Name+"."+jobConsumer, nil)
	case p < 65:
		update := j.consumers()[0]
		update.Config.Description = fmt.Sprint("updated in turn ", j.turns)
		w.request(n, "CONSUMER.CREATE."+j.queue.Name+"."+jobConsumer, update)
	}
	j.turn()
}

func (j *jobs) sendBack(n *node) {
	j.world.request(n, "STREAM.MSG.RETURN."+j.letters.Name, api.StreamMsgReturnRequest{ToConsumer: true})
}

// newJob draws the tenant and the priority of a job. Some tenants are busier than others.
func (j *jobs) newJob() int {
	w := j.world
	j.mu.Lock()
	defer j.mu.Unlock()
	x := job{tenant: min(w.rand.IntN(4), w.rand.IntN(4)), rank: w.rand.IntN(len(jobPriorities)), published: j.now()}
	j.jobs = append(j.jobs, x)
	return len(j.jobs) - 1
}

func (j *jobs) publish(n *node, number int) {
	j.mu.Lock()
	x, id := j.jobs[number], strconv.Itoa(number)
	j.mu.Unlock()
	n.say(fmt.Sprint("job.", x.tenant), fmt.Sprintf("_INBOX.%s.jobs.stored.%s", n.name, id),
		wire.HeaderBlock("Nats-Msg-Id", id, "Priority", jobPriorities[x.rank]), []byte(id))
}

// publishAgain republishes the jobs whose publish was not acknowledged, and returns their number.
func (j *jobs) publishAgain(n *node) int {
	j.mu.Lock()
	var numbers []int
	for i, x := range j.jobs {
		if x.seq == 0 {
			numbers = append(numbers, i)
		}
	}
	j.mu.Unlock()
	for _, i := range numbers {
		j.publish(n, i)
	}
	return len(numbers)
}

// pullOthers pulls letters, and the messages of the second consumer.
func (j *jobs) pullOthers(n *node) {
	pull := base.JSON(&api.ConsumerNextRequest{Batch: 100, Expires: jobPullTime})
	n.say(pullPrefix+j.letters.Name+"."+letterReader, "_INBOX."+n.name+".jobs.letter", nil, pull)
	if j.hasOther() {
		n.say(pullPrefix+j.queue.Name+"."+otherConsumer, "_INBOX."+n.name+".jobs.other", nil, pull)
	}
}

// heard takes the acks of publishes, letters, and the messages of the second consumer.
func (j *jobs) heard(l *life, rest string, m *message) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if id, ok := strings.CutPrefix(rest, "stored."); ok {
		var ack api.PubAck
		number, err := strconv.Atoi(id)
		if err != nil || json.Unmarshal(m.Payload, &ack) != nil {
			j.world.fail("jobs: answer to %q: %q", rest, m.Payload)
		} else if ack.Error == nil {
			j.jobs[number].seq = ack.Sequence
		}
	} else if rest == "letter" {
		if _, _, status := wire.Status(m.Header); !status {
			j.seenLetters = append(j.seenLetters, m.Header)
		}
	} else if a := j.parse(otherConsumer, m); a != nil {
		j.others = append(j.others, a)
		l.say(a.reply, "", nil, nil)
	}
}

// parse returns the delivery that a message is, or nil for a status. The caller holds mu.
func (j *jobs) parse(consumer string, m *message) *attempt {
	if _, _, status := wire.Status(m.Header); status {
		return nil
	}
	a, ok := runner.ParseAckTokens(strings.TrimPrefix(string(m.Reply), ackPrefix+j.queue.Name+"."+consumer+"."))
	number, err := strconv.Atoi(string(m.Payload))
	if !ok || err != nil || number >= len(j.jobs) {
		j.world.fail("jobs: delivery %q of %q", m.Reply, m.Payload)
		return nil
	}
	_, returned := wire.GetHeader(m.Header, "Weir-Returns")
	return &attempt{
		job: number, seq: a.Stream, number: int(a.Deliveries), order: a.Consumer, reply: string(m.Reply), returned: returned,
		at: j.now(), answered: notYet, confirmed: notYet,
	}
}

// turn lets each worker connect, answer jobs and pull, as far as it needs to.
func (j *jobs) turn() {
	j.turns++
	j.world.eachReplica(j.queue.Name, func(_ *node, s *replica.Stream) {
		s.View(func(m *groupstate.Machine) {
			if c := m.Consumer(jobConsumer); c != nil {
				j.sightings = append(j.sightings, sighting{c.Epoch, c.Delivered.Consumer})
			}
		})
	})
	for _, x := range j.workers {
		if x.conn == nil || x.conn.closed.Load() || !x.node.up() {
			j.connect(x)
		}
		if x.conn != nil && x.node.runs() {
			j.work(x)
		}
	}
}

func (j *jobs) connect(x *jobWorker) {
	n := j.world.someNode()
	if n == nil {
		return
	}
	conn, err := n.life.dial()
	if err != nil {
		j.world.fail("jobs: connect to %s: %v", n.name, err)
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	x.node, x.id, j.closed = n, len(j.closed), append(j.closed, notYet)
	x.conn, x.pulled = j.world.connectWith(conn, map[string]any{"name": x.name}, n.life.ending.Load), time.Time{}
	n.life.workers = append(n.life.workers, x.conn)
}

// disconnect ends a worker's connection. The worker dies with its jobs, or only reconnects.
func (j *jobs) disconnect(x *jobWorker) {
	if x.conn == nil || x.conn.closed.Load() || !x.node.runs() {
		return
	}
	j.world.logf("%s disconnects from %s", x.name, x.node.name)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed[x.id] = j.now()
	if j.rand.IntN(4) > 0 {
		x.todo = nil
	}
	x.conn.close()
}

// work answers some jobs of a worker, and sends a pull unless it has just sent one. Each pull has
// its own inbox, because its time is the earliest at which its messages can have been sent.
func (j *jobs) work(x *jobWorker) {
	j.mu.Lock()
	defer j.mu.Unlock()
	todo := x.todo
	x.todo = nil
	for _, a := range todo {
		j.answer(x, a)
	}
	if now().Sub(x.pulled) < jobPullTime/2 {
		return
	}
	x.pulled = now()
	inbox, id, pulled := j.newInbox(), x.id, j.now()
	x.conn.subscribe(inbox, func(m *message) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if a := j.parse(jobConsumer, m); a != nil {
			a.worker, a.conns, a.pulled = x.name, []int{id}, pulled
			j.attempts = append(j.attempts, a)
			j.answer(x, a)
		}
	})
	pull := api.ConsumerNextRequest{Batch: 8, Expires: jobPullTime}
	if j.settling { // turns are rarer then
		pull = api.ConsumerNextRequest{Batch: 50, Expires: 3 * jobPullTime}
	}
	x.conn.publish(pullPrefix+j.queue.Name+"."+jobConsumer, inbox, nil, base.JSON(&pull))
}

func (j *jobs) newInbox() string {
	j.inboxes++
	return fmt.Sprint("_WORKERS.", j.inboxes)
}

// answer ends a job in a random way, forgets it, or keeps it for the worker's next turn. The caller
// holds mu.
func (j *jobs) answer(x *jobWorker, a *attempt) {
	word, reply := "", ""
	switch p := j.rand.IntN(100); {
	case j.settling || p < 20:
		a.word, word, reply = "ack", "+ACK", j.newInbox()
		x.conn.subscribe(reply, func(m *message) {
			j.mu.Lock()
			defer j.mu.Unlock()
			if _, _, status := wire.Status(m.Header); !status {
				a.confirmed = min(a.confirmed, j.now())
			}
		})
	case p < 32:
		a.word, word, a.delay = "nak", "-NAK", j.retryTime(a.number)
	case p < 35:
		a.delay = time.Duration(1+j.rand.IntN(1500)) * time.Millisecond
		a.word, word = "nak", fmt.Sprintf(`-NAK {"delay":%d}`, a.delay)
	case p < 38:
		a.word, word = "terminated: unfit", "+TERM unfit"
	case p < 40:
		return
	case p < 50: // "in progress" makes this connection the holder
		a.conns = append(a.conns, x.id)
		x.conn.publish(a.reply, "", nil, []byte("+WPI"))
		fallthrough
	default:
		x.todo = append(x.todo, a)
		return
	}
	a.answered = j.now()
	x.conn.publish(a.reply, reply, nil, []byte(word))
}

// unsettled works until no job is left.
func (j *jobs) unsettled(n *node) (left string) {
	if !j.settling {
		j.sendBack(n)
	}
	j.mu.Lock()
	j.settling = true
	j.mu.Unlock()
	j.turn()
	j.pullOthers(n)
	if count := j.publishAgain(n); count > 0 {
		left = fmt.Sprintf("%d jobs are not stored", count)
	}
	j.world.eachReplica(j.queue.Name, func(n *node, s *replica.Stream) {
		if msgs := s.Store().Reader().State().Msgs; msgs > 0 && j.queue.Retention != api.LimitsRetention {
			left = cmp.Or(left, fmt.Sprintf("%d jobs on %s", msgs, n.name))
		}
		for _, c := range j.consumers() {
			if c.Stream != j.queue.Name {
				continue
			}
			if i := s.ConsumerInfo(c.Config.Name); i == nil || i.NumPending > 0 || i.NumAckPending > 0 || i.Jobs.NumRetries() > 0 {
				left = cmp.Or(left, fmt.Sprintf("%s on %s has jobs left: %+v", c.Config.Name, n.name, i))
			}
		}
	})
	for _, cfg := range j.streams() {
		j.world.eachReplica(cfg.Name, func(n *node, s *replica.Stream) {
			s.View(func(m *groupstate.Machine) {
				if held, owed := m.Held(), m.Creditors(); len(held)+len(owed) > 0 {
					left = cmp.Or(left, fmt.Sprintf("%s on %s: held %v, owes %v", cfg.Name, n.name, held, owed))
				}
			})
		})
	}
	return left
}

func (j *jobs) check() {
	// A job that is done must not come again, however long the workers wait.
	left := ""
	for end := now().Add(j.ackWait + 2*j.retryTime(j.maxDeliver)); now().Before(end); sleep(jobPullTime) {
		left = j.unsettled(j.world.someNode())
	}
	if left != "" {
		j.world.fail("jobs: in the end, %s", left)
	}
	var letters [][]msg.Message
	j.world.eachContent(j.letters.Name, func(_ *node, _ *replica.Stream, list []msg.Message) { letters = append(letters, list) })
	j.mu.Lock()
	defer j.mu.Unlock()
	j.world.logf("jobs: %s retention, %v", j.queue.Retention, j.metadata())
	j.judge(letters, j.hasOther())
}

// TestJobs runs schedules with a consumer that hands out jobs. One more schedule has no faults, so
// that its consumer moves only as planned. In three of four runs the clocks are right, so that the
// times of retries and ack waits are checked exactly.
func TestJobs(t *testing.T) {
	basetest.Long(t)
	t.Run("without faults", func(t *testing.T) {
		simulate(t, Options{Seed: max(*seed, *first), Nodes: 3, Steps: 200, Jobs: true, RightClocks: true})
	})
	runSchedules(t, func(o *Options) { o.Jobs, o.RightClocks = true, o.Seed%4 != 0 })
}
