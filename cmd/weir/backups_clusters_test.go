package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/state/meta"
	"weir/internal/store/offsite"
)

func clusterOf(s *server.Server) (id string) {
	s.Node().View(func(st *meta.State) { id = offsite.ShortID(st.ClusterID()) })
	return id
}

// warnings returns the warnings in the health details of a server.
func warnings(s *server.Server) string {
	return fmt.Sprint(s.Monitor().Healthz(monitor.HealthzOptions{Details: true}).Errors)
}

// production starts a site with two streams, and waits until they are saved.
func production(t *testing.T) *site {
	t.Helper()
	s := startSite(t, t.TempDir(), "", "server_name: production")
	for _, name := range []string{"ORDERS", "USERS"} {
		s.create(name)
		s.publish(name, 20, "real")
	}
	s.saved()
	s.signed()
	return s
}

// signed waits until the server has written its first sign of life to the bucket.
func (s *site) signed() {
	s.t.Helper()
	basetest.Until(s.t, "the server has left a sign", func() bool { return s.Node().Status(s.Node().ID()).BackupsSigned })
}

// TestCopyOfProduction runs a staging copy with the backups block of production. Both clusters warn
// of each other, and a restore uses none of the copy's backups unless it is asked to.
func TestCopyOfProduction(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		id := clusterOf(prod.Server)
		staging := startSite(t, prod.bucket, "", "server_name: staging")
		staging.restore("", 0, "from cluster "+id)
		staging.saved()
		staging.must("STREAM.PURGE.ORDERS", "")
		staging.publish("ORDERS", 3, "test")
		staging.must("STREAM.DELETE.USERS", "")
		staging.create("TESTS")
		staging.saved()
		for s, other := range map[*site]string{prod: "(staging) saves", staging: "(production) saves"} {
			basetest.Until(t, "health and log name the other cluster", func() bool { return strings.Contains(warnings(s.Server), other) && s.Log.Has(other) })
		}
		prod.must("STREAM.DELETE.ORDERS", "")
		prod.restore("ORDERS", 0)
		prod.restore("", 0, "0 streams restored")
		prod.has("ORDERS", words{"real": 20})
		prod.saved()
		prod.Shutdown()

		s := startSite(t, prod.bucket, "")
		s.read("list", "", 0, "Several clusters", id+" (production): 2 streams", "restored from "+id)
		s.read("fetch", t.TempDir(), 1, "--cluster ID")
		s.restore("", 1, "--cluster ID", id+" (production)", "(staging)")
		s.has("ORDERS", nil)
		s.restore("--cluster none", 1, "0 clusters")
		s.restore("--cluster "+id, 0, "2 streams restored")
		s.restore("", 0, "2 exist already")
		s.has("ORDERS", words{"real": 20})
		s.has("USERS", words{"real": 20})
		s.has("TESTS", nil)

		copied := "--cluster " + clusterOf(staging.Server)
		s.read("remove", copied, 1, "is running")
		s.read("remove", copied+" ORDERS", 1, "takes no other choice")
		staging.Shutdown()
		s.Shutdown()
		age(t, s.bucket, time.Hour)
		s.read("remove", copied, 0)
		if out := s.read("list", "", 0, id); strings.Contains(out, "TESTS") || strings.Contains(out, "staging") {
			t.Errorf("the copy is still listed:\n%s", out)
		}
	})
}

// age makes all files of a bucket older.
func age(t *testing.T, dir string, by time.Duration) {
	t.Helper()
	for path, at := range fileTimes(t, dir) {
		if err := os.Chtimes(path, at, at.Add(-by)); err != nil {
			t.Fatal(err)
		}
	}
}

func fileTimes(t *testing.T, dir string) map[string]time.Time {
	t.Helper()
	times := map[string]time.Time{}
	for _, path := range filesIn(t, dir, "") {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		times[path] = info.ModTime()
	}
	return times
}

// TestRehearsal: servers with read_only restore, and change nothing in the bucket.
func TestRehearsal(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		prod.Shutdown()
		before := fileTimes(t, prod.bucket)
		s := startSite(t, prod.bucket, "read_only: true")
		s.restore("", 0, "2 streams restored")
		s.restore("", 0, "2 exist already")
		s.must("STREAM.PURGE.ORDERS", "")
		s.must("STREAM.DELETE.USERS", "")
		status, out := s.as("admin", "now")
		expectOutput(t, status, out, 1, "read_only")
		basetest.Until(t, "the log warns", func() bool { return s.Log.Has("No stream is saved") })
		s.Shutdown()
		if after := fileTimes(t, prod.bucket); !maps.Equal(before, after) {
			t.Errorf("the bucket had %v, and has %v", before, after)
		}
	})
}

// A rehearsal without read_only runs while production is down, so it looks like its successor.
func TestRehearsalDuringAnOutage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		id := clusterOf(prod.Server)
		prod.Shutdown()
		rehearsal := startSite(t, prod.bucket, "", "server_name: rehearsal")
		rehearsal.restore("", 0)
		rehearsal.saved()
		rehearsal.must("STREAM.PURGE.ORDERS", "")
		rehearsal.publish("ORDERS", 3, "test")
		rehearsal.deleteSaved("USERS")
		rehearsal.saved()
		rehearsal.signed()
		rehearsal.Shutdown()

		s := startSite(t, prod.bucket, "")
		s.read("fetch", t.TempDir(), 1, "--cluster ID")
		s.restore("", 1, "--cluster ID", id+" (production)", "(rehearsal)")
		s.has("ORDERS", nil)
		s.restore("--cluster "+id, 0, "2 streams restored")
		s.restore("", 0, "2 exist already")
		s.has("ORDERS", words{"real": 20})
		s.has("USERS", words{"real": 20})
	})
}

// TestLostTwice loses a cluster that had replaced a lost cluster. The restore of the second one
// includes the streams that it had not restored yet.
func TestLostTwice(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		first := production(t)
		first.Shutdown()
		second := startSite(t, first.bucket, "")
		second.restore("ORDERS", 0)
		second.publish("ORDERS", 5, "later")
		second.saved()
		second.signed()
		id := clusterOf(second.Server)
		second.Shutdown()
		s := startSite(t, first.bucket, "")
		s.restore("--cluster "+id, 0)
		s.restore("", 0, "2 exist already")
		s.has("ORDERS", words{"real": 20, "later": 5})
		s.has("USERS", words{"real": 20})
	})
}

// advised finds the arguments of the restore that an error advises.
func advised(t *testing.T, out string) string {
	t.Helper()
	found := regexp.MustCompile("`weir backups restore ([^`]+)`").FindStringSubmatch(out)
	if found == nil {
		t.Fatalf("there is no advice in:\n%s", out)
	}
	return found[1]
}

// TestApplicationFirst: a stream that an application creates before the restore does not hide the
// backups. The restore fails for it, and its advice works.
func TestApplicationFirst(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		prod.Shutdown()
		s := startSite(t, prod.bucket, "")
		s.create("ORDERS")
		s.publish("ORDERS", 2, "early")
		s.saved()
		advice := advised(t, s.restore("", 1, "ORDERS FAILED", "nats stream rm ORDERS", "1 stream restored"))
		s.has("ORDERS", words{"early": 2})
		s.restore(advice+" --as KEPT", 0)
		s.has("KEPT", words{"real": 20})
		s.restore(advice+" --as USERS --before 2100-01-01", 1, "another stream has this name")
		s.must("STREAM.DELETE.ORDERS", "")
		s.restore(advice, 0)
		s.has("ORDERS", words{"real": 20})
		s.restore("", 0, "0 failed")
	})
}

// TestTwoHistoriesOfAStream: a new cluster has a stream that did not come from the bucket, but from
// an application or an export. Unless that stream was always empty, a restore shows both and asks.
func TestTwoHistoriesOfAStream(t *testing.T) {
	for name, own := range map[string]int{"empty": 0, "with messages": 7} {
		virtualtest.Case(t, name, func(t *testing.T) {
			prod := production(t)
			former := "--cluster " + clusterOf(prod.Server)
			prod.Shutdown()
			s := startSite(t, prod.bucket, "")
			s.create("ORDERS")
			s.publish("ORDERS", own, "new")
			s.saved()
			s.must("STREAM.DELETE.ORDERS", "")
			if own == 0 {
				s.restore("ORDERS", 0)
				s.has("ORDERS", words{"real": 20})
				return
			}
			this := "--cluster " + clusterOf(s.Server)
			both := []string{former + " for the former cluster's, with 20 messages", this + " for this cluster's, with 7 messages"}
			s.restore("ORDERS", 1, both...)
			s.restore("", 1, append(both, "USERS restored")...)
			s.create("ORDERS") // an application that was faster
			s.saved()
			s.restore("ORDERS --as KEPT", 1, both...)
			s.must("STREAM.DELETE.ORDERS", "")
			s.restore("ORDERS "+this, 0)
			s.has("ORDERS", words{"new": 7})
		})
	}
}

// TestEmptiedStreamIsAHistory: a work queue whose jobs are done must not get old jobs back unasked.
func TestEmptiedStreamIsAHistory(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		prod.Shutdown()
		s := startSite(t, prod.bucket, "")
		s.create("ORDERS")
		s.publish("ORDERS", 3, "done")
		s.must("STREAM.PURGE.ORDERS", "")
		s.saved()
		s.must("STREAM.DELETE.ORDERS", "")
		s.restore("ORDERS", 1, "for this cluster's, with 0 messages")
	})
}

// TestApplicationFirstAndLostAgain wipes a new cluster in which applications created streams before
// the restore. The backups of its empty streams must not be taken for those of production.
func TestApplicationFirstAndLostAgain(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		id := clusterOf(prod.Server)
		prod.Shutdown()
		for _, restores := range []bool{false, true} {
			second := startSite(t, prod.bucket, "")
			second.create("ORDERS")
			if restores {
				second.restore("--cluster "+id, 1, "1 stream restored")
			}
			second.saved()
			second.Shutdown()
			s := startSite(t, prod.bucket, "read_only: true")
			s.restore("", 1, "--cluster ID")
			s.restore("--cluster "+id, 0)
			s.has("ORDERS", words{"real": 20})
			second.read("remove", "--cluster 00000000", 1, "0 clusters")
			age(t, prod.bucket, time.Hour)
			if !restores {
				second.read("remove", "--cluster "+clusterOf(second.Server), 0)
			}
		}
	})
}

// TestCreatedAgainAtOnce: an application creates a stream again that was deleted by accident.
func TestCreatedAgainAtOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := production(t)
		s.restore("ORDERS --before 2100-01-01", 1, "add --as NAME")
		s.must("STREAM.DELETE.ORDERS", "")
		s.create("ORDERS")
		time.Sleep(time.Second) // so that the next backup has a later second
		s.must("STREAM.PURGE.ORDERS", "")
		s.saved()
		s.restore("", 0, "2 exist already")
		s.restore(advised(t, s.restore("ORDERS", 1, "nats stream rm ORDERS"))+" --as KEPT", 0)
		s.has("KEPT", words{"real": 20})
		s.must("STREAM.DELETE.ORDERS", "")
		s.restore("ORDERS", 0)
		s.has("ORDERS", words{"real": 20})
	})
}

// siteOf returns a site for the first server of a cluster whose backups are in bucket.
func siteOf(t *testing.T, c *servertest.Cluster, bucket string) *site {
	t.Helper()
	s := &site{Reloaded: &servertest.Reloaded{Server: c.Servers[0], T: t}, t: t, bucket: bucket}
	s.app = s.User("app")
	return s
}

func (s *site) saveNow() {
	s.t.Helper()
	status, out := s.as("admin", "now")
	expectOutput(s.t, status, out, 0, "0 failed")
}

// TestThreeServers saves a cluster on request and restores a stream whose only disk was lost. It
// then restores all streams to a single server, and from that server's backups to a new cluster.
func TestThreeServers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		block := siteAccounts + fmt.Sprintf("backups { to: %q, every: 24h }", dir)
		c := servertest.StartClusterWith(t, 3, block)
		s := siteOf(t, c, dir)
		s.create("THREE", `"num_replicas":3`)
		s.create("MEMORY", `"storage":"memory"`)
		s.publish("THREE", 5, "three")
		var single string
		var at int
		for i := 0; at == 0; i++ {
			var info api.StreamInfo
			single = fmt.Sprint("ONE", i)
			s.create(single, `"num_replicas":1`)
			s.publish(single, 5, "one")
			s.ask("STREAM.INFO."+single, "", &info)
			at = slices.Index([]string{"n1", "n2", "n3"}, info.Cluster.Leader)
		}
		status, out := s.as("shop", "now")
		expectOutput(t, status, out, 0, "0 streams saved")
		status, out = s.as("shop", "now", "THREE")
		expectOutput(t, status, out, 1, "there is no stream")
		status, out = s.as("app", "now")
		expectOutput(t, status, out, 0, "0 failed", "1 more is in memory")

		c.Stop(at)
		c.LoseStore(at)
		c.Start(at)
		basetest.Until(t, "the stream's data is gone", func() bool {
			return strings.Contains(servertest.Request(s.app, api.Prefix+"STREAM.INFO."+single), "data is gone")
		})
		s.restore("", 1, "has lost its data")
		advice := advised(t, s.restore(single, 1, "nats stream rm "+single))
		s.must("STREAM.DELETE."+single, "")
		s.restore(advice, 0)
		s.has(single, words{"one": 5})
		s.publish("THREE", 1, "last")
		s.saveNow()
		s.signed()
		c.Shutdown()

		standIn := startSite(t, dir, "")
		standIn.restore("", 0, "It has 1 replica and had 3")
		standIn.saved()
		standIn.signed()
		id := clusterOf(standIn.Server)
		standIn.Shutdown()
		s = siteOf(t, servertest.StartClusterWith(t, 3, block), dir)
		s.restore("--cluster "+id, 0)
		s.has("THREE", words{"three": 5, "last": 1})
		var info api.StreamInfo
		s.ask("STREAM.INFO.THREE", "", &info)
		if info.Config.Replicas != 3 {
			t.Errorf("%d replicas", info.Config.Replicas)
		}
	})
}

// TestDirectoryNotShared: a server has its own directory under the path of the backups, as when a
// mount is missing. A restore from the directory of the others says so.
func TestDirectoryNotShared(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		c := servertest.StartClusterWith(t, 2, siteAccounts+fmt.Sprintf("backups { to: %q, every: 24h }", dir))
		s := siteOf(t, c, dir)
		s.create("S", `"num_replicas":1`)
		s.saveNow()
		own := fmt.Sprintf("%016x", uint64(c.Servers[0].Node().ID()))
		basetest.Until(t, "both servers have seen each other", func() bool {
			signs, _ := filepath.Glob(filepath.Join(dir, "=clusters", "*", "????????????????"))
			return len(signs) == 2 && !slices.ContainsFunc(signs, func(path string) bool {
				text, _ := os.ReadFile(path)
				return !bytes.Contains(text, []byte("peers"))
			})
		})
		if text := warnings(c.Servers[0]) + warnings(c.Servers[1]); strings.Contains(text, "backups") {
			t.Errorf("with a shared directory: %s", text)
		}
		// All servers of a test see the same files, so the test removes n2's sign of life instead.
		signs := filesIn(t, filepath.Join(dir, "=clusters"), "")
		c.Shutdown()
		for _, path := range signs {
			if filepath.Base(path) != own {
				remove(t, path)
			}
		}
		s = startSite(t, dir, "")
		s.restore("", 1, "S restored", "server n2", "did not share this directory")
		s.read("fetch", "--cluster "+filepath.Base(filepath.Dir(signs[0]))+" "+t.TempDir(), 1, "did not share")
	})
}

func remove(t *testing.T, path string) {
	t.Helper()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
}
