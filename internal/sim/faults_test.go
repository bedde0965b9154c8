package sim

import (
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// maxClockJump is the most that a clock is wrong by after it has jumped.
const maxClockJump = 3 * time.Second

// fault injects a random fault or repairs one. A majority of the nodes may be down at a time. The
// cluster must then wait, and lose nothing.
func (w *world) fault() {
	if w.leaf != nil && w.chance(25) {
		w.leafFault()
		return
	}
	n := w.nodes[w.rand.IntN(len(w.nodes))]
	switch p := w.rand.IntN(100); {
	case w.options.Lines:
		w.lineFault(n)
	case !n.up():
		w.logf("start %s", n.name)
		w.startNode(n)
	case w.options.Hanging && w.chance(70):
		w.loseCandidate(n)
	case w.options.SlowDisks && w.chance(50):
		w.outrunDisk(n)
	case w.options.Suspending && w.chance(25):
		w.suspendForAWhile(n)
	case w.options.ClockSteps && w.chance(25):
		w.stepClock(n)
	case p < 17 && w.storage == api.MemoryStorage && !w.spares():
	case p < 2 && w.storage == api.FileStorage:
		w.refuse(n)
	case p < 12:
		w.crash(n)
	case p < 15:
		w.logf("stop %s", n.name)
		n.disk.hang.end() // or the next life finds the store in use
		n.stop()
	case p < 17 && w.storage == api.FileStorage:
		w.logf("power loss everywhere")
		for _, x := range w.nodes {
			if x.up() {
				x.crash(true, w.rand.IntN(100))
			}
		}
	case p < 19:
		w.wipe(n)
	case p < 21:
		w.damage(n)
	case p < 57 && w.options.SoundNetwork:
		w.suspendForAWhile(n)
	case p < 25 && w.options.Clusters > 1:
		w.cutOffCluster(n.cluster())
	case p < 29:
		w.partition(n)
	case p < 36:
		w.cutOne(n)
	case p < 45:
		w.suspendOrResume(n)
	case p < 57:
		w.slowDown(n)
	case p < 60 && !w.options.RightClocks:
		ahead := w.between(-maxClockJump, maxClockJump)
		w.logf("clock of %s is %v ahead", n.name, ahead)
		n.life.host.Clock().SetAhead(ahead)
	case p < 64 && w.storage == api.FileStorage:
		w.loseCandidate(n)
	case p < 66 && w.storage == api.FileStorage:
		w.outrunDisk(n)
	default:
		w.mend(n)
	}
}

func (w *world) crash(n *node) {
	power, percent := w.chance(50), []int{0, 0, 50}[w.rand.IntN(3)]
	w.logf("crash %s, power lost: %t, %d%% of what was unsynced survives", n.name, power, percent)
	n.crash(power, percent)
}

// wipe replaces a node's disk with an empty one. It does so at most once in a run, and only while
// all replicas are healthy, so that the other replicas still have the node's data.
func (w *world) wipe(n *node) {
	if w.wiped || !w.well() {
		return
	}
	w.logf("wipe %s", n.name)
	w.wiped = true
	n.crash(true, 0)
	n.disk = newDisk(w.newRand())
}

// damage flips a bit on the disk of a node. The node is crashed first, or finds the damage while it
// runs. As with wipe, the other replicas still have the lost data.
func (w *world) damage(n *node) {
	if w.wiped || !w.well() {
		return
	}
	part := []string{"/raft/", "/segments/", "/payloads/"}[w.rand.IntN(3)]
	if part != "/segments/" || w.chance(50) {
		n.crash(false, 100)
	}
	what, err := n.disk.damage(part)
	if err != nil {
		w.fail("damage %s: %v", n.name, err)
	}
	if what != "" {
		w.wiped, w.damaged = true, n
	}
	w.logf("flip a bit of %s: %s", n.name, what)
}

// isDamaged reports whether an error was caused by the bit that damage flipped on a node.
func (w *world) isDamaged(n *node, err error) bool { return w.damaged == n && base.IsCorrupt(err) }

// replaceDamaged gives the damaged node a new disk if its replica of the meta group is corrupt, as
// an operator would have to. It returns false if the node then cannot start.
func (w *world) replaceDamaged() bool {
	n := w.damaged
	if n == nil || !w.isDamaged(n, n.life.js().Failure()) {
		return true
	}
	w.logf("replace the disk of %s", n.name)
	n.crash(true, 0)
	n.disk = newDisk(w.newRand())
	return w.startNode(n)
}

// well reports whether all nodes run, and all replicas of each group have the same applied index.
func (w *world) well() bool {
	w.options.Wait()
	groups := map[base.GroupID]uint64{}
	for _, n := range w.nodes {
		if !n.runs() {
			return false
		}
		var applied uint64
		n.life.js().View(func(s *meta.State) { applied = s.Applied() })
		if !same(groups, base.MetaGroup, applied) {
			return false
		}
		for _, name := range w.streams {
			if s := n.life.streamNamed(name); s != nil && !same(groups, s.Group().ID(), s.Applied()) {
				return false
			}
		}
	}
	return true
}

// same reports whether a replica's applied index equals the first index that was noted for its
// group.
func same(groups map[base.GroupID]uint64, id base.GroupID, applied uint64) bool {
	if other, ok := groups[id]; ok {
		return other == applied
	}
	groups[id] = applied
	return true
}

// spares reports whether a node can crash or stop without a memory stream losing messages.
func (w *world) spares() bool { return w.well() && w.apart(w.streamConfig()) == "" }

// partition cuts a node off from all others.
func (w *world) partition(n *node) {
	w.logf("cut off %s", n.name)
	for _, other := range w.servers() {
		if other != n {
			w.network.SetCut(n.name, other.name, true)
			w.network.SetCut(other.name, n.name, true)
		}
	}
}

// cutOne cuts one direction between two nodes.
func (w *world) cutOne(n *node) {
	other := w.nodes[w.rand.IntN(len(w.nodes))]
	if other != n {
		w.logf("cut %s to %s", n.name, other.name)
		w.network.SetCut(n.name, other.name, true)
	}
}

// slowDown makes a node's links or disk slow, or makes the node lose Raft frames.
func (w *world) slowDown(n *node) {
	switch w.rand.IntN(5) {
	case 0:
		delay := w.between(5*time.Millisecond, 200*time.Millisecond)
		w.logf("delay of %s up to %v", n.name, delay)
		for _, other := range w.servers() {
			w.network.SetDelay(n.name, other.name, delay)
		}
	case 1:
		slow := w.between(5*time.Millisecond, 100*time.Millisecond)
		w.logf("disk of %s takes up to %v", n.name, slow)
		n.disk.setSlow(slow)
	case 2:
		p := float64(w.rand.IntN(30)) / 100
		w.logf("%s loses %.2f of Raft frames", n.name, p)
		n.life.frames.set(p)
	case 3:
		w.hangDisk(n)
	case 4:
		lag := w.between(time.Second, 5*time.Second)
		w.logf("lines to %s fall behind by up to %v", n.name, lag)
		for _, other := range w.servers() {
			w.network.SetLag(other.name, n.name, lag)
		}
	}
}

// mend heals the whole network, resumes one node, and ends that node's disk and frame faults.
func (w *world) mend(n *node) {
	w.logf("mend the network, resume %s", n.name)
	w.network.Heal()
	n.resume()
	n.life.frames.set(0)
	n.disk.setSlow(time.Millisecond)
	n.disk.hang.end()
}

// unsettled describes work on the main stream that is still unfinished after all faults have ended.
// It returns the empty string if there is none.
func (w *world) unsettled() string {
	h := &w.history
	if !h.made(len(h.asks)) {
		return "not everything that was asked for is made"
	}
	if left := h.publisher.unacknowledged(); len(left) > 0 {
		return fmt.Sprintf("%d publishes are not acknowledged, %s for one", len(left), left[0].id)
	}
	h.mu.Lock()
	waiting := len(h.confirms)
	for _, c := range h.confirms {
		h.mu.Unlock()
		return fmt.Sprintf("%d acks are not confirmed, %s of %s for one", waiting, c.word, c.reply)
	}
	h.mu.Unlock()
	leader := w.leader()
	if leader == nil {
		return "the stream has no leader"
	}
	applied := leader.life.stream().Applied()
	replicas := 0
	for _, n := range w.nodes {
		s := n.life.stream()
		if s == nil {
			continue
		}
		replicas++
		if err := s.Failure(); err != nil {
			return fmt.Sprintf("the replica on %s failed: %v", n.name, err)
		}
		if at := s.Applied(); at != applied {
			return fmt.Sprintf("%s has applied %d, the leader %s %d", n.name, at, leader.name, applied)
		}
	}
	if replicas != w.replicas {
		return fmt.Sprintf("%d nodes have a replica, not %d", replicas, w.replicas)
	}
	if name := w.misplaced(); name != "" {
		return fmt.Sprintf("%s has a replica, which belongs into %s", name, w.cluster)
	}
	return w.undelivered(leader)
}

// undelivered names a consumer that has messages left.
func (w *world) undelivered(leader *node) string {
	s := leader.life.stream()
	for _, c := range w.history.clients {
		if c.brief {
			continue
		}
		info := s.ConsumerInfo(c.name)
		if info == nil {
			return fmt.Sprintf("consumer %s is gone", c.name)
		}
		if info.NumPending > 0 || info.NumAckPending > 0 {
			return fmt.Sprintf("consumer %s has %d messages to come and %d acks pending: delivered %+v, floor %+v",
				c.name, info.NumPending, info.NumAckPending, info.Delivered, info.AckFloor)
		}
	}
	return ""
}
