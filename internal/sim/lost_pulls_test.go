package sim

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// stock is a side with workers of all libraries on every server. Whatever happens to other servers
// and to links, each of them receives messages again at the end.
type stock struct {
	world     *world
	workers   []*stockWorker
	published int
	healedAt  int // the number of the first message after all faults
}

func newStock(w *world) side { return &stock{world: w} }

func (s *stock) streams() []api.StreamConfig {
	cfg := plainStream(stockStream, "stock", min(s.world.options.Nodes, 3))
	if s.world.options.Clusters > 1 {
		cfg.Placement = &api.Placement{Cluster: nameOfCluster(0)}
	}
	return []api.StreamConfig{cfg}
}

func (s *stock) consumers() []api.ConsumerCreateRequest { return stockConsumers() }
func (s *stock) heard(*life, string, *message)          {}

func (s *stock) publish(n *node, count int) {
	for range count {
		s.published++
		n.say("stock", "", nil, []byte(strconv.Itoa(s.published)))
	}
}

func (s *stock) step(n *node) {
	s.publish(n, s.world.rand.IntN(stockBuffer))
	own := n.life.streamNamed(stockStream)
	exist := own != nil && !slices.ContainsFunc(libraries, func(l library) bool { return own.ConsumerInfo(l.name) == nil })
	if exist && !slices.ContainsFunc(s.workers, func(w *stockWorker) bool { return w.life == n.life }) {
		s.workers = append(s.workers, s.world.hireStock(n.life)...)
	}
}

func (s *stock) unsettled(n *node) string {
	if s.healedAt == 0 {
		s.healedAt = s.published + 1
	}
	s.workers = slices.DeleteFunc(s.workers, func(w *stockWorker) bool { return w.life.ending.Load() })
	if names := behind(s.workers, s.healedAt); names != nil || len(s.workers) == 0 {
		s.step(n)
		return fmt.Sprintf("of %d workers, %v stand still", len(s.workers), names)
	}
	return ""
}

func (s *stock) check() {} // the workers judge each status, and unsettled judges the end

// TestStockWorkers runs schedules with workers of all libraries.
func TestStockWorkers(t *testing.T) {
	runSchedules(t, func(o *Options) { o.Stock, o.Steps = true, 150 })
}

// loss is a story in which workers lose their pulls. Their consumers run on the first node.
type loss struct {
	name    string
	options Options
	at      int // the index of the workers' server
	// happen returns when the servers have noticed the fault, and could serve the workers again.
	happen func(s *stock, nodes []*node)
}

const noticeSilence = 4 * time.Second

var losses = []loss{
	{"kill", Options{Nodes: 3}, 1, func(_ *stock, n []*node) { n[0].crash(false, 0) }},
	{"silent server", Options{Nodes: 3}, 1, func(_ *stock, n []*node) {
		n[0].suspend()
		sleep(noticeSilence)
	}},
	{"broken route", Options{Nodes: 3}, 1, func(s *stock, n []*node) {
		s.world.network.SetCut(n[0].name, n[1].name, true)
		s.world.network.SetCut(n[1].name, n[0].name, true)
		sleep(noticeSilence)
	}},
	{"mended route", Options{Nodes: 3}, 1, func(s *stock, n []*node) { s.cut(n[0], n[1], 12*time.Second) }},
	{"cut connection", Options{Nodes: 3}, 1, func(s *stock, n []*node) {
		eachWorker(s.workers, func(w *stockWorker) { w.conn.close() })
		sleep(100 * time.Millisecond)
		s.reconnect(n[1])
	}},
	{"kill of the own server", Options{Nodes: 3}, 1, func(s *stock, n []*node) {
		s.killOwn(n[1])
		s.reconnect(n[2])
		s.world.startNode(n[1])
	}},
	{"kill of the own server with the consumer", Options{Nodes: 3}, 0, func(s *stock, n []*node) {
		s.killOwn(n[0])
		s.reconnect(n[2])
	}},
	{"return to the restarted server", Options{Nodes: 3}, 0, func(s *stock, n []*node) {
		s.killOwn(n[0])
		s.world.startNode(n[0])
		s.reconnect(n[0])
		sleep(time.Second)
	}},
	{"restart of all", Options{Nodes: 3}, 0, func(s *stock, n []*node) { s.restartAll(n, (*node).stop) }},
	{"kill of all", Options{Nodes: 3}, 0, func(s *stock, n []*node) { s.restartAll(n, s.killOwn) }},
	{"restart of a single server", Options{Nodes: 1}, 0, func(s *stock, n []*node) { s.restartAll(n, (*node).stop) }},
	{"kill of a single server", Options{Nodes: 1}, 0, func(s *stock, n []*node) { s.restartAll(n, s.killOwn) }},
	{"rolling restart", Options{Nodes: 3}, 0, func(s *stock, nodes []*node) {
		for i, n := range nodes {
			n.stop()
			s.reconnect(nodes[(i+1)%3])
			s.world.startNode(n)
			sleep(2 * time.Second)
		}
	}},
	{"kills of the hubs", Options{Nodes: 3, Leaf: true}, 3, func(s *stock, nodes []*node) {
		for _, n := range nodes[:3] {
			n.crash(false, 0)
			sleep(3 * time.Second)
			s.world.startNode(n)
			sleep(2 * time.Second)
		}
	}},
	{"move behind a gateway", Options{Nodes: 6, Clusters: 2}, 3, func(s *stock, n []*node) { s.runOn(n[1]) }},
	{"kill behind a gateway", Options{Nodes: 6, Clusters: 2}, 3, func(_ *stock, n []*node) { n[0].crash(false, 0) }},
}

// cut cuts the line between two nodes for a time, and lets them link again.
func (s *stock) cut(a, b *node, d time.Duration) {
	s.world.network.SetCut(a.name, b.name, true)
	s.world.network.SetCut(b.name, a.name, true)
	sleep(d)
	s.world.network.Heal()
	s.world.eventually(formTime, func() bool { return a.life.js().Linked(b.life.js().ID()) })
}

// killOwn kills the workers' server. They hear nothing of what its goroutines still do.
func (s *stock) killOwn(n *node) {
	eachWorker(s.workers, func(w *stockWorker) { w.conn.closed.Store(true) })
	n.crash(false, 0)
}

// restartAll ends all servers before it starts any. The workers return to the last one.
func (s *stock) restartAll(nodes []*node, end func(*node)) {
	for _, n := range nodes {
		end(n)
	}
	sleep(time.Second)
	for _, n := range nodes {
		s.world.startNode(n)
	}
	s.reconnect(nodes[len(nodes)-1])
}

func (s *stock) reconnect(n *node) {
	for _, w := range s.workers {
		w.connect(n.life)
	}
}

// runOn moves all consumers to a node.
func (s *stock) runOn(n *node) {
	for _, l := range libraries {
		moved := func() bool {
			if own := n.life.streamNamed(stockStream); own != nil && own.Runner(l.name) != nil {
				return true
			}
			body := base.JSON(map[string]any{"placement": map[string]string{"preferred": n.name}})
			n.say(apiPrefix+"CONSUMER.LEADER.STEPDOWN."+stockStream+"."+l.name, "_INBOX."+n.name+".op.move", nil, body)
			sleep(100 * time.Millisecond)
			return false
		}
		if !s.world.eventually(formTime, moved) {
			s.world.fail("consumer %s does not move to %s", l.name, n.name)
		}
	}
}

// play lets the loss happen to partly served pulls. When the stream takes messages again, all
// workers receive them within a second, and then exactly as many as each believes to have asked
// for.
func (s *stock) play(l loss) {
	w, publisher := s.world, s.world.nodes[min(2, l.options.Nodes-1)]
	s.runOn(w.nodes[0])
	sleep(2 * time.Second) // a leaf node links meanwhile
	s.workers = w.hireStock(w.servers()[l.at].life)
	s.publish(publisher, stockBuffer+3)
	sleep(time.Second)
	l.happen(s, w.servers())
	next, stored := s.published+1, w.lastOf(stockStream)
	stores := func() bool {
		s.publish(publisher, 1)
		return w.lastOf(stockStream) > stored
	}
	if !w.eventually(formTime, stores) {
		w.fail("the stream takes no messages")
	}
	flows := func() bool {
		s.publish(publisher, 1)
		return behind(s.workers, next) == nil
	}
	if !w.eventually(time.Second, flows) {
		w.fail("%v stand still", behind(s.workers, next))
	}
	sleep(time.Second)
	eachWorker(s.workers, func(worker *stockWorker) { worker.resting = true })
	s.publish(publisher, 4*stockBuffer)
	sleep(2 * time.Second)
	eachWorker(s.workers, func(worker *stockWorker) {
		if worker.open != 0 || worker.extra > 0 {
			w.fail("%s lacks %d messages that it has asked for, and got %d others", worker.name, worker.open, worker.extra)
		}
	})
}

func TestLostPulls(t *testing.T) {
	for _, l := range losses {
		t.Run(l.name, func(t *testing.T) {
			eachSeed(t, *seeds/5, func(t *testing.T, seed uint64) {
				synctest.Test(t, func(t *testing.T) { runStock(t, seed, l.options, nil, func(s *stock) { s.play(l) }) })
			})
		})
	}
}

// runStock plays a story with the stream and the consumers of stock. change may be nil.
func runStock(t *testing.T, seed uint64, o Options, change func(*world, []api.ConsumerCreateRequest), play func(*stock)) {
	o.Seed, o.Wait, o.Logf, o.Debug = seed, synctest.Wait, t.Logf, *debug
	w := newWorld(o)
	s := &stock{world: w}
	w.history.asks = []*ask{{subject: "STREAM.CREATE." + stockStream, body: s.streams()[0]}}
	consumers := s.consumers()
	if change != nil {
		change(w, consumers)
	}
	for _, c := range consumers {
		w.history.asks = append(w.history.asks, &ask{subject: "CONSUMER.CREATE." + stockStream + "." + c.Config.Name, body: c})
	}
	made := func() bool {
		w.history.askNext(w.nodes[0], len(w.history.asks))
		return w.history.made(len(w.history.asks))
	}
	if w.startAll() && w.form() && w.eventually(formTime, made) {
		play(s)
	} else {
		w.fail("the consumers were not made")
	}
	w.stopAll()
	for _, f := range w.failures() {
		t.Error(f)
	}
}
