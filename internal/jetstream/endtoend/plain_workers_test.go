package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

func TestNoWorkerTakesASchedule(t *testing.T) {
	for name, c := range map[string]struct {
		retention api.Retention
		worker    jetstream.ConsumerConfig
	}{
		"queue":    {api.WorkQueueRetention, jetstream.ConsumerConfig{}},
		"ordered":  {api.WorkQueueRetention, jetstream.ConsumerConfig{Metadata: map[string]string{"weir.order_by": "subject"}}},
		"interest": {api.InterestRetention, jetstream.ConsumerConfig{}},
		"ack_all":  {api.InterestRetention, jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy}},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startJobs(t, func(cfg *api.StreamConfig) { cfg.Retention, cfg.AllowMsgSchedules = c.retention, true })
			q.schedule("far", "@at 2099-01-01T00:00:00Z")
			c.worker.Durable = "plain"
			worker, err := q.JS.CreateConsumer(q.Ctx, "JOBS", c.worker)
			q.must(err)
			q.schedule("often", "@every 5s")
			for range 3 {
				m, err := worker.Next()
				q.must(err)
				if m.Subject() != "JOBS.a" {
					t.Fatalf("the worker gets the schedule on %s", m.Subject())
				}
				q.must(m.DoubleAck(q.Ctx))
			}
			time.Sleep(time.Second)
			q.holds(2)
			if info := q.ConsumerInfo("JOBS", "plain"); info.NumPending != 0 || info.NumAckPending != 0 {
				t.Errorf("%d messages wait, and %d have no ack", info.NumPending, info.NumAckPending)
			}
		})
	}
}
