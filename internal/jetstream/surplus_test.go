package jetstream_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/store/msgstore"
)

// movedStream is a stream of one replica that has moved away from a server. The questions of that
// server about the new replica are lost until answers is set.
type movedStream struct {
	*nodetest.Cluster
	config   api.StreamConfig
	from, to *nodetest.Server
	former   msgstore.StoreID
	answers  atomic.Bool
}

func moveStream(t *testing.T, storage api.Storage) *movedStream {
	c := nodetest.StartCluster(t, 3)
	m := &movedStream{Cluster: c, config: nodetest.StreamConfig("S", storage, 1), to: c.MetaLeader()}
	m.from = c.All[(slices.Index(c.All, m.to)+1)%3]
	c.CreateStream(m.config, m.from)
	c.Publish("S")
	node, s := m.from.Node, m.from.Stream("S")
	m.former = msgstore.StoreID{Group: s.GroupID(), Replica: s.Replica()}
	c.Net.Mu.Lock()
	c.Net.Filter = func(from, _ base.NodeID, kind byte, frame []byte) bool {
		isQuestion := from == node.ID() && nodetest.Calls(kind, frame, replica.MethodApplied.Number)
		return isQuestion && s.Condition() == replica.Closed && !m.answers.Load()
	}
	c.Net.Mu.Unlock()
	c.Update(m.config, m.to)
	c.Until("the move", func() bool { return s.Condition() == replica.Closed })
	m.wantKept("without an answer")
	return m
}

func (m *movedStream) isKept() bool {
	return slices.Contains(m.from.Node.Services().Stores.Replicas(m.config.Storage == api.MemoryStorage), m.former)
}

func (m *movedStream) wantKept(when string) {
	m.T.Helper()
	time.Sleep(30 * time.Second)
	if !m.isKept() {
		m.T.Fatalf("the former replica is deleted %s", when)
	}
}

func (m *movedStream) awaitDeletion() {
	m.T.Helper()
	m.answers.Store(true)
	m.Until("the former replica is deleted", func() bool { return !m.isKept() })
}

// A server whose meta replica is replaced knows no streams for a while. That does not mean that
// they were deleted.
func TestSurplusOutlastsTheMetaReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := moveStream(t, api.MemoryStorage)
		m.SetDeaf(m.from.Node.ID())
		m.from.Node.MetaReplica().Group().Fail(base.Corruptf("damaged"))
		m.Until("an empty meta state", func() bool { return m.from.Node.AssignmentByGroup(m.former.Group) == nil })
		m.wantKept("while the meta state is empty")
		m.SetDeaf(0)
		m.awaitDeletion()
	})
}

// A stream that moves back gets another replica, and the former one is still surplus.
func TestSurplusOfStreamThatMovesBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := moveStream(t, api.FileStorage)
		m.Update(m.config, m.from)
		m.Until("the move back", func() bool { return m.Leader("S") == m.from })
		m.awaitDeletion()
		if n := m.from.Stream("S").Store().Reader().State().Msgs; n != 1 {
			t.Errorf("the stream has %d messages", n)
		}
	})
}

// A replica confirms only what it has applied, whether it is on the asking server or on another.
func TestSurplusAsksForTheLastChangeOfMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := moveStream(t, api.FileStorage)
		m.awaitDeletion()
		a := *m.to.Node.AssignmentByGroup(m.former.Group)
		later := a
		later.MembersIndex += 100
		for _, h := range m.All {
			now, ahead := h.Node.HasApplied(&a, a.Replicas[0]), h.Node.HasApplied(&later, a.Replicas[0])
			if !now || ahead {
				t.Errorf("%s is told that the last change is applied: %t; and a later one: %t", h.Name, now, ahead)
			}
		}
	})
}
