package server_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// stickResults ends tracked jobs whose results and records find no room, and returns their refs.
func (c *jobClient) stickResults(n, size int) (refs []string) {
	c.t.Helper()
	mustAPI(c.t, c.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"],"max_msgs":1,"discard":"new"}`)
	request(c.t, c.nc, "out", "fills it")
	mustAPI(c.t, c.nc, "STREAM.DELETE.TRACKED_mail", "")
	mustAPI(c.t, c.nc, "STREAM.CREATE.TRACKED_mail", `{"name":"TRACKED_mail","subjects":["queue.mail.tracked.>"],"max_msgs":1,"discard":"new"}`)
	request(c.t, c.nc, "queue.mail.tracked.other", "fills it")
	result := base.JSON(strings.Repeat("x", size))
	for i := range n {
		ref := c.add(`{"track":true}`)
		c.pull()
		c.withHeader(api.JobResultHeader, "out").changes("USE.END", api.JobRequest{Ref: ref, Output: base.JSON(i), Result: result}, 1)
		refs = append(refs, ref)
	}
	return refs
}

// makeRoom undoes the limits of stickResults, and lets the outboxes move all that they have.
func (c *jobClient) makeRoom() {
	c.t.Helper()
	mustAPI(c.t, c.nc, "STREAM.UPDATE.OUT", `{"name":"OUT","subjects":["out"]}`)
	mustAPI(c.t, c.nc, "STREAM.UPDATE.TRACKED_mail", `{"name":"TRACKED_mail","subjects":["queue.mail.tracked.>"]}`)
	time.Sleep(10 * time.Second)
}

func (c *jobClient) expectOutputs(refs []string) {
	c.t.Helper()
	untilMessages(c.t, c.nc, "OUT", 1+len(refs))
	untilMessages(c.t, c.nc, "TRACKED_mail", 1+len(refs))
	for i, ref := range refs {
		if job := c.must("READ.GET", api.JobRequest{Ref: ref}).Job; job == nil || string(job.Output) != strconv.Itoa(i) {
			c.t.Fatalf("job %d is %+v", i, job)
		}
	}
}

// snapshotFile is what nats stream backup keeps.
type snapshotFile struct {
	api.StreamRestoreRequest
	archive []byte
}

func takeSnapshot(t *testing.T, nc *nats.Conn, stream string) (file snapshotFile) {
	t.Helper()
	chunks := servertest.Subscribe(t, nc, nats.NewInbox(), "")
	head := mustAPI(t, nc, "STREAM.SNAPSHOT."+stream, fmt.Sprintf(`{"deliver_subject":%q}`, chunks.Subject))
	if err := json.Unmarshal(head, &file.StreamRestoreRequest); err != nil {
		t.Fatal(err)
	}
	for {
		m, err := chunks.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if len(m.Data) == 0 {
			return file
		}
		file.archive = append(file.archive, m.Data...)
		if m.Reply != "" {
			published(t, nc, &nats.Msg{Subject: m.Reply})
		}
	}
}

func (f snapshotFile) restore(t *testing.T, nc *nats.Conn) {
	t.Helper()
	to := servertest.Pick(t, mustAPI(t, nc, "STREAM.RESTORE."+f.Config.Name, string(base.JSON(f.StreamRestoreRequest))), "deliver_subject")
	for chunk := range slices.Chunk(f.archive, 64<<10) {
		request(t, nc, to, string(chunk))
	}
	if answer := request(t, nc, to, "").Data; bytes.Contains(answer, []byte(`"error"`)) {
		t.Fatalf("the restore ends with %s", answer)
	}
}

func TestSnapshotHasTheResultsThatWait(t *testing.T) {
	test := func(t *testing.T, q *jobClient, n, size int) {
		refs := q.stickResults(n, size)
		file := takeSnapshot(t, q.nc, q.stream)
		mustAPI(t, q.nc, "STREAM.DELETE."+q.stream, "")
		file.restore(t, q.nc)
		q.makeRoom()
		q.expectOutputs(refs)
	}
	virtualtest.Case(t, "cluster", func(t *testing.T) {
		nc, _ := servertest.StartCluster(t, 3).Connect(0)
		test(t, mailQueue(t, nc).declare(api.QueueSettings{}), 5, 10)
	})
	virtualtest.Case(t, "full outbox", func(t *testing.T) { test(t, loneQueue(t, "", api.QueueSettings{}), 17, 1_000_000) })
}

func TestCopyOfAQueueSendsNoResults(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", api.QueueSettings{})
		q.stickResults(2, 10)
		file := takeSnapshot(t, q.nc, q.stream)
		mustAPI(t, q.nc, "STREAM.DELETE."+q.stream, "")
		file.Config.Name = "COPY"
		file.restore(t, q.nc)
		q.makeRoom()
		q.expectOutputs(nil)
	})
}

func TestBucketHasTheResultsThatWait(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		server := servertest.Start(t, fmt.Sprintf(`jetstream: enabled, backups { to: %q, every: "1s" }`, t.TempDir()))
		q := mailQueue(t, servertest.Connect(t, server, "")).declare(api.QueueSettings{})
		refs := q.stickResults(5, 10)
		began := time.Now()
		basetest.Until(t, "the backup", func() bool {
			body := fmt.Sprintf(`{"streams":[%q],"waited":%d}`, q.stream, time.Since(began))
			return servertest.Pick(t, mustAPI(t, q.nc, "BACKUPS.SAVE", body), "saved") == "1"
		})
		mustAPI(t, q.nc, "STREAM.DELETE."+q.stream, "")
		restoreAnswers(t, q.nc, `{"streams":["QUEUE_mail"],"as":"COPY"}`)
		untilMessages(t, q.nc, "COPY", 0)
		q.makeRoom()
		q.expectOutputs(nil)
		restoreAnswers(t, q.nc, `{"streams":["QUEUE_mail"]}`)
		q.expectOutputs(refs)
	})
}

// It takes seconds to find out that a stream is silent, and results keep coming meanwhile.
func TestStuckResultsStopNoOtherJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		nc, _ := c.Connect(0)
		mailQueue(t, nc).declare(api.QueueSettings{Track: true})
		leader := servertest.Pick(t, mustAPI(t, nc, "STREAM.INFO.QUEUE_mail", ""), "cluster", "leader")
		var home string
		for i := 0; home == "" || home == leader; i++ {
			if i > 0 {
				mustAPI(t, nc, "STREAM.DELETE.OUT", "")
			}
			home = servertest.Pick(t, mustAPI(t, nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"],"num_replicas":1}`), "cluster", "leader")
		}
		nc, _ = c.Connect(int(leader[1] - '1'))
		q := mailQueue(t, nc)
		var refs []string
		for range 40 {
			refs = append(refs, q.add(""))
			q.pull()
		}
		c.Host(int(home[1] - '1')).LosePower()
		for _, ref := range refs {
			q.withHeader(api.JobResultHeader, "out").try("USE.END", api.JobRequest{Ref: ref, Result: base.JSON(strings.Repeat("x", 1_000_000))})
		}
		ref := q.add("")
		q.changes("ADMIN.CANCEL", api.JobRequest{Ref: ref}, 1)
		q.expect(ref, api.JobCancelled)
	})
}

func TestImporterIsToldWhetherItHearsCancels(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const service = `{service: {account: A, subject: "$JS.API.>"}, to: "$JS.A.API.>"}`
		s := servertest.Start(t, `jetstream: enabled, accounts {
			A { jetstream: enabled, users: [{user: app, password: pw}], exports: [{service: "$JS.API.>"}, {stream: "$JS.EVENT.>"}] }
			B { users: [{user: deaf, password: pw}], imports: [`+service+`] }
			C { users: [{user: hears, password: pw}], imports: [`+service+`, {stream: {account: A, subject: "$JS.EVENT.>"}}] }
		}`)
		mailQueue(t, servertest.Connect(t, s, "app")).declare(api.QueueSettings{})
		for user, want := range map[string]bool{"deaf": false, "hears": true} {
			answer := request(t, servertest.Connect(t, s, user), "$JS.A.API.JOB.USE.OPEN.QUEUE_mail.workers", "").Data
			if !bytes.Contains(answer, []byte("ack_wait")) || bytes.Contains(answer, []byte("tells_cancels")) != want {
				t.Errorf("%s gets %s", user, answer)
			}
		}
	})
}

// endWith ends the next job, which is tracked, with a result.
func (c *jobClient) endWith(subject string) (ref string) {
	c.t.Helper()
	ref = c.add(`{"track":true}`)
	c.pull()
	c.withHeader(api.JobResultHeader, subject).changes("USE.END", api.JobRequest{Ref: ref, Result: base.JSON(1), Output: base.JSON(2)}, 1)
	return ref
}

func TestJobIsDoneWhenItsResultIsStored(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		mustAPI(t, q.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"],"max_msgs":1,"discard":"new"}`)
		request(t, q.nc, "out", "fills it")
		ref := q.endWith("out")
		if job := q.must("READ.WAIT", api.JobRequest{Ref: ref}).Job; job.State != api.JobRunning {
			t.Fatalf("the wait ends with %+v", job)
		}
		began := time.Now()
		q.expect(ref, api.JobRunning)
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("the get takes %v", took)
		}
		time.AfterFunc(time.Second, func() { // or the wait fails
			_ = q.nc.PublishRequest("$JS.API.STREAM.UPDATE.OUT", nats.NewInbox(), []byte(`{"name":"OUT","subjects":["out"]}`))
		})
		if job := q.must("READ.WAIT", api.JobRequest{Ref: ref}).Job; job.State != api.JobDone || string(job.Output) != "2" {
			t.Fatalf("the wait ends with %+v", job)
		}
		mustAPI(t, q.nc, "STREAM.MSG.GET.OUT", `{"seq":2}`)
	})
}

// A waiter of 0.10.0 subscribes to the records, and its manual says that they follow the result.
func TestRecordFollowsItsResult(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := distantQueue(t, api.QueueSettings{})
		mustAPI(t, q.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"]}`)
		time.Sleep(10 * time.Second)
		q.endWith("out")
		var stored [2]time.Time
		for i, name := range []string{"OUT", "TRACKED_mail"} {
			untilMessages(t, q.nc, name, 1)
			text := servertest.Pick(t, mustAPI(t, q.nc, "STREAM.MSG.GET."+name, `{"seq":1}`), "message", "time")
			if err := stored[i].UnmarshalText([]byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		if commit := 100 * time.Millisecond; stored[1].Sub(stored[0]) < commit {
			t.Errorf("the result is of %v, and the record of %v", stored[0], stored[1])
		}
	})
}

func TestFullStreamSlowsNoResultForAnother(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		mustAPI(t, q.nc, "STREAM.CREATE.FULL", `{"name":"FULL","subjects":["full"],"max_msgs":1,"discard":"new"}`)
		mustAPI(t, q.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"]}`)
		request(t, q.nc, "full", "fills it")
		q.endWith("full")
		began := time.Now()
		for range 10 {
			if job := q.must("READ.WAIT", api.JobRequest{Ref: q.endWith("out")}).Job; job.State != api.JobDone {
				t.Fatalf("the wait ends with %+v", job)
			}
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the jobs take %v", took)
		}
	})
}

func TestWaitByKeyKeepsItsJobWhileTheResultWaits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", api.QueueSettings{Track: true})
		mustAPI(t, q.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"],"max_msgs":1,"discard":"new"}`)
		request(t, q.nc, "out", "fills it")
		ref := q.add(`{"key":"K","replace":true}`)
		answers := servertest.Subscribe(t, q.nc, "_INBOX.waiter", "")
		wait := "$JS.API.JOB.READ.WAIT.QUEUE_mail.workers"
		published(t, q.nc, &nats.Msg{Subject: wait, Reply: answers.Subject, Data: base.JSON(api.JobRequest{Ref: ref})})
		q.pull()
		time.Sleep(time.Second)
		q.withHeader(api.JobResultHeader, "out").changes("USE.END", api.JobRequest{Ref: ref, Result: base.JSON(1), Output: base.JSON("first")}, 1)
		time.Sleep(time.Second)
		q.add(`{"key":"K","replace":true}`)
		q.pull()
		q.changes("USE.END", api.JobRequest{Ref: ref, Output: base.JSON("second")}, 1)
		mustAPI(t, q.nc, "STREAM.UPDATE.OUT", `{"name":"OUT","subjects":["out"]}`)
		if m, err := answers.NextMsg(time.Minute); err != nil || !bytes.Contains(m.Data, []byte(`"output":"first"`)) {
			t.Errorf("the wait ends with %v, %v", m, err)
		}
	})
}
