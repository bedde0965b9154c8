package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/configured"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/server"
)

// alone returns the flag for a file that has nothing but a jetstream block.
func alone(t *testing.T, block string) string {
	return "-c " + writeConf(t, "jetstream { "+block+" }") + " "
}

func TestApplyInAPipeline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "GONE {}, S { consumers { old {} } }")
		s.publish("S", 3, "order")
		file := alone(t, "streams { S { max_msgs: 1, description: new }, NEW {} }")
		var plan struct {
			configured.Plan
			NotInFile []string `json:"not_in_file"`
		}
		out := s.apply(nil, file+"--dry-run --json --exit-code", 2)
		if err := json.Unmarshal([]byte(out), &plan); err != nil || len(plan.Steps) != 3 || plan.Steps[2].Deletes == "" ||
			plan.Changes[0].Size.Messages != 3 || strings.Join(plan.NotInFile, ",") != "GONE,S > old" {
			t.Fatalf("%v:\n%s", err, out)
		}
		s.apply(nil, file+"--dry-run", 0, "(can delete messages); the stream has 3 messages", "the file lacks them: GONE, S > old.")
		s.apply(nil, file+"--dry-run --safe", 1, "--safe changes nothing because of step 3")
		s.apply(nil, file+"--safe --exit-code", 1, "--safe changes nothing because of step 3")
		s.has("NEW", nil)
		s.has("S", words{"order": 3})
		s.apply(nil, file+"--force --exit-code --account APP", 2, "Applied stream S.")
		s.apply(nil, file+"--safe --exit-code --account $G", 0, "Nothing to change.")
		s.apply(nil, file+"--safe --account Shop", 1, "no streams of account Shop")
		s.apply(nil, alone(t, "max_streams: 9, streams { LIMITED {} }")+"--safe", 0, "Applied stream LIMITED.")
	})
}

func TestApplyLeavesADeletionUndoneWhileACopyIsBehind(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "S {}")
		s.publish("S", 20, "order")
		const lower = "S { max_msgs: 5 }, OLD { mirror { name: S }, discard: new, max_msgs: "
		s.apply(nil, s.declaring(lower+"10 }")+"--force --wait 5s", 1, "Waiting: OLD ", "after 5s of --wait", "the remaining 1 step")
		s.has("S", words{"order": 20})
		s.applies(lower + "20 }")
		s.has("S", words{"order": 5})
		s.has("OLD", words{"order": 20})
	})
}

func TestApplyPrintsTheWarningsOfTheFile(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "")
		file := alone(t, `streams { S { subjects: "a.b,a.c", "max_age": 604800000, consumers { w { "ack_wait": 30000 }, v { ack_wait: 5000000000 } } } }`)
		if out := s.apply(nil, file+"--dry-run", 0, "comma", `write "30000ms" or "30000s"`, `write "604800000ms"`, "is 158 years"); strings.Contains(out, "store_dir") {
			t.Error(out)
		}
		s.apply(nil, alone(t, `streams { S { "max_age": "30000000000" } }`), 1, "remove the quotes")
	})
}

func TestApplyCreatesACopyOfAQueueAfterItsWorkers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "")
		const rest = "subjects: [Q, R], retention: workqueue, consumers { v { filter_subject: R }, w { filter_subject: Q } } }, DONE { mirror { name: Q } }"
		s.apply(nil, s.declaring("Q { max_consumers: 1, "+rest)+"--safe", 1, "maximum consumers")
		s.has("DONE", nil)
		s.publish("Q", 3, "job")
		s.applies("Q { max_consumers: null, " + rest)
		s.comesTo("DONE", "job", words{"job": 3})
		s.has("Q", words{"job": 3})
	})
}

func TestApplyGoesOnAfterARefusal(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "A {}")
		s.apply(nil, s.declaring(`A { subjects: [A, b] }, BIG { max_bytes: 1000TB }
			S { retention: interest, max_msgs: 9, consumers { w {} } }, OLD { mirror { name: S }, max_bytes: 1000TB }`)+"--safe",
			1, "stream BIG: ", "stream OLD: ", "the remaining 3 steps")
		s.publish("b", 1, "order")
		s.publish("S", 2, "order")
		s.has("S", words{"order": 2})
	})
}

func TestInterestStreamOfAFailedRunLosesNothing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "")
		const streams = "streams { S { retention: interest, max_msgs: 3 }, OLD { mirror { name: S }, max_bytes: "
		s.apply(nil, alone(t, streams+"1000TB } }")+"--safe", 1, "stream OLD: ")
		s.publish("S", 3, "order")
		if m, err := s.app.Request("S", nil, time.Second); err != nil || !strings.Contains(string(m.Data), "maximum messages") {
			t.Errorf("a fourth message is not refused: %v", err)
		}
		s.statusHas("Stream S has limits retention", "run weir apply again")
		s.apply(nil, alone(t, streams+"1000TB } }")+"--force", 1, "stream OLD: ")
		s.statusHas("Stream S has limits retention")
		s.apply(nil, alone(t, "streams { S { retention: interest } }")+"--safe", 1, "can delete messages; the stream has 3 messages")
		s.apply(nil, alone(t, streams+"1MB } }")+"--force", 0, "Applied stream S.")
		s.comesTo("OLD", "order", words{"order": 3})
		basetest.Until(t, "the mirror has confirmed the orders", func() bool { return len(s.words("S")) == 0 })
		s.publish("S", 1, "order")
		time.Sleep(2 * time.Minute) // the status remembers the refused message for a while
		s.statusHas("nothing needs attention")
		if out := s.apply(nil, alone(t, streams+"1MB } }")+"--safe", 0, "Nothing to change."); strings.Contains(out, api.AwaitingApply) {
			t.Error(out)
		}
	})
}

// A stream that keeps its messages gets its new subject. A work queue would drop them.
func TestRefusedCopyHoldsBackOnlyAnOriginThatDrops(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "A {}, Q { retention: workqueue }")
		s.apply(nil, s.declaring(`A { subjects: [A, b], max_bytes: 1MB }, OLD { mirror { name: A }, max_bytes: 1000TB }
			Q { retention: workqueue, subjects: [Q, r] }, DONE { mirror { name: Q }, max_bytes: 1000TB }`)+"--force",
			1, "stream OLD: ", "stream DONE: ", "the remaining 4 steps")
		s.publish("b", 1, "order")
	})
}

func TestRefusedConsumerOfACopyHoldsBackTheNewSubject(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const copies = "C { retention: interest, sources: [{name: Q}], max_consumers: 1, consumers { old { filter_subject: Q }"
		s := startConfigured(t, t.TempDir(), "", "Q {}, "+copies+" } }")
		s.apply(nil, s.declaring("Q { subjects: [Q, sms] }, "+copies+", sms { filter_subject: sms } } }")+"--safe", 1, "the remaining 2 steps")
		if _, err := s.app.Request("sms", nil, time.Second); err == nil {
			t.Error("Q takes a message that its copy drops")
		}
	})
}

// limitAccount reloads the server with limits for the application, and without declared streams.
func (s *site) limitAccount(limits string) {
	s.MustChange(strings.Replace(s.withStreams("", ""), "APP { jetstream {", "APP { jetstream { "+limits+",", 1))
}

func TestApplyMakesRoomInAnAccount(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "")
		s.limitAccount("max_file: 100KB")
		apply := func(streams string) { s.apply(nil, alone(t, "streams { "+streams+" }")+"--force", 0) }
		apply("A { max_bytes: 80KB }")
		s.apply(nil, alone(t, "streams { A { max_bytes: 40KB }, OLD { mirror { name: A }, max_bytes: 40KB } }")+"--force", 1, "first apply a file with only that change")
		apply("A { max_bytes: 40KB }")
		apply("A { max_bytes: 40KB }, OLD { mirror { name: A }, max_bytes: 40KB }")
		apply("B { max_bytes: 50KB }, A { max_bytes: 10KB }")
		apply("OLD { max_bytes: 80KB }, B { max_bytes: 10KB }")
		s.apply(nil, alone(t, "streams { C { max_bytes: 1KB } }")+"--force", 1, "insufficient storage")
	})
}

func TestLowerMaxBytesWaitsForItsArchive(t *testing.T) {
	for name, files := range map[string][2]string{
		"no limit before":               {"O {}", "OLD { mirror { name: O }, max_bytes: 1TB }"},
		"another stream wants the room": {"O { max_bytes: 80KB }", "B { max_bytes: 40KB }, OLD { mirror { name: O }, max_bytes: 50KB }"},
		"the archive cannot grow":       {"O { max_bytes: 80KB }, OLD { mirror { name: O }, max_bytes: 20KB }", "OLD { mirror { name: O }, max_bytes: 1TB }"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startConfigured(t, t.TempDir(), "", "")
			s.limitAccount("max_file: 100KB")
			s.apply(nil, alone(t, "streams { "+files[0]+" }")+"--force", 0)
			order := strings.Repeat("x", 1000)
			s.publish("O", 10, order)
			s.apply(nil, alone(t, "streams { O { max_bytes: 30KB }, "+files[1]+" }")+"--force", 1, "stream OLD: ")
			s.publish("O", 50, order)
			s.has("O", words{order: 60})
		})
	}
}

// The account refuses every update that still has the old limit.
func TestLowerMaxBytesGoesWithOtherUpdates(t *testing.T) {
	for limit, first := range map[string]string{"max_bytes_required: true": "", "max_file: 50KB": "max_bytes: 80KB"} {
		virtualtest.Case(t, limit, func(t *testing.T) {
			const archive = "OLD { mirror { name: O }, max_bytes: 10KB }, "
			s := startConfigured(t, t.TempDir(), "", archive+"O { "+first+" }")
			s.publish("O", 40, strings.Repeat("x", 1000))
			s.limitAccount(limit)
			s.apply(nil, alone(t, "streams { "+archive+"O { max_bytes: 30KB, description: orders, subjects: [O, P] } }")+"--force", 0, "Applied stream O.")
		})
	}
}

// Steps of other streams and of consumers lie between the refused update and the lower limit.
func TestOldMaxBytesStopsNoRelatedStep(t *testing.T) {
	const (
		mirror = ", OLD { mirror { name: O }, "
		reader = "O { retention: interest, consumers { c { filter_subjects: "
	)
	for name, files := range map[string][2]string{
		"a mirror":          {"O {}" + mirror + "}", "O { max_bytes: 30KB, description: a }" + mirror + "max_bytes: 35KB, description: b }"},
		"consumer limits":   {"O { consumer_limits { max_ack_pending: 1 } }", "O { max_bytes: 30KB, consumer_limits { max_ack_pending: 9 }, consumers { c { max_ack_pending: 9 } } }"},
		"the origin":        {"O { max_bytes: 1MB }" + mirror + "max_msgs: 40 }", "O { subjects: [O, P] }" + mirror + "max_bytes: 35KB, max_msgs: 99 }"},
		"a wider filter":    {reader + "[O] } } }", reader + "[O, P] } }, subjects: [O, P], max_bytes: 30KB, description: a }"},
		"a narrower filter": {reader + "[O, P] } }, subjects: [O, P] }", reader + "[O] } }, subjects: [O], max_bytes: 30KB }"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startConfigured(t, t.TempDir(), "", files[0])
			order := strings.Repeat("x", 1000)
			s.publish("O", 40, order)
			if strings.Contains(files[0], mirror) {
				s.comesTo("OLD", order, words{order: 40})
			}
			s.limitAccount("max_bytes_required: true")
			file := alone(t, "streams { "+files[1]+" }")
			s.apply(nil, file+"--force", 0, "with its lower limits")
			s.apply(nil, file+"--dry-run --exit-code", 0)
		})
	}
}

// The archive's higher max_msgs is refused with either max_bytes. More messages must not come yet.
func TestRefusedUpdateStaysBeforeAStepThatNeedsIt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "O {}, OLD { mirror { name: O }, max_msgs: 60, max_bytes: 80KB }")
		order := strings.Repeat("x", 1000)
		s.publish("O", 60, order)
		s.comesTo("OLD", order, words{order: 60})
		s.limitAccount("max_file: 50KB")
		s.apply(nil, alone(t, "streams { O { subjects: [O, P] }, OLD { mirror { name: O }, max_msgs: 99, max_bytes: 55KB } }")+"--force", 1, "the remaining 3 steps")
	})
}

func TestEarlyLowerLimitsWaitForCopies(t *testing.T) {
	const full = "OLD { mirror { name: O }, discard: new, max_msgs: 1 }"
	for name, c := range map[string]struct{ before, after, says string }{
		"a new archive":  {"", "OLD { mirror { name: O } }", "first apply a file"},
		"a new source":   {"OLD { max_bytes: 1MB }", "OLD { sources: [{name: O}] }", "first apply a file"},
		"a full archive": {full, full, "after 5s of --wait"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startConfigured(t, t.TempDir(), "", "O {}, "+c.before)
			order := strings.Repeat("x", 1000)
			s.publish("O", 40, order)
			s.limitAccount("max_bytes_required: true")
			s.apply(nil, alone(t, "streams { O { max_bytes: 30KB, description: a }, "+c.after+" }")+"--force --wait 5s", 1, c.says)
			s.has("O", words{order: 40})
		})
	}
}

func TestLowerLimitsKeepWhatFitsAllOfThem(t *testing.T) {
	for _, limit := range []string{"max_bytes_required: false", "max_bytes_required: true"} {
		virtualtest.Case(t, limit, func(t *testing.T) {
			s := startConfigured(t, t.TempDir(), "", "O { subjects: [rare, hot] }")
			s.publish("rare", 1, "rare")
			s.publish("hot", 50, "hot")
			s.limitAccount(limit)
			s.apply(nil, alone(t, "streams { O { description: a, max_bytes: 1KB, max_msgs_per_subject: 1 } }")+"--force", 0)
			s.has("O", words{"rare": 1, "hot": 1})
		})
	}
}

func TestNewSubjectDoesNotWaitForTheBacklogOfACopy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "Q { retention: interest, consumers { w { filter_subject: Q } } }, X { subjects: [X, a] }")
		s.publish("Q", 3, "job")
		const streams = "Q { retention: interest, subjects: [Q, a] }, X { subjects: [X] }, OLD { sources: [{name: Q}], discard: new, max_msgs: "
		s.applies(streams + "1 }")
		s.publish("a", 2, "job")
		s.applies(streams + "9 }")
		s.comesTo("OLD", "job", words{"job": 5})
	})
}

func TestApplyWaitsForACopyWithAFilter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "S { subjects: [S, T] }")
		s.publish("S", 3, "order")
		s.publish("T", 3, "other")
		s.applies("S { max_msgs: 1 }, OLD { mirror { name: S, filter_subject: S } }")
		s.has("OLD", words{"order": 3})
	})
}

func TestCopyHasCaughtUpOnlyWithNewsOfItsOrigin(t *testing.T) {
	for name, c := range map[string]struct {
		from     api.StreamSourceInfo // as it is at first and after 3 s
		isBehind bool
	}{
		"at the end":   {api.StreamSourceInfo{Sequence: 9, Active: time.Hour}, false},
		"heartbeats":   {api.StreamSourceInfo{Sequence: 5, Active: time.Second}, false},
		"stalled line": {api.StreamSourceInfo{Sequence: 5, Active: 3 * time.Second}, true},
		"lag":          {api.StreamSourceInfo{Sequence: 5, Lag: 4}, true},
		"error":        {api.StreamSourceInfo{Sequence: 5, Error: apierr.JSStreamNotFoundErr}, true},
		"no contact":   {api.StreamSourceInfo{Sequence: 9, Active: -1}, true},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			mirror := &api.StreamInfo{Mirror: new(c.from), State: api.StreamState{LastSeq: c.from.Sequence}}
			mirror.Mirror.Sequence = 0
			for _, copy := range []*api.StreamInfo{mirror, {Sources: []api.StreamSourceInfo{c.from}}} {
				seen, origin := positions{}, &api.StreamInfo{State: api.StreamState{LastSeq: 9}}
				if seen.lagBehind(copy, origin, time.Now()) == "" && c.from.Sequence < 9 {
					t.Error("the first look is enough")
				}
				time.Sleep(3 * time.Second)
				if got := seen.lagBehind(copy, origin, time.Now()); (got != "") != c.isBehind {
					t.Errorf("got %q", got)
				}
			}
		})
	}
}

func TestApplyDoesNotUndoAChangeDuringItsWait(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const old = "OLD { mirror { name: S }, discard: new, max_msgs: 1 }"
		s := startConfigured(t, t.TempDir(), "", "S {}, "+old)
		s.publish("S", 3, "order")
		time.AfterFunc(5*time.Second, func() {
			s.must("STREAM.UPDATE.S", `{"name": "S", "description": "meanwhile"}`)
			s.must("STREAM.UPDATE.OLD", `{"name": "OLD", "mirror": {"name": "S"}}`)
		})
		s.apply(nil, s.declaring("S { max_msgs: 1 }, "+old)+"--force", 1, "changed during the wait")
		s.has("S", words{"order": 3})
	})
}

func TestApplyFailsForAStreamThatIsOffline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := &triedQueue{shop: startClusterShop(t)}
		old, err := q.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OLD", Replicas: 1})
		q.check(err)
		at := slices.IndexFunc(q.cluster.Servers, func(s *server.Server) bool { return s.Name() == old.CachedInfo().Cluster.Leader })
		q.cluster.Kill(at)
		q.cluster.Servers[0], q.cluster.Servers[(at+1)%3] = q.cluster.Servers[(at+1)%3], q.cluster.Servers[0]
		time.Sleep(15 * time.Second)
		status, out := q.applyFile(declaration{}, 0, "--dry-run")
		expectOutput(t, status, out, 1, "stream OLD: ", "offline")
	})
}

func TestEmptyFileBesideSettingsIsOnlyAWarning(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		empty := include(t, "")
		streams := "S { subjects: s, retention: workqueue, " + empty + ", consumers { c { max_deliver: 3, " + empty + " }, " + empty + " } }"
		checksStreams(t, streams, 0, `key "S" includes the file`, `key "c" includes the file`, `key "consumers" includes the file`)
		s := startConfigured(t, t.TempDir(), "", streams)
		s.statusHas("nothing needs attention")
		s.must("CONSUMER.INFO.S.c", "")
	})
}

func TestStatusNamesAnInterestStreamThatWaits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "S { retention: interest }, OLD { mirror { name: S }, max_bytes: 1000TB }")
		s.statusHas("Stream OLD is missing", "Stream S has limits retention")
		s.MustChange(s.withStreams("", "S { retention: interest }"))
		s.statusHas("nothing needs attention")
	})
}

func TestStatusDoesNotAdviseTheSystemAccountToApply(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "S {}")
		s.MustChange(s.withStreams("", "S { max_msgs: 1 }"))
		time.Sleep(6 * time.Second)
		d := newDesk(t)
		d.saveContext("admin", settings{"url": s.ClientURL(), "user": "admin", "password": "pw"})
		d.want("status --context admin", 0, "--context admin --user USER --password PASSWORD")
	})
}
