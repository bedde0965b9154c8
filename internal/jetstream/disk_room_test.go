package jetstream_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/state/groupstate"
)

// setRoom sets the free space, in bytes, of a server's 1 GiB disk.
func setRoom(h *nodetest.Server, free uint64) {
	vfs.Root(h.FS).(*vfs.MemFS).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: 2 << 30, UsedBytes: 2<<30 - free})
}

// purge purges a stream through its leader.
func purge(t *testing.T, s *replica.Stream) {
	t.Helper()
	if r, err := s.Propose(context.Background(), &groupstate.Purge{}); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
}

// TestNearlyFullDisk checks that a server with a nearly full disk refuses new messages but serves
// other requests, and that it accepts messages again when space is available.
func TestNearlyFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		h := nodetest.StartNode(t, mem)
		t.Cleanup(h.Stop)
		setRoom(h, 1<<29)
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		s := h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1))
		h.Fill(s, 3)
		acks := h.Inbox("acks")
		publish := func() (ack api.PubAck) {
			t.Helper()
			h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("S.x"), Reply: []byte("acks"), Payload: []byte("x")})
			if raw := h.Receive(acks).Payload; json.Unmarshal(raw, &ack) != nil {
				t.Fatalf("told %s", raw)
			}
			return ack
		}
		hasReserve := func() bool {
			_, err := mem.Stat("store/reserve")
			return err == nil
		}
		h.Until("a reserve", hasReserve)
		setRoom(h, 1<<20)
		h.Until("the reserve is given back", func() bool { return !hasReserve() && h.Node.IsDiskFull() })
		if ack := publish(); ack.Error == nil || ack.Error.ErrCode != apierr.JSStreamStoreFailedF("").ErrCode {
			t.Errorf("told %+v", ack)
		}
		if err := h.Node.Healthy(); err != nil || len(h.Node.Warnings()) == 0 {
			t.Errorf("%v, and of the disk: %v", err, h.Node.Warnings())
		}
		setRoom(h, 60<<20)
		h.Until("some of the reserve", h.Node.Services().Disk.FS.Room.HasSpare)
		// A client deletes a key.
		h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("S.x"), Reply: []byte("acks"), Header: []byte("NATS/1.0\r\nKV-Operation: DEL\r\n\r\n")})
		if raw := string(h.Receive(acks).Payload); !strings.Contains(raw, `"seq":4`) {
			t.Errorf("who deletes a key is told %s", raw)
		}
		purge(t, s)
		if left := s.Store().Reader().State().Msgs; left != 0 {
			t.Errorf("%d messages are left", left)
		}
		setRoom(h, 1<<29)
		h.Until("room", func() bool { return hasReserve() && !h.Node.IsDiskFull() })
		if ack := publish(); ack.Error != nil || ack.Sequence != 5 {
			t.Errorf("told %+v", ack)
		}
	})
}

// TestStartOnFullDisk starts servers whose disks are nearly full. They must be healthy. Otherwise
// Kubernetes would route no client to them, and no client could free space.
func TestStartOnFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.Publish("S")
		for _, h := range c.All {
			c.Kill(h)
			setRoom(h, 1<<20)
		}
		for _, h := range c.All {
			c.Start(h)
		}
		c.UntilHealthy()
		for _, h := range c.All {
			if !h.Node.IsDiskFull() || len(h.Node.Warnings()) == 0 {
				t.Errorf("%s is full: %v, %v", h.Name, h.Node.IsDiskFull(), h.Node.Warnings())
			}
		}
		purge(t, c.Leader("S").Stream("S"))
	})
}

// TestDeletesLeaveReserve nearly fills the disks of two of three servers. Clients can delete keys
// as long as enough of the reserved space on those disks is left.
func TestDeletesLeaveReserve(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		deletes := func() bool {
			return c.Leader("S").Stream("S").CheckStorage(1, []byte("NATS/1.0\r\nKV-Operation: DEL\r\n\r\n"), 0) == nil
		}
		publishes := func() bool { return c.Leader("S").Stream("S").CheckStorage(1, nil, 1) == nil }
		for _, room := range []struct {
			free    uint64
			deletes bool
		}{{60 << 20, true}, {1 << 20, false}, {60 << 20, true}} {
			for _, h := range c.All[:2] {
				setRoom(h, room.free)
			}
			c.Until("the third one leads and knows", func() bool {
				return c.Leader("S") == c.All[2] && !publishes() && deletes() == room.deletes
			})
		}
	})
}

// TestStoppedReplicaSavesReserve fills the other disks, too, after a replica has stopped. It must
// not use its reserve to catch up until a purge needs it.
func TestStoppedReplicaSavesReserve(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		full := c.Other("S")
		s := full.Stream("S")
		setRoom(full, 60<<20)
		c.Until("the replica stops", func() bool { return s.Failure() != nil })
		for _, h := range c.All {
			setRoom(h, 60<<20)
		}
		time.Sleep(10 * time.Second)
		if full.Node.ByGroup(s.GroupID()) != s {
			t.Error("the replica was opened again")
		}
		leader := c.Leader("S")
		c.Kill(c.All[slices.IndexFunc(c.All, func(h *nodetest.Server) bool { return h != full && h != leader })])
		c.Until("the replica continues", func() bool { return full.Stream("S") != nil })
		time.Sleep(10 * time.Second) // for an election
		purge(t, c.Leader("S").Stream("S"))
	})
}

// TestPurgeReachesFullDisk purges a stream after one of its three replicas has stopped because of a
// nearly full disk. A new replica replaces the stopped replica, which frees its space, and catches
// up.
func TestPurgeReachesFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		full := c.All[0]
		s := full.Stream("S")
		for range 5 {
			c.Publish("S")
		}
		setRoom(full, 1<<20)
		c.Until("the replica stops", func() bool { return s.Failure() != nil && c.Leader("S") != full })
		if err := full.Node.Healthy(); err != nil || len(full.Node.Problems("", "", "")) == 0 {
			t.Errorf("%v, and of its streams: %v", err, full.Node.Problems("", "", ""))
		}
		for range 5 {
			c.Publish("S")
		}
		purge(t, c.Leader("S").Stream("S"))
		c.Until("another one takes its place", func() bool {
			again := full.Node.ByGroup(s.GroupID())
			return again != nil && again.Replica() != s.Replica()
		})
		setRoom(full, 1<<29) // the new replica may have stopped on the full disk
		c.Until("it continues", func() bool {
			again := full.Stream("S")
			return again != nil && again.Store().Reader().State().LastSeq >= 10
		})
	})
}

// TestFreshReplicaFindsRoom purges a stream whose replica on a full disk has stopped. Deleting that
// replica frees space on the disk, so the replica that replaces it must not stop too.
func TestFreshReplicaFindsRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, 3)
		full, stopped := &nodetest.Server{T: t, Name: "n1"}, atomic.Bool{}
		full.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRemoveAll && stopped.Load() {
				setRoom(full, 1<<29)
			}
			return nil
		}))
		c.All = append(c.All, full)
		c.Start(full)
		c.Add("n2")
		c.Add("n3")
		c.UntilHealthy()
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		s := full.Stream("S")
		for range 5 {
			c.Publish("S")
		}
		setRoom(full, 1<<20)
		c.Until("the replica stops", func() bool { return s.Failure() != nil && c.Leader("S") != full })
		stopped.Store(true)
		for range 5 {
			c.Publish("S")
		}
		purge(t, c.Leader("S").Stream("S"))
		var next *replica.Stream
		c.Until("another one takes its place", func() bool {
			next = full.Node.ByGroup(s.GroupID())
			return next != nil && next.Replica() != s.Replica()
		})
		c.Until("room", func() bool { return !full.Node.IsDiskFull() })
		c.Until("what the others have", func() bool { return next.Failure() != nil || next.Store().Reader().State().LastSeq >= 10 })
		if err := next.Failure(); err != nil {
			t.Errorf("the fresh replica stops, too: %v", err)
		}
	})
}
