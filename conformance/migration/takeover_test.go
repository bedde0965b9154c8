package migration

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/dataset"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestTakeover stops a nats-server and starts Weir with the same configuration file. All streams
// and consumers must exist and keep working. The old store must be unchanged, so that nats-server
// can start on it again.
func TestTakeover(t *testing.T) {
	established := trial.Need(t, procs.NatsServer)
	for name, jetStream := range map[string]string{"plain": "", "chacha": `key: "secret"`, "aes": `key: "secret", cipher: aes`} {
		t.Run(name, func(t *testing.T) {
			ctx := trial.Context(t)
			s := dataset.NewSideOf(ctx, t, "server", procs.Spec{Bin: established, Nodes: 1, JetStream: jetStream})
			fill := func(ctx context.Context, t *testing.T) { fillSmall(ctx, t, s) }
			goOn := func(context.Context, *testing.T) {}
			if name == "plain" {
				fill, goOn = s.Fill, s.GoOn
			}
			fill(ctx, t)
			// No restart keeps a memory stream.
			if err := s.JS.DeleteStream(ctx, "MEMORY"); err != nil && name == "plain" {
				t.Fatal(err)
			}
			want := s.Look(ctx, t)
			replace(ctx, t, s, "")
			before := filesBelow(t, s.Nodes[0].StoreDir(), "jetstream")
			replace(ctx, t, s, trial.Weir)
			compare(ctx, t, s, want)
			goOn(ctx, t)
			replace(ctx, t, s, trial.Weir)
			if after := filesBelow(t, s.Nodes[0].StoreDir(), "jetstream"); !reflect.DeepEqual(before, after) {
				t.Error("the store of nats-server has changed")
			}
			replace(ctx, t, s, established)
			compare(ctx, t, s, want)
		})
	}
}

// TestTakeoverOfCluster replaces nats-server with Weir on three servers, and compares all streams.
func TestTakeoverOfCluster(t *testing.T) {
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "servers", procs.Spec{Bin: trial.Need(t, procs.NatsServer)})
	fillSmall(ctx, t, s)
	st := s.Stream(ctx, t, jetstream.StreamConfig{Name: "THREE", Subjects: []string{"three"}, Replicas: 3})
	s.Publish(ctx, t, "three", 50)
	s.Work(ctx, t, st, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy}, 20)
	want := s.Look(ctx, t)
	replace(ctx, t, s, trial.Weir)
	compare(ctx, t, s, want)
	info, err := st.Info(ctx)
	if err != nil || len(info.Cluster.Replicas) != 2 {
		t.Errorf("replicas of the stream: %+v %v", info, err)
	}
}

// TestTakeoverSurvivesCrashes kills Weir again and again while it takes over. At the end every
// stream and message must exist exactly once.
func TestTakeoverSurvivesCrashes(t *testing.T) {
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "server", procs.Spec{Bin: trial.Need(t, procs.NatsServer), Nodes: 1})
	s.Fill(ctx, t)
	if err := s.JS.DeleteStream(ctx, "MEMORY"); err != nil {
		t.Fatal(err)
	}
	want := s.Look(ctx, t)
	replace(ctx, t, s, "")
	n := s.Nodes[0]
	n.Replace(trial.Weir)
	rng := rand.New(rand.NewPCG(3, 4))
	for range 8 {
		lines := strings.Count(n.Log(), "\n")
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
		until := lines + 5 + rng.IntN(12) // the line of the log at which the server is killed
		s.Until(ctx, t, "the takeover is under way", func() bool {
			text := n.Log()
			return strings.Count(text, "\n") > until || strings.Contains(text, "has taken over all streams")
		})
		n.Kill()
	}
	replace(ctx, t, s, trial.Weir)
	compare(ctx, t, s, want)
	s.GoOn(ctx, t)
}

// TestTakeoverOfKilledCluster kills all servers right after they acknowledged a message. If the
// message is only in their Raft logs, Weir reports that, and takes the message over after one more
// start of nats-server.
func TestTakeoverOfKilledCluster(t *testing.T) {
	ctx := trial.Context(t)
	established := trial.Need(t, procs.NatsServer)
	s := dataset.NewSideOf(ctx, t, "servers", procs.Spec{Bin: established})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "THREE", Subjects: []string{"three"}, Replicas: 3})
	s.Publish(ctx, t, "three", 10)
	(&procs.Cluster{Nodes: s.Nodes}).Kill()
	for _, n := range s.Nodes {
		n.Replace(trial.Weir)
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	logged := func(line string) bool {
		return slices.ContainsFunc(s.Nodes, func(n *procs.Node) bool { return strings.Contains(n.Log(), line) })
	}
	s.Until(ctx, t, "Weir has looked at the store", func() bool {
		return logged("Start nats-server once more on all servers") || logged("has taken over all streams")
	})
	if !logged("has taken over all streams") {
		replace(ctx, t, s, established)
		s.Until(ctx, t, "the stream has a leader", func() bool {
			st, err := s.JS.Stream(ctx, "THREE")
			return err == nil && st.CachedInfo().Cluster.Leader != "" && st.CachedInfo().State.Msgs == 10
		})
		replace(ctx, t, s, trial.Weir)
	}
	var st jetstream.Stream
	s.Until(ctx, t, "the stream is there", func() (found bool) {
		var err error
		st, err = s.JS.Stream(ctx, "THREE")
		return err == nil
	})
	if state := st.CachedInfo().State; state.Msgs != 10 {
		t.Errorf("%+v", state)
	}
}

// replace stops all servers and starts another program in their place, if any.
func replace(ctx context.Context, t *testing.T, s *dataset.Side, program string) {
	t.Helper()
	var err error
	for _, n := range s.Nodes {
		if n.Running() {
			err = errors.Join(err, n.Stop(ctx))
		}
	}
	if program != "" {
		for _, n := range s.Nodes {
			n.Replace(program)
			err = errors.Join(err, n.Start())
		}
		for _, n := range s.Nodes {
			err = errors.Join(err, n.Ready(ctx))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// compare waits until all streams exist again, and compares them with want.
func compare(ctx context.Context, t *testing.T, s *dataset.Side, want map[string]*dataset.Sight) {
	t.Helper()
	for name := range want {
		s.Until(ctx, t, name+" is there", func() bool {
			_, err := s.JS.Stream(ctx, name)
			return err == nil
		})
	}
	got := s.Look(ctx, t)
	for name, x := range want {
		x.Differ(t, name, got[name])
	}
	if len(got) != len(want) {
		t.Errorf("%d streams of %d", len(got), len(want))
	}
}

// filesBelow returns the modification time and a hash of the content of each file, by path.
func filesBelow(t *testing.T, parts ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(filepath.Join(parts...), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		var data []byte
		if !d.IsDir() {
			data, err = os.ReadFile(path)
		}
		files[path] = fmt.Sprintf("%v %x", info.ModTime(), sha256.Sum256(data))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestMakeOldStores makes small stores of one version, for the tests of package natsstore:
//
//	OLD_NATS_SERVER=nats-server-2.12.3 OLD_STORES=../../internal/store/natsstore/testdata/2.12.3 \
//		go test -run TestMakeOldStores ./migration
func TestMakeOldStores(t *testing.T) {
	old, dir := os.Getenv("OLD_NATS_SERVER"), os.Getenv("OLD_STORES")
	if old == "" || dir == "" {
		t.Skip("OLD_NATS_SERVER and OLD_STORES do not say of what")
	}
	for kind, jetStream := range map[string]string{"plain": "", "killed": "", "chacha": `key: "secret"`, "aes": `key: "secret", cipher: aes`} {
		ctx := trial.Context(t)
		s := dataset.NewSideOf(ctx, t, kind, procs.Spec{Bin: old, Nodes: 1, JetStream: jetStream})
		fillStore(ctx, t, s, 0)
		if kind == "killed" { // leaves indexes that are older than the blocks
			replace(ctx, t, s, old)
			fillStore(ctx, t, s, 1)
		}
		seen := map[string]storedStream{}
		for name := range s.Look(ctx, t) {
			seen[name] = stored(ctx, t, s, name)
		}
		if kind == "killed" {
			s.Nodes[0].Kill()
		}
		replace(ctx, t, s, "")
		doc, err := json.Marshal(seen)
		pack(t, s.Nodes[0], filepath.Join(dir, kind))
		if err = errors.Join(err, os.WriteFile(filepath.Join(dir, kind+".json"), doc, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// pack writes an archive of a server's store.
func pack(t *testing.T, n *procs.Node, path string) {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	err := errors.Join(w.AddFS(os.DirFS(n.StoreDir())), w.Close(), os.MkdirAll(filepath.Dir(path), 0o755))
	//lint:ignore SA1019 Other programs and releases read this as S2.
	if err = errors.Join(err, os.WriteFile(path+".tar.s2", s2.EncodeBest(nil, out.Bytes()), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// TestMakeOldCluster makes the stores of a cluster in the same way. One server stops early: it
// lacks messages, and has a stream and a consumer that were deleted since.
func TestMakeOldCluster(t *testing.T) {
	old, dir := os.Getenv("OLD_NATS_SERVER"), os.Getenv("OLD_STORES")
	if old == "" || dir == "" {
		t.Skip("OLD_NATS_SERVER and OLD_STORES do not say of what")
	}
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "cluster", procs.Spec{Bin: old})
	config := jetstream.StreamConfig{Name: "THREE", Subjects: []string{"three"}, Replicas: 3}
	three := s.Stream(ctx, t, config)
	s.Publish(ctx, t, "three", 50)
	s.Work(ctx, t, three, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy}, 20)
	s.Work(ctx, t, three, jetstream.ConsumerConfig{Durable: "deleted", AckPolicy: jetstream.AckExplicitPolicy}, 5)
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "DELETED", Subjects: []string{"deleted"}, Replicas: 3})
	s.Publish(ctx, t, "deleted", 5)
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "MEMORY", Subjects: []string{"memory"}, Replicas: 3, Storage: jetstream.MemoryStorage})
	if err := s.Nodes[0].Stop(ctx); err != nil { // the client is connected to the last one
		t.Fatal(err)
	}
	s.Until(ctx, t, "the others work", func() bool {
		err := s.JS.DeleteStream(ctx, "DELETED")
		return err == nil || errors.Is(err, jetstream.ErrStreamNotFound)
	})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "ONE", Subjects: []string{"one"}})
	s.Publish(ctx, t, "one", 7)
	s.Publish(ctx, t, "three", 10)
	s.Work(ctx, t, three, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy}, 5)
	config.Description = "changed"
	_, err := s.JS.UpdateStream(ctx, config)
	if err = errors.Join(err, three.DeleteConsumer(ctx, "deleted")); err != nil {
		t.Fatal(err)
	}
	replace(ctx, t, s, "")
	for _, n := range s.Nodes {
		pack(t, n, filepath.Join(dir, "cluster-"+n.Name))
	}
}

// storedStream records the state of a stream when its server stopped.
type storedStream struct {
	Last      uint64            `json:"last"`
	Messages  map[uint64]string `json:"messages"` // subject, time, length of the header, CRC-32 of the data
	Consumers map[string]string `json:"consumers"`
}

func stored(ctx context.Context, t *testing.T, s *dataset.Side, name string) storedStream {
	t.Helper()
	st, err := s.JS.Stream(ctx, name)
	if err != nil {
		t.Fatal(err)
	}
	state := st.CachedInfo().State
	x := storedStream{state.LastSeq, map[uint64]string{}, map[string]string{}}
	for seq := state.FirstSeq; seq <= state.LastSeq; seq++ {
		var doc struct {
			Message struct {
				Subject string
				Time    time.Time
				Hdrs    []byte
				Data    []byte
			}
		}
		m, err := s.JS.Conn().Request("$JS.API.STREAM.MSG.GET."+name, fmt.Appendf(nil, `{"seq":%d}`, seq), 10*time.Second)
		if err == nil {
			err = json.Unmarshal(m.Data, &doc)
		}
		if err != nil {
			t.Fatal(err)
		}
		if m := doc.Message; m.Subject != "" {
			x.Messages[seq] = fmt.Sprintf("%s %d %d %x", m.Subject, m.Time.UnixNano(), len(m.Hdrs), crc32.ChecksumIEEE(m.Data))
		}
	}
	list := st.ListConsumers(ctx)
	for c := range list.Info() {
		x.Consumers[c.Name] = fmt.Sprintf("%d/%d %d/%d %d", c.Delivered.Consumer, c.Delivered.Stream, c.AckFloor.Consumer, c.AckFloor.Stream, c.NumAckPending)
	}
	if err := list.Err(); err != nil {
		t.Fatal(err)
	}
	return x
}

// fillStore creates small streams that use all features of a store. again counts the earlier calls,
// to whose streams it adds.
func fillStore(ctx context.Context, t *testing.T, s *dataset.Side, again int) {
	t.Helper()
	version := s.JS.Conn().ConnectedServerVersion()
	compression := jetstream.S2Compression
	if strings.HasPrefix(version, "2.9.") {
		compression = jetstream.NoCompression
	}
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "BLOCKS", Subjects: []string{"blocks"}, MaxBytes: 127_000, Compression: compression},
		{Name: "RING", Subjects: []string{"ring"}, MaxMsgs: 10},
		{Name: "KEYS", Subjects: []string{"keys.*"}, MaxMsgsPerSubject: 3, AllowRollup: true},
		{Name: "WORKS", Subjects: []string{"works"}, Retention: jetstream.WorkQueuePolicy},
		{Name: "PURGED", Subjects: []string{"purged"}},
		{Name: "EMPTY", Subjects: []string{"empty"}},
	} {
		st, err := s.JS.CreateOrUpdateStream(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		for i := range map[string]int{"BLOCKS": 240, "RING": 35, "KEYS": 30, "WORKS": 30, "PURGED": 12}[cfg.Name] {
			m := &nats.Msg{Subject: strings.Replace(cfg.Subjects[0], "*", fmt.Sprint(i%4), 1), Data: bytes.Repeat(fmt.Appendf(nil, "%s %d ", cfg.Name, i), 20), Header: nats.Header{}}
			if i%5 == 2 {
				m.Header.Set("Kind", fmt.Sprint(i))
			}
			if _, err := s.JS.PublishMsg(ctx, m); err != nil {
				t.Fatal(err)
			}
		}
		switch cfg.Name {
		case "KEYS":
			for _, seq := range []uint64{1, 29, 30} {
				_ = st.DeleteMsg(ctx, seq+30*uint64(again))
			}
			err = st.Purge(ctx, jetstream.WithPurgeSubject("keys.3"), jetstream.WithPurgeKeep(1))
			s.Work(ctx, t, st, jetstream.ConsumerConfig{Durable: "explicit", AckPolicy: jetstream.AckExplicitPolicy}, 4)
		case "WORKS":
			s.Work(ctx, t, st, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy}, 12)
		case "PURGED":
			err = st.Purge(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
