package metagroup

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/links/rpc"
	"weir/internal/store/storedir"
)

// bootNode is a node that is not a member yet and runs only its bootstrap.
type bootNode struct {
	*bootstrap
	fs    vfs.FS
	id    storedir.Identity
	calls *rpc.Endpoint
	sees  []*bootNode // the nodes that this node is linked to
	// routes lists the nodes that this node's configuration names. If it is nil, the node expects
	// any bootWorld.expected nodes.
	routes []*bootNode
	// cluster is the name of the node's cluster, and gateways lists the clusters that its
	// configuration names.
	cluster  string
	gateways []string
	empty    bool // its group has no streams
}

// linked returns the linked nodes of this node's own cluster or, if far is set, of other clusters.
func (n *bootNode) linked(far bool) (list []base.NodeID) {
	for _, p := range n.sees {
		if (p.cluster != n.cluster) == far {
			list = append(list, p.id.Node)
		}
	}
	return list
}

// bootWorld connects the bootstraps of several nodes by direct function calls.
type bootWorld struct {
	t        *testing.T
	expected int
	all      []*bootNode
	// refuse reports whether a call fails. If it is nil, no call fails.
	refuse func(from, to base.NodeID, method byte) bool
	// admitsAll lets every member admit nodes, not only the initial members.
	admitsAll bool
}

func newBootWorld(t *testing.T, names ...string) *bootWorld {
	w := &bootWorld{t: t, expected: len(names)}
	for _, name := range names {
		w.add(name)
	}
	w.linkAll()
	return w
}

// add starts a node with an empty store; those added first have lower identities.
func (w *bootWorld) add(name string) *bootNode {
	n := &bootNode{fs: vfs.NewMem()}
	if err := n.fs.MkdirAll("store", 0o755); err != nil {
		w.t.Fatal(err)
	}
	w.all = append(w.all, n)
	w.start(n, storedir.Identity{Node: base.NodeID(len(w.all)), Name: name})
	return n
}

// start starts a node from the contents of its store.
func (w *bootWorld) start(n *bootNode, id storedir.Identity) {
	n.id = id
	n.calls = rpc.NewEndpoint(rpc.Config{
		Send: func(to base.NodeID, kind byte, frame []byte) error { return w.send(n, to, kind, frame) },
		Call: frameCall, Reply: frameReply, Spawn: func(answer func()) { answer() }, Context: w.t.Context(), HandlerTimeout: basetest.Patience,
	})
	var err error
	n.bootstrap, err = newBootstrap(bootConfig{
		Name: base.NodeID.String, IsEmpty: func() bool { return n.empty }, Calls: n.calls,
		FS: n.fs, Dir: "store", Identity: id, Log: testLogger{w.t}, Self: func() JoinRequest { return JoinRequest{Node: id.Node, Name: id.Name} },
		Roster: func() Roster {
			if n.routes == nil {
				return rosterOf(w.expected, len(n.sees))
			}
			var r Roster
			for _, p := range n.routes {
				if slices.Contains(n.sees, p) {
					r.Nodes, r.Others = append(r.Nodes, p.id.Node), true
				} else {
					r.Missing = append(r.Missing, p.id.Name)
				}
			}
			r.Far = n.linked(true)
			for _, name := range n.gateways {
				if !slices.ContainsFunc(n.sees, func(p *bootNode) bool { return p.cluster == name }) {
					r.MissingClusters = append(r.MissingClusters, name)
				}
			}
			return r
		},
		Peers:    func() []base.NodeID { return n.linked(false) },
		FarPeers: func() []base.NodeID { return n.linked(true) },
	})
	if err != nil {
		w.t.Fatal(err)
	}
	MethodJoin.Handle(n.calls, func(_ context.Context, from base.NodeID, _ JoinRequest) (JoinAnswer, error) {
		a, ok := n.AdmitFirst(from)
		if m := n.Membership(); !ok && w.admitsAll && m != nil && m.Decided {
			return JoinAnswer{ClusterID: m.ClusterID, Replica: base.ReplicaID(100 + from)}, nil
		}
		if !ok {
			return a, errors.New("only the meta leader can admit this node")
		}
		return a, nil
	})
}

func (w *bootWorld) restart(n *bootNode) { w.start(n, n.id) }

// send delivers a frame to the other node synchronously.
func (w *bootWorld) send(from *bootNode, to base.NodeID, kind byte, frame []byte) error {
	if kind == frameReply {
		w.all[slices.IndexFunc(w.all, func(p *bootNode) bool { return p.id.Node == to })].calls.HandleReply(frame)
		return nil
	}
	i := slices.IndexFunc(from.sees, func(p *bootNode) bool { return p.id.Node == to })
	if i < 0 || w.refuse != nil && w.refuse(from.id.Node, to, frame[8]) {
		return errors.New("no link")
	}
	from.sees[i].calls.HandleCall(from.id.Node, frame)
	return nil
}

func (w *bootWorld) linkAll() { w.link(w.all...) }

// link links the given nodes to each other and to no other node.
func (w *bootWorld) link(nodes ...*bootNode) {
	for _, n := range nodes {
		n.sees = slices.DeleteFunc(slices.Clone(nodes), func(p *bootNode) bool { return p == n })
	}
}

// run lets each undecided node make one attempt per round.
func (w *bootWorld) run(rounds int) {
	for range rounds {
		for _, n := range w.all {
			if !n.IsDecided() {
				_ = n.Attempt(context.Background()) // the next round repeats a failed attempt
			}
		}
	}
}

// groups returns the distinct meta groups that the nodes are members of.
func (w *bootWorld) groups() []string {
	var list []string
	for _, n := range w.all {
		if m := n.Membership(); m != nil && m.Decided {
			list = append(list, m.ClusterID)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func (w *bootWorld) wantMembers(nodes ...*bootNode) {
	w.t.Helper()
	if len(w.groups()) > 1 {
		w.t.Fatalf("%d meta groups", len(w.groups()))
	}
	for _, n := range w.all {
		if got, want := n.IsDecided(), slices.Contains(nodes, n); got != want {
			w.t.Errorf("node %s is member: %v, want %v", n.id.Name, got, want)
		}
	}
}

func TestBootstrapThreeFreshNodes(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	w.run(3)
	w.wantMembers(w.all...)
	for _, n := range w.all {
		if n.Membership().ReplicaOf(n.id.Node) != n.Membership().Replica {
			t.Fatalf("%s: %+v", n.id.Name, n.Membership())
		}
	}
}

func TestBootstrapWaitsForAll(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	w.link(w.all[0], w.all[1])
	w.all[2].sees = nil
	w.run(3)
	w.wantMembers()
}

// The group forms although the coordinator restarts after only some nodes have promised.
func TestBootstrapCoordinatorCrashesAfterPartialPromises(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	w.refuse = func(_, to base.NodeID, method byte) bool { return method == methodPlan.Number && to == 3 }
	w.run(1)
	w.restart(w.all[0])
	w.refuse = nil
	w.run(4)
	w.wantMembers(w.all...)
}

// A promise to a coordinator that has lost its store is withdrawn only after every node has
// reported that nothing was decided.
func TestBootstrapCoordinatorWiped(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	w.refuse = func(_, to base.NodeID, method byte) bool { return method == methodPlan.Number && to == 3 }
	w.run(1)
	w.refuse = nil
	b, c := w.all[1], w.all[2]
	wiped := w.add("a")
	w.all = []*bootNode{wiped, b, c}
	w.linkAll()
	w.run(4)
	w.wantMembers(wiped, b, c)
}

// The coordinator decides and goes offline before any node learns of the decision. A new node
// completes the expected count, but the promises still hold, so no second group forms.
func TestBootstrapPromiseOutlivesAbsentCoordinator(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	_ = w.all[0].Attempt(context.Background()) // a decides
	a, b, c := w.all[0], w.all[1], w.all[2]
	if !a.IsDecided() || b.IsDecided() {
		t.Fatal("want only a to have decided")
	}
	d := w.add("d")
	w.link(b, c, d)
	a.sees = nil
	w.run(4)
	w.wantMembers(a)
	w.linkAll()
	w.run(2)
	w.wantMembers(a, b, c) // d would be added later by the leader
}

// The coordinator decides and then loses its store. Only a voter that has learned of the decision
// can report it, so the other nodes wait for all voters.
func TestBootstrapWipedCoordinatorWithVoterAway(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	_ = w.all[0].Attempt(context.Background())
	_ = w.all[1].Attempt(context.Background()) // b learns of the decision
	b, c := w.all[1], w.all[2]
	wiped, d := w.add("a"), w.add("d")
	w.all = []*bootNode{b, c, wiped, d}
	w.link(c, wiped, d)
	b.sees = nil
	w.run(4)
	w.wantMembers(b)
	w.linkAll()
	w.run(2)
	w.wantMembers(b, c)
}

// Two coordinators with different views each collect promises that the other needs. One of them
// succeeds once all nodes are linked.
func TestBootstrapTwoCoordinators(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c", "d")
	w.expected = 3
	a, b, c, d := w.all[0], w.all[1], w.all[2], w.all[3]
	w.link(b, c, d)
	w.refuse = func(_, to base.NodeID, method byte) bool { return method == methodPlan.Number && to == 3 }
	a.sees = []*bootNode{c, d}
	_ = b.Attempt(context.Background()) // c does not promise, so d would not be asked
	w.refuse = nil
	d.stands = &storedir.Membership{ClusterID: b.Membership().ClusterID, Coordinator: b.id.Node, Initial: b.Membership().Initial, Names: b.Membership().Names}
	_ = a.Attempt(context.Background()) // sees that d promised elsewhere
	w.linkAll()
	w.run(6)
	w.wantMembers(a, b, c, d)
}

// A node that has promised to a plan accepts the plan that replaces it.
func TestBootstrapOldPlan(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	w.refuse = func(_, to base.NodeID, method byte) bool { return method == methodPlan.Number && to == 3 }
	w.run(1)
	old := w.all[1].Membership()
	w.refuse = nil
	w.restart(w.all[1])
	w.run(4)
	w.wantMembers(w.all...)
	if id := w.all[1].Membership().ClusterID; id == old.ClusterID {
		t.Fatal("the old plan was decided")
	}
}

// Each node's routes name only the next node in a ring. No pair of nodes may form a group while it
// cannot see the other nodes.
func TestBootstrapRing(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c", "d")
	a, b, c, d := w.all[0], w.all[1], w.all[2], w.all[3]
	for i, n := range w.all {
		n.routes = []*bootNode{w.all[(i+1)%4]}
	}
	w.link(a, b)
	w.link(c, d)
	w.run(4)
	w.wantMembers()
	w.linkAll()
	w.run(4)
	w.wantMembers(a, b, c, d)
}

// A coordinator that only counts its linked nodes, as the previous release does, may propose a plan
// that omits a node's configured peers. That node refuses to promise.
func TestBootstrapRefusesPlanWithoutItsPeers(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	a, b, c := w.all[0], w.all[1], w.all[2]
	w.expected = 2 // applies to a, which has no routes
	b.routes = []*bootNode{a, c}
	w.link(a, b)
	c.sees = nil
	w.run(4)
	w.wantMembers()
	w.linkAll()
	w.run(4)
	w.wantMembers(a, b, c)
}

// A node forms a group alone if the other servers that it meets have no JetStream.
func TestBootstrapAloneAmongOthers(t *testing.T) {
	w := newBootWorld(t, "a")
	a := w.all[0]
	a.routes = []*bootNode{}
	w.run(2)
	w.wantMembers() // the node has not met any server yet
	a.cfg.Roster = func() Roster { return Roster{Others: true} }
	w.run(1)
	w.wantMembers(a)
	b := w.add("b") // got JetStream later
	b.routes = []*bootNode{a}
	w.linkAll()
	_ = b.Attempt(context.Background())
	if m := b.Membership(); m != nil {
		t.Errorf("b did not wait for a member to admit it: %+v", m)
	}
}

// The only node with JetStream in its cluster forms no group without a linked node of another
// cluster that has not answered yet.
func TestBootstrapWaitsForFarAnswer(t *testing.T) {
	w := newBootWorld(t, "a", "b")
	a, b := w.all[0], w.all[1]
	for _, n := range w.all {
		n.cluster = n.id.Name
		n.cfg.Roster = func() Roster { return Roster{Others: true, Far: n.linked(true)} }
	}
	w.refuse = func(base.NodeID, base.NodeID, byte) bool { return true }
	w.run(2)
	w.wantMembers()
	w.refuse = nil
	w.run(4)
	w.wantMembers(a, b)
}

// A node joins the group of another cluster although one node of that cluster does not answer.
func TestBootstrapJoinsThroughOneFarMember(t *testing.T) {
	w := newBootWorld(t, "a", "b")
	w.admitsAll = true
	w.run(3)
	silent, c := w.all[1], w.add("c")
	c.cluster, c.routes = "far", []*bootNode{}
	w.linkAll()
	w.refuse = func(_, to base.NodeID, _ byte) bool { return to == silent.id.Node }
	w.run(2)
	w.wantMembers(w.all...)
}

// A node that gives a promise while it reads its roster does not go on to coordinate its own plan.
func TestBootstrapPromiseBeatsOwnPlan(t *testing.T) {
	w := newBootWorld(t, "a", "b")
	a, b := w.all[0], w.all[1]
	b.routes = []*bootNode{}
	b.sees = nil
	b.cfg.Roster = func() Roster {
		b.cfg.Roster = func() Roster { return Roster{Others: true} }
		_ = a.Attempt(context.Background()) // between b's roster check and its plan
		return Roster{Others: true}
	}
	_ = b.Attempt(context.Background())
	if len(w.groups()) != 1 || b.IsDecided() {
		t.Errorf("b decided alone after its promise: %+v", b.Membership())
	}
}

// TestBootstrapClustersFormOneGroup links the nodes of two clusters in random order, with failing
// calls. They must form one group, even if only one cluster's configuration names the other.
func TestBootstrapClustersFormOneGroup(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := newBootWorld(t, "a", "b", "c", "d", "e")
		w.admitsAll = true
		random.Shuffle(len(w.all), func(i, j int) { w.all[i], w.all[j] = w.all[j], w.all[i] })
		clusters := map[string][]*bootNode{"A": w.all[:3], "B": w.all[3:]}
		for name, nodes := range clusters {
			for _, n := range nodes {
				n.cluster, n.sees = name, nil
				n.routes = slices.DeleteFunc(slices.Clone(nodes), func(p *bootNode) bool { return p == n })
				if name == "B" || seed%2 == 0 {
					n.gateways = []string{string('A' + 'B' - name[0])}
				}
			}
		}
		w.refuse = func(base.NodeID, base.NodeID, byte) bool { return random.IntN(4) == 0 }
		for range 60 {
			x, y := w.all[random.IntN(len(w.all))], w.all[random.IntN(len(w.all))]
			if x != y && !slices.Contains(x.sees, y) {
				x.sees, y.sees = append(x.sees, y), append(y.sees, x)
			}
			if n := w.all[random.IntN(len(w.all))]; !n.IsDecided() {
				_ = n.Attempt(context.Background())
			}
		}
		w.refuse = nil
		w.linkAll()
		w.run(8)
		w.wantMembers(w.all...)
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// These are the kinds of frames on the simulated links.
const (
	frameCall byte = iota
	frameReply
)

func rosterOf(expected, linked int) Roster {
	return Roster{Missing: slices.Repeat([]string{"another node"}, max(0, expected-1-linked)), Size: expected}
}

type testLogger struct{ t *testing.T }

func (l testLogger) Debugf(string, ...any)         {}
func (l testLogger) Tracef(string, ...any)         {}
func (l testLogger) Noticef(f string, args ...any) { l.t.Logf(f, args...) }
func (l testLogger) Warnf(f string, args ...any)   { l.t.Logf(f, args...) }
func (l testLogger) Errorf(f string, args ...any)  { l.t.Errorf(f, args...) }

func TestWhoLeavesAnEmptyGroup(t *testing.T) {
	for _, c := range []struct {
		other Hello
		want  bool
	}{
		{Hello{Node: 1}, false},
		{Hello{Node: 1, Member: true, Empty: true}, true},
		{Hello{Node: 3, Member: true, Empty: true}, false},
		{Hello{Node: 3, Member: true}, true},
	} {
		if got := givesWay(2, c.other); got != c.want {
			t.Errorf("node 2 gives way to %+v: %v", c.other, got)
		}
	}
}

// A node that sees two groups joins the group that has streams, which the other nodes will join
// too.
func TestBootstrapJoinsGroupWithStreams(t *testing.T) {
	w := newBootWorld(t, "a", "b", "c")
	w.admitsAll = true
	a, b, c := w.all[0], w.all[1], w.all[2]
	for _, n := range []*bootNode{a, b} {
		if err := n.Alone(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	a.empty = true
	if err := c.Attempt(t.Context()); err != nil || c.Membership().ClusterID != b.Membership().ClusterID {
		t.Errorf("%+v, %v", c.Membership(), err)
	}
}
