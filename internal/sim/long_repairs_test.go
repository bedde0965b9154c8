package sim

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/protocol/api"
)

// TestLongRepairs plays stories in which copies last through other faults, and servers return that
// were given up. Beside the promises of the type healing, these hold:
//
//   - an operator who stops one server whenever all are healthy, or whenever --can-stop says yes,
//     never stops a replicated stream and loses no message, even if the server's disk is replaced;
//   - a stream whose majority runs and is connected takes messages.
func TestLongRepairs(t *testing.T) {
	basetest.Slow(t)
	playStories(t, map[string]func(*healing){
		"healthy": (*healing).operatorGoesByHealth, "can-stop": (*healing).operatorAsksFirst,
		"no-votes": (*healing).returnWithoutVotes, "three-of-five": (*healing).threeOfFiveRun,
		"farther": (*healing).returnsFarBehind, "nearer": (*healing).returnsBeforeTheCopyEnds,
		"growing": (*healing).growsDuringTheCopy,
	})
}

// electionTime is enough for the servers to notice a silent one, and to elect new leaders.
const electionTime = 6 * time.Second

// checkAvailable publishes to each replicated stream until it has an ack.
func (h *healing) checkAvailable(within time.Duration, when string) {
	end := now().Add(within)
	for _, name := range h.names {
		for name != "ONE" && !h.publish(name, 0) {
			if now().After(end) {
				h.t.Fatalf("stream %s takes no message %s", name, when)
			}
			sleep(100 * time.Millisecond)
		}
	}
}

// foundWithSlowLines starts five servers, between which a copy of S0 takes 20 seconds.
func (h *healing) foundWithSlowLines() {
	h.options.ShortLogs = h.chance(50)
	h.found(5)
	h.names = slices.DeleteFunc(h.names, func(name string) bool { return name == "ONE" })
	h.ask("A", apiPrefix+"STREAM.DELETE.ONE", nil)
	sleep(time.Second)
	clear(h.stores)
	h.create("MEMORY", 3, api.MemoryStorage)
	h.grow(20 * slowLine)
	for _, n := range h.nodes {
		h.slowDown(n)
	}
}

// maintain stops a server for so long that it may be replaced, and may give it a new disk.
func (h *healing) maintain(n *node, wipes bool) {
	h.look()
	h.logf("the operator stops %s; new disk: %t", n.name, wipes)
	n.stop()
	if wipes {
		n.disk = newDisk(h.newRand())
		delete(h.stores, n)
	}
	h.checkAvailable(electionTime, "after the operator has stopped "+n.name)
	h.grow(h.rand.IntN(8) * slowLine)
	h.pass(h.between(replaceAfter/2, 2*replaceAfter))
}

// voter draws a server that runs and has a member of S0.
func (h *healing) voter() *node {
	for {
		members := h.leader().life.js().AssignmentOf("A", "S0").Members
		if n := h.byID[members[h.rand.IntN(len(members))].Node]; n.up() {
			return n
		}
	}
}

func (h *healing) operatorGoesByHealth() {
	h.foundWithSlowLines()
	for step := range size(2, 4) {
		n := h.voter()
		h.maintain(n, step == 0 || h.chance(50))
		h.start(n)
		h.await(h.unhealthy)
	}
}

// unhealthy returns why a server that runs fails its probe, or "".
func (h *healing) unhealthy() string {
	for _, n := range h.upNodes() {
		if err := n.life.js().Healthy(); err != nil {
			return fmt.Sprint(n.name, ": ", err)
		}
	}
	return ""
}

// growsDuringTheCopy leaves a new replica with a few large entries to get after its snapshot.
func (h *healing) growsDuringTheCopy() {
	dead, spare := h.beginRepairOf(6 * slowLine)
	h.awaitCopy(spare)
	dead.disk = newDisk(h.newRand())
	delete(h.stores, dead)
	h.start(dead)
	h.grow(12 * slowLine)
	h.await(h.unhealthy)
	h.nodes[1].stop()
	h.checkAvailable(electionTime, "although all servers were healthy")
	h.network.Heal()
	h.start(h.nodes[1])
}

// operatorAsksFirst does not wait for the last server. Now and then a route is broken.
func (h *healing) operatorAsksFirst() {
	h.foundWithSlowLines()
	for range size(2, 4) {
		n, a, b := h.voter(), h.voter(), h.voter()
		setCut := func(cut bool) {
			h.network.SetCut(a.name, b.name, cut && a != b)
			h.network.SetCut(b.name, a.name, cut && a != b)
		}
		setCut(true)
		h.pass(electionTime)
		if h.needs(n) != "" {
			setCut(false)
			h.await(func() string { return h.needs(n) })
		}
		h.maintain(n, h.chance(50))
		setCut(false)
		h.start(n)
	}
}

// needs returns what keeps a server from being stopped, or "".
func (h *healing) needs(n *node) string {
	e, err := h.someNode().life.js().EffectsOfStop(n.name)
	if err != nil || e.Meta || len(e.Streams)+len(e.Silent) > 0 {
		return fmt.Sprintf("%s cannot stop: %+v, %v", n.name, e, err)
	}
	return ""
}

// returnWithoutVotes brings three servers back that have lost their votes, after two of the three
// voters have died. They see a majority of the voters that they know, and find no meta leader.
func (h *healing) returnWithoutVotes() {
	h.options.JetStream += `, unique_tag: "az:"`
	for i, n := range h.nodes {
		n.tag = fmt.Sprintf(`"az:%d"`, i/2)
	}
	h.found(6)
	for _, n := range h.nodes[:3] {
		h.die(n)
		h.pass(3 * replaceAfter)
	}
	h.die(h.nodes[3:5]...)
	sleep(electionTime)
	h.start(h.nodes[:3]...)
	sleep(30 * time.Second)
	all := h.names
	h.names = slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		return h.count(h.nodes[5].life.js().AssignmentOf("A", name).Members, h.works) < 2
	})
	for range 5 {
		h.checkAvailable(time.Second, "although its majority runs")
		sleep(3 * time.Second)
	}
	for _, n := range h.nodes[:3] {
		if !n.life.js().Meta().IsCurrent() {
			h.fail("%s still waits for a meta leader, and serves no stream", n.name)
		}
	}
	h.names = all
	h.start(h.nodes[3:5]...)
}

func (h *healing) threeOfFiveRun() {
	h.found(5)
	h.die(h.nodes[0])
	h.pass(4 * replaceAfter)
	h.die(h.nodes[1:3]...)
	h.start(h.nodes[0])
	h.leader()
	h.start(h.nodes[1:3]...)
}

// returnsFarBehind brings a server back during its repair, which needs longer than the new one.
func (h *healing) returnsFarBehind() {
	h.options.ShortLogs = true
	dead, spare := h.beginLongRepair()
	h.awaitCopy(spare)
	h.grow(16 * slowLine)
	for _, from := range h.nodes {
		h.network.SetRate(from.name, dead.name, slowLine/16)
	}
	h.start(dead)
	// With the shortest rounds, the copy uses half of its line and outlasts one wait.
	for _, enough := range []int{largeStream() * 2 / 3, math.MaxInt} {
		h.await(func() string {
			if snapshotBytes(spare) > enough || h.leader().life.js().AssignmentOf("A", "S0").VotesOn(spare.life.js().ID()) {
				return ""
			}
			if dead.life.js().Healthy() == nil && snapshotBytes(spare) < largeStream() {
				h.t.Fatalf("%s is healthy, although its vote does not work", dead.name)
			}
			return "the new replica does not vote"
		})
	}
	h.network.Heal()
}

// returnsBeforeTheCopyEnds brings a server back that lacks next to nothing. It keeps its replica.
func (h *healing) returnsBeforeTheCopyEnds() {
	dead, spare := h.beginLongRepair()
	h.awaitCopy(spare)
	h.start(dead)
	h.await(h.unhealed)
	if got := snapshotBytes(spare); got > largeStream()/2 || dead.life.js().Stream("A", "S0") == nil {
		h.fail("the move has continued for %d bytes", got)
	}
}
