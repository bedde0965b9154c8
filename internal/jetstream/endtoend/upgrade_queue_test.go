package endtoend

import (
	"bytes"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// addSafeQueue adds a queue with the state of format 10: a repeat that knows its last job, a
// tenant's message id, and a job that is put off.
func addSafeQueue(r *servertest.APICluster) {
	r.Stream("UPGRADESAFE", 3, func(c *api.StreamConfig) {
		c.Retention, c.AllowMsgSchedules, c.Discard, c.MaxMsgs, c.Duplicates = api.WorkQueueRetention, true, api.DiscardNew, 9, 8000*time.Hour
		c.Metadata = map[string]string{"weir.tenant_by": "subject:2"}
	})
	r.Consumer("UPGRADESAFE", "workers", durable("workers", `"max_deliver":1,"metadata":{"weir.worker_in_flight":"4"}`))
	header := nats.Header{"Nats-Schedule": {"@every 1s"}, "Nats-Schedule-Target": {"UPGRADESAFE.a"}, "Weir-Schedule-Skip": {"unfinished"}}
	if _, err := r.JS.PublishMsg(r.Ctx, &nats.Msg{Subject: "UPGRADESAFE.a.often", Header: header}); err != nil {
		r.T.Fatal(err)
	}
	if _, err := r.App.Request(nextSafeJob(r).Reply(), []byte(`-NAK {"delay": "8000h", "count": false}`), servertest.RequestTime); err != nil {
		r.T.Fatal(err)
	}
	isDuplicateOf(r, "a")
}

// checkSafeQueue checks the queue of addSafeQueue. Stores before format 10 have none.
func checkSafeQueue(r *servertest.APICluster) {
	if !bytes.Contains(r.Must(r.App, "STREAM.NAMES", nil).Raw, []byte("UPGRADESAFE")) {
		return
	}
	awaitStream(r, "UPGRADESAFE")
	time.Sleep(time.Minute)
	if got := r.Info("UPGRADESAFE").State.Msgs; got != 3 {
		r.T.Errorf("the queue has %d messages, want the repeat and two jobs", got)
	}
	if !isDuplicateOf(r, "a") || isDuplicateOf(r, "b") {
		r.T.Error("the message id does not belong to its tenant")
	}
	r.Must(r.App, "CONSUMER.RETRY.UPGRADESAFE.workers", nil)
	if job := received(nextSafeJob(r)); job.seq != 2 || job.count != 1 {
		r.T.Errorf("the job that was put off comes as %v", job)
	}
}

func nextSafeJob(r *servertest.APICluster) jetstream.Msg {
	c, err := r.JS.Consumer(r.Ctx, "UPGRADESAFE", "workers")
	if err != nil {
		r.T.Fatal(err)
	}
	job, err := c.Next()
	if err != nil {
		r.T.Fatal(err)
	}
	return job
}

func isDuplicateOf(r *servertest.APICluster, tenant string) bool {
	ack, err := r.JS.Publish(r.Ctx, "UPGRADESAFE."+tenant, nil, jetstream.WithMsgID("id"))
	if err != nil {
		r.T.Fatal(err)
	}
	return ack.Duplicate
}
