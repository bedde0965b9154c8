package endtoend

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/stores"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
	"weir/internal/store/storedir"
)

// volume is a disk of 32 MiB, so that a server's reserve has 2 MiB.
type volume struct {
	vfs.FS
	taken *atomic.Int64 // by other files
}

const volumeSize, volumeReserve = 32 << 20, 2 << 20

func (v volume) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := volumeSize - volumeReserve - int64(storedir.Size(v.FS, "/")) - v.taken.Load()
	return vfs.DiskUsage{TotalBytes: volumeSize, AvailBytes: uint64(max(free, 0))}, nil
}

// catchUpOfIDs is a cluster whose third server has to catch up with a stream of many message ids.
type catchUpOfIDs struct {
	*servertest.APICluster
	taken atomic.Int64 // of the third server's volume
}

// sizeOfIDs is in MiB.
const sizeOfIDs = 3

func startCatchUpOfIDs(t *testing.T, servers int) *catchUpOfIDs {
	c := &catchUpOfIDs{APICluster: servertest.StartAPICluster(t, servers)}
	c.Stop(2)
	c.LoseStore(2)
	c.WrapDisk = func(fs vfs.FS) vfs.FS { return volume{fs, &c.taken} }
	c.Start(2)
	c.Ready(2)
	c.Stream("S", servers, func(c *api.StreamConfig) { c.MaxMsgs, c.Duplicates = 100, 24*time.Hour })
	return c
}

// publish stores about so many MiB of message ids.
func (c *catchUpOfIDs) publish(mib float64) {
	id := make([]byte, 750)
	for i := range int(mib * 1024) {
		rand.Read(id)
		m := nats.NewMsg("S.x")
		m.Header.Set("Nats-Msg-Id", base64.StdEncoding.EncodeToString(id))
		if _, err := c.JS.PublishMsgAsync(m); err != nil {
			c.T.Fatal(err)
		}
		if i%256 == 255 {
			<-c.JS.PublishAsyncComplete()
			time.Sleep(100 * time.Millisecond) // for checkpoints
		}
	}
	c.Publish("S.x", 1)
}

// startThird starts the third server after the others have released their logs. Other files
// leave so many MiB of its volume free, beside the reserve.
func (c *catchUpOfIDs) startThird(free float64) {
	c.WrapDisk = func(fs vfs.FS) vfs.FS {
		c.taken.Store(volumeSize - volumeReserve - int64(storedir.Size(fs, "/")) - int64(free*(1<<20)))
		return volume{fs, &c.taken}
	}
	c.releaseLogs()
	c.Start(2)
}

// releaseLogs makes a server that is behind need a snapshot.
func (c *catchUpOfIDs) releaseLogs() {
	for _, s := range c.Servers {
		if s == nil {
			continue
		}
		st := s.Node().Stream("APP", "S")
		s.Node().Services().Stores.Checkpoint()
		st.Group().CompactAll(st.Store().Applied())
	}
}

func (c *catchUpOfIDs) awaitThird() {
	c.T.Helper()
	last := c.Info("S").State.LastSeq
	c.Until("the third server has caught up", func() bool {
		st := c.Servers[2].Node().Stream("APP", "S")
		return st != nil && st.Store().Reader().State().LastSeq == last && c.Servers[2].Node().Healthy() == nil
	})
	c.Until("it has caught up by a snapshot", func() bool { return c.Logged("S caught up by snapshot") > 0 })
	if c.Logged("nearly full") > 0 {
		c.T.Error("the volume was full")
	}
}

// TestIDsFitOnce has message ids that would fill a volume if they were stored twice.
func TestIDsFitOnce(t *testing.T) {
	for name, x := range map[string]struct {
		missed, free      float64 // MiB
		isNew, isReplaced bool
	}{
		"a server returns":                     {missed: 0.0625, free: 4.75},
		"a server returns, no message is left": {missed: 0.125, free: 4.75, isReplaced: true},
		"a server is new":                      {free: 7.5, isNew: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				c := startCatchUpOfIDs(t, 3)
				c.publish(sizeOfIDs)
				servertest.UntilCopied(c.Ctx, t, c.JS, "S", c.Info("S").State.LastSeq)
				c.Stop(2)
				if x.isNew {
					c.LoseStore(2)
				}
				c.Until("a leader", func() bool { return c.TryPublish("S.x") == nil })
				c.publish(x.missed)
				c.startThird(x.free)
				c.awaitThird()
				if got := c.Logged("the outdated replica on this server is replaced") > 0; got != x.isReplaced {
					t.Errorf("the replica was replaced: %t", got)
				}
			})
		})
	}
}

// TestIDsThatDoNotFit gives a server too small a volume, and then the room that it asks for.
func TestIDsThatDoNotFit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCatchUpOfIDs(t, 3)
		c.Stop(2)
		c.Until("a leader", func() bool { return c.TryPublish("S.x") == nil })
		c.publish(sizeOfIDs)
		c.startThird(5)
		var refusal *stores.NoRoomError
		isRefused := func() bool {
			st := c.Servers[2].Node().Stream("APP", "S")
			return st != nil && errors.As(st.InstallFailure(), &refusal)
		}
		c.Until("the copy is refused", isRefused)
		c.Stream("ONE", 1, onlyOn("n3"))
		for range 40 {
			c.Publish("ONE.x", 1)
			time.Sleep(time.Second)
		}
		c.Until("the copy is refused", isRefused)
		got := fmt.Sprint(c.Servers[2].Monitor().Problemz(monitor.ProblemzOptions{}))
		if _, isCopying := c.Servers[2].Node().Stream("APP", "S").Copying(); isCopying || !strings.Contains(got, "a replica of the stream needs "+base.Size(refusal.Needed)) {
			t.Errorf("the status says %s; a copy is under way: %t", got, isCopying)
		}
		lack := int64(refusal.Needed - refusal.Available)
		if lack <= 0 || refusal.Needed > (sizeOfIDs+1)<<20 {
			t.Fatalf("%d MiB are refused with: %v", sizeOfIDs, refusal)
		}
		c.taken.Add(-lack)
		time.Sleep(30 * time.Second)
		c.awaitThird()
	})
}
