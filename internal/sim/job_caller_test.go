package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
)

// jobCaller sends the requests about jobs for a side, and repeats each through any server, also
// after it was answered. All answers to a request that changes a job must be equal.
type jobCaller struct {
	world *world
	ear   string
	// These are called with mu held: for each delivery, and for the first answer to each request.
	delivered func(taken)
	answered  func(*jobCall, *api.JobResponse)

	mu    sync.Mutex
	calls []*jobCall
}

type jobCall struct {
	queue, verb  string
	job          int
	header, body []byte
	answer       string // empty until it has one
}

// taken is a delivery. The data of a job is its number.
type taken struct {
	job           int
	seq, delivery uint64
	reply         string
}

// queueStreams returns the streams of a declared queue.
func queueStreams(w *world, name string) (queue, letters, records api.StreamConfig) {
	replicas := min(w.options.Nodes, 3)
	queue = plainStream(api.QueueStreamPrefix+name, "queue."+name+".jobs.>", replicas)
	queue.Subjects = append(queue.Subjects, "queue."+name+".later.>")
	queue.Retention = api.WorkQueueRetention
	queue.AllowMsgSchedules = true
	records = plainStream(api.TrackedStreamPrefix+name, "queue."+name+".tracked.>", replicas)
	records.MaxMsgsPer = 1
	return queue, plainStream(api.DeadStreamPrefix+name, "queue."+name+".dead", replicas), records
}

func queueConsumer(name string) api.ConsumerCreateRequest {
	options := map[string]string{
		"weir.dead_letter": "queue." + name + ".dead", "weir.retry_after": "200ms", "weir.fair_by": "subject:4",
		"weir.priority_by": "header:Weir-Job-Priority", "weir.priorities": "normal",
	}
	return api.ConsumerCreateRequest{Stream: api.QueueStreamPrefix + name, Config: api.ConsumerConfig{
		Name: api.QueueConsumer, Durable: api.QueueConsumer, AckPolicy: api.AckExplicit, AckWait: time.Second, FilterSubject: "queue." + name + ".jobs.>",
		DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant, Metadata: options,
	}}
}

// exists reports whether the creates of the queues were answered, as they are for a program that
// has declared them. A follower may have the consumer before its leader, whose disk hangs.
func (c *jobCaller) exists(streams []api.StreamConfig) bool {
	h := &c.world.history
	h.mu.Lock()
	defer h.mu.Unlock()
	isOpen := func(subject string) bool {
		return slices.ContainsFunc(h.asks, func(a *ask) bool { return a.subject == subject && a.done.IsZero() })
	}
	return !slices.ContainsFunc(streams, func(cfg api.StreamConfig) bool {
		return isOpen("STREAM.CREATE."+cfg.Name) || isOpen("CONSUMER.CREATE."+cfg.Name+"."+api.QueueConsumer)
	})
}

func (c *jobCaller) nextID() string { return fmt.Sprintf("request-%09d-", len(c.calls)) }

func (c *jobCaller) call(n *node, call *jobCall) {
	c.calls = append(c.calls, call)
	c.send(n, len(c.calls)-1)
}

func (c *jobCaller) send(n *node, number int) {
	call := c.calls[number]
	request := "JOB." + call.verb + ".QUEUE_" + call.queue + ".workers"
	if call.verb == "USE.ADD" {
		request += ".acme.send"
	}
	n.say(apiPrefix+request, fmt.Sprintf("_INBOX.%s.%s.call.%d", n.name, c.ear, number), call.header, call.body)
}

// repeat sends the requests again that have no answer, and counts them.
func (c *jobCaller) repeat(n *node) (open int) {
	for number, call := range c.calls {
		if call.answer == "" {
			open++
			c.send(n, number)
		}
	}
	return open
}

func (c *jobCaller) pull(n *node, queue string, batch int) {
	n.say(apiPrefix+"CONSUMER.MSG.NEXT.QUEUE_"+queue+".workers", fmt.Sprintf("_INBOX.%s.%s.pull.0", n.name, c.ear), nil,
		fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, 500*time.Millisecond))
}

func (c *jobCaller) heard(_ *life, rest string, m *message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kind, text, _ := strings.Cut(rest, ".")
	if _, _, isStatus := wire.Status(m.Header); isStatus {
		return
	}
	if kind == "pull" {
		c.delivered(takenOf(m))
		return
	}
	var answer api.JobResponse
	number, err := strconv.Atoi(text)
	if err != nil || json.Unmarshal(m.Payload, &answer) != nil {
		c.world.fail("answer to %q: %q", rest, m.Payload)
		return
	}
	call := c.calls[number]
	if e := answer.Error; e != nil && e.Is(apierr.JSStreamMessageExceedsMaximumErr) { // like a later repeat, it has changed nothing
		answer = api.JobResponse{}
	}
	if e := answer.Error; e != nil && (e.Code >= 500 || e.ErrCode == apierr.JSStreamTooManyRequests.ErrCode) {
		return
	}
	if len(answer.Added) == 1 && answer.Added[0].Duplicate {
		answer.Added[0].Ref = "" // it has less once the earlier job has left
	}
	mayDiffer := call.verb == "ADMIN.CLEAR" || call.verb == "USE.CHILDREN"
	switch text := string(base.JSON(answer)); {
	case call.answer == "":
		call.answer = text
		c.world.logf("%s of job %d: %s", call.verb, call.job, text)
		c.answered(call, &answer)
	case call.answer != text && !mayDiffer:
		c.world.fail("%s of job %d is answered with %s and with %s", call.verb, call.job, call.answer, text)
	}
}

func takenOf(m *message) taken {
	t := taken{reply: string(m.Reply)}
	tokens := strings.Split(t.reply, ".")
	t.job, _ = strconv.Atoi(string(m.Payload))
	t.seq, _ = strconv.ParseUint(tokens[5], 10, 64)
	t.delivery, _ = strconv.ParseUint(tokens[6], 10, 64)
	return t
}

// underWay describes a message that is on its way between the streams, or returns "".
func (c *jobCaller) underWay(streams []api.StreamConfig) (left string) {
	for _, cfg := range streams {
		c.world.eachReplica(cfg.Name, func(n *node, s *replica.Stream) {
			s.View(func(m *groupstate.Machine) {
				if outbox, _ := m.Outbox(); len(outbox)+len(m.Held())+len(m.Creditors()) > 0 {
					left = cmp.Or(left, fmt.Sprintf("%s on %s: %d in the outbox, held %v", cfg.Name, n.name, len(outbox), m.Held()))
				}
			})
		})
	}
	return left
}
