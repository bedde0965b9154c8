package replica_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
	"weir/internal/store/msgstore"
)

// A replica whose store is found damaged at startup is replaced and then deleted completely.
// Otherwise its log entries would keep all later entries of the shared log from being released.
func TestNothingIsLeftOfDamagedReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		for range 5 {
			c.Publish("S")
		}
		c.UntilAll("S", 5)
		h := c.All[2]
		damageStore(t, h.Stream("S"))
		group, old := h.Stream("S").GroupID(), h.Stream("S").Replica()
		c.Stop(h)
		c.Start(h)
		c.UntilHealthy()
		if s := h.Stream("S"); s.Replica() == old || s.Store().Reader().State().Msgs != 5 {
			t.Fatalf("replica %v has %+v", s.Replica(), s.Store().Reader().State())
		}
		c.Until("end of the damaged replica", func() bool {
			return !h.LogKnows(group, old) && !slices.Contains(h.Node.Services().Stores.FileDB.Stores(), msgstore.StoreID{Group: group, Replica: old})
		})
	})
}

// A damaged replica is left untouched if it is its stream's only replica. It does not make the
// shared Raft log grow.
func TestLogIsBoundedBesideDamagedReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		h := nodetest.StartNode(t, fs)
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		s := h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1))
		h.Fill(s, 10)
		damageStore(t, s)
		h.Stop()

		h = nodetest.StartNode(t, fs)
		defer h.Stop()
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		other := h.CreateStream(nodetest.StreamConfig("T", api.FileStorage, 1))
		if h.Node.ByGroup(s.GroupID()) != nil {
			t.Fatal("the damaged replica was opened")
		}
		h.Fill(other, 200)
		h.Until("a short log", func() bool { return h.Node.Services().Stores.FileLog.Stats().Segments <= 4 })
		if !h.LogKnows(s.GroupID(), s.Replica()) {
			t.Error("the damaged replica's log is gone")
		}
	})
}

// The only replica of a stream with many subjects works after a crash, although the head of a
// message whose subject is not yet sealed is damaged.
func TestOnlyReplicaOpensWithADamagedHead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const n = 10_000
		h := nodetest.StartNode(t, vfs.NewCrashableMem())
		h.Until("meta leader", func() bool { return h.Node.MetaLeader().Here })
		s := h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1))
		for i := 1; i <= n; i++ {
			h.Router.Publish(h.Account, router.Internal, &router.Msg{Subject: fmt.Appendf(nil, "S.%d.%0500d", i, 0), Payload: make([]byte, 400)})
			if i%1000 == 0 {
				h.Until("the messages", func() bool { return s.Store().Reader().State().Msgs == uint64(i) })
			}
		}
		h.Node.Services().Stores.Checkpoint()
		h.Crash()
		flipIn(t, h.FS, "store/streams/segments", []byte("S.5.0"))
		h = nodetest.StartNode(t, h.FS)
		defer h.Stop()
		h.Until("the stream", func() bool { return h.Stream("S") != nil && h.Stream("S").TakesMessages() })
		h.Fill(h.Stream("S"), 1)
		reader := h.Stream("S").Store().Reader()
		var m msg.Message
		if ok, err := reader.LoadLast(fmt.Sprintf("S.6.%0500d", 0), &m, nil); !ok || m.Seq != 6 {
			t.Errorf("the intact message is %d: %v", m.Seq, err)
		}
		if _, err := reader.LoadLast(fmt.Sprintf("S.5.%0500d", 0), &m, nil); !base.IsCorrupt(err) {
			t.Errorf("the damaged message is read with the result %v", err)
		}
	})
}

// A lost part of the Raft log takes all traces of a stream with it. The server still gets fresh
// replicas of that stream and of other streams.
func TestFreshReplicasBesideDamagedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, 3)
		c.LogSegment = 16 << 20
		for _, name := range []string{"n1", "n2", "n3"} {
			c.Add(name)
		}
		c.UntilHealthy()
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.Publish("S")
		c.UntilAll("S", 1)
		h := c.All[2]
		from := int64(4096 + h.Node.Services().Stores.FileLog.Stats().BytesWritten)
		for n := range 20 {
			c.PublishData("S", make([]byte, 1<<10))
			c.UntilAll("S", uint64(n+2))
		}
		to := int64(4096 + h.Node.Services().Stores.FileLog.Stats().BytesWritten)
		// This adds entries of the meta group after the part of the log that will be lost.
		c.CreateStream(nodetest.StreamConfig("T", api.FileStorage, 1), h)
		c.Publish("T")
		old := h.Stream("S").Replica()
		c.Kill(h)
		f, err := h.FS.OpenReadWrite(h.FS.PathJoin("store", "raft", "0000000000000001.wal"), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(make([]byte, to-from), from); err != nil {
			t.Fatal(err)
		}
		f.Close()
		c.Start(h)
		if !h.Node.Services().Stores.FileLog.LostUnknown() {
			t.Fatal("it is known what was lost")
		}
		c.UntilHealthy()
		if s := h.Stream("S"); s.Replica() == old || s.Store().Reader().State().Msgs != 21 {
			t.Errorf("replica %v has %+v", s.Replica(), s.Store().Reader().State())
		}
		c.CreateStream(nodetest.StreamConfig("U", api.FileStorage, 1), h)
		c.Publish("U")
	})
}

// When a server restarts with an older copy of its store, its replica is replaced, because the
// replica lacks entries that it had acknowledged.
func TestOlderCopyOfStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewCluster(t, 3)
		for _, name := range []string{"n1", "n2", "n3"} {
			h := &nodetest.Server{T: t, FS: vfs.NewCrashableMem(), Name: name}
			c.All = append(c.All, h)
			c.Start(h)
		}
		c.UntilHealthy()
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.Publish("S")
		c.UntilAll("S", 1)
		i := slices.IndexFunc(c.All, func(h *nodetest.Server) bool { return h != c.Leader("S") && h != c.MetaLeader() })
		h := c.All[i]
		old, copied := h.Stream("S").Replica(), h.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
		c.Publish("S")
		c.UntilAll("S", 2)
		c.Kill(h)
		h.FS = copied
		c.Start(h)
		c.Until("another replica", func() bool { s := h.Stream("S"); return s != nil && s.Replica() != old })
		c.UntilHealthy()
		c.UntilAll("S", 2)
	})
}

// A reader may report damage in a replica that has already been replaced. The new replica keeps
// running.
func TestLateWordOfDamage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.Publish("S")
		h := c.All[2]
		old := h.Stream("S")
		c.Propose(&meta.ReplicasLost{Lost: []meta.LostReplica{{Group: old.GroupID(), Replica: old.Replica()}}})
		another := func(than *replica.Stream) {
			t.Helper()
			c.Until("another replica", func() bool { s := h.Stream("S"); return s != nil && s.Replica() != than.Replica() })
			c.UntilHealthy()
		}
		another(old)
		old.ReportCorruption(base.Corruptf("a bit flipped"))
		for n := uint64(2); n <= 10; n++ {
			c.Publish("S")
			c.UntilAll("S", n)
		}
		if err := h.Node.Healthy(); err != nil {
			t.Error(err)
		}
		now := h.Stream("S")
		now.ReportCorruption(base.Corruptf("a bit flipped"))
		another(now)
	})
}

// Two of three replicas are found damaged at the same moment. One is replaced. The other continues
// with its readable data, because the group has no majority without it.
func TestTwoReplicasDamagedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.Publish("S")
		c.UntilAll("S", 1)
		lead := c.Leader("S")
		var others []*replica.Stream
		for _, h := range c.All {
			if h != lead {
				others = append(others, h.Stream("S"))
			}
		}
		for _, s := range others {
			s.ReportCorruption(base.Corruptf("a bit flipped"))
		}
		c.Until("a fresh replica", func() bool {
			return slices.ContainsFunc(c.All, func(h *nodetest.Server) bool {
				s := h.Stream("S")
				return s != nil && !s.Assignment().IsInitial(s.Replica())
			})
		})
		c.UntilHealthy()
		c.Publish("S")
		c.UntilAll("S", 2)
	})
}

// Damage that is found while disk space is reclaimed causes the replica to be replaced, although no
// client reads the damaged message. Otherwise the space would never be freed.
func TestDamageWhereSpaceIsGivenBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		cfg := nodetest.StreamConfig("S", api.FileStorage, 3)
		cfg.MaxMsgsPer = 1
		c.CreateStream(cfg, c.All...)
		text := []byte("this is not read")
		lead := c.Leader("S")
		c.Until("the subscription", lead.Stream("S").TakesMessages)
		lead.Router.Publish(lead.Account, router.Internal, &router.Msg{Subject: []byte("S.kept"), Payload: text})
		c.UntilAll("S", 1)
		h := c.All[2]
		old := h.Stream("S").Replica()
		flipIn(t, h.FS, h.FS.PathJoin("store", "streams", "segments"), text)
		for range 160 {
			c.TryPublish("S", make([]byte, 64<<10)) // a publish is refused if the damaged replica leads
		}
		c.Until("another replica", func() bool { s := h.Stream("S"); return s != nil && s.Replica() != old })
		c.UntilHealthy()
		c.UntilAll("S", 2)
	})
}

// After a crash, the subjects of the newest messages are read from their records. One in the last
// chunk is damaged. Its replica is filled again.
func TestDamagedSubjectOfAnOpenMessage(t *testing.T) {
	t.Parallel()
	const n = 10_000 // more than a segment
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		lead := c.Leader("S")
		c.Until("the subscription", lead.Stream("S").TakesMessages)
		for i := 1; i <= n; i++ {
			literal := fmt.Appendf(nil, "S.%d.%0500d", i, 0)
			lead.Router.Publish(lead.Account, router.Internal, &router.Msg{Subject: literal, Payload: make([]byte, 400)})
			if i%1000 == 0 {
				c.UntilAll("S", uint64(i))
			}
		}
		h := c.All[0]
		old := h.Stream("S").Replica()
		h.Node.Services().Stores.Checkpoint()
		c.Kill(h)
		flipIn(t, h.FS, h.FS.PathJoin("store", "streams", "segments"), []byte("S.8300.0"))
		c.Start(h)
		c.UntilHealthy()
		c.Publish("S")
		c.Until("another replica", func() bool { s := h.Stream("S"); return s != nil && s.Replica() != old })
		c.UntilAll("S", n+1)
	})
}

// flipIn flips a bit of a text in the files below dir.
func flipIn(t *testing.T, fs vfs.FS, dir string, text []byte) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		if info, err := fs.Stat(path); err != nil || info.IsDir() {
			flipIn(t, fs, path, text)
			continue
		}
		f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		data, err := io.ReadAll(f)
		if err != nil {
			t.Fatal(err)
		}
		if at := bytes.Index(data, text); at >= 0 {
			if _, err := f.WriteAt([]byte{text[0] ^ 1}, int64(at)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// damageStore overwrites the keys that a replica stores beside its messages, so that they fail to
// decode at the next start. As after a crash, the store also lacks entries that are in the log.
func damageStore(t *testing.T, s *replica.Stream) {
	t.Helper()
	s.Applying().Lock()
	defer s.Applying().Unlock()
	var keys [][]byte
	err := s.Store().ScanKeys(nil, func(key, _ []byte) bool { keys = append(keys, slices.Clone(key)); return true })
	if err != nil || len(keys) == 0 {
		t.Fatal(keys, err)
	}
	for _, key := range keys {
		s.Store().Set(key, []byte("?"))
	}
	if err := s.Store().Commit(s.Store().Applied() - 2); err != nil {
		t.Fatal(err)
	}
}
