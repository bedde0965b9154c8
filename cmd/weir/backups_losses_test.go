package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// reportsLoss reports whether a server says in its health details that a backup has lost messages.
func reportsLoss(s *server.Server) bool {
	return s != nil && strings.Contains(warnings(s), "weir backups restore")
}

// The only server of a stream is removed, so the stream begins again without its messages.
func TestStreamBegunAnew(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		c := servertest.StartClusterWith(t, 3, siteAccounts+fmt.Sprintf("backups { to: %q, every: 1s }", dir))
		s := siteOf(t, c, dir)
		name, at := "", 0
		for i := 0; at == 0; i++ {
			var info api.StreamInfo
			name = fmt.Sprint("ONE", i)
			s.create(name, `"num_replicas":1`)
			s.ask("STREAM.INFO."+name, "", &info)
			at = slices.Index([]string{"n1", "n2", "n3"}, info.Cluster.Leader)
		}
		s.publish(name, 20, "real")
		s.saveNow()
		c.Stop(at)
		if m, err := s.User("admin").Request(api.Prefix+"SERVER.REMOVE", fmt.Appendf(nil, `{"peer":"n%d"}`, at+1), servertest.RequestTime); err != nil {
			t.Fatal(m, err)
		}
		basetest.Until(t, "the stream is online again", func() bool { return strings.Contains(servertest.Request(s.app, name), `"seq":1}`) })
		s.saveNow()
		s.restore("", 1, name+" FAILED", "has lost messages")
		basetest.Until(t, "the loss is reported", func() bool { return slices.ContainsFunc(c.Servers, reportsLoss) })
		s.must("STREAM.DELETE."+name, "")
		s.restore(name, 0, "20 messages", "before it lost messages")
		s.has(name, words{"real": 20})
		s.saveNow()
		s.restore("", 0, "0 failed")
	})
}

// setBack starts a single server on a snapshot of its disk. ORDERS had 5 messages in the snapshot.
// The bucket also has the changes of lost.
func setBack(t *testing.T, every string, lost func(*site)) (*site, *servertest.Cluster) {
	t.Helper()
	commands := &site{t: t, bucket: t.TempDir(), file: t.TempDir() + "/weir.conf"}
	text := commands.configure("every: "+every, `listen: "127.0.0.1:-1", jetstream { store_dir: "/data" }`)
	c := &servertest.Cluster{T: t, Configs: []string{text}, Servers: make([]*server.Server, 1)}
	start := func() *site {
		c.StartAll()
		s := siteOf(t, c, commands.bucket)
		s.file = commands.file
		return s
	}
	clone := func(from, to vfs.FS) {
		if _, err := vfs.Clone(from, to, "/data", "/data"); err != nil {
			t.Fatal(err)
		}
	}
	s, snapshot := start(), vfs.NewMem()
	s.create("ORDERS")
	s.publish("ORDERS", 5, "old")
	c.Stop(0)
	clone(c.Disk(0), snapshot)
	s = start()
	lost(s)
	s.saveNow()
	c.Stop(0)
	c.LoseStore(0)
	clone(snapshot, c.Disk(0))
	return start(), c
}

func loseTen(s *site) { s.publish("ORDERS", 10, "lost") }

// A server that was set back reports the loss long before its next backup is due, until the lost
// messages are restored.
func TestSetBack(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, c := setBack(t, "24h", loseTen)
		s.restore("", 1, "has lost messages")
		s.publish("ORDERS", 30, "new")
		basetest.Until(t, "the loss is reported", func() bool { return reportsLoss(s.Server) })
		s.read("list", "", 0, "lost messages")
		basetest.Until(t, "weir status reports the loss", func() bool {
			status, out := weirStatus(t, "--json", "--server", s.ClientURL(), "--user", "admin", "--password", "pw")
			return status == 1 && strings.Contains(out, "data_missing") && strings.Contains(out, "weir backups restore ORDERS")
		})
		c.Stop(0)
		c.StartAll()
		s = siteOf(t, c, s.bucket)
		basetest.Until(t, "the loss is reported after a restart", func() bool { return reportsLoss(s.Server) })
		s.restore(advised(t, s.restore("", 1, "has lost messages")), 0)
		s.has("NAME", words{"old": 5, "lost": 10})
		s.restore("", 0, "0 failed")
		s.saveNow()
		if reportsLoss(s.Server) {
			t.Errorf("after the restore: %s", warnings(s.Server))
		}
	})
}

// A busy stream passes its backup and deletes the new messages before the server has looked at the
// bucket. Its state then has no trace of the loss.
func TestSetBackAndCovered(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, _ := setBack(t, "24h", loseTen)
		s.publish("ORDERS", 30, "new")
		s.must("STREAM.PURGE.ORDERS", "")
		basetest.Until(t, "the loss is reported", func() bool { return reportsLoss(s.Server) })
	})
}

// A new cluster does not choose between two histories. The operator does, or gives one up.
func TestSetBackAndLost(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		old, _ := setBack(t, "24h", loseTen)
		old.publish("ORDERS", 30, "new")
		old.saveNow()
		old.Shutdown()
		s := startSite(t, old.bucket, "read_only: true")
		s.read("fetch", t.TempDir(), 1, "has lost messages")
		flags := regexp.MustCompile(`--before \S+Z`).FindAllString(s.restore("", 1, "has lost messages"), 2)
		for i, want := range []words{{"old": 5, "lost": 10}, {"old": 5, "new": 30}} {
			s.restore("ORDERS "+flags[i], 0)
			s.has("ORDERS", want)
			s.must("STREAM.DELETE.ORDERS", "")
		}
		old.read("give-up", "ORDERS", 0, "APP > ORDERS")
		old.read("give-up", "ORDERS", 1, "no backup with lost messages")
		s.restore("", 0, "35 messages")
	})
}

// A stream that has lost no message is not reported. A stream that the snapshot lacks does not
// count as deleted.
func TestSetBackWithoutLoss(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, _ := setBack(t, "1s", func(s *site) {
			for i := range 5 {
				s.must(fmt.Sprint("CONSUMER.CREATE.ORDERS.C", i), fmt.Sprintf(`{"stream_name":"ORDERS","config":{"durable_name":"C%d"}}`, i))
			}
			s.create("USERS")
		})
		s.saveNow()
		moment()
		s.restore("", 0, "USERS restored", "1 exists already")
		if reportsLoss(s.Server) {
			t.Error(warnings(s.Server))
		}
	})
}
