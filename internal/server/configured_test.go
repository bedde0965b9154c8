package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/state/meta"
)

// A client's first plain publish is stored, and a program that creates its buckets finds its own.
func TestConfiguredStreamsExistForTheFirstClient(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.LaunchReloaded(t, `jetstream {
			streams {
				COPY { mirror { name: JOBS } }
				JOBS { subjects: "jobs.>", max_bytes: 1MB, max_age: 3600, allow_direct: true, consumers { w { metadata { weir.dead_letter: DEAD, weir.worker_in_flight: 4 } } } }
				DEAD {}
				"BAD.NAME" {}
			}
			key_value { settings { history: 5, ttl: "1m", marker_ttl: "5s", max_value_size: 1KB, compress: true } }
			object_store { files { max_bucket_size: "1MB", storage: memory } }
		}`)
		if created := s.Log.Count("of the configuration exists now"); created != 6 || !s.Log.Has("BAD.NAME of the configuration is missing") {
			t.Fatalf("%d are created when clients can connect:\n%s", created, s.Log.All())
		}
		nc := servertest.Connect(t, s.Server, "")
		js, _ := jetstream.New(nc)
		ctx := t.Context()
		if err := nc.Publish("jobs.a", nil); err != nil {
			t.Fatal(err)
		}
		servertest.UntilCopied(ctx, t, js, "COPY", 1)
		if a := s.Node().AssignmentOf("$G", "JOBS"); a.Config.MaxAge != time.Hour || a.Config.MaxBytes != 1<<20 || !s.Node().AssignmentOf("$G", "COPY").Config.MirrorDirect {
			t.Errorf("JOBS is %+v", a.Config)
		}
		if _, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "settings", History: 5, TTL: time.Minute, LimitMarkerTTL: 5 * time.Second, MaxValueSize: 1024, Compression: true}); err != nil {
			t.Error(err)
		}
		if _, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files", MaxBytes: 1 << 20, Storage: jetstream.MemoryStorage}); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		if s.Log.Has("differs") {
			t.Error(s.Log.All())
		}
	})
}

func TestReloadThatTurnsJetStreamOnCreatesStreams(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, "")
		s.MustChange("jetstream { streams { S {} } }")
		if s.Node().AssignmentOf("$G", "S") == nil {
			t.Error(s.Log.All())
		}
	})
}

// configuredCluster returns servers that are not started. Each has routes to the first seeds
// servers, and the text of streams that belongs to its number.
func configuredCluster(t *testing.T, seeds int, streams ...string) *servertest.Cluster {
	routes := virtualtest.FreeAddresses(t, len(streams))
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, len(streams))}
	for i, text := range streams {
		c.Configs = append(c.Configs, fmt.Sprintf(`server_name: n%d, listen: "127.0.0.1:-1", jetstream { store_dir: %q, streams { %s } }
			cluster { name: test, listen: %q, routes: [ "nats://%s" ] }`, i+1, t.TempDir(), text, routes[i], strings.Join(routes[:seeds], `", "nats://`)))
	}
	t.Cleanup(c.Shutdown)
	return c
}

func TestConfiguredStreamsInACluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const same = "JOBS { consumers { w { num_replicas: 3 } } }, ONE { replicas: 1, consumers { c {} } }"
		c := configuredCluster(t, 3, same+", ODD { max_msgs: 1, consumers { c { max_deliver: 1 } } }", same+", ODD { max_msgs: 2, consumers { c { max_deliver: 2 } } }", same+", OWN {}")
		c.StartAll()
		time.Sleep(time.Minute)
		_, js := c.Connect(0)
		c.Servers[0].Node().View(func(m *meta.State) {
			if m.Len() != 4 || m.Knows(m.Stream("$G", "JOBS").Group+4) || len(m.Stream("$G", "JOBS").Replicas) != 3 {
				t.Errorf("%d streams", m.Len())
			}
		})
		if a, b, all := c.Logged("Stream $G > ODD differs"), c.Logged("Consumer $G > ODD > c differs"), c.Logged("differs"); a != 1 || b != 1 || all != 2 {
			t.Errorf("differences of the stream: %d, of the consumer: %d, in all: %d", a, b, all)
		}

		// The stream of one replica waits for its lost disk, and the other one is filled again.
		servertest.Publish(t.Context(), t, js, "JOBS")
		servertest.Publish(t.Context(), t, js, "ONE")
		one := c.Servers[0].Node().AssignmentOf("$G", "ONE")
		lost := int(c.Servers[0].Node().NodeName(one.Replicas[0].Node)[1] - '1')
		created := c.Logged("exists now")
		c.Stop(lost)
		c.LoseStore(lost)
		c.Start(lost)
		time.Sleep(time.Minute)
		_, js = c.Connect(lost)
		servertest.UntilCopied(t.Context(), t, js, "JOBS", 1)
		if _, err := js.Stream(t.Context(), "ONE"); err == nil || c.Logged("exists now") != created {
			t.Errorf("a lost stream is created again: %v", err)
		}
	})
}

func TestConfiguredStreamWaitsForEnoughServers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := configuredCluster(t, 2, "JOBS { replicas: 3, consumers { w {} } }", "", "")
		c.Start(0)
		c.Start(1)
		basetest.Until(t, "two servers are too few", func() bool { return c.Logged("JOBS of the configuration is missing") > 0 })
		if isHealthy(c.Servers[0]) {
			t.Error("the server is healthy at once")
		}
		basetest.Until(t, "the next server may start", func() bool { return isHealthy(c.Servers[0]) && isHealthy(c.Servers[1]) })
		c.Start(2)
		basetest.Until(t, "the consumer exists", func() bool { return c.Logged("JOBS > w of the configuration exists") > 0 })
	})
}

func TestConfiguredStreamIsPlacedInTheClusterOfItsFile(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := planJetStreamClusters(t, "", 1, 1)
		for name, i := range c.first {
			c.Configs[i] = strings.Replace(c.Configs[i], "jetstream {", "jetstream { streams { "+name+" {} },", 1)
		}
		c.StartAll()
		time.Sleep(time.Minute)
		for name, i := range c.first {
			if a := c.Servers[i].Node().AssignmentOf("$G", name); a == nil || a.Cluster != name {
				t.Errorf("stream %s: %+v", name, a)
			}
		}
	})
}

const configuredPurged = "streams { PURGED { subjects: purged }, NEW {} }"

// checkPurgedIsTakenOver checks that the stream continues with the sequences of nats-server.
func checkPurgedIsTakenOver(s *successor) {
	s.t.Helper()
	s.until("NEW of the configuration exists now")
	if ack, err := s.js.Publish(s.t.Context(), "purged", nil); err != nil || ack.Sequence != 25 {
		s.t.Errorf("published as %+v: %v\n%s", ack, err, s.log.All())
	}
}

func TestTakeoverComesBeforeConfiguredStreams(t *testing.T) {
	basetest.Long(t)
	virtualtest.Case(t, "at the first start", func(t *testing.T) {
		s := succeed(t, "killed")
		s.start(", " + configuredPurged)
		checkPurgedIsTakenOver(s)
	})
	virtualtest.Case(t, "while it waits for room", func(t *testing.T) {
		s := succeed(t, "killed")
		s.start(", max_file_store: 10KB, " + configuredPurged)
		time.Sleep(20 * time.Second)
		if s.log.Has("of the configuration") {
			t.Error(s.log.All())
		}
		s.Shutdown()
		s.start(", " + configuredPurged)
		checkPurgedIsTakenOver(s)
	})
	virtualtest.Case(t, "when the account gets JetStream", func(t *testing.T) {
		s := succeed(t, "killed")
		if err := os.Rename(filepath.Join(s.dir, "jetstream/$G"), filepath.Join(s.dir, "jetstream/APP")); err != nil {
			t.Fatal(err)
		}
		text := func(js string) string {
			return fmt.Sprintf(`jetstream { store_dir: %q }, no_auth_user: app, accounts { APP { users: [{user: app, password: pw}], %s } }`, s.dir, js)
		}
		s.startWith(text(""))
		s.until("leaves the streams of account APP")
		s.ReloadWith(server.Process{
			Load: func() (*config.Config, error) {
				return config.Parse(`listen: "127.0.0.1:-1", `+text("jetstream { "+configuredPurged+" }"), "test")
			},
			Update: func(*config.Config) error { return nil },
		})
		if err := s.Reload(); err != nil {
			t.Fatal(err)
		}
		s.until("You can delete")
		checkPurgedIsTakenOver(s)
	})
	virtualtest.Case(t, "many streams are damaged", func(t *testing.T) {
		s := succeed(t, "killed")
		streams := "NEW {}"
		for i := range 103 {
			dir := filepath.Join(s.dir, "jetstream/$G/streams", fmt.Sprint("S", i))
			if err := os.CopyFS(dir, os.DirFS(filepath.Join(s.dir, "jetstream/$G/streams/PURGED"))); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "meta.inf"), []byte("damaged"), 0o600); err != nil {
				t.Fatal(err)
			}
			streams = fmt.Sprintf("S%d {}, %s", i, streams)
		}
		s.start(", streams { " + streams + " }")
		s.until("NEW of the configuration exists now")
		if n := s.log.Count("exists now"); n != 1 {
			t.Errorf("%d streams are created", n)
		}
	})
	virtualtest.Case(t, "the mark is unreadable", func(t *testing.T) {
		s := succeed(t, "killed")
		s.start("")
		s.until("You can delete")
		s.Shutdown()
		marks, _ := filepath.Glob(filepath.Join(s.dir, "*/takeover.json"))
		if err := os.WriteFile(marks[0], []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		s.start(", " + configuredPurged)
		s.until("NEW of the configuration is missing, because nats-server")
	})
	virtualtest.Case(t, "a stream is damaged", func(t *testing.T) {
		s := succeed(t, "killed")
		if err := os.WriteFile(filepath.Join(s.dir, "jetstream/$G/streams/PURGED/meta.inf"), []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		s.start(", " + configuredPurged)
		s.until("NEW of the configuration exists now")
		if strings.Contains(s.names(), "PURGED") || !s.log.Has("PURGED of the configuration is missing, because nats-server") {
			t.Error(s.log.All())
		}
	})
}

func TestConfiguredStreamMayBeAVariable(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, `jetstream { streams { AGE: "1h", A { max_age: $AGE, consumers { c {}, d: $c } }, B: $A } }`)
		if s.Log.Count("of the configuration exists now") != 6 {
			t.Error(s.Log.All())
		}
	})
}

func isHealthy(s *server.Server) bool {
	return s.Monitor().Healthz(monitor.HealthzOptions{}).Status == "ok"
}

func TestHealthyServerHasItsConfiguredStreams(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const same = "A { replicas: 3 }, JOBS { replicas: 3, consumers { w {} } }"
		c := configuredCluster(t, 3, same, same, same)
		for i := range c.Servers {
			c.Start(i)
		}
		for began := time.Now(); !slices.ContainsFunc(c.Servers, isHealthy); time.Sleep(time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("no server is healthy")
			}
		}
		if c.Logged("JOBS > w of the configuration exists") == 0 {
			t.Error("a server is healthy before the consumer exists")
		}
	})
}
