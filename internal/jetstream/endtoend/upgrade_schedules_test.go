package endtoend

import (
	"bytes"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// addSchedules adds a work queue with a planned schedule, and a mirror that has copied it.
func addSchedules(r *servertest.APICluster) {
	r.Stream("UPGRADEPLANS", 3, func(c *api.StreamConfig) { c.Retention, c.AllowMsgSchedules = api.WorkQueueRetention, true })
	r.Consumer("UPGRADEPLANS", "worker", durable("worker", `"filter_subject":"UPGRADEPLANS.due"`))
	r.Stream("UPGRADEARCHIVE", 3, func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "UPGRADEPLANS"} })
	planFarJob(r, 1)
}

// checkSchedules checks that the queue of addSchedules has kept its schedule, and keeps a new one.
// Stores before format 9 have no such queue.
func checkSchedules(r *servertest.APICluster) {
	if bytes.Contains(r.Must(r.App, "STREAM.NAMES", nil).Raw, []byte("UPGRADEPLANS")) {
		awaitStream(r, "UPGRADEPLANS")
		awaitStream(r, "UPGRADEARCHIVE")
		planFarJob(r, 2)
	}
}

// planFarJob adds the queue's nth schedule. All of them must outlast their copies in the mirror.
func planFarJob(r *servertest.APICluster, n uint64) {
	header := nats.Header{"Nats-Schedule": {"@at 2200-01-01T00:00:00Z"}, "Nats-Schedule-Target": {"UPGRADEPLANS.due"}}
	if _, err := r.JS.PublishMsg(r.Ctx, &nats.Msg{Subject: fmt.Sprint("UPGRADEPLANS.plan", n), Header: header}); err != nil {
		r.T.Fatal(err)
	}
	servertest.UntilCopied(r.Ctx, r.T, r.JS, "UPGRADEARCHIVE", n)
	time.Sleep(5 * time.Second) // the mirror acknowledges its copy
	if got := r.Info("UPGRADEPLANS").State.Msgs; got != n {
		r.T.Errorf("the queue has %d schedules, want %d", got, n)
	}
}
