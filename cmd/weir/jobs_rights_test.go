package main

import (
	"strings"
	"testing"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func TestJobsOfUsersWhoMayAskOnlyAboutTheQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := &site{t: t, Reloaded: servertest.StartReloaded(t, `
			jetstream { streams {
				JOBS { retention: workqueue, consumers { c { metadata { "weir.dead_letter": DEAD } } } }
				DEAD {}, LOG {}, OTHER { consumers { o {} } }
			} }
			authorization { users: [
				{user: app, password: pw}
				{user: lists, password: pw, permissions { publish { deny: ["$JS.API.STREAM.INFO.LOG"] } }}
				{user: queue, password: pw, permissions { publish: ["$JS.API.STREAM.NAMES", "$JS.API.*.*.JOBS", "$JS.API.*.*.JOBS.c", "$JS.API.JOB.*.*.JOBS.c"] }}
				{user: general, password: pw, permissions { publish: ["$JS.API.STREAM.>", "$JS.API.CONSUMER.>"] }}
			] }`)}
		s.app = s.User("app")
		s.publish("JOBS", 2, "job")
		for _, row := range []struct {
			command string
			status  int
			want    []string
		}{
			{"jobs --user lists", 0, []string{"JOBS", "OTHER", "DEAD in DEAD"}},
			{"jobs --user queue", 0, []string{"JOBS", "may not ask about the queues of DEAD, LOG, OTHER", "$JS.API.JOB.READ.>"}},
			{"jobs --json --user queue", 0, []string{`"waiting":2`, `"dead":0`}},
			{"jobs --user general", 1, []string{"permission to publish to $JS.API.JOB.READ.*.JOBS.c"}},
			{"jobs retry JOBS c --user general", 1, []string{"permission to publish to $JS.API.JOB.ADMIN.*.JOBS.c"}},
			{"jobs list JOBS --user queue", 0, []string{"JOBS"}},
			{"jobs list JOBS c --user queue", 0, []string{"2 more jobs wait"}},
			{"jobs retry JOBS c --user queue", 0, []string{"0 jobs"}},
			{"jobs list OTHER --user queue", 1, []string{"Permissions Violation"}},
		} {
			out := newDesk(t).want(row.command+" --password pw -s "+s.ClientURL(), row.status, row.want...)
			if strings.Contains(out, "may not ask") && row.command != "jobs --user queue" {
				t.Errorf("%s mentions streams that do not concern it:\n%s", row.command, out)
			}
		}
	})
}
