package sim

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
)

const (
	replaceAfter = 4 * time.Second
	rebalancing  = `, rebalance_after: "3s"`
)

// TestSchedulesWithHealing runs schedules in which servers are replaced after a second, so that
// most faults begin a repair and the next ones strike it.
func TestSchedulesWithHealing(t *testing.T) {
	runSchedules(t, func(o *Options) {
		o.Nodes, o.JetStream = 4+int(o.Seed%2), `replace_offline_after: "1s", rebalance_after: "1s"`
	})
}

// TestHealing plays stories in which no operator repairs the cluster. The type healing has the
// promises.
func TestHealing(t *testing.T) {
	basetest.Slow(t)
	playStories(t, map[string]func(*healing){
		"deaths": (*healing).threeOfFiveDie, "new-names": (*healing).allAreReplaced, "interrupted": (*healing).repairsAreInterrupted,
		"last-copy": (*healing).returnsToDeadHolders, "partition": (*healing).partitionLasts, "zone": (*healing).zoneIsDown,
		"cluster": (*healing).clusterIsDown, "full": (*healing).disksFill, "growth": (*healing).threeBecomeSix,
		"unnoticed": (*healing).movesGoUnnoticed, "maintenance": (*healing).maintenance,
	})
}

func playStories(t *testing.T, stories map[string]func(*healing)) {
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, *seeds/4, func(t *testing.T, seed uint64) {
				cryptotest.SetGlobalRandom(t, seed)
				synctest.Test(t, func(t *testing.T) {
					h := &healing{rollback: newRollback(t, seed, 6)}
					h.options.JetStream = fmt.Sprintf("replace_offline_after: %q", replaceAfter)
					defer h.stopAll()
					story(h)
					h.judge()
					for _, f := range h.failures() {
						t.Error(f)
					}
				})
			})
		})
	}
}

// found starts the first servers, and creates six replicated streams and one of one replica.
func (h *healing) found(servers int) {
	for _, n := range h.nodes[servers:] {
		n.spare = true
	}
	h.start(h.nodes[:servers]...)
	h.leader()
	sleep(5 * time.Second)
	for i := range 6 {
		h.create(fmt.Sprint("S", i), 3, api.FileStorage)
	}
	h.create("ONE", 1, api.FileStorage)
	h.pass(h.between(time.Second, 3*time.Second))
}

func (h *healing) create(name string, replicas int, storage api.Storage) {
	if _, ok := h.ask("A", apiPrefix+"STREAM.CREATE."+name, base.JSON(map[string]any{"name": name, "num_replicas": replicas, "storage": storage})); !ok {
		h.t.Fatalf("stream %s is not created", name)
	}
	h.names = append(h.names, name)
}

func (h *healing) add(nodes ...*node) {
	for _, n := range nodes {
		n.spare = false
		h.start(n)
	}
}

// victim draws a server that runs, and often the meta leader.
func (h *healing) victim() *node {
	if h.chance(40) {
		return h.leader()
	}
	return h.someNode()
}

// holder draws a server with a replica of the stream S0.
func (h *healing) holder() *node {
	return h.byID[h.leader().life.js().AssignmentOf("A", "S0").Nodes()[h.rand.IntN(3)]]
}

func (h *healing) die(nodes ...*node) {
	h.look()
	for _, n := range nodes {
		h.crash(n)
	}
}

func (h *healing) threeOfFiveDie() {
	h.found(5)
	h.create("MEMORY", 3, api.MemoryStorage)
	for range 3 {
		h.die(h.victim())
		h.await(h.unhealed)
		h.pass(time.Second)
	}
}

// allAreReplaced ends with the return of a server that knows none of the voters.
func (h *healing) allAreReplaced() {
	h.found(3)
	h.create("MEMORY", 3, api.MemoryStorage)
	for i := range 3 {
		h.die(h.nodes[i])
		h.pass(h.between(0, 3*replaceAfter))
		h.add(h.nodes[3+i])
		h.await(h.unhealed)
	}
	h.start(h.nodes[0])
}

// repairsAreInterrupted strikes repairs at each of their steps. The dead server returns with its
// disk then, and the new server or the meta leader may die at the same moment.
func (h *healing) repairsAreInterrupted() {
	h.found(5)
	for step := range 5 {
		dead := h.holder()
		id := dead.life.js().ID()
		h.die(dead)
		h.pass(replaceAfter / 2)
		h.slowDisks(30 * time.Millisecond)
		for end := now().Add(time.Minute); h.stepOfRepair(id) <= step; sleep(5 * time.Millisecond) {
			if now().After(end) {
				h.t.Fatalf("the repair does not get beyond step %d", step)
			}
		}
		down := []*node{dead}
		if other := []*node{nil, h.leader(), h.byID[h.leader().life.js().AssignmentOf("A", "S0").Nodes()[2]]}[h.rand.IntN(3)]; other != nil && other != dead {
			h.die(other)
			down = append(down, other)
		}
		for _, n := range down {
			h.start(n)
			h.pass(h.between(0, 2*replaceAfter))
		}
		h.slowDisks(time.Millisecond)
		h.await(h.unhealed)
		h.pass(replaceAfter)
	}
}

func (h *healing) slowDisks(d time.Duration) {
	for _, n := range h.nodes {
		n.disk.setSlow(d)
	}
}

// stepOfRepair returns how far the stream S0 is in leaving a server: 1 if the server is absent, 2
// if a new replica is wanted, 3 if that is a learner, 4 if it votes, and 5 if the meta group knows
// that.
func (h *healing) stepOfRepair(dead base.NodeID) int {
	h.look()
	js := h.leader().life.js()
	_, wanted, here := js.AssignmentOf("A", "S0").ReplicaOn(dead)
	hasLearner := func(n *node) bool {
		s := n.life.js().Stream("A", "S0")
		return s != nil && len(s.Group().Status().Learners) > 0
	}
	switch {
	case !here:
		return 5
	case h.count(h.voters["S0"].list, h.works) == 3:
		return 4
	case slices.ContainsFunc(h.upNodes(), hasLearner):
		return 3
	case !wanted:
		return 2
	case js.NodeByID(dead).Absent:
		return 1
	}
	return 0
}

// returnsToDeadHolders brings a replaced server back while a stream's new servers have no majority.
func (h *healing) returnsToDeadHolders() {
	h.found(6)
	first := h.holder()
	h.die(first)
	h.await(h.unhealed)
	nodes := h.leader().life.js().AssignmentOf("A", "S0").Nodes()
	others := []*node{h.byID[nodes[h.rand.IntN(2)]], h.byID[nodes[2]]}
	h.die(others...)
	h.pass(2 * noticeTime)
	h.start(first)
	h.await(h.unhealed)
	if after := h.leader().life.js().AssignmentOf("A", "S0").Nodes(); !slices.Equal(after, nodes) {
		h.fail("a stream without a majority has moved from %v to %v", nodes, after)
	}
	h.start(others...)
}

// cut separates some servers from the rest.
func (h *healing) cut(nodes ...*node) {
	h.cutOff = nodes
	for _, a := range h.nodes {
		for _, b := range h.nodes {
			h.network.SetCut(a.name, b.name, slices.Contains(nodes, a) != slices.Contains(nodes, b))
		}
	}
}

func (h *healing) partitionLasts() {
	h.found(5)
	for range 2 {
		h.cut(h.victim(), h.victim())
		h.await(h.unhealed)
		h.cut()
		h.await(h.unhealed)
	}
}

// zoneIsDown takes a zone away that no other can stand in for, and brings one of its servers back.
func (h *healing) zoneIsDown() {
	h.options.JetStream += `, unique_tag: "az:"`
	for i, n := range h.nodes {
		n.tag = fmt.Sprintf(`"az:%d"`, i/2)
	}
	h.found(6)
	zone := h.nodes[2*h.rand.IntN(3):][:2]
	h.movesNothing("a zone is down for a short time", func() {
		h.look()
		power := h.chance(50)
		for _, n := range zone {
			n.crash(power, 0)
		}
		h.pass(3 * replaceAfter)
	})
	h.pass(4 * replaceAfter)
	if o := h.leader().life.js().Meta().Outlook(); len(o.Obstacles) != 2 || o.Obstacles[0].Streams+o.Obstacles[1].Streams != 6 {
		h.fail("not all streams wait for their zone: %+v", o)
	}
	h.start(zone[0])
}

// clusterIsDown takes one of three clusters away for a long time.
func (h *healing) clusterIsDown() {
	h.options.Clusters = 3
	h.start(h.nodes...)
	h.awaitHealth()
	for i := range 6 {
		h.create(fmt.Sprint("S", i), 2, api.FileStorage)
	}
	h.movesNothing("a cluster is down", func() {
		h.die(h.nodes[:2]...)
		h.pass(7 * replaceAfter)
	})
	h.start(h.nodes[:2]...)
}

// fill adds about 2 MB to each replicated stream.
func (h *healing) fill() {
	for i := range 6 * 4 {
		h.publish(h.names[i%6], 500<<10)
	}
}

// awaitLoad waits until a server has from least to most replicas of replicated streams.
func (h *healing) awaitLoad(n *node, least, most int) {
	h.await(func() string {
		if has := n.life.js().Load().HAStreams; has < least || has > most {
			return fmt.Sprintf("%s has %d replicas", n.name, has)
		}
		return h.unhealed()
	})
}

// disksFill has a server die while the only other is full, and then fills a disk with replicas.
func (h *healing) disksFill() {
	h.options.JetStream += `, rebalance_after: "1h"`
	h.found(3)
	h.fill()
	h.nodes[3].disk.setFree(1 << 20)
	h.add(h.nodes[3])
	h.die(h.nodes[0])
	h.pass(4 * replaceAfter)
	if load := h.nodes[3].life.js().Load(); load.Streams > 0 {
		h.fail("a full server has %+v", load)
	}
	h.nodes[3].disk.setFree(1 << 29)
	h.await(h.unhealed)
	h.add(h.nodes[4])
	h.nodes[1].disk.setFree(1 << 20)
	h.awaitLoad(h.nodes[1], 0, 4)
	h.nodes[1].disk.setFree(1 << 29)
}

// threeBecomeSix restarts a server at about the time at which replicas move.
func (h *healing) threeBecomeSix() {
	h.options.JetStream += rebalancing
	h.found(3)
	h.fill()
	h.add(h.nodes[3:]...)
	h.slowDisks(50 * time.Millisecond)
	h.pass(h.between(3*time.Second, 6*time.Second))
	n := h.victim()
	h.die(n)
	h.start(n)
	h.slowDisks(time.Millisecond)
	h.pass(3 * replaceAfter)
	for _, n := range h.nodes {
		h.awaitLoad(n, 1, 5) // a few megabytes are no reason to begin again
	}
}

// movesGoUnnoticed publishes every few milliseconds while three servers become six. Each message
// must get its ack soon.
func (h *healing) movesGoUnnoticed() {
	h.options.JetStream += rebalancing
	h.found(3)
	h.fill()
	h.add(h.nodes[3:]...)
	h.pass(2 * time.Second)
	var unanswered atomic.Int64
	pause := size(6*time.Millisecond, 2*time.Millisecond)
	for i := range int(3 * time.Second / pause) {
		s, inbox, sent := tenantStream{"A", h.names[i%6]}, fmt.Sprint("_INBOX.timed.", i), now()
		c := h.clientOf(h.someNode().life, s.account)
		c.subscribe(inbox, func(m *message) {
			unanswered.Add(-1)
			if took := now().Sub(sent); took > 500*time.Millisecond || len(m.Payload) == 0 || bytes.Contains(m.Payload, []byte("error")) {
				h.fail("a publish to %s is answered after %v with %q", s.name, took, m.Payload)
			}
		})
		unanswered.Add(1)
		c.publish(s.name, inbox, nil, []byte(s.prefix()))
		sleep(pause)
		h.look()
	}
	for _, n := range h.nodes {
		if has := n.life.js().Load().HAStreams; has != 3 {
			h.fail("%s has %d replicas when the publishers end", n.name, has)
		}
	}
	h.pass(time.Second)
	if unanswered.Load() != 0 {
		h.fail("%d publishes have no answer", unanswered.Load())
	}
}

// maintenance does what must move nothing. In the end a hold expires.
func (h *healing) maintenance() {
	h.options.JetStream += rebalancing
	h.found(4)
	all := h.nodes[:4]
	h.movesNothing("a rolling restart", func() {
		for _, n := range all {
			n.stop()
			h.leader().life.host.Clock().SetAhead(time.Hour)
			h.pass(replaceAfter / 2)
			h.start(n)
			h.pass(replaceAfter)
		}
	})
	h.movesNothing("a restart of all", func() {
		h.die(all...)
		sleep(10 * replaceAfter)
		for _, n := range all {
			h.start(n)
			sleep(replaceAfter / 2)
		}
		h.pass(replaceAfter)
	})
	h.movesNothing("a pause of all", func() {
		for _, n := range all {
			n.suspend()
		}
		sleep(10 * replaceAfter)
		for _, n := range all {
			n.resume()
			sleep(replaceAfter / 4)
		}
		h.pass(2 * replaceAfter)
	})
	h.movesNothing("a hold", func() {
		n := h.victim()
		if err := h.leader().life.js().Meta().Hold(h.t.Context(), n.name, 6*replaceAfter); err != nil {
			h.t.Fatal(err)
		}
		h.die(n)
		h.pass(5 * replaceAfter)
	})
}
