package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// A queue expects its deleted worker back, until its owner follows the advice of the status.
func TestSourceEmptiesAQueueThatHadAWorker(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.filter("*")
		s.check(s.js.DeleteConsumer(t.Context(), "JOBS", "c"))
		jobs.send(6)
		from := &jetstream.StreamSource{Name: "JOBS", OptStartSeq: 3}
		_, err := s.js.CreateStream(t.Context(), streamConfig{Name: "HUB", Sources: []*jetstream.StreamSource{from}})
		s.check(err)
		time.Sleep(40 * time.Second)
		if p := s.wantProblem("JOBS", "has no consumer.*6 messages wait"); !strings.HasSuffix(p.Action, "weir alarms JOBS --may-skip") {
			t.Errorf("the advice has no cure: %s", p.Action)
		}

		s.weir("", 0, "", "alarms", "JOBS", "--may-skip")
		jobs.send(2)
		time.Sleep(10 * time.Second)
		if left, copied := s.stored("JOBS"), s.stored("HUB"); left != 2 || copied != 6 {
			t.Errorf("the queue has %d jobs and the source %d, want the 2 before its start and 6", left, copied)
		}
	})
}

// Until the upgrade is finished, an archive takes jobs, and the status says so.
// compat(0.10.0)
func TestCopiesOfQueuesAcrossTheUpgrade(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startUpgrading(t, "false")
		holds := func(name string, want uint64) {
			t.Helper()
			o.Publish(name+".a", 1)
			time.Sleep(5 * time.Second)
			if n := o.Info(name).State.Msgs; n != want {
				t.Errorf("%s has %d jobs, want %d", name, n, want)
			}
		}
		losesWorker := func(name string) {
			o.Stream(name, 3, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
			o.Consumer(name, "w", `"durable_name":"w","ack_policy":"explicit"`)
			o.Must(o.App, fmt.Sprintf("CONSUMER.DELETE.%s.w", name), nil)
			o.Stream(name+"_COPY", 1, func(c *api.StreamConfig) { c.Subjects, c.Sources = nil, []*api.StreamSource{{Name: name}} })
			holds(name, 0)
		}
		losesWorker("JOBS")
		o.want("status", 0, "has given 1 message to no worker")

		o.restartAs(2, 0)
		o.Until("the upgrade can be finished", func() bool { return o.Servers[0].Node().Meta().Upgrade(t.Context()).Obstacle == "" })
		o.want("upgrade finish", 0, "The upgrade is finished")
		o.Until("the stream uses the new format", func() bool { return o.level("JOBS") == base.Format })
		holds("JOBS", 1)
	})
}

// The setting gives away only jobs without a worker.
func TestMaySkipLeavesTheJobsOfAWorker(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy})
		jobs.filter("0")
		jobs.archive("")
		jobs.send(4)
		jobs.skip(5)
		time.Sleep(5 * time.Second)
		s.weir("", 0, "", "alarms", "JOBS", "--may-skip")
		time.Sleep(5 * time.Second)
		if n := s.stored("JOBS"); n != 2 {
			t.Errorf("the queue has %d jobs, want the worker's 2", n)
		}
	})
}
