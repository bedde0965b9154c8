package jsapi

import (
	"cmp"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// serverRemove answers $JS.API.SERVER.REMOVE (system account) on the meta leader. The server leaves
// the meta group, and other nodes take over its replicas. A server that went down before it had
// handed them over can be removed a second time; data that only that server held is then lost.
func (c *call) serverRemove() *apierr.Error {
	var req api.MetaServerRequest
	if err := c.read(&req); err != nil {
		return err
	}
	peer := cmp.Or(req.PeerID, req.Server)
	var n *meta.Node
	c.node.View(func(s *meta.State) { n = s.RemovableByPeer(peer) })
	if n == nil {
		return apierr.JSClusterServerNotMemberErr
	}
	cmd := &meta.NodeRemove{Node: n.ID, Gone: !c.node.Answers(n.ID)}
	c.node.Meta().PlanMoves(c.sizes(), func(p *meta.Planner) { cmd.Remaps = p.RemoveNode(n.ID) })
	if result, ok := c.proposeMeta(cmd); !ok {
		return result.Err
	}
	c.ok()
	if !n.Removed { // no advisory for a second removal
		c.svc.adviseRemoved(n)
	}
	return nil
}
