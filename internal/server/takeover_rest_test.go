package server_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/takeover"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/store/natsstore"
)

const (
	mayDelete = "You can delete"
	onlyPart  = "WRN JetStream has taken over only a part of the data of nats-server. Keep "
)

func (s *successor) health() string {
	if h := s.Monitor().Healthz(monitor.HealthzOptions{}); h.Status != "ok" {
		return h.Error
	}
	return ""
}

func (s *successor) state(name string) jetstream.StreamState {
	s.t.Helper()
	var st jetstream.Stream
	basetest.Until(s.t, name+" is available", func() bool {
		var err error
		st, err = s.js.Stream(s.t.Context(), name)
		return err == nil
	})
	return st.CachedInfo().State
}

// TestTakeoverOfAccountLater starts with JetStream disabled for one account. Its streams are taken
// over, exactly once, when JetStream is enabled.
func TestTakeoverOfAccountLater(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "killed")
		if err := os.Rename(filepath.Join(s.dir, "jetstream/$G"), filepath.Join(s.dir, "jetstream/SHOP")); err != nil {
			t.Fatal(err)
		}
		s.unpack("plain")
		if err := os.Rename(filepath.Join(s.dir, "jetstream/$G"), filepath.Join(s.dir, "jetstream/APP")); err != nil {
			t.Fatal(err)
		}
		start := func(shop string) {
			s.startWith(fmt.Sprintf(`jetstream { store_dir: %q }, no_auth_user: shop
			accounts { APP { jetstream: enabled }, SHOP { users: [{user: shop, password: x}], jetstream: %s } }`, s.dir, shop))
		}
		for range 2 {
			start("disabled")
			basetest.Until(t, "the takeover ends", func() bool { return s.log.Has(onlyPart) || s.log.Has(mayDelete) })
			if !s.log.Has("the rest: the streams of account SHOP") || s.log.Has(mayDelete) {
				t.Fatal(s.log.All())
			}
			s.Shutdown()
		}
		start("enabled")
		var refused *jetstream.APIError
		if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "RING"}); !errors.As(err, &refused) {
			t.Errorf("an application creates its stream first: %v", err)
		}
		s.until(mayDelete)
		if got := s.names(); got != takenOver || s.state("RING").LastSeq != 70 {
			t.Fatalf("streams %s\n%s", got, s.log.All())
		}
		if err := s.js.DeleteStream(t.Context(), "RING"); err != nil {
			t.Fatal(err)
		}
		s.Shutdown()
		start("enabled")
		if got := s.names(); strings.Contains(got, "RING") || s.log.HasLevel("WRN") {
			t.Errorf("streams %s\n%s", got, s.log.All())
		}
	})
}

// TestTakeoverOfDamageKeepsAllStores checks that no server says that its old store can be deleted
// if a stream is damaged, even after a restart. Other servers may have intact replicas of that
// stream.
func TestTakeoverOfDamageKeepsAllStores(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		all := prepareCluster(t, "cluster", "trial", "n1", "n2", "n3")
		blocks := 0
		for _, s := range all {
			if err := os.Truncate(filepath.Join(s.dir, "jetstream/$G/streams/ONE/msgs/1.blk"), 100); err == nil {
				blocks++
			}
			s.startWith(s.config)
		}
		for _, s := range all {
			basetest.Until(t, "the takeover ends", func() bool { return s.log.Has(onlyPart) || s.log.Has(mayDelete) })
			if blocks != 1 || !s.log.Has("the rest: stream $G > ONE is damaged") || s.log.Has(mayDelete) {
				t.Fatal(s.log.All())
			}
		}
		all[0].Shutdown()
		all[0].startWith(all[0].config)
		all[0].until(onlyPart)
	})
}

// TestAllServersSayWhyTakeoverWaits checks that every server gives the reason for waiting in its
// log and in its health probe.
func TestAllServersSayWhyTakeoverWaits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const missing = "1 of the 3 servers of the old cluster are missing"
		all := succeedCluster(t, "cluster", "trial", "n1", "n2")
		for _, s := range all {
			s.until(missing)
			basetest.Until(t, "the probe says why", func() bool { return strings.Contains(s.health(), missing) })
		}
		goOnWithoutN3(t, all)
		for _, s := range all {
			basetest.Until(t, "the server is healthy", func() bool { return s.health() == "" })
		}
	})
}

// TestTakeoverWithinLimit checks that max_file_store needs room only for the messages, not for the
// Raft log as well.
func TestTakeoverWithinLimit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "plain")
		s.start(", max_file_store: 90KB")
		basetest.Until(t, "the takeover waits or ends", func() bool { return s.log.Has("and waits") || s.log.Has(mayDelete) })
		if !s.log.Has(mayDelete) {
			t.Error(s.log.All())
		}
	})
}

// TestTakeoverAfterWrongKey: the first start has a wrong key, and the second the right one. Once
// Weir has the streams, a wrong key is refused again.
func TestTakeoverAfterWrongKey(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "aes")
		s.start(`, key: "typo"`)
		s.until("are encrypted with another key than jetstream.key")
		s.Shutdown()
		s.start(`, key: "secret"`)
		s.until(mayDelete)
		if got := s.names(); got != takenOver {
			t.Errorf("streams %s", got)
		}
		s.Shutdown()
		s.start(`, key: "next", prev_encryption_key: "secret"`)
		s.Shutdown()
		if err := s.refused(`, key: "secret"`); err == nil || !strings.Contains(err.Error(), "another key") {
			t.Errorf("a start with the former key: %v", err)
		}
	})
}

// runAgain replaces the old store with another recorded store, as if nats-server had run again.
func (s *successor) runAgain(kind string) {
	s.t.Helper()
	if err := os.RemoveAll(filepath.Join(s.dir, "jetstream")); err != nil {
		s.t.Fatal(err)
	}
	s.unpack(kind)
	// The clock of a filesystem may be too coarse to tell these files from the earlier ones.
	err := filepath.WalkDir(filepath.Join(s.dir, "jetstream"), func(path string, _ os.DirEntry, err error) error {
		return errors.Join(err, os.Chtimes(path, time.Time{}, time.Now().Add(time.Minute)))
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *successor) choose(again bool) {
	s.t.Helper()
	dir, from := filepath.Join(s.dir, "weir"), natsstore.Open(vfs.Default, filepath.Join(s.dir, "jetstream"), config.Encryption{})
	var err error
	if again {
		_, err = takeover.Again(vfs.Default, dir, from, base.SystemClock.Now())
	} else {
		err = takeover.Keep(vfs.Default, dir, from, base.SystemClock.Now())
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// TestSecondTakeover covers the case that nats-server ran again after a takeover. Weir acknowledges
// nothing until the operator has chosen a store. The takeover mark that 0.3.0 writes has no
// fingerprint.
func TestSecondTakeover(t *testing.T) {
	basetest.Long(t)
	for name, tc := range map[string]struct {
		again, older bool
		last         uint64
	}{"again": {true, false, 70}, "keep": {false, false, 36}, "again after 0.3.0": {true, true, 70}} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := succeed(t, "plain")
			s.start("")
			s.until(mayDelete)
			if _, err := s.js.Publish(t.Context(), "ring", nil); err != nil {
				t.Fatal(err)
			}
			s.Shutdown()
			now := time.Now().Format(time.RFC3339Nano)
			if tc.older {
				mark := fmt.Sprintf(`{"from":%q,"begun":%q,"ended":%[2]q,"changed":%[2]q}`, filepath.Join(s.dir, "jetstream"), now)
				if err := os.WriteFile(filepath.Join(s.dir, "weir/takeover.json"), []byte(mark), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			s.runAgain("killed")
			s.start("")
			var refused *jetstream.APIError
			if _, err := s.js.Stream(t.Context(), "RING"); !errors.As(err, &refused) || refused.ErrorCode != 10008 {
				t.Fatalf("a request: %v", err)
			}
			if ack, err := s.js.Publish(t.Context(), "ring", nil, jetstream.WithRetryAttempts(0)); err == nil {
				t.Errorf("a message is stored: %+v", ack)
			}
			jsz, err := s.Monitor().Jsz(monitor.JszOptions{})
			if status := s.Monitor().Statusz(monitor.ProblemzOptions{}); err != nil || jsz.Takeover == nil || len(status.Groups) != 1 || status.Groups[0].Kind != problems.JetStreamWaits {
				t.Errorf("/jsz: %+v, %v; status: %+v", jsz, err, status)
			}
			if !strings.Contains(s.health(), "weir takeover --again") || !s.log.Has("Choose on all servers") {
				t.Errorf("the probe says %q\n%s", s.health(), s.log.All())
			}
			s.choose(tc.again)
			for range 2 {
				if got := s.state("RING").LastSeq; got != tc.last {
					t.Errorf("the last sequence is %d, want %d", got, tc.last)
				}
				basetest.Until(t, "the server is healthy", func() bool { return s.health() == "" })
				if !tc.again {
					s.until(onlyPart)
				}
				s.restart()
			}
		})
	}
}

// TestTakeoverAgainOnOneServer repeats the takeover on one server only, which joins a cluster that
// has the data of the first takeover. The server must not claim to have taken over the newer data
// in its old store.
func TestTakeoverAgainOnOneServer(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		all := succeedCluster(t, "cluster", "trial", "n1", "n2", "n3")
		for _, s := range all {
			s.until(mayDelete)
		}
		s := all[0]
		s.Shutdown()
		s.runAgain("cluster-n2")
		s.choose(true)
		s.startWith(s.config)
		basetest.Until(t, "the server has compared the stores", func() bool { return s.log.Has("Choose on all servers") || s.log.Has(mayDelete) })
		if !strings.Contains(s.health(), "Choose on all servers") || s.log.Has(mayDelete) {
			t.Fatal(s.log.All())
		}
		s.choose(false)
		basetest.Until(t, "the server is healthy", func() bool { return s.health() == "" })
	})
}
