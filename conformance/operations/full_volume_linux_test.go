package operations

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// volumeLoad is a way to fill a volume, and to make room on it.
type volumeLoad struct {
	name   string
	config jetstream.StreamConfig
	next   func() *nats.Msg
	free   wayOut
}

type wayOut func(context.Context, jetstream.JetStream, jetstream.Stream) error

// makeRoom sends the request, and in a cluster repeats it once if no answer comes. A full server
// hands over its leadership and may stop its replica, and then cannot know the request's outcome.
func (l volumeLoad) makeRoom(ctx context.Context, t *testing.T, js jetstream.JetStream, s jetstream.Stream) error {
	if s.CachedInfo().Config.Replicas == 1 {
		return l.free(ctx, js, s)
	}
	first, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := l.free(first, js, s); !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	t.Log("the request got no answer, and is repeated")
	err := l.free(ctx, js, s)
	if l.name == "delete" && errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil // the first request was done
	}
	return err
}

// longText makes the index grow faster than usual keys and ids do.
func longText() (text string) {
	for range 32 {
		text += rand.Text()
	}
	return text
}

func withLongKey() *nats.Msg { return &nats.Msg{Subject: "s." + longText()} }

func withLongID() *nats.Msg {
	return &nats.Msg{Subject: "s.a", Header: nats.Header{"Nats-Msg-Id": {longText()}}}
}

func byPurge(opts ...jetstream.StreamPurgeOpt) wayOut {
	return func(ctx context.Context, _ jetstream.JetStream, s jetstream.Stream) error {
		return s.Purge(ctx, opts...)
	}
}

func byUpdate(change func(*jetstream.StreamConfig)) wayOut {
	return func(ctx context.Context, js jetstream.JetStream, s jetstream.Stream) error {
		config := s.CachedInfo().Config
		change(&config)
		_, err := js.UpdateStream(ctx, config)
		return err
	}
}

func byDelete(ctx context.Context, js jetstream.JetStream, _ jetstream.Stream) error {
	return js.DeleteStream(ctx, "S")
}

// A purge forgets no message ids, so it does not help a stream that has little else.
var onlyIDs = jetstream.StreamConfig{Duplicates: 24 * time.Hour, MaxMsgs: 1000}

var lastOfEach = jetstream.StreamConfig{MaxMsgsPerSubject: 1}

var volumeLoads = []volumeLoad{
	{"keys", lastOfEach, withLongKey, byPurge()},
	{"ids", jetstream.StreamConfig{Duplicates: 24 * time.Hour}, withLongID, byPurge()},
	{"large", jetstream.StreamConfig{}, func() *nats.Msg { return &nats.Msg{Subject: "s.a", Data: make([]byte, 100<<10)} }, byPurge()},
}

// otherWaysOut take turns, because each costs minutes.
var otherWaysOut = []volumeLoad{
	{"keep", lastOfEach, withLongKey, byPurge(jetstream.WithPurgeKeep(1000))},
	{"subject", lastOfEach, withLongKey, byPurge(jetstream.WithPurgeSubject("s.*"), jetstream.WithPurgeKeep(1000))},
	{"limit", lastOfEach, withLongKey, byUpdate(func(c *jetstream.StreamConfig) { c.MaxMsgs = 1000 })},
	{"age", lastOfEach, withLongKey, byUpdate(func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = time.Second, time.Second })},
	{"delete", onlyIDs, withLongID, byDelete},
	{"window", onlyIDs, withLongID, byUpdate(func(c *jetstream.StreamConfig) { c.Duplicates = time.Second })},
}

// TestFullVolume fills small volumes whose size is also max_file_store, as in the Helm chart. All
// servers must restart with all acknowledged messages, and take new ones when room was made.
// A server that returns or is new must catch up on a volume like the leader's, while its other
// stream takes every message.
func TestFullVolume(t *testing.T) {
	t.Run("returning", func(t *testing.T) { catchUpOnVolume(t, false) })
	t.Run("new", func(t *testing.T) { catchUpOnVolume(t, true) })
	for _, v := range []volume{{"ext4", "128M"}, {"ext4", "256M"}, smallXFS} {
		for _, nodes := range []int{1, 3} {
			for _, load := range slices.Concat(volumeLoads, trial.InTurn(otherWaysOut)) {
				t.Run(fmt.Sprintf("%s-%d-%s", v, nodes, load.name), func(t *testing.T) { fillVolumes(t, v, nodes, load) })
			}
		}
	}
}

// smallXFS is about the smallest volume that XFS accepts. Its journal takes 64 MiB.
var smallXFS = volume{"xfs", "320M"}

// TestMessagesTakeTheirRoomOnce replaces one of three servers whose equal volumes have a fifth
// free. XFS allocates ahead of growing files. If that room stayed in use, the servers would hold
// fewer messages, and the volume of the new one would count as full.
func TestMessagesTakeTheirRoomOnce(t *testing.T) {
	for _, length := range []int{2000, 10_000} {
		t.Run(fmt.Sprint(length, "-bytes"), func(t *testing.T) {
			ctx := trial.Context(t)
			c := startOnVolumes(ctx, t, smallXFS, 3)
			first, third := c.Nodes[0], c.Nodes[2]
			nc, js := trial.Connect(t, first.URL())
			trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3}))
			data, acked := make([]byte, length), map[uint64]*nats.Msg{}
			for size, free := roomOf(t, first); free > size/5; size, free = roomOf(t, first) {
				publishSome(ctx, t, nc, func() *nats.Msg { return &nats.Msg{Subject: "s.a", Data: data} }, acked)
			}
			stored := uint64(len(acked) * len(data))
			size, _ := roomOf(t, first)
			t.Logf("%d MiB of messages leave a fifth of %d MiB", stored>>20, size>>20)
			if stored < size*55/100 {
				t.Error("the messages take too much room")
			}
			if err := errors.Join(third.Stop(ctx), os.RemoveAll(filepath.Join(third.StoreDir(), "weir"))); err != nil {
				t.Fatal(err)
			}
			logged := len(third.Log())
			if err := third.Start(); err != nil {
				t.Fatal(err)
			}
			awaitEqualReplicas(ctx, t, c, "S")
			log := third.Log()[logged:]
			_, free := roomOf(t, third)
			if free < size/6 || strings.Contains(log, "nearly full") {
				t.Errorf("the copy leaves %d MiB free:\n%s", free>>20, log)
			}
		})
	}
}

// roomOf returns the size and the free bytes of a server's volume, as df shows them.
func roomOf(t *testing.T, n *procs.Node) (size, free uint64) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(n.StoreDir(), &st); err != nil {
		t.Fatal(err)
	}
	return st.Blocks * uint64(st.Bsize), st.Bavail * uint64(st.Bsize)
}

func startOnVolumes(ctx context.Context, t *testing.T, v volume, nodes int) *procs.Cluster {
	spec := procs.Spec{Bin: trial.Weir, Dir: t.TempDir(), Nodes: nodes, JetStream: "max_file_store: " + v.size + "B"}
	spec.Tags = func(i int) []string { return []string{fmt.Sprint("n", i+1)} }
	for i := range nodes {
		dir, disk := filepath.Join(spec.Dir, fmt.Sprint("n", i+1)), newLossyDisk(t, v)
		if err := errors.Join(os.Mkdir(dir, 0o755), os.Symlink(disk.mounted, filepath.Join(dir, "store"))); err != nil {
			t.Fatal(err)
		}
	}
	return trial.StartSpec(ctx, t, spec)
}

func fillVolumes(t *testing.T, v volume, nodes int, load volumeLoad) {
	ctx, config := trial.Context(t), load.config
	c := startOnVolumes(ctx, t, v, nodes)
	nc, js := trial.Connect(t, c.URLs())
	config.Name, config.Subjects, config.Replicas = "S", []string{"s.>"}, nodes
	s, err := js.CreateStream(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	// A checkpoint or the end of a compaction makes some room, so the first refusal is not final.
	acked := map[uint64]*nats.Msg{}
	for last := time.Now(); time.Since(last) < 3*time.Second; {
		if publishSome(ctx, t, nc, load.next, acked) {
			last = time.Now()
		} else {
			<-time.After(200 * time.Millisecond)
		}
	}
	t.Logf("%d messages were acknowledged", len(acked))
	c.Kill()
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	trial.Eventually(ctx, t, "the stream answers", func(ctx context.Context) error {
		_, err := s.Info(ctx)
		return err
	})
	checkAcked(ctx, t, s, acked)
	if err := load.makeRoom(ctx, t, js, s); err != nil {
		t.Fatal(err)
	}
	trial.Eventually(ctx, t, "all servers have room", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			var jsz struct{ Disk struct{ Size, Free uint64 } }
			if err := n.Get(ctx, "/jsz", &jsz); err != nil || jsz.Disk.Free < jsz.Disk.Size/4 {
				return errors.Join(err, fmt.Errorf("%s has %+v", n.Name, jsz.Disk))
			}
		}
		if _, err := js.CreateOrUpdateStream(ctx, config); err != nil {
			return err
		}
		_, err := js.PublishMsg(ctx, load.next())
		return err
	})
}

// catchUpOnVolume fills nearly half of each volume with message ids. The third server misses the
// last ones, and the log that has them.
func catchUpOnVolume(t *testing.T, isNew bool) {
	ctx := trial.Context(t)
	c := startOnVolumes(ctx, t, volume{"ext4", "128M"}, 3)
	third := c.Nodes[2]
	nc, js := trial.Connect(t, c.Nodes[0].URL())
	config := onlyIDs
	config.Name, config.Subjects, config.Replicas = "S", []string{"s.>"}, 3
	s, err := js.CreateStream(ctx, config)
	if err != nil {
		t.Fatal(err)
	}
	other := jetstream.StreamConfig{Name: "OTHER", Placement: &jetstream.Placement{Tags: []string{third.Name}}}
	if !isNew {
		trial.Must(js.CreateStream(ctx, other))
	}
	acked := map[uint64]*nats.Msg{}
	publishIDs(ctx, t, nc, acked, 40_000)
	if err := errors.Join(c.Ready(ctx), third.Stop(ctx)); err != nil {
		t.Fatal(err)
	}
	publishIDs(ctx, t, nc, acked, 56_000)
	if isNew {
		if err := os.RemoveAll(filepath.Join(third.StoreDir(), "weir")); err != nil {
			t.Fatal(err)
		}
	}
	logged := len(third.Log())
	if err := third.Start(); err != nil {
		t.Fatal(err)
	}
	says := func(text string) bool { return strings.Contains(third.Log()[logged:], text) }
	trial.Eventually(ctx, t, "the server has another stream", func(ctx context.Context) error {
		if isNew && !says("S is copied in full") {
			return errors.New("it has not joined")
		}
		_, err := js.CreateStream(ctx, other)
		if err == nil {
			_, err = js.Publish(ctx, "OTHER", nil)
		}
		return err
	})
	// The index is still compacted when the server has caught up.
	stored := 0
	for last := time.Now(); time.Since(last) < 3*time.Second; stored++ {
		if _, err := js.Publish(ctx, "OTHER", nil); err != nil {
			t.Fatalf("the server's other stream has stored %d messages, and then says: %v\n%s", stored, err, third.Log()[logged:])
		}
		if !says("S caught up by snapshot") {
			last = time.Now()
		}
		trial.Pause(ctx)
	}
	if says("nearly full") || says("no space left") {
		t.Errorf("the volume was full:\n%s", third.Log()[logged:])
	}
	// A rolling restart continues. The third server is then part of every majority.
	if err := errors.Join(c.Ready(ctx), c.Nodes[1].Stop(ctx)); err != nil {
		t.Fatal(err)
	}
	var id string
	for _, m := range acked {
		id = m.Header.Get("Nats-Msg-Id")
	}
	trial.Eventually(ctx, t, "the stream takes messages, and knows its ids", func(ctx context.Context) error {
		ack, err := js.Publish(ctx, "s.a", nil, jetstream.WithMsgID(id))
		if err != nil {
			return err
		}
		if !ack.Duplicate {
			t.Fatalf("a duplicate gets %+v", ack)
		}
		_, err = s.Info(ctx)
		return err
	})
	checkAcked(ctx, t, s, acked)
	if err := errors.Join(c.Nodes[1].Start(), c.Ready(ctx)); err != nil {
		t.Fatal(err)
	}
}

// publishIDs publishes messages with long ids until so many are acknowledged in all.
func publishIDs(ctx context.Context, t *testing.T, nc *nats.Conn, acked map[uint64]*nats.Msg, messages int) {
	for len(acked) < messages {
		if !publishSome(ctx, t, nc, withLongID, acked) {
			trial.Pause(ctx)
		}
	}
}

// publishSome publishes half a MiB at once, and reports whether a message was not refused.
func publishSome(ctx context.Context, t *testing.T, nc *nats.Conn, next func() *nats.Msg, acked map[uint64]*nats.Msg) (more bool) {
	inbox, sent := nats.NewInbox()+".", map[string]*nats.Msg{}
	answers, err := nc.SubscribeSync(inbox + "*")
	for size := 0; size < 512<<10 && err == nil; {
		m := next()
		m.Reply = inbox + strconv.Itoa(len(sent))
		sent[m.Reply], size, err = m, size+m.Size(), nc.PublishMsg(m)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer answers.Unsubscribe() //nolint:errcheck // the connection outlives it
	for range sent {
		answer, err := answers.NextMsgWithContext(ctx)
		if errors.Is(err, nats.ErrNoResponders) { // a leader whose disk is full hands over
			continue
		}
		var ack struct{ Seq uint64 }
		if err != nil || json.Unmarshal(answer.Data, &ack) != nil {
			t.Fatalf("a message is neither stored nor refused: %v", err)
		}
		if ack.Seq > 0 {
			acked[ack.Seq], more = sent[answer.Subject], true
		}
	}
	return more
}

// checkAcked reads the stream, which must have the acknowledged messages that its limit allows.
func checkAcked(ctx context.Context, t *testing.T, s jetstream.Stream, acked map[uint64]*nats.Msg) {
	info := s.CachedInfo()
	consumer, err := s.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	all, err := consumer.Messages(jetstream.PullMaxBytes(4 << 20))
	if err != nil {
		t.Fatal(err)
	}
	defer all.Stop()
	for seq := info.State.FirstSeq; seq <= info.State.LastSeq; seq++ {
		m, err := all.Next(jetstream.NextContext(ctx))
		if err != nil {
			t.Fatal(err)
		}
		if want := acked[seq]; want != nil && m.Subject() == want.Subject && bytes.Equal(m.Data(), want.Data) &&
			m.Headers().Get("Nats-Msg-Id") == want.Header.Get("Nats-Msg-Id") {
			delete(acked, seq)
		}
	}
	for seq := range acked {
		if most := info.Config.MaxMsgs; most <= 0 || seq+uint64(most) > info.State.LastSeq {
			t.Fatalf("message %d was acknowledged, and is missing or different", seq)
		}
	}
}
