package sim

import (
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// TestRevertedSoleVoter gives a stream of one replica more replicas, or moves it. Its first server
// is then reverted to a disk from before that change, or from the middle of it. That server starts
// one or more times without its routes, and takes messages. These promises hold when it is back:
//
//   - the stream has all messages that the other servers had;
//   - the messages that the server took alone are in a copy that it has kept and reports.
func TestRevertedSoleVoter(t *testing.T) {
	eachSeed(t, max(*seeds, 8), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			v := startSoleVoter(t, seed)
			defer v.stopAll()
			[]func(){v.growAfterCopy, v.growAfterCopy, v.growDuringCopy, v.moveAfterCopy}[seed%4]()
			v.publish()
			sleep(time.Second)
			v.kill(v.first)
			v.setBack([]*node{v.first})
			alone := v.runAlone()
			v.reconnect(seed%8 >= 4)
			v.wantAll()
			v.wantKept(v.first, alone)
			for _, f := range v.failures() {
				t.Error(f)
			}
		})
	})
}

// TestSoleVoterBeforeItsReport scales a stream down to one replica, whose server crashes before the
// meta group has heard of that. In every other run the operator then asks for three replicas again.
// The meta state looks as if the server was reverted, but its replica is the true one.
func TestSoleVoterBeforeItsReport(t *testing.T) {
	eachSeed(t, max(*seeds/2, 4), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			v := startSoleVoter(t, seed)
			defer v.stopAll()
			v.scale(3)
			v.awaitMembers(3)
			v.publish()
			v.scaleDownAndCrash()
			replicas := 1 + 2*int(seed%2)
			v.await("a meta leader", func() bool { return v.metaLeader() != nil })
			v.propose(v.updateTo(replicas))
			for _, text := range v.runAlone() {
				v.acks = append(v.acks, tenantAck{text: text})
			}
			v.reconnect(seed%4 >= 2)
			v.awaitMembers(replicas)
			v.wantAll()
			if warnings := v.first.life.js().Warnings(); len(warnings) > 0 {
				v.fail("%s warns: %v", v.first.name, warnings)
			}
			for _, f := range v.failures() {
				t.Error(f)
			}
		})
	})
}

// soleVoter is a run with a stream that begins with one replica, on the server first.
type soleVoter struct{ *lastCopy }

func startSoleVoter(t *testing.T, seed uint64) soleVoter {
	v := soleVoter{&lastCopy{rollback: newRollback(t, seed, 3), stream: tenantStream{"A", "S"}}}
	v.fill(1)
	sleep(time.Second) // until the disk knows that the creation of the stream is committed
	return v
}

func (v soleVoter) others() []*node {
	return slices.DeleteFunc(slices.Clone(v.nodes), func(n *node) bool { return n == v.first })
}

func (v soleVoter) scale(replicas int) {
	v.must(apiPrefix+"STREAM.UPDATE.S", fmt.Sprintf(`{"name":"S","num_replicas":%d}`, replicas))
}

// updateTo returns the command that scales the stream, which a client cannot ask for while the
// stream has no leader.
func (v soleVoter) updateTo(replicas int) *meta.StreamUpdate {
	a := v.assignment()
	config := *a.Config
	config.Replicas = replicas
	update := &meta.StreamUpdate{Account: a.Account, Name: a.Name, Config: base.JSON(config), Cluster: a.Cluster}
	for _, n := range append([]*node{v.first}, v.others()...)[:replicas] {
		update.Nodes = append(update.Nodes, v.ids[n])
	}
	return update
}

func (v soleVoter) awaitMembers(count int) {
	v.await("the new members", func() bool {
		a := v.assignment()
		return len(a.Members) == count && len(a.Replicas) == count && len(a.Leaving) == 0
	})
}

// awaitMoment is await for a state that lasts only for a round trip.
func (v soleVoter) awaitMoment(what string, holds func(rafthost.Status) bool) {
	for end := now().Add(time.Minute); !holds(v.first.life.js().Stream("A", "S").Group().Status()); sleep(50 * time.Microsecond) {
		if now().After(end) {
			v.t.Fatalf("%s: not within a minute", what)
		}
	}
}

func (v soleVoter) copyFirst() {
	fs, err := v.first.disk.contents().Kill()
	if err != nil {
		v.t.Fatal(err)
	}
	v.copies[v.first] = diskCopy{fs: fs}
}

func (v soleVoter) growAfterCopy() {
	v.copyFirst()
	v.scale(3)
	v.awaitMembers(3)
}

// growDuringCopy copies the disk while the new replicas are learners.
func (v soleVoter) growDuringCopy() {
	setDelay := func(delay time.Duration) {
		for _, n := range v.others() {
			v.network.SetDelay(v.first.name, n.name, delay)
		}
	}
	setDelay(50 * time.Millisecond)
	update, done := v.updateTo(3), make(chan error)
	go func(leader *life) {
		_, err := leader.js().Meta().Propose(v.t.Context(), update)
		done <- err
	}(v.metaLeader().life)
	v.awaitMoment("learners", func(s rafthost.Status) bool { return len(s.Learners) == 2 })
	sleep(20 * time.Millisecond)
	v.copyFirst()
	if err := <-done; err != nil {
		v.t.Fatal(err)
	}
	setDelay(0)
	v.awaitMembers(3)
}

func (v soleVoter) moveAfterCopy() {
	v.copyFirst()
	v.evacuate()
}

// scaleDownAndCrash kills the first server as soon as it is the only voter. The delay keeps its
// report from reaching the others.
func (v soleVoter) scaleDownAndCrash() {
	for _, n := range v.others() {
		v.network.SetDelay(v.first.name, n.name, 20*time.Millisecond)
	}
	v.propose(v.updateTo(1))
	v.awaitMoment("one voter", func(s rafthost.Status) bool { return len(s.Voters) == 1 && !s.Joint })
	sleep(time.Millisecond)
	v.cutOff(v.others()...)
	v.kill(v.first)
	if members := v.assignment().Members; len(members) != 3 {
		v.t.Fatalf("the meta group knows of the members %v", members)
	}
}

func (v soleVoter) cutOff(from ...*node) {
	for _, n := range from {
		v.network.SetCut(v.first.name, n.name, true)
		v.network.SetCut(n.name, v.first.name, true)
	}
}

// runAlone starts the first server a few times without its routes. It returns the messages that the
// server acknowledges in its last run.
func (v soleVoter) runAlone() (texts []string) {
	v.cutOff(v.others()...)
	for range v.rand.IntN(4) {
		v.start(v.first)
		sleep(2 * time.Second)
		v.kill(v.first)
	}
	v.start(v.first)
	sleep(8 * time.Second)
	for i := range []int{1, 60, 60}[v.rand.IntN(3)] {
		text := fmt.Sprint(v.stream.prefix(), "alone", i, ">")
		if _, ok := v.askAt(v.first, v.stream.account, "S", []byte(text)); !ok {
			v.t.Fatalf("%s takes no message alone", v.first.name)
		}
		texts = append(texts, text)
	}
	return texts
}

// reconnect mends the routes, first the one to the meta leader. If restart is set, the server has
// them from the start of its next run.
func (v soleVoter) reconnect(restart bool) {
	if restart {
		v.kill(v.first)
	}
	leader := v.metaLeader()
	if s := leader.life.js().Stream("A", "S"); s != nil && s.Leads() && len(s.Voters()) == 3 {
		v.askAt(leader, v.stream.account, apiPrefix+"STREAM.LEADER.STEPDOWN.S", nil)
		sleep(3 * time.Second)
	}
	v.network.Heal()
	v.cutOff(slices.DeleteFunc(v.others(), func(n *node) bool { return n == leader })...)
	v.network.SetDelay(v.first.name, leader.name, 200*time.Millisecond) // catching up takes a while
	if restart {
		v.start(v.first)
	}
	sleep(8 * time.Second)
	v.network.Heal()
	sleep(8 * time.Second)
	v.awaitHealth()
}

// wantAll checks that the stream takes messages, and that each of its servers has all of them.
func (v soleVoter) wantAll() {
	v.publish()
	sleep(time.Second)
	for _, n := range v.holders() {
		held := v.held(n)
		if i := slices.IndexFunc(v.acks, func(a tenantAck) bool { return !held[a.text] }); i >= 0 {
			v.fail("%s lacks message %s", n.name, v.acks[i].text)
		}
	}
}
