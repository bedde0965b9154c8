package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/backups"
	"weir/internal/server/servertest"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

// TestListAndFetchBackups checks that list shows the saved backups, and that fetch writes files
// from which a server can restore.
func TestListAndFetchBackups(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		saved, file, fetched := filepath.Join(dir, "bucket"), filepath.Join(dir, "weir.conf"), filepath.Join(dir, "fetched")
		if err := os.Mkdir(saved, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, fmt.Appendf(nil, "jetstream: enabled\nbackups { to: %q, key: secret }\n", saved), 0o600); err != nil {
			t.Fatal(err)
		}
		srv := servertest.Start(t, "jetstream: enabled") // has no backups block, so it saves nothing
		nc := servertest.Connect(t, srv, "")
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"ORDERS", "EVENTS"} {
			if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "C"}); err != nil {
			t.Fatal(err)
		}
		for i := range 100 {
			if _, err := js.Publish(t.Context(), "ORDERS.new", fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
		}

		run := func(args ...string) (int, string) { return weirBackups(t, args...) }
		if _, out := run("list", "-c", file); out != "There are no backups\n" {
			t.Errorf("an empty bucket gives %q", out)
		}
		store, err := offsite.Open(bucket.Directory(virtualtest.Disk(t), clock, saved), "secret")
		if err != nil {
			t.Fatal(err)
		}
		service := backups.StartSaver(backups.ForNode(srv.Node(), clock, base.NopLogger{}, func() (backups.Settings, error) {
			return backups.Settings{Store: store, Every: time.Second, Keep: time.Hour}, nil
		}))
		row := regexp.MustCompile(`(?m)^\$G +ORDERS +\S+ \S+ +100 +[0-9.]+ KiB +\d+ `)
		time.Sleep(5 * time.Second)
		if status, out := run("list", "-c", file); status != 0 || !row.MatchString(out) || !strings.Contains(out, "EVENTS") {
			t.Fatalf("list: %d %s", status, out)
		}
		service.Stop()
		var listed []backupDocument
		if _, out := run("list", "-c", file, "--json", "ORDERS"); json.Unmarshal([]byte(out), &listed) != nil || len(listed) == 0 || *listed[0].Messages != 100 {
			t.Errorf("list as JSON: %s", out)
		}

		for _, c := range []struct {
			want string
			args []string
		}{
			{"needs the configuration file", []string{"list"}},
			{"no backups of account shop, but of $G", []string{"list", "-c", file, "--account", "shop"}},
			{"no backups from before 1999-01-01 00:00:00 " + time.Date(1999, 1, 1, 0, 0, 0, 0, time.Local).Format("MST") + ". The oldest is from", []string{"list", "-c", file, "--before", "1999-01-01"}},
			{"there is no backup of NONE", []string{"list", "-c", file, "NONE"}},
			{"there is no backup of ORDERS", []string{"fetch", "-c", file, "--before", "2020-01-01", fetched, "ORDERS"}},
			{"there is no backup of ORDERS", []string{"fetch", "-c", file, fetched, "ORDERS", "--before", "2020-01-01"}},
			{"there is no backup of --before", []string{"fetch", "-c", file, fetched, "--", "ORDERS", "--before"}},
			{"needs a directory", []string{"fetch", "-c", file}},
		} {
			if status, out := run(c.args...); status != 1 || !strings.Contains(out, c.want) {
				t.Errorf("%v: %d %s", c.args, status, out)
			}
		}
		if status, out := run("fetch", "-c", file, fetched); status != 0 || !strings.Contains(out, "ORDERS: 100 messages") {
			t.Fatalf("fetch: %d %s", status, out)
		}
		if status, out := run("fetch", "-c", file, fetched, "ORDERS"); status != 1 || !strings.Contains(out, "has a backup already") {
			t.Errorf("fetch over a backup: %d %s", status, out)
		}
		if err := js.DeleteStream(t.Context(), "ORDERS"); err != nil {
			t.Fatal(err)
		}
		restoreFiles(t, nc, filepath.Join(fetched, "ORDERS"))
		stream, err := js.Stream(t.Context(), "ORDERS")
		if err != nil {
			t.Fatal(err)
		}
		if s := stream.CachedInfo().State; s.Msgs != 100 || s.Consumers != 1 {
			t.Errorf("restored: %+v", s)
		}
		if m, err := stream.GetMsg(t.Context(), 100); err != nil || string(m.Data) != "99" {
			t.Errorf("the last message is %+v, %v", m, err)
		}

		parts, err := filepath.Glob(filepath.Join(saved, "*", "*", "*", "part-*"))
		if err != nil || len(parts) == 0 {
			t.Fatal(parts, err)
		}
		for _, part := range parts {
			if err := os.Remove(part); err != nil {
				t.Fatal(err)
			}
		}
		if status, out := run("fetch", "-c", file, filepath.Join(dir, "again"), "ORDERS"); status != 1 || !strings.Contains(out, "An earlier backup may have them: add --before 2") {
			t.Errorf("fetch of what is missing: %d %s", status, out)
		}
	})
}

// restoreFiles restores a stream from a directory as the nats command does.
func restoreFiles(t *testing.T, nc *nats.Conn, dir string) {
	t.Helper()
	document, err := os.ReadFile(filepath.Join(dir, "backup.json"))
	if err != nil {
		t.Fatal(err)
	}
	archive, err := os.ReadFile(filepath.Join(dir, "stream.arc.s2"))
	if err != nil {
		t.Fatal(err)
	}
	to := "$JS.API.STREAM.RESTORE." + filepath.Base(dir)
	for _, body := range [][]byte{document, archive, nil} {
		m, err := nc.Request(to, body, basetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		var answer struct {
			DeliverSubject string `json:"deliver_subject"`
			Error          any    `json:"error"`
		}
		if len(m.Data) > 0 {
			if err := json.Unmarshal(m.Data, &answer); err != nil || answer.Error != nil {
				t.Fatalf("%s, %v", m.Data, err)
			}
		}
		if answer.DeliverSubject != "" {
			to = answer.DeliverSubject
		}
	}
}
