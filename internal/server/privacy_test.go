package server_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// Only the system account sees refused logins, because the user name may be a password that was
// typed into the wrong field.
func TestRefusedLoginsAreShownToTheSystemAccountOnly(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, `authorization { users: [{user: g, password: pw}] }, accounts { $SYS { users: [{user: sys, password: pw}] } }`)
		if _, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("my-password", "joe")); err == nil {
			t.Fatal("the client is let in")
		}
		sys := servertest.Connect(t, s, "sys")
		basetest.Until(t, "the system account sees the refused login", func() bool {
			return strings.Contains(servertest.Request(sys, "$SYS.REQ.SERVER.PING.EVENTZ"), "my-password")
		})
		got := servertest.Request(servertest.Connect(t, s, "g"), "$SYS.REQ.ACCOUNT.PING.EVENTZ")
		if strings.Contains(got, "my-password") || !strings.Contains(got, "$SYS.ACCOUNT.$G.CONNECT") {
			t.Errorf("a user of $G reads %s", got)
		}
	})
}

func TestLogShortensTheNamesOfRefusedClients(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartReloaded(t, `max_control_line: 1MB, authorization { users: [{user: g, password: pw}] }`)
		before, long := len(r.Log.All()), strings.Repeat("n", 30<<10)
		if _, err := virtualtest.Connect(t, r.ClientURL(), nats.Name(long), nats.UserInfo(long, "pw")); err == nil {
			t.Fatal("the client is let in")
		}
		if logged := r.Log.All()[before:]; len(logged) > 600 || !strings.Contains(logged, `authentication error - User "nnnn`) {
			t.Errorf("the log has %d bytes more: %.700s", len(logged), logged)
		}
	})
}

func TestOnlyTheServersUserReadsItsStore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "store")
		c := servertest.NewClusterOnDisk(t, dir, 2, "")
		nc := servertest.Connect(t, c.Servers[0], "app")
		mustAPI(t, nc, "STREAM.CREATE.S", `{"name":"S"}`)
		request(t, nc, "S", strings.Repeat("large", 100<<10))
		c.Shutdown()
		files := 0
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := os.Stat(path)
			if err != nil || info.Size() == 0 { // lock files are empty
				return err
			}
			files++
			if info.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows" {
				t.Errorf("%s has the mode %v", path, info.Mode())
			}
			return nil
		})
		if err != nil || files < 10 {
			t.Errorf("%d files: %v", files, err)
		}
	})
}
