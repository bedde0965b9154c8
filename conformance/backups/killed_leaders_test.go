package backups

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/dataset"
	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// TestBackupsOfKilledLeaders kills the leaders of two streams while they write backups and clients
// publish. Every backup must contain its messages as they were published, including all that were
// acknowledged before the previous backup. The backups of one stream are restored into Weir, and
// those of the other into a single nats-server: a cluster of it now and then has no responders
// for the chunks of a restore.
func TestBackupsOfKilledLeaders(t *testing.T) {
	cli, other := trial.Need(t, procs.NatsCLI), trial.Need(t, procs.NatsServer)
	ctx := trial.Context(t)
	bucket := t.TempDir()
	c := trial.StartCluster(ctx, t, 3, fmt.Sprintf("backups { to: %q, every: 1s }", bucket))
	_, js := trial.Connect(t, c.URLs())
	all := &publishedStream{name: "ALL"}
	// This stream keeps one message per subject, so most of its messages are removed again.
	newest := &publishedStream{name: "NEWEST", perSubject: 1}
	for _, s := range []*publishedStream{all, newest} {
		s.content, s.acked = map[string]bool{}, map[uint64]publishedMsg{}
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: s.name, Subjects: []string{s.name + ".*"}, Replicas: 3, MaxMsgsPerSubject: s.perSubject})
		if err != nil {
			t.Fatal(err)
		}
	}
	publishing, stop := context.WithCancel(ctx)
	defer stop()
	var publishers sync.WaitGroup
	for publisher := range 4 {
		for _, s := range []*publishedStream{all, newest} {
			publishers.Go(func() { s.publish(publishing, js, publisher) })
		}
	}
	for round := range 8 {
		victim := []string{all.name, newest.name}[round%2]
		awaitObjects(ctx, t, bucket, victim, "backup", 2)
		leader := workload.LeaderOf(ctx, t, c, js, victim)
		awaitObjects(ctx, t, bucket, victim, "part", 1) // the backup object follows its parts
		leader.Kill()
		awaitObjects(ctx, t, bucket, victim, "backup", 2)
		if err := leader.Start(); err != nil {
			t.Fatal(err)
		}
		if err := leader.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	publishers.Wait()
	for _, node := range c.Nodes {
		if strings.Contains(node.Log(), "has lost messages") {
			t.Errorf("%s takes a change of leader for a loss", node.Name)
		}
	}
	judges := map[*publishedStream]*dataset.Side{all: dataset.NewSide(ctx, t, trial.Weir, 1, "weir"), newest: dataset.NewSide(ctx, t, other, 1, "other")}
	for s, judge := range judges {
		previous := time.Time{}
		list := listedBackups(ctx, t, c.Nodes[0], s.name)
		for _, at := range list {
			dir := filepath.Join(t.TempDir(), "fetched")
			trial.Command(ctx, t, trial.Weir, "backups", "fetch", "-c", c.Nodes[0].ConfigFile(), "--before", at.Format(time.DateTime), dir, s.name)
			trial.Command(ctx, t, cli, "--server", judge.URL, "--no-context", "backup", "restore", "stream", filepath.Join(dir, s.name), "--no-progress", "--replicas", "1")
			s.check(ctx, t, judge.JS, at, previous)
			previous = at
			if err := judge.JS.DeleteStream(ctx, s.name); err != nil {
				t.Fatal(err)
			}
		}
		t.Logf("%s: %d backups, %d messages were acknowledged", s.name, len(list), len(s.acked))
	}
}

// awaitObjects waits until the bucket has a given number of additional objects of a kind for a
// stream. It polls every millisecond, so that it returns before the next object is written.
func awaitObjects(ctx context.Context, t *testing.T, bucket, stream, kind string, more int) {
	t.Helper()
	count := func() int {
		list, err := filepath.Glob(filepath.Join(bucket, "*", stream+".*", "*", kind+"-*"))
		if err != nil {
			t.Fatal(err)
		}
		return len(list)
	}
	for before := count(); count() < before+more; time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatalf("the bucket gets no %s of %s", kind, stream)
		}
	}
}

// listedBackups are the times of a stream's backups, the oldest first.
func listedBackups(ctx context.Context, t *testing.T, node *procs.Node, stream string) (list []time.Time) {
	t.Helper()
	cmd := exec.CommandContext(ctx, trial.Weir, "backups", "list", "-c", node.ConfigFile(), stream)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line) // account, stream, date, time and more
		if len(fields) < 4 || fields[1] != stream {
			continue
		}
		at, err := time.ParseInLocation(time.DateTime, fields[2]+" "+fields[3], time.Local)
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, at)
	}
	slices.Reverse(list)
	return slices.Compact(list)
}

// publishedStream records the messages that were published to a stream.
type publishedStream struct {
	name       string
	perSubject int64 // how many messages of a subject it keeps; 0: all

	mu      sync.Mutex
	content map[string]bool // the payloads of all messages, acknowledged or not
	acked   map[uint64]publishedMsg
}

type publishedMsg struct {
	subject, data string
	at            time.Time // when it was acknowledged
}

// publish publishes a message now and then, until ctx ends.
func (s *publishedStream) publish(ctx context.Context, js jetstream.JetStream, publisher int) {
	pace := time.NewTicker(40 * time.Millisecond)
	defer pace.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		m := publishedMsg{subject: fmt.Sprint(s.name, ".", i%20), data: fmt.Sprint(publisher, " ", i, strings.Repeat(" and more", i%300))}
		s.mu.Lock()
		s.content[m.data] = true
		s.mu.Unlock()
		patience, cancel := context.WithTimeout(ctx, workload.AckWait)
		ack, err := js.Publish(patience, m.subject, []byte(m.data))
		cancel()
		if err == nil {
			m.at = time.Now()
			s.mu.Lock()
			s.acked[ack.Sequence] = m
			s.mu.Unlock()
		}
		<-pace.C
	}
}

// check compares a restored backup with what was published.
func (s *publishedStream) check(ctx context.Context, t *testing.T, js jetstream.JetStream, at, previous time.Time) {
	t.Helper()
	st, err := js.Stream(ctx, s.name)
	if err != nil {
		t.Fatal(err)
	}
	state := st.CachedInfo().State
	present, latest := map[uint64]bool{}, map[string]uint64{}
	consumer, err := st.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	messages, err := consumer.Messages()
	if err != nil {
		t.Fatal(err)
	}
	defer messages.Stop()
	for range state.Msgs {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			t.Fatal(err)
		}
		meta, err := m.Metadata()
		if err != nil {
			t.Fatal(err)
		}
		seq, data := meta.Sequence.Stream, string(m.Data())
		present[seq], latest[m.Subject()] = true, seq
		if want, ok := s.acked[seq]; ok && (want.subject != m.Subject() || want.data != data) || !s.content[data] {
			t.Errorf("%s of %v: message %d is %s %.20q, not %s %.20q", s.name, at, seq, m.Subject(), data, want.subject, want.data)
		}
	}
	missing := 0
	for seq, m := range s.acked {
		if m.at.Before(previous) && !present[seq] && (s.perSubject == 0 || latest[m.subject] < seq) {
			missing++
		}
	}
	if missing > 0 || uint64(len(present)) != state.Msgs {
		t.Errorf("%s of %v: %d messages that were acknowledged before %v are missing; it has %d of %d", s.name, at, missing, previous, len(present), state.Msgs)
	}
}
