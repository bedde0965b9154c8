package jsapi

import (
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// streamPeerRemove answers $JS.API.STREAM.PEER.REMOVE.<stream> on the meta leader. Another node
// takes the member's place. If there is no such node, the group continues with fewer members and
// the answer is error 10075.
func (c *call) streamPeerRemove() *apierr.Error { return c.replacePeer(false) }

// streamPeerEvacuate answers $JS.API.STREAM.PEER.EVACUATE.<stream>. It is like a removal, except
// that nothing changes if no other node can take over. The new member is always up to date before
// the old member is removed.
func (c *call) streamPeerEvacuate() *apierr.Error { return c.replacePeer(true) }

func (c *call) replacePeer(needed bool) *apierr.Error {
	var req api.StreamPeerRequest
	if err := c.readPeer(&req); err != nil {
		return err
	}
	if err := c.moveOff(c.Account, c.stream(), req.Peer, needed); err != nil {
		return err
	}
	return c.ok()
}

func (c *call) readPeer(req *api.StreamPeerRequest) *apierr.Error {
	err := c.read(req)
	if err == nil && req.Peer == "" {
		return apierr.JSBadRequestErr
	}
	return err
}

// moveOff replaces a stream's member on the server peer, which is a name or a peer ID. If needed is
// true, it fails unless there is a replacement.
func (c *call) moveOff(account, name, peer string, needed bool) *apierr.Error {
	return c.proposePlanned(account, name, c.sizes(), planMoveOff(peer, needed))
}

func planMoveOff(peer string, needed bool) planner {
	return func(p *meta.Planner, a *meta.Assignment) (meta.Body, *apierr.Error) {
		from := memberNode(p.State, a, peer)
		if from == 0 {
			return nil, apierr.JSClusterPeerNotMemberErr
		}
		to := p.Replacement(a, from)
		if needed && to == 0 {
			return nil, apierr.JSPeerRemapErr
		}
		return &meta.PeerRemove{Account: a.Account, Name: a.Name, Node: from, Replacement: to, IfRevision: a.Revision}, nil
	}
}

// memberNode returns the node of the stream's member with the given server name or peer ID, or 0 if
// there is no such member. It also finds nodes that were removed from the meta group.
func memberNode(s *meta.State, a *meta.Assignment, peer string) base.NodeID {
	for _, r := range a.Replicas {
		if n := s.NodeByID(r.Node); n != nil && (n.Name == peer || n.Peer() == peer) {
			return r.Node
		}
	}
	return 0
}
