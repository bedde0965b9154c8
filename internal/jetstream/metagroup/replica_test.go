package metagroup

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/raft/rafthost"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
)

const (
	node    base.NodeID    = 7
	replica base.ReplicaID = 1
)

// member is a node with a replica whose group does not run: tests apply the entries.
type member struct {
	*Replica
	t       *testing.T
	cfg     replicaConfig
	index   uint64
	earlier []string // streams that the node may have held before it started
}

// watcher records the streams that a member may have held before it started.
type watcher struct{ of *member }

func (w watcher) earlier(a *meta.Assignment)            { w.of.earlier = append(w.of.earlier, a.Name) }
func (watcher) applied(*Replica, meta.Effects)          {}
func (watcher) adoptFormat(int) error                   { return nil }
func (watcher) restored()                               {}
func (watcher) leaderChanged(_, _ *rafthost.LeaderInfo) {}
func (watcher) Reconcile()                              {}
func (watcher) stopped(error)                           {}

func closed(t *testing.T, c io.Closer) {
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func newMember(t *testing.T) *member {
	m := &member{t: t}
	fs := vfs.NewMem()
	var err error
	m.cfg.Log, err = raftlog.Open(raftlog.Options{FS: fs, Dir: "raft"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, m.cfg.Log) })
	m.cfg.DB, err = msgstore.Open(msgstore.Options{FS: fs, Dir: "streams"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closed(t, m.cfg.DB) })
	m.cfg.Clock, m.cfg.Checkpoints = base.SystemClock, new(sync.Mutex)
	m.cfg.Measures, m.cfg.Watcher = new(Measures), watcher{m}
	m.start()
	return m
}

// start creates the member's replica from the contents of its store.
func (m *member) start() {
	m.t.Helper()
	m.earlier = nil
	var err error
	m.Replica, err = newReplica(m.cfg, replica)
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) apply(body meta.Body) {
	m.t.Helper()
	m.index++
	if err := m.Apply([]rafthost.Entry{{Index: m.index, Term: 1, Data: meta.Command{Body: body}.Encode()}}); err != nil {
		m.t.Fatal(err)
	}
}

// create initializes the meta group and creates the given number of streams.
func (m *member) create(streams int) {
	m.t.Helper()
	m.apply(&meta.MetaInit{ClusterID: "C", Nodes: []meta.NodeSpec{{NodeJoin: meta.NodeJoin{Name: "n", Node: node}, Replica: replica}}})
	for i := range streams {
		m.apply(&meta.StreamCreate{Account: "A", Config: fmt.Appendf(nil, `{"name":"S%d","num_replicas":1}`, i), Nodes: []base.NodeID{node}})
	}
	m.View(func(s *meta.State) {
		if s.Len() != streams {
			m.t.Fatalf("%d streams, not %d", s.Len(), streams)
		}
	})
}

// A replica that starts continues with the state that was saved, and reports the streams in it.
func TestStartWithSavedState(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	m.create(2)
	if err := m.Save(); err != nil {
		t.Fatal(err)
	}
	// This deletion is in the log but not in the saved state.
	m.apply(&meta.StreamDelete{Account: "A", Name: "S0"})
	m.start()
	if m.Applied() != m.index-1 || !m.Initialised() || len(m.earlier) != 2 {
		t.Errorf("it continues at %d of %d, with the streams %v", m.Applied(), m.index, m.earlier)
	}
}

// A snapshot of another member is in the store when Restore returns.
func TestRestoredStateIsStored(t *testing.T) {
	t.Parallel()
	other, m := newMember(t), newMember(t)
	other.create(3)
	image, err := other.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var data bytes.Buffer
	if _, err := image.WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	if err := m.Restore(image.Index(), &data); err != nil {
		t.Fatal(err)
	}
	m.start()
	if m.Applied() != other.index || len(m.earlier) != 3 {
		t.Errorf("the store has the state at %d, not %d, with the streams %v", m.Applied(), other.index, m.earlier)
	}
}
