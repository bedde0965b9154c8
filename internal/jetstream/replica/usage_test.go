package replica_test

import (
	"testing"
	"testing/synctest"

	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
)

// Failed attempts to open a replica do not add to the server's storage usage.
func TestFailedReplicaTakesNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, s := nodetest.AloneWith(t, nodetest.StreamConfig("S", api.FileStorage, 1))
		acks := h.Inbox("acks")
		h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("S.x"), Reply: []byte("acks"), Payload: []byte("hello")})
		h.Receive(acks)
		held := h.Node.Services().Usage.Here.Of(false).Load()
		if held == 0 {
			t.Fatal("a message takes no room")
		}
		a := s.Assignment()
		for range 3 {
			if _, err := h.Node.Open(a, a.Replicas[0], nil, false); err == nil {
				t.Fatal("a replica was opened twice")
			}
		}
		if n := h.Node.Services().Usage.Here.Of(false).Load(); n != held {
			t.Errorf("%d bytes are held, not %d", n, held)
		}
	})
}

// A stream's bytes count exactly once toward its account across leader changes, even before the
// other servers have been asked for their usage.
func TestRoomAtNewLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, s := nodetest.AloneWith(t, nodetest.StreamConfig("S", api.FileStorage, 1))
		acks := h.Inbox("acks")
		h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("S.x"), Reply: []byte("acks"), Payload: []byte("hello")})
		h.Receive(acks)
		held, lead := int64(s.Store().Reader().State().Bytes), s.Leader()
		for range 2 {
			for _, l := range []rafthost.LeaderInfo{{Term: lead.Term}, lead} {
				s.LeaderChange(l)
				if s.Usage().Account().Sum(false) != held {
					t.Errorf("the account holds %d bytes, not %d; led here: %v", s.Usage().Account().Sum(false), held, l.Self)
				}
			}
		}
	})
}

// Every node immediately includes acknowledged messages in the account's usage, once per replica,
// and eventually excludes a deleted stream.
func TestUsageHasWhatWasAcknowledged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("F", api.FileStorage, 3), c.All...)
		c.CreateStream(nodetest.StreamConfig("M", api.MemoryStorage, 1), c.All[1])
		for n := range uint64(20) {
			c.PublishData("F", []byte("data")) // published twice if the ack is late
			c.PublishData("M", []byte("data"))
			storage := 3 * (n + 1) * uint64(msg.Size(false, len("F.x"), 0, len("data")))
			memory := (n + 1) * uint64(msg.Size(true, len("M.x"), 0, len("data")))
			for _, h := range c.All {
				if u := h.Node.AccountUsage(t.Context(), h.Account.Name()); u.Storage < storage || u.Memory < memory || u.Streams != 2 {
					t.Fatalf("%s tells of %+v, there are 2 streams with %d and %d bytes", h.Name, u, storage, memory)
				}
			}
		}
		c.Propose(&meta.StreamDelete{Account: c.All[0].Account.Name(), Name: "M"})
		for _, h := range c.All {
			c.Until("end of M", func() bool {
				u := h.Node.AccountUsage(t.Context(), h.Account.Name())
				return u.Memory == 0 && u.Streams == 1
			})
		}
	})
}
