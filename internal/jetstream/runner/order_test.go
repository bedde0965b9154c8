package runner

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
)

// inOrder is the configuration of a consumer whose messages are in order by the second token of
// their subject.
func inOrder(cfg api.ConsumerConfig) api.ConsumerConfig {
	cfg.AckPolicy = api.AckExplicit
	cfg.Metadata = map[string]string{"weir.order_by": "subject:2"}
	return cfg
}

// TestOrderWaitsForAcks checks that a key's next message is delivered only when the previous
// message is finished, and that other keys are not delayed.
func TestOrderWaitsForAcks(t *testing.T) {
	bubble(t, inOrder(api.ConsumerConfig{AckWait: time.Second}), func(w *world) {
		w.publish("s.a", "a1", "a2", "a3")
		w.publish("s.b", "b1")
		w.pull("x", "9")
		w.want("0 x s.a 1.1.1.T.3 a1", "0 x s.b 1.4.2.T.2 b1")
		w.ack(1, 1, 1, "", "")
		w.want("0 x s.a 1.2.3.T.1 a2")
		w.ack(1, 2, 3, "-NAK", "")
		w.want("0 x s.a 2.2.4.T.1 a2")
		w.after(time.Second)
		w.want("1000 x s.b 2.4.5.T.1 b1", "1000 x s.a 3.2.6.T.1 a2")
		w.takeOver()
		w.pull("y", "9")
		w.want()
		w.ack(3, 2, 6, "+TERM", "")
		w.want("1000 y s.a 1.3.7.T.0 a3")
		w.ack(1, 3, 7, "", "")
		w.ack(2, 4, 5, "", "")
		if w.state.AckFloor != w.state.Delivered || len(w.state.WaitingKeys()) > 0 {
			t.Errorf("ack floor %v, delivered %v, waiting %v", w.state.AckFloor, w.state.Delivered, w.state.WaitingKeys())
		}
	})
}

// TestOrderInFlight lets one client hold several messages of a key. When a message fails, it and
// the later unacknowledged messages are redelivered in order, before newer messages.
func TestOrderInFlight(t *testing.T) {
	cfg := inOrder(api.ConsumerConfig{AckWait: time.Second})
	cfg.Metadata["weir.order_in_flight"] = "3"
	bubble(t, cfg, func(w *world) {
		w.publish("s.a", "a1", "a2", "a3", "a4", "a5")
		w.pull("x", "1")
		w.pull("y", "9")
		w.want("0 x s.a 1.1.1.T.4 a1")
		w.pull("x", "9")
		w.want("0 x s.a 1.2.2.T.3 a2", "0 x s.a 1.3.3.T.2 a3")
		w.ack(1, 1, 1, "-NAK", "")
		w.ack(1, 3, 3, "", "")
		w.want()
		w.ack(1, 2, 2, "-NAK", "")
		w.want("0 y s.a 2.1.4.T.2 a1", "0 y s.a 2.2.5.T.2 a2", "0 y s.a 1.4.6.T.1 a4")
		w.ack(2, 1, 4, "", "")
		w.want("0 y s.a 1.5.7.T.0 a5")
	})
}

// TestOrderTakesTurns checks that a key with many messages does not starve a key with few messages
// that come later in the stream.
func TestOrderTakesTurns(t *testing.T) {
	bubble(t, inOrder(api.ConsumerConfig{MaxAckPending: 1}), func(w *world) {
		for range 5000 {
			w.store.add("s.busy", "x")
		}
		w.publish("s.quiet", "q1", "q2")
		var got []string
		w.onMsg = func(_, ack string) {
			a, _ := ParseAckTokens(strings.TrimPrefix(ack, "$JS.ACK.S.C."))
			got = append(got, w.store.list[a.Stream-1].Subject)
			w.run.Ack(a)
		}
		w.pull("x", "30")
		if all := strings.Join(got, " "); strings.Count(all, "quiet") != 2 {
			t.Errorf("delivered %s", all)
		}
	})
}

// orderModel checks that no schedule of events breaks the order of a key.
type orderModel struct {
	w    *world
	rng  *rand.Rand
	held map[uint64]heldByClient // by sequence: messages that clients work on
	seen map[uint64]bool
	// finishing has the messages whose acks ackSome is sending. A late ack counts, so a redelivery
	// that crosses it holds up no other message.
	finishing map[uint64]bool
}

type heldByClient struct {
	client string
	ack    Ack
	until  time.Time // when its ack wait ends
}

// TestOrderModel runs random schedules of stored and removed messages, pulls, acks of all kinds,
// timeouts, late commits and changes of runner.
func TestOrderModel(t *testing.T) {
	for seed := range uint64(12 * basetest.Rounds(1)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runOrderModel(t, seed) })
		})
	}
}

func runOrderModel(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	cfg := inOrder(api.ConsumerConfig{AckWait: time.Second})
	if seed%3 == 1 {
		cfg.MaxAckPending = 1 + rng.IntN(10)
	}
	if seed%4 >= 2 {
		cfg.FilterSubjects = []string{"s.0", "s.2", "s.5.>"}
	}
	if seed%2 == 1 {
		cfg.Metadata["weir.order_in_flight"] = fmt.Sprint(1 + rng.IntN(5))
	}
	w := newWorld(t, cfg)
	m := &orderModel{w: w, rng: rng, held: map[uint64]heldByClient{}, seen: map[uint64]bool{}, finishing: map[uint64]bool{}}
	w.onMsg = m.delivered
	for range 150 {
		m.event()
		w.settle()
	}
	m.finish()
	w.run.Close(CloseSilent)
	w.settle()
}

func (m *orderModel) event() {
	w := m.w
	switch m.rng.IntN(16) {
	case 0, 1, 2:
		for range 1 + m.rng.IntN(40) {
			w.store.add(fmt.Sprint("s.", min(m.rng.IntN(8), m.rng.IntN(8))), "x")
		}
		w.run.Stored()
	case 3, 4, 5:
		w.run.Pull(PullRequest{Reply: fmt.Sprint("in", m.rng.IntN(3)), Body: fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, 1+m.rng.IntN(10), m.rng.Int64N(3e9))})
	case 6, 7, 8, 9, 10:
		m.ackSome("", "+ACK", "", "+ACK", "-NAK", `-NAK {"delay":700000000}`, "+WPI", "+TERM")
	case 11:
		w.set(func() { w.stalled = !w.stalled })
	case 12:
		w.commitN(m.rng.IntN(3))
	case 13:
		switch m.rng.IntN(8) {
		case 0:
			m.loseUncommitted()
			w.takeOver()
		case 1:
			m.loseUncommitted()
			w.replaceRunner()
		case 2:
			if n := len(w.store.list); n > 0 {
				w.store.remove(uint64(1 + m.rng.IntN(n)))
				w.run.Stored()
			}
		}
	default:
		time.Sleep(time.Duration(m.rng.IntN(1500)) * time.Millisecond)
	}
}

// loseUncommitted is called before a runner is lost. The runner's last actions may be lost with it:
// a client's report of progress, or the fact that a message was sent long after its delivery was
// recorded. The next runner may then end an ack wait early.
func (m *orderModel) loseUncommitted() {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for seq, h := range m.held {
		if p, ok := m.w.state.PendingOf(seq); ok {
			if until := time.Unix(0, p.Time).Add(m.w.cfg.AckWait); until.Before(h.until) {
				h.until = until
				m.held[seq] = h
			}
		}
	}
}

// ackSome answers a random subset of the messages that clients hold, each with one of the words.
func (m *orderModel) ackSome(words ...string) {
	m.w.mu.Lock()
	var acks []Ack
	for seq := uint64(1); seq <= uint64(len(m.w.store.list)); seq++ {
		h, ok := m.held[seq]
		if !ok || m.rng.IntN(2) == 0 {
			continue
		}
		word := words[m.rng.IntN(len(words))]
		h.ack.Payload = []byte(word)
		if word == "+WPI" {
			if time.Now().Before(h.until) {
				h.until = time.Now().Add(m.w.cfg.AckWait)
				m.held[seq] = h
			}
		} else {
			delete(m.held, seq)
			m.finishing[seq] = !strings.HasPrefix(word, "-NAK")
		}
		acks = append(acks, h.ack)
	}
	m.w.mu.Unlock()
	for _, a := range acks {
		m.w.run.Ack(a)
	}
	m.w.settle()
	m.w.set(func() { clear(m.finishing) })
}

// delivered records and checks a message that the runner has sent.
func (m *orderModel) delivered(to, ack string) {
	a, ok := ParseAckTokens(strings.TrimPrefix(ack, "$JS.ACK.S.C."))
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if !ok || w.released[a.Stream] {
		w.t.Errorf("message %d went out, and its ack was committed", a.Stream)
	}
	key, inFlight := m.keyOf(a.Stream), w.state.Options.OrderInFlight
	for seq, h := range m.held {
		if m.keyOf(seq) == key && time.Now().Before(h.until) && (inFlight == 1 && seq != a.Stream || to != h.client) {
			w.t.Errorf("%d of key %s went out to %s while %s holds %d", a.Stream, key, to, h.client, seq)
		}
	}
	for seq := uint64(1); seq < a.Stream; seq++ {
		if w.store.list[seq-1].Seq != 0 && m.keyOf(seq) == key && w.state.Filter.Match(w.store.list[seq-1].Subject) && !w.released[seq] && (inFlight == 1 || !m.seen[seq]) {
			w.t.Errorf("%d of key %s went out before %d was finished", a.Stream, key, seq)
		}
	}
	m.seen[a.Stream] = true
	h := heldByClient{client: to, ack: a}
	if !m.finishing[a.Stream] {
		h.until = time.Now().Add(w.cfg.AckWait)
	}
	m.held[a.Stream] = h
}

func (m *orderModel) keyOf(seq uint64) string {
	_, rest, _ := strings.Cut(m.w.store.list[seq-1].Subject, ".")
	key, _, _ := strings.Cut(rest, ".")
	return key
}

// finish lets everything commit, acknowledges all further deliveries and checks that no message was
// skipped.
func (m *orderModel) finish() {
	w := m.w
	w.set(func() { w.stalled = false })
	w.commit()
	w.settle()
	for range 5000 {
		if w.run.Status().AckPending == 0 && w.run.pendingCount() == 0 {
			break
		}
		w.run.Pull(PullRequest{Reply: "in", Body: []byte(`{"batch":100,"expires":500000000}`)})
		w.settle()
		for m.holdsAny() {
			m.ackSome("")
		}
		w.after(600 * time.Millisecond)
	}
	for _, msg := range w.store.list {
		if msg.Seq != 0 && w.state.Filter.Match(msg.Subject) && !w.released[msg.Seq] {
			w.t.Errorf("message %d on %s was left out; it was delivered: %t", msg.Seq, msg.Subject, m.seen[msg.Seq])
		}
	}
	o := w.run.order
	if len(o.keys)+len(o.pending)+o.lagging+o.queued > 0 || o.waiting != 0 {
		w.t.Errorf("%d keys, %d pending, %d waiting with %d messages are left", len(o.keys), len(o.pending), o.lagging, o.waiting)
	}
	w.after(time.Second) // skipped messages are replicated with a delay
	if w.state.AckFloor != w.state.Delivered || len(w.state.WaitingKeys()) > 0 {
		w.t.Errorf("ack floor %v, delivered %v, waiting %v", w.state.AckFloor, w.state.Delivered, w.state.WaitingKeys())
	}
}

func (m *orderModel) holdsAny() bool {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	return len(m.held) > 0
}
