package migration

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/dataset"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestTakeoverWithServersWithoutStreams takes over a cluster in which two of three servers have no
// replica of any stream.
func TestTakeoverWithServersWithoutStreams(t *testing.T) {
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "servers", procs.Spec{Bin: trial.Need(t, procs.NatsServer)})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "ONE"})
	s.Publish(ctx, t, "ONE", 10)
	want := s.Look(ctx, t)
	replace(ctx, t, s, trial.Weir)
	compare(ctx, t, s, want)
}

// comesTo waits until a stream has reached a sequence, and wants it to be its last one.
func comesTo(ctx context.Context, t *testing.T, s *dataset.Side, name string, last uint64) {
	t.Helper()
	var state jetstream.StreamState
	s.Until(ctx, t, fmt.Sprint(name, " has message ", last), func() bool {
		st, err := s.JS.Stream(ctx, name)
		if err == nil {
			state = st.CachedInfo().State
		}
		return state.LastSeq >= last
	})
	if state.LastSeq != last {
		t.Fatalf("%s ends at %d, want %d", name, state.LastSeq, last)
	}
}

// TestTakeoverOfSourceWithoutMessages checks that jobs that a work queue has sourced and finished
// are not copied again after a takeover. It also covers a killed server, which has not written the
// file with the positions of its sources.
func TestTakeoverOfSourceWithoutMessages(t *testing.T) {
	t.Run("stopped", func(t *testing.T) { takeOverFinishedJobs(t, false) })
	t.Run("killed", func(t *testing.T) { takeOverFinishedJobs(t, true) })
}

func takeOverFinishedJobs(t *testing.T, killed bool) {
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "server", procs.Spec{Bin: trial.Need(t, procs.NatsServer), Nodes: 1})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "FEED", Subjects: []string{"feed.*"}})
	jobs := s.Stream(ctx, t, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"own"}, Retention: jetstream.WorkQueuePolicy, Sources: []*jetstream.StreamSource{
		{Name: "FEED", FilterSubject: "feed.a"},
		{Name: "FEED", SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "feed.b", Destination: "job.b"}, {Source: "feed.c"}}},
	}})
	// An unfinished job keeps the block, with the records of the finished ones.
	unfinished := 0
	if killed {
		unfinished = 1
	}
	s.Publish(ctx, t, "own", unfinished)
	s.Publish(ctx, t, "feed.a", 20)
	s.Publish(ctx, t, "feed.b", 20)
	worker, err := jobs.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range s.Fetch(ctx, t, worker, 40+unfinished)[unfinished:] {
		if err := m.DoubleAck(ctx); err != nil {
			t.Fatal(err)
		}
	}
	s.Until(ctx, t, "the jobs have left the stream", func() bool {
		info, err := jobs.Info(ctx)
		return err == nil && info.State.Msgs == uint64(unfinished)
	})
	if killed {
		s.Nodes[0].Kill()
	}
	replace(ctx, t, s, trial.Weir)
	comesTo(ctx, t, s, "FEED", 40)
	comesTo(ctx, t, s, "JOBS", uint64(40+unfinished))
	for _, subject := range []string{"feed.a", "feed.c"} {
		if _, err := s.JS.Publish(ctx, subject, []byte("new")); err != nil {
			t.Fatal(err)
		}
		if m := s.Fetch(ctx, t, worker, 1)[0]; string(m.Data()) != "new" {
			t.Fatalf("job %q comes again", m.Data())
		}
	}
}

// TestDryRunOfSourceWithoutPosition: no file tells how far a source was copied, as after a crash or
// before 2.15. The dry run says that its messages would come again.
func TestDryRunOfSourceWithoutPosition(t *testing.T) {
	ctx := trial.Context(t)
	s := dataset.NewSideOf(ctx, t, "server", procs.Spec{Bin: trial.Need(t, procs.NatsServer), Nodes: 1})
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "FEED"})
	jobs := s.Stream(ctx, t, jetstream.StreamConfig{Name: "JOBS", Sources: []*jetstream.StreamSource{{Name: "FEED"}}})
	s.Publish(ctx, t, "FEED", 5)
	comesTo(ctx, t, s, "JOBS", 5)
	if err := jobs.Purge(ctx); err != nil {
		t.Fatal(err)
	}
	replace(ctx, t, s, "")
	if err := os.RemoveAll(filepath.Join(s.Nodes[0].StoreDir(), "jetstream/$G/streams/JOBS/sources.db")); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(ctx, trial.Weir, "takeover", "--dry-run", "-c", s.Nodes[0].ConfigFile()).CombinedOutput()
	if err == nil || !strings.Contains(string(out), `no file tells how far source "FEED" was copied`) {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestTakeoverOfOrigins: a hub copies streams of a leaf node, and is offline while the leaf node
// changes to Weir. Then the hub changes, too. It gets each message once, and the leaf node keeps
// none that was copied.
func TestTakeoverOfOrigins(t *testing.T) {
	ctx := trial.Context(t)
	established, port := trial.Need(t, procs.NatsServer), procs.FreeAddress(t)
	// The hub dials, so that it finds its origins right after its start.
	edge := dataset.NewSideOf(ctx, t, "edge", procs.Spec{Bin: established, Nodes: 1, NodeNames: "edge", JetStream: "domain: edge",
		Extra: fmt.Sprintf("leafnodes { listen: %q }", port)})
	hub := dataset.NewSideOf(ctx, t, "hub", procs.Spec{Bin: established, Nodes: 1, NodeNames: "hub", JetStream: "domain: hub",
		Extra: fmt.Sprintf(`leafnodes { remotes: [ { url: "nats://%s", hub: true } ] }`, port)})
	edge.Stream(ctx, t, jetstream.StreamConfig{Name: "LIMITS"})
	interest := edge.Stream(ctx, t, jetstream.StreamConfig{Name: "INTEREST", Retention: jetstream.InterestPolicy})
	awaitConsumers := func(n int) {
		edge.Until(ctx, t, fmt.Sprint("INTEREST has no messages, and consumers: ", n), func() bool {
			info, err := interest.Info(ctx)
			return err == nil && info.State.Msgs == 0 && info.State.Consumers == n
		})
	}
	hub.Until(ctx, t, "the leaf node is connected", func() bool {
		var z struct{ Leafnodes int }
		return hub.Nodes[0].Get(ctx, "/leafz", &z) == nil && z.Leafnodes == 1
	})
	edge.Stream(ctx, t, jetstream.StreamConfig{Name: "NEAR", Mirror: &jetstream.StreamSource{Name: "INTEREST"}})
	for _, name := range []string{"LIMITS", "INTEREST"} {
		hub.Stream(ctx, t, jetstream.StreamConfig{Name: "OF_" + name, Sources: []*jetstream.StreamSource{{Name: name, Domain: "edge"}}})
	}
	awaitConsumers(2)
	last := uint64(0)
	for _, programs := range [][2]string{{established, established}, {trial.Weir, established}, {trial.Weir, trial.Weir}} {
		if last > 0 {
			replace(ctx, t, hub, "")
			replace(ctx, t, edge, programs[0])
		}
		for _, name := range []string{"LIMITS", "INTEREST"} {
			comesTo(ctx, t, edge, name, last)
			edge.Publish(ctx, t, name, 10)
		}
		last += 10
		if !hub.Nodes[0].Running() {
			comesTo(ctx, t, edge, "NEAR", last)
			if info, err := interest.Info(ctx); err != nil || info.State.Consumers < 2 {
				t.Fatalf("INTEREST keeps no messages for the hub: %+v %v", info, err)
			}
			replace(ctx, t, hub, programs[1])
		}
		for _, name := range []string{"LIMITS", "INTEREST"} {
			comesTo(ctx, t, hub, "OF_"+name, last)
			st, err := hub.JS.Stream(ctx, "OF_"+name)
			if err != nil {
				t.Fatal(err)
			}
			m, err := st.GetMsg(ctx, last)
			var origin string
			var seq uint64
			if err == nil {
				_, err = fmt.Sscan(m.Header.Get("Nats-Stream-Source"), &origin, &seq)
			}
			if err != nil || seq != last {
				t.Fatalf("message %d of the hub is message %d of %s: %v", last, seq, name, err)
			}
		}
		awaitConsumers(2)
	}
}
