package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// acking is a work queue of tasks, and a stream of their results. A worker publishes the result
// with the ack of its task (Weir-Ack). In the end each task has exactly one result, whatever
// happened to workers and servers. Workers are unreliable: a worker that has taken a task may
// forget it, be late with its result, or publish it again.
type acking struct {
	world   *world
	tasks   api.StreamConfig
	results api.StreamConfig

	mu      sync.Mutex
	stored  []bool // by task number: its publisher has received an ack
	todo    []task // the tasks that workers have taken
	publish []resultPublish
}

// task is one delivery of a task to a worker.
type task struct {
	number int
	reply  string
}

// resultPublish is a publish of one result, or of several in an atomic batch.
type resultPublish struct {
	tasks    []task
	again    time.Time
	answered bool
}

const ackingConsumer = "workers"

func newAcking(w *world) side {
	a := &acking{world: w}
	replicas := min(w.options.Nodes, 3)
	a.tasks, a.results = plainStream("TASKS", "task.>", replicas), plainStream("RESULTS", "result.>", replicas)
	a.tasks.Retention, a.results.AllowAtomic = api.WorkQueueRetention, true
	return a
}

func (a *acking) streams() []api.StreamConfig { return []api.StreamConfig{a.tasks, a.results} }

func (a *acking) consumers() []api.ConsumerCreateRequest {
	return []api.ConsumerCreateRequest{{Stream: a.tasks.Name, Config: api.ConsumerConfig{
		Name: ackingConsumer, Durable: ackingConsumer, AckPolicy: api.AckExplicit, AckWait: 2 * time.Second,
		DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant,
	}}}
}

func (a *acking) step(n *node) {
	switch p := a.world.rand.IntN(100); {
	case p < 25:
		for range 1 + a.world.rand.IntN(3) {
			a.mu.Lock()
			a.stored = append(a.stored, false)
			number := len(a.stored) - 1
			a.mu.Unlock()
			a.publishTask(n, number)
		}
	case p < 50:
		a.pull(n, 1+a.world.rand.IntN(4))
	case p < 90:
		a.work(n)
	default:
		a.retry(n)
	}
}

func (a *acking) publishTask(n *node, number int) {
	id := strconv.Itoa(number)
	n.say("task."+id, fmt.Sprintf("_INBOX.%s.hand.task.%s", n.name, id), wire.HeaderBlock("Nats-Msg-Id", id), []byte(id))
}

func (a *acking) pull(n *node, batch int) {
	n.say(apiPrefix+"CONSUMER.MSG.NEXT."+a.tasks.Name+"."+ackingConsumer, fmt.Sprintf("_INBOX.%s.hand.pull.0", n.name), nil,
		fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, 500*time.Millisecond))
}

// work publishes the results of some tasks that were taken, or forgets them.
func (a *acking) work(n *node) {
	a.mu.Lock()
	many := min(len(a.todo), 1)
	if a.world.chance(20) {
		many = min(len(a.todo), 1+a.world.rand.IntN(3))
	}
	taken := slices.Clone(a.todo[:many])
	a.todo = a.todo[many:]
	if many == 0 || a.world.chance(10) {
		a.mu.Unlock()
		return
	}
	a.publish = append(a.publish, resultPublish{tasks: taken, again: now().Add(5 * time.Second)})
	number := len(a.publish) - 1
	a.mu.Unlock()
	a.publishResult(n, number, taken)
}

// publishResult publishes results with the acks of their tasks. The results of even-numbered tasks
// also have a message id.
func (a *acking) publishResult(n *node, number int, tasks []task) {
	inbox := fmt.Sprintf("_INBOX.%s.hand.result.%d", n.name, number)
	for i, t := range tasks {
		header := []string{"Weir-Ack", t.reply}
		if t.number%2 == 0 {
			header = append(header, "Nats-Msg-Id", fmt.Sprint("r", t.number))
		}
		reply := inbox
		if len(tasks) > 1 {
			header = append(header, "Nats-Batch-Id", fmt.Sprintf("%d-%d", number, now().UnixNano()), "Nats-Batch-Sequence", strconv.Itoa(i+1))
			if i == len(tasks)-1 {
				header = append(header, "Nats-Batch-Commit", "1")
			} else {
				reply = ""
			}
		}
		n.say("result.x", reply, wire.HeaderBlock(header...), []byte(strconv.Itoa(t.number)))
	}
}

// retry publishes the results that received no answer, and the tasks that are not stored, again.
func (a *acking) retry(n *node) {
	a.mu.Lock()
	var numbers []int
	for i := range a.publish {
		if p := &a.publish[i]; !p.answered && now().After(p.again) {
			p.again = now().Add(5 * time.Second)
			numbers = append(numbers, i)
		}
	}
	var tasks []int
	for i, stored := range a.stored {
		if !stored {
			tasks = append(tasks, i)
		}
	}
	a.mu.Unlock()
	for _, i := range numbers {
		a.publishResult(n, i, a.publish[i].tasks)
	}
	for _, i := range tasks {
		a.publishTask(n, i)
	}
}

func (a *acking) heard(_ *life, rest string, m *message) {
	kind, text, _ := strings.Cut(rest, ".")
	number, err := strconv.Atoi(text)
	if err != nil {
		a.world.fail("answer to %q", rest)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if kind == "pull" {
		if _, _, status := wire.Status(m.Header); !status {
			if number, err = strconv.Atoi(string(m.Payload)); err != nil {
				a.world.fail("task %q", m.Payload)
			}
			a.todo = append(a.todo, task{number, string(m.Reply)})
		}
		return
	}
	var ack api.PubAck
	if err = json.Unmarshal(m.Payload, &ack); err != nil {
		a.world.fail("answer %q", m.Payload)
		return
	}
	switch {
	case kind == "task":
		a.stored[number] = a.stored[number] || ack.Error == nil
	case ack.Error != nil:
		a.world.logf("result %d: %v", number, ack.Error)
		fallthrough
	default:
		a.publish[number].answered = true
	}
}

// unsettled works until no task is left.
func (a *acking) unsettled(n *node) string {
	a.pull(n, 20)
	a.mu.Lock()
	left := ""
	for i, stored := range a.stored {
		if !stored {
			left = fmt.Sprintf("task %d is not stored", i)
		}
	}
	todo := len(a.todo)
	a.mu.Unlock()
	for range todo {
		a.work(n)
	}
	a.retry(n)
	a.world.eachReplica(a.tasks.Name, func(n *node, s *replica.Stream) {
		if msgs := s.Store().Reader().State().Msgs; msgs > 0 {
			left = cmp.Or(left, fmt.Sprintf("%d tasks on %s", msgs, n.name))
		}
		s.View(func(m *groupstate.Machine) {
			if held := m.Held(); len(held) > 0 {
				left = cmp.Or(left, fmt.Sprintf("held on %s: %v", n.name, held))
			}
		})
	})
	a.world.eachReplica(a.results.Name, func(n *node, s *replica.Stream) {
		s.View(func(m *groupstate.Machine) {
			if owed := m.Creditors(); len(owed) > 0 {
				left = cmp.Or(left, fmt.Sprintf("acks owed on %s to %v", n.name, owed))
			}
		})
	})
	return left
}

func (a *acking) check() {
	a.world.eachContent(a.results.Name, func(n *node, _ *replica.Stream, list []msg.Message) {
		results := make([]int, len(a.stored))
		for _, m := range list {
			number, err := strconv.Atoi(string(m.Data))
			if err != nil {
				a.world.fail("%s: result %d is %q", n.name, m.Seq, m.Data)
				return
			}
			results[number]++
		}
		for number, many := range results {
			if many != 1 {
				a.world.fail("%s: task %d has %d results", n.name, number, many)
			}
		}
	})
	a.world.logf("%d tasks, %d publishes of results", len(a.stored), len(a.publish))
}

// crashLeaders publishes one result, waits for the time after, and then cuts the power of the
// leaders of the given streams, or of all nodes if no stream is named. The cluster must become live
// again with one result for the task.
func (a *acking) crashLeaders(after time.Duration, streams ...string) {
	w := a.world
	asks := len(w.history.asks)
	ready := func() bool {
		w.history.askNext(w.someNode(), asks)
		return w.history.made(asks)
	}
	taken := func() bool {
		a.pull(w.someNode(), 1)
		a.mu.Lock()
		defer a.mu.Unlock()
		return len(a.todo) > 0
	}
	if !w.eventually(formTime, ready) {
		w.fail("streams were not made")
		return
	}
	a.mu.Lock()
	a.stored = append(a.stored, false)
	a.mu.Unlock()
	a.publishTask(w.nodes[0], 0)
	if !w.eventually(formTime, taken) {
		w.fail("the task is not delivered")
		return
	}
	a.mu.Lock()
	tasks := a.todo[:1]
	a.publish = append(a.publish, resultPublish{tasks: tasks, again: now().Add(time.Second)})
	a.todo = nil
	a.mu.Unlock()
	a.publishResult(w.nodes[0], 0, tasks)
	sleep(after)
	a.mu.Lock()
	w.logf("crash after %v; answered: %t", after, a.publish[0].answered)
	a.mu.Unlock()
	for _, n := range w.nodes {
		leads := len(streams) == 0
		for _, name := range streams {
			s := n.life.streamNamed(name)
			leads = leads || s != nil && s.Leads()
		}
		if leads {
			n.crash(true, 0)
		}
	}
	sleep(time.Second)
	if w.startAll() {
		w.becomeLive()
	}
}

// TestAckAndPublish runs schedules whose clients publish results with the acks of their tasks.
func TestAckAndPublish(t *testing.T) {
	runSchedules(t, func(o *Options) { o.Acking = true })
}

// TestCrashWhilePublishing cuts the power of leaders, or of all nodes, while a result is being
// published. The crash comes a little later in each run, up to a time at which the result is
// answered and its task acknowledged. A higher -seeds makes the steps smaller.
func TestCrashWhilePublishing(t *testing.T) {
	basetest.Long(t)
	const end = 12 * time.Millisecond
	for name, streams := range map[string][]string{
		"of the results": {"RESULTS"}, "of the tasks": {"TASKS"}, "of both": {"TASKS", "RESULTS"}, "all nodes": nil,
	} {
		for after := time.Duration(0); after <= end; after += end / time.Duration(max(*seeds*4/5, 2)) {
			t.Run(fmt.Sprint(name, " after ", after), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(Options{Seed: uint64(after), Nodes: 3, Acking: true, Wait: synctest.Wait, Logf: t.Logf})
					if w.startAll() && w.form() {
						w.sides["hand"].(*acking).crashLeaders(after, streams...)
					}
					w.stopAll()
					for _, f := range w.failures() {
						t.Error(f)
					}
				})
			})
		}
	}
}
