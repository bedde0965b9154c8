package runner

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// model checks the invariants that must hold under any schedule of events.
type model struct {
	w         *world
	rng       *rand.Rand
	onWire    map[uint64]int    // deliveries put on the wire, by stream sequence
	excused   map[uint64]int    // see excuseDoubts
	committed map[uint64]bool   // acknowledged by a committed ack
	acks      map[uint64]uint64 // the delivery count last seen, by stream sequence
}

// TestModel runs random schedules of stored and removed messages, pulls, acks of all kinds,
// timeouts, commits that come late or never, and changes of runner.
func TestModel(t *testing.T) {
	for seed := range uint64(12 * basetest.Rounds(1)) {
		for _, policy := range []api.AckPolicy{api.AckExplicit, api.AckAll} {
			t.Run(fmt.Sprint(policy, seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { runModel(t, seed, policy) })
			})
		}
	}
}

func runModel(t *testing.T, seed uint64, policy api.AckPolicy) {
	rng := rand.New(rand.NewPCG(seed, 1))
	cfg := api.ConsumerConfig{AckPolicy: policy, AckWait: time.Second}
	if seed%2 == 1 {
		cfg.MaxDeliver = 1 + rng.IntN(4)
	}
	if seed%3 == 1 {
		cfg.MaxAckPending = 1 + rng.IntN(20)
	}
	if seed%4 >= 2 {
		cfg.FilterSubjects = []string{"s.0", "s.2"}
	}
	w := newWorld(t, cfg)
	m := &model{w: w, rng: rng, onWire: map[uint64]int{}, excused: map[uint64]int{}, committed: map[uint64]bool{}, acks: map[uint64]uint64{}}
	w.onMsg = m.delivered
	w.applied = m.check
	w.refuseAtRandom(seed)
	for i := range 30 {
		release := func() {}
		if i%3 == 2 {
			release = w.occupySearcher()
		}
		for range 10 {
			m.event()
			w.settle()
		}
		release()
	}
	w.refuse(nil)
	m.heal()
	w.run.Close(CloseSilent)
	w.settle()
}

func (m *model) event() {
	w := m.w
	switch m.rng.IntN(14) {
	case 0, 1, 2:
		for range 1 + m.rng.IntN(5) {
			w.store.add(fmt.Sprint("s.", m.rng.IntN(3)), "x")
		}
		w.run.Stored()
	case 3, 4, 5:
		w.run.Pull(PullRequest{Reply: "in", Body: fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, 1+m.rng.IntN(10), m.rng.Int64N(3e9))})
	case 6, 7, 8:
		m.ackSome()
	case 9:
		w.set(func() { w.stalled = !w.stalled })
	case 10:
		w.commitN(m.rng.IntN(3))
	case 11:
		switch m.rng.IntN(8) {
		case 0:
			m.excuseDoubts()
			w.takeOver()
		case 1:
			m.excuseDoubts()
			w.replaceRunner()
		}
	default:
		time.Sleep(time.Duration(m.rng.IntN(1500)) * time.Millisecond)
	}
}

// excuseDoubts allows the next runner to repeat the last deliveries that are in doubt.
func (m *model) excuseDoubts() {
	m.w.state.AscendPending(0, func(p consumer.Pending) bool {
		if p.Time == consumer.MaybeSent && int(p.Deliveries) == m.w.cfg.MaxDeliver {
			m.excused[p.Seq]++
		}
		return true
	})
}

func (m *model) ackSome() {
	words := []string{"", "+ACK", "", "+ACK", "-NAK", `-NAK {"delay":700000000}`, "+WPI", "+TERM"}
	for _, a := range m.takeAcks() {
		word := words[m.rng.IntN(len(words))]
		a.Payload = []byte(word)
		if m.rng.IntN(2) == 0 {
			m.w.run.Ack(a)
		}
		// A client may answer the same delivery again, even after it is finished.
		if m.rng.IntN(2) == 0 {
			m.w.set(func() { m.acks[a.Stream] = max(m.acks[a.Stream], a.Deliveries) })
		}
	}
}

// takeAcks returns and clears the acks for the deliveries seen so far, in sequence order.
func (m *model) takeAcks() (list []Ack) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for _, seq := range slices.Sorted(maps.Keys(m.acks)) {
		list = append(list, Ack{Stream: seq, Deliveries: m.acks[seq]})
	}
	clear(m.acks)
	return list
}

// delivered records and checks a message that the runner has sent.
func (m *model) delivered(_, ack string) {
	a, ok := ParseAckTokens(strings.TrimPrefix(ack, "$JS.ACK.S.C."))
	if !ok {
		m.w.t.Errorf("reply subject %q", ack)
	}
	w := m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	m.onWire[a.Stream]++
	m.acks[a.Stream] = a.Deliveries
	limit := w.cfg.MaxDeliver
	if limit > 0 && m.onWire[a.Stream] > limit+m.excused[a.Stream] {
		w.t.Errorf("message %d was delivered %d times, the limit is %d", a.Stream, m.onWire[a.Stream], limit)
	}
	if m.committed[a.Stream] {
		w.t.Errorf("message %d was delivered again after its ack was committed", a.Stream)
	}
	if reserved := a.Deliveries == 1 && a.Stream <= w.state.Reserved; limit > 0 && !reserved && a.Consumer > w.state.Delivered.Consumer {
		w.t.Errorf("message %d went out with consumer sequence %d before that was committed (%d is)", a.Stream, a.Consumer, w.state.Delivered.Consumer)
	}
}

// check verifies the replicated state after a delta was applied. The caller holds mu.
func (m *model) check(c *consumer.Consumer) {
	for seq := range m.w.released {
		m.committed[seq] = true
	}
	if c.AckFloor.Stream > c.Delivered.Stream || c.AckFloor.Consumer > c.Delivered.Consumer {
		m.w.t.Errorf("ack floor %+v is beyond %+v", c.AckFloor, c.Delivered)
	}
	if limit := m.w.cfg.MaxAckPending; limit > 0 && c.NumAckPending() > limit {
		m.w.t.Errorf("%d messages pending, the limit is %d", c.NumAckPending(), limit)
	}
}

// heal lets everything commit, acknowledges all further deliveries and checks that no message was
// skipped.
func (m *model) heal() {
	w := m.w
	w.set(func() { w.stalled = false })
	w.commit()
	w.settle()
	quiet := 0
	for range 2000 {
		quiet++
		if w.run.Status().AckPending > 0 || w.run.pendingCount() > 0 {
			quiet = 0
		} else if quiet > 2 {
			break
		}
		w.run.Pull(PullRequest{Reply: "in", Body: []byte(`{"batch":1000,"expires":500000000}`)})
		w.after(600 * time.Millisecond)
		for _, a := range m.takeAcks() {
			w.run.Ack(a)
		}
		w.settle()
	}
	st := w.run.Status()
	if st.AckPending != 0 || st.Redelivered != 0 || w.run.deltas.uncommitted != 0 || w.state.NumAckPending() != 0 {
		w.t.Errorf("after everything was acked: %+v, %d pending in the replicated state", st, w.state.NumAckPending())
	}
	for _, msg := range w.store.list {
		wanted := w.state.Filter.Match(msg.Subject)
		if n := m.onWire[msg.Seq]; wanted && n == 0 && (w.cfg.MaxDeliver <= 0 || w.cfg.AckPolicy == api.AckAll) || !wanted && n > 0 {
			w.t.Errorf("message %d on %s was delivered %d times", msg.Seq, msg.Subject, n)
		}
	}
	if d, r := w.state.Delivered, w.run.state.Delivered; d.Consumer != r.Consumer || d.Stream != r.Stream {
		w.t.Errorf("runner stands at %+v, the replicated state at %+v", r, d)
	}
	if w.state.AckFloor.Stream < w.state.Delivered.Stream {
		w.t.Errorf("ack floor %+v, delivered %+v", w.state.AckFloor, w.state.Delivered)
	}
}
