package backups

import (
	"testing"

	"weir/internal/base"
	"weir/internal/state/meta"
)

type streams struct {
	*meta.State
	leads bool
}

func (s *streams) View(f func(*meta.State)) bool {
	f(s.State)
	return true
}

func (s *streams) LeadsMeta() bool { return s.leads }

// TestSweepKnowsNewStreams checks that a stream that is created and saved while a sweep lists the
// bucket is not treated as deleted. Otherwise a restore of all streams would skip it.
func TestSweepKnowsNewStreams(t *testing.T) {
	s := &streams{meta.New(), true}
	alive := mayExist(s)
	s.Apply(1, meta.Command{Body: &meta.MetaInit{ClusterID: "c", Nodes: []meta.NodeSpec{{NodeJoin: meta.NodeJoin{Name: "n", Node: 1}, Replica: 1}}}})
	s.Apply(2, meta.Command{Body: &meta.StreamCreate{Account: "A", Config: []byte(`{"name":"S"}`), Nodes: []base.NodeID{1}}})
	a := s.Stream("A", "S")
	if a == nil {
		t.Fatal("no stream")
	}
	group := uint64(a.Group)
	if !alive(group) || !alive(group+1) {
		t.Errorf("stream: %t, one that the server has never known: %t", alive(group), alive(group+1))
	}
	s.Apply(3, meta.Command{Body: &meta.StreamDelete{Account: "A", Name: "S"}})
	if alive(group) {
		t.Error("the deleted stream counts as alive")
	}
	s.leads = false
	if !alive(group) {
		t.Error("a server that does not lead the meta group takes a stream for deleted")
	}
}
