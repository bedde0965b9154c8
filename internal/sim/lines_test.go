package sim

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/host/virtual"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// TestLines runs schedules on far, thin and stalling lines. No server fails, so no core message
// may be lost.
func TestLines(t *testing.T) {
	runSchedules(t, func(o *Options) { o.Nodes, o.Steps, o.Lines = 3, 200, true })
}

// longestStall is well beyond the silence after which JetStream gives a server up.
const longestStall = 9 * time.Second

// lineFault changes the shape of a line, or stalls lines while the clients continue.
func (w *world) lineFault(n *node) {
	other := w.nodes[(n.index+1+w.rand.IntN(len(w.nodes)-1))%len(w.nodes)]
	d := w.between(500*time.Millisecond, longestStall)
	switch w.rand.IntN(5) {
	case 0, 1:
		shape := virtual.Line{Delay: w.between(0, 150*time.Millisecond), Rate: []int{0, 125_000, 1_250_000}[w.rand.IntN(3)]}
		w.logf("the line between %s and %s is %+v", n.name, other.name, shape)
		w.network.SetLine(n.name, other.name, shape)
		return
	case 2:
		w.logf("the line between %s and %s stalls for %v", n.name, other.name, d)
		w.network.Stall(n.name, other.name, d)
	case 3:
		w.logf("the lines of %s stall for %v", n.name, d)
		w.partition(n)
	case 4:
		w.logf("the line from %s to %s stalls for %v", n.name, other.name, d)
		w.network.SetCut(n.name, other.name, true)
	}
	const steps = 10
	for range steps {
		sleep(d / steps)
		w.act()
	}
	w.network.Heal()
}

// shortenLines makes all lines near and wide again.
func (w *world) shortenLines() {
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			w.network.SetLine(a.name, b.name, virtual.Line{})
		}
	}
}

// ticks are numbered core messages from every server. Every subscriber receives all of them once,
// in the order of each server. So does a queue group whose only member is on the first server.
//
// The same clients publish to a stream without message ids. A stream must not store such a message
// when a line wakes up long after the client was told to publish it again.
type ticks struct {
	world *world

	mu       sync.Mutex
	sent     map[string]int    // by server
	received map[[2]string]int // by subscriber and server
	orders   int
	refused  map[string]time.Time // when an order got an error, by its payload
}

const ordersStream = "ORDERS"

func newTicks(w *world) side {
	return &ticks{world: w, sent: map[string]int{}, received: map[[2]string]int{}, refused: map[string]time.Time{}}
}

func (*ticks) streams() []api.StreamConfig {
	return []api.StreamConfig{plainStream(ordersStream, "orders", 1)}
}

func (k *ticks) attach(l *life) {
	l.client.subscribe("ticks.*", k.receiver(l.node.name))
	if l.node.index == 0 {
		l.client.subscribeInGroup("ticks.>", "group", k.receiver("group"))
	}
}

func (k *ticks) receiver(name string) func(*message) {
	return func(m *message) {
		k.mu.Lock()
		defer k.mu.Unlock()
		key := [2]string{name, strings.TrimPrefix(string(m.Subject), "ticks.")}
		number, _ := strconv.Atoi(string(m.Payload))
		if want := k.received[key] + 1; number != want {
			k.world.fail("%s receives tick %d of %s, not %d", name, number, key[1], want)
		}
		k.received[key] = number
	}
}

func (k *ticks) step(*node) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, n := range k.world.nodes {
		k.sent[n.name]++
		k.orders++
		n.say("ticks."+n.name, "", nil, []byte(strconv.Itoa(k.sent[n.name])))
		n.say("orders", fmt.Sprintf("_INBOX.%s.ticks.%d", n.name, k.orders), nil, []byte(strconv.Itoa(k.orders)))
	}
}

func (k *ticks) heard(_ *life, order string, m *message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !strings.Contains(string(m.Payload), `"error"`) && len(m.Payload) > 0 {
		return
	}
	k.refused[order] = now()
}

func (k *ticks) unsettled(*node) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for from, sent := range k.sent {
		for _, name := range []string{"n1", "n2", "n3", "group"} {
			if got := k.received[[2]string{name, from}]; got != sent {
				return fmt.Sprintf("%s has %d of the %d ticks of %s", name, got, sent, from)
			}
		}
	}
	return ""
}

func (k *ticks) check() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.world.eachContent(ordersStream, func(_ *node, _ *replica.Stream, list []msg.Message) {
		for _, m := range list {
			// A message that is on a slow line when the link ends may still arrive.
			if at, ok := k.refused[string(m.Data)]; ok && time.Unix(0, m.Time).Sub(at) > 2*time.Second {
				k.world.fail("order %s is stored %v after it was refused", m.Data, time.Unix(0, m.Time).Sub(at))
			}
		}
	})
}
