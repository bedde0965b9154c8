package endtoend

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// fillUp publishes messages of size bytes until one is refused, and returns how many
// were stored and the error code.
func fillUp(r *servertest.APICluster, nc *nats.Conn, subj string, size int) (stored, code int) {
	r.T.Helper()
	for {
		reply, err := nc.Request(subj, bytes.Repeat([]byte("x"), size), basetest.Patience)
		if err != nil {
			r.T.Fatalf("publish %s: %v", subj, err)
		}
		ack := new(api.PubAck)
		if err := json.Unmarshal(reply.Data, ack); err != nil {
			r.T.Fatal(err)
		}
		if ack.Error != nil {
			return stored, errCode(ack)
		}
		stored++
		if stored > 100 {
			r.T.Fatalf("%d messages were stored on %s", stored, subj)
		}
	}
}

// TestAccountIsFull fills an account with file and memory streams of one and three replicas. The
// reported usage must equal the stream's bytes times its replicas.
func TestAccountIsFull(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		nc := r.As(t, "small", 0)
		for _, storage := range []api.Storage{api.FileStorage, api.MemoryStorage} {
			for _, replicas := range []int{1, 3} {
				name := fmt.Sprintf("FULL%d", replicas)
				cfg := api.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Storage: storage, Retention: api.LimitsRetention, Replicas: replicas}
				r.Must(nc, "STREAM.CREATE."+name, cfg)
				want := (1 << 20) / (100_033 * replicas)
				stored := 0
				// A stream that was deleted on another server may still count for a moment.
				r.Until("the account is full", func() bool {
					n, code := fillUp(r, nc, name+".x", 100_000)
					stored += n
					if stored > want || code != 10002 {
						t.Fatalf("%s, %d replicas: %d messages, then %d; want %d and 10002", storage, replicas, stored, code, want)
					}
					return stored == want
				})
				var info api.StreamInfo
				r.Must(nc, "STREAM.INFO."+name, nil).Into(t, &info)
				// The reported usage may lag as well.
				r.Until(fmt.Sprintf("the account uses the %d bytes of its stream in %s", info.State.Bytes, storage), func() bool {
					var use api.AccountInfo
					r.Must(nc, "INFO", nil).Into(t, &use)
					all := info.State.Bytes * uint64(replicas)
					if storage == api.MemoryStorage {
						return use.Memory == all && use.Store == 0
					}
					return use.Store == all && use.Memory == 0
				})
				// Other streams of the account have no room either, once their server has learned
				// the usage.
				other := cfg
				other.Name, other.Subjects, other.Replicas = "OTHER", []string{"OTHER.>"}, 1
				r.Must(nc, "STREAM.CREATE.OTHER", other)
				r.Until("another stream is refused as well", func() bool {
					n, code := fillUp(r, nc, "OTHER.x", 200_000)
					return n == 0 && code == 10002
				})
				r.Must(nc, "STREAM.DELETE.OTHER", nil)
				r.Must(nc, "STREAM.PURGE."+name, nil)
				r.Until("there is room after a purge", func() bool {
					n, _ := fillUp(r, nc, name+".x", 100_000)
					return n > 0
				})
				r.Must(nc, "STREAM.DELETE."+name, nil)
			}
		}
	})
}

// TestCopyInSmallAccount copies into a stream that drops its oldest message for each new message.
// The account has no room for several additional messages at once.
func TestCopyInSmallAccount(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		nc := r.As(t, "small", 0)
		limits := func(name string, storage api.Storage) api.StreamConfig {
			return api.StreamConfig{Name: name, Subjects: []string{name}, Storage: storage, Retention: api.LimitsRetention, Replicas: 1}
		}
		origin, full := limits("NARROWO", api.MemoryStorage), limits("NARROW", api.FileStorage)
		full.MaxBytes = 900_000
		r.Must(nc, "STREAM.CREATE.NARROWO", origin)
		r.Must(nc, "STREAM.CREATE.NARROW", full)
		js, err := nc.JetStream()
		if err != nil {
			t.Fatal(err)
		}
		for _, subj := range []string{"NARROW", "NARROWO"} {
			for range 8 {
				// A stream that was deleted on another server may still count for a moment.
				r.Until("a message is taken", func() bool {
					_, err := js.Publish(subj, make([]byte, 100_000))
					return err == nil
				})
			}
		}
		full.Sources = []*api.StreamSource{{Name: "NARROWO"}}
		r.Must(nc, "STREAM.UPDATE.NARROW", full)
		r.Until("all are copied", func() bool {
			var info api.StreamInfo
			r.Must(nc, "STREAM.INFO.NARROW", nil).Into(t, &info)
			return info.State.LastSeq == 16
		})
	})
}

// TestServerIsFull fills a server, which refuses messages only after its limit has been exceeded.
func TestServerIsFull(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 1), Configs: []string{fmt.Sprintf(`
		listen: "127.0.0.1:-1"
		jetstream { store_dir: %q, max_file: 1MB, max_mem: 2MB, limits { duplicate_window: "1m" } }`, t.TempDir())}}
		c.Start(0)
		t.Cleanup(c.Shutdown)
		c.Ready(0)
		r := &servertest.APICluster{Cluster: c}
		r.App, _ = c.Connect(0)
		r.Ctx = t.Context()
		file := func(c *api.StreamConfig) { c.Storage = api.FileStorage }
		memory := func(c *api.StreamConfig) { c.Storage = api.MemoryStorage }
		if w := r.Stream("F", 1, file).Config.Duplicates; w != time.Minute {
			t.Errorf("duplicate window %v", w)
		}
		r.Stream("M", 1, memory)
		if n, code := fillUp(r, r.App, "F.x", 100_000); n != 11 || code != 10023 {
			t.Errorf("files: %d messages, then %d", n, code)
		}
		if n, code := fillUp(r, r.App, "M.x", 100_000); n != 21 || code != 10023 {
			t.Errorf("memory: %d messages, then %d", n, code)
		}
		doc := c.Servers[0].Monitor().Varz().JetStream
		if doc.Stats.Store != r.Info("F").State.Bytes || doc.Stats.Memory != r.Info("M").State.Bytes {
			t.Errorf("varz has %d and %d bytes", doc.Stats.Store, doc.Stats.Memory)
		}
		cfg := api.StreamConfig{Name: "B", Subjects: []string{"B"}, Retention: api.LimitsRetention, MaxBytes: 3 << 20}
		cfg.Storage = api.FileStorage
		r.Refused(r.App, "STREAM.CREATE.B", cfg, 10047)
		cfg.Storage = api.MemoryStorage
		r.Refused(r.App, "STREAM.CREATE.B", cfg, 10028)
		cfg.MaxBytes, cfg.Duplicates = 0, 2*time.Minute
		r.Refused(r.App, "STREAM.CREATE.B", cfg, 10052)
	})
}

// TestAPICountsOfAllServers checks that an account's API statistics include the requests that every
// server has answered.
func TestAPICountsOfAllServers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		nc := r.As(t, "small", 0)
		counts := func() api.APIStats {
			var use api.AccountInfo
			r.Must(nc, "INFO", nil).Into(t, &use)
			return use.API
		}
		leaders := map[string]bool{}
		for i := range 3 {
			name := fmt.Sprintf("COUNT%d", i)
			cfg := api.StreamConfig{Name: name, Subjects: []string{name}, Storage: api.MemoryStorage, Retention: api.LimitsRetention, Replicas: 1}
			r.Must(nc, "STREAM.CREATE."+name, cfg)
			defer r.Must(nc, "STREAM.DELETE."+name, nil)
			before := counts()
			for range 5 {
				var info api.StreamInfo
				r.Must(nc, "STREAM.INFO."+name, nil).Into(t, &info)
				leaders[info.Cluster.Leader] = true
			}
			r.Refused(nc, "STREAM.PURGE."+name, api.StreamPurgeRequest{Sequence: 1, Keep: 1}, 10003)
			if after := counts(); after.Total != before.Total+7 || after.Errors != before.Errors+1 {
				t.Errorf("%+v, and after 7 more requests with this one, one of them bad, %+v", before, after)
			}
		}
		if len(leaders) < 2 {
			t.Errorf("all streams are led by one server")
		}
	})
}
