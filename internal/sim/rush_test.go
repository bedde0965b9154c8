package sim

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
)

// rush is a stream whose consumer has max_deliver, and clients so fast that its runner reserves
// deliveries and delays acks. Faults come in the middle of their work. No delivery of a message may
// have the number of an earlier one, or exceed the limit.
type rush struct {
	world  *world
	stream api.StreamConfig

	mu   sync.Mutex
	seen map[rushDelivery]bool
}

type rushDelivery struct{ seq, number uint64 }

const (
	rushLimit    = 2
	rushConsumer = "fast"
)

func newRush(w *world) side {
	return &rush{world: w, stream: plainStream("RUSH", "rush.*", min(w.options.Nodes, 3)), seen: map[rushDelivery]bool{}}
}

func (r *rush) streams() []api.StreamConfig { return []api.StreamConfig{r.stream} }

func (r *rush) consumers() []api.ConsumerCreateRequest {
	return []api.ConsumerCreateRequest{{Stream: r.stream.Name, Config: api.ConsumerConfig{
		Name: rushConsumer, Durable: rushConsumer, FilterSubject: "*.wanted", AckPolicy: api.AckExplicit, AckWait: time.Second,
		MaxDeliver: rushLimit, MaxAckPending: 200, DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant,
	}}}
}

func (r *rush) step(n *node) {
	w := r.world
	for i := range 80 {
		n.say([]string{"rush.other", "rush.wanted"}[min(i%8, 1)], "", nil, nil)
	}
	for range 25 {
		r.pull(n, 2)
		sleep(4 * time.Millisecond)
	}
	r.pull(n, 5)
	if w.options.Faults && w.chance(50) {
		w.fault()
	}
}

func (r *rush) pull(n *node, batch int) {
	n.say(apiPrefix+"CONSUMER.MSG.NEXT."+r.stream.Name+"."+rushConsumer, fmt.Sprintf("_INBOX.%s.rush.pull.0", n.name), nil,
		fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, 100*time.Millisecond))
}

// heard acknowledges two messages in three. The others come until they reach the limit.
func (r *rush) heard(l *life, _ string, m *message) {
	if _, _, status := wire.Status(m.Header); status {
		return
	}
	a, ok := runner.ParseAckTokens(strings.TrimPrefix(string(m.Reply), ackPrefix+r.stream.Name+"."+rushConsumer+"."))
	r.mu.Lock()
	repeated := r.seen[rushDelivery{a.Stream, a.Deliveries}]
	r.seen[rushDelivery{a.Stream, a.Deliveries}] = true
	r.mu.Unlock()
	if !ok || repeated || a.Deliveries > rushLimit {
		r.world.fail("rush: delivery %s is malformed, beyond the limit, or came before: %t", m.Reply, repeated)
	}
	if a.Stream%3 > 0 {
		l.say(string(m.Reply), "", nil, nil)
	}
}

func (r *rush) unsettled(n *node) string {
	r.pull(n, 2000)
	left, exists := "", false
	r.world.eachReplica(r.stream.Name, func(_ *node, s *replica.Stream) {
		if info := s.ConsumerInfo(rushConsumer); info != nil {
			exists = true
			if info.NumPending > 0 || info.NumAckPending > 0 {
				left = fmt.Sprintf("%s has %d messages to come and %d acks pending", rushConsumer, info.NumPending, info.NumAckPending)
			}
		}
	})
	if !exists {
		return "there is no " + rushConsumer
	}
	return left
}

// check verifies, in a run without faults, that the runner has reserved deliveries, and that no
// message has lost its first delivery to a reservation.
func (r *rush) check() {
	if r.world.options.Faults {
		return
	}
	r.world.eachReplica(r.stream.Name, func(_ *node, s *replica.Stream) {
		s.View(func(m *groupstate.Machine) {
			if m.Level() < groupstate.RecentOpsLevel {
				r.world.fail("rush: no delivery was reserved")
			}
		})
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for d := range r.seen {
		if !r.seen[rushDelivery{d.seq, 1}] {
			r.world.fail("rush: message %d has lost its first delivery", d.seq)
		}
	}
}

// TestReservedDeliveries runs schedules with fast clients of a consumer that has max_deliver. The
// first has no faults.
func TestReservedDeliveries(t *testing.T) {
	runSchedules(t, func(o *Options) { o.Rushing, o.Steps, o.Faults = true, 120, o.Seed > 1 })
}
