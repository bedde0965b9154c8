package ingest

import (
	"encoding/binary"
	"time"

	"weir/internal/base"
)

// # A leader whose machine is silent
//
// See "When the leader is silent" in the DESIGN.md of package leaderchange.

// FrameAwaited names a silent node, and the groups whose publishers wait for an answer from there.
// Wire format.
const FrameAwaited byte = 10

const (
	// formerTime is how long a new leader waits for a former leader that does not say that it is
	// done. Leaders in other clusters never say so.
	formerTime = 2 * ForwardTime
	// formerCheck is how often the new leader checks meanwhile whether the former leader is silent.
	formerCheck = 100 * time.Millisecond
)

// PeerSilent is called repeatedly while a linked node is silent. It tells all nodes for which
// streams the publishers of this node wait, because this node may have no replica of them.
func (n *Node) PeerSilent(silent base.NodeID) {
	groups := n.publishers.AwaitedAt(silent)
	if len(groups) == 0 {
		return
	}
	frame := binary.AppendUvarint(nil, uint64(silent))
	for _, id := range groups {
		frame = binary.AppendUvarint(frame, uint64(id))
	}
	for _, node := range n.forwarders() {
		if node != silent {
			_ = n.send(node, FrameAwaited, frame) // the next call sends it again
		}
	}
}

// takeAwaited handles a FrameAwaited. It counts only if this node finds the leader silent, too.
func (n *Node) takeAwaited(frame []byte) {
	d := base.Decoder{Rest: frame}
	silent := base.NodeID(d.Uvarint())
	if !n.IsSilent(silent) {
		return
	}
	for id := d.Uvarint(); !d.Bad; id = d.Uvarint() {
		n.ReplaceLeader(base.GroupID(id), silent)
	}
}

// watchFormer ends the wait for a former leader when that is silent, or when no time is left.
func (in *Ingest) watchFormer(term uint64, former base.NodeID, left time.Duration) {
	switch {
	case !in.order.Awaits(term, former):
	case left <= 0 || in.node.IsSilent(former):
		in.Lost(former, false)
	default:
		in.node.Clock.AfterFunc(formerCheck, func() { in.watchFormer(term, former, left-formerCheck) })
	}
}
