package nodetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// Cluster is a cluster of nodes in this process.
type Cluster struct {
	BalanceAfter time.Duration // 0 is the default
	LogSegment   int64         // 0 is 1 MiB
	LargeFrom    int           // 0 is the default
	TrimInterval time.Duration // 0 is the default
	LogTail      uint64        // 0 is the default
	CatchUpStep  int           // 0 is the default
	diskBeat     time.Duration // 0 is the default
	Clock        base.Clock    // nil is the system's
	T            testing.TB
	Net          *testNet
	expected     int
	All          []*Server
	created      []*jetstream.Node
	published    int
}

func NewCluster(t testing.TB, expected int) *Cluster {
	c := &Cluster{T: t, Net: newTestNet(), expected: expected}
	t.Cleanup(func() {
		var wg sync.WaitGroup
		for _, h := range c.All {
			if h.Node != nil {
				wg.Go(func() { c.Kill(h) })
			}
		}
		wg.Wait()
		for _, n := range c.created {
			end(n)
		}
	})
	return c
}

// LaunchWith starts the first nodes, which tell their events.
func (c *Cluster) LaunchWith(events jetstream.Events, nodes int) {
	for i := range nodes {
		h := &Server{T: c.T, FS: vfs.NewMem(), Name: fmt.Sprint("n", i)}
		c.All = append(c.All, h)
		c.Create(h)
		h.Node.SetEvents(events)
		c.Launch(h)
	}
	c.UntilHealthy()
}

// StartCluster starts n nodes and waits until each is a member.
func StartCluster(t testing.TB, n int) *Cluster {
	t.Helper()
	c := NewCluster(t, n)
	for i := range n {
		c.Add(fmt.Sprintf("n%d", i+1))
	}
	c.UntilHealthy()
	return c
}

// Add starts a new node.
func (c *Cluster) Add(name string) *Server {
	c.T.Helper()
	h := &Server{T: c.T, FS: vfs.NewMem(), Name: name}
	c.All = append(c.All, h)
	c.Start(h)
	return h
}

func (c *Cluster) Start(h *Server) {
	c.T.Helper()
	c.Create(h)
	c.Launch(h)
}

// Create opens a node without starting it.
func (c *Cluster) Create(h *Server) {
	c.T.Helper()
	registry, err := account.NewRegistry(config.Default())
	if err != nil {
		c.T.Fatal(err)
	}
	id, err := storedir.OpenIdentity(h.FS, "store", h.Name)
	if err != nil {
		c.T.Fatal(err)
	}
	h.Router, h.Account = router.New(1), registry.Global()
	var n *jetstream.Node
	roster := func() metagroup.Roster {
		if r := h.Roster.Load(); r != nil {
			return *r
		}
		return rosterOf(c.expected, n.Near())
	}
	n, err = jetstream.New(jetstream.Config{
		Identity: id, Name: h.Name, Cluster: "test", FS: h.FS, Dir: "store", MaxMemory: 1 << 30, MaxStore: 1 << 30, Tags: h.Tags,
		Accounts: registry, Router: h.Router, Links: links{c.Net, id.Node}, Roster: roster, Unreached: func() []string { return c.Net.unreached(id.Node) },
		Clock: cmp.Or(c.Clock, base.SystemClock), Logger: testLogger{c.T}, TickInterval: 30 * time.Millisecond,
		LogSegment: cmp.Or(c.LogSegment, 1<<20), LargeFrom: c.LargeFrom, BalanceAfter: c.BalanceAfter, TrimInterval: c.TrimInterval, DiskBeat: c.diskBeat,
		LogTail: c.LogTail, CatchUpStep: c.CatchUpStep,
	})
	if err != nil {
		c.T.Fatal(err)
	}
	h.Node = n
	c.Net.Mu.Lock()
	base.Put(&c.Net.tags, id.Node, h.Tags)
	c.Net.Mu.Unlock()
	c.created = append(c.created, n)
}

// rosterOf returns the roster of a node. expected is the number of nodes that its routes lead to,
// itself included, and linked are the other nodes to which it has a link.
func rosterOf(expected int, linked []base.NodeID) metagroup.Roster {
	missing := slices.Repeat([]string{"another node"}, max(0, expected-1-len(linked)))
	return metagroup.Roster{Nodes: linked, Missing: missing, Size: expected}
}

func (c *Cluster) Launch(h *Server) {
	c.T.Helper()
	h.Node.Start()
	c.Net.Join(h.Node)
}

// Stop stops a node in good order: its links end last.
func (c *Cluster) Stop(h *Server) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	n := h.Node
	if err := n.Stop(ctx); err != nil {
		c.T.Error(err)
	}
	c.Net.Leave(n)
	h.Node = nil
}

// Kill ends a node as its death would: the others hear nothing of it but that
// its links are gone.
func (c *Cluster) Kill(h *Server) {
	n := h.Node
	c.Net.Leave(n)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.Stop(ctx)
	h.Node = nil
}

// Wipe forgets what a dead node stored.
func (c *Cluster) Wipe(h *Server) { h.FS = vfs.NewMem() }

func (c *Cluster) Live() []*Server {
	return slices.DeleteFunc(slices.Clone(c.All), func(h *Server) bool { return h.Node == nil })
}

func (c *Cluster) Until(what string, ok func() bool) {
	c.T.Helper()
	(&Server{T: c.T}).Until(what, ok)
}

func (c *Cluster) UntilHealthy() {
	c.T.Helper()
	var last error
	defer func() {
		if c.T.Failed() {
			c.T.Logf("unhealthy: %v", last)
			c.Describe()
		}
	}()
	c.Until("healthy cluster", func() bool {
		for _, h := range c.Live() {
			if last = h.Node.Healthy(); last != nil {
				return false
			}
		}
		return c.MetaLeader() != nil
	})
}

// Describe logs what every node knows of every group.
func (c *Cluster) Describe() {
	for _, h := range c.Live() {
		for _, s := range h.Node.Streams() {
			c.T.Logf("%s (node %s) %s: %+v; wanted %v", h.Name, h.Node.ID(), s.Name(), s.Group().Status(), s.Assignment().Replicas)
		}
	}
}

func (c *Cluster) MetaLeader() *Server {
	for _, h := range c.Live() {
		if h.Node.MetaLeader().Here {
			return h
		}
	}
	return nil
}

func (c *Cluster) Propose(body meta.Body) {
	c.T.Helper()
	var leader *Server
	c.Until("a meta leader", func() bool {
		leader = c.MetaLeader()
		return leader != nil
	})
	leader.Propose(body)
}

func StreamConfig(name string, storage api.Storage, replicas int) api.StreamConfig {
	return api.StreamConfig{
		Name: name, Subjects: []string{name + ".>"}, Retention: "limits", Storage: storage, Discard: "old", Replicas: replicas,
		MaxMsgs: -1, MaxBytes: -1, MaxMsgsPer: -1, MaxMsgSize: -1, MaxConsumers: -1, Compression: "none", Duplicates: 2 * time.Minute,
	}
}

// CreateStream makes a stream on the given nodes and waits for its leader, and until
// the other replicas are open.
func (c *Cluster) CreateStream(cfg api.StreamConfig, on ...*Server) {
	c.T.Helper()
	raw, err := json.Marshal(cfg)
	if err != nil {
		c.T.Fatal(err)
	}
	c.Propose(&meta.StreamCreate{Account: on[0].Account.Name(), Config: raw, Cluster: "test", Nodes: IDs(on), Preferred: on[0].Node.ID()})
	c.Leader(cfg.Name)
	c.Until("replicas of "+cfg.Name, func() bool {
		return !slices.ContainsFunc(on, func(h *Server) bool { return h.Stream(cfg.Name) == nil })
	})
}

func IDs(on []*Server) (nodes []base.NodeID) {
	for _, h := range on {
		nodes = append(nodes, h.Node.ID())
	}
	return nodes
}

// Leader waits for a stream's leader that takes requests.
func (c *Cluster) Leader(stream string) (h *Server) {
	c.T.Helper()
	c.Until("leader of "+stream, func() bool {
		for _, h = range c.Live() {
			if s := h.Stream(stream); s != nil && s.Ready() {
				return true
			}
		}
		return false
	})
	return h
}

func (h *Server) Stream(name string) *replica.Stream { return h.Node.Stream(h.Account.Name(), name) }

// CreateConsumer makes a consumer and waits for its runner.
func (c *Cluster) CreateConsumer(stream, name string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	c.Until("consumer "+name, func() bool {
		s := c.Leader(stream).Stream(stream)
		r, err := s.Propose(ctx, &groupstate.ConsumerCreate{
			Time: time.Now().UnixNano(), Runner: s.ChooseRunner(0),
			Config: api.ConsumerConfig{Name: name, Durable: name, AckPolicy: "explicit", DeliverPolicy: "all", ReplayPolicy: "instant", AckWait: time.Minute},
		})
		if r.Err != nil {
			c.T.Fatal(r.Err)
		}
		return err == nil // another may lead meanwhile
	})
	c.Runner(stream, name)
}

// Runner waits for the node that runs a consumer.
func (c *Cluster) Runner(stream, name string) (h *Server) {
	c.T.Helper()
	c.Until("runner of "+name, func() bool {
		for _, h = range c.Live() {
			if s := h.Stream(stream); s != nil && s.Runner(name) != nil && s.MayDeliver() {
				return true
			}
		}
		return false
	})
	return h
}

// Publish publishes a message once, on the leader, and waits for its ack.
func (c *Cluster) Publish(stream string) {
	c.T.Helper()
	c.PublishData(stream, []byte("hello"))
}

func (c *Cluster) PublishData(stream string, payload []byte) {
	c.T.Helper()
	if answer := c.TryPublish(stream, payload); strings.Contains(answer, `"error"`) {
		c.T.Fatalf("stream %s answers %s", stream, answer)
	}
}

// TryPublish is PublishData for a message that may be refused. It returns the answer.
func (c *Cluster) TryPublish(stream string, payload []byte) (answer string) {
	c.T.Helper()
	c.published++
	header := fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n", c.published)
	var h *Server
	c.Until("a leader that takes messages", func() bool {
		h = c.Leader(stream)
		// The routers of these nodes are not linked, so a former leader gets no barriers. When it
		// leads again, it refuses messages until it has got its own node's barrier; see
		// leaderchange.Order. The replica may stop during this wait, so the check follows it.
		synctest.Wait()
		s := h.Stream(stream)
		return s != nil && s.TakesMessages()
	})
	acks := make(chan string, 10)
	// If the leader changes, the next one answers on its own router.
	for _, at := range c.Live() {
		sub, err := at.Router.Subscribe(at.Account, "ack", "", func(_ *router.Sub, _ router.Source, m *router.Msg) { acks <- string(m.Payload) }, router.SubOptions{})
		if err != nil {
			c.T.Fatal(err)
		}
		defer at.Router.Unsubscribe(sub)
	}
	h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte(stream + ".x"), Reply: []byte("ack"), Header: header, Payload: payload})
	select {
	case answer = <-acks:
	case <-time.After(basetest.Patience):
		c.T.Fatalf("no answer from stream %s", stream)
	}
	return answer
}

// Voters are the nodes that vote in a stream's group, as its leader knows.
func (c *Cluster) Voters(stream string) []base.NodeID {
	voters := c.Leader(stream).Stream(stream).Voters()
	var nodes []base.NodeID
	for _, r := range voters {
		nodes = append(nodes, r.Node)
	}
	slices.Sort(nodes)
	return nodes
}

func Message(subj, reply string) *router.Msg {
	return &router.Msg{Subject: []byte(subj), Reply: []byte(reply), Payload: []byte("hello")}
}

func (c *Cluster) EachLive() iter.Seq[*Server] { return slices.Values(c.Live()) }
