package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
)

// A replica of the last release would apply the log by other rules.
func TestRulesForQueuesBeginWithTheFinishedUpgrade(t *testing.T) {
	const (
		queue    = `{"name": "Q", "subjects": ["Q.>"], "num_replicas": 3, "retention": "workqueue", "allow_msg_schedules": true`
		refusing = queue + `, "discard": "new"}`
		tenants  = queue + `, "metadata": {"weir.tenant_by": "subject:2"}}`
	)
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, "false")
		o.restartAs(2, 0)
		o.ConnectAll(t)
		o.Refused(o.App, "STREAM.CREATE.Q", refusing, 60011)
		o.Refused(o.App, "STREAM.CREATE.Q", tenants, 60011)
		o.Must(o.App, "STREAM.CREATE.Q", queue+"}")
		o.Refused(o.App, "STREAM.UPDATE.Q", refusing, 60011)
		o.Refused(o.App, "STREAM.UPDATE.Q", tenants, 60011)
		header := nats.Header{"Nats-Schedule": {"@every 2s"}, "Nats-Schedule-Target": {"Q.job"}, "Weir-Schedule-Skip": {"unfinished"}}
		if _, err := o.JS.PublishMsg(t.Context(), &nats.Msg{Subject: "Q.later", Header: header}); err != nil {
			t.Fatal(err)
		}
		weekends := &nats.Msg{Subject: "Q.weekends", Header: nats.Header{"Nats-Schedule": {"0 0 9 * * sat-sun"}, "Nats-Schedule-Target": {"Q.job"}}}
		if _, err := o.JS.PublishMsg(t.Context(), weekends); err == nil || !strings.Contains(err.Error(), "10189") {
			t.Errorf("sat-sun before the finish: %v", err)
		}
		addsJobs := func() bool {
			before := o.Info("Q").State.Msgs
			time.Sleep(10 * time.Second)
			return o.Info("Q").State.Msgs > before
		}
		for range 2 {
			if !addsJobs() {
				t.Error("the repeat skips runs before the finish")
			}
		}

		o.finishUpgrade()
		time.Sleep(time.Second)
		if addsJobs() {
			t.Error("the repeat skips no run after the finish")
		}
		if _, err := o.JS.PublishMsg(t.Context(), weekends); err != nil {
			t.Errorf("sat-sun after the finish: %v", err)
		}
		o.Must(o.App, "STREAM.UPDATE.Q", refusing)
		o.Must(o.App, "STREAM.UPDATE.Q", tenants)
	})
}

func TestRestoreBeforeTheFinishNamesSchedulesThatDoNotRun(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		saved := startSite(t, t.TempDir(), "")
		saved.create("Q", `"subjects":["Q.>"]`, `"allow_msg_schedules":true`)
		header := nats.Header{"Nats-Schedule": {"0 0 9 * * sat-sun"}, "Nats-Schedule-Target": {"Q.job"}}
		if _, err := saved.app.RequestMsg(&nats.Msg{Subject: "Q.weekends", Header: header}, time.Second); err != nil {
			t.Fatal(err)
		}
		saved.saveNow()
		saved.Shutdown()

		o := startUpgrading(t, "false")
		for i := range o.Configs {
			o.Configs[i] += fmt.Sprintf("\nbackups { to: %q, read_only: true }", saved.bucket)
			o.restartAs(i, 0)
		}
		o.ConnectAll(t)
		o.want("backups restore", 0, "1 stream restored", "such as sat-sun do not run")
		o.finishUpgrade()
		o.Must(o.App, "STREAM.DELETE.Q", "")
		o.want("backups restore", 0, "1 stream restored", "!sat-sun")
	})
}
