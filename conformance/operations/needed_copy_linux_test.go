package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/trial"
)

// TestNeededCopyDoesNotFit has a returning server without which its stream has no majority, so that
// its copy may use the reserve. It must give that room back, and catch up when there is enough.
func TestNeededCopyDoesNotFit(t *testing.T) {
	const room = 20 << 20
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	ctx := trial.Context(t)
	c := startOnVolumes(ctx, t, volume{"ext4", "256M"}, 3)
	second, third := c.Nodes[1], c.Nodes[2]
	nc, js := trial.Connect(t, c.Nodes[0].URL())
	config := onlyIDs
	config.Name, config.Subjects, config.Replicas = "S", []string{"s.>"}, 3
	s := trial.Must(js.CreateStream(ctx, config))
	acked := map[uint64]*nats.Msg{}
	publishIDs(ctx, t, nc, acked, 60_000)
	must(c.Ready(ctx), third.Stop(ctx))
	publishIDs(ctx, t, nc, acked, 100_000)

	free := func() int64 {
		var disk syscall.Statfs_t
		must(syscall.Statfs(third.StoreDir(), &disk))
		return int64(disk.Bavail) * int64(disk.Bsize)
	}
	filler := trial.Must(os.Create(filepath.Join(third.StoreDir(), "filler")))
	must(syscall.Fallocate(int(filler.Fd()), 0, 0, free()-room), filler.Close(), second.Stop(ctx), third.Start())
	trial.Eventually(ctx, t, "the copy is refused and deleted", func(context.Context) error {
		log := third.Log()
		if strings.Contains(log, "no space left") {
			t.Fatal("the volume was full")
		}
		if !strings.Contains(log, "a replica of the stream needs") || free() < room*3/4 {
			return fmt.Errorf("%d bytes are free", free())
		}
		return nil
	})

	must(os.Remove(filler.Name()))
	trial.Eventually(ctx, t, "the stream takes messages", func(ctx context.Context) error {
		_, err := js.Publish(ctx, "s.a", nil)
		if err == nil {
			_, err = s.Info(ctx)
		}
		return err
	})
	checkAcked(ctx, t, s, acked)
	must(second.Start(), c.Ready(ctx))
}
