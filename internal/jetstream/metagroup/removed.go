package metagroup

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
)

// A node that is removed while it is suspended or cut off gets no further entry of the meta group,
// not even the one about its removal. So a node that knows no leader asks the others.

// methodIsGone asks whether the calling node was removed while it was offline. The method number is
// part of the wire format.
var methodIsGone = rpc.Method[rpc.None, bool]{Number: 51, Limit: callTimeout}

// gonePause is the time between two such questions.
const gonePause = 2 * time.Second

func (m *Member) handleIsGone(_ context.Context, from base.NodeID, _ rpc.None) (bool, error) {
	return m.isGone(from), nil
}

func (m *Member) isGone(id base.NodeID) bool {
	x := m.NodeByID(id)
	return x != nil && x.Gone
}

// watchRemoval runs until the node stops, or learns that it was removed while it was offline. It
// then acts like a node that starts after its removal.
func (m *Member) watchRemoval() {
	for m.cfg.Cluster != "" && !m.catchup.dispensable.Load() && m.cfg.Pause(gonePause) {
		g, gone := m.MetaReplica(), m.isGone(m.cfg.Identity.Node)
		if !gone && g.Leader().Leader == 0 {
			methodIsGone.CallAll(m.cfg.Context, m.cfg.Calls, rpc.None{}, func(_ base.NodeID, answer bool, _ error) { gone = gone || answer })
		}
		if gone {
			m.comeBack(false)
			m.awaitDispensable(g)
			return
		}
	}
}

// awaitDispensable lets a removed node join again as soon as no stream needs its store.
func (m *Member) awaitDispensable(g *Replica) {
	for m.Removed() != nil && !m.catchup.dispensable.Load() && m.cfg.Pause(removedPause) {
		if err := m.askMembership(g); err != nil {
			m.cfg.Logger.Debugf("Ask whether the store of this removed node is needed: %v", err)
		}
	}
}
