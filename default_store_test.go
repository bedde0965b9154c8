package weir_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir"
	"weir/internal/host/virtual/virtualtest"
)

// emptyHome gives the test its own directories for a store without store_dir. It returns the home.
func emptyHome(t *testing.T) string {
	home := t.TempDir()
	for name, dir := range map[string]string{"HOME": home, "USERPROFILE": home, "TMPDIR": t.TempDir(), "STATE_DIRECTORY": "", "XDG_STATE_HOME": ""} {
		t.Setenv(name, dir)
	}
	return home
}

// publishOnce starts a server, adds a message to its stream, and checks how many that then has.
func publishOnce(t *testing.T, storeDir string, want uint64) {
	t.Helper()
	virtualtest.Run(t, func(t *testing.T) {
		e := start(t, weir.Options{JetStream: true, StoreDir: storeDir}).ready()
		js, _ := jetstream.New(e.inProcess())
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
			t.Fatal(err)
		}
		if ack, err := js.Publish(t.Context(), "S", nil); err != nil || ack.Sequence != want {
			t.Errorf("the message is %+v, want number %d: %v", ack, want, err)
		}
	})
}

func TestDefaultStoreOutlastsAReboot(t *testing.T) {
	for _, variable := range []string{"HOME", "XDG_STATE_HOME", "STATE_DIRECTORY"} {
		t.Run(variable, func(t *testing.T) {
			emptyHome(t)
			t.Setenv(variable, t.TempDir())
			publishOnce(t, "", 1)
			t.Setenv("TMPDIR", t.TempDir())
			t.Chdir(t.TempDir())
			if variable != "HOME" {
				t.Setenv("HOME", t.TempDir())
			}
			publishOnce(t, "", 2)
		})
	}
}

func TestStoreOfTheUserIsKeptByAService(t *testing.T) {
	emptyHome(t)
	publishOnce(t, "", 1)
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	publishOnce(t, "", 2)
}

func TestStoreInTheTemporaryDirectoryIsFound(t *testing.T) {
	lasting := filepath.Join(emptyHome(t), ".local", "state", "weir")
	old := filepath.Join(os.TempDir(), "weir")
	publishOnce(t, old, 1)
	publishOnce(t, "", 2)
	publishOnce(t, old, 3) // where an earlier release looks

	if err := os.MkdirAll(lasting, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(old, "weir"), filepath.Join(lasting, "weir")); err != nil {
		t.Fatal(err)
	}
	publishOnce(t, old, 1) // a later store there does not hide the moved one
	publishOnce(t, "", 4)
}
