package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/raft/raftlog"
	"weir/internal/state/msg"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// contents reads all files below a directory.
func contents(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			files[name] = "directory"
			return err
		}
		b, err := os.ReadFile(name)
		files[name] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestScrub(t *testing.T) {
	dir := t.TempDir()
	var out, errs bytes.Buffer
	env := &environment{stdout: &out, stderr: &errs}
	if env.run([]string{"scrub", "--data", dir}) != 1 || !strings.Contains(errs.String(), "nothing is stored") {
		t.Fatalf("an empty directory: %s", &errs)
	}
	streams := filepath.Join(dir, "weir", "streams")
	db, err := msgstore.Open(msgstore.Options{FS: vfs.Default, Dir: streams})
	if err != nil {
		t.Fatal(err)
	}
	s, err := db.Store(1, 1)
	if err == nil {
		err = s.Append(&msg.Message{Seq: 1, Subject: "orders.new", Data: []byte("one pallet")})
	}
	if err == nil {
		err = s.Commit(1)
	}
	if err == nil {
		err = db.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	// A crash left this file, and a server would remove it at startup. Scrub must not.
	orphan := filepath.Join(streams, "segments", "77", "00000001.seg")
	if err := errors.Join(os.MkdirAll(filepath.Dir(orphan), 0o755), os.WriteFile(orphan, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	before := contents(t, dir)
	if env.run([]string{"scrub", "--data", dir}) != 0 || !strings.Contains(out.String(), "1 message in 1 replica of a group is whole") {
		t.Fatalf("a whole store: %s%s", &out, &errs)
	}
	if after := contents(t, dir); !maps.Equal(before, after) {
		t.Errorf("scrub changed %v to %v", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
	}
	files, err := filepath.Glob(filepath.Join(streams, "segments", "1", "*.seg"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	b, err := os.ReadFile(files[0])
	if err == nil {
		err = os.WriteFile(files[0], bytes.Replace(b, []byte("pallet"), []byte("wallet"), 1), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	out.Reset()
	config := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(config, []byte("jetstream { store_dir: \""+dir+"\" }\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if env.run([]string{"scrub", "-c", config}) != 1 || !strings.Contains(out.String(), "damaged: ") {
		t.Fatalf("a damaged store: %s%s", &out, &errs)
	}
	for _, args := range [][]string{{"scrub"}, {"scrub", "-c", config, "--data", dir}, {"scrub", "--nonsense"}} {
		if env.run(args) != 1 {
			t.Errorf("%v is accepted", args)
		}
	}
}

// TestCopyDivergedDecrypts copies a saved replica out of an encrypted store.
func TestCopyDivergedDecrypts(t *testing.T) {
	basetest.Long(t)
	data, to, file := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, "jetstream { store_dir: %q, key: %q }\n", data, strings.Repeat("k", 32)), 0o644); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cfg.JetStream.StoreDir, "weir")
	id, err := storedir.Open(vfs.Default, dir, "n1", false, cfg.JetStream.Encryption)
	if err == nil {
		err = id.Make(vfs.Default, dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	store, _, err := id.Files(vfs.Default, dir, base.NopLogger{})
	if err != nil {
		t.Fatal(err)
	}
	saved, names := filepath.Join(dir, storedir.DivergedDir, "A.S"), []string{"stream.arc.s2", "backup.json"}
	for _, name := range names {
		if err := errors.Join(store.MkdirAll(saved, 0o700), hostfs.WriteFile(store, filepath.Join(saved, name), []byte("plain "+name))); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer
	env, args := &environment{stdout: &out, stderr: &out}, []string{"scrub", "-c", file, "--copy-diverged", to}
	if env.run(args) != 0 {
		t.Fatal(&out)
	}
	for _, name := range names {
		stored, copied := contents(t, saved)[filepath.Join(saved, name)], contents(t, to)[filepath.Join(to, "A.S", name)]
		if strings.Contains(stored, "plain") || copied != "plain "+name {
			t.Errorf("%s is stored as %q and copied as %q", name, stored, copied)
		}
	}
	if env.run(args) != 1 {
		t.Error("an earlier copy is overwritten")
	}
}

func TestScrubWhileAServerRuns(t *testing.T) {
	dir := t.TempDir()
	log, err := raftlog.Open(raftlog.Options{FS: vfs.Default, Dir: filepath.Join(dir, "weir", "raft"), Logger: base.NopLogger{}})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	h := newHarness()
	if status := h.env.run([]string{"scrub", "--data", dir}); status != 1 || !strings.Contains(h.stderr.String(), "stop it first") {
		t.Errorf("status %d: %s", status, h.stderr.String())
	}
}
