package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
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

// crashing is a declared queue with one attempt. The data of a job says what it does: it succeeds,
// fails, or crashes its worker together with all jobs that the worker has taken. A job is dead only
// after its own failure, after a crash while it ran alone, or after its last spare run.
type crashing struct {
	world          *world
	queue, letters api.StreamConfig
	workers        [3]*crashingWorker // nil until it is started, and after its crash
	started        int

	mu sync.Mutex // guards the jobs of the workers
}

type crashingWorker struct {
	node  *node
	conn  *connection
	inbox string
	jobs  []heldJob
}

type heldJob struct{ does, reply string }

const (
	crashingLetters = "queue.crash.dead"
	crashingNames   = "QUEUE_crash.workers"
	// A job with one attempt runs alone from its third run on, and has four at most.
	firstRunAlone, mostRuns = 3, 4
)

func newCrashing(w *world) side {
	replicas := min(w.options.Nodes, 3)
	c := &crashing{
		world: w, queue: plainStream("QUEUE_crash", "queue.crash.jobs.>", replicas), letters: plainStream("DEAD_crash", crashingLetters, replicas),
	}
	c.queue.Retention = api.WorkQueueRetention
	c.queue.Metadata = map[string]string{api.QueueKey: "crash"}
	return c
}

func (c *crashing) streams() []api.StreamConfig { return []api.StreamConfig{c.queue, c.letters} }

func (c *crashing) consumers() []api.ConsumerCreateRequest {
	options := map[string]string{
		"weir.dead_letter": crashingLetters, "weir.retry_after": "100ms", "weir.ack_wait_after_disconnect": "100ms", "weir.fair_by": "subject:4",
	}
	return []api.ConsumerCreateRequest{{Stream: c.queue.Name, Config: api.ConsumerConfig{
		Name: api.QueueConsumer, Durable: api.QueueConsumer, AckPolicy: api.AckExplicit, AckWait: 2 * time.Second, MaxDeliver: 1,
		DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant, Metadata: options,
	}}}
}

func (c *crashing) step(n *node) {
	w, exists := c.world, false
	w.eachReplica(c.queue.Name, func(_ *node, s *replica.Stream) { exists = exists || s.HasConsumer(api.QueueConsumer) })
	if !exists {
		w.history.askNext(n, len(w.history.asks))
		return
	}
	if w.chance(10) {
		for range 1 + w.rand.IntN(4) {
			does := []string{"crash", "fail", "succeed", "succeed", "succeed"}[w.rand.IntN(5)]
			n.say(fmt.Sprintf("queue.crash.jobs.%d.kind", w.rand.IntN(2)), "", nil, []byte(does))
		}
	}
	if w.chance(3) {
		w.request(n, "CONSUMER.LEADER.STEPDOWN."+crashingNames, nil)
	}
	c.turn()
}

func (c *crashing) heard(*life, string, *message) {}

// turn lets each worker run the jobs that it has taken, and pull. A worker that has crashed or lost
// its server is started again.
func (c *crashing) turn() {
	for i, x := range c.workers {
		isLost := x == nil || x.conn.closed.Load() || !x.node.up()
		if isLost || (x.node.runs() && !c.work(x)) {
			x = c.start()
			c.workers[i] = x
		}
		if x != nil && x.node.runs() {
			x.conn.publish(pullPrefix+crashingNames, x.inbox, nil, base.JSON(&api.ConsumerNextRequest{Batch: 8, Expires: time.Second}))
		}
	}
}

// work reports whether the worker has survived its jobs.
func (c *crashing) work(x *crashingWorker) bool {
	c.mu.Lock()
	jobs := x.jobs
	x.jobs = nil
	c.mu.Unlock()
	if slices.ContainsFunc(jobs, func(job heldJob) bool { return job.does == "crash" }) {
		x.conn.close()
		return false
	}
	for _, job := range jobs {
		x.conn.publish(job.reply, "", nil, []byte(map[string]string{"succeed": "+ACK", "fail": "-NAK"}[job.does]))
	}
	return true
}

// start returns a new worker, or nil if no server runs.
func (c *crashing) start() *crashingWorker {
	n := c.world.someNode()
	if n == nil {
		return nil
	}
	conn, err := n.life.dial()
	if err != nil {
		c.world.fail("crashing: connect to %s: %v", n.name, err)
		return nil
	}
	c.started++
	x := &crashingWorker{node: n, conn: c.world.connectWith(conn, map[string]any{}, n.life.ending.Load), inbox: fmt.Sprint("_CRASHING.w", c.started)}
	n.life.workers = append(n.life.workers, x.conn)
	x.conn.subscribe(x.inbox, func(m *message) {
		if _, _, isStatus := wire.Status(m.Header); isStatus {
			return
		}
		if a, _ := runner.ParseAckTokens(strings.TrimPrefix(string(m.Reply), ackPrefix+crashingNames+".")); a.Deliveries > mostRuns {
			c.world.fail("crashing: job %d has run %d", a.Stream, a.Deliveries)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		x.jobs = append(x.jobs, heldJob{string(m.Payload), string(m.Reply)})
	})
	return x
}

// unsettled works until each job is done or dead, also one that crashes every worker.
func (c *crashing) unsettled(*node) (left string) {
	for range 5 { // each job that runs alone takes a turn
		c.turn()
		sleep(50 * time.Millisecond)
	}
	for _, cfg := range c.streams() {
		c.world.eachReplica(cfg.Name, func(n *node, s *replica.Stream) {
			if msgs := s.Store().Reader().State().Msgs; msgs > 0 && cfg.Name == c.queue.Name {
				left = cmp.Or(left, fmt.Sprintf("%d jobs on %s", msgs, n.name))
			}
			s.View(func(m *groupstate.Machine) {
				if held, owed := m.Held(), m.Creditors(); len(held)+len(owed) > 0 {
					left = cmp.Or(left, fmt.Sprintf("%s on %s: held %v, owes %v", cfg.Name, n.name, held, owed))
				}
			})
		})
	}
	return left
}

func (c *crashing) check() {
	c.world.eachContent(c.letters.Name, func(n *node, _ *replica.Stream, list []msg.Message) {
		ends := map[string]int{}
		for i := range list {
			ends[c.checkLetter(&list[i])]++
		}
		c.world.logf("crashing: %s has the letters %v", n.name, ends)
	})
}

// checkLetter checks that a job had to be given up, and describes its end.
func (c *crashing) checkLetter(m *msg.Message) string {
	var last struct {
		Delivery int
		Ended    string
	}
	for line := range strings.Lines(string(m.Header)) {
		if text, ok := strings.CutPrefix(line, "Weir-Dead-Attempt: "); ok && json.Unmarshal([]byte(text), &last) != nil {
			c.world.fail("crashing: letter %d has the attempt %q", m.Seq, text)
		}
	}
	does, hasFaults := string(m.Data), c.world.options.Faults
	end := fmt.Sprintf("%s by %s in run %d", does, last.Ended, last.Delivery)
	hasFailed := does == "fail" && last.Ended == "nak"
	// After a fault, a worker can still have a job that crashes it, and the runner does not know.
	crashedAlone := (does == "crash" || hasFaults) && last.Ended == "disconnect" && last.Delivery >= firstRunAlone
	hasNoSpareRun := (does == "crash" || hasFaults) && last.Delivery == mostRuns
	if !hasFailed && !crashedAlone && !hasNoSpareRun {
		c.world.fail("crashing: letter %d is of a job that would %s", m.Seq, end)
	}
	return end
}

// TestCrashingJobs runs schedules with jobs that crash their workers. One more schedule has no
// faults, so that no good job may be dead.
func TestCrashingJobs(t *testing.T) {
	basetest.Long(t)
	t.Run("without faults", func(t *testing.T) {
		simulate(t, Options{Seed: max(*seed, *first), Nodes: 3, Steps: 150, Crashing: true, RightClocks: true})
	})
	eachSeed(t, *seeds/5, func(t *testing.T, seed uint64) {
		o := schedule(seed)
		o.Crashing = true
		simulate(t, o)
	})
}
