package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
)

// unpack puts a recorded store of nats-server into dir.
func unpack(t *testing.T, dir string) {
	t.Helper()
	packed, err := os.ReadFile("../../internal/store/natsstore/testdata/2.15.4/plain.tar.s2")
	if err != nil {
		t.Fatal(err)
	}
	plain, err := s2.Decode(nil, packed)
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(bytes.NewReader(plain)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, h.Name)
		data, err := io.ReadAll(r)
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755)); err == nil && h.Typeflag == tar.TypeReg {
			err = os.WriteFile(path, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestTakeoverDryRun lists what comes over and changes nothing. Its exit status tells of a loss.
func TestTakeoverDryRun(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte(`jetstream { store_dir: "`+dir+`" }`), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(want int, texts ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		env := &environment{stdout: &out, stderr: &errs}
		before := contents(t, dir)
		if got := env.run([]string{"takeover", "--dry-run", "-c", file}); got != want {
			t.Errorf("exit status %d of %d", got, want)
		}
		for _, text := range texts {
			if !strings.Contains(out.String()+errs.String(), text) {
				t.Errorf("%q is missing in\n%s%s", text, &out, &errs)
			}
		}
		if !reflect.DeepEqual(before, contents(t, dir)) {
			t.Error("files have changed")
		}
	}
	run(1, "has no streams of nats-server")
	unpack(t, dir)
	run(0, "\n$G       KEYS    8         1.34 KiB  1\n", "6 streams with 279 messages")
	if err := os.WriteFile(filepath.Join(dir, "jetstream/$G/streams/KEYS/meta.inf"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	run(1, "5 streams", "damaged: stream $G > KEYS is lost", "data would be missing")
}

// dryRun runs the command for the store in dir; more is a part of the jetstream block.
func dryRun(t *testing.T, dir, more string) (status int, output string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte(`jetstream { store_dir: "`+dir+`"`+more+` }`), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	status = (&environment{stdout: &out, stderr: &out}).run([]string{"takeover", "--dry-run", "-c", file})
	return status, out.String()
}

// TestDryRunFindsBrokenLinks checks that the dry run reports broken symbolic links at every level
// of the old store, and follows links that work.
func TestDryRunFindsBrokenLinks(t *testing.T) {
	const works = "jetstream/$G/streams/WORKS"
	for _, entry := range []string{
		"jetstream", "jetstream/$G", "jetstream/$G/streams", works, works + "/meta.inf", works + "/msgs", works + "/msgs/1.blk",
		works + "/msgs/index.db", works + "/obs", works + "/obs/worker", works + "/obs/worker/meta.inf", works + "/obs/worker/o.dat",
	} {
		dir := t.TempDir()
		unpack(t, dir)
		link, disk := filepath.Join(dir, entry), filepath.Join(t.TempDir(), "disk")
		if err := errors.Join(os.Rename(link, disk), os.Symlink(disk, link)); err != nil {
			t.Fatal(err)
		}
		if status, out := dryRun(t, dir, ""); status != 0 || !strings.Contains(out, "6 streams with 279 messages") {
			t.Errorf("%s is a link that works: status %d\n%s", entry, status, out)
		}
		if err := os.RemoveAll(disk); err != nil {
			t.Fatal(err)
		}
		if status, out := dryRun(t, dir, ""); status != 1 || !strings.Contains(out, link+" is a link that leads nowhere") {
			t.Errorf("%s leads nowhere: status %d\n%s", entry, status, out)
		}
		if err := os.Symlink(link, disk); err != nil {
			t.Fatal(err)
		}
		if status, out := dryRun(t, dir, ""); status != 1 || !strings.Contains(out, link) {
			t.Errorf("%s leads to itself: status %d\n%s", entry, status, out)
		}
	}
}

// TestDryRunLeavesNothingOutSilently checks that the dry run reports a stream without its
// configuration, and an account whose name looks like a temporary file.
func TestDryRunLeavesNothingOutSilently(t *testing.T) {
	dir := t.TempDir()
	unpack(t, dir)
	if err := os.Remove(filepath.Join(dir, "jetstream/$G/streams/RING/meta.inf")); err != nil {
		t.Fatal(err)
	}
	if status, out := dryRun(t, dir, ""); status != 1 || !strings.Contains(out, "stream $G > RING is lost") {
		t.Errorf("status %d\n%s", status, out)
	}
	if err := os.Rename(filepath.Join(dir, "jetstream/$G"), filepath.Join(dir, "jetstream/__shop")); err != nil {
		t.Fatal(err)
	}
	if status, out := dryRun(t, dir, ""); status != 1 || !strings.Contains(out, "left out: all streams of account __shop") {
		t.Errorf("status %d\n%s", status, out)
	}
}

// TestDryRunKnowsLimit checks that the dry run fails, and names max_file_store, if that limit would
// make the takeover wait.
func TestDryRunKnowsLimit(t *testing.T) {
	dir := t.TempDir()
	unpack(t, dir)
	if status, out := dryRun(t, dir, ", max_file_store: 10KB"); status != 1 || !strings.Contains(out, "max_file_store") {
		t.Errorf("status %d\n%s", status, out)
	}
	if status, out := dryRun(t, dir, ", max_file_store: 90KB"); status != 0 {
		t.Errorf("status %d\n%s", status, out)
	}
}
