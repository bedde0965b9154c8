package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// healing is one run of TestHealing. Its driver publishes to all streams while it waits, and checks
// after each step that:
//
//   - a stream never has fewer wanted replicas or voters than it is configured for;
//   - no change of a stream's voters lowers the number of those that work;
//   - a stream of one replica stays where it is;
//   - a server deletes a file replica only while running servers have its messages;
//   - the meta group has at least three voters, and all its replicas compute the same state.
//
// At the end, each replica has all acknowledged messages, and nothing moves any more.
type healing struct {
	*rollback
	names []string
	byID  map[base.NodeID]*node
	// worked is when each server last ran and was not cut off.
	worked map[*node]time.Time
	cutOff []*node
	voters map[string]votersAt
	// stores has the last sequence of each server's file replicas that have voted.
	stores map[*node]map[msgstore.StoreID]uint64
}

// votersAt are the voters of a stream at an index of its log.
type votersAt struct {
	list  []base.Replica
	index uint64
}

// noticeTime is how long servers may act as if a server that has just failed still worked.
const noticeTime = 2 * time.Second

func (h *healing) works(n *node) bool       { return n.runs() && !slices.Contains(h.cutOff, n) }
func (h *healing) seemsToWork(n *node) bool { return now().Sub(h.worked[n]) < noticeTime }

func (h *healing) count(list []base.Replica, is func(*node) bool) (count int) {
	for _, r := range list {
		if is(h.byID[r.Node]) {
			count++
		}
	}
	return count
}

func (h *healing) look() {
	h.options.Wait()
	for _, n := range h.upNodes() {
		base.Put(&h.byID, n.life.js().ID(), n)
		if h.works(n) {
			base.Put(&h.worked, n, now())
		}
	}
	for _, n := range h.upNodes() {
		h.checks.noteTerms(n)
		h.lookAtVoters(n)
	}
	for _, n := range h.upNodes() {
		h.lookAtStores(n)
	}
}

func (h *healing) lookAtVoters(n *node) {
	if js := n.life.js(); js.LeadsMeta() && len(js.MetaReplica().Voters()) < 3 {
		h.t.Fatalf("the meta group has the voters %v", js.MetaReplica().Voters())
	}
	for _, s := range n.life.js().AllStreams() {
		a, voters, before := s.Assignment(), s.Voters(), h.voters[s.Name()]
		if s.NodeOf(s.Replica()) != 0 && !s.InMemory() {
			stores := h.stores[n]
			base.Put(&stores, msgstore.StoreID{Group: a.Group, Replica: s.Replica()}, s.Store().Reader().State().LastSeq)
			base.Put(&h.stores, n, stores)
		}
		if !s.Leads() || s.Applied() <= before.index || a.Seed != nil {
			continue
		}
		want := a.Config.Replicas
		if len(a.Replicas) != want || len(voters) < want || want == 1 && !slices.Equal(a.Replicas, a.Initial) ||
			h.count(voters, h.seemsToWork) < min(want, h.count(before.list, h.works)) {
			h.t.Fatalf("stream %s had the voters %v, has %v, and wants %v", a.Name, before.list, voters, a.Replicas)
		}
		base.Put(&h.voters, a.Name, votersAt{voters, s.Applied()})
	}
}

func (h *healing) lookAtStores(n *node) {
	left := n.life.js().Services().Stores.Replicas(false) // after a crash, only a log may be left
	for id, last := range h.stores[n] {
		if slices.Contains(left, id) {
			continue
		}
		delete(h.stores[n], id)
		copies := 0
		for other, stores := range h.stores {
			for x, seq := range stores {
				if x.Group == id.Group && seq >= last && h.seemsToWork(other) {
					copies++
				}
			}
		}
		if copies < 2 {
			h.fail("%s has deleted %v, of which working servers have %d copies", n.name, id, copies)
		}
	}
}

// publish sends a message with some padding to a stream, and reports whether it was acknowledged.
func (h *healing) publish(name string, padding int) bool {
	s := tenantStream{"A", name}
	text := fmt.Sprint(s.prefix(), h.number, ">", strings.Repeat(".", padding))
	seq, ok := h.ask(s.account, name, []byte(text))
	if ok {
		h.acks = append(h.acks, tenantAck{tenantStream: s, seq: seq, text: text})
	}
	return ok
}

// pass lets time pass under load.
func (h *healing) pass(d time.Duration) { h.passInSteps(d, 100*time.Millisecond) }

// passInSteps publishes a message and checks the promises at each step.
func (h *healing) passInSteps(d, step time.Duration) {
	for end := now().Add(d); now().Before(end); sleep(step) {
		h.publish(h.names[h.rand.IntN(len(h.names))], 0)
		h.look()
	}
	for _, n := range h.upNodes() {
		n.life.js().View(func(s *meta.State) {
			h.checks.compare(stateKey{group: base.MetaGroup, index: s.Applied()}, stateHash{machine: s.Hash(), seenAt: n.life.name})
		})
	}
}

// await lets time pass under load until lacks returns the empty string.
func (h *healing) await(lacks func() string) {
	h.t.Helper()
	for end := now().Add(90 * time.Second); lacks() != ""; h.pass(300 * time.Millisecond) {
		if now().After(end) {
			h.t.Fatalf("%s; outlook %+v; %v", lacks(), h.leader().life.js().Meta().Outlook(), h.failures())
		}
	}
}

// leader waits for the meta leader among the servers that work.
func (h *healing) leader() *node {
	leads := func(n *node) bool { return h.works(n) && n.life.js().LeadsMeta() }
	if !h.eventually(time.Minute, func() bool { return slices.ContainsFunc(h.nodes, leads) }) {
		h.t.Fatal("no meta leader")
	}
	return h.nodes[slices.IndexFunc(h.nodes, leads)]
}

func (h *healing) assignments() (list []*meta.Assignment) {
	h.leader().life.js().View(func(s *meta.State) { list = s.Streams("A") })
	return list
}

// unhealed says what is not as it should be with the servers that work, or returns "".
func (h *healing) unhealed() string {
	h.look()
	working := len(slices.DeleteFunc(h.upNodes(), func(n *node) bool { return !h.works(n) }))
	if voters := h.leader().life.js().MetaReplica().Voters(); h.count(voters, h.works) != working || len(voters)/2 != max(working, 3)/2 {
		return fmt.Sprintf("%d servers work, and %v vote", working, voters)
	}
	for _, a := range h.assignments() {
		if h.count(a.Members, h.works) <= len(a.Members)/2 || a.Survey != nil {
			continue // it waits for its data
		}
		if a.Auto != nil || len(a.Leaving)+len(a.Lost) > 0 || h.count(a.Members, h.works) != min(a.Config.Replicas, working) {
			return "not whole: " + string(base.JSON(a))
		}
	}
	return ""
}

// layout describes where the replicas and the votes are.
func (h *healing) layout() string {
	text := fmt.Sprint(h.leader().life.js().MetaReplica().Voters())
	for _, a := range h.assignments() {
		if a.Storage() == api.FileStorage {
			text += fmt.Sprint(a.Replicas)
		} else { // a restart gives a memory replica a new ID
			text += fmt.Sprint(a.Nodes())
		}
	}
	return text
}

// movesNothing checks that the layout is the same after an event.
func (h *healing) movesNothing(what string, event func()) {
	before := h.layout()
	event()
	if after := h.layout(); after != before {
		h.fail("%s: %s has become %s", what, before, after)
	}
}

// judge checks the end of a run. The streams of one replica may be offline.
func (h *healing) judge() {
	h.await(h.unhealed)
	step := size(time.Second, 100*time.Millisecond)
	h.passInSteps(3*replaceAfter, step)
	h.movesNothing("at rest", func() { h.passInSteps(5*replaceAfter, step) })
	for _, a := range h.assignments() {
		if (len(a.Replicas) > 1 || h.count(a.Members, h.works) > 0) && !h.publish(a.Name, 0) {
			h.fail("stream %s takes no message", a.Name)
		}
	}
	h.create("LAST", 1, api.FileStorage)
	sleep(time.Second)
	for _, n := range h.upNodes() {
		held, js := h.held(n), n.life.js()
		for _, ack := range h.acks {
			if js.Stream("A", ack.name) != nil && !held[ack.text] {
				h.fail("%s lacks message %d of %s", n.name, ack.seq, ack.name)
			}
		}
		for id := range h.stores[n] {
			if js.ByStore(id) == nil {
				h.fail("%s still has its former replica %v", n.name, id)
			}
		}
		if linked, voters, _ := js.Meta().InSight(); linked <= voters/2 {
			h.fail("%s would tell clients that only %d of %d servers are connected", n.name, linked, voters)
		}
		if err := js.Healthy(); err != nil {
			h.fail("%s: %v", n.name, err)
		}
	}
}
