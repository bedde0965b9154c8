package jetstream_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/stores"
	"weir/internal/protocol/api"
)

// TestLogIsBounded publishes many times the size limit of the Raft log while the stream moves
// between nodes. Every node compacts its log, and a new member catches up without the compacted
// entries.
func TestLogIsBounded(t *testing.T) {
	t.Parallel()
	basetest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		const (
			messages = 60 // messages of 64 KiB between two moves
			bound    = 4 << 20
		)
		c := nodetest.NewCluster(t, 4)
		c.LogSegment, c.TrimInterval = 256<<10, time.Second
		for i := range 4 {
			c.Add(fmt.Sprint("n", i))
		}
		c.UntilHealthy()
		cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
		cfg.MaxMsgs = 20
		c.CreateStream(cfg, c.All[:3]...)
		c.CreateConsumer("S", "C")
		payload, published := bytes.Repeat([]byte{'x'}, 64<<10), 0
		for _, on := range [][]*nodetest.Server{c.All[:3], c.All[1:], {c.All[0], c.All[2], c.All[3]}, c.All[:3]} {
			c.Update(cfg, on...)
			for range messages {
				c.PublishData("S", payload)
				published += len(payload)
			}
			c.Until("the stream is where it should be", func() bool {
				moving := len(c.Leader("S").Stream("S").Assignment().Leaving) > 0
				return !moving && slices.Equal(c.Voters("S"), nodetest.Sorted(nodetest.IDs(on)))
			})
			c.Until("the log is compacted", func() bool {
				return !slices.ContainsFunc(c.All, func(h *nodetest.Server) bool { return logBytes(h) > bound })
			})
		}
		if published < 3*bound {
			t.Fatalf("%d bytes published", published)
		}
		if st := c.Leader("S").Stream("S").Store().Reader().State(); st.Msgs != 20 {
			t.Errorf("%+v", st)
		}
	})
}

// TestPayloadsAreBounded stores large messages while a replica is offline. The payloads of removed
// messages are not kept for that replica, although the log still has their entries.
func TestPayloadsAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, 3)
		c.LogSegment, c.LargeFrom, c.TrimInterval = 64<<10, 1<<10, time.Second
		for i := range 3 {
			c.Add(fmt.Sprint("n", i))
		}
		c.UntilHealthy()
		cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
		cfg.MaxMsgs = 5
		c.CreateStream(cfg, c.All...)
		leader := c.Leader("S")
		c.Kill(c.All[(slices.Index(c.All, leader)+1)%3])
		payload := bytes.Repeat([]byte{'x'}, 8<<10) // large enough for a file of its own
		for range stores.MaxHeldPayloads + 20 {
			c.PublishData("S", payload)
		}
		c.Until("the payloads are released", func() bool {
			return !slices.ContainsFunc(c.Live(), func(h *nodetest.Server) bool {
				h.Node.Services().Stores.Checkpoint()
				return payloadFiles(h) > stores.MaxHeldPayloads
			})
		})
	})
}

// logBytes returns the total size of the files of a node's Raft log.
func logBytes(h *nodetest.Server) (sum int64) {
	h.T.Helper()
	names, err := h.FS.List("store/raft")
	if err != nil {
		h.T.Fatal(err)
	}
	for _, name := range names {
		// The file may have just been deleted.
		if info, err := h.FS.Stat(h.FS.PathJoin("store/raft", name)); err == nil {
			sum += info.Size()
		}
	}
	return sum
}

// payloadFiles returns the number of a node's payload files.
func payloadFiles(h *nodetest.Server) (n int) {
	dirs, err := h.FS.List("store/payloads")
	for _, dir := range dirs {
		names, _ := h.FS.List("store/payloads/" + dir) // the directory may have just been deleted
		n += len(names)
	}
	if err != nil || len(dirs) == 0 {
		h.T.Fatalf("no payloads: %v", err)
	}
	return n
}
