package jetstream_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/jetstream"
	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// TestOlderCopiesOfDisks starts servers from earlier copies of their disks, as when virtual
// machines are reverted to snapshots. The servers lack data that they have acknowledged since. If
// one of three servers is reverted, the others fill its new replicas. If all three are reverted, to
// copies from different times, the cluster continues with the data that at least two of them have.
func TestOlderCopiesOfDisks(t *testing.T) {
	t.Parallel()
	for servers := 1; servers <= 3; servers += 2 {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startCrashableCluster(t)
				c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
				earlier := map[*nodetest.Server]vfs.FS{}
				change := func(stream string) {
					for range 10 {
						c.Publish("S")
					}
					c.CreateStream(nodetest.StreamConfig(stream, api.FileStorage, 3), c.All...)
					c.Publish(stream)
				}
				change("A")
				for i, h := range c.All[:servers] {
					earlier[h] = h.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
					change(fmt.Sprint("B", i))
				}
				for h := range earlier {
					c.Kill(h)
				}
				for h, disk := range earlier {
					h.FS = disk
					c.Start(h)
				}
				c.UntilHealthy()
				for _, stream := range []string{"S", "A"} {
					c.Publish(stream)
					c.UntilEqual(stream)
				}
				for _, h := range c.All {
					if n := h.Stream("S").Store().Reader().State().Msgs; n < 21 {
						t.Errorf("%s has %d messages, not 21", h.Name, n)
					}
				}
			})
		})
	}
}

// TestTermIsLedTwice reverts one server to a copy that was made while all servers were stopped.
// Together with a server that was offline meanwhile, it elects a second leader for the same term.
// The third server has the first history of that term. It saves its replica, and warns until an
// operator deletes the saved copy.
func TestTermIsLedTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		n1, n2, n3 := c.All[0], c.All[1], c.All[2]
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.CreateStream(nodetest.StreamConfig("IDLE", api.FileStorage, 3), c.All...)
		c.Publish("S")
		c.Publish("IDLE")
		time.Sleep(time.Second)
		killAll(c, c.All...)
		older := copyDisk(n2)
		startAll(c, n1, n2)
		publishMany(c, "S", 20, "before")
		time.Sleep(time.Second)
		killAll(c, n1, n2)
		n2.FS = older
		startAll(c, n2, n3)
		startAll(c, n1)
		publishMany(c, "S", 40, "after")
		wantEqual(c, "S", 41)
		wantEqual(c, "IDLE", 1)
		if saved := savedReplicas(n1, 1); saved["S"] != 21 {
			t.Errorf("saved %v", saved)
		}
		c.Stop(n1)
		startAll(c, n1)
		savedReplicas(n1, 1)
		if err := n1.FS.RemoveAll("store/diverged"); err != nil {
			t.Fatal(err)
		}
		c.Until("no warning", func() bool { return len(n1.Node.Warnings()) == 0 })
	})
}

// TestOtherHistoryBehindTheLog reverts a majority, which then stores other messages under the same
// sequences. The third server returns behind the log, after more elections than logs remember. It
// must get the whole stream, although its last message is equal in both histories.
func TestOtherHistoryBehindTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		n1, n2, n3 := c.All[0], c.All[1], c.All[2]
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		disk2, disk3 := copyDisk(n2), copyDisk(n3)
		stamp := time.Now().UnixNano()
		store := func(texts ...string) {
			s := c.Leader("S").Stream("S")
			for _, text := range texts {
				publish := groupstate.AppendPublish(nil, groupstate.Origin{}, stamp)
				if err := s.Group().Propose(groupstate.AppendMessage(publish, "S.x", nil, []byte(text))); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Second)
		}
		store("first history", "equal")
		wantEqual(c, "S", 2)
		killAll(c, c.All...)
		n2.FS, n3.FS = disk2, disk3
		startAll(c, n2, n3)
		store("other history", "equal", "later")
		for range 33 {
			from, to := n2, n3
			if c.Leader("S") == n3 {
				from, to = n3, n2
			}
			if err := from.Stream("S").Group().TransferLeader(to.Stream("S").Replica()); err != nil {
				t.Fatal(err)
			}
			c.Until("the next leader", to.Stream("S").Ready)
		}
		time.Sleep(time.Second)
		for _, h := range c.Live() {
			h.Node.Services().Stores.Checkpoint()
			h.Stream("S").Group().CompactAll(h.Stream("S").Applied())
		}
		time.Sleep(time.Second)
		startAll(c, n1)
		wantEqual(c, "S", 3)
	})
}

// TestOneCopyIsFarAhead reverts all servers, one of them to a later copy whose log is compacted.
// That server must not count toward the majority for messages that it does not have.
func TestOneCopyIsFarAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		n1, n2, n3 := c.All[0], c.All[1], c.All[2]
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), n1, n2, n3)
		c.Publish("S")
		disk2, disk3 := copyDisk(n2), copyDisk(n3)
		publishMany(c, "S", 100, "between")
		time.Sleep(time.Second)
		for _, h := range c.All {
			h.Node.Services().Stores.Checkpoint()
		}
		time.Sleep(time.Second)
		n1.Stream("S").Group().CompactAll(n1.Stream("S").Applied())
		time.Sleep(time.Second)
		if first, _ := n1.Node.Services().Stores.FileLog.Group(n1.Stream("S").GroupID(), n1.Stream("S").Replica()).FirstIndex(); first < 100 {
			t.Fatalf("the log begins at %d", first)
		}
		killAll(c, c.All...)
		n2.FS, n3.FS = disk2, disk3
		startAll(c, n2, n3)
		startAll(c, n1)
		c.Kill(n3)
		c.Publish("S")
		c.Kill(n2)
		startAll(c, n3)
		startAll(c, n2)
		wantEqual(c, "S", 2)
		if saved := savedReplicas(n1, 1); saved["S"] != 101 {
			t.Errorf("saved %v", saved)
		}
	})
}

// TestWholeCopyIsNotOutvoted starts a reverted server together with a lagging server. They meet
// before they reach the third server, whose complete data must survive.
func TestWholeCopyIsNotOutvoted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		n1, n2, n3 := c.All[0], c.All[1], c.All[2]
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		older := copyDisk(n2)
		c.Kill(n3)
		publishMany(c, "S", 5, "only on n1 and n2")
		c.Kill(n2)
		n2.FS = older
		c.Net.Leave(n1.Node)
		c.Start(n2)
		c.Start(n3)
		time.Sleep(300 * time.Millisecond) // ten ticks
		c.Net.Join(n1.Node)
		startAll(c)
		wantEqual(c, "S", 5)
	})
}

// TestNumbersAreGivenAgain reverts two servers to a time before some streams were created. They
// reuse the group ids of those streams for new streams, while the third server still has the old
// files.
func TestNumbersAreGivenAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		n1, n2, n3 := c.All[0], c.All[1], c.All[2]
		nodes := nodetest.IDs(c.All)
		disk2, disk3 := copyDisk(n2), copyDisk(n3)
		for i, on := range [][]*nodetest.Server{c.All, c.All, {n1}} {
			name := fmt.Sprint("SECRET", i)
			c.CreateStream(nodetest.StreamConfig(name, api.FileStorage, len(on)), on...)
			publishMany(c, name, 5, "secret")
		}
		time.Sleep(time.Second)
		killAll(c, c.All...)
		n2.FS, n3.FS = disk2, disk3
		startAll(c, n2, n3)
		c.Propose(&meta.StreamCreate{Account: n2.Account.Name(), Config: base.JSON(nodetest.StreamConfig("MINE", api.FileStorage, 3)), Cluster: "test", Nodes: nodes})
		c.Publish("MINE")
		startAll(c, n1)
		// These streams would get the ids of the second and third old stream.
		c.CreateStream(nodetest.StreamConfig("LATER", api.FileStorage, 3), c.All...)
		c.CreateStream(nodetest.StreamConfig("ALONE", api.FileStorage, 1), n1)
		c.Publish("ALONE")
		if saved := savedReplicas(n1, 3); saved["SECRET0"] != 5 || saved["SECRET1"] != 5 || saved["SECRET2"] != 5 {
			t.Errorf("saved %v", saved)
		}
		c.Stop(n1)
		startAll(c, n1)
		wantEqual(c, "MINE", 1)
		wantEqual(c, "LATER", 0)
		// From now on, a stream that a client deletes leaves no copy.
		c.Propose(&meta.StreamDelete{Account: n1.Account.Name(), Name: "MINE"})
		time.Sleep(time.Minute)
		savedReplicas(n1, 3)
	})
}

// TestOnlyReplicaIsSetBack reverts the server with a stream's only replica. The other servers
// remember that its log was longer, so the stream never reuses a sequence. Ordinary restarts leave
// no gap.
func TestOnlyReplicaIsSetBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		h := c.All[0]
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1), h)
		restartAndPublish := func(disk vfs.FS) (seq uint64, warns bool) {
			c.Kill(h)
			h.FS = disk
			c.Start(h)
			c.Publish("S")
			return h.Stream("S").Store().Reader().State().LastSeq,
				slices.ContainsFunc(h.Node.Warnings(), func(err jetstream.Warning) bool { return strings.Contains(err.Error(), "was set back") })
		}
		if seq, warns := restartAndPublish(h.FS); seq != 1 || warns {
			t.Errorf("after a restart: sequence %d, warning %t", seq, warns)
		}
		older := copyDisk(h)
		publishMany(c, "S", 100, strings.Repeat("lost", 150)) // the log reaches its next file
		time.Sleep(time.Second)                               // the other servers learn the length of the log
		first, warns := restartAndPublish(older)
		if first < 100_000 || first > 2_000_000 || !warns {
			t.Errorf("after it was set back: sequence %d, warning %t", first, warns)
		}
		time.Sleep(time.Second)
		if seq, warns := restartAndPublish(h.FS); seq != first+1 || warns {
			t.Errorf("after another restart: sequence %d behind %d, warning %t", seq, first, warns)
		}
	})
}

// TestStoreAfterItsOlderCopy runs an older copy of a store, whose replica is replaced, and then the
// store itself. The server becomes healthy although no client uses the stream.
func TestStoreAfterItsOlderCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		h := c.Other("S")
		older := copyDisk(h)
		publishMany(c, "S", 5, "hello")
		time.Sleep(time.Second)
		real := h.FS
		for _, disk := range []vfs.FS{older, real} {
			c.Kill(h)
			h.FS = disk
			startAll(c, h)
		}
		wantEqual(c, "S", 5)
	})
}

// TestSetBackToBeforeScaling sets a server back to when its stream had other replicas.
func TestSetBackToBeforeScaling(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		from, to []int
		msgs     uint64
	}{
		{"up", []int{0}, []int{0, 1, 2}, 3},
		{"up to two", []int{0}, []int{0, 1}, 3},
		{"down", []int{0, 1, 2}, []int{0}, 2},
		{"moved", []int{1}, []int{0}, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCrashableCluster(t)
				servers := func(indexes []int) (list []*nodetest.Server) {
					for _, i := range indexes {
						list = append(list, c.All[i])
					}
					return list
				}
				h := c.All[0]
				c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, len(test.from)), servers(test.from)...)
				c.Publish("S")
				older := copyDisk(h)
				scale(c, "S", servers(test.to)...)
				c.Publish("S")
				killAll(c, c.All...) // so that no server remembers the length of the log
				h.FS = older
				startAll(c, c.All...)
				c.Publish("S")
				state, lost := c.Leader("S").Stream("S").Store().Reader().State(), len(test.to) == 1
				if state.Msgs != test.msgs || (state.LastSeq > 100_000) != lost || (len(h.Node.Warnings()) > 0) != lost {
					t.Errorf("%d messages up to %d, warnings %v", state.Msgs, state.LastSeq, h.Node.Warnings())
				}
			})
		})
	}
}

// A node may be checking its assignments at the moment when its meta state is confirmed. That check
// takes the request to check all of them, but does not compare members yet. The next one must.
func TestSetBackIsNoticedBesideAnEarlierCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCrashableCluster(t)
		h := c.All[0]
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1), h)
		c.Publish("S")
		older := copyDisk(h)
		scale(c, "S", c.All[:2]...)
		c.Publish("S")
		killAll(c, c.All...)

		// The first check waits for the stream's files, until the state is confirmed.
		var started atomic.Bool
		release := make(chan struct{})
		h.FS = errorfs.Wrap(older, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if started.Load() && strings.HasSuffix(op.Path, "segments/2") { // 1 is the meta group
				<-release
			}
			return nil
		}))
		c.Create(h)
		started.Store(true)
		c.Launch(h)
		synctest.Wait()
		c.Start(c.All[1])
		c.Start(c.All[2])
		c.Until("a confirmed state", h.Node.Services().Meta.Confirmed)
		synctest.Wait()
		if _, all := h.Node.Services().Recheck.Take(); !all {
			t.Error("the first check has not waited")
		}
		close(release)

		c.UntilHealthy()
		c.Publish("S")
		if msgs := c.Leader("S").Stream("S").Store().Reader().State().Msgs; msgs != 3 {
			t.Errorf("%d messages, not 3", msgs)
		}
	})
}

// copyDisk waits until the cluster is idle and returns a snapshot of a server's disk.
func copyDisk(h *nodetest.Server) vfs.FS {
	time.Sleep(time.Second)
	return h.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
}

func killAll(c *nodetest.Cluster, servers ...*nodetest.Server) {
	for _, h := range servers {
		c.Net.Leave(h.Node) // disconnect first, so that no server transfers leadership
	}
	for _, h := range servers {
		c.Kill(h)
	}
}

func startAll(c *nodetest.Cluster, servers ...*nodetest.Server) {
	for _, h := range servers {
		c.Start(h)
	}
	time.Sleep(3 * time.Second)
	c.UntilHealthy()
}

func publishMany(c *nodetest.Cluster, stream string, n int, text string) {
	for range n {
		c.PublishData(stream, []byte(text))
	}
}

// wantEqual checks that all replicas of a stream have the same state and the given number of
// messages.
func wantEqual(c *nodetest.Cluster, stream string, msgs uint64) {
	c.T.Helper()
	c.UntilHealthy()
	c.UntilEqual(stream)
	_, want, _ := c.All[0].Stream(stream).StateHash()
	for _, h := range c.All {
		_, hash, err := h.Stream(stream).StateHash()
		if n := h.Stream(stream).Store().Reader().State().Msgs; n != msgs || hash != want || err != nil {
			c.T.Errorf("%s has %d messages of %s with hash %x, %v; want %d with %x", h.Name, n, stream, hash, err, msgs, want)
		}
	}
}

// savedReplicas waits until a server reports want saved replicas, and returns the number of
// messages in each of them by stream name.
func savedReplicas(h *nodetest.Server, want int) map[string]uint64 {
	h.T.Helper()
	var names []string
	h.Until("saved replicas", func() bool {
		names, _ = h.FS.List("store/diverged")
		return len(names) == want && strings.Contains(fmt.Sprint(h.Node.Warnings()), fmt.Sprintf("store/diverged has %d saved replica", want))
	})
	saved := map[string]uint64{}
	for _, name := range names {
		var backup api.StreamInfo
		raw, err := hostfs.ReadFile(h.FS, "store/diverged/"+name+"/backup.json")
		if err != nil || json.Unmarshal(raw, &backup) != nil {
			h.T.Fatalf("%s: %s, %v", name, raw, err)
		}
		saved[backup.Config.Name] = backup.State.Msgs
	}
	return saved
}

// scale gives a stream replicas on these servers, and waits until they are its members.
func scale(c *nodetest.Cluster, stream string, on ...*nodetest.Server) {
	account := on[0].Account.Name()
	c.Propose(&meta.StreamUpdate{Account: account, Name: stream, Config: base.JSON(nodetest.StreamConfig(stream, api.FileStorage, len(on))), Nodes: nodetest.IDs(on), Cluster: "test"})
	c.Until("new members", func() bool {
		s := on[0].Stream(stream)
		return s != nil && s.Assignment().Reconfig == nil && slices.Equal(s.Assignment().Nodes(), nodetest.IDs(on)) && len(s.Assignment().Leaving) == 0
	})
	time.Sleep(time.Second)
}
