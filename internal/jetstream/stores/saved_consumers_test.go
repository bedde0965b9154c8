package stores

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/store/storedir"
)

// TestDamagedSavedConsumers checks that a truncated file is reported as corrupt and yields no
// consumers.
func TestDamagedSavedConsumers(t *testing.T) {
	fs := vfs.NewMem()
	k, err := openSavedConsumers(fs, "store")
	if err != nil {
		t.Fatal(err)
	}
	if err := hostfs.WriteFile(fs, k.path(7), []byte(`{"version":1,"cons`)); err != nil {
		t.Fatal(err)
	}
	if list, err := k.Read(7); !base.IsCorrupt(err) || len(list.Consumers) > 0 {
		t.Fatalf("%v, %d consumers", err, len(list.Consumers))
	}
}

// FuzzSavedConsumers parses arbitrary bytes as the file with the saved consumers of a memory
// stream.
func FuzzSavedConsumers(f *testing.F) {
	f.Add([]byte(`{"version":1,"consumers":[{"config":{"name":"c"}},{}]}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		fs := vfs.NewMem()
		if err := fs.MkdirAll(storedir.MemoryDir, 0o750); err != nil {
			t.Fatal(err)
		}
		if err := hostfs.WriteFile(fs, fs.PathJoin(storedir.MemoryDir, "7"+savedSuffix), raw); err != nil {
			t.Fatal(err)
		}
		k, err := openSavedConsumers(fs, "")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := k.Read(7); err != nil {
			t.Log(err)
		}
	})
}
