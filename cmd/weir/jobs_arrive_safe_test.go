package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// safelyChanged is the manual's queue.conf, which an operator changes only with weir apply --safe.
type safelyChanged struct {
	*triedQueue
	file string
}

// checkSafeQueue runs the manual's queue through random changes of its file, floods, hostile
// headers, restores, moves and wrong clocks. No one follows any advice, and no problem excuses a
// job.
func checkSafeQueue(t *testing.T, seed uint64) {
	q := &safelyChanged{triedQueue: &triedQueue{shop: startClusterShop(t), random: rand.New(rand.NewPCG(seed, 2)), hasConsumer: true}}
	q.file = strings.Replace(manualQueue(t), "max_bytes: 1GB", "max_bytes: 100KB", 1)
	if status, out := q.applySafely(q.file); status != 0 {
		t.Fatal(out)
	}
	q.queueApplication = startQueueApplication(t, q.cluster, seed)
	time.Sleep(30 * time.Second) // each tenant gets a planned job
	acts := []func() string{q.edit, q.edit, q.edit, q.edit, q.flood, q.attack, q.restore, q.changeCopy, q.restart, q.move, q.stepClock}
	for _, i := range q.random.Perm(2 * len(acts)) {
		t.Log(time.Now().Format("04:05"), acts[i%len(acts)]())
		q.startWorkers()
		time.Sleep(5 * time.Second)
	}
	q.checkAllArrive()
}

// checkAllArrive lets the queue come to rest. Each job must then be done, have failed into a dead
// letter, or be planned for later.
func (q *triedQueue) checkAllArrive() {
	t := q.t
	q.stopAdding()
	q.mend()
	time.Sleep(2 * time.Minute)

	accounted := map[string]bool{}
	for _, m := range q.read("DEAD", ">") {
		accounted[string(m.Data)] = jobKind(m.Data) != putOffJob
	}
	pending := q.pending()
	for _, m := range q.read("JOBS", ">") {
		_, isSchedule := m.Header["Nats-Schedule"]
		isRetried := pending[m.Sequence].State == api.PendingRetry && q.hasFailed(string(m.Data))
		accounted[string(m.Data)] = accounted[string(m.Data)] || isSchedule || isRetried
	}
	for id, due := range q.acknowledged() {
		switch {
		case jobKind(id) == repeatedJob && time.Since(q.lastRun(id)) > repeatTime+5*time.Second:
			t.Errorf("job %s no longer repeats", id)
		case due.After(time.Now()) && q.isFinished(id):
			t.Errorf("job %s has run before its time", id)
		case !accounted[id] && !q.isFinished(id):
			t.Errorf("job %s has not arrived", id)
		}
	}
}

func (q *safelyChanged) applySafely(file string) (status int, out string) {
	var text bytes.Buffer
	env := &environment{stdout: &text, stderr: &text, natsOptions: []nats.Option{nats.SetCustomDialer(virtualtest.StockDialer(q.t)), nats.SkipHostLookup()}}
	status = env.run([]string{"apply", "--safe", "-s", q.cluster.Servers[0].ClientURL(), "-c", writeConf(q.t, file)})
	return status, text.String()
}

// fileEdits are pairs of an old and a new text. Most of them would stop or delete jobs.
var fileEdits = [][]string{
	{`filter_subject: "jobs.>"`, `filter_subject: ">"`},
	{`filter_subject: "jobs.>"`, `filter_subject: "job.>"`},
	{`filter_subject: "jobs.>"`, `filter_subject: "jobs.acme"`},
	{`[ "jobs.>"`, `[ "job.>"`},
	{`, "later.>"`, ``},
	{`[ "jobs.>"`, `[ "mail.>", "jobs.>"`},
	{`[ "jobs.>"`, `[ "mail.>", "jobs.>"`, `filter_subject: "jobs.>"`, `filter_subjects: [ "jobs.>", "mail.>" ]`},
	{`max_deliver: 5`, `max_deliver: 4`},
	{`max_deliver: 5`, `max_deliver: 1`, `"dead.jobs"`, `null`},
	{`max_deliver: 5`, `max_deliver: 5, headers_only: true`},
	{`100KB, discard: new`, `100KB, discard: old`},
	{`100KB`, `100KB, max_age: "2m"`},
	{`100KB`, `100KB, max_msgs_per_subject: 1`},
	{`100KB`, `120KB`},
	{`in_flight: 4`, `in_flight: 8`},
	{`"subject:2" }`, `null }`},
}

func (q *safelyChanged) edit() string {
	edit := oneOf(q.random, fileEdits...)
	next := strings.NewReplacer(edit...).Replace(q.file)
	status, out := q.applySafely(next)
	if status == 0 {
		q.file = next
	}
	return fmt.Sprintf("%q ends with %d:\n%s", edit, status, out)
}

// flood fills the queue while its workers pause, and keeps it full until delayed jobs are due.
func (q *safelyChanged) flood() string {
	_, err := q.js.PauseConsumer(q.t.Context(), "JOBS", "workers", time.Now().Add(25*time.Second))
	q.check(err)
	taken := 0
	for _, size := range []int{4 << 10, 0} {
		for err = nil; err == nil; taken++ {
			_, err = q.js.Publish(q.t.Context(), "jobs.flood", append([]byte("flood-"), make([]byte, size)...))
		}
		if refusal, _ := errors.AsType[*jetstream.APIError](err); refusal == nil || refusal.ErrorCode != 10077 {
			q.t.Fatalf("the flood ends with %v", err)
		}
	}
	time.Sleep(30 * time.Second)
	return fmt.Sprint("a flood of ", taken, " jobs")
}

// attack publishes what a tenant could use against the others.
func (q *safelyChanged) attack() string {
	for _, header := range []nats.Header{
		{"Nats-Rollup": {"all"}},
		{"Nats-Scheduler": {"later.acme." + repeatedJob + "-0"}, "Nats-Schedule-Next": {"purge"}},
		{"Nats-Schedule": {"@every 1s"}, "Nats-Schedule-Target": {"jobs.acme"}, "Nats-Schedule-Rollup": {"sub"}},
	} {
		if _, err := q.js.PublishMsg(q.t.Context(), &nats.Msg{Subject: "later.evil.x", Header: header}); err == nil {
			q.t.Errorf("the queue takes %v", header)
		}
	}
	for n := range 400 { // the ids that the application is going to use
		_, _ = q.js.Publish(q.t.Context(), "jobs.evil", nil, jetstream.WithMsgID(fmt.Sprint(slowJob, "-", n))) // the queue may be full
	}
	return "hostile headers"
}

// restore replaces the queue by its backup, while no job is added.
func (q *triedQueue) restore() string {
	q.turn <- struct{}{}
	defer func() { <-q.turn }()
	nc := q.js.Conn()
	chunks, err := nc.SubscribeSync(nc.NewInbox())
	q.check(err)
	defer chunks.Unsubscribe()
	request := func(subject string, body []byte, answer any) {
		m, err := nc.Request(subject, body, servertest.RequestTime)
		q.check(err)
		if bytes.Contains(m.Data, []byte(`"error"`)) {
			q.t.Fatalf("%s: %s", subject, m.Data)
		} else if answer != nil {
			q.check(json.Unmarshal(m.Data, answer))
		}
	}
	var head struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
	request(api.Prefix+"STREAM.SNAPSHOT.JOBS", fmt.Appendf(nil, `{"deliver_subject": %q}`, chunks.Subject), &head)
	var archive [][]byte
	for len(archive) == 0 || len(archive[len(archive)-1]) > 0 {
		m, err := chunks.NextMsg(servertest.RequestTime)
		q.check(err)
		archive = append(archive, m.Data)
		if m.Reply != "" {
			q.check(m.Respond(nil))
		}
	}
	q.check(q.js.DeleteStream(q.t.Context(), "JOBS"))
	body, err := json.Marshal(head)
	q.check(err)
	var ready api.StreamRestoreResponse
	request(api.Prefix+"STREAM.RESTORE.JOBS", body, &ready)
	for _, chunk := range archive {
		request(ready.DeliverSubject, chunk, nil)
	}
	for i := range q.workers {
		q.workers[i].created = time.Time{} // the deletion has ended their loops
	}
	return "restore"
}
