package jetstream_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/host/hostfs"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/store/storedir"
)

// bigStream is the size in bytes of the stream that fillBig fills.
const bigStream = 2 << 20

// tightDisk is a disk on which only messages and saved replicas take room. Its reserve is an
// eighth of bigStream.
type tightDisk struct {
	vfs.FS
	room atomic.Uint64
}

func (d *tightDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	var used uint64
	for _, dir := range append(storedir.Aside(d, "store"), "store/streams/segments", "store/diverged") {
		used += storedir.Size(d.FS, dir)
	}
	return vfs.DiskUsage{AvailBytes: d.room.Load() - min(used, d.room.Load()), TotalBytes: 2 * bigStream}, nil
}

// List also lists the directory above the store, which a file system in memory calls "/".
func (d *tightDisk) List(dir string) ([]string, error) { return d.FS.List(d.PathJoin("/", dir)) }

// tighten gives a stopped server room for so many times bigStream.
func tighten(h *nodetest.Server, times float64) *tightDisk {
	d := &tightDisk{FS: h.FS}
	d.room.Store(uint64(times * bigStream))
	h.FS = d
	return d
}

// fillBig creates the stream S on all servers, with 256 messages that do not compress.
func fillBig(c *nodetest.Cluster) {
	c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
	random := rand.NewChaCha8([32]byte{})
	for range 256 {
		data := make([]byte, bigStream/256)
		random.Read(data)
		c.PublishData("S", data)
	}
	c.UntilEqual("S")
}

// divergeBig leaves the first server stopped, with five messages of S that the others have lost.
func divergeBig(t *testing.T) (*nodetest.Cluster, *nodetest.Server) {
	c := startCrashableCluster(t)
	n1, n2, n3 := c.All[0], c.All[1], c.All[2]
	fillBig(c)
	older2, older3 := copyDisk(n2), copyDisk(n3)
	publishMany(c, "S", 5, "late")
	time.Sleep(time.Second)
	c.Stop(n1)
	killAll(c, n2, n3)
	n2.FS, n3.FS = older2, older3
	startAll(c, n2, n3)
	c.Publish("S")
	return c, n1
}

// wantRoom fails the test if the disk of a server is nearly full at any time within a minute.
func wantRoom(h *nodetest.Server) {
	h.T.Helper()
	for range 600 {
		time.Sleep(100 * time.Millisecond)
		if h.Node.IsDiskFull() {
			h.T.Fatalf("the disk is full: %v", h.Node.Warnings())
		}
	}
}

func TestDivergedReplicaNeedsRoomForTwoCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, n1 := divergeBig(t)
		tighten(n1, 2.6)
		c.Start(n1)
		wantRoom(n1)
		wantEqual(c, "S", 257)
		if saved := savedReplicas(n1, 1); saved["S"] != 261 {
			t.Errorf("saved %v", saved)
		}
	})
}

func TestDivergedReplicaWithoutRoom(t *testing.T) {
	basetest.Long(t)
	t.Parallel()
	for _, remedy := range []string{"larger disk", "discard"} {
		t.Run(remedy, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, n1 := divergeBig(t)
				disk := tighten(n1, 1.8)
				c.Start(n1)
				wantRoom(n1)
				c.Stop(n1)
				c.Start(n1)
				wantRoom(n1)
				said := fmt.Sprint(n1.Node.Warnings())
				file := regexp.MustCompile(`store/discard-\S+`).FindString(said)
				if file == "" || !strings.Contains(said, "S may lack acknowledged messages") {
					t.Fatalf("warnings: %s", said)
				}
				if remedy == "discard" {
					if err := hostfs.WriteFile(n1.FS, file, nil); err != nil {
						t.Fatal(err)
					}
					c.Until("no warning", func() bool { return len(n1.Node.Warnings()) == 0 })
				} else {
					disk.room.Store(4 * bigStream)
					if saved := savedReplicas(n1, 1); saved["S"] != 261 {
						t.Errorf("saved %v", saved)
					}
				}
				wantRoom(n1)
				wantEqual(c, "S", 257)
			})
		})
	}
}

func TestFormerStoreIsNamedWhenRoomLacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		fillBig(c)
		n1, former := c.All[0], "store.removed-20260101T000000"
		c.Stop(n1)
		c.Wipe(n1)
		if err := hostfs.WriteFile(n1.FS, former, make([]byte, bigStream)); err != nil {
			t.Fatal(err)
		}
		tighten(n1, 1.8)
		c.Start(n1)
		wantRoom(n1)
		if said := fmt.Sprint(n1.Node.Problems("", "", "")); !regexp.MustCompile(` (1(\.\d+)?|2) MiB in ` + regexp.QuoteMeta(former)).MatchString(said) {
			t.Errorf("problems: %s", said)
		}
		if n1.Node.Healthy() == nil {
			t.Error("the server is healthy, although its replica is not filled")
		}
		if err := n1.FS.RemoveAll(former); err != nil {
			t.Fatal(err)
		}
		wantRoom(n1)
		wantEqual(c, "S", 256)
		if kept := n1.Node.KeptRoom(); kept != "" {
			t.Error(kept)
		}
	})
}

// A replica that needs a snapshot, and takes more than half of its disk, makes way for a fresh one.
func TestSnapshotDoesNotFitBesideItsReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		fillBig(c)
		n1 := c.All[0]
		c.Stop(n1)
		publishMany(c, "S", 5, "late")
		time.Sleep(time.Second)
		for _, h := range c.Live() {
			h.Node.Services().Stores.Checkpoint()
			h.Stream("S").Group().CompactAll(h.Stream("S").Group().Applied())
		}
		tighten(n1, 1.8)
		c.Start(n1)
		wantRoom(n1)
		wantEqual(c, "S", 261)
	})
}

// The meta state may become confirmed while the node still acts on an assignment from the replay of
// the meta log.
func TestOutdatedAssignmentRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.UntilEqual("S")
		n3 := c.All[2]
		outdated := n3.Stream("S").Assignment()
		r, _, _ := outdated.ReplicaOn(n3.Node.ID())
		scale(c, "S", c.All[0])
		c.Until("the replica is deleted", func() bool { return !n3.LogKnows(outdated.Group, r.ID) })
		synctest.Wait()
		if n3.Node.OpenAssigned(outdated, r) {
			t.Fatal("the deleted replica is open")
		}
		if err := n3.Node.FailureOf(outdated.Group, r); err != nil {
			t.Error(err)
		}
	})
}
