package jsapi

import (
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// consumerPeerEvacuate answers $JS.API.CONSUMER.PEER.EVACUATE.<stream>.<consumer> on the stream's
// leader. It moves a consumer with fewer replicas than its stream off the named server. Every
// member of the stream has the consumer's state, so only the runner moves. If there is no other
// member to move to, the answer is error 10075.
func (c *call) consumerPeerEvacuate() *apierr.Error {
	var req api.StreamPeerRequest
	st, err := c.replica(c.readPeer(&req))
	if st == nil {
		return err
	}
	a, replicas := c.appointment(st)
	if replicas == 0 {
		return apierr.JSConsumerNotFoundErr
	}
	a.Runner, err = c.svc.runnerOff(st, a.Runner, replicas, req.Peer)
	if err != nil {
		return err
	}
	return c.appoint(st, a)
}

// runnerOff chooses a member to run a consumer such that the consumer's info no longer lists the
// server peer, which is a name or a peer ID.
func (s *Service) runnerOff(st *replica.Stream, now base.ReplicaID, replicas int, peer string) (base.ReplicaID, *apierr.Error) {
	voters := st.Voters()
	replicas = min(replicas, len(voters))
	at := slices.IndexFunc(voters, func(r base.Replica) bool { return r.ID == now })
	shown := ring(voters, max(at, 0))[:replicas]
	from := slices.IndexFunc(voters, func(r base.Replica) bool {
		name := s.node.NodeName(r.Node)
		return slices.Contains(shown, r) && (name == peer || meta.PeerID(name) == peer)
	})
	if from < 0 {
		return 0, apierr.JSClusterPeerNotMemberErr
	}
	for _, r := range ring(voters, from)[1 : len(voters)-replicas+1] {
		if s.node.Linked(r.Node) {
			return r.ID, nil
		}
	}
	return 0, apierr.JSPeerRemapErr
}
