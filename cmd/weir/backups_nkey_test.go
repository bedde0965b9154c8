package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/internal/host/virtual/virtualtest"

	"github.com/nats-io/nkeys"
)

// The error about a seed that cannot be read names its file, and never has the seed.
func TestBadSeedFileIsNamed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		user, err := nkeys.CreateUser(nkeys.AlgEd25519)
		if err != nil {
			t.Fatal(err)
		}
		seed, err := user.Seed()
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "user.nk")
		if err := os.WriteFile(file, []byte(string(seed)+"X\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		url := startSite(t, t.TempDir(), "").ClientURL()
		for arg, want := range map[string]string{file: file, string(seed): "--nkey names no file"} {
			status, out := weirBackups(t, "restore", "--server", url, "--nkey", arg)
			if status != 1 || !strings.Contains(out, want) || strings.Contains(out, string(seed)) {
				t.Errorf("want %q: %d %s", want, status, out)
			}
		}
	})
}
