package endtoend

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/faultfs"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// A restart ends ephemeral consumers with memory storage, so they wait for no sync. Others outlast
// a loss of power right after their creation, and stay deleted.
func TestOnlyVolatileConsumersWaitForNoSync(t *testing.T) {
	for name, cfg := range map[string]jetstream.ConsumerConfig{
		"volatile":          {Name: "c", MemoryStorage: true},
		"ephemeral":         {Name: "c"},
		"durable in memory": {Durable: "c", MemoryStorage: true},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			disk, isVolatile := faultfs.New(), name == "volatile"
			var s *server.Server
			var js jetstream.JetStream
			start := func() {
				machine := servertest.Machine(t)
				machine.Disk = disk
				conf, err := config.Parse("listen: 127.0.0.1:-1\njetstream { store_dir: /store, max_file_store: 1G }", "test")
				check(err)
				s, err = server.New(conf, base.NopLogger{}, machine)
				check(err)
				check(s.Start())
				t.Cleanup(s.Shutdown)
				js, err = jetstream.New(servertest.Connect(t, s, ""))
				check(err)
				time.Sleep(time.Second)
			}
			existsAfterPowerLoss := func() bool {
				disk = disk.Restart(vfs.CrashCloneCfg{})
				s.Shutdown()
				start()
				_, err := js.Consumer(t.Context(), "S", "c")
				if !errors.Is(err, jetstream.ErrConsumerNotFound) {
					check(err)
				}
				return err == nil
			}
			start()
			_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
			check(err)
			_, err = js.CreateConsumer(t.Context(), "S", cfg)
			check(err)
			if exists := existsAfterPowerLoss(); exists == isVolatile {
				t.Errorf("the new consumer exists after a loss of power: %v", exists)
			}

			var syncs atomic.Int32
			disk.FailSyncs(func(string) error {
				syncs.Add(1)
				return nil
			})
			_, err = js.CreateOrUpdateConsumer(t.Context(), "S", cfg)
			check(err)
			check(js.DeleteConsumer(t.Context(), "S", "c"))
			if n := syncs.Load(); (n == 0) != isVolatile {
				t.Errorf("the disk was synced %v times", n)
			}
			if existsAfterPowerLoss() {
				t.Error("the deleted consumer is back")
			}
		})
	}
}
