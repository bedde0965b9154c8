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

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
)

// leaving is a stream whose messages are removed while clients work on them: by a limit, by age, by
// a purge, or one by one. Its consumers have all combinations of order by key and dead letters, the
// options that keep state about such a message. In the end each consumer must have delivered all
// remaining messages, and have no acks pending.
type leaving struct {
	world   *world
	stream  api.StreamConfig
	letters api.StreamConfig
	works   []api.ConsumerConfig

	mu    sync.Mutex
	taken []string // ack subjects of the messages that clients have
}

func newLeaving(w *world) side {
	l := &leaving{world: w, stream: plainStream("LEAVING", "leaving.*", min(w.options.Nodes, 3)), letters: plainStream("LEFT", "left", 1)}
	l.letters.Replicas = l.stream.Replicas
	switch w.rand.IntN(4) {
	case 0:
		l.stream.MaxMsgs = int64(5 + w.rand.IntN(20))
	case 1:
		l.stream.MaxMsgsPer = int64(1 + w.rand.IntN(5))
	case 2:
		l.stream.MaxAge = w.between(time.Second, 5*time.Second)
	}
	if w.chance(25) {
		l.stream.Replicas, w.wiped = 1, true
	}
	for i := range 4 {
		c := api.ConsumerConfig{
			AckPolicy: api.AckExplicit, AckWait: w.between(500*time.Millisecond, 2*time.Second), MaxDeliver: w.rand.IntN(4) - 1,
			MaxAckPending: 5 + w.rand.IntN(20), DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant, Metadata: map[string]string{},
		}
		if c.MaxDeliver == 0 {
			c.MaxDeliver = 1
		}
		if i&1 != 0 {
			c.Metadata["weir.order_by"] = "subject"
		}
		if i&2 != 0 {
			c.Metadata["weir.dead_letter"] = l.letters.Subjects[0]
			c.Metadata["weir.dead_letter_expired"] = strconv.FormatBool(w.chance(50))
		}
		c.Name = fmt.Sprint("worker", i)
		c.Durable = c.Name
		l.works = append(l.works, c)
	}
	return l
}

func (l *leaving) streams() []api.StreamConfig { return []api.StreamConfig{l.stream, l.letters} }

func (l *leaving) consumers() (list []api.ConsumerCreateRequest) {
	for _, c := range l.works {
		list = append(list, api.ConsumerCreateRequest{Stream: l.stream.Name, Config: c})
	}
	return list
}

func (l *leaving) step(n *node) {
	w := l.world
	switch p := w.rand.IntN(100); {
	case p < 25:
		for range 1 + w.rand.IntN(4) {
			n.say(fmt.Sprint("leaving.", w.rand.IntN(4)), "", nil, []byte("x"))
		}
	case p < 50:
		l.pull(n, l.works[w.rand.IntN(len(l.works))].Name, 1+w.rand.IntN(4))
	case p < 85:
		l.work(n, []string{"+ACK", "+ACK", "-NAK", "+TERM", "+WPI", ""}[w.rand.IntN(6)])
	case p < 95:
		l.remove(n, "STREAM.MSG.DELETE.", api.StreamMsgDeleteRequest{Seq: l.someTaken()})
	default:
		l.remove(n, "STREAM.PURGE.", api.StreamPurgeRequest{Subject: []string{"", "leaving.1"}[w.rand.IntN(2)], Keep: uint64(w.rand.IntN(3))})
	}
}

func (l *leaving) remove(n *node, name string, request any) {
	body, err := json.Marshal(request)
	if err != nil {
		l.world.fail("%s: %v", name, err)
	}
	n.say(apiPrefix+name+l.stream.Name, fmt.Sprintf("_INBOX.%s.leave.removed.0", n.name), nil, body)
}

// someTaken returns the sequence of a random message that a client holds, or 1 if there is none.
func (l *leaving) someTaken() (seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.taken) == 0 {
		return 1
	}
	seq, err := strconv.ParseUint(strings.Split(l.taken[l.world.rand.IntN(len(l.taken))], ".")[5], 10, 64)
	if err != nil {
		l.world.fail("ack subject: %v", err)
	}
	return seq
}

func (l *leaving) pull(n *node, name string, batch int) {
	n.say(apiPrefix+"CONSUMER.MSG.NEXT."+l.stream.Name+"."+name, fmt.Sprintf("_INBOX.%s.leave.pull.0", n.name), nil,
		fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, 300*time.Millisecond))
}

// work sends word as the answer to a random message that a client holds, or forgets the message if
// word is empty. After +WPI the client keeps the message. work returns false if clients hold no
// message.
func (l *leaving) work(n *node, word string) (more bool) {
	l.mu.Lock()
	if len(l.taken) == 0 {
		l.mu.Unlock()
		return false
	}
	i := l.world.rand.IntN(len(l.taken))
	reply := l.taken[i]
	if word != "+WPI" {
		l.taken = append(l.taken[:i], l.taken[i+1:]...)
	}
	l.mu.Unlock()
	if word != "" {
		n.say(reply, "", nil, []byte(word))
	}
	return true
}

func (l *leaving) heard(_ *life, rest string, m *message) {
	if _, _, status := wire.Status(m.Header); status || !strings.HasPrefix(rest, "pull.") {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken = append(l.taken, string(m.Reply))
}

// unsettled works until nothing is left for any consumer.
func (l *leaving) unsettled(n *node) (left string) {
	for l.work(n, "+ACK") {
	}
	for _, c := range l.works {
		l.pull(n, c.Name, 20)
		known := false
		l.world.eachReplica(l.stream.Name, func(_ *node, s *replica.Stream) {
			info := s.ConsumerInfo(c.Name)
			known = known || info != nil
			if info != nil && (info.NumPending > 0 || info.NumAckPending > 0) {
				left = fmt.Sprintf("%s has %d messages to come and %d acks pending", c.Name, info.NumPending, info.NumAckPending)
			}
		})
		if !known {
			left = "there is no " + c.Name
		}
	}
	return left
}

func (l *leaving) check() {}

// agrees compares the runner of a consumer with itself, and with the replicated state.
func (c *checker) agrees(n *node, s *replica.Stream, x *consumer.Consumer, where string) {
	if r := s.Runner(x.Name); r != nil && n.runs() {
		if text := cmp.Or(r.Inconsistency(), r.Disagreement(x)); text != "" {
			c.world.fail("%s: %s of %s: %s", where, x.Name, s.Name(), text)
		}
	}
}

// TestMessagesLeave runs schedules in which many messages leave their stream while clients work on
// them.
func TestMessagesLeave(t *testing.T) {
	runSchedules(t, func(o *Options) { o.Leaving = true })
}
