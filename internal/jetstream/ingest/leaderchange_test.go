package ingest_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/raft/rafthost"
)

// check compares the answers that publishers received with the stored messages.
func (w *world) check() (wrong []string) {
	bad := func(format string, args ...any) { wrong = append(wrong, fmt.Sprintf(format, args...)) }
	if len(w.storedTwice) > 0 {
		bad("stored twice: %v", w.storedTwice)
	}
	for _, n := range w.nodes {
		if n.reserved != 0 && !n.dead {
			bad("%s counts %d bytes that do not wait", n.name(), n.reserved)
		}
		if n.numHolds != 0 && !n.dead {
			bad("%s holds %d deliveries for good", n.name(), n.numHolds)
		}
	}
	last := map[string]*published{}
	for _, p := range w.msgs {
		switch {
		case !p.answered && p.node.dead, p.err != "":
			continue
		case !p.answered:
			bad("%s has no answer", p.data)
			continue
		case w.stored[p.data] != p.seq:
			bad("%s was acknowledged at %d and is stored at %d", p.data, p.seq, w.stored[p.data])
		}
		if l := last[p.client]; l != nil && l.seq > p.seq {
			bad("%s is stored at %d, behind %s at %d", l.data, l.seq, p.data, p.seq)
		}
		last[p.client] = p
	}
	return wrong
}

// refused returns the errors that publishers received.
func (w *world) refused() (list []string) {
	for _, p := range w.msgs {
		if p.err != "" {
			list = append(list, p.data+": "+p.err)
		}
	}
	return list
}

// report fails the test if wrong is not empty. In verbose mode it also logs the trace.
func (w *world) report(seed int, events, wrong []string) {
	if len(wrong) == 0 {
		return
	}
	w.Errorf("seed %d, %v:\n%s", seed, events, strings.Join(wrong[:min(5, len(wrong))], "\n"))
	if testing.Verbose() {
		w.Log(strings.Join(w.trace, "\n"))
	}
}

func permutations(list []string) (all [][]string) {
	if len(list) < 2 {
		return [][]string{slices.Clone(list)}
	}
	for i := range list {
		rest := slices.Delete(slices.Clone(list), i, i+1)
		for _, p := range permutations(rest) {
			all = append(all, append([]string{list[i]}, p...))
		}
	}
	return all
}

// happen applies the named event to the world.
func (w *world) happen(event string) {
	former, next, other := w.nodes[0], w.nodes[1], w.nodes[2]
	w.note("EVENT %s", event)
	switch event {
	case "leader pauses":
		former.paused = true
	case "leader wakes":
		former.paused = false
	case "links to leader lost":
		w.lose(former, next)
		w.lose(former, other)
	case "publisher's link to leader lost":
		w.lose(former, other)
	case "next leader":
		w.elect(next)
	case "one after next":
		w.elect(other)
	case "leader again":
		w.elect(former)
	case "publisher's node lost":
		w.nodes[3].dead = true
		for _, n := range w.nodes[:3] {
			w.lose(w.nodes[3], n)
		}
	case "links are back":
		for i, a := range w.nodes {
			for _, b := range w.nodes[:i] {
				if !a.dead && !b.dead && !w.linked(a, b) {
					w.connect(a, b)
				}
			}
		}
	case "a second passes":
		for until := w.now.Add(time.Second); w.now.Before(until) && w.passTime(); {
		}
	default:
		w.Fatal(event)
	}
}

// run lets clients publish while the events happen, and then repairs all faults. It returns the
// violations that check finds.
func (w *world) run(events ...string) (wrong []string) {
	busy := func() {
		for range w.rng.IntN(60) {
			w.step()
		}
	}
	busy()
	for _, e := range events {
		w.happen(e)
		busy()
	}
	// Repair all faults.
	for _, n := range w.nodes {
		n.paused = false
	}
	w.settle(true)
	w.happen("links are back")
	w.note("all is well")
	for range 100 {
		w.step()
	}
	w.settle(true)
	return w.check()
}

// TestOrdersOfALeaderChange pauses and replaces a leader, and loses a publisher's node and the
// links to the leader. It runs every seventh order of these events, or every order with
// TEST_ROUNDS. Each publish must get an answer, and each publisher's acknowledged messages must be
// stored once and in order.
func TestOrdersOfALeaderChange(t *testing.T) {
	t.Parallel()
	events := []string{"leader pauses", "leader wakes", "links to leader lost", "next leader", "publisher's node lost", "a second passes"}
	orders := permutations(events)
	for seed := 0; seed < len(orders); seed += basetest.OneIn(7) { // odd, so the last events vary too
		order := orders[seed]
		w := newWorld(t, uint64(seed), 4)
		w.report(seed, order, w.run(order...))
	}
}

// TestStepDownCostsNothing changes the leader while all servers are healthy. Every message must be
// acknowledged.
func TestStepDownCostsNothing(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(10) {
		w := newWorld(t, uint64(seed), 4)
		wrong := w.run("next leader")
		wrong = append(wrong, w.run("leader again")...)
		w.report(seed, nil, append(wrong, w.refused()...))
	}
}

// TestRefusalIsLost lets a leader refuse messages, forward later messages, and lose its link to
// their publishers. A refused message must not be stored after a forwarded message that was
// published later.
func TestRefusalIsLost(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(20) {
		w := newWorld(t, uint64(seed), 4)
		w.refuses = true
		events := []string{"next leader", "publisher's link to leader lost"}
		w.report(seed, events, w.run(events...))
	}
}

// TestShortLossOfALink briefly loses the link between publishers and the leader, which keeps its
// leadership. Publishers do not wait for a timer, and only messages that were in transit without a
// message id are refused.
func TestShortLossOfALink(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(10) {
		w := newWorld(t, uint64(seed), 4)
		onTheirWay := w.loseLinkShortly()
		wrong := w.check()
		for i, p := range w.msgs {
			if p.err != "" && p.err != "no responders" && (i >= onTheirWay || strings.Contains(p.client, "id")) {
				wrong = append(wrong, p.data+": "+p.err)
			}
		}
		w.report(seed, nil, wrong)
	}
}

// loseLinkShortly cuts and restores a publisher's link to the leader while clients publish. It
// returns how many messages were published before the loss was noticed.
func (w *world) loseLinkShortly() (onTheirWay int) {
	publish := func() {
		for range 40 {
			w.step()
		}
	}
	publish()
	w.happen("publisher's link to leader lost")
	publish()
	w.settle(false)
	onTheirWay = len(w.msgs)
	publish()
	w.happen("links are back")
	publish()
	w.settle(false)
	return onTheirWay
}

// TestLeaderRestartsAndLeadsAgain restarts a leader so quickly that it is its own successor. The
// messages that other nodes have held meanwhile must not wait for a timer.
func TestLeaderRestartsAndLeadsAgain(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(10) {
		w := newWorld(t, uint64(seed), 4)
		w.happen("next leader")
		w.settle(true)
		old, publisher := w.leader, w.nodes[3]
		old.dead = true
		publisher.publish("id") // on its way when the leader is lost
		for _, n := range w.nodes {
			if n != old {
				w.lose(old, n)
			}
		}
		w.settle(false)
		publisher.publish("id")
		w.add(old.id)
		restarted := w.nodes[4]
		restarted.heard = w.term // it hears of no other leader
		w.happen("links are back")
		w.settle(false)
		w.elect(restarted)
		w.settle(false)
		w.report(seed, nil, append(w.check(), w.refused()...))
	}
}

// TestLeaderIsElectedAgain lets a leader lose a link and its leadership, and win the next term. The
// messages that wait for it are stored, whether the link returns before the election or with it.
func TestLeaderIsElectedAgain(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(10) {
		w := newWorld(t, uint64(seed), 4)
		leader, publisher := w.leader, w.nodes[3]
		w.lose(leader, publisher)
		publisher.publish("id") // lost with the link
		w.settle(false)
		publisher.publish("id")
		publisher.publish("")
		leader.lead = rafthost.LeaderInfo{Term: w.term}
		leader.in.LeadershipLost()
		w.happen("links are back")
		if seed%2 == 0 {
			w.settle(false)
		} else { // the publisher's node hears of the new term before it reports the link
			e := leader.endTo(publisher.id)
			e.queue = e.queue[:len(e.queue)-1]
		}
		w.elect(leader)
		w.settle(false)
		w.report(seed, nil, append(w.check(), w.refused()...))
	}
}

// TestShortLossWithRefusals briefly loses the link to a leader that refuses some messages. A
// message whose refusal was lost must not be stored after a later message.
func TestShortLossWithRefusals(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(10) {
		w := newWorld(t, uint64(seed), 4)
		w.refuses = true
		w.loseLinkShortly()
		w.report(seed, nil, w.check())
	}
}

// TestShortLossWithShortWindow briefly loses the link to a stream that forgets message ids before
// the link is restored. No message may be stored twice.
func TestShortLossWithShortWindow(t *testing.T) {
	t.Parallel()
	for seed := range basetest.Rounds(10) {
		w := newWorld(t, uint64(seed), 4)
		w.duplicates = time.Millisecond
		w.leader.in.ConfigChanged()
		w.loseLinkShortly()
		w.report(seed, nil, w.check())
	}
}

var (
	seeds = flag.Int("seeds", 25, "random runs with several leader changes; TEST_ROUNDS times as many")
	seed  = flag.Int("seed", -1, "the only one of them")
)

// TestManyLeaderChanges runs up to five overlapping leader changes, mixed with other faults.
// Messages must stay in order, and each publish must get an answer.
func TestManyLeaderChanges(t *testing.T) {
	t.Parallel()
	changes := []string{"next leader", "one after next", "leader again"}
	faults := []string{
		"leader pauses", "leader wakes", "links to leader lost", "publisher's link to leader lost", "links are back",
		"publisher's node lost", "a second passes",
	}
	first, end := 0, *seeds*basetest.Rounds(1)
	if *seed >= 0 {
		first, end = *seed, *seed+1
	}
	for seed := first; seed < end; seed++ {
		rng := rand.New(rand.NewPCG(uint64(seed), 3))
		var events []string
		for range 1 + rng.IntN(5) {
			events = append(events, changes[rng.IntN(len(changes))])
		}
		for range rng.IntN(5) {
			events = slices.Insert(events, rng.IntN(len(events)+1), faults[rng.IntN(len(faults))])
		}
		w := newWorld(t, uint64(seed), 4)
		w.report(seed, events, w.run(events...))
	}
}
