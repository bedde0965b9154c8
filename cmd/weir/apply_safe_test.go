package main

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// safeQueue is the queue of the manual, with a second kind of job and a subject without a worker.
const safeQueue = `DEAD { subjects: "dead.>" }, LOG { subjects: ["log.a", "log.b"] }, JOBS {
	subjects: ["jobs.>", "mail.>", "idle.>", "later.>"], retention: workqueue, allow_msg_schedules: true, max_bytes: 1MB, discard: new
	consumers { workers {
		filter_subjects: ["jobs.>", "mail.>"], max_deliver: 5, ack_wait: "30s"
		metadata { weir.dead_letter: "dead.jobs", weir.worker_in_flight: 4 }
	} } }`

func TestSafeAcceptsOnlyHarmlessChanges(t *testing.T) {
	const (
		filters, subjects = `filter_subjects: ["jobs.>", "mail.>"]`, `subjects: ["jobs.>", "mail.>", "idle.>", "later.>"]`
		onlyJobs          = filters + `|filter_subjects: ["jobs.>"]`
		noLetters         = `weir.dead_letter: "dead.jobs"|`
		unknown           = "is not known to be harmless"
	)
	for name, c := range map[string]struct {
		before, change string // pairs of an old and a new text, separated by |
		stored         string // a subject, or that of a schedule and its target
		refusal        string
	}{
		"a higher limit":          {change: "1MB|2MB"},
		"more workers":            {change: "flight: 4|flight: 8"},
		"a new kind":              {change: `"mail.>"|"mail.>", "sms.>"`, stored: "jobs.a"},
		"a kind is retired":       {change: `"mail.>", "idle|"idle|, "mail.>"]|]`, stored: "jobs.a"},
		"an unused subject":       {change: `"log.a", "log.b"|"log.a"`, stored: "log.a"},
		"a narrower filter":       {change: onlyJobs, stored: "later.x jobs.a"},
		"the repair of a filter":  {before: filters + `|filter_subjects: [">"]`, stored: "later.x jobs.a"},
		"a wider filter":          {change: filters + `|filter_subjects: ["jobs.>", "mail.>", "idle.>"]`, stored: "jobs.a"},
		"fewer attempts":          {change: "deliver: 5|deliver: 2"},
		"a dead letter":           {before: noLetters},
		"a wider source":          {before: `DEAD {|ALL { sources { name: LOG, filter_subject: log.a } }, DEAD {`, change: `DEAD {|ALL { sources { name: LOG, filter_subject: "log.>" } }, DEAD {`},
		"a narrower source":       {before: `DEAD {|ALL { sources { name: LOG } }, DEAD {`, change: `DEAD {|ALL { sources { name: LOG, filter_subject: log.a } }, DEAD {`, refusal: unknown},
		"a new archive of a log":  {change: "DEAD {|OLD { mirror { name: LOG } }, DEAD {"},
		"jobs for an archive":     {before: "DEAD {|DONE { mirror { name: JOBS } }, DEAD {", change: "DEAD {|DONE { mirror { name: JOBS } }, DEAD {|discard: new|discard: new, metadata { weir.may_skip: true }", refusal: unknown},
		"a filter for everything": {change: filters + `|filter_subjects: [">"]`},
		"a filter for schedules":  {change: filters + `|filter_subjects: ["jobs.>", "mail.>", "later.>"]`, stored: "later.x jobs.a"},
		"a worker for schedules":  {change: `consumers {|consumers { c { filter_subject: "later.>" },`, stored: "later.x jobs.a"},
		"a filter behind jobs":    {change: filters + `|filter_subjects: ["jobs.>", "mail.>", "idle.>"]`, stored: "idle.a"},
		"a stored job":            {change: onlyJobs, stored: "mail.a", refusal: "mail.a would have no worker"},
		"a planned job":           {change: onlyJobs, stored: "later.x mail.a", refusal: "mail.a would have no worker"},
		"a mistyped filter":       {change: filters + `|filter_subjects: ["job.>", "mail.>"]`, refusal: "leaves out jobs.>"},
		"a mistyped subject":      {change: `	subjects: ["jobs.>"|	subjects: ["job.>"`, refusal: "job.>"},
		"a subject that is read":  {change: subjects + `|subjects: ["mail.>", "idle.>", "later.>"]`, refusal: "a consumer still reads"},
		"no more schedules":       {change: `, "later.>"|`, refusal: "may be for schedules"},
		"a used subject":          {change: `"log.a", "log.b"|"log.a"`, stored: "log.b", refusal: "has messages on log.b"},
		"a kind without a worker": {change: `"idle.>"|"idle.>", "sms.>"`, refusal: "no consumer reads the new subject sms.>"},
		"lost attempts":           {before: noLetters, change: noLetters + "|deliver: 5|deliver: 2", refusal: unknown},
		"no dead letter":          {change: `"dead.jobs"|null`, refusal: unknown},
		"tenants":                 {change: `discard: new|discard: new, metadata { weir.tenant_by: "subject:2" }`, refusal: unknown},
		"a lower limit":           {change: "1MB|1KB", refusal: unknown},
		"smaller jobs":            {change: "discard: new|discard: new, max_msg_size: 9", refusal: unknown},
		"no answers":              {change: "discard: new|discard: new, no_ack: true", refusal: unknown},
		"no payloads":             {change: "deliver: 5|deliver: 5, headers_only: true", refusal: unknown},
		"smaller pulls":           {change: "deliver: 5|deliver: 5, max_batch: 1", refusal: unknown},
		"a transform":             {change: `discard: new|discard: new, subject_transform { src: "jobs.>", dest: "x.>" }`, refusal: unknown},
		"an age":                  {change: `discard: new|discard: new, max_age: "1h"`, refusal: "can delete messages"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			file := func(pairs string) string {
				text := safeQueue
				if pairs != "" {
					text = strings.NewReplacer(strings.Split(pairs, "|")...).Replace(text)
				}
				return alone(t, "streams { "+text+" }")
			}
			s := startConfigured(t, t.TempDir(), "", "")
			s.apply(nil, file(c.before)+"--safe", 0)
			if stored, target, isSchedule := strings.Cut(c.stored, " "); stored != "" {
				m := nats.NewMsg(stored)
				if isSchedule {
					m.Header = nats.Header{"Nats-Schedule": {"@yearly"}, "Nats-Schedule-Target": {target}}
				}
				if ack, err := s.app.RequestMsg(m, servertest.RequestTime); err != nil || strings.Contains(string(ack.Data), "error") {
					t.Fatal(ack, err)
				}
			}
			if c.refusal == "" {
				s.apply(nil, file(c.change)+"--safe", 0, "Applied")
				return
			}
			s.apply(nil, file(c.change)+"--safe", 1, "--safe changes nothing", c.refusal)
			s.apply(nil, file(c.before), 0, "Nothing to change.")
		})
	}
}

// The first run leaves an interest stream with limits retention, and says to run it again.
func TestSafeFinishesItsOwnEmptyStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "")
		const streams = "streams { S { retention: interest, max_consumers: %, consumers { a {}, b {} } } }"
		s.apply(nil, alone(t, strings.Replace(streams, "%", "1", 1))+"--safe", 1, "run the command again")
		s.apply(nil, alone(t, strings.Replace(streams, "%", "2", 1))+"--safe", 0, "Applied stream S.")
	})
}

// Until the upgrade is finished, a worker still takes schedules. compat(0.10.0)
func TestSafeKnowsTheRulesOfAnUnfinishedUpgrade(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, "false")
		app := operator{o.APICluster, t, "app"}
		file := func(filter string) string {
			return alone(t, `streams { Q { subjects: ["q.>"], num_replicas: 3, retention: workqueue, allow_msg_schedules: true, consumers { w { filter_subject: "`+filter+`" } } } }`)
		}
		app.want("apply --safe "+file("q.a"), 0, "Applied")
		app.want("apply --safe "+file("q.>"), 1, "also those of schedules", "the upgrade is finished")
		o.restartAs(2, 0)
		o.Until("the upgrade can be finished", func() bool { return o.Servers[0].Node().Meta().Upgrade(t.Context()).Obstacle == "" })
		o.want("upgrade finish", 0, "The upgrade is finished")
		o.Until("the stream uses the new format", func() bool { return o.level("Q") == base.Format })
		app.want("apply --safe "+file("q.>"), 0, "Applied")
	})
}
