package metagroup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// attemptPause is the time between two attempts to find or form a meta group.
const attemptPause = 150 * time.Millisecond

// quietAttempts is how many attempts may fail before the log names the missing servers: nodes that
// start together need a moment to find each other.
const quietAttempts = 10

// Roster describes the other servers that the configuration's routes and gateways lead to.
type Roster struct {
	// Nodes have JetStream and a link to this one.
	Nodes []base.NodeID
	// Missing are routes that may lead to a server without a link to this node.
	Missing []string
	// Others means that the routes lead to another server, with or without JetStream.
	Others bool
	// Far are linked nodes with JetStream of other clusters. MissingClusters are clusters that the
	// configured gateways lead to, that may have JetStream, and that have no link to this node.
	Far             []base.NodeID
	MissingClusters []string
	// Size is how many nodes with JetStream the cluster should have, this one included, as far as
	// is known.
	Size int
}

// Hello is the status that nodes exchange before there is a meta group.
type Hello struct {
	Node        base.NodeID `json:"node"`
	Name        string      `json:"name"`
	Member      bool        `json:"member"`
	ClusterID   string      `json:"cluster_id,omitempty"`
	Coordinator base.NodeID `json:"coordinator,omitempty"` // of the plan that the sender has promised to join
	// Replica is a member's replica of the group.
	Replica base.ReplicaID `json:"replica,omitempty"`
	// Empty means that the sender is the only member of its group, and that the group has no
	// streams.
	Empty bool `json:"empty,omitempty"`
	// Waits means that the sender has not met all of its configured peers yet, and so makes no
	// promise.
	Waits bool `json:"waits,omitempty"`
}

// plan lists the first members of a meta group. Its coordinator asks each of them for a promise to
// join.
type plan struct {
	ClusterID   string         `json:"cluster_id"`
	Coordinator base.NodeID    `json:"coordinator"`
	Initial     []base.Replica `json:"initial"`
	// Names are the server names of Initial, in its order.
	Names []string `json:"names"`
}

// JoinRequest asks a member for admission.
type JoinRequest struct {
	Node    base.NodeID `json:"node"`
	Name    string      `json:"name"`
	Cluster string      `json:"cluster,omitempty"`
	Tags    []string    `json:"tags,omitempty"`
	meta.Room
	// Member means that the node is in the group already, and wants its entry in the meta state
	// updated.
	Member bool `json:"member,omitempty"`
	// Voters are the names of the group's voters, as a Member knows them.
	Voters []string `json:"voters,omitempty"`
}

// JoinAnswer admits a node, or names the leader that can.
type JoinAnswer struct {
	ClusterID string         `json:"cluster_id"`
	Replica   base.ReplicaID `json:"replica,omitempty"`
	Initial   []base.Replica `json:"initial,omitempty"`
	Names     []string       `json:"names,omitempty"`
	Leader    base.NodeID    `json:"leader,omitempty"`
	// Removed means that an operator has removed the node, which believes itself a member, from the
	// group.
	Removed bool `json:"removed,omitempty"`
	// Dispensable means that the node is Removed, and that no stream needs its store.
	Dispensable bool `json:"dispensable,omitempty"`
	// Forgotten means that the group had never heard of the node, which believes itself a member.
	Forgotten bool `json:"forgotten,omitempty"`
}

// bootConfig gives a bootstrap access to its node.
type bootConfig struct {
	FS       vfs.FS
	Dir      string
	Identity storedir.Identity
	Log      base.Logger
	// Self describes the node as its configuration is now.
	Self func() JoinRequest
	// Roster returns the servers that must be linked before the first members may be decided.
	Roster func() Roster
	// Peers returns the linked JetStream nodes of this cluster, and FarPeers those of other
	// clusters.
	Peers, FarPeers func() []base.NodeID
	Name            func(base.NodeID) string
	// IsEmpty reports whether this node is the only member of its group, which has no streams.
	IsEmpty func() bool
	Calls   *rpc.Endpoint
}

// bootstrap finds the meta group of a cluster, or forms it with the nodes that the configuration
// names. Its work is done once the node's membership is decided. Two meta groups can never form in
// one cluster: see storedir.Membership.
type bootstrap struct {
	cfg   bootConfig
	found atomic.Bool // the last attempt has met a member in this cluster

	mu     base.LongMutex
	stands *storedir.Membership // the stored promise or decision, or nil
	said   string               // the last text that logWaiting has logged
	waited int                  // attempts that found a server missing
}

// newBootstrap reads the node's stored promise or decision, and registers the handlers for other
// nodes' calls.
func newBootstrap(c bootConfig) (*bootstrap, error) {
	stands, err := storedir.ReadMembership(c.FS, c.Dir)
	if err != nil {
		return nil, err
	}
	b := &bootstrap{mu: base.NewLongMutex(), cfg: c, stands: stands}
	MethodHello.Handle(c.Calls, b.handleHello)
	methodPlan.Handle(c.Calls, b.handlePlan)
	return b, nil
}

// The methods that nodes call on each other. Numbers are wire format, and share a range with the
// methods of package jetstream.
var (
	// MethodHello asks a node for its identity, and whether it has a meta group.
	MethodHello = rpc.Method[rpc.None, Hello]{Number: 1}
	// methodPlan asks a node to promise to join a plan.
	methodPlan = rpc.Method[plan, rpc.None]{Number: 2}
	// MethodJoin asks the meta leader to make the caller a member.
	MethodJoin = rpc.Method[JoinRequest, JoinAnswer]{Number: 3}
)

// Membership returns this node's stored promise or decision, or nil.
func (b *bootstrap) Membership() *storedir.Membership {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stands
}

func (b *bootstrap) IsDecided() bool {
	m := b.Membership()
	return m != nil && m.Decided
}

// Alone forms a meta group of one, for a server without a cluster. A repeated call forms the same
// group.
func (b *bootstrap) Alone(context.Context) error {
	p := newPlan(b.cfg.Identity.Node, map[base.NodeID]string{b.cfg.Identity.Node: b.cfg.Identity.Name})
	p.ClusterID = idOfOne(b.cfg.Identity.Node)
	return b.Decide(&storedir.Membership{ClusterID: p.ClusterID, Replica: p.Initial[0].ID, Initial: p.Initial, Names: p.Names})
}

// Attempt looks once for a group to join, or tries to form one.
func (b *bootstrap) Attempt(ctx context.Context) error {
	before := b.Membership()
	hellos := b.greet(ctx, b.cfg.Peers())
	of := slices.MinFunc(append(hellos, Hello{}), byGroup)
	b.found.Store(of.Member)
	if of.Member {
		return b.join(ctx, of.Node)
	}
	far := b.greet(ctx, b.cfg.FarPeers())
	if who := b.awaited(hellos, far); who != "" {
		b.logWaiting("the first contact with " + who)
		return nil
	}
	isFirst := !slices.ContainsFunc(hellos, func(h Hello) bool { return h.Node < b.cfg.Identity.Node })
	hellos = append(hellos, far...)
	for _, h := range far {
		if !h.Member {
			continue
		}
		if !isFirst { // the first node of the cluster joins, and the others through it
			return b.reconsider(before, hellos)
		}
		if joined, err := b.joinFar(ctx, &h); joined || err != nil {
			return err
		}
	}
	if before != nil || b.Membership() != nil {
		return b.reconsider(before, hellos)
	}
	lowest := b.cfg.Identity.Node
	for _, h := range hellos {
		lowest = min(lowest, h.Node)
	}
	if lowest != b.cfg.Identity.Node {
		return nil
	}
	for _, h := range hellos {
		if h.Waits {
			b.logWaiting(h.Name + " to meet all of its configured peers")
			return nil
		}
	}
	return b.coordinate(ctx, hellos)
}

// byGroup orders nodes by whose group the others should join. A group with streams comes before an
// empty group, then a later era, and then the lowest id. Nodes without a group come last.
func byGroup(a, b Hello) int {
	rank := func(h Hello) int {
		switch {
		case !h.Member:
			return 2
		case h.Empty:
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.era(), a.era()), cmp.Compare(a.Node, b.Node))
}

// era returns the era of the sender's group. That of an empty group does not matter.
func (h Hello) era() meta.Era {
	if h.Empty {
		return 0
	}
	return meta.EraOf(h.Replica)
}

// givesWay reports whether a node whose group is empty should leave it to join the other node's
// group.
func givesWay(self base.NodeID, other Hello) bool {
	return byGroup(other, Hello{Node: self, Member: true, Empty: true}) < 0
}

// awaited names the required servers that are not linked or have not answered yet. It returns an
// empty string if none is missing.
func (b *bootstrap) awaited(hellos, far []Hello) string {
	r := b.cfg.Roster()
	for _, cluster := range r.MissingClusters {
		r.Missing = append(r.Missing, "cluster "+cluster)
	}
	required, answers := r.Nodes, slices.Concat(hellos, far)
	// One member is enough to join the group of another cluster. A new group needs all nodes.
	if !slices.ContainsFunc(far, func(h Hello) bool { return h.Member }) {
		required = slices.Concat(r.Nodes, r.Far)
	}
	for _, node := range required {
		if !slices.ContainsFunc(answers, func(h Hello) bool { return h.Node == node }) {
			r.Missing = append(r.Missing, b.cfg.Name(node))
		}
	}
	if len(r.Missing) == 0 && !r.Others && len(answers) == 0 {
		return "another server (the configuration has no route to one)"
	}
	return strings.Join(r.Missing, ", ")
}

// greet asks peers for their Hello. Peers that do not answer are left out.
func (b *bootstrap) greet(ctx context.Context, peers []base.NodeID) []Hello {
	var list []Hello
	for _, peer := range peers {
		if h, err := MethodHello.Call(ctx, b.cfg.Calls, peer, rpc.None{}); err == nil && h.Node == peer {
			list = append(list, h)
		}
	}
	return list
}

// GreetAll greets the nodes of this cluster and of others.
func (b *bootstrap) GreetAll(ctx context.Context) []Hello {
	return b.greet(ctx, append(b.cfg.Peers(), b.cfg.FarPeers()...))
}

// reconsider withdraws the promise s if its plan can no longer be decided. s must have been read
// before the hellos were requested, because a later promise may concern a plan that the hellos do
// not reflect.
func (b *bootstrap) reconsider(s *storedir.Membership, hellos []Hello) error {
	if s == nil || !overtaken(s, b.cfg.Identity.Node, hellos) {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stands != s {
		return nil
	}
	if err := storedir.RemoveMembership(b.cfg.FS, b.cfg.Dir); err != nil {
		return fmt.Errorf("take back the promise to a meta group: %w", err)
	}
	b.stands = nil
	return nil
}

// overtaken reports whether the promised plan was never decided and can no longer be decided,
// judging by the hellos of the other nodes. None of these nodes is a member.
//
// Only its coordinator decides a plan, and it decides its latest plan or none. If the coordinator's
// store is lost, its decision may be lost, too. Then every other voter of the plan must have
// answered, or have lost its store as well.
func overtaken(m *storedir.Membership, self base.NodeID, hellos []Hello) bool {
	if m.Coordinator == self {
		return true // this node decided nothing, and will make a new plan
	}
	for _, h := range hellos {
		if h.Node == m.Coordinator {
			return h.Coordinator != m.Coordinator || h.ClusterID != m.ClusterID
		}
	}
	for i, r := range m.Initial {
		known := r.Node == self || slices.ContainsFunc(hellos, func(h Hello) bool {
			return h.Node == r.Node || i < len(m.Names) && h.Name == m.Names[i]
		})
		if !known {
			return false
		}
	}
	return true
}

// coordinate makes a plan, asks all its nodes for their promise, and decides once all have
// promised.
func (b *bootstrap) coordinate(ctx context.Context, hellos []Hello) error {
	names := map[base.NodeID]string{b.cfg.Identity.Node: b.cfg.Identity.Name}
	for _, h := range hellos {
		if h.Coordinator != 0 && h.Coordinator != b.cfg.Identity.Node {
			return nil // that node has promised to join another plan
		}
		names[h.Node] = h.Name
	}
	p := newPlan(b.cfg.Identity.Node, names)
	m := &storedir.Membership{ClusterID: p.ClusterID, Coordinator: b.cfg.Identity.Node, Initial: p.Initial, Names: p.Names}
	m.Replica = m.ReplicaOf(b.cfg.Identity.Node)
	if promised, err := b.promise(m); !promised {
		return err
	}
	for _, h := range hellos {
		if _, err := methodPlan.Call(ctx, b.cfg.Calls, h.Node, p); err != nil {
			return fmt.Errorf("ask %s to form a meta group: %w", h.Name, err)
		}
	}
	return b.Decide(m)
}

// idOfOne names the meta group that a node forms alone.
func idOfOne(node base.NodeID) string {
	hash := sha256.Sum256(binary.LittleEndian.AppendUint64(nil, uint64(node)))
	return base32.StdEncoding.EncodeToString(hash[:])[:len(rand.Text())]
}

// newPlan returns a plan for the named nodes, with a new cluster id.
func newPlan(coordinator base.NodeID, names map[base.NodeID]string) plan {
	p := plan{ClusterID: rand.Text(), Coordinator: coordinator}
	for i, n := range slices.Sorted(maps.Keys(names)) {
		p.Initial = append(p.Initial, base.Replica{ID: base.ReplicaID(i + 1), Node: n})
		p.Names = append(p.Names, names[n])
	}
	return p
}

func (b *bootstrap) handleHello(context.Context, base.NodeID, rpc.None) (Hello, error) {
	h := Hello{Node: b.cfg.Identity.Node, Name: b.cfg.Identity.Name}
	if s := b.Membership(); s != nil {
		h.Member, h.ClusterID = s.Decided, s.ClusterID
		h.Empty = h.Member && b.cfg.IsEmpty()
		if s.Decided {
			h.Replica = s.Replica
		} else {
			h.Coordinator = s.Coordinator
		}
	}
	if !h.Member {
		r := b.cfg.Roster()
		h.Waits = len(r.Missing)+len(r.MissingClusters) > 0
	}
	return h, nil
}

// handlePlan promises to join a plan, unless this node has promised or decided otherwise. The plan
// must include every server that this node's own routes lead to. Otherwise nodes whose routes name
// only some of the others could form several groups.
func (b *bootstrap) handlePlan(_ context.Context, from base.NodeID, p plan) (answer rpc.None, err error) {
	r := b.cfg.Roster()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stands != nil && (b.stands.Decided || b.stands.Coordinator != from) {
		return answer, errors.New("this node has already promised to join another meta group")
	}
	m := &storedir.Membership{ClusterID: p.ClusterID, Coordinator: from, Initial: p.Initial, Names: p.Names}
	m.Replica = m.ReplicaOf(b.cfg.Identity.Node)
	if m.Replica == 0 || p.Coordinator != from {
		return answer, errors.New("the plan does not name this node")
	}
	for _, node := range slices.Concat(r.Nodes, r.Far) {
		if m.ReplicaOf(node) == 0 {
			return answer, fmt.Errorf("the plan lacks %s, which is a configured peer of %s", b.cfg.Name(node), b.cfg.Identity.Name)
		}
	}
	if len(r.Missing)+len(r.MissingClusters) > 0 {
		return answer, fmt.Errorf("%s has not met all of its configured peers", b.cfg.Identity.Name)
	}
	return answer, b.writeLocked(m)
}

// AdmitFirst answers the join request of one of the group's first voters that does not know yet
// that the group was formed. That node has never voted, because its membership was not decided.
func (b *bootstrap) AdmitFirst(from base.NodeID) (JoinAnswer, bool) {
	s := b.Membership()
	if s == nil || !s.Decided {
		return JoinAnswer{}, false
	}
	id := s.ReplicaOf(from)
	return JoinAnswer{ClusterID: s.ClusterID, Replica: id, Initial: s.Initial, Names: s.Names}, id != 0
}

// join asks a member, and then the leader that it names, for admission.
func (b *bootstrap) join(ctx context.Context, member base.NodeID) error {
	a, err := b.Ask(ctx, member, b.cfg.Self())
	if err != nil || a.Replica == 0 {
		return err
	}
	return b.Decide(&storedir.Membership{ClusterID: a.ClusterID, Replica: a.Replica, Initial: a.Initial, Names: a.Names})
}

// joinFar joins the group of another cluster through its member h. The node with the lowest id of a
// cluster does that when no other node of the cluster is in a group. It first stores a promise, so
// that the other nodes cannot form a group with it meanwhile.
func (b *bootstrap) joinFar(ctx context.Context, h *Hello) (joined bool, err error) {
	promised, err := b.promise(&storedir.Membership{ClusterID: h.ClusterID, Coordinator: h.Node})
	if err != nil {
		return false, err
	}
	if m := b.Membership(); !promised && (m == nil || m.ClusterID != h.ClusterID) {
		return false, nil // an earlier promise must be decided or withdrawn first
	}
	return true, b.join(ctx, h.Node)
}

// Ask sends a join request to a member, and then to the leader that the member names. The answer is
// empty while there is no leader.
func (b *bootstrap) Ask(ctx context.Context, member base.NodeID, req JoinRequest) (JoinAnswer, error) {
	for range 3 {
		a, err := MethodJoin.Call(ctx, b.cfg.Calls, member, req)
		if err != nil {
			return JoinAnswer{}, fmt.Errorf("join the meta group: %w", err)
		}
		if a.Replica != 0 || a.Removed {
			return a, nil
		}
		if a.Leader == 0 || a.Leader == member {
			break
		}
		member = a.Leader
	}
	return JoinAnswer{}, nil
}

func (b *bootstrap) Decide(m *storedir.Membership) error {
	decided := *m
	decided.Decided = true
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.writeLocked(&decided); err != nil {
		return err
	}
	b.cfg.Log.Noticef("JetStream is a member of meta group %s", decided.ClusterID)
	return nil
}

// EndDivergence clears Membership.Diverged.
func (b *bootstrap) EndDivergence() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := *b.stands
	m.Diverged = false
	return b.writeLocked(&m)
}

// SetRanAlone changes Membership.RanAlone.
func (b *bootstrap) SetRanAlone(on bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stands == nil || b.stands.RanAlone == on {
		return nil
	}
	m := *b.stands
	m.RanAlone = on
	return b.writeLocked(&m)
}

// promise stores this node's own promise. It returns false after an error, or if the node has made
// another promise meanwhile.
func (b *bootstrap) promise(m *storedir.Membership) (bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stands != nil {
		return false, nil
	}
	err := b.writeLocked(m)
	return err == nil, err
}

// writeLocked makes the node's promise or decision durable before any other node can learn of it.
func (b *bootstrap) writeLocked(m *storedir.Membership) error {
	err := storedir.WriteMembership(b.cfg.FS, b.cfg.Dir, m)
	if err == nil {
		b.stands = m
	}
	return err
}

// logWaiting logs which servers the first meta group waits for. It does not repeat a text.
func (b *bootstrap) logWaiting(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waited++
	if b.waited > quietAttempts && text != b.said {
		b.said = text
		b.cfg.Log.Noticef("JetStream waits for %s to form the meta group", text)
	}
}
