package sim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

// TestLastCopy moves a replica off a server that is down. Then some or all of the stream's servers
// die, and the first server returns and restarts. These promises hold:
//
//   - the server keeps and reports its copy while any of the stream's servers is down;
//   - it deletes the copy when they all work again, or when the stream is deleted;
//   - if they are given up and the stream begins again, it saves the copy with all its messages.
func TestLastCopy(t *testing.T) {
	eachSeed(t, max(*seeds/4, 4), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			l := &lastCopy{rollback: newRollback(t, seed, 7), stream: tenantStream{"A", "S"}}
			defer l.stopAll()
			l.moveOff()
			[]func(){l.othersReturn, l.othersAreGivenUp, l.streamIsDeleted, l.streamMovesBack}[seed%4]()
			for _, f := range l.failures() {
				t.Error(f)
			}
		})
	})
}

// TestCopyIsAheadOfTheSurvivor moves a replica off while another one is down and misses a term. The
// stream then has to continue from that stale replica, so the former replica must be saved.
func TestCopyIsAheadOfTheSurvivor(t *testing.T) {
	eachSeed(t, max(*seeds/8, 2), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			l := &lastCopy{rollback: newRollback(t, seed, 7), stream: tenantStream{"A", "S"}}
			defer l.stopAll()
			l.fill(3)
			stale := slices.DeleteFunc(l.holders(), func(n *node) bool { return n == l.first })[0]
			l.kill(stale)
			sleep(8 * time.Second)
			l.must(apiPrefix+"STREAM.LEADER.STEPDOWN.S", "")
			sleep(5 * time.Second)
			l.publish()
			l.evacuate()
			l.dead = slices.DeleteFunc(l.holders(), func(n *node) bool { return n == stale })
			for _, n := range l.dead {
				l.kill(n)
			}
			l.start(stale)
			l.giveUpDead()
			for _, f := range l.failures() {
				t.Error(f)
			}
		})
	})
}

// lastCopy is one run of TestLastCopy.
type lastCopy struct {
	*rollback
	stream tenantStream
	first  *node            // the server that the replica was moved off
	copy   msgstore.StoreID // that replica
	dead   []*node
	ids    map[*node]base.NodeID
}

func (l *lastCopy) await(what string, holds func() bool) {
	if !l.eventually(time.Minute, holds) {
		l.t.Fatalf("%s: not within a minute; %v", what, l.failures())
	}
}

func (l *lastCopy) must(subject, body string) {
	if _, ok := l.ask(l.stream.account, subject, []byte(body)); !ok {
		l.t.Fatalf("%s %s has failed", subject, body)
	}
}

func (l *lastCopy) assignment() *meta.Assignment {
	l.await("a meta leader", func() bool { return l.metaLeader() != nil })
	return l.metaLeader().life.js().AssignmentOf(l.stream.account, l.stream.name)
}

func (l *lastCopy) holders() []*node {
	nodes := l.assignment().Nodes()
	return slices.DeleteFunc(l.shuffled(), func(n *node) bool { return !slices.Contains(nodes, l.ids[n]) })
}

func (l *lastCopy) publish() {
	for range 1 + l.rand.IntN(20) {
		text := fmt.Sprint(l.stream.prefix(), len(l.acks), ">")
		l.must("S", text)
		l.acks = append(l.acks, tenantAck{text: text})
	}
}

// fill creates the stream with some messages, and chooses the first server.
func (l *lastCopy) fill(replicas int) {
	l.start(l.nodes...)
	l.awaitHealth()
	for _, n := range l.nodes {
		base.Put(&l.ids, n, n.life.js().ID())
	}
	l.must(apiPrefix+"STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","num_replicas":%d}`, replicas))
	l.publish()
	sleep(l.between(100*time.Millisecond, 5*time.Second))
	l.first = l.holders()[0]
	r, _, _ := l.assignment().ReplicaOn(l.ids[l.first])
	l.copy = msgstore.StoreID{Group: l.assignment().Group, Replica: r.ID}
}

func (l *lastCopy) moveOff() {
	l.fill(3)
	l.first.crash(l.chance(50), 0)
	sleep(8 * time.Second)
	l.evacuate()
}

func (l *lastCopy) evacuate() {
	l.must(apiPrefix+"STREAM.PEER.EVACUATE.S", `{"peer":"`+l.first.name+`"}`)
	l.await("the move", func() bool { return len(l.assignment().Leaving) == 0 })
}

// returnAlone kills count of the stream's servers, and starts the first server.
func (l *lastCopy) returnAlone(count int) {
	l.dead = l.holders()[:count]
	for _, n := range l.dead {
		l.kill(n)
	}
	l.start(l.first)
	for range l.rand.IntN(3) {
		sleep(l.between(0, 12*time.Second))
		l.first.crash(l.chance(50), l.rand.IntN(101))
		l.start(l.first)
	}
	sleep(20 * time.Second)
	if !l.hasCopy() || !l.reportsCopy() {
		l.fail("%d servers of the stream are down; %s has its copy: %t, and reports it: %t", count, l.first.name, l.hasCopy(), l.reportsCopy())
	}
}

func (l *lastCopy) hasCopy() bool {
	return slices.Contains(l.first.life.js().Services().Stores.FileDB.Stores(), l.copy)
}

func (l *lastCopy) reportsCopy() bool {
	return slices.ContainsFunc(l.first.life.js().Warnings(), func(w jetstream.Warning) bool { return strings.Contains(w.Error(), "A > S") })
}

func (l *lastCopy) awaitDeletion() {
	l.await("the deletion of the copy", func() bool { return !l.hasCopy() && len(l.first.life.js().Warnings()) == 0 })
}

func (l *lastCopy) othersReturn() {
	l.returnAlone(1 + l.rand.IntN(3))
	l.start(l.dead...)
	l.awaitDeletion()
}

func (l *lastCopy) streamIsDeleted() {
	l.returnAlone(3)
	l.propose(&meta.StreamDelete{Account: l.stream.account, Name: l.stream.name, Group: l.copy.Group})
	l.awaitDeletion()
}

// streamMovesBack assigns a fresh replica to the first server before it returns.
func (l *lastCopy) streamMovesBack() {
	l.propose(&meta.PeerRemove{Account: l.stream.account, Name: l.stream.name, Node: l.ids[l.holders()[0]], Replacement: l.ids[l.first]})
	delete(l.ids, l.first) // so that it is not among the servers to kill
	l.returnAlone(2)
	l.start(l.dead...)
	l.awaitDeletion()
}

func (l *lastCopy) othersAreGivenUp() {
	l.returnAlone(3)
	l.giveUpDead()
}

// giveUpDead lets the stream continue without the dead servers, and checks the saved copy.
func (l *lastCopy) giveUpDead() {
	for _, n := range l.dead {
		n.disk = newDisk(l.newRand())
		l.start(n)
		sleep(5 * time.Second)
	}
	l.must(apiPrefix+"STREAM.PEER.REMOVE.S", `{"peer":"`+l.dead[0].name+`"}`)
	l.awaitHealth()
	l.await("the copy leaves the store", func() bool { return !l.hasCopy() })
	kept := l.kept(l.first)
	for _, a := range l.acks {
		if !bytes.Contains(kept, []byte(a.text)) {
			l.fail("message %s is in no copy that %s reports", a.text, l.first.name)
		}
	}
}

func (l *lastCopy) propose(c meta.Body) {
	if r, err := l.metaLeader().life.js().Meta().Propose(l.t.Context(), c); err != nil || r.Err != nil {
		l.t.Fatal(err, r.Err)
	}
}
