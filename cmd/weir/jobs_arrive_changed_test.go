package main

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

// checkChangedQueue runs the queue through labels, other filters, plain workers, archives and
// recreated consumers, all by a stock client. No one follows any advice, and no problem excuses a
// job.
func checkChangedQueue(t *testing.T, seed uint64) {
	q := startTriedQueue(t, seed)
	acts := []func() string{q.addLabel, q.changeFilter, q.changeFilter, q.visitAsPlainWorker, q.changeCopy, q.deleteConsumer, q.widenAndRestore, q.restart, q.move}
	for _, i := range q.random.Perm(3 * len(acts)) {
		t.Log(time.Now().Format("04:05"), acts[i%len(acts)]())
		q.startWorkers()
		time.Sleep(5 * time.Second)
	}
	q.consumerConfig.FilterSubjects = []string{">"}
	q.putConsumer()
	q.startWorkers()
	q.checkAllArrive()
}

// The backup is from a time when the queue had no consumer.
func TestRestoredQueueKeepsJobsForItsWorker(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startTriedQueue(t, 0)
		_, err := q.js.CreateStream(t.Context(), streamConfig{Name: "DONE", Mirror: &jetstream.StreamSource{Name: "JOBS"}})
		q.check(err)
		q.check(q.js.DeleteConsumer(t.Context(), "JOBS", "workers"))
		time.Sleep(5 * time.Second)
		q.restore()
		time.Sleep(30 * time.Second)
		q.putConsumer()
		q.startWorkers()
		q.checkAllArrive()
	})
}

// widenAndRestore takes a backup while the consumer may be on its way through the jobs that it had
// passed.
func (q *triedQueue) widenAndRestore() string {
	q.consumerConfig.FilterSubjects = []string{"jobs.>", "mail.>"}
	q.putConsumer()
	return q.restore()
}

// addLabel replaces the consumer's metadata by a label, as nats consumer edit does.
func (q *triedQueue) addLabel() string {
	q.putConsumer()
	cfg := q.consumerConfig
	cfg.Metadata = metadata("team=risk")
	c, err := q.js.UpdateConsumer(q.t.Context(), "JOBS", cfg)
	q.check(err)
	for key, want := range q.consumerConfig.Metadata {
		if got := c.CachedInfo().Config.Metadata[key]; got != want {
			q.t.Errorf("the label has changed %s to %q", key, got)
		}
	}
	return "a label"
}

// visitAsPlainWorker acknowledges whatever a consumer without options gets on the subjects of
// schedules.
func (q *triedQueue) visitAsPlainWorker() string {
	c, err := q.js.CreateConsumer(q.t.Context(), "JOBS", consumerConfig{Durable: "plain", FilterSubject: "later.>"})
	q.check(err)
	batch, err := c.Fetch(100, jetstream.FetchMaxWait(2*time.Second))
	q.check(err)
	for m := range batch.Messages() {
		q.check(m.DoubleAck(q.t.Context()))
	}
	q.check(q.js.DeleteConsumer(q.t.Context(), "JOBS", "plain"))
	return "a plain worker"
}
