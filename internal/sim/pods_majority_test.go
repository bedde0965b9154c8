package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// Most pods are replaced together, twice in a row, and then all of them.
func TestPodsReplacedTogether(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		for range 2 {
			most, _ := p.split()
			p.replace(most...)
			p.settle(10 * time.Second)
			p.check()
			if !p.warnsOfLoss() {
				p.t.Error("no server says that messages may be missing")
			}
		}
		p.replace(p.nodes...)
		p.settle(10 * time.Second)
		sleep(time.Second)
		p.createStreams()
	})
}

// Of two survivors, one has missed a stream and a message. The cluster waits for the other.
func TestPodsContinueFromTheFurthest(t *testing.T) {
	playPods(t, 5, func(p *pods) {
		most, rest := p.split()
		behind, ahead := rest[:1], rest[1:]
		p.cut(behind, append(most, ahead...), true)
		sleep(10 * time.Second)
		p.create(ahead[0], "LATE", 1, api.MemoryStorage)
		p.putConsumer(most[0], most[0].name, "kept")
		p.publish(ahead[0])
		p.wipe(most...)
		p.cut(behind, most, false)
		p.cut(ahead, most, true)
		p.start(most...)
		p.wantWaiting(behind[0], "came back with empty stores")
		p.network.Heal()
		p.settle(15 * time.Second)
		p.check()
		p.must(behind[0], "LATE", 0)
	})
}

// wantWaiting checks that no server gets a meta leader, and what a client of n is told.
func (p *pods) wantWaiting(n *node, text string) {
	p.t.Helper()
	sleep(10 * time.Second)
	if p.metaLeader() != nil {
		p.t.Fatal("the cluster has continued")
	}
	if err := p.try(n, apiPrefix+"STREAM.CREATE.X", plainStream("X", "X", 1)); !strings.Contains(fmt.Sprint(err), text) {
		p.t.Fatalf("%v, want %q", err, text)
	}
}

// succeed starts new pods on other hosts, in place of pods that keep running behind a partition.
func (p *pods) succeed(old []*node) (next []*node) {
	for _, n := range old {
		p.hosts++
		x := &node{world: p.world, index: n.index, name: n.name, tag: n.tag, memoryOnly: true, host: p.hosts, lives: 100 * p.hosts, disk: newDisk(p.newRand())}
		p.nodes[n.index], next = x, append(next, x)
		p.t.Cleanup(func() {
			if n.up() {
				n.stop()
			}
		})
	}
	p.cut(old, p.nodes, true)
	p.start(next...)
	return next
}

// Pods are replaced while they still run. If they are a majority, both sides store messages and
// create streams. Then the partition heals, and one by one the old pods get their names back.
func TestPodsReturnFromBehindAPartition(t *testing.T) {
	for _, count := range []int{1, 2} {
		t.Run(fmt.Sprint(count, " of 3"), func(t *testing.T) {
			playPods(t, 3, func(p *pods) { p.returnFromPartition(count) })
		})
	}
	if *seeds > 8 {
		t.Run("3 of 5", func(t *testing.T) { playPods(t, 5, func(p *pods) { p.returnFromPartition(3) }) })
	}
}

func (p *pods) returnFromPartition(count int) {
	old := p.shuffled()[:count]
	next := p.succeed(old)
	p.settle(20 * time.Second)
	sleep(5 * time.Second)
	p.putConsumer(old[0], old[0].name, "other")
	delete(p.consumers[old[0].name], "other")
	if count > len(p.nodes)/2 {
		p.create(old[0], "OTHER", count, api.MemoryStorage)
		for range 4 { // the other history is the longer one, and has the later terms
			p.must(old[0], "ALL", "other")
			p.must(old[0], apiPrefix+"STREAM.LEADER.STEPDOWN.ALL", nil)
			for _, n := range old {
				_ = n.life.js().Meta().TransferLeader(0) // only the leader can
			}
			sleep(time.Second)
		}
	}
	p.create(next[0], "NEW", 3, api.MemoryStorage)
	p.network.Heal()
	sleep(5 * time.Second)
	p.check()
	for i, n := range old {
		p.wipe(next[i])
		p.nodes[n.index] = n
		sleep(p.between(0, 5*time.Second))
	}
	p.settle(time.Minute) // not before, because two servers of one name take each other's links
	p.check()
	for _, n := range p.nodes {
		p.must(n, "NEW", 0)
		if n.life.js().HasStream("A", "OTHER") {
			p.t.Fatal("a stream of the other history exists")
		}
	}
}

// While the cluster continues, further servers are killed or replaced. Messages may be lost then,
// but the streams stay if one survivor keeps running, or if all survivors keep their stores.
func TestPodsAreKilledMeanwhile(t *testing.T) {
	story := func(p *pods) {
		most, rest := p.split()
		p.replace(most...)
		hasBegun := func(n *node) bool {
			return len(n.life.js().Services().Stores.FileDB.Stores()) > 1 || len(n.life.js().Warnings()) > 0
		}
		for end := now().Add(10 * time.Second); !slices.ContainsFunc(rest, hasBegun) && now().Before(end); {
			sleep(200 * time.Microsecond)
		}
		running, stored := slices.Clone(rest), true
		for range 1 + p.rand.IntN(3) {
			sleep(p.between(0, 250*time.Microsecond<<p.rand.IntN(13)))
			n := p.someNode()
			if p.chance(40) {
				n = rest[p.rand.IntN(len(rest))]
			}
			running = slices.DeleteFunc(running, func(x *node) bool { return x == n })
			if p.chance(50) {
				p.restart(n)
				continue
			}
			p.replace(n)
			stored = stored && slices.Contains(most, n)
		}
		sleep(time.Second)
		p.settle(30 * time.Second)
		sleep(time.Second)
		if len(running) == len(rest) {
			p.check()
		} else if len(running) > 0 || stored {
			p.must(p.someNode(), "ALL", 0)
		}
		p.create(p.someNode(), "NEW", 3, api.MemoryStorage)
	}
	t.Run("3", func(t *testing.T) { playPods(t, 3, story) })
	if *seeds > 8 {
		t.Run("5", func(t *testing.T) { playPods(t, 5, story) })
	}
}

// A server that allows file streams makes the cluster wait.
func TestPodsWaitForConsent(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		most, rest := p.split()
		most[0].memoryOnly = false
		p.replace(most...)
		p.wantWaiting(rest[0], "came back with empty stores")
		p.wantWaiting(most[1], "came back with empty stores")
		most[0].memoryOnly = true
		p.replace(most[0])
		p.settle(10 * time.Second)
		p.check()
	})
}

// A store with a file stream takes no part, whatever its server's configuration says by now.
func TestPodsLeaveFileStreamsAlone(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		most, rest := p.split()
		holder := most[0]
		holder.memoryOnly = false
		p.restart(holder)
		p.awaitHealth()
		p.cut(rest, most, true) // so the third server does not know the stream
		sleep(10 * time.Second)
		p.create(holder, "FILE", 1, api.FileStorage)
		holder.memoryOnly = true
		p.wipe(most[1])
		p.restart(holder)
		p.start(most[1])
		third := p.succeed(rest)
		p.wantWaiting(holder, "came back with empty stores")

		volume := holder.disk
		p.wipe(holder, third[0])
		p.nodes[rest[0].index] = rest[0]
		p.network.Heal()
		p.replace(most...)
		p.settle(20 * time.Second)
		p.wipe(holder)
		holder.disk = volume
		p.start(holder)
		sleep(15 * time.Second)
		js := holder.life.js()
		if !strings.Contains(fmt.Sprint(js.Failure()), "--export") || !js.HasStreams() || len(js.AllStreams()) > 0 || rest[0].life.js().NodeByID(js.ID()) != nil {
			p.t.Fatalf("the store with a file stream is not kept apart: %v", js.Failure())
		}
		p.publish(rest[0])
	})
}
