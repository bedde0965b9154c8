package rafthost

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// machine is a Machine whose state is the chained hash of the entries that it has applied.
type machine struct {
	mu      sync.Mutex
	s       machineState
	durable machineState // the state that survives a crash
	history map[uint64]uint64
	leader  LeaderInfo
	seen    []LeaderInfo
	life    int            // crashes so far
	led     map[uint64]int // maps each term that it led to the life in which it did
	twice   []uint64       // terms that it led in two lives
	voters  []base.Replica
	learn   []base.Replica
	stopped error
	restore int

	block chan struct{} // Apply waits for it to be closed
	// switched, if set, is called by Restore after it has switched to the snapshot's state.
	switched func()
	fault    error // returned by the next Apply with data
}

type machineState struct {
	Index, Hash uint64
	Count       int
	Last        string
	Pad         []byte // makes images large
}

func newMachine() *machine { return &machine{history: map[uint64]uint64{}, led: map[uint64]int{}} }

func (m *machine) Apply(entries []Entry) error {
	m.mu.Lock()
	block := m.block
	m.mu.Unlock()
	if block != nil {
		<-block
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range entries {
		base.Assert(e.Index == m.s.Index+1 || m.s.Index == 0 && e.Index == bootstrapIndex+1, "entry %d after %d", e.Index, m.s.Index)
		if e.Data != nil {
			if m.fault != nil {
				return m.fault
			}
			m.s.Count++
			m.s.Last = string(e.Data)
		}
		h := fnv.New64a()
		_ = binary.Write(h, binary.LittleEndian, []uint64{m.s.Hash, e.Index, e.Term})
		h.Write(e.Data)
		m.s.Hash, m.s.Index = h.Sum64(), e.Index
		m.history[e.Index] = m.s.Hash
	}
	return nil
}

func (m *machine) Applied() uint64 { m.mu.Lock(); defer m.mu.Unlock(); return m.s.Index }

func (m *machine) Snapshot() (Snapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &machineImage{m.s}, nil
}

type machineImage struct{ s machineState }

func (i *machineImage) Index() uint64 { return i.s.Index }
func (i *machineImage) WriteTo(w io.Writer) (int64, error) {
	return 0, json.NewEncoder(w).Encode(i.s)
}
func (i *machineImage) Close() error { return nil }

func (m *machine) Restore(index uint64, r io.Reader) error {
	var s machineState
	if err := json.NewDecoder(r).Decode(&s); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	base.Assert(s.Index == index, "snapshot %d named %d", s.Index, index)
	m.s, m.durable = s, s
	m.history[s.Index] = s.Hash
	m.restore++
	switched := m.switched
	m.mu.Unlock()
	if switched != nil {
		switched()
	}
	m.mu.Lock()
	return nil
}

func (m *machine) LeaderChange(i LeaderInfo) {
	m.mu.Lock()
	m.leader = i
	m.seen = append(m.seen, i)
	if life, before := m.led[i.Term]; i.Self && before && life != m.life {
		m.twice = append(m.twice, i.Term)
	} else if i.Self {
		m.led[i.Term] = m.life
	}
	m.mu.Unlock()
}

func (m *machine) MembersChange(v, l []base.Replica) {
	m.mu.Lock()
	m.voters, m.learn = v, l
	m.mu.Unlock()
}

func (m *machine) Stopped(err error) { m.mu.Lock(); m.stopped = err; m.mu.Unlock() }

func (m *machine) get() machineState { m.mu.Lock(); defer m.mu.Unlock(); return m.s }

func (m *machine) lead() LeaderInfo { m.mu.Lock(); defer m.mu.Unlock(); return m.leader }

// checkpoint makes the present state survive a crash.
func (m *machine) checkpoint() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.durable = m.s
	return m.s.Index
}

// cluster is a set of nodes with their disks.
type cluster struct {
	t     *testing.T
	net   *network
	nodes map[base.NodeID]*testNode
	tune  func(*Options)
	// relaxed and early are GroupConfig.Relaxed and Early for groups that are opened later.
	relaxed, early func([]byte) bool
	// routine and awaited are GroupConfig.Routine and Awaited for groups that are opened later.
	routine func([]byte) bool
	awaited func(base.ReplicaID) bool
	first   base.NodeID // the preferred first leader of groups that are opened
	account string      // of groups that are opened later
	// wrap, if set, returns the Machine for a group that is opened later.
	wrap func(*machine) Machine
}

type testNode struct {
	id       base.NodeID
	fs       *vfs.MemFS
	disk     *disk
	log      *raftlog.Log
	host     *Host
	machines map[base.GroupID]*machine
}

func newCluster(t *testing.T, nodes int) *cluster {
	c := &cluster{t: t, net: newNetwork(t), nodes: map[base.NodeID]*testNode{}}
	for i := range nodes {
		c.add(base.NodeID(i + 1))
	}
	t.Cleanup(c.close)
	return c
}

func (c *cluster) close() {
	for id := range c.nodes {
		if c.nodes[id].host != nil {
			c.crash(id)
		}
	}
	close(c.net.done)
	c.net.wg.Wait()
}

func (c *cluster) add(id base.NodeID) *testNode {
	n := &testNode{id: id, fs: vfs.NewCrashableMem(), machines: map[base.GroupID]*machine{}}
	c.nodes[id] = n
	c.boot(n)
	return n
}

func (c *cluster) boot(n *testNode) {
	c.t.Helper()
	var err error
	n.disk = &disk{}
	n.log, err = raftlog.Open(raftlog.Options{FS: n.disk.wrap(n.fs), Dir: "log", SegmentSize: 64 << 10})
	c.must(err)
	o := Options{
		Node: n.id, FileLog: n.log, Transport: port{c.net, n.id}, Workers: 2, ApplyWorkers: 2,
		Rand: rand.New(rand.NewPCG(uint64(n.id), 7)), Logger: testLogger{c.t, n.id},
		Clock: gateClock{base.SystemClock, c.net.gate(n.id)},
		RTT:   c.net.rtt,
	}
	if c.tune != nil {
		c.tune(&o)
	}
	n.host, err = New(o)
	c.must(err)
	n.host.Start()
	c.net.mu.Lock()
	c.net.hosts[n.id] = n.host
	c.net.mu.Unlock()
}

// disk simulates a disk that can hang. While it is stuck, no sync returns.
type disk struct {
	mu    sync.Mutex
	stuck chan struct{}
	left  int // syncs left until the disk gets stuck; 0 means never
}

func (d *disk) wrap(fs vfs.FS) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
			d.mu.Lock()
			d.left--
			if d.left == 0 {
				d.stuck = make(chan struct{})
			}
			wait := d.stuck
			d.mu.Unlock()
			if wait != nil {
				<-wait
			}
		}
		return nil
	}))
}

func (d *disk) stick(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.left = 0
	if on {
		d.stuck = make(chan struct{})
	} else if d.stuck != nil {
		close(d.stuck)
		d.stuck = nil
	}
}

// stickAt has the disk get stuck at its nth sync from now.
func (d *disk) stickAt(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.left = n
}

// crash stops a node and discards the data that it has not synced.
func (c *cluster) crash(id base.NodeID) {
	n := c.nodes[id]
	c.net.mu.Lock()
	delete(c.net.hosts, id)
	c.net.mu.Unlock()
	fs := n.fs.CrashClone(vfs.CrashCloneCfg{})
	n.disk.stick(false)
	n.host.Stop()
	c.must(n.log.Close())
	n.host, n.log, n.fs = nil, nil, fs
	for _, m := range n.machines {
		m.mu.Lock()
		m.s = m.durable
		m.leader = LeaderInfo{}
		m.life++
		m.mu.Unlock()
	}
}

// tell reports to every other running node that node id is down, or up again.
func (c *cluster) tell(id base.NodeID, down bool) {
	for other, n := range c.nodes {
		if other == id || n.host == nil {
			continue
		}
		if down {
			n.host.PeerDown(id)
		} else {
			n.host.PeerUp(id)
		}
	}
}

func (c *cluster) kill(id base.NodeID) {
	c.crash(id)
	c.tell(id, true)
}

// revive starts a node and opens the groups that it had.
func (c *cluster) revive(id base.NodeID) {
	c.t.Helper()
	c.boot(c.nodes[id])
	for g := range c.nodes[id].machines {
		c.open(id, g, nil)
	}
	c.tell(id, false)
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// replicas names one replica per node, replica id = 10·group + node.
func replicas(g base.GroupID, nodes ...base.NodeID) []base.Replica {
	var out []base.Replica
	for _, n := range nodes {
		out = append(out, replica(g, n))
	}
	return out
}

func replica(g base.GroupID, n base.NodeID) base.Replica {
	return base.Replica{ID: base.ReplicaID(uint64(g)*10 + uint64(n)), Node: n}
}

func (c *cluster) open(node base.NodeID, g base.GroupID, members []base.Replica) *Group {
	c.t.Helper()
	n := c.nodes[node]
	m := n.machines[g]
	if m == nil {
		m = newMachine()
		n.machines[g] = m
	}
	m.mu.Lock()
	m.leader = LeaderInfo{} // the machine may have served a group that was closed
	m.mu.Unlock()
	var wrapped Machine = m
	if c.wrap != nil {
		wrapped = c.wrap(m)
	}
	group, err := n.host.Open(GroupConfig{ID: g, Replica: replica(g, node).ID, Members: members, Machine: wrapped, Account: c.account, Relaxed: c.relaxed, Early: c.early, Routine: c.routine, Awaited: c.awaited, Campaign: node == c.first})
	c.must(err)
	return group
}

func (c *cluster) openAll(g base.GroupID, nodes ...base.NodeID) {
	c.t.Helper()
	for _, n := range nodes {
		c.open(n, g, replicas(g, nodes...))
	}
}

func (c *cluster) group(node base.NodeID, g base.GroupID) *Group { return c.nodes[node].host.group(g) }

func (c *cluster) machine(node base.NodeID, g base.GroupID) *machine {
	return c.nodes[node].machines[g]
}

// leader waits for a leader that is ready, among the nodes that run.
func (c *cluster) leader(g base.GroupID) base.NodeID {
	c.t.Helper()
	var found base.NodeID
	c.until("a leader of "+g.String(), func() bool {
		synctest.Wait() // a leader that is stepping down tells its machine first
		found = 0
		for id, n := range c.nodes {
			if n.host != nil && n.machines[g] != nil && n.machines[g].lead().Ready && n.host.group(g) != nil {
				if found != 0 {
					return false
				}
				found = id
			}
		}
		return found != 0
	})
	return found
}

func (c *cluster) until(what string, cond func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); !cond(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			for id, n := range c.nodes {
				for g, m := range n.machines {
					if n.host != nil && n.host.group(g) != nil {
						c.t.Logf("node %v: %+v machine %+v", id, n.host.group(g).Status(), m.get().Index)
					}
				}
			}
			c.t.Fatalf("gave up waiting for %s", what)
		}
	}
}

// put proposes data once at the leader and waits until the leader has applied it.
func (c *cluster) put(g base.GroupID, data string) {
	c.t.Helper()
	n := c.nodes[c.leader(g)]
	m := n.machines[g]
	before := m.get().Count
	c.must(n.host.group(g).Propose([]byte(data)))
	c.until("proposal "+data, func() bool { s := m.get(); return s.Count > before && s.Last == data })
}

func (c *cluster) putMany(g base.GroupID, n int) {
	c.t.Helper()
	for i := range n {
		c.put(g, fmt.Sprintf("%v-%d-%d", g, i, c.net.frames()))
	}
}

// converged waits until the nodes have applied the same entries, and checks that no two replicas
// ever differed at any index, and that each term had one leader.
func (c *cluster) converged(g base.GroupID, nodes ...base.NodeID) {
	c.t.Helper()
	c.until("convergence", func() bool {
		first := c.machine(nodes[0], g).get()
		for _, n := range nodes[1:] {
			if s := c.machine(n, g).get(); s.Index != first.Index || s.Hash != first.Hash {
				return false
			}
		}
		return true
	})
	c.agree(g)
}

func (c *cluster) agree(g base.GroupID) {
	c.t.Helper()
	all, led := map[uint64]uint64{}, map[uint64]base.NodeID{}
	for id, n := range c.nodes {
		m := n.machines[g]
		if m == nil {
			continue
		}
		m.mu.Lock()
		for i, h := range m.history {
			if have, ok := all[i]; ok && have != h {
				c.t.Errorf("node %v differs at %d", id, i)
			}
			all[i] = h
		}
		for term := range m.led {
			if other := led[term]; other != 0 {
				c.t.Errorf("nodes %v and %v led term %d", id, other, term)
			}
			led[term] = id
		}
		if len(m.twice) > 0 {
			c.t.Errorf("node %v led terms %d again after a crash", id, m.twice)
		}
		m.mu.Unlock()
	}
}

func (c *cluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	c.t.Cleanup(cancel)
	return ctx
}

type testLogger struct {
	t    *testing.T
	node base.NodeID
}

func (l testLogger) Noticef(f string, a ...any) {
	fmt.Fprintf(l.t.Output(), "%v: %s\n", l.node, fmt.Sprintf(f, a...))
}

func (l testLogger) Warnf(f string, a ...any)  { l.Noticef(f, a...) }
func (l testLogger) Errorf(f string, a ...any) { l.Noticef(f, a...) }
func (l testLogger) Debugf(f string, a ...any) {
	if testing.Verbose() {
		l.Noticef(time.Now().Format("05.000 ")+f, a...)
	}
}
func (l testLogger) Tracef(f string, a ...any) { l.Debugf(f, a...) }
