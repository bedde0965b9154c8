package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// damages are what can happen to an object.
var damages = map[string]func(path string) error{
	"cut":     func(path string) error { return os.Truncate(path, 0) },
	"removed": os.Remove,
	"flipped": func(path string) error {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		data[len(data)/2] ^= 1
		return os.WriteFile(path, data, 0o600)
	},
}

// savedInTwoParts has a stream with 50 old messages in one object, and 2 new ones in another.
func savedInTwoParts(t *testing.T) (s *site, oldPart string) {
	t.Helper()
	s = startSite(t, t.TempDir(), "every: 24h")
	s.create("S")
	s.create("OTHER")
	s.publish("S", 50, "old")
	s.saveNow()
	s.publish("S", 2, "new")
	s.saveNow()
	return s, filesIn(t, s.bucket, "part-1-50-")[0]
}

// TestDamageIsRepaired: a server finds a damaged object, says so, and uploads its messages again.
func TestDamageIsRepaired(t *testing.T) {
	basetest.Long(t)
	for name, damage := range damages {
		virtualtest.Case(t, name, func(t *testing.T) {
			s, part := savedInTwoParts(t)
			if err := damage(part); err != nil {
				t.Fatal(err)
			}
			s.MustChange(s.configure(""))
			basetest.Until(t, "the log names the object", func() bool { return s.Log.Has(filepath.Base(part)) })
			s.saved()
			s.must("STREAM.DELETE.S", "")
			s.restore("S", 0)
			s.has("S", words{"old": 50, "new": 2})
		})
	}
}

// TestRestoreWithoutDamagedPart: the other messages come back on request, and the exit status says
// that some are missing.
func TestRestoreWithoutDamagedPart(t *testing.T) {
	basetest.Long(t)
	for name, damage := range damages {
		virtualtest.Case(t, name, func(t *testing.T) {
			s, part := savedInTwoParts(t)
			s.must("STREAM.DELETE.S", "")
			if err := damage(part); err != nil {
				t.Fatal(err)
			}
			s.restore("S", 1, "messages 1 to 50 are missing", "--skip-damaged")
			if status, out := s.as("app", "restore", "S"); status != 1 || !strings.Contains(out, "--skip-damaged") || strings.Contains(out, "part-") {
				t.Errorf("for the account: %d %s", status, out)
			}
			s.restore("S --skip-damaged", 1, "restored: 2 messages", "Messages 1 to 50 are left out", "50 damaged messages were left out")
			s.has("S", words{"new": 2})
		})
	}
}

// TestFetchAndListWithDamage: one damaged object does not end the commands for other streams.
func TestFetchAndListWithDamage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, part := savedInTwoParts(t)
		s.must("STREAM.DELETE.S", "")
		remove(t, part)
		dir := t.TempDir()
		s.read("fetch", dir+" S OTHER", 1, "S FAILED", "OTHER: 0 messages")
		s.read("fetch", dir+" S --skip-damaged", 1, "messages 1 to 50 are left out", "S: 2 messages")
		for _, path := range filesIn(t, filepath.Dir(part), "backup-") {
			if err := damages["flipped"](path); err != nil {
				t.Fatal(err)
			}
		}
		s.read("list", "", 1, "OTHER", "unreadable")
		s.restore("S", 1, "add --before")
		restoreFiles(t, s.app, filepath.Join(dir, "S"))
		s.has("S", words{"new": 2})
	})
}

// TestSaveNowFails: the command does not wait for a bucket that refuses, and says why.
func TestSaveNowFails(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, filepath.Join(t.TempDir(), "unmounted"), "every: 24h")
		s.create("S")
		status, out := s.as("admin", "now")
		expectOutput(t, status, out, 1, "APP > S FAILED", "unmounted")
		if status, out := s.as("app", "now"); status != 1 || strings.Contains(out, "unmounted") {
			t.Errorf("for the account: %d %s", status, out)
		}
		if err := os.Mkdir(s.bucket, 0o700); err != nil {
			t.Fatal(err)
		}
		s.saveNow()
	})
}

// TestCopyNamesItsDangers checks that restoring a copy warns of the settings that make it unsafe to
// publish the copy's messages to the original stream.
func TestCopyNamesItsDangers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, t.TempDir(), "")
		s.create("S", `"max_msgs_per_subject":1`)
		s.publish("S", 1, "old")
		s.saved()
		s.restore("S --as OLD", 0, "old values would replace newer ones")
	})
}

// TestCopyNamesTheAckFloors checks that restoring a copy says which work consumers would repeat.
func TestCopyNamesTheAckFloors(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSite(t, t.TempDir(), "")
		s.create("S")
		s.publish("S", 10, "old")
		for name, acked := range map[string]int{"billing": 4, "audit": 7} {
			s.must("CONSUMER.CREATE.S."+name, fmt.Sprintf(`{"stream_name":"S","config":{"name":%q,"ack_policy":"explicit","inactive_threshold":3600000000000}}`, name))
			for i := range acked + 1 {
				m, err := s.app.Request("$JS.API.CONSUMER.MSG.NEXT.S."+name, nil, time.Second)
				if err == nil && i < acked { // the last one stays open
					err = m.AckSync()
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		s.saved()
		s.must("STREAM.PURGE.S", "")
		s.restore("S --as OLD --before "+time.Now().UTC().Format(time.RFC3339), 0,
			"also those that they have acknowledged", "billing would continue at sequence 5", "audit would continue at sequence 8")
	})
}
