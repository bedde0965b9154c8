package server_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// wantChosen checks the count of the jobs that a request chooses.
func (c *jobClient) wantChosen(req api.JobRequest, want api.QueueCounts) {
	c.t.Helper()
	if got := c.must("READ.COUNT", req).Counts; *got != want {
		c.t.Errorf("the tenant %q and the kind %q have %+v, want %+v", req.Tenant, req.Kind, *got, want)
	}
}

func TestCountOfATenantHasOnlyTheJobsOfItsConsumer(t *testing.T) {
	for _, retention := range []string{"workqueue", "limits"} {
		for _, options := range []string{`{}`, `{"weir.fair_by":"subject:2"}`} {
			t.Run(retention+options, func(t *testing.T) {
				virtualtest.Run(t, func(t *testing.T) { countJobsOfOneConsumer(t, retention, options) })
			})
		}
	}
}

func countJobsOfOneConsumer(t *testing.T, retention, options string) {
	q := loneQueue(t, "", slowRetries)
	q.stream = "JOBS"
	q.consumer = "mail"
	q.publish("$JS.API.STREAM.CREATE.JOBS", fmt.Sprintf(`{"name":"JOBS","subjects":["jobs.>","later.>"],"retention":%q,"allow_msg_schedules":true}`, retention))
	q.publish("$JS.API.CONSUMER.CREATE.JOBS.mail",
		`{"stream_name":"JOBS","config":{"durable_name":"mail","ack_policy":"explicit","filter_subject":"jobs.*.mail","metadata":`+options+`}}`)
	for _, subject := range []string{"jobs.acme.mail", "jobs.acme.pdf", "jobs.zeta.mail"} {
		for range 5 {
			q.publish(subject, "1")
		}
	}
	for _, kind := range []string{"mail", "pdf"} {
		later := *q
		later.header = nats.Header{"Nats-Schedule": {"@at " + time.Now().Add(time.Hour).Format(time.RFC3339)}, "Nats-Schedule-Target": {"jobs.acme." + kind}}
		later.publish("later.acme."+kind+".1", "1")
	}
	acme := api.JobRequest{Tenant: "acme"}
	q.wantChosen(acme, api.QueueCounts{Waiting: 5, Delayed: 1})
	q.wantChosen(api.JobRequest{Kind: "pdf"}, api.QueueCounts{})
	q.pull()
	for range 3 {
		q.answer("+ACK")
	}
	q.wantChosen(api.JobRequest{Kind: "mail"}, api.QueueCounts{Waiting: 6, Running: 1, Delayed: 1})
}

func TestSkippedJobsDoNotWaitForTheirTenant(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", slowRetries)
		q.bundle(router.NewID(), "1", "", "", "")
		q.publish("$JS.API.CONSUMER.RESET.QUEUE_mail.workers", `{"seq":4}`)
		acme := api.JobRequest{Tenant: "acme"}
		q.wantChosen(acme, api.QueueCounts{})
		q.bundle(router.NewID(), "1", "", "", "")
		q.send("USE.ADD", ".globex.send", []byte(router.NewID()+"\n\n1\n"))
		q.pull()
		q.pull()
		q.wantChosen(acme, api.QueueCounts{Waiting: 2, Running: 1})
	})
}
