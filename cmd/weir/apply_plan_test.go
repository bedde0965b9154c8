package main

import (
	"strings"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
)

// applies checks that one run applies a file.
func (s *site) applies(streams string, texts ...string) {
	s.t.Helper()
	s.apply(nil, s.declaring(streams)+"--force", 0, texts...)
	s.apply(nil, s.declaring(streams), 0, "Nothing to change.")
}

// refuses checks that a file is refused before any request changes something.
func (s *site) refuses(streams, why string) {
	s.t.Helper()
	s.apply(nil, s.declaring(streams)+"--force", 1, why, "so nothing was changed")
}

func TestApplyAddsSubjectsAndSourcesAfterTheirConsumers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `O {}, S { retention: interest, consumers { a { filter_subject: S } } }`)
		s.publish("O", 3, "copied")
		const rest = "subjects: [S, T], sources { name: O }, consumers { b { filter_subjects: [O, T] } } }"
		s.apply(nil, s.declaring("S { max_consumers: 1, "+rest)+"--force", 1, "maximum consumers")
		if m, err := s.app.Request("T", nil, time.Second); err == nil {
			t.Errorf("a message that no consumer wants yet is answered with %s", m.Data)
		}
		s.applies("S { max_consumers: 2, " + rest)
		s.publish("T", 2, "order")
		s.comesTo("S", "copied", words{"copied": 3, "order": 2})
	})
}

func TestApplyMovesSubjects(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `A { subjects: [A, x] }, B { subjects: "b.*" }, C {}, D {}`)
		s.applies("A { subjects: [A, b.1] }, B { subjects: [b.2, x] }")
		s.refuses("C { subjects: D }, D { subjects: C }", "in one run")
		s.applies("C { subjects: D }, D { subjects: E }")
		s.applies("NEW { subjects: E }, D { subjects: F }")
	})
}

func TestApplyLowersLimitsAfterTheConsumers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S { consumers { a {}, b {} } }`)
		s.applies("S { consumer_limits { max_ack_pending: 10 }, consumers { a { max_ack_pending: 10 }, b { max_ack_pending: 5 }, c {} } }")
		s.applies("S { consumer_limits { max_ack_pending: 20 }, consumers { a { max_ack_pending: 20 } } }")
	})
}

func TestApplyRefusesFixedOptionsOfAConsumerWithAStatus(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S { consumers { c { metadata { weir.fair_by: "subject:1", weir.retry_after: "1s" } } } }`)
		s.refuses(`S { consumers { c { metadata { weir.fair_by: "header:T" } } } }`, "weir.fair_by cannot be updated")
	})
}

func TestApplyChecksConsumersAgainstThoseThatExist(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `Q { subjects: [Q, R], retention: workqueue, consumers { c {} } }, IDLE { retention: workqueue }`)
		s.refuses("Q { retention: workqueue, max_msgs: 2, consumers { renamed {} } }", "overlap with consumer c")
		s.refuses("IDLE { max_msgs: 2, consumers { c { ack_policy: none } } }", "explicit ack")
		s.refuses("Q { consumer_limits { max_ack_pending: 5 } }", "consumer c exceeds")
		s.applies("Q { consumers { d { filter_subject: R }, c { filter_subject: Q } } }")
	})
}

func TestApplyResetsWithNull(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S { duplicate_window: "10m", consumers { c { max_ack_pending: 5, max_batch: 3 } } }`)
		s.applies("S { duplicate_window: null, consumers { c { max_ack_pending: null, max_batch: null } } }",
			"duplicate_window: 10m -> 2m", "max_ack_pending: 5 -> 1000", "max_batch: 3 -> not set")
	})
}

func TestApplyTakesAnEmptyKeyOfAQueueAsNotSet(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const file = `S { metadata { "jobs.queue": "" }, consumers { c { metadata { "jobs.track": "" } } } }`
		startConfigured(t, t.TempDir(), "", file).applies(file, "Nothing to change.")
	})
}

func TestApplyKeepsAStreamForDeadLetters(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S { consumers { c { metadata { weir.dead_letter: DEAD } } } }, DEAD { retention: interest }`)
		s.refuses("S { consumers { c { metadata { weir.dead_letter: DEAD } } } }, DEAD { subjects: dlq }", "no stream takes its dead letters")
		s.refuses("S { consumers { c {} } }, DEAD { subjects: dlq }", "no stream takes its dead letters")
		const moved = "S { consumers { c { metadata { weir.dead_letter: dlq } } } }, "
		s.refuses(moved+"DEAD { subjects: dlq, consumers { audit {} } }", "would drop its dead letters")
		s.applies(moved + "DEAD { subjects: dlq }")
	})
}

func TestApplyBeforeAReloadLeavesAStreamToItsRestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S {}`)
		s.publish("S", 3, "order")
		s.saved()
		s.Shutdown()
		s = startConfigured(t, s.bucket, "", "")
		s.apply(nil, "--force -c "+writeConf(t, s.withStreams("", "S {}")), 1, "Reload the servers")
		s.restore("S", 0, "S restored: 3 messages")
	})
}

func TestApplyWarnsOfEachChangeThatCanDelete(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S {}, Q { retention: workqueue }, I { subjects: [I, J], retention: interest, consumers { c {} } }`)
		for streams, warns := range map[string]bool{
			"COPY { sources { name: Q } }":                true,
			"COPY { mirror { name: I } }":                 true,
			"S { sources { name: Q } }":                   true,
			"COPY { sources { name: S } }":                false,
			`S { max_age: "1h" }`:                         true,
			"S { retention: interest }":                   true,
			"I { retention: limits }":                     false,
			"I { consumers { c { filter_subject: J } } }": true,
		} {
			if out := s.apply(strings.NewReader("n\n"), s.declaring(streams), 1, "[y/N]"); strings.Contains(out, "This can delete messages") != warns {
				t.Errorf("%s:\n%s", streams, out)
			}
		}
	})
}

func TestApplyWidensFiltersBeforeItNarrowsOthers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S { subjects: [x, y, z], retention: interest, consumers { a { filter_subjects: [x, y] }, b { filter_subject: z } } }`)
		s.applies("S { consumers { a { filter_subject: x }, b { filter_subjects: [y, z] } } }", "Applied consumer S > b.\nApplied consumer S > a.")
	})
}

func TestApplyDoesNotIgnoreAckWait(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", `S { consumers { c { backoff: ["1s", "5s"], max_deliver: 4 } } }`)
		s.refuses(`S { consumers { c { ack_wait: "1m" } } }`, "backoff: null")
		s.applies(`S { consumers { c { ack_wait: "1m", backoff: null } } }`, "ack_wait: 1s -> 1m")
	})
}

func TestNullUnderALimitIsNoProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", ``)
		const limits = `jetstream { limits { max_ack_pending: 7, max_request_batch: 7, duplicate_window: "7s" } }`
		file := s.withStreams("", "S { duplicate_window: null, consumers { c { max_ack_pending: null, max_batch: null } } }")
		s.MustChange(strings.Replace(file, "jetstream: enabled", limits, 1))
		s.statusHas("nothing needs attention")
	})
}
