package backups

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/dataset"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

const lastServerAccounts = `
accounts {
  SYS { users: [ { user: admin, password: pw } ] }
  APP { jetstream: enabled, users: [ { user: app, password: pw } ] }
}
system_account: SYS
no_auth_user: app
`

// TestLastServer kills three servers under load, deletes two of their disks, and follows "Most
// disks are lost" of docs/recovery.md. The stores are encrypted.
func TestLastServer(t *testing.T) {
	ctx := trial.Context(t)
	old := dataset.NewSideOf(ctx, t, "old", procs.Spec{Bin: trial.Weir, Extra: lastServerAccounts, JetStream: `key: "the key of the stores, of 32 bytes"`})
	old.Fill(ctx, t)
	replicateAll(ctx, t, old)
	before := old.Look(ctx, t)
	delete(before, "MEMORY")
	last, saved := old.Nodes[0], filepath.Join(t.TempDir(), "saved")
	export := []string{"scrub", "-c", last.ConfigFile(), "--export", saved}
	wantOutput(ctx, t, false, "stop it first", export...)
	stored := killUnderLoad(ctx, t, old)
	for _, node := range old.Nodes[1:] {
		if err := os.RemoveAll(node.StoreDir()); err != nil {
			t.Fatal(err)
		}
	}

	disk := fingerprints(t, last.StoreDir())
	wantOutput(ctx, t, false, "inside the store", "scrub", "-c", last.ConfigFile(), "--export", filepath.Join(last.StoreDir(), "weir", "x"))
	wantOutput(ctx, t, true, "APP > MEMORY MISSING", export...)
	wantOutput(ctx, t, false, "is not empty", export...)
	if !maps.Equal(disk, fingerprints(t, last.StoreDir())) {
		t.Error("the export has changed the store")
	}

	fresh := dataset.NewSideOf(ctx, t, "new", procs.Spec{Bin: trial.Weir, Extra: lastServerAccounts + fmt.Sprintf("backups { to: %q, read_only: true }", saved)})
	wantOutput(ctx, t, true, " 0 failed", "backups", "restore", "--server", fresh.URL, "--user", "admin", "--password", "pw")
	checkLoad(ctx, t, fresh, stored)
	after := fresh.Look(ctx, t)
	for name, want := range before {
		got := after[name]
		if got == nil {
			t.Fatalf("%s is not restored", name)
		}
		want.DifferButForGap(t, name, got)
	}
	fresh.GoOnAt(ctx, t, after["ORDERS"].State.LastSeq+1)

	t.Run("status", func(t *testing.T) {
		if err := last.Start(); err != nil {
			t.Fatal(err)
		}
		defer last.Kill()
		old.Until(ctx, t, "weir status names the export", func() bool {
			out, _ := exec.CommandContext(ctx, trial.Weir, "status", "--server", last.URL(), "--user", "admin", "--password", "pw").CombinedOutput()
			return strings.Contains(string(out), "--export")
		})
	})
	t.Run("former store and nats", func(t *testing.T) {
		nats := trial.Need(t, procs.NatsCLI)
		former, folders := filepath.Join(last.StoreDir(), "weir.removed-20260101T000000"), t.TempDir()
		if err := os.Rename(filepath.Join(last.StoreDir(), "weir"), former); err != nil {
			t.Fatal(err)
		}
		wantOutput(ctx, t, true, "APP+LOAD", "scrub", "-c", last.ConfigFile(), "--data", former, "--export", folders, "--for", "nats")
		trial.Command(ctx, t, nats, "--no-context", "-s", fresh.URL, "backup", "restore", "stream", filepath.Join(folders, "APP+LOAD"))
		checkLoad(ctx, t, fresh, stored)
	})
}

// replicateAll gives all streams three replicas, and waits until these are filled.
func replicateAll(ctx context.Context, t *testing.T, s *dataset.Side) {
	for _, name := range s.Names(ctx, t) {
		st, err := s.JS.Stream(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		cfg := st.CachedInfo().Config
		cfg.Replicas = 3
		if _, err := s.JS.UpdateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
	}
	for _, node := range s.Nodes {
		if err := node.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// wantOutput runs weir, and checks whether it succeeds and that it prints a text.
func wantOutput(ctx context.Context, t *testing.T, succeeds bool, text string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(ctx, trial.Weir, args...).CombinedOutput()
	t.Logf("%s", out)
	if succeeds != (err == nil) || !strings.Contains(string(out), text) {
		t.Fatalf("weir %v: %v; want %q", args, err, text)
	}
}

// killUnderLoad kills all servers while clients publish to the stream LOAD. It returns acknowledged
// messages by sequence. The first server has them all: the second is killed early, so that the last
// acks need the first.
func killUnderLoad(ctx context.Context, t *testing.T, s *dataset.Side) map[uint64]string {
	s.Stream(ctx, t, jetstream.StreamConfig{Name: "LOAD", Replicas: 3})
	load, stop := context.WithCancel(ctx)
	defer stop()
	var publishers sync.WaitGroup
	var mu sync.Mutex
	var count atomic.Int64
	acked := map[uint64]string{}
	for who := range 8 {
		publishers.Go(func() {
			for n := 0; load.Err() == nil; n++ {
				text := fmt.Sprint(who, " ", n, strings.Repeat(".", who/7*70_000))
				attempt, cancel := context.WithTimeout(load, 2*time.Second)
				ack, err := s.JS.Publish(attempt, "LOAD", []byte(text))
				cancel()
				if err == nil { // publishes fail when servers die
					mu.Lock()
					acked[ack.Sequence] = text
					mu.Unlock()
					count.Add(1)
				}
			}
		})
	}
	for _, nodes := range [][]*procs.Node{{s.Nodes[1]}, s.Nodes} {
		goal := count.Load() + 300
		s.Until(ctx, t, "more acks", func() bool { return count.Load() >= goal })
		for _, node := range nodes {
			node.Kill()
		}
	}
	stop()
	publishers.Wait()
	return acked
}

// checkLoad checks the restored stream LOAD, and deletes it.
func checkLoad(ctx context.Context, t *testing.T, s *dataset.Side, acked map[uint64]string) {
	t.Helper()
	st, err := s.JS.Stream(ctx, "LOAD")
	if err != nil {
		t.Fatal(err)
	}
	for seq, text := range acked {
		if m, err := st.GetMsg(ctx, seq); err != nil || string(m.Data) != text {
			t.Fatalf("acknowledged message %d is missing or differs: %v", seq, err)
		}
	}
	if info := st.CachedInfo(); info.Config.Replicas != 3 || info.State.LastSeq < info.State.Msgs+10_000 {
		t.Errorf("LOAD has %d replicas, and the state %+v", info.Config.Replicas, info.State)
	}
	if err := s.JS.DeleteStream(ctx, "LOAD"); err != nil {
		t.Fatal(err)
	}
}

// fingerprints returns the time and the hash of everything below a directory.
func fingerprints(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		var data []byte
		if err == nil && !info.IsDir() {
			data, err = os.ReadFile(name)
		}
		if err == nil {
			all[name] = fmt.Sprint(info.ModTime(), sha256.Sum256(data))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
