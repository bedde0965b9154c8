package jetstream

import (
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/leaderchange"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/replica"
	"weir/internal/links/cluster"
	"weir/internal/links/rpc"
)

// HandleFrame takes a frame that another node sent over the data link.
func (n *Node) HandleFrame(from base.NodeID, kind byte, frame []byte) {
	switch kind {
	case FrameCall:
		n.calls.HandleCall(from, frame)
	case frameReply:
		n.calls.HandleReply(frame)
	case replica.FrameDeltas:
		n.TakeDeltas(frame)
	case leaderchange.FrameForward, leaderchange.FrameAsk, leaderchange.FrameBarrier, ingest.FrameCrowded, ingest.FrameAwaited:
		n.env.Ingests.HandleFrame(from, kind, frame)
	}
}

// HandleRaft takes a Raft frame from another node.
func (n *Node) HandleRaft(from base.NodeID, frame []byte) { n.host.HandleFrame(from, frame) }

// PeerUp adds a link to another node.
func (n *Node) PeerUp(p peers.Peer) {
	n.watchLeaders.Do(func() { n.cfg.Router.SetLeaderWatcher(n.env.Ingests.LeaderWatcher()) })
	n.Table.Add(p)
	n.host.PeerUp(p.Node)
	n.env.Ingests.PeerUp(p.Node)
	n.Greet(p.Node)
	n.SendDurables(p.Node)
	n.clocks.Compare()
	if n.meta.Confirmed() {
		n.tasks.Spawn(func() { n.setBack.witnesses.Tell(n.ctx) })
	}
	if p.JetStream {
		n.meta.CheckClusterID(&p)
		n.meta.PeerUp()
	}
	n.LinksChanged()
	n.meta.Reconcile() // the node may have lost its vote while it was offline
	n.meta.RestoreReplicas()
	n.env.Balancer.Soon()
}

// PeerDown reports that a link was lost.
func (n *Node) PeerDown(node base.NodeID) {
	n.Table.Remove(node)
	n.calls.PeerDown(node)
	n.MarkStaleAfter(node)
	n.host.PeerDown(node)
	n.LinksChanged()
	n.PublishersLost(node)
	n.relieveFar()
}

// PeerSilent is called repeatedly while a linked node is silent.
func (n *Node) PeerSilent(node base.NodeID) {
	n.env.Ingests.PeerSilent(node)
	n.relieveFar()
}

// relieveFar is called when elections may follow. A far server may win them, and should then pass
// the leaderships on.
func (n *Node) relieveFar() {
	if n.HasFar() {
		n.env.Balancer.Soon()
	}
}

// watchDistances keeps the distances of the other nodes up to date until the node stops.
func (n *Node) watchDistances() {
	n.tasks.Every(peers.MeasureEvery, func(time.Time) {
		n.Measure(n.cfg.Distance)
		if n.Table.Compare() {
			n.env.Balancer.Soon()
		}
	})
}

// RouteBroken reports that this node has lost its link to a server that others still hear.
func (n *Node) RouteBroken(name string) { n.routes.Broken(name) }

// RequestKinds is the range of request kinds on the data link that belongs to this package. Lower
// kinds belong to jsroute.
var RequestKinds = cluster.RequestKinds{First: FrameCall, Last: 63}

// Frame kinds on the data link between two nodes, out of RequestKinds. Numbers are wire
// format: never reused.
const (
	FrameCall  byte = 3 // a call from node to node
	frameReply byte = 4 // its answer
	// 5 belongs to package replica, 6 to 8 to package leaderchange, and 9 and 10 to package ingest.
)

// Links sends frames to other nodes. Requests that one goroutine sends to one node arrive in order,
// and after every change of interest that was announced before them.
type Links interface {
	SendRequest(to base.NodeID, kind byte, payload []byte) error
	SendRaft(to base.NodeID, frame []byte) bool
	// SendLargeRaft sends a frame of about size bytes, which fill appends to a buffer. Frames of
	// SendRaft may overtake it.
	SendLargeRaft(to base.NodeID, size int, fill func([]byte) []byte) bool
}

// ID is this node's identity.
func (n *Node) ID() base.NodeID { return n.cfg.Identity.Node }

// Answers reports whether a node is online, by calling it. A node that is only slow to answer
// counts as online if its link is still up after the call.
func (n *Node) Answers(id base.NodeID) bool {
	_, err := metagroup.MethodHello.Within(replica.CallTimeout).Call(n.ctx, n.calls, id, rpc.None{})
	return err == nil || n.Linked(id)
}

// Peers returns the linked nodes that may be in this node's meta group.
func (n *Node) Peers() []base.NodeID { return n.meta.Others() }
