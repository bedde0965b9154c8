package endtoend

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A full memory stream reuses the memory of its old messages.
func TestFullMemoryStreamReusesMemory(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, fmt.Sprintf("listen: 127.0.0.1:-1\njetstream { store_dir: %q }", t.TempDir()))
		js, err := jetstream.New(servertest.Connect(t, s, ""))
		if err != nil {
			t.Fatal(err)
		}
		cfg := jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage, MaxBytes: 1 << 20}
		if _, err := js.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		const size = 40 << 20
		payload := bytes.Repeat([]byte("x"), 32<<10)
		publish := func() (stats runtime.MemStats) {
			for range size / len(payload) {
				if _, err := js.Publish(t.Context(), "S", payload); err != nil {
					t.Fatal(err)
				}
			}
			runtime.ReadMemStats(&stats)
			return stats
		}
		before, after := publish(), publish()
		allocated := after.TotalAlloc - before.TotalAlloc
		if allocated > 6*size {
			t.Errorf("%d MiB of messages allocate %d MiB", size>>20, allocated>>20)
		}
	})
}
