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
	"weir/internal/router"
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

// A group without a majority has an entry that it cannot commit. That must not keep the files which
// a stream of one replica writes afterwards.
func TestLogIsBoundedWithoutAMajority(t *testing.T) {
	t.Parallel()
	basetest.Long(t)
	for _, test := range []struct {
		name    string
		storage api.Storage
		size    int // of the messages of the stream with one replica
		// leader returns the server that is left, and propose gives its group another entry.
		leader  func(*nodetest.Cluster) *nodetest.Server
		propose func(*nodetest.Server)
	}{
		{"file stream", api.FileStorage, 16 << 10, stuckLeader, publishStuck},
		{"memory stream", api.MemoryStorage, 128 << 10, stuckLeader, publishStuck},
		{"memory stream with several files of entries", api.MemoryStorage, 256 << 10, stuckLeader, func(h *nodetest.Server) {
			for range 12 {
				h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("STUCK.x"), Payload: make([]byte, 800<<10)})
			}
		}},
		{"meta group", api.FileStorage, 16 << 10, (*nodetest.Cluster).MetaLeader, func(h *nodetest.Server) {
			h.Router.Publish(h.Account, router.Internal, nodetest.Message("$JS.API.STREAM.DELETE.STUCK", "reply"))
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := smallLogCluster(t)
				c.CreateStream(nodetest.StreamConfig("STUCK", test.storage, 3), c.All...)
				c.Publish("STUCK")
				left := test.leader(c)
				cfg := nodetest.StreamConfig("S", test.storage, 1)
				cfg.MaxMsgs = 20
				c.CreateStream(cfg, left)
				c.Publish("S")
				loseMajority(c, left, test.propose)
				payload := bytes.Repeat([]byte{'x'}, test.size)
				for range 400 {
					c.PublishData("S", payload)
				}
				log := left.Node.Services().Stores.Log(test.storage == api.MemoryStorage)
				c.Until("the log is compacted", func() bool { return len(log.Pressure()) == 0 })
			})
		})
	}
}

// Entries that cannot be committed may fill more files than the log should have. An idle server
// must not move them forever.
func TestIdleLogRestsWithoutAMajority(t *testing.T) {
	t.Parallel()
	basetest.Long(t)
	synctest.Test(t, func(t *testing.T) {
		c := smallLogCluster(t)
		left := c.All[0]
		var names []string
		for i := 0; len(names) < 10; i++ {
			name := fmt.Sprint("STUCK", i)
			c.CreateStream(nodetest.StreamConfig(name, api.FileStorage, 3), c.All...)
			c.Publish(name)
			if c.Leader(name) == left {
				names = append(names, name)
			}
		}
		loseMajority(c, left, func(h *nodetest.Server) {
			for _, name := range names {
				for range 160 {
					h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte(name + ".x"), Payload: make([]byte, 1<<10)})
				}
				time.Sleep(time.Millisecond)
			}
		})
		log := left.Node.Services().Stores.FileLog
		time.Sleep(time.Minute)
		before := log.Stats().BytesWritten
		time.Sleep(time.Minute)
		if len(log.Pressure()) == 0 {
			t.Fatalf("the entries fit into the log: %+v", log.Stats())
		}
		if n := log.Stats().BytesWritten - before; n > 0 {
			t.Errorf("the idle server wrote %d bytes in a minute", n)
		}
	})
}

func smallLogCluster(t *testing.T) *nodetest.Cluster {
	c := nodetest.NewCluster(t, 3)
	c.LogSegment = 256 << 10
	c.LargeFrom = 1 << 20 // all entries stay in the log
	c.TrimInterval = time.Second
	for i := range 3 {
		c.Add(fmt.Sprint("n", i))
	}
	c.UntilHealthy()
	return c
}

func stuckLeader(c *nodetest.Cluster) *nodetest.Server { return c.Leader("STUCK") }

func publishStuck(h *nodetest.Server) {
	h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: []byte("STUCK.x")})
}

// loseMajority kills all servers but one, which does not learn that they got its last proposals.
func loseMajority(c *nodetest.Cluster, left *nodetest.Server, propose func(*nodetest.Server)) {
	c.SetDeaf(left.Node.ID())
	propose(left)
	time.Sleep(100 * time.Millisecond)
	for _, h := range c.All {
		if h != left {
			c.Kill(h)
		}
	}
}
