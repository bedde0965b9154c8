package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// awaitsDead is a consumer's option that is refused until the stream DEAD exists.
const awaitsDead = "metadata { weir.dead_letter: DEAD }"

func wantPending(t *testing.T, js jetstream.JetStream, stream, consumer string, want uint64) {
	t.Helper()
	c, err := js.Consumer(t.Context(), stream, consumer)
	if err != nil {
		t.Fatalf("%s > %s: %v", stream, consumer, err)
	}
	if got := c.CachedInfo().NumPending; got != want {
		t.Errorf("%s > %s has %d of %d messages", stream, consumer, got, want)
	}
}

func wantFinished(t *testing.T, js jetstream.JetStream, stream string, retention jetstream.RetentionPolicy) {
	t.Helper()
	s, err := js.Stream(t.Context(), stream)
	if err != nil {
		t.Fatal(err)
	}
	if c := s.CachedInfo().Config; c.Retention != retention || strings.Contains(fmt.Sprint(c.Metadata), "awaiting") {
		t.Errorf("%s has retention %v and metadata %v", stream, c.Retention, c.Metadata)
	}
}

func createAsUser(t *testing.T, js jetstream.JetStream, name string, retention jetstream.RetentionPolicy) {
	t.Helper()
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Retention: retention}); err != nil {
		t.Fatal(err)
	}
}

// configuredServers is configuredCluster with one file, and without a cluster for one server.
func configuredServers(t *testing.T, n int, streams string) *servertest.Cluster {
	c := configuredCluster(t, n, []string{streams, streams, streams}[:n]...)
	if n == 1 {
		c.Configs[0], _, _ = strings.Cut(c.Configs[0], "cluster {")
	}
	return c
}

func killAndStartAll(c *servertest.Cluster) {
	for i := range c.Servers {
		c.Kill(i)
	}
	c.StartAll()
}

func TestRefusedConsumerMissesNothing(t *testing.T) {
	for _, n := range []int{1, 3} {
		virtualtest.Case(t, fmt.Sprint(n, " servers"), func(t *testing.T) {
			c := configuredServers(t, n, fmt.Sprintf(`
				Q1 { retention: workqueue }, Q2 { retention: workqueue }, Q3 { retention: workqueue }, Q4 { retention: interest }
				SOURCE { %[1]s, retention: interest, sources: [{name: Q1}], consumers { late { %[2]s } } }
				MIRROR { %[1]s, retention: interest, mirror { name: Q2 }, consumers { late { %[2]s } } }
				SECOND { %[1]s, retention: interest, consumers { first { filter_subject: other }, late { %[2]s } } }
				NEW_SOURCE { %[1]s, retention: interest, sources: [{name: Q3}], consumers { late { deliver_policy: new, %[2]s } } }
				NEW_MIRROR { %[1]s, mirror { name: Q4 }, consumers { late { deliver_policy: new, %[2]s } } }
				NEW { %[1]s, consumers { late { deliver_policy: new, %[2]s } } }
				LAST { %[1]s, consumers { late { deliver_policy: last, %[2]s } } }
				OPEN { %[1]s, consumers { first { deliver_policy: new }, late { %[2]s } } }
				JOBS { %[1]s, retention: workqueue, consumers { late { %[2]s } } }, AUDIT { mirror { name: JOBS } }`,
				fmt.Sprint("replicas: ", n), awaitsDead))
			c.StartAll()
			time.Sleep(10 * time.Second)
			_, js := c.Connect(0)
			acked := map[string]uint64{"NEW": 0, "LAST": 0, "JOBS": 0}
			for range 3 {
				for _, subject := range []string{"Q1", "Q2", "Q3", "Q4", "SECOND", "OPEN"} {
					servertest.Publish(t.Context(), t, js, subject)
				}
				for subject := range acked {
					if _, err := js.Publish(t.Context(), subject, nil); err == nil {
						acked[subject]++
					}
				}
			}
			time.Sleep(5 * time.Second)
			killAndStartAll(c)
			time.Sleep(10 * time.Second)
			_, js = c.Connect(n - 1)
			createAsUser(t, js, "DEAD", jetstream.LimitsPolicy)
			time.Sleep(15 * time.Second)
			for _, name := range []string{"SOURCE", "MIRROR", "SECOND", "NEW_SOURCE", "NEW_MIRROR", "OPEN"} {
				wantPending(t, js, name, "late", 3)
			}
			for name, before := range acked {
				servertest.Publish(t.Context(), t, js, name)
				wantPending(t, js, name, "late", before+1)
			}
			for _, name := range []string{"Q4", "SOURCE", "MIRROR", "SECOND", "NEW_SOURCE"} {
				wantFinished(t, js, name, jetstream.InterestPolicy)
			}
			if c.Logged("differs")+c.Logged("cannot be finished") > 0 {
				t.Error("the log has a false warning")
			}
		})
	}
}

func TestUnfinishedStreamsAndTheirUsers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const waits = " { retention: interest, consumers { late { " + awaitsDead + " } } }\n"
		s := servertest.StartReloaded(t, "jetstream { streams { AGAIN"+waits+"CORRECTED"+waits+"REPLACED"+waits+"} }")
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		servertest.Publish(t.Context(), t, js, "AGAIN")
		servertest.Publish(t.Context(), t, js, "CORRECTED")
		createAsUser(t, js, "AGAIN", jetstream.InterestPolicy) // as a program does at its start
		if _, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "AGAIN", Retention: jetstream.InterestPolicy}); err != nil {
			t.Fatal(err)
		}
		if err := js.DeleteStream(t.Context(), "REPLACED"); err != nil {
			t.Fatal(err)
		}
		createAsUser(t, js, "REPLACED", jetstream.LimitsPolicy)
		s.MustChange("jetstream { streams { AGAIN" + waits + "CORRECTED {}, DEAD {}, REPLACED" + waits + "} }")
		time.Sleep(10 * time.Second)
		wantPending(t, js, "AGAIN", "late", 1)
		wantFinished(t, js, "AGAIN", jetstream.InterestPolicy)
		wantFinished(t, js, "REPLACED", jetstream.LimitsPolicy)
		wantFinished(t, js, "CORRECTED", jetstream.LimitsPolicy)
		servertest.UntilCopied(t.Context(), t, js, "CORRECTED", 1)
	})
}

// The other servers still have the file with the consumers of the deleted stream.
func TestFormerFileDoesNotFinishARecreatedStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := configuredServers(t, 3, "S { retention: interest, consumers { former {} } }")
		c.StartAll()
		time.Sleep(10 * time.Second)
		_, js := c.Connect(1)
		if err := js.DeleteStream(t.Context(), "S"); err != nil {
			t.Fatal(err)
		}
		c.Stop(0)
		c.Configs[0] = strings.Replace(c.Configs[0], "former {}", "late { "+awaitsDead+" }", 1)
		c.Start(0)
		time.Sleep(20 * time.Second)
		servertest.Publish(t.Context(), t, js, "S")
		createAsUser(t, js, "DEAD", jetstream.LimitsPolicy)
		time.Sleep(10 * time.Second)
		wantPending(t, js, "S", "late", 1)
		wantFinished(t, js, "S", jetstream.InterestPolicy)
	})
}

func TestFirstClientFindsAStreamFinished(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.LaunchReloaded(t, "jetstream { streams { S { retention: interest, consumers { c { deliver_policy: new } } } } }")
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		if _, err := js.Publish(t.Context(), "S", nil, jetstream.WithRetryAttempts(0)); err != nil || s.Log.Has("has not created all") {
			t.Fatalf("%v\n%s", err, s.Log.All())
		}
		wantPending(t, js, "S", "c", 1)
		wantFinished(t, js, "S", jetstream.InterestPolicy)
	})
}

func TestWaitingCopyHoldsTheMessagesOfItsOrigin(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, "jetstream {}")
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		createAsUser(t, js, "EVENTS", jetstream.InterestPolicy)
		s.MustChange("jetstream { streams { COPY { sources: [{name: EVENTS}], consumers { all {}, late { deliver_policy: new, " + awaitsDead + " } } } } }")
		time.Sleep(time.Minute)
		servertest.Publish(t.Context(), t, js, "EVENTS")
		time.Sleep(time.Minute)
		createAsUser(t, js, "DEAD", jetstream.LimitsPolicy)
		time.Sleep(10 * time.Second)
		wantPending(t, js, "COPY", "all", 1)
		wantPending(t, js, "COPY", "late", 1)
	})
}

// Both queues exist, and have a backlog. The file adds copies and a worker. Some are refused at
// first, which delays only the copies of the same messages.
func TestCopyLeavesAQueuesBacklogToItsOtherReaders(t *testing.T) {
	for _, n := range []int{1, 3} {
		virtualtest.Case(t, fmt.Sprint(n, " servers"), func(t *testing.T) {
			const before = "JOBS { subjects: [a, b], retention: workqueue }, ORDERS { retention: workqueue }, TAKEN {}"
			c := configuredServers(t, n, before)
			c.StartAll()
			time.Sleep(10 * time.Second)
			_, js := c.Connect(0)
			for _, subj := range []string{"a", "b", "ORDERS"} {
				servertest.Publish(t.Context(), t, js, subj)
			}
			for i := range n {
				c.Configs[i] = strings.Replace(c.Configs[i], before, `AUDIT { mirror { name: JOBS, filter_subject: a }, consumers { c {} } }
					JOBS { subjects: [a, b], retention: workqueue, consumers { c { filter_subject: a, `+awaitsDead+` } } }
					OTHERS { sources: [{name: JOBS, filter_subject: b}], consumers { c {} } }
					FIRST { sources: [{name: ORDERS}], consumers { c {} } }
					REFUSED { subjects: TAKEN, sources: [{name: ORDERS}, {name: JOBS, filter_subject: a}], consumers { c { filter_subject: ORDERS } } }
					SECOND { sources: [{name: ORDERS}], consumers { c { deliver_policy: new, `+awaitsDead+` } } }`, 1)
			}
			for range 2 {
				killAndStartAll(c)
				time.Sleep(10 * time.Second)
			}
			_, js = c.Connect(0)
			wantPending(t, js, "OTHERS", "c", 1)
			if err := js.DeleteStream(t.Context(), "TAKEN"); err != nil {
				t.Fatal(err)
			}
			createAsUser(t, js, "DEAD", jetstream.LimitsPolicy)
			time.Sleep(20 * time.Second)
			for _, name := range []string{"AUDIT", "JOBS", "FIRST", "REFUSED", "SECOND"} {
				wantPending(t, js, name, "c", 1)
			}
		})
	}
}

func TestOnlyItsBlockEndsTheWaitOfAStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, "jetstream { streams { S { retention: interest, consumers { c { deliver_policy: new, "+awaitsDead+" } } } } }")
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		if _, err := js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "S", Retention: jetstream.InterestPolicy}); err != nil {
			t.Fatal(err)
		}
		s.MustChange("jetstream {}")
		time.Sleep(10 * time.Second)
		if _, err := js.Publish(t.Context(), "S", nil); err == nil {
			t.Error("the update or the reload has ended the wait")
		}
		s.MustChange("jetstream { streams { S {} } }")
		time.Sleep(time.Second)
		servertest.Publish(t.Context(), t, js, "S")
		wantFinished(t, js, "S", jetstream.LimitsPolicy)
	})
}

// OLD is as 0.8.0 has left it, which also lets it wait with a limit.
func TestWaitingInterestStreamRefusesMessagesOnlyAtItsLimit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, "jetstream {}")
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		create := func(cfg jetstream.StreamConfig) {
			cfg.MaxMsgs = 3
			if _, err := js.CreateStream(t.Context(), cfg); err != nil {
				t.Fatal(err)
			}
		}
		create(jetstream.StreamConfig{Name: "OLD", Metadata: map[string]string{"_weir.awaiting.interest": "yes"}})
		const waits = " { retention: interest, max_msgs: 3, consumers { late { " + awaitsDead + " } } }\n"
		s.MustChange("jetstream { streams { OLD" + waits + "NEW" + waits + "} }")
		time.Sleep(time.Second)
		create(jetstream.StreamConfig{Name: "NEW", Retention: jetstream.InterestPolicy}) // as a program does at its start
		for _, name := range []string{"OLD", "NEW"} {
			for range 3 {
				servertest.Publish(t.Context(), t, js, name)
			}
			if _, err := js.Publish(t.Context(), name, nil); err == nil {
				t.Errorf("%s has pushed out a message", name)
			}
		}
		createAsUser(t, js, "DEAD", jetstream.LimitsPolicy)
		time.Sleep(10 * time.Second)
		for _, name := range []string{"OLD", "NEW"} {
			wantPending(t, js, name, "late", 3)
			wantFinished(t, js, name, jetstream.InterestPolicy)
			servertest.Publish(t.Context(), t, js, name) // it discards old messages again
		}
	})
}

func TestFullStreamThatWaitsPutsOffItsSchedules(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, `jetstream { streams { S { subjects: [order, click, later], retention: interest,
			max_msgs: 3, allow_msg_schedules: true, allow_atomic: true, consumers { late { filter_subject: order, `+awaitsDead+` } } } } }`)
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		servertest.Publish(t.Context(), t, js, "order")
		servertest.Publish(t.Context(), t, js, "click")
		if _, err := js.Publish(t.Context(), "later", nil, jetstream.WithScheduleAt(time.Now().Add(time.Second)), jetstream.WithScheduleTarget("order")); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(t.Context(), "click", nil); err == nil {
			t.Error("a click has pushed out the order")
		}
		batch := nats.Header{"Nats-Batch-Id": {"b"}, "Nats-Batch-Sequence": {"1"}, "Nats-Batch-Commit": {"1"}}
		if _, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "click", Header: batch}); !strings.Contains(fmt.Sprint(err), "maximum messages") {
			t.Errorf("a batch gets %v", err)
		}
		time.Sleep(30 * time.Second)
		createAsUser(t, js, "DEAD", jetstream.LimitsPolicy)
		time.Sleep(30 * time.Second)
		wantPending(t, js, "S", "late", 2)
	})
}

func TestInterestStreamWaitsForARefusedCopyUntilItIsHalfFull(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, "jetstream { streams { TAKEN {} } }")
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		s.MustChange(`jetstream { streams { A { retention: interest, max_msgs: 7 }, B { retention: interest, max_msgs: 6 }
			COPY { subjects: TAKEN, sources: [{name: A}, {name: B}] } } }`)
		time.Sleep(10 * time.Second)
		for range 3 {
			servertest.Publish(t.Context(), t, js, "A")
			servertest.Publish(t.Context(), t, js, "B")
		}
		time.Sleep(10 * time.Second)
		wantFinished(t, js, "B", jetstream.InterestPolicy)
		if err := js.DeleteStream(t.Context(), "TAKEN"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		servertest.UntilCopied(t.Context(), t, js, "COPY", 3)
	})
}

func TestRefusedCopyStopsNoPublisher(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, `jetstream { streams { ARCHIVE { mirror { name: S }, max_bytes: 1000TB }
			S { subjects: [order, click], retention: interest, max_msgs: 200, consumers { billing { filter_subject: order } } } } }`)
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		time.Sleep(time.Minute)
		servertest.Publish(t.Context(), t, js, "order")
		for range 300 {
			servertest.Publish(t.Context(), t, js, "click")
			time.Sleep(time.Millisecond)
		}
		wantPending(t, js, "S", "billing", 1)
	})
}

func TestWaitingInterestStreamKeepsMessagesAtTheLimitOfASubject(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const waits = "retention: interest, consumers { late { " + awaitsDead + " } } }\n"
		s := servertest.StartReloaded(t, "jetstream { streams { S { max_msgs_per_subject: 3, "+waits+"VALUES { max_msgs_per_subject: 1, "+waits+"} }")
		js, _ := jetstream.New(servertest.Connect(t, s.Server, ""))
		for range 3 {
			servertest.Publish(t.Context(), t, js, "S")
			servertest.Publish(t.Context(), t, js, "VALUES") // a newer value takes the place of the older one
		}
		if _, err := js.Publish(t.Context(), "S", nil); err == nil {
			t.Error("S has pushed out a message")
		}
		createAsUser(t, js, "DEAD", jetstream.LimitsPolicy)
		time.Sleep(10 * time.Second)
		wantPending(t, js, "S", "late", 3)
		servertest.Publish(t.Context(), t, js, "S") // it discards old messages again
	})
}
