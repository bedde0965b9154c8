package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/state/meta"
)

// Limits within which a cluster has to be live again after everything healed.
const (
	formTime  = 20 * time.Second
	aliveTime = 30 * time.Second
)

// Run plays one schedule and returns the promises that were broken.
func Run(o Options) []string {
	w := newWorld(o)
	if w.startAll() && w.form() {
		w.play()
		if w.heal() {
			w.becomeLive()
		}
	}
	w.stopAll()
	return w.failures()
}

// form waits for the meta group. Half of the runs with faults then create the streams and consumers
// amid the faults. All other runs create most of them here, and so do runs with jobs, whose stream
// may keep a message only for the consumers that exist.
func (w *world) form() bool {
	if !w.eventually(formTime, func() bool { return w.metaLeader() != nil }) {
		w.fail("no meta leader within %v", formTime)
		return false
	}
	first := len(w.history.asks) - 1 - w.rand.IntN(2) // the remaining requests are sent later
	if w.options.Stock {
		first = len(w.history.asks) // stock workers start only when their consumers exist
	} else if w.options.Faults && !w.options.Jobs && !w.options.Lines && w.chance(50) {
		return true
	}
	if !w.eventually(formTime, func() bool { w.history.askNext(w.someNode(), first); return w.history.made(first) }) {
		w.fail("stream and consumers were not made within %v", formTime)
		return false
	}
	return true
}

// metaLeader is the node that leads the meta group and knows of all nodes.
func (w *world) metaLeader() *node {
	for _, n := range w.upNodes() {
		known := 0
		n.life.js().View(func(s *meta.State) { known = len(s.Nodes()) })
		if known == len(w.nodes) && n.life.js().MetaLeader().Here {
			return n
		}
	}
	return nil
}

// leader returns the node that leads the stream. If two nodes believe that they lead, it returns
// the later one in the list of nodes.
func (w *world) leader() (leader *node) {
	for _, n := range w.upNodes() {
		if s := n.life.stream(); s != nil && s.Ready() {
			leader = n
		}
	}
	return leader
}

// lookEvery is the number of steps between two checks of the replicas' state.
const lookEvery = 20

// play runs the random part.
func (w *world) play() {
	for step := range w.options.Steps {
		// Each step has its own random source, so its draws do not depend on earlier steps.
		w.rand = rand.New(rand.NewPCG(w.options.Seed, uint64(step)))
		w.step()
		if step%lookEvery == 0 {
			w.checks.look()
		}
		if w.chance(2) {
			sleep(w.between(time.Second, 5*time.Second))
		} else {
			sleep(w.between(time.Millisecond, 80*time.Millisecond))
		}
	}
}

func (w *world) step() {
	if p := w.rand.IntN(100); p < 12 && w.options.Faults {
		w.fault()
		return
	}
	w.act()
}

// act performs a random action of a client or an operator.
func (w *world) act() {
	n := w.someNode()
	if n == nil {
		return
	}
	h := &w.history
	if s := w.favouredSide(); s != nil {
		s.step(n)
		return
	}
	if w.chance(20) {
		h.askNext(n, len(h.asks)-w.rand.IntN(2))
	}
	c := h.clients[w.rand.IntN(len(h.clients))]
	switch p := w.rand.IntN(100); {
	case p < 14:
		w.sides[w.sideNames[w.rand.IntN(len(w.sideNames))]].step(n)
	case p < 48:
		for range 1 + w.rand.IntN(8) {
			h.publisher.publish(n)
		}
	case p < 65:
		h.pull(n, c, 1+w.rand.IntN(20), w.between(200*time.Millisecond, 3*time.Second))
	case p < 90:
		h.handle(n, c, false)
	case p < 94:
		h.publisher.retry(n)
		h.retryAcks(n)
	case p < 96 && w.scales:
		h.scale()
	case p < 96 && w.cluster != "":
		h.move()
	default:
		w.stepDown(n)
	}
}

// favouredSide draws a side to which the options give extra steps. It returns nil for an ordinary
// step.
func (w *world) favouredSide() side {
	switch o := &w.options; {
	case o.Acking && w.chance(70):
		return w.sides[[]string{"hand", "bank"}[w.rand.IntN(2)]]
	case o.Dying && w.chance(70):
		return w.sides["dead"]
	case o.JobCalls && w.chance(70):
		return w.sides["calls"]
	case o.Flows && w.chance(70):
		return w.sides["flows"]
	case o.Crashing && w.chance(70):
		return w.sides["crash"]
	case o.Leaving && w.chance(70):
		return w.sides["leave"]
	case o.Jobs && w.chance(80):
		return w.sides["jobs"]
	case o.Rushing && w.chance(20):
		return w.sides["rush"]
	case o.Stock && w.chance(40):
		return w.sides["stock"]
	case o.Devices && w.chance(70):
		return w.sides["fleet"]
	case o.Leaf && w.chance(25):
		return w.sides["edge"]
	case o.Lines && w.chance(40):
		return w.sides["ticks"]
	case o.Suspending && w.chance(20):
		return w.sides["interest"]
	}
	return nil
}

// stepDown transfers the leadership of a stream or of the meta group, or calls operate.
func (w *world) stepDown(n *node) {
	s := n.life.stream()
	switch p := w.rand.IntN(4); {
	case p == 0:
		var nodes []*meta.Node
		n.life.js().View(func(s *meta.State) { nodes = s.Nodes() })
		if len(nodes) > 1 {
			// Fails if n does not lead.
			_ = n.life.js().Meta().TransferLeader(nodes[w.rand.IntN(len(nodes))].ID)
		}
	case p == 1 && s != nil:
		if other := n.life.streamNamed(w.streams[w.rand.IntN(len(w.streams))]); other != nil {
			s = other
		}
		if voters := s.Voters(); len(voters) > 1 {
			_ = s.Group().TransferLeader(voters[w.rand.IntN(len(voters))].ID)
		}
	default:
		w.operate(n)
	}
}

// heal ends all faults. It returns false if a node cannot start.
func (w *world) heal() bool {
	w.logf("heal: %s", w.history.summary())
	w.network.Heal()
	w.shortenLines()
	if !w.startAll() || !w.replaceDamaged() {
		return false
	}
	for _, n := range w.servers() {
		n.resume()
		n.life.frames.set(0)
		n.disk.setSlow(time.Millisecond)
		n.disk.hang.end()
	}
	w.history.mu.Lock()
	defer w.history.mu.Unlock()
	w.history.insist(nil)
	return true
}

// becomeLive lets the clients finish their work and waits until the replicas agree, which must
// happen within aliveTime. Then it runs the final checks.
func (w *world) becomeLive() {
	began := now()
	left := ""
	live := func() bool {
		left = w.settle()
		return left == ""
	}
	if !w.eventually(aliveTime, live) {
		w.fail("not live within %v: %s", aliveTime, left)
		w.describe()
	}
	w.logf("live after %v", now().Sub(began))
	// A message whose ack was confirmed must not be redelivered, however long the clients wait.
	for range 5 {
		w.pullAll()
		sleep(time.Second)
		for _, c := range w.history.clients {
			w.history.handle(w.someNode(), c, true)
		}
	}
	const lostServer = time.Minute // how long a consumer waits for the clients of a lost server
	if !w.eventually(lostServer+briefThreshold+aliveTime, w.briefGone) {
		w.fail("a consumer that nobody uses is still there")
	}
	w.checks.look()
	w.checks.finally()
	for _, name := range w.sideNames {
		w.sides[name].check()
	}
}

// settle performs one round of the clients' remaining work, and describes the work that is still
// left.
func (w *world) settle() string {
	n := w.someNode()
	h := &w.history
	h.askNext(n, len(h.asks))
	h.publisher.retry(n)
	h.retryAcks(n)
	w.pullAll()
	sleep(200 * time.Millisecond)
	for _, c := range h.clients {
		h.handle(n, c, true)
	}
	sleep(100 * time.Millisecond)
	return cmp.Or(w.unsettled(), w.sidesUnsettled())
}

// briefGone reports whether all replicas have deleted the unused ephemeral consumers.
func (w *world) briefGone() bool {
	gone := w.leader() != nil
	w.eachReplica(streamName, func(_ *node, s *replica.Stream) {
		gone = gone && !slices.ContainsFunc(w.history.clients, func(c *client) bool { return c.brief && s.ConsumerInfo(c.name) != nil })
	})
	return gone
}

func (w *world) pullAll() {
	for _, c := range w.history.clients {
		if c.brief {
			continue
		}
		w.history.pull(w.someNode(), c, 100, 300*time.Millisecond)
	}
}
