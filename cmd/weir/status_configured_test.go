package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// withStreams is configure with some streams in the account APP.
func (s *site) withStreams(block, streams string) string {
	return strings.Replace(s.configure(block+"\nevery: 5s"), "APP { jetstream: enabled,", "APP { jetstream { streams { "+streams+" } },", 1)
}

// startConfigured is startSite for a server with streams in its configuration.
func startConfigured(t *testing.T, bucket, block, streams string) *site {
	t.Helper()
	s := &site{t: t, bucket: bucket, file: writeConf(t, "")}
	s.Reloaded = servertest.StartReloaded(t, s.withStreams(block, streams))
	s.app = s.User("app")
	return s
}

// statusHas waits for the server's next comparison, and checks the output of weir status.
func (s *site) statusHas(texts ...string) string {
	s.t.Helper()
	time.Sleep(6 * time.Second)
	_, out := weirStatus(s.t, "--all", "--server", s.ClientURL(), "--user", "admin", "--password", "pw")
	expectOutput(s.t, 0, oneLine(out), 0, texts...)
	return out
}

var printedRequest = regexp.MustCompile(`nats request .*?'\$JS\.API\.(\S+)' '(.*)'|weir apply -c (\S+)`)

// follow runs the different commands that weir status has printed.
func (s *site) follow(out string, want int) {
	s.t.Helper()
	commands := slices.CompactFunc(printedRequest.FindAllStringSubmatch(out, -1), slices.Equal)
	if len(commands) != want {
		s.t.Fatalf("want %d commands:\n%s", want, out)
	}
	for _, c := range commands {
		if c[3] == "" {
			s.must(c[1], c[2])
		} else {
			s.apply(nil, "--force -c "+strings.Trim(c[3], "'"), 0)
		}
	}
}

const configuredOrders = "ORDERS { consumers { billing {} } }"

func TestConfiguredStreamsWaitForARestore(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		bucket := t.TempDir()
		const streams = configuredOrders + ", EVENTS {}"
		old := startConfigured(t, bucket, "", streams)
		old.publish("ORDERS", 3, "order")
		old.publish("EVENTS", 1, "event")
		old.saved()
		old.Shutdown()

		// The disk is lost.
		s := startConfigured(t, bucket, "", streams+", NEW {}")
		s.statusHas("CRITICAL", "Stream ORDERS is missing", "the backups have a stream of this name", "weir backups restore")
		s.apply(nil, s.declaring(streams)+"--force", 1, "its messages may be in backups")
		s.has("ORDERS", nil)
		s.has("NEW", words{})
		s.restore("ORDERS", 0, "ORDERS restored: 3 messages")
		s.has("ORDERS", words{"order": 3})
		s.follow(s.statusHas("Stream EVENTS is missing"), 1)
		s.has("EVENTS", words{})
		s.statusHas("nothing needs attention")

		// A stream is deleted by accident, and the server is reloaded.
		s.saved()
		s.must("STREAM.DELETE.ORDERS", "")
		s.must("STREAM.DELETE.NEW", "")
		time.Sleep(time.Minute) // the bucket notes the deletions
		s.statusHas("Stream ORDERS is missing", "it was deleted")
		s.MustChange(s.withStreams("", streams+", RENAMED { subjects: NEW }"))
		s.statusHas("the backups have a stream of this name", "a folder of its own")
		s.restore("ORDERS", 0, "ORDERS restored: 3 messages")
		s.statusHas("nothing needs attention")
		s.has("RENAMED", words{})
	})
}

func TestConfiguredStreamLeavesItsSubjectsToARestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		bucket := t.TempDir()
		old := startConfigured(t, bucket, "", "OLD {}")
		old.publish("OLD", 3, "order")
		old.saved()
		old.Shutdown()

		s := startConfigured(t, bucket, "", "NEW { subjects: OLD }, OTHER {}")
		s.statusHas("Stream NEW is missing", "another stream with its subjects", "stream OLD")
		s.has("OTHER", words{})
		s.restore("OLD", 0, "OLD restored: 3 messages")
		s.statusHas("Stream NEW is missing", "subjects overlap")
	})
}

func TestConfiguredStreamsWaitForBackupsThatMayHaveThem(t *testing.T) {
	virtualtest.Case(t, "not mounted", func(t *testing.T) {
		s := startConfigured(t, t.TempDir()+"/absent", "", configuredOrders)
		s.statusHas("Stream ORDERS is missing", "the backups cannot be read")
		s.has("ORDERS", nil)
		s.bucket = t.TempDir()
		s.MustChange(s.withStreams("", configuredOrders))
		s.statusHas("nothing needs attention")
		s.must("CONSUMER.INFO.ORDERS.billing", "")
	})
	virtualtest.Case(t, "an export", func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "read_only: true", configuredOrders)
		s.statusHas("Stream ORDERS is missing", "read_only")
		s.has("ORDERS", nil)
	})
}

func TestStatusAfterAPipelinesChange(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const changed = "ORDERS { max_msgs: 9 }"
		s := startConfigured(t, t.TempDir(), "", "ORDERS { max_msgs: 5 }")
		s.statusHas("nothing needs attention")
		s.apply(nil, s.declaring(changed)+"--safe", 0)
		s.statusHas("Next: If the present settings are right, as after a pipeline's change, give the servers a file", "The command would undo a pipeline's change")
		s.MustChange(s.withStreams("", changed))
		s.statusHas("nothing needs attention")
	})
}

func TestStatusSaysHowTheFileDiffers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", configuredOrders+", GONE {}, FIXED { consumers { c {} } }")
		change := func(streams string) { s.MustChange(s.withStreams("", streams)) }
		s.publish("ORDERS", 3, "order")
		const orders = `ORDERS { description: "a -- b", max_msgs: 5, max_age: "24h", consumers { billing { ack_wait: "1m", metadata { weir.retry_after: "1s" } }, audit {} } }`
		change(orders + `, FIXED { storage: memory, consumers { c { metadata { weir.fair_by: "subject:1" } } } }`)
		out := s.statusHas("Stream ORDERS differs from the configuration", "max_age is not set, and 24h in the file; max_msgs is unlimited, and 5 in the file",
			"Consumer ORDERS > billing differs", `ack_wait is 30s, and 1m in the file; metadata weir.retry_after is not set, and "1s" in the file`,
			"can not change storage type", "weir.fair_by cannot be updated")
		s.has("ORDERS", words{"order": 3})
		s.has("GONE", words{})
		s.must("CONSUMER.INFO.ORDERS.audit", "")
		s.follow(expectOutput(t, 0, out, 0, "weir apply refuses the file because of stream FIXED"), 0)
		change(orders)
		s.follow(s.statusHas("which can delete data", "--dry-run"), 1)
		s.statusHas("nothing needs attention")

		// A stream is created as soon as its obstacle is gone.
		change("OTHER { subjects: GONE }")
		s.statusHas("Stream OTHER is missing", "subjects overlap")
		s.must("STREAM.DELETE.GONE", "")
		s.statusHas("nothing needs attention")
		s.has("OTHER", words{})

		// What the API answers can stand in the file.
		var stream, consumer json.RawMessage
		s.ask("STREAM.INFO.ORDERS", "", &stream)
		s.ask("CONSUMER.INFO.ORDERS.billing", "", &consumer)
		s.must("CONSUMER.DELETE.ORDERS.billing", "")
		change("ORDERS { include '" + writeConf(t, string(stream)) + "', consumers { billing { include '" + writeConf(t, string(consumer)) + "' } } }")
		s.statusHas("nothing needs attention")
		var info api.ConsumerInfo
		if !s.ask("CONSUMER.INFO.ORDERS.billing", "", &info) || info.Config.AckWait != time.Minute || info.Config.AckPolicy != api.AckExplicit {
			t.Errorf("the consumer is %+v", info.Config)
		}
	})
}

// Between a reload and weir apply, the server compares its streams with the file again and again.
// Allocations stand for the work of that, because virtual time does not show it.
func TestStreamsThatDifferKeepNoServerBusy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var streams strings.Builder
		for i := range 40 {
			fmt.Fprintf(&streams, `S%d { storage: memory, max_age: "1h" }, `, i)
		}
		s := startConfigured(t, t.TempDir(), "", streams.String())
		idleAllocations := func() uint64 {
			var before, after runtime.MemStats
			time.Sleep(15 * time.Second)
			runtime.ReadMemStats(&before)
			time.Sleep(20 * time.Second)
			runtime.ReadMemStats(&after)
			return after.Mallocs - before.Mallocs
		}
		equal := idleAllocations()
		s.MustChange(s.withStreams("", strings.ReplaceAll(streams.String(), "1h", "2h")))
		differing := idleAllocations()
		s.statusHas("differ")
		if differing > 3*equal {
			t.Errorf("an idle server allocates %d times while the file differs, and %d times otherwise", differing, equal)
		}
	})
}

func TestCheckReportsFaultsOfStreams(t *testing.T) {
	for text, faults := range map[string][]string{
		"jetstream { streams {\nA { max_mgs: 1 }\nB { retention: queue }\nC { max_age: 2m }\nD { name: E }\nF { max_msg_size: 4GB }\n}\nkey_value { 'a.b' { history: 65 } } }": {
			`:2: unknown key "max_mgs" in block A; did you mean max_msgs?`, `:3: key "retention" must be limits, interest or workqueue`, `:4: key "max_age" is the number 2000000`,
			`:5: block "D" has another name`, `:6: key "max_msg_size" is out of range`, `:8: bucket "a.b" must have a history`, `:8: bucket "a.b" may have only`,
		},
		"jetstream { streams { A {} }\nstreams { B {}\nB { consumers { c {} }\nconsumers { d {} } } } }": {
			`:2: key "streams" is given twice`, `:3: key "B" is given twice`, `:4: key "consumers" is given twice`,
		},
		"jetstream { key_value { a {} } }\njetstream: enabled":                           {`:2: key "jetstream" is given twice`},
		"accounts { A { jetstream { streams { S {} }\nstreams: 3 } } }":                  {`:2: key "streams" is given twice`},
		"jetstream { streams { Q { retention: workqueue, consumers { a {}\nb {} } } } }": {`:2: consumer "b": on a work queue`},
		"jetstream { streams { KV_a {} }\nkey_value { a {} } }":                          {`:2: stream "KV_a" is defined twice`},
		"accounts { A { jetstream: enabled } }\njetstream { streams { S {} } }":          {`:2: stream "S" belongs in the jetstream block of an account`},
		"jetstream: enabled\naccounts { A { jetstream { max_streams { S {} } } } }":      {`:2: key "max_streams" must be an integer`},
		"jetstream { streams {\nA { subjects: 'a.>' }\nB { subjects: a.b }\nC { replicas: 3 }\n'D.E' {}\nF { consumers {\nc { metadata { weir.retry_after: soon } } } } } }, port: 4222": {
			`:3: stream "B": its subjects overlap with those of stream A`, `:4: stream "C": replicas > 1`, `:5: stream "D.E": stream name`, `:7: consumer "c": weir.retry_after`,
		},
	} {
		h := newHarness()
		status := h.env.run([]string{"-t", "-c", writeConf(t, text)})
		expectOutput(t, status, h.stderr.String(), 1, faults...)
	}
}

func TestStatusLeadsToALateTakeover(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		text := fmt.Sprintf("jetstream { store_dir: %q, streams { PURGED { subjects: purged } } }\n", dir)
		onDisk := func(c *config.Config) { c.JetStream.InMemory = false }
		servertest.StartReloaded(t, text, onDisk).Shutdown()
		packed, err := os.ReadFile("../../internal/store/natsstore/testdata/2.15.4/killed.tar.s2")
		if err == nil {
			packed, err = s2.Decode(nil, packed)
		}
		if err != nil {
			t.Fatal(err)
		}
		for r := tar.NewReader(bytes.NewReader(packed)); ; {
			h, err := r.Next()
			if err != nil {
				break
			}
			if h.Typeflag == tar.TypeReg {
				path := filepath.Join(dir, h.Name)
				data, err := io.ReadAll(r)
				err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o600))
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		start := func() (*servertest.Reloaded, string) {
			s := servertest.StartReloaded(t, text, onDisk)
			time.Sleep(6 * time.Second)
			_, out := weirStatus(t, "--all", "--server", s.ClientURL())
			return s, oneLine(out)
		}
		s, out := start()
		expectOutput(t, 0, out, 0, "has not taken over the streams of nats-server", "weir takeover --again -c FILE")
		s.Shutdown()
		h := newHarness()
		expectOutput(t, h.env.run([]string{"takeover", "--again", "-c", writeConf(t, text)}), h.stderr.String(), 0)
		if s, out = start(); strings.Contains(out, "has not taken over") || !s.Log.Has("took over stream $G > PURGED") {
			t.Errorf("%s\n%s", out, s.Log.All())
		}
	})
}

func TestPrintedCommandChangesOnlyWhatIsListed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S { duplicate_window: "1h", consumers { c { max_ack_pending: 5, max_batch: 3 }, d {} } }, SHORT { duplicate_window: "1h" }`)
		s.MustChange(s.withStreams("", `S { max_msgs: 7, consumers { c { max_deliver: 3 }, d {} } }, SHORT { max_age: "10m" }`))
		s.follow(s.statusHas("duplicate_window is 1h, and 2m in the file; max_age"), 1)
		s.statusHas("nothing needs attention")
		var stream api.StreamInfo
		var consumer api.ConsumerInfo
		s.ask("STREAM.INFO.S", "", &stream)
		s.ask("CONSUMER.INFO.S.c", "", &consumer)
		if c := consumer.Config; stream.Config.Duplicates != time.Hour || c.MaxAckPending != 5 || c.MaxRequestBatch != 3 {
			t.Errorf("%+v\n%+v", stream.Config, c)
		}

		// A consumer that is deleted stays so.
		s.must("CONSUMER.DELETE.S.d", "")
		s.statusHas("Consumer S > d is missing", "it was deleted")
	})
}

func TestCheckOfAReloadReportsFaultsOfStreams(t *testing.T) {
	h := newHarness()
	status := h.env.run([]string{"-t", "-c", writeConf(t, "jetstream {}"), "--test_reload", writeConf(t, "jetstream { streams { C { replicas: 3 } } }")})
	expectOutput(t, status, h.stderr.String(), 1, `stream "C": replicas > 1`)
}

func TestPrintedCommandKeepsTheMessagesOfAMissingConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const rest = "retention: interest, consumers { a { filter_subject: other }, b {} } }"
		s := startConfigured(t, t.TempDir(), "", "S { max_consumers: 1, "+rest)
		s.publish("S", 3, "order")
		s.MustChange(s.withStreams("", "S { max_consumers: null, "+rest))
		s.follow(s.statusHas("Consumer S > b is missing", "Stream S has limits retention until its consumers exist"), 1)
		s.statusHas("nothing needs attention")
		s.has("S", words{"order": 3})
	})
}

// The file has lost the stream while the server was stopped.
func TestStatusNamesAStreamThatWaitsInVain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "")
		s.must("STREAM.CREATE.S", `{"name": "S", "metadata": {"_weir.awaiting.messages": "yes"}}`)
		s.statusHas("Stream S takes no messages", "add it again")
		s.MustChange(s.withStreams("", "S {}"))
		s.statusHas("nothing needs attention")
		s.publish("S", 1, "order")
	})
}
