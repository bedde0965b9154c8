package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestReturnBeforeTheFinish stops a server while an upgrade is not finished. It misses 15,000
// messages with random ids, and the log moves on. It must fetch about those, and not the stream.
func TestReturnBeforeTheFinish(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 1 GB")
	}
	for _, from := range starts {
		t.Run(from.name, func(t *testing.T) {
			founder := trial.BuildRelease(t, from.founder())
			ctx := trial.Context(t)
			c := trial.StartSpec(ctx, t, procs.Spec{Bin: founder})
			upgradeTogether(ctx, t, c)
			away := c.Nodes[2]
			_, js := trial.Connect(t, c.Nodes[0].URL())
			s := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 3, Duplicates: time.Hour}))
			for range 80 {
				trial.Must(js.Publish(ctx, "S", make([]byte, 500_000)))
			}
			publishWithIDs(t, js, 120_000)
			hasAll := func(ctx context.Context) error {
				var has struct{ Messages uint64 }
				info, err := s.Info(ctx)
				if err := errors.Join(err, away.Get(ctx, "/jsz", &has)); err != nil || has.Messages != info.State.Msgs {
					return fmt.Errorf("it has %d: %v", has.Messages, err)
				}
				return nil
			}
			trial.Eventually(ctx, t, "the server has all messages", hasAll)
			if err := away.Stop(ctx); err != nil {
				t.Fatal(err)
			}
			had := trial.Must(s.Info(ctx)).State.Bytes
			publishWithIDs(t, js, 15_000)
			lacks := trial.Must(s.Info(ctx)).State.Bytes - had
			pressLog(ctx, t, js)
			for _, n := range c.Nodes[:2] {
				trial.Eventually(ctx, t, "the log has released its oldest files", func(ctx context.Context) error {
					page, err := n.Text(ctx, "/metrics")
					if size := metric(page, "weir_raftlog_size_bytes", ""); err != nil || size > longestLog {
						return fmt.Errorf("it has %.0f bytes: %v", size, err)
					}
					return nil
				})
			}

			if err := away.Start(); err != nil {
				t.Fatal(err)
			}
			trial.Eventually(ctx, t, "the server has caught up", hasAll)
			got := metric(trial.Must(away.Text(ctx, "/metrics")), "weir_snapshot_transfer_bytes_total", `direction="in"`)
			t.Logf("the server lacked %d of %d bytes, and got %.0f", lacks, had+lacks, got)
			if got == 0 || got > float64(2*lacks+10e6) {
				t.Error("it did not catch up by a small snapshot")
			}
		})
	}
}

// longestLog is the size above which a checkpoint deletes entries that a replica still lacks.
const longestLog = 256 << 20

// metric returns the value of the series with a name and a label, or infinity if there is none.
func metric(page, name, label string) float64 {
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, name) && strings.Contains(line, label) {
			return trial.Must(strconv.ParseFloat(strings.Fields(line)[1], 64))
		}
	}
	return math.Inf(1)
}

func publishWithIDs(t *testing.T, js jetstream.JetStream, messages int) {
	for range messages / 1000 {
		var acks []jetstream.PubAckFuture
		for range 1000 {
			acks = append(acks, trial.Must(js.PublishAsync("S", []byte("an order of twenty b"), jetstream.WithMsgID(rand.Text()))))
		}
		awaitAcks(t, acks)
	}
}

func awaitAcks(t *testing.T, acks []jetstream.PubAckFuture) {
	for _, ack := range acks {
		select {
		case <-ack.Ok():
		case err := <-ack.Err():
			t.Fatal(err)
		}
	}
}

// pressLog writes more than the log keeps for a replica that is behind, on the two servers that
// are online. Each batch begins with a small message, so that it stays in the log.
func pressLog(ctx context.Context, t *testing.T, js jetstream.JetStream) {
	trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "BUSY", Replicas: 2, MaxMsgs: 1, AllowAtomicPublish: true}))
	for batch := range 145 {
		for i, size := range []int{0, 500_000, 500_000, 500_000, 500_000, 0} {
			m := &nats.Msg{Subject: "BUSY", Data: make([]byte, size), Header: nats.Header{
				"Nats-Batch-Id": {fmt.Sprint(batch)}, "Nats-Batch-Sequence": {fmt.Sprint(i + 1)},
			}}
			if i == 5 {
				m.Header.Set("Nats-Batch-Commit", "1")
				trial.Must(js.PublishMsg(ctx, m))
			} else if err := js.Conn().PublishMsg(m); err != nil {
				t.Fatal(err)
			}
		}
	}
}
