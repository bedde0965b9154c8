package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// aheadOfBackup sets up an origin whose backup has 10 messages, while its mirror and its source
// have 5 more. external is the part of their configuration that says how they reach the origin.
func aheadOfBackup(origin, copies *site, external string) {
	origin.t.Helper()
	copies.create("MIRROR", `"mirror":{"name":"ORIGIN"`+external+`}`)
	copies.create("SOURCE", `"sources":[{"name":"ORIGIN"`+external+`}]`)
	origin.publish("ORIGIN", 10, "saved")
	haveAll(copies, "saved", words{"saved": 10})
	origin.saveNow()
	origin.publish("ORIGIN", 5, "lost")
	haveAll(copies, "lost", words{"saved": 10, "lost": 5})
}

func haveAll(copies *site, last string, want words) {
	copies.t.Helper()
	copies.comesTo("MIRROR", last, want)
	copies.comesTo("SOURCE", last, want)
}

// TestOriginRestoredBehindItsCopies: mirrors and sources that kept running get each new message of
// a restored origin, and no old one again. That also holds for a second restore.
func TestOriginRestoredBehindItsCopies(t *testing.T) {
	basetest.Long(t)
	for _, retention := range []string{"limits", "interest"} {
		virtualtest.Case(t, retention, func(t *testing.T) {
			s := startSite(t, t.TempDir(), "every: 24h")
			s.create("ORIGIN", fmt.Sprintf(`"retention":%q`, retention))
			s.must("CONSUMER.CREATE.ORIGIN.KEEPS", `{"stream_name":"ORIGIN","config":{"durable_name":"KEEPS","ack_policy":"explicit"}}`)
			aheadOfBackup(s, s, "")
			want := words{"saved": 10, "lost": 5}
			for _, word := range []string{"new", "newer"} {
				s.must("STREAM.DELETE.ORIGIN", "")
				if out := s.restore("ORIGIN", 0); strings.Contains(out, "continues at sequence 16") != (word == "new") {
					t.Errorf("the origin does not skip exactly what its mirror has:\n%s", out)
				}
				s.publish("ORIGIN", 6, word)
				want[word] = 6
				haveAll(s, word, want)
				s.saveNow()
			}
		})
	}
}

// TestCopiesRestoredInAnotherRun: the backups of the copies are newer than that of their origin.
func TestCopiesRestoredInAnotherRun(t *testing.T) {
	basetest.Long(t)
	for _, runs := range [][]string{{"MIRROR SOURCE", "ORIGIN"}, {"ORIGIN", "MIRROR SOURCE"}} {
		virtualtest.Case(t, runs[0], func(t *testing.T) {
			lost := startSite(t, t.TempDir(), "every: 24h")
			lost.create("ORIGIN")
			aheadOfBackup(lost, lost, "")
			status, out := lost.as("app", "now", "MIRROR", "SOURCE")
			expectOutput(t, status, out, 0)
			lost.Shutdown()
			s := startSite(t, lost.bucket, "every: 24h")
			s.restore(runs[0], 0)
			s.restore(runs[1], 0)
			s.publish("ORIGIN", 6, "new")
			haveAll(s, "new", words{"saved": 10, "lost": 5, "new": 6})
		})
	}
}

// TestHubRestoredBehindItsLeaf: the restore cannot ask the copies on a leaf node how far they are.
func TestHubRestoredBehindItsLeaf(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		address := virtualtest.FreeAddresses(t, 1)[0]
		hubConfig := fmt.Sprintf("jetstream { domain: hub }\nleafnodes { listen: %q }", address)
		hub := startSite(t, t.TempDir(), "every: 24h", hubConfig)
		leaf := startSite(t, t.TempDir(), "every: 24h", fmt.Sprintf(`jetstream { domain: edge }
		leafnodes { reconnect: 1, remotes: [{url: "nats://app:pw@%s", account: APP}] }`, address))
		hub.create("ORIGIN")
		aheadOfBackup(hub, leaf, `,"external":{"api":"$JS.hub.API"}`)
		hub.Shutdown()
		hub = startSite(t, hub.bucket, "every: 24h", hubConfig)
		hub.restore("", 0, "It continues at sequence 10111")
		hub.publish("ORIGIN", 6, "new")
		haveAll(leaf, "new", words{"saved": 10, "lost": 5, "new": 6})
	})
}

// TestMirrorAheadOfFetchedOrigin restores an origin as the nats command does, which skips no
// sequences. The source still gets each message once, and the mirror reports that it lacks
// messages.
func TestMirrorAheadOfFetchedOrigin(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, dir := startSite(t, t.TempDir(), "every: 24h"), t.TempDir()
		s.create("ORIGIN")
		aheadOfBackup(s, s, "")
		s.must("STREAM.DELETE.ORIGIN", "")
		s.read("fetch", dir+" ORIGIN", 0)
		restoreFiles(t, s.app, filepath.Join(dir, "ORIGIN"))
		s.publish("ORIGIN", 6, "new")
		s.comesTo("SOURCE", "new", words{"saved": 10, "lost": 5, "new": 6})
		basetest.Until(t, "the mirror says that it lacks messages", func() bool {
			return strings.Contains(servertest.Request(s.app, api.Prefix+"STREAM.INFO.MIRROR"), "the mirror lacks")
		})
	})
}

// TestOriginCreatedBeforeItsRestore: a source has seen the stream that an application created
// first.
func TestOriginCreatedBeforeItsRestore(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, t.TempDir(), "every: 24h")
		s.create("ORIGIN")
		aheadOfBackup(s, s, "")
		s.must("STREAM.DELETE.ORIGIN", "")
		s.create("ORIGIN")
		s.publish("ORIGIN", 1, "early")
		s.comesTo("SOURCE", "early", words{"saved": 10, "lost": 5, "early": 1})
		s.must("STREAM.DELETE.ORIGIN", "")
		s.restore("ORIGIN", 0)
		s.publish("ORIGIN", 6, "new")
		s.comesTo("SOURCE", "new", words{"saved": 10, "lost": 5, "early": 1, "new": 6})
		s.comesTo("MIRROR", "new", words{"saved": 10, "lost": 5, "new": 6})
	})
}

// TestSourceOfRestoredMirror: a source copies no message again that is in the backup of its origin,
// also if that origin is a mirror.
func TestSourceOfRestoredMirror(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, t.TempDir(), "every: 24h")
		s.create("ORIGIN")
		s.create("MIRROR", `"mirror":{"name":"ORIGIN"}`)
		s.create("SOURCE", `"sources":[{"name":"MIRROR"}]`)
		s.publish("ORIGIN", 10, "saved")
		haveAll(s, "saved", words{"saved": 10})
		s.saveNow()
		s.must("STREAM.DELETE.MIRROR", "")
		s.restore("MIRROR", 0)
		s.publish("ORIGIN", 6, "new")
		haveAll(s, "new", words{"saved": 10, "new": 6})
	})
}
