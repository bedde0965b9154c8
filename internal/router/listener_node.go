package router

import (
	"weir/internal/auth/account"
	"weir/internal/base"
)

// ListenerNode returns the node of this cluster that has all the listeners of HasListener. It
// returns 0 if there is no such node, or if a listener is behind a leaf node or a gateway. self is
// this node.
func (r *Router) ListenerNode(acc *account.Account, literal, queue string, self base.NodeID) (node base.NodeID) {
	s := r.subsOf(acc)
	if listens(s.local.Match(literal), queue, func(sub *Sub) bool { return sub.Subject == literal }) {
		node = self
	}
	isElsewhere := func(in *peerInterest) bool {
		if in.of.subject != literal {
			return false
		}
		if node != 0 || in.peer.kind != KindRoute || in.behindLeaf.Load() {
			return true
		}
		node = in.peer.Info().Node
		return false
	}
	if listens(s.remote.Match(literal), queue, isElsewhere) {
		return 0
	}
	return node
}
