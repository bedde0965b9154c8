package sim

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/state/meta"
)

// TestRevertedFounder grows a standalone server into a cluster of three, and gives its stream three
// replicas. The server is then reverted to a disk from before, on which it is the only voter of the
// meta group, too. It starts one or more times, and may take messages, before it meets the others.
// They have kept running, or they start after it, together or one by one. These promises hold:
//
//   - the stream has all messages that the other servers had;
//   - the messages that the server took alone are in a copy that it has kept and reports.
func TestRevertedFounder(t *testing.T) {
	eachSeed(t, max(*seeds, 9), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			v := startFounder(t, seed, 3)
			defer v.stopAll()
			v.growAndRevert()
			var alone []string
			others := v.others()
			if seed%3 == 0 {
				alone = v.runAlone()
				v.reconnect(v.chance(50))
			} else {
				v.kill(others[0])
				v.kill(others[1])
				alone = v.runAlone()
				v.network.Heal()
				v.start(others[0])
				sleep(time.Duration(seed%3-1) * 20 * time.Second)
				v.start(others[1])
				sleep(8 * time.Second)
				v.awaitHealth()
			}
			v.awaitMembers(3)
			v.wantAll()
			v.wantKept(v.first, alone)
			for _, f := range v.failures() {
				t.Error(f)
			}
		})
	})
}

// TestRevertedFounderBesideIdleServers brings the reverted server back to a meta group that sleeps.
// Each seed does so at another moment between two of the server's regular checks.
func TestRevertedFounderBesideIdleServers(t *testing.T) {
	const moments, checkEvery = 6, 2 * time.Second
	eachSeed(t, max(*seeds, moments), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			v := startFounder(t, seed, 3)
			defer v.stopAll()
			v.grow()
			// Without an election, the leader knows of no entry that the reverted server lacks.
			leader := v.others()[0]
			_ = v.metaLeader().life.js().Meta().TransferLeader(v.ids[leader]) // fails if it leads already
			sleep(5 * time.Second)
			v.revert()
			alone := v.runAlone()
			sleep(time.Duration(seed%moments) * checkEvery / moments)
			v.reconnect(false)
			if v.first.life.js().LeadsMeta() && leader.life.js().LeadsMeta() {
				t.Fatal("the reverted server stays a second meta leader")
			}
			v.awaitMembers(3)
			v.wantAll()
			v.wantKept(v.first, alone)
			for _, f := range v.failures() {
				t.Error(f)
			}
		})
	})
}

// TestRevertedFounderPrevails is like TestRevertedFounder, but leaves one other server, which is no
// majority: the cluster had two servers, or the third has lost its disk. If that server joins
// the reverted one, it must first save and report its replica. Of three servers it may also wait.
func TestRevertedFounderPrevails(t *testing.T) {
	eachSeed(t, max(*seeds/2, 4), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			v := startFounder(t, seed, 2+int(seed%2))
			defer v.stopAll()
			v.growAndRevert()
			others := v.others()
			for _, n := range others {
				v.kill(n)
			}
			v.runAlone()
			if seed%4 == 2 { // the first answer to the other server is lost
				v.useIDs(1)
				join := &meta.NodeJoin{Name: others[0].name, Node: v.ids[others[0]], Cluster: clusterName, Member: true, Protocol: base.Protocol}
				if r, err := v.first.life.js().Meta().Propose(t.Context(), join); err != nil || r.Err != nil {
					t.Fatal(err, r.Err)
				}
			} else {
				v.useIDs(8) // more than the cluster has used
			}
			v.network.Heal()
			v.start(others[0])
			sleep(15 * time.Second)
			for _, n := range others[1:] {
				n.disk = newDisk(v.newRand())
				v.start(n)
			}
			sleep(15 * time.Second)
			if len(others) == 1 {
				v.awaitHealth()
			}
			var gone []string
			held := v.held(others[0])
			for _, a := range v.acks {
				if !held[a.text] {
					gone = append(gone, a.text)
				}
			}
			v.wantKept(others[0], gone)
			for _, f := range v.failures() {
				t.Error(f)
			}
		})
	})
}

// startFounder starts the first of some servers without a cluster, and fills its stream.
func startFounder(t *testing.T, seed uint64, servers int) soleVoter {
	v := soleVoter{&lastCopy{rollback: newRollback(t, seed, servers), stream: tenantStream{"A", "S"}}}
	all := v.nodes
	v.nodes = all[:1]
	v.fill(1)
	v.nodes = all
	return v
}

// growAndRevert leaves the first server stopped, with the disk that it had without a cluster.
func (v soleVoter) growAndRevert() {
	v.grow()
	v.revert()
}

// grow copies the disk of the first server, and then gives its stream a replica on each server.
func (v soleVoter) grow() {
	v.kill(v.first)
	v.copyFirst()
	v.start(v.nodes...)
	v.awaitHealth()
	for _, n := range v.nodes {
		v.ids[n] = n.life.js().ID()
	}
	v.scale(len(v.nodes))
	v.awaitMembers(len(v.nodes))
	v.publish()
	sleep(time.Second)
}

// revert stops the first server, and gives it the disk that grow has copied.
func (v soleVoter) revert() {
	v.kill(v.first)
	v.setBack([]*node{v.first})
}

// useIDs creates streams that take so many replica ids.
func (v soleVoter) useIDs(count int) {
	for i := range count {
		v.must(fmt.Sprint(apiPrefix, "STREAM.CREATE.T", i), fmt.Sprintf(`{"name":"T%d"}`, i))
	}
}

// wantKept checks that a server has saved and reports some messages.
func (v soleVoter) wantKept(n *node, texts []string) {
	kept := v.kept(n)
	if i := slices.IndexFunc(texts, func(text string) bool { return !bytes.Contains(kept, []byte(text)) }); i >= 0 {
		v.fail("message %s is in no copy that %s reports", texts[i], n.name)
	}
}
