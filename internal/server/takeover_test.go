package server_test

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// successor is a server with the store_dir of a nats-server.
type successor struct {
	t      *testing.T
	dir    string
	disk   vfs.FS // nil for the real disk
	config string // set only for a server of a cluster
	*server.Server
	log *servertest.LogLines
	js  jetstream.JetStream
}

// succeed unpacks a recorded store of nats-server 2.15.4.
func succeed(t *testing.T, kind string) *successor {
	s := &successor{t: t, dir: t.TempDir()}
	s.unpack(kind)
	return s
}

func (s *successor) unpack(kind string) {
	s.t.Helper()
	packed, err := os.ReadFile(filepath.Join("../store/natsstore/testdata/2.15.4", kind+".tar.s2"))
	if err != nil {
		s.t.Fatal(err)
	}
	plain, err := s2.Decode(nil, packed)
	if err != nil {
		s.t.Fatal(err)
	}
	for r := tar.NewReader(bytes.NewReader(plain)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		path := filepath.Join(s.dir, h.Name)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(path), 0o755)
		}
		if err == nil && h.Typeflag == tar.TypeReg {
			var data []byte
			if data, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, data, 0o600)
			}
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

// start starts Weir. js holds additional keys for the jetstream block.
func (s *successor) start(js string) {
	s.t.Helper()
	s.startWith(fmt.Sprintf(`jetstream { store_dir: %q %s }`, s.dir, js))
}

func (s *successor) startWith(text string) {
	s.t.Helper()
	cfg, err := config.Parse(`listen: "127.0.0.1:-1", `+text, "test")
	if err != nil {
		s.t.Fatal(err)
	}
	s.log = &servertest.LogLines{}
	machine := servertest.Machine(s.t)
	machine.Disk = cmp.Or(s.disk, machine.Disk)
	s.Server, err = server.New(cfg, s.log, machine)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(s.Shutdown)
	if err := s.Start(); err != nil {
		s.t.Fatal(err)
	}
	nc, err := virtualtest.Connect(s.t, s.ClientURL())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(nc.Close)
	s.js, err = jetstream.New(nc)
	if err != nil {
		s.t.Fatal(err)
	}
}

// refused returns the error that keeps a server from starting. js holds additional keys for the
// jetstream block.
func (s *successor) refused(js string) error {
	cfg, err := config.Parse(fmt.Sprintf(`listen: "127.0.0.1:-1", jetstream { store_dir: %q %s }`, s.dir, js), "test")
	if err != nil {
		s.t.Fatal(err)
	}
	started, err := server.New(cfg, &servertest.LogLines{}, servertest.Machine(s.t))
	if err == nil {
		started.Shutdown()
	}
	return err
}

func (s *successor) restart() {
	s.t.Helper()
	s.Shutdown()
	s.start("")
}

func (s *successor) until(line string) {
	s.t.Helper()
	basetest.Until(s.t, line, func() bool { return s.log.Has(line) })
}

func (s *successor) takeover() *monitor.Takeover {
	s.t.Helper()
	z, err := s.Monitor().Jsz(monitor.JszOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	return z.Takeover
}

func (s *successor) names() string {
	s.t.Helper()
	var names []string
	list := s.js.StreamNames(s.t.Context())
	for name := range list.Name() {
		names = append(names, name)
	}
	if err := list.Err(); err != nil {
		s.t.Fatal(err)
	}
	return strings.Join(names, " ")
}

const takenOver = "BLOCKS EMPTY KEYS PURGED RING WORKS"

func TestTakeover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "killed")
		s.start("")
		s.until("INF JetStream has taken over all streams of nats-server. You can delete " + s.dir + "/jetstream.")
		if got := s.names(); got != takenOver || s.log.HasLevel("ERR", "WRN") {
			t.Errorf("streams %s\n%s", got, s.log.All())
		}
		if z := s.takeover(); z == nil || z.Streams != 6 || z.Completed != 6 || z.Messages == 0 || z.Waits != "" {
			t.Errorf("/jsz shows %+v", z)
		}
		if ack, err := s.js.Publish(t.Context(), "purged", nil); err != nil || ack.Sequence != 25 {
			t.Errorf("published as %+v: %v", ack, err)
		}
		// The takeover happens only once, even if all its streams have been deleted.
		for _, name := range strings.Fields(takenOver) {
			if err := s.js.DeleteStream(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		s.restart()
		if got := s.names(); got != "" || s.takeover() != nil || s.log.HasLevel("WRN") {
			t.Errorf("after a restart: %q\n%s", got, s.log.All())
		}
		// If nats-server has run again, the operator must decide whether to repeat the takeover.
		later := time.Now().Add(time.Hour)
		if err := os.Chtimes(filepath.Join(s.dir, "jetstream/$G/streams/RING/msgs/index.db"), later, later); err != nil {
			t.Fatal(err)
		}
		s.restart()
		s.until("WRN nats-server wrote to " + s.dir + "/jetstream at ")
	})
}

// TestTakeoverKeepsDeliveries checks that ack pending messages are redelivered with their delivery
// counts continued.
func TestTakeoverKeepsDeliveries(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "plain")
		s.start("")
		s.until("JetStream has taken over all streams")
		c, err := s.js.UpdateConsumer(t.Context(), "WORKS", jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		// These of the first twelve messages were not acknowledged.
		deliveries := map[uint64]uint64{4: 2, 6: 3, 11: 2} // 6 was redelivered after a nak
		seen := map[uint64]bool{}
		for len(seen) < len(deliveries) {
			m, err := c.Next(jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			meta, err := m.Metadata()
			if err != nil {
				t.Fatal(err)
			}
			seq := meta.Sequence.Stream // a slow client may receive it again
			if !seen[seq] && deliveries[seq] != meta.NumDelivered {
				t.Fatalf("%+v", meta)
			}
			seen[seq] = true
		}
	})
}

// TestTakeoverIntoUsedStore checks that Weir keeps its own streams, and takes nothing over, if it
// had streams before the old store appeared.
func TestTakeoverIntoUsedStore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := &successor{t: t, dir: t.TempDir()}
		s.start("")
		if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OWN"}); err != nil {
			t.Fatal(err)
		}
		s.unpack("plain")
		s.restart()
		s.until("WRN JetStream does not take over the streams of nats-server in " + s.dir + "/jetstream, as it has had streams of its own")
		if got := s.names(); got != "OWN" {
			t.Errorf("streams %s", got)
		}
	})
}

// TestTakeoverWaits checks that no stream can be created while the takeover is blocked. Otherwise
// an old stream of the same name would be lost for good.
func TestTakeoverWaits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "aes")
		s.start("")
		s.until("and jetstream.key is missing in the configuration. To start without these streams, move " + s.dir + "/jetstream away")
		if z := s.takeover(); z == nil || !strings.Contains(z.Waits, "jetstream.key is missing") {
			t.Errorf("/jsz shows %+v", z)
		}
		if err := s.Unready(); err == nil || !strings.Contains(err.Error(), "jetstream.key is missing") {
			t.Errorf("the server is healthy: %v", err)
		}
		var refused *jetstream.APIError
		if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "RING"}); !errors.As(err, &refused) || refused.Code != 503 {
			t.Errorf("a stream is created: %v", err)
		}
		s.Shutdown()
		s.start(`, key: "other", prev_encryption_key: "secret"`)
		s.until("JetStream has taken over all streams")
		if got := s.names(); got != takenOver {
			t.Errorf("streams %s", got)
		}
	})
}

// TestTakeoverNeedsRoom checks that a lack of space is reported before anything is copied.
func TestTakeoverNeedsRoom(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "plain")
		s.start(", max_file_store: 10KB")
		s.until("ERR JetStream cannot take over the streams of nats-server, and waits: server " + s.Name() + ": the streams need ")
		s.until(" KiB on the disk with ")
		if got := s.takeover(); got.Streams != 0 {
			t.Errorf("/jsz shows %+v", got)
		}
	})
}

// TestTakeoverTakesNames checks that clients are told to retry until a stream is taken over
// completely.
func TestTakeoverTakesNames(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "plain")
		block := filepath.Join(s.dir, "jetstream/$G/streams/RING/msgs/1.blk")
		// A directory in place of the block cannot be read.
		if err := errors.Join(os.Rename(block, block+".tmp"), os.Mkdir(block, 0o755)); err != nil {
			t.Fatal(err)
		}
		s.start("")
		s.until("ERR JetStream cannot take over stream $G > RING and tries again")
		ring := jetstream.StreamConfig{Name: "RING", Subjects: []string{"ring"}, MaxMsgs: 10}
		_, created := s.js.CreateStream(t.Context(), ring)
		_, found := s.js.Stream(t.Context(), "RING")
		for _, err := range []error{created, found} {
			var refused *jetstream.APIError
			if !errors.As(err, &refused) || refused.Code != 503 || refused.ErrorCode != 10008 {
				t.Errorf("answer is %v", err)
			}
		}
		if got := s.names(); got != takenOver {
			t.Errorf("streams %s", got)
		}
		if err := errors.Join(os.Remove(block), os.Rename(block+".tmp", block)); err != nil {
			t.Fatal(err)
		}
		s.until("JetStream has taken over all streams")
		st, err := s.js.Stream(t.Context(), "RING")
		if err != nil {
			t.Fatal(err)
		}
		if state := st.CachedInfo().State; state.Msgs != 10 || state.LastSeq != 35 {
			t.Errorf("%+v", state)
		}
	})
}

// TestTakeoverIntoOtherAccounts: streams of an account that the configuration does not have are
// left alone.
func TestTakeoverIntoOtherAccounts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "plain")
		if err := os.Rename(filepath.Join(s.dir, "jetstream/$G"), filepath.Join(s.dir, "jetstream/SHOP")); err != nil {
			t.Fatal(err)
		}
		s.start("")
		s.until("WRN JetStream leaves the streams of account SHOP in " + s.dir + "/jetstream alone: the configuration does not have this account")
		if got := s.names(); got != "" {
			t.Errorf("streams %s", got)
		}
	})
}

// TestTakeoverWaitsForMissingDisk: a part of the old store is a link to a disk that is not mounted.
func TestTakeoverWaitsForMissingDisk(t *testing.T) {
	basetest.Long(t)
	for _, entry := range []string{"jetstream", "jetstream/$G", "jetstream/$G/streams/RING", "jetstream/$G/streams/RING/msgs"} {
		virtualtest.Case(t, filepath.Base(entry), func(t *testing.T) {
			s := succeed(t, "plain")
			link, disk := filepath.Join(s.dir, entry), filepath.Join(t.TempDir(), "disk")
			if err := errors.Join(os.Rename(link, disk+".unmounted"), os.Symlink(disk, link)); err != nil {
				t.Fatal(err)
			}
			s.start("")
			basetest.Until(t, "the takeover waits or ends", func() bool { return s.log.Has("and waits") || s.log.Has("You can delete") })
			if !s.log.Has(link+" is a link that leads nowhere") || s.log.Has("You can delete") {
				t.Fatal(s.log.All())
			}
			if err := os.Rename(disk+".unmounted", disk); err != nil {
				t.Fatal(err)
			}
			s.until("You can delete")
			st, err := s.js.Stream(t.Context(), "RING")
			if err != nil || st.CachedInfo().State.Msgs != 10 {
				t.Errorf("%+v %v", st, err)
			}
		})
	}
}
