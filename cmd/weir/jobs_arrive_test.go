package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/peers"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/server/servertest"
)

// TestEveryJobArrives runs the queue of the manual while an operator makes random, ordinary
// changes. Each acknowledged job must be done, have a dead letter, be planned for later, have been
// deleted by a request that says so, or be covered by a problem in the status. The advice of the
// status must get the waiting jobs done. checkSafeQueue has the stricter rule for a queue that is
// changed only by weir apply --safe, and checkChangedQueue for changes that delete nothing.
func TestEveryJobArrives(t *testing.T) {
	basetest.Slow(t)
	for seed := range basetest.Rounds(3) {
		t.Run(fmt.Sprint("seed_", seed), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				q := startTriedQueue(t, uint64(seed))
				for range 16 {
					change := queueChanges[q.random.IntN(len(queueChanges))]
					t.Log(time.Now().Format("04:05"), change(q))
					q.startWorkers()
					time.Sleep(5 * time.Second)
					q.accountForMissing()
				}
				q.stopAdding()
				time.Sleep(90 * time.Second)
				q.accountForMissing()
				q.accountForStored()
				q.followAdvice()
			})
		})
	}
	for seed := range basetest.Rounds(2) {
		virtualtest.Case(t, fmt.Sprint("safe_", seed), func(t *testing.T) { checkSafeQueue(t, uint64(seed)) })
		virtualtest.Case(t, fmt.Sprint("changed_", seed), func(t *testing.T) { checkChangedQueue(t, uint64(seed)) })
	}
}

// triedQueue is the queue of the manual with its application, and what the operator has made of it.
type triedQueue struct {
	*shop
	*queueApplication
	random *rand.Rand

	streamConfig   streamConfig
	consumerConfig consumerConfig
	hasConsumer    bool
	hasCopy        bool
	hadLimit       bool            // since the last account
	settled        map[string]bool // jobs that were deleted on request, or reported as lost
}

func startTriedQueue(t *testing.T, seed uint64) *triedQueue {
	q := &triedQueue{
		shop: startClusterShop(t), random: rand.New(rand.NewPCG(seed, 0)), settled: map[string]bool{},
		streamConfig: streamConfig{Name: "JOBS", Subjects: []string{"jobs.>", "later.>"}, Retention: jetstream.WorkQueuePolicy, Replicas: 3, AllowMsgSchedules: true},
		consumerConfig: consumerConfig{Durable: "workers", FilterSubjects: []string{"jobs.>"}, MaxDeliver: 5, Metadata: metadata(
			"weir.worker_in_flight=4", "weir.ack_wait_after_disconnect=5s", "weir.retry_after=1s,30s,10m", "weir.fair_by=subject:2", "weir.dead_letter=dead.jobs")},
	}
	if seed%2 == 1 { // a consumer without tenants keeps its position in another way
		delete(q.consumerConfig.Metadata, "weir.fair_by")
	}
	for _, cfg := range []streamConfig{q.streamConfig, {Name: "DEAD", Subjects: []string{"dead.>"}, MaxBytes: 100 << 20, Discard: jetstream.DiscardNew, Replicas: 3}} {
		_, err := q.js.CreateStream(t.Context(), cfg)
		q.check(err)
	}
	q.putConsumer()
	q.queueApplication = startQueueApplication(t, q.cluster, seed)
	return q
}

func (q *triedQueue) putConsumer() {
	_, err := q.js.CreateOrUpdateConsumer(q.t.Context(), "JOBS", q.consumerConfig)
	q.check(err)
	q.hasConsumer = true
}

func (q *triedQueue) putStream() {
	_, err := q.js.UpdateStream(q.t.Context(), q.streamConfig)
	q.check(err)
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// queueChanges are what the operator does. Each returns a line for the log.
var queueChanges = []func(*triedQueue) string{
	(*triedQueue).changeFilter, (*triedQueue).changeFilter, (*triedQueue).changeSubjects, (*triedQueue).lowerLimit,
	(*triedQueue).changeAttempts, (*triedQueue).changeCopy, (*triedQueue).pause, (*triedQueue).deleteConsumer,
	(*triedQueue).purge, (*triedQueue).restart, (*triedQueue).move, (*triedQueue).stepClock,
}

func (q *triedQueue) changeFilter() string {
	q.consumerConfig.FilterSubjects = oneOf(q.random, []string{"jobs.>"}, []string{"jobs.acme"}, []string{"jobs.globex", "mail.>"}, []string{"jobs.>", "mail.>"})
	q.putConsumer()
	return fmt.Sprint("filters ", q.consumerConfig.FilterSubjects)
}

func (q *triedQueue) changeSubjects() string {
	q.streamConfig.Subjects = oneOf(q.random, []string{"jobs.>", "later.>"}, []string{"jobs.>", "later.>", "mail.>"}, []string{"jobs.acme", "later.>", "mail.>"})
	q.putStream()
	return fmt.Sprint("subjects ", q.streamConfig.Subjects)
}

func (q *triedQueue) lowerLimit() string {
	cfg := q.streamConfig
	switch q.random.IntN(3) {
	case 0:
		cfg.MaxMsgs = 15
	case 1:
		cfg.MaxAge, cfg.Duplicates = time.Minute, time.Second
	default:
		cfg.MaxMsgsPerSubject = 3
	}
	_, err := q.js.UpdateStream(q.t.Context(), cfg)
	q.check(err)
	time.Sleep(3 * time.Second)
	q.putStream()
	q.hadLimit = true
	return fmt.Sprintf("for a while max_msgs %d, max_age %v, max_msgs_per_subject %d", cfg.MaxMsgs, cfg.MaxAge, cfg.MaxMsgsPerSubject)
}

func (q *triedQueue) changeAttempts() string {
	cfg := &q.consumerConfig
	cfg.MaxDeliver, cfg.Metadata["weir.dead_letter"] = oneOf(q.random, 1, 2, 5), "dead.jobs"
	if q.random.IntN(2) == 0 {
		cfg.Metadata["weir.dead_letter"] = ""
	}
	q.putConsumer()
	return fmt.Sprintf("max_deliver %d, dead letters on %q", cfg.MaxDeliver, cfg.Metadata["weir.dead_letter"])
}

func (q *triedQueue) changeCopy() string {
	q.hasCopy = !q.hasCopy
	if !q.hasCopy {
		q.check(q.js.DeleteStream(q.t.Context(), "DONE"))
		return "no copy"
	}
	origin := &jetstream.StreamSource{Name: "JOBS", FilterSubject: oneOf(q.random, "", "", "jobs.>")}
	cfg := oneOf(q.random, streamConfig{Name: "DONE", Mirror: origin}, streamConfig{Name: "DONE", Sources: []*jetstream.StreamSource{origin}})
	_, err := q.js.CreateStream(q.t.Context(), cfg)
	q.check(err)
	return fmt.Sprintf("a copy of %q, mirror: %t", origin.FilterSubject, cfg.Mirror != nil)
}

func (q *triedQueue) pause() string {
	q.putConsumer()
	_, err := q.js.PauseConsumer(q.t.Context(), "JOBS", "workers", time.Now().Add(20*time.Second))
	q.check(err)
	return "pause"
}

func (q *triedQueue) deleteConsumer() string {
	if q.hasConsumer {
		q.check(q.js.DeleteConsumer(q.t.Context(), "JOBS", "workers"))
		q.hasConsumer = false
	}
	if q.random.IntN(2) == 0 {
		return "delete the consumer"
	}
	time.Sleep(3 * time.Second)
	q.putConsumer()
	return "recreate the consumer"
}

// purge deletes the messages of a tenant. They are listed first, up to a sequence.
func (q *triedQueue) purge() string {
	below := uint64(1)
	for _, m := range q.read("JOBS", "jobs.globex") {
		q.settled[string(m.Data)], below = jobKind(m.Data) != repeatedJob, m.Sequence+1
	}
	st, err := q.js.Stream(q.t.Context(), "JOBS")
	q.check(err)
	q.check(st.Purge(q.t.Context(), jetstream.WithPurgeSubject("jobs.globex"), jetstream.WithPurgeSequence(below)))
	return "purge"
}

func (q *triedQueue) restart() string {
	i, isKilled := q.random.IntN(3), q.random.IntN(2) == 0
	q.js.Conn().Close()
	if isKilled {
		q.cluster.Kill(i)
	} else {
		q.cluster.Stop(i)
	}
	time.Sleep(2 * time.Second)
	q.cluster.Start(i)
	q.cluster.Ready(i)
	_, q.js = q.cluster.Connect(0)
	return fmt.Sprintf("restart n%d, killed: %t", i+1, isKilled)
}

func (q *triedQueue) move() string {
	request := "STREAM.LEADER.STEPDOWN.JOBS"
	if q.hasConsumer && q.random.IntN(2) == 0 {
		request = "CONSUMER.LEADER.STEPDOWN.JOBS.workers"
	}
	return request + " " + servertest.Request(q.js.Conn(), api.Prefix+request)
}

// stepClock lets one server's clock be wrong for a while, or lets all servers boot in 1970.
func (q *triedQueue) stepClock() string {
	defer q.checkDueTimes()
	if q.random.IntN(2) == 0 {
		q.turn <- struct{}{} // a job that is added meanwhile would be from 1970
		defer func() { <-q.turn }()
		q.bootWithClocks(to1970())
		time.Sleep(3 * time.Second)
		q.setClocks(0)
		return "all servers boot in 1970"
	}
	i, by := q.random.IntN(3), oneOf(q.random, 2*time.Hour, -2*time.Hour)
	q.cluster.SetClock(i, by)
	time.Sleep(oneOf(q.random, 3*time.Second, 15*time.Second))
	q.cluster.SetClock(i, 0)
	return fmt.Sprintf("the clock of n%d is %v ahead for a while", i+1, by)
}

// checkDueTimes checks that no job waits for longer than the longest retry.
func (q *triedQueue) checkDueTimes() {
	time.Sleep(peers.CompareEvery) // until then, servers may count a corrected clock as wrong
	for _, m := range q.pending() {
		if m.Due != nil && time.Until(*m.Due) > 11*time.Minute {
			q.t.Errorf("message %d is due at %v", m.Seq, m.Due)
		}
	}
}

// read returns the stored messages of a subject, in their order.
func (q *triedQueue) read(stream, pattern string) (list []*jetstream.RawStreamMsg) {
	st, err := q.js.Stream(q.t.Context(), stream)
	q.check(err)
	for seq := uint64(1); ; {
		m, err := st.GetMsg(q.t.Context(), seq, jetstream.WithGetMsgSubject(pattern))
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return list
		}
		q.check(err)
		list, seq = append(list, m), m.Sequence+1
	}
}

func (q *triedQueue) problem(kinds ...problems.Kind) (problems.Problem, bool) {
	list := q.problems(0)["JOBS"]
	if i := slices.IndexFunc(list, func(p problems.Problem) bool { return slices.Contains(kinds, p.Kind) }); i >= 0 {
		return list[i], true
	}
	return problems.Problem{}, false
}

// accountForMissing checks the jobs that have left the queue. It looks at the places of a job in
// the order in which the job passes them.
func (q *triedQueue) accountForMissing() {
	missing := q.acknowledged()
	for _, m := range q.read("JOBS", ">") {
		if _, isSchedule := m.Header["Nats-Schedule"]; isSchedule || jobKind(m.Data) != repeatedJob {
			delete(missing, string(m.Data))
		}
	}
	maps.DeleteFunc(missing, func(id string, _ time.Time) bool { return q.settled[id] || q.isFinished(id) })
	if len(missing) > 0 {
		for _, m := range q.read("DEAD", ">") {
			if jobKind(m.Data) != repeatedJob {
				q.settled[string(m.Data)] = true
				delete(missing, string(m.Data))
			}
		}
	}
	readAt, hadLimit := time.Now(), q.hadLimit
	q.hadLimit = false
	if len(missing) > 0 {
		time.Sleep(6 * time.Second) // the status leaves out losses that an ack may take back
	}
	reported := map[problems.Kind]bool{}
	for _, p := range q.problems(0)["JOBS"] {
		reported[p.Kind] = true
	}
	for id, due := range missing {
		isCovered := hadLimit && (reported[problems.MessagesLost] || reported[problems.MessagesDropped] || jobKind(id) == delayedOnce && reported[problems.SchedulesLost])
		// A job without a dead letter is reported when it is given up, and not again when a limit
		// deletes it.
		isCovered = isCovered || hadLimit && reported[problems.MessagesGivenUp] && q.hasFailed(id)
		if jobKind(id) == repeatedJob || due.After(readAt) {
			isCovered = hadLimit && reported[problems.SchedulesLost]
		}
		if !isCovered && !q.isFinished(id) {
			q.t.Fatalf("job %s is gone, and the status has only %v", id, reported)
		}
		q.settled[id] = true
	}
}

// oldJobs returns the jobs that are stored for longer than the status may take to report them.
func (q *triedQueue) oldJobs() []*jetstream.RawStreamMsg {
	return slices.DeleteFunc(q.read("JOBS", ">"), func(m *jetstream.RawStreamMsg) bool {
		_, isSchedule := m.Header["Nats-Schedule"]
		return isSchedule || time.Since(m.Time) < 40*time.Second
	})
}

// pending returns the jobs that the consumer has delivered and not finished, by their sequences.
func (q *triedQueue) pending() map[uint64]api.PendingMessage {
	var page api.ConsumerPendingResponse
	q.check(json.Unmarshal([]byte(servertest.Request(q.js.Conn(), api.Prefix+"CONSUMER.PENDING.JOBS.workers")), &page))
	found := map[uint64]api.PendingMessage{}
	for _, m := range page.Messages {
		found[m.Seq] = m
	}
	return found
}

// accountForStored checks that each job that is left after the rest waits for a retry, or is a
// problem.
func (q *triedQueue) accountForStored() {
	pending := q.pending()
	for _, m := range q.oldJobs() {
		if _, ok := pending[m.Sequence]; ok {
			continue
		}
		kind := problems.NoConsumer
		if q.hasConsumer && subject.NewFilter(q.consumerConfig.FilterSubjects...).Match(m.Subject) {
			kind = problems.MessagesAbandoned
		}
		if _, ok := q.problem(kind); !ok {
			q.t.Fatalf("job %s stays as message %d on %s, and the status has only %+v", m.Data, m.Sequence, m.Subject, q.problems(0)["JOBS"])
		}
	}
}

// followAdvice mends the workers, does what the status says, and checks that no job is left and
// that the repeated ones run.
func (q *triedQueue) followAdvice() {
	q.mend()
	for range 3 { // the status may have several problems, and a young job is none yet
		if _, ok := q.problem(problems.NoConsumer); ok {
			q.consumerConfig.FilterSubjects = []string{"jobs.>", "mail.>"}
			q.putConsumer()
			q.startWorkers()
		} else if p, ok := q.problem(problems.MessagesAbandoned); ok {
			q.resetAsAdvised(p)
		}
		if q.hasConsumer {
			q.weir("", 0, "retried", "jobs", "retry", "JOBS", "workers")
		}
		time.Sleep(45 * time.Second)
	}
	q.accountForMissing()
	pending := q.pending()
	for _, m := range q.oldJobs() {
		// After max_deliver was lowered, a job may have no attempt left. It is given up when it is
		// due.
		if p, ok := pending[m.Sequence]; !ok || p.State != api.PendingRetry || int(p.Deliveries) < q.consumerConfig.MaxDeliver {
			q.t.Errorf("job %s is left as message %d on %s: %+v", m.Data, m.Sequence, m.Subject, p)
		}
	}
	if p, ok := q.problem(problems.NoConsumer, problems.MessagesAbandoned); ok {
		q.t.Errorf("the problem stays: %+v", p)
	}
	for _, m := range q.read("JOBS", "later.>") {
		isRead := q.hasConsumer && subject.NewFilter(q.consumerConfig.FilterSubjects...).Match(m.Header.Get("Nats-Schedule-Target"))
		if jobKind(m.Data) == repeatedJob && isRead && time.Since(q.lastRun(string(m.Data))) > repeatTime+5*time.Second {
			q.t.Errorf("job %s is planned, and does not run", m.Data)
		}
	}
}
