package upgrade

import (
	"context"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// copies are the streams that copy WORK. The sources have no duplicate window, which would hide a
// message that is copied twice.
var copies = []jetstream.StreamConfig{
	{Name: "MIRROR", Replicas: 3, Mirror: &jetstream.StreamSource{Name: "WORK"}},
	{Name: "SOURCE", Replicas: 3, Sources: []*jetstream.StreamSource{{Name: "WORK"}}},
	{Name: "SOURCE_ALONE", Replicas: 1, Sources: []*jetstream.StreamSource{{Name: "WORK"}}},
}

func createCopies(ctx context.Context, t *testing.T, js jetstream.JetStream, servers int) {
	t.Helper()
	for _, config := range copies {
		config.Replicas = min(config.Replicas, servers)
		s, err := js.CreateStream(ctx, config)
		if err != nil {
			t.Fatal(err)
		}
		if window := s.CachedInfo().Config.Duplicates; window != 0 {
			t.Fatalf("%s has a duplicate window of %v", config.Name, window)
		}
	}
}

// checkCopies waits until each copy has the last message of WORK, under the same sequence.
func checkCopies(ctx context.Context, t *testing.T, js jetstream.JetStream) {
	t.Helper()
	work := workload.ReadStream(ctx, t, js.Conn(), "WORK")
	want := work[len(work)-1]
	for _, config := range copies {
		trial.Eventually(ctx, t, config.Name+" has each message once", func(ctx context.Context) error {
			s, err := js.Stream(ctx, config.Name)
			if err != nil {
				return err
			}
			state := s.CachedInfo().State
			last, err := s.GetMsg(ctx, state.LastSeq)
			if err == nil && (state.Msgs != want.Seq || last.Header.Get(jetstream.MsgIDHeader) != want.ID) {
				err = fmt.Errorf("%d messages up to %v, want %d up to %s", state.Msgs, last.Header, want.Seq, want.ID)
			}
			return err
		})
	}
}

// TestOlderSourceOfMemoryStream upgrades only the server of a memory work queue, which begins
// again. Its source is led by the last release, and must copy all new messages.
func TestOlderSourceOfMemoryStream(t *testing.T) {
	release := trial.BuildRelease(t, trial.LastRelease)
	ctx := trial.Context(t)
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: release})
	_, js := trial.Connect(t, c.URLs())
	trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "FAST", Replicas: 1, Storage: jetstream.MemoryStorage, Retention: jetstream.WorkQueuePolicy}))
	all := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ALL", Replicas: 3, Sources: []*jetstream.StreamSource{{Name: "FAST"}}}))
	publish := func(count int, want uint64) {
		for range count {
			trial.Must(js.Publish(ctx, "FAST", nil))
		}
		trial.Eventually(ctx, t, "the source has all messages", func(ctx context.Context) error {
			info, err := all.Info(ctx)
			if err == nil && info.State.Msgs != want {
				err = fmt.Errorf("%d messages, want %d", info.State.Msgs, want)
			}
			return err
		})
	}
	publish(100, 100)
	trial.Upgrade(ctx, t, workload.LeaderOf(ctx, t, c, js, "FAST"))
	workload.LeaderOf(ctx, t, c, js, "FAST")
	publish(130, 230)
}
