package durables

import (
	"testing"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/links/rpc"
)

func TestOtherMetaGroupGetsNoCopies(t *testing.T) {
	table := peers.New(peers.Config{Tasks: base.NewTasks(t.Context(), base.SystemClock), Calls: rpc.NewEndpoint(rpc.Config{})})
	table.Add(peers.Peer{Node: 2, JetStream: true, Cluster: "other"})
	for _, isMember := range []bool{false, true} {
		c := Copies{cfg: Config{Peers: table, IsMember: func(base.NodeID) bool { return isMember }}}
		if c.isHolder(2) != isMember {
			t.Errorf("member: %t, holder: %t", isMember, !isMember)
		}
	}
}
