package durables

import (
	"testing"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/links/rpc"
)

// A server that stops while it sends a list must give that list up, or it would never end.
func TestStopEndsSending(t *testing.T) {
	tasks := base.NewTasks(t.Context(), base.SystemClock)
	calls := rpc.NewEndpoint(rpc.Config{Send: func(base.NodeID, byte, []byte) error { return nil }})
	table := peers.New(peers.Config{Tasks: tasks, Calls: calls})
	table.Add(peers.Peer{Node: 2, JetStream: true})
	attempts := 0
	c := New(Config{
		Tasks: tasks, Calls: calls, Peers: table, IsMember: func(base.NodeID) bool { return true },
		Read: func(base.GroupID, []string, bool) (Update, bool) {
			tasks.Cancel()
			attempts++
			return update(1, 2, 5, true, "a"), attempts < 100
		},
	})
	c.SendWhole(2, stream.Group)
	tasks.Stop()
	if attempts != 1 {
		t.Errorf("the list was sent %d times", attempts)
	}
}
