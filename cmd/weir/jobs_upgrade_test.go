package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// compat(0.10.0)
func TestJobsAreCancelledAndRetriedBeforeTheUpgradeIsFinished(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, "false")
		o.Stream("DEAD", 3)
		o.Stream("JOBS", 3, func(c *api.StreamConfig) { c.Retention, c.AllowMsgSchedules = api.WorkQueueRetention, true })
		o.Consumer("JOBS", "w", `"durable_name":"w","ack_policy":"explicit","ack_wait":3600000000000,"max_deliver":5,`+
			`"metadata":{"weir.retry_after":"1h","weir.dead_letter":"DEAD.jobs"}`)
		o.restartAs(2, 0)
		o.Until("the upgrade can be finished", func() bool { return o.Servers[0].Node().Meta().Upgrade(t.Context()).Obstacle == "" })
		// pull takes the next job, which must have a sequence, and answers it.
		pull := func(seq uint64, answer string) {
			t.Helper()
			m, err := o.App.Request("$JS.API.CONSUMER.MSG.NEXT.JOBS.w", []byte("1"), time.Minute)
			if err != nil {
				t.Fatalf("job %d: %v", seq, err)
			}
			if about, err := m.Metadata(); err != nil || about.Sequence.Stream != seq {
				t.Fatalf("the delivery %s is not of job %d: %v", m.Reply, seq, err)
			}
			if _, err := o.App.Request(m.Reply, []byte(answer), time.Minute); err != nil {
				t.Fatal(err)
			}
		}
		dead := func(n uint64) {
			t.Helper()
			o.Until(fmt.Sprint(n, " jobs are dead"), func() bool { return o.Info("DEAD").State.Msgs == n })
		}
		o.Publish("JOBS.a", 6)
		for i, answer := range []string{"+WPI", "-NAK", "-NAK", "+TERM", "+TERM"} {
			pull(uint64(i+1), answer)
		}
		delayed := nats.Header{"Nats-Schedule": {"@at 2100-01-01T00:00:00Z"}, "Nats-Schedule-Target": {"JOBS.a"}}
		if _, err := o.App.RequestMsg(&nats.Msg{Subject: "JOBS.later", Header: delayed}, time.Minute); err != nil {
			t.Fatal(err)
		}
		dead(2)

		app := operator{o.APICluster, t, "app"}
		app.want("jobs cancel JOBS w 1 --force", 1, "cannot be cancelled")
		for _, seq := range []int{2, 6, 7} {
			app.want(fmt.Sprint("jobs cancel JOBS w --force ", seq), 0, "Cancelled 1 job")
		}
		if n := o.Info("JOBS").State.Msgs; n != 2 {
			t.Errorf("the queue has %d jobs, want one that runs and one that has failed", n)
		}
		app.want("jobs remove JOBS w 4 --force", 1, "60011")
		for _, command := range []string{"jobs retry JOBS w 3", "jobs retry JOBS w"} {
			app.want(command, 0, "1 job will be retried")
			pull(3, "-NAK")
		}
		for i, command := range []string{"jobs retry JOBS w 4", "jobs retry JOBS w --state dead"} {
			app.want(command, 0, "1 job will be retried")
			pull(uint64(8+i), "+ACK")
		}
		dead(0)
		if level := o.level("JOBS"); level != base.OldestFormat {
			t.Errorf("the queue has the format %d", level)
		}
	})
}
