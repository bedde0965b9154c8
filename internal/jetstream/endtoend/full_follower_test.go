package endtoend

import (
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
	"weir/internal/store/storedir"
)

const replacedLine = "the outdated replica on this server is replaced"

// fillThird has other files take the third server's volume, until its replicas stop.
func (c *catchUpOfIDs) fillThird(streams ...string) {
	c.T.Helper()
	for range 4 { // a full server first frees what its log has kept
		c.taken.Store(volumeSize - volumeReserve - int64(storedir.Size(c.Disk(2), "/")) - volumeReserve*3/4)
		time.Sleep(5 * time.Second)
	}
	for _, name := range streams {
		if c.Servers[2].Node().Stream("APP", name) != nil {
			c.T.Fatalf("the replica of %s has not stopped: %v", name, c.Servers[2].Node().Warnings())
		}
	}
}

func (c *catchUpOfIDs) publishBytes(stream string, bytes int) {
	const size = 16 << 10
	for range bytes / size {
		if _, err := c.JS.Publish(c.Ctx, stream+".x", make([]byte, size)); err != nil {
			c.T.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond) // for checkpoints
	}
}

func (c *catchUpOfIDs) change(stream string, change func(*jetstream.StreamConfig)) {
	c.T.Helper()
	s, err := c.JS.Stream(c.Ctx, stream)
	if err != nil {
		c.T.Fatal(err)
	}
	config := s.CachedInfo().Config
	change(&config)
	if _, err := c.JS.UpdateStream(c.Ctx, config); err != nil {
		c.T.Fatal(err)
	}
}

// wantReplaced checks that the third server gets room and all streams, with so many replacements.
func (c *catchUpOfIDs) wantReplaced(count int, streams ...string) {
	c.T.Helper()
	time.Sleep(time.Minute)
	third := c.Servers[2].Node()
	if warnings := third.Warnings(); len(warnings) > 0 || third.Healthy() != nil {
		c.T.Fatalf("the third server warns of %v, and its health is %v", warnings, third.Healthy())
	}
	c.wantCurrent(streams...)
	if got := c.Logged(replacedLine); got != count {
		c.T.Errorf("%d replicas were replaced, not %d", got, count)
	}
}

// wantCurrent checks that the third server gets new messages of the streams.
func (c *catchUpOfIDs) wantCurrent(streams ...string) {
	c.T.Helper()
	third := c.Servers[2].Node()
	for _, name := range streams {
		c.Publish(name+".x", 1)
		last := c.Info(name).State.LastSeq
		c.Until("the third server has "+name, func() bool {
			s := third.Stream("APP", name)
			return s != nil && s.Store().Reader().State().LastSeq == last
		})
	}
}

// wantKept checks that the third server keeps its replicas, and says what they wait for.
func (c *catchUpOfIDs) wantKept() {
	c.T.Helper()
	time.Sleep(10 * time.Second)
	status := fmt.Sprint(c.Servers[2].Monitor().Problemz(monitor.ProblemzOptions{}))
	if c.Logged(replacedLine) > 0 || !strings.Contains(status, "are replaced when current ones fit in their place") {
		c.T.Fatalf("%d replicas were replaced, and the status is %s", c.Logged(replacedLine), status)
	}
}

func maxBytes(bytes int64) func(*jetstream.StreamConfig) {
	return func(c *jetstream.StreamConfig) { c.MaxBytes = bytes }
}

// TestFullFollowerGetsRoom lowers a limit in two steps, neither of which halves the stream. The
// first leaves too little room for a current replica.
func TestFullFollowerGetsRoom(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCatchUpOfIDs(t, 3)
		c.Stream("M", 3)
		c.publishBytes("M", 16<<20)
		c.fillThird("S", "M")
		c.change("M", maxBytes(14<<20))
		c.wantKept()
		c.change("M", maxBytes(9<<20))
		c.wantReplaced(1, "S", "M")
	})
}

// TestFullFollowerOfSmallStreams shrinks streams that make enough room only together.
func TestFullFollowerOfSmallStreams(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCatchUpOfIDs(t, 3)
		names := []string{"A", "B", "C", "D"}
		for _, name := range names {
			c.Stream(name, 3)
			c.publishBytes(name, 3<<20)
		}
		c.fillThird(names...)
		for _, name := range names {
			c.change(name, maxBytes(1<<20))
		}
		c.wantReplaced(3, names...)
	})
}

// TestFullFollowerOfIDs makes room by a shorter duplicate window. Fewer messages make none, and the
// window is enough without them.
func TestFullFollowerOfIDs(t *testing.T) {
	basetest.Slow(t)
	for name, maxMsgs := range map[string]int64{"fewer messages": 10, "the same messages": 100} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				c := startCatchUpOfIDs(t, 3)
				c.publish(7)
				c.fillThird("S")
				c.change("S", func(c *jetstream.StreamConfig) { c.MaxMsgs = maxMsgs })
				c.wantKept()
				c.change("S", func(c *jetstream.StreamConfig) { c.Duplicates = time.Second })
				c.wantReplaced(1, "S")
			})
		})
	}
}

// publishCompressible stores 64 MiB that compress to a fifth.
func (c *catchUpOfIDs) publishCompressible(stream string) {
	payload := make([]byte, 64<<10)
	for range 1024 {
		rand.Read(payload[:len(payload)/5])
		if _, err := c.JS.Publish(c.Ctx, stream+".x", payload); err != nil {
			c.T.Fatal(err)
		}
		time.Sleep(40 * time.Millisecond) // for checkpoints and compression
	}
}

// TestSnapshotBringsPurgeToTightDisk starts a server on a nearly full disk, after its stream has
// shrunk. A fresh replica would not fit, so the snapshot must need no margin.
func TestSnapshotBringsPurgeToTightDisk(t *testing.T) {
	basetest.Slow(t)
	virtualtest.Run(t, func(t *testing.T) {
		c := startCatchUpOfIDs(t, 3)
		c.change("S", func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Compression = -1, jetstream.S2Compression })
		c.publishCompressible("S")
		servertest.UntilCopied(c.Ctx, t, c.JS, "S", c.Info("S").State.LastSeq)
		c.Stop(2)
		c.Until("a leader", func() bool { return c.TryPublish("S.x") == nil })
		c.change("S", maxBytes(24<<20))
		c.Publish("S.x", 10)
		c.releaseLogs()
		var free atomic.Uint64
		free.Store(volumeReserve * 3 / 2)
		c.WrapDisk = func(fs vfs.FS) vfs.FS { return fixedVolume{fs, &free} }
		c.Start(2)
		last := c.Info("S").State.LastSeq
		c.Until("the third server has the purge", func() bool {
			s := c.Servers[2].Node().Stream("APP", "S")
			return s != nil && s.Store().Reader().State().LastSeq == last
		})
		if c.Logged(replacedLine) > 0 {
			t.Error("the replica was replaced")
		}
	})
}

// TestFullFollowerOfCompressedStream shrinks a stream that fits on the third server only while it
// is compressed. A catch-up is not, so the fresh replica waits, but the other streams get the room.
func TestFullFollowerOfCompressedStream(t *testing.T) {
	basetest.Slow(t)
	virtualtest.Run(t, func(t *testing.T) {
		c := startCatchUpOfIDs(t, 3)
		c.Stream("M", 3, func(c *api.StreamConfig) { c.Compression = api.S2Compression })
		c.publishCompressible("M")
		c.fillThird("S", "M")
		c.change("M", maxBytes(24<<20))
		third := c.Servers[2].Node()
		time.Sleep(time.Minute)
		if third.IsDiskFull() || c.Logged(replacedLine) != 1 {
			t.Fatalf("%d replicas were replaced, and the third server warns of %v", c.Logged(replacedLine), third.Warnings())
		}
		c.wantCurrent("S")
		c.change("M", maxBytes(4<<20))
		c.wantReplaced(1, "S", "M")
	})
}

// fixedVolume is a volume whose free bytes do not depend on what the server stores.
type fixedVolume struct {
	vfs.FS
	free *atomic.Uint64
}

func (v fixedVolume) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: volumeSize, AvailBytes: v.free.Load()}, nil
}

// TestFullFollowerWaitsForOthers keeps a stopped replica while the others are no majority that
// takes messages.
func TestFullFollowerWaitsForOthers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCatchUpOfIDs(t, 3)
		var free atomic.Uint64
		free.Store(volumeSize)
		c.Stop(1)
		c.WrapDisk = func(fs vfs.FS) vfs.FS { return fixedVolume{fs, &free} }
		c.Start(1)
		c.Ready(1)
		c.Stream("M", 3)
		c.publishBytes("M", 8<<20)
		c.fillThird("S", "M")
		free.Store(volumeReserve * 3 / 4)
		c.Until("the second server is full", c.Servers[1].Node().IsDiskFull)
		c.change("M", maxBytes(1<<20))
		time.Sleep(20 * time.Second)
		if bytes := c.Info("M").State.Bytes; bytes > 1<<20 || c.Logged(replacedLine) > 0 {
			t.Fatalf("the stream has %d bytes, and %d replicas were replaced", bytes, c.Logged(replacedLine))
		}
		free.Store(volumeSize)
		c.wantReplaced(1, "S", "M")
	})
}

// TestRefusingFollowerWaitsForOthers keeps a replica that has no room for a snapshot, and so its
// vote, while another replica is offline.
func TestRefusingFollowerWaitsForOthers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCatchUpOfIDs(t, 5)
		c.publish(sizeOfIDs)
		servertest.UntilCopied(c.Ctx, t, c.JS, "S", c.Info("S").State.LastSeq)
		c.Stop(2)
		c.Stop(4)
		c.Until("a leader", func() bool { return c.TryPublish("S.x") == nil })
		c.publish(0.125)
		c.startThird(4.75)
		time.Sleep(20 * time.Second)
		if _, refuses := c.Servers[2].Node().Stream("APP", "S").RefusedCopy(); !refuses || c.Logged(replacedLine) > 0 {
			t.Fatalf("%d replicas were replaced; the snapshot is refused: %t", c.Logged(replacedLine), refuses)
		}
		c.WrapDisk = nil
		c.Start(4)
		c.wantReplaced(1, "S")
	})
}
