package replica_test

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/jetstream"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/state/meta"
)

// A stream that cannot move because its new server has no disk space keeps running on its old
// server, and reports the reason.
func TestNoRoomWhereItGoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		var full atomic.Bool
		h := &nodetest.Server{T: t, Name: "n4", FS: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".seg") {
				return syscall.ENOSPC
			}
			return nil
		}))}
		c.All = append(c.All, h)
		c.Start(h)
		c.UntilHealthy()
		cfg := nodetest.StreamConfig("S", api.FileStorage, 1)
		c.CreateStream(cfg, c.All[0])
		c.Publish("S")
		full.Store(true)
		c.Update(cfg, h)
		s := c.All[0].Stream("S")
		c.Until("word of the full disk", func() bool {
			st := s.ReconfigStatus()
			return st != nil && st.Type == api.WaitsForSnapshot && strings.Contains(st.Err, "no space left")
		})
		c.Publish("S")
		c.Until("word of it in the server's health", func() bool {
			list := h.Node.Problems("", "", "")
			return len(list) == 1 && strings.Contains(list[0].Error(), "no space left")
		})
		full.Store(false)
		c.Propose(&meta.StreamCancelMove{Account: h.Account.Name(), Name: "S"})
		c.UntilHealthy()
		c.Publish("S")
		if c.Leader("S") != c.All[0] {
			t.Error("the stream moved")
		}
	})
}

// TestInterruptedMerge fills the disk of a returning replica while its store is changed in place.
// The same replica completes the merge when there is room, also after a restart. If that takes
// long, other replicas open meanwhile.
func TestInterruptedMerge(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.NewCluster(t, 3)
			c.LogTail, c.CatchUpStep = rafthost.NoTail, 2
			c.LaunchWith(jetstream.NoEvents{}, 3)
			c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
			c.Publish("S")
			c.UntilEqual("S")
			h := c.Other("S")
			id := h.Stream("S").Replica()
			c.Stop(h)
			for range 30 {
				c.Publish("S")
			}
			time.Sleep(time.Minute) // for a checkpoint
			disk := failMerge(h)
			c.Start(h)
			c.Until("the merge fails", func() bool { return disk.writes.Load() > mergeWrites })
			time.Sleep(10 * time.Second)
			if h.Node.Healthy() == nil && len(h.Node.Problems("", "", "")) == 0 {
				t.Error("a replica between two states is healthy")
			}
			if restarts {
				c.Kill(h)
				disk.isSlow.Store(true)
				c.Start(h)
				c.CreateStream(nodetest.StreamConfig("OTHER", api.FileStorage, 1), h)
				c.Publish("OTHER")
				if h.Stream("S") != nil {
					t.Error("another stream has waited for the merge")
				}
			}
			disk.isSlow.Store(true)
			c.UntilAll("S", 31)
			c.UntilEqual("S")
			if h.Stream("S").Replica() != id {
				t.Error("the replica was replaced")
			}
		})
	}
}

// mergeDisk is full after some writes to the segments that a stopped server has, until it is slow
// instead.
type mergeDisk struct {
	writes atomic.Int64
	isSlow atomic.Bool
}

const mergeWrites = 3

func failMerge(h *nodetest.Server) *mergeDisk {
	stores, err := h.FS.List("store/streams/segments")
	if err != nil || len(stores) != 1 {
		h.T.Fatal(stores, err)
	}
	d := new(mergeDisk)
	h.FS = errorfs.Wrap(h.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch {
		case op.Kind != errorfs.OpFileWriteAt && op.Kind != errorfs.OpFileWrite, !strings.Contains(op.Path, "segments/"+stores[0]):
		case d.isSlow.Load():
			time.Sleep(600 * time.Millisecond)
		case d.writes.Add(1) > mergeWrites:
			return syscall.ENOSPC
		}
		return nil
	}))
	return d
}
