// Package nodetest runs JetStream nodes in one process for tests, without the rest of a server. The
// nodes have disks in memory and hand their frames to each other directly.
package nodetest

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/replica"
	"weir/internal/links/cluster"
	"weir/internal/protocol/api"
	"weir/internal/raft/raftlog"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// lonely are the links of a node without peers.
type lonely struct{}

func (lonely) SendRequest(base.NodeID, byte, []byte) error { return cluster.ErrNoLink }
func (lonely) SendRaft(base.NodeID, []byte) bool           { return false }

func (lonely) SendLargeRaft(base.NodeID, int, func([]byte) []byte) bool { return false }

type Server struct {
	T       testing.TB
	Name    string
	Tags    []string
	FS      vfs.FS
	Node    *jetstream.Node
	Account *account.Account
	Router  *router.Router
	Roster  atomic.Pointer[metagroup.Roster] // nil: as the size of the cluster has it
}

func StartNode(t testing.TB, fs vfs.FS) *Server {
	t.Helper()
	return StartNodeIn(t, fs, "store")
}

func StartNodeIn(t testing.TB, fs vfs.FS, dir string) *Server {
	t.Helper()
	return StartEncrypted(t, fs, dir, config.Encryption{})
}

func StartEncrypted(t testing.TB, fs vfs.FS, dir string, encryption config.Encryption) *Server {
	t.Helper()
	registry, err := account.NewRegistry(config.Default())
	if err != nil {
		t.Fatal(err)
	}
	id, err := storedir.Open(fs, dir, "n1", false, encryption)
	if err != nil {
		t.Fatal(err)
	}
	rt := router.New(1)
	n, err := jetstream.New(jetstream.Config{
		Identity: id, Name: "n1", FS: fs, Dir: dir, MaxMemory: 1 << 30, MaxStore: 1 << 30,
		Accounts: registry, Router: rt, Links: lonely{},
		Clock: base.SystemClock, Logger: testLogger{t}, TickInterval: 10 * time.Millisecond,
		LogSegment: 1 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { end(n) })
	n.Start()
	return &Server{T: t, FS: fs, Node: n, Account: registry.Global(), Router: rt}
}

// end ends a node that a test left running, if it did, and waits until nothing of it is left.
func end(n *jetstream.Node) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.Stop(ctx) // the test may have broken the disk
}

func (h *Server) Stop() {
	h.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	if err := h.Node.Stop(ctx); err != nil {
		h.T.Fatal(err)
	}
}

// Until waits for a condition that other goroutines bring about.
func (h *Server) Until(what string, ok func() bool) {
	h.T.Helper()
	basetest.Until(h.T, what, ok)
}

type testLogger struct{ t testing.TB }

func (l testLogger) Noticef(f string, a ...any) { l.t.Logf(f, a...) }
func (l testLogger) Warnf(f string, a ...any)   { l.t.Logf(f, a...) }
func (l testLogger) Errorf(f string, a ...any)  { l.t.Logf("error: "+f, a...) }
func (testLogger) Debugf(string, ...any)        {}
func (testLogger) Tracef(string, ...any)        {}

func (h *Server) CreateStream(cfg api.StreamConfig) *replica.Stream {
	h.T.Helper()
	raw, err := json.Marshal(cfg)
	if err != nil {
		h.T.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	r, err := h.Node.Meta().Propose(ctx, &meta.StreamCreate{Account: h.Account.Name(), Config: raw, Nodes: []base.NodeID{h.Node.ID()}})
	if err != nil || r.Err != nil {
		h.T.Fatal(err, r.Err)
	}
	h.Until("stream", func() bool {
		s := h.Node.Stream(h.Account.Name(), cfg.Name)
		return s != nil && s.Ready() && s.TakesMessages()
	})
	return h.Node.Stream(h.Account.Name(), cfg.Name)
}

// Inbox collects messages to a subject.
func (h *Server) Inbox(subj string) chan router.Msg {
	h.T.Helper()
	ch := make(chan router.Msg, 1000)
	_, err := h.Router.Subscribe(h.Account, subj, "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
		ch <- router.Msg{Subject: []byte(string(m.Subject)), Reply: []byte(string(m.Reply)), Header: append([]byte(nil), m.Header...), Payload: append([]byte(nil), m.Payload...)}
	}, router.SubOptions{})
	if err != nil {
		h.T.Fatal(err)
	}
	return ch
}

func (h *Server) Receive(ch chan router.Msg) router.Msg {
	h.T.Helper()
	select {
	case m := <-ch:
		return m
	case <-time.After(basetest.Patience):
		h.T.Fatal("no message in time")
		return router.Msg{}
	}
}

func JSON(t testing.TB, v any) []byte {
	t.Helper()
	raw, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

func NewMemFS() vfs.FS { return vfs.NewMem() }

// LogKnows reports whether the server's file log has a record of a replica.
func (h *Server) LogKnows(group base.GroupID, id base.ReplicaID) bool {
	return slices.ContainsFunc(h.Node.Services().Stores.FileLog.Groups(), func(g raftlog.GroupInfo) bool { return g.Group == group && g.Replica == id })
}
