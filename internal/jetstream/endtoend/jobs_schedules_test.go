package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

func startScheduledJobs(t *testing.T, retention api.Retention) *jobQueue {
	return startJobs(t, retaining(retention), func(c *api.StreamConfig) { c.AllowMsgSchedules = true })
}

// delay stores a schedule on JOBS.<tenant>.<name>, which adds a job for the tenant after a time.
func (q *jobQueue) delay(tenant, name string, by time.Duration) {
	q.t.Helper()
	header := nats.Header{"Nats-Schedule": {"@at " + time.Now().Add(by).Format(time.RFC3339)}, "Nats-Schedule-Target": {"JOBS." + tenant}}
	_, err := q.JS.PublishMsg(q.Ctx, &nats.Msg{Subject: "JOBS." + tenant + "." + name, Header: header})
	q.must(err)
}

// stores checks the number of stored messages, after mirrors have had time to acknowledge theirs.
func (q *jobQueue) stores(want uint64) {
	q.t.Helper()
	time.Sleep(5 * time.Second)
	if got := q.Info("JOBS").State.Msgs; got != want {
		q.t.Fatalf("the stream has %d messages, want %d", got, want)
	}
}

// passSchedules stores jobs between two schedules, lets something happen, and runs all of them.
func (q *jobQueue) passSchedules(happen func(*jobQueue)) {
	q.t.Helper()
	const wait = 2 * time.Minute
	q.delay("a", "first", wait)
	q.add("a")
	q.delay("a", "second", wait+time.Second)
	q.add("b")
	q.counts(2, 0, 0)
	happen(q)
	q.counts(2, 0, 0)
	w := q.worker("w", 0)
	q.ack(q.expect(bySequence(w.fetch(9, time.Second)), "a2 b4")...)
	q.counts(0, 0, 0)
	q.stores(2)
	w.consume()
	q.ack(q.expect(w.await(1, wait), "a5")...)
	q.ack(q.expect(w.await(1, wait), "a6")...)
	q.stores(0)
}

func TestWorkersGetNoSchedules(t *testing.T) {
	for _, options := range []string{"retry_after=1s", "fair_by=subject:2", "priority_by=header:P priorities=high", "order_by=subject:2 retry_after=1s"} {
		for _, retention := range []api.Retention{api.WorkQueueRetention, api.InterestRetention} {
			virtualtest.Case(t, options+" "+string(retention), func(t *testing.T) {
				q := startScheduledJobs(t, retention)
				q.create(jetstream.ConsumerConfig{}, options)
				q.passSchedules(plannedMove.happen)
			})
		}
	}
}

func TestPassedSchedulesSurvive(t *testing.T) {
	mirrored := upheaval{"mirror", func(q *jobQueue) {
		q.Stream("ARCHIVE", 3, func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "JOBS"} })
		servertest.UntilCopied(q.Ctx, q.t, q.JS, "ARCHIVE", 4)
	}}
	for _, options := range []string{"retry_after=1s", "fair_by=subject:2"} {
		for _, u := range []upheaval{killedRunner, restartOfAll, restoredBackup, mirrored} {
			virtualtest.Case(t, options+" "+u.name, func(t *testing.T) {
				q := startScheduledJobs(t, api.WorkQueueRetention)
				q.create(jetstream.ConsumerConfig{FilterSubject: "JOBS.>"}, options)
				q.passSchedules(u.happen)
			})
		}
	}
}

func TestStoredSchedulesAreNoBacklog(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduledJobs(t, api.WorkQueueRetention)
		q.add("a")
		q.delay("a", "later", time.Hour)
		q.delay("b", "later", time.Hour)
		q.create(jetstream.ConsumerConfig{}, "fair_by=subject:2")
		q.counts(1, 0, 0)
		if tenants := q.info().Jobs.Tenants; len(tenants) != 1 || tenants[0] != (api.Backlog{Name: "a", Messages: 1}) {
			t.Errorf("backlogs %v", tenants)
		}
	})
}

// Under limits retention, a consumer without options for jobs gets schedules. It has not finished
// those that it passed by while it had such an option.
func TestSchedulesAndChangedOptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduledJobs(t, api.LimitsRetention)
		q.create(jetstream.ConsumerConfig{}, "")
		q.delay("a", "later", time.Hour)
		w := q.worker("w", 0)
		got := w.takeAll("a1")
		q.change("worker_in_flight=5")
		q.nak(got...)
		w.takeAll("")
		q.counts(0, 0, 0)
		q.change("worker_in_flight=")
		q.Update("JOBS", func(c *api.StreamConfig) { c.Retention = api.InterestRetention })
		q.Stream("ARCHIVE", 3, func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "JOBS"} })
		servertest.UntilCopied(q.Ctx, t, q.JS, "ARCHIVE", 1)
		q.stores(1)
	})
}
