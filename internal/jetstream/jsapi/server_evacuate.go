package jsapi

import (
	"cmp"
	"sync"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// serverEvacuate answers $JS.API.SERVER.EVACUATE (system account) on the meta leader. It moves
// every replica on a server to another server. Each new replica is up to date before the old one is
// removed. If some replicas have nowhere to go, the answer is error 10075 and the others still
// move. The server stays a member and may be chosen for new replicas, but not by balancing.
func (c *call) serverEvacuate() *apierr.Error {
	var req api.MetaServerRequest
	if err := c.read(&req); err != nil {
		return err
	}
	peer := cmp.Or(req.PeerID, req.Server)
	var n *meta.Node
	c.node.View(func(s *meta.State) { n = s.NodeByPeer(peer) })
	if n == nil {
		return apierr.JSClusterServerNotMemberErr
	}
	c.node.Meta().NoteEvacuated(c.svc.ctx, n.ID)
	var streams []*meta.Assignment
	to := make(map[base.GroupID]meta.PeerRemove)
	sizes := c.sizes()
	c.node.Meta().PlanMoves(sizes, func(p *meta.Planner) {
		streams = p.State.StreamsOn(n.ID)
		for _, r := range p.RemoveNode(n.ID) {
			to[r.Group] = meta.PeerRemove{Node: n.ID, Replacement: r.Node}
		}
	})
	var failed atomic.Pointer[apierr.Error]
	var moves sync.WaitGroup
	turns := make(chan struct{}, evacuateTurns)
	for _, a := range streams {
		turns <- struct{}{}
		moves.Go(func() {
			defer func() { <-turns }()
			err := c.evacuate(a, to[a.Group], peer, sizes)
			// These two errors mean that the stream is no longer on the server.
			if err != nil && err != apierr.JSStreamNotFoundErr && err != apierr.JSClusterPeerNotMemberErr {
				failed.Store(err)
			}
		})
	}
	moves.Wait()
	if err := failed.Load(); err != nil {
		return err
	}
	return c.ok()
}

// evacuateTurns is how many of a server's streams are evacuated concurrently, so that their entries
// in the meta group's log share a disk sync.
const evacuateTurns = 64

// evacuate moves a stream off a server, following the plan that was made for all streams. If the
// stream has changed since, it is planned again on its own.
func (c *call) evacuate(a *meta.Assignment, cmd meta.PeerRemove, peer string, sizes *meta.Sizes) *apierr.Error {
	if cmd.Replacement == 0 { // a plan of its own would count on the room that other streams get
		return apierr.JSPeerRemapErr
	}
	cmd.Account, cmd.Name, cmd.IfRevision = a.Account, a.Name, a.Revision
	if r, err := c.svc.proposePart(&cmd); err == nil && !r.Stale {
		return r.Err
	}
	return c.proposePlanned(a.Account, a.Name, sizes, planMoveOff(peer, true))
}
