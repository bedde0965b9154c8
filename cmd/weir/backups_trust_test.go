package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

var wrongNames = []string{"ORDERS.old", "ORDERS old", "A\r\nPING", "A\tB", "*", ">", "a/b", `a\b`, "..", "../outside", strings.Repeat("x", 256)}

// TestRestoreRefusesNames: a name that no stream can have is refused at once, and reaches no
// subject and no log line.
func TestRestoreRefusesNames(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, t.TempDir(), "")
		s.create("ORDERS")
		s.saved()
		requests, admin := servertest.Subscribe(t, s.app, "$JS.API.STREAM.RESTORE.>", ""), s.User("admin")
		for _, name := range wrongNames {
			for _, req := range []api.BackupsRestoreRequest{{Streams: []string{"ORDERS"}, As: name}, {Streams: []string{name}}, {Account: name}} {
				m, err := admin.Request(api.Prefix+"BACKUPS.RESTORE", base.JSON(req), basetest.Patience)
				var answer api.BackupsRestoreResponse
				if err != nil || json.Unmarshal(m.Data, &answer) != nil || answer.Error == nil || !strings.Contains(answer.Error.Description, "cannot be the name of") {
					t.Fatalf("%+v: %+v, %v", req, answer, err)
				}
			}
			if status, out := s.as("app", "restore", "ORDERS", "--as", name); status != 1 || !strings.Contains(out, "cannot be the name of the copy") {
				t.Errorf("--as %q: %d %s", name, status, out)
			}
		}
		if n, _, _ := requests.Pending(); n > 0 || s.Log.Has("PING") {
			t.Errorf("%d requests, and the log has\n%s", n, s.Log.All())
		}
	})
}

// noMessages is the image of an empty stream.
type noMessages struct{}

func (noMessages) Deleted(func(first, last uint64) bool) error         { return nil }
func (noMessages) MessagesFrom(uint64, func(*msg.Message) error) error { return nil }
func (noMessages) ErasedSince(uint64, func(uint64)) error              { return nil }
func (noMessages) Close() error                                        { return nil }

func storeIn(t *testing.T, dir string) *offsite.Store {
	t.Helper()
	store, err := offsite.Open(bucket.Directory(virtualtest.Disk(t), clock, dir), "")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// forge writes a backup with any names, without a key.
func forge(t *testing.T, dir, account, folder, stream, consumer string) {
	t.Helper()
	src := &offsite.Source{Config: api.StreamConfig{Name: stream}, Index: 1, Image: noMessages{}, Head: func(w io.Writer) error {
		out := backup.NewWriter(w, 1)
		if err := out.State(&backup.State{StreamState: api.StreamState{Consumers: 1}}); err != nil {
			return err
		}
		if err := out.Consumer(&backup.Consumer{Config: api.ConsumerConfig{Name: consumer, Durable: consumer}}); err != nil {
			return err
		}
		return out.EndPart()
	}}
	series := storeIn(t, dir).Series(offsite.ID{Account: account, Stream: folder, Cluster: "other", Group: 1}, clock, base.NopLogger{})
	if _, err := series.Save(t.Context(), func() (*offsite.Source, error) { return src, nil }); err != nil {
		t.Fatal(err)
	}
}

// TestNamesFromTheBucket: wrong names in a bucket fail their own streams only. They reach no
// subject, no path and no line of the log.
func TestNamesFromTheBucket(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		dir, out := t.TempDir(), t.TempDir()
		forge(t, dir, "APP", "GOOD", "GOOD", "C")
		forge(t, dir, "APP", "FOLDER", "OTHER", "C")
		forge(t, dir, "A\r\nPING", "S", "S", "C")
		for i, name := range wrongNames {
			forge(t, dir, "APP", name, name, "C")
			forge(t, dir, "APP", fmt.Sprint("INSIDE", i), name, "C")
			forge(t, dir, "APP", fmt.Sprint("CONSUMER", i), fmt.Sprint("CONSUMER", i), name)
		}
		s := startSite(t, dir, "every: 1h")
		requests := servertest.Subscribe(t, s.app, "$JS.API.STREAM.RESTORE.>", "")
		said := s.restore("", 1, fmt.Sprintf("1 stream restored, 0 exist already, %d failed", 3*len(wrongNames)+2))
		said += s.read("list", "", 1, "GOOD") + s.read("fetch", "--account APP "+filepath.Join(out, "saved"), 1, "GOOD: 0 messages")
		if err := s.app.Flush(); err != nil {
			t.Fatal(err)
		}
		if n, _, _ := requests.Pending(); n != 1 || strings.Contains(said+s.Log.All(), "\nPING") {
			t.Errorf("%d requests, and the output\n%s\n%s", n, said, s.Log.All())
		}
		if files := filesIn(t, out, ""); len(files) != 2 || filepath.Dir(files[0]) != filepath.Join(out, "saved", "GOOD") {
			t.Errorf("fetch wrote %q", files)
		}
		linked, elsewhere := t.TempDir(), t.TempDir()
		if os.Symlink(elsewhere, filepath.Join(linked, "GOOD")) == nil {
			s.read("fetch", linked+" GOOD", 1)
			if len(filesIn(t, elsewhere, "")) > 0 {
				t.Error("fetch followed a link out of its directory")
			}
		}
	})
}

// TestUnencryptedBackups checks that, with a key configured, an unencrypted backup is restored only
// if the operator asks for it.
func TestUnencryptedBackups(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		for _, name := range []string{"v0.3.0-plain", "v0.3.0-key-added"} {
			s := startSite(t, unpackBucket(t, name), "key: upgrade")
			s.restore("ORDERS", 1, "is not encrypted", "add --allow-unencrypted")
			s.read("fetch", t.TempDir()+" ORDERS", 1, "add --allow-unencrypted")
			status, out := s.as("app", "restore", "ORDERS")
			expectOutput(t, status, out, 1, "A user of the system account can restore it")
			status, out = s.as("app", "restore", "ORDERS", "--allow-unencrypted")
			expectOutput(t, status, out, 1, "only a user of the system account")
			s.has("ORDERS", nil)
			s.read("fetch", t.TempDir()+" ORDERS --allow-unencrypted", 0)
			s.restore("ORDERS --allow-unencrypted", 0, "104 messages")
		}
	})
}

// TestKeyAddedLater checks that new backups do not rely on unencrypted objects, and that a deletion
// mark written without the key does not hide a stream.
func TestKeyAddedLater(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, t.TempDir(), "")
		s.create("S")
		s.publish("S", 100, "old")
		s.saved()
		s.MustChange(s.configure("key: secret"))
		s.publish("S", 1, "new")
		time.Sleep(5 * time.Second)
		s.read("list", "", 0, " 101 ")
		s.Shutdown()
		folder := filepath.Base(filepath.Dir(filesIn(t, s.bucket, "part-")[0]))
		cluster, group, _ := strings.Cut(folder, "-")
		id := offsite.ID{Account: "APP", Stream: "S", Cluster: cluster}
		if _, err := fmt.Sscan(group, &id.Group); err != nil {
			t.Fatal(err)
		}
		if err := storeIn(t, s.bucket).MarkDeleted(t.Context(), id, time.Now()); err != nil {
			t.Fatal(err)
		}
		s = startSite(t, s.bucket, "key: secret")
		s.restore("", 0)
		s.has("S", words{"old": 100, "new": 1})
	})
}

// TestBucketErrorsAreForOperators checks that only the operator sees the bucket's error texts,
// because they may name the operator's cloud account.
func TestBucketErrorsAreForOperators(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const secret = "cloud-account-4711"
		service := virtualtest.ServeHTTP(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s</Message></Error>", secret)
		}))
		s := startSite(t, "s3://bucket", fmt.Sprintf("endpoint: %q, access_key: a, secret_key: b", service.URL))
		s.create("S")
		admin := s.User("admin")
		basetest.Until(t, "the operator sees why backups fail", func() bool {
			return strings.Contains(servertest.Request(admin, "$SYS.REQ.SERVER.PING.STREAMZ"), secret)
		})
		if said := servertest.Request(s.app, "$SYS.REQ.ACCOUNT.PING.STREAMZ"); strings.Contains(said, secret) || !strings.Contains(said, `"error"`) {
			t.Errorf("STREAMZ of the account: %s", said)
		}
		if m, err := admin.Request("$SYS.REQ.ACCOUNT.APP.JSZ", []byte(`{"streams":true}`), basetest.Patience); err != nil || bytes.Contains(m.Data, []byte(secret)) {
			t.Errorf("JSZ of the account, which may be exported to it: %v, %v", m, err)
		}
		if status, out := s.as("app", "restore"); status != 1 || strings.Contains(out, secret) || !s.Log.Has("Restore from the bucket: the service answered: "+secret) {
			t.Errorf("restore of the account: %d %s", status, out)
		}
		s.restore("", 1, secret)
	})
}

// TestLoginIsNotPrinted: errors name the server without passwords and tokens.
func TestLoginIsNotPrinted(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		host := strings.TrimPrefix(startSite(t, t.TempDir(), "").ClientURL(), "nats://")
		for _, server := range []string{"nats://app:hush@H", "nats://hush@H", "app:hush@H", "nats://app:hush@H,nats://app:hush@H", "nats://app:hush%zz@H", "nats://app:hush/x@H"} {
			status, out := weirBackups(t, "restore", "--server", strings.ReplaceAll(server, "H", host))
			if status != 1 || strings.Contains(out, "hush") || !strings.Contains(out, host) {
				t.Errorf("%s: %d %s", server, status, out)
			}
		}
	})
}

// TestBackupFilesArePrivate: only the owner can read a directory with backups, and what fetch
// writes.
func TestBackupFilesArePrivate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		if runtime.GOOS == "windows" {
			t.Skip("files have no modes")
		}
		s, fetched := startSite(t, t.TempDir(), ""), t.TempDir()
		s.create("S")
		s.publish("S", 1, "x")
		s.saved()
		s.Shutdown()
		s.read("fetch", filepath.Join(fetched, "saved"), 0)
		for _, root := range []string{s.bucket, fetched} {
			err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
				if err == nil && path != root && info.Mode().Perm()&0o077 != 0 {
					t.Errorf("%s has the mode %v", path, info.Mode())
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}
