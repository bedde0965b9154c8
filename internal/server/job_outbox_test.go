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

// stickRecords ends tracked jobs whose records find no room, and returns their refs.
func (c *jobClient) stickRecords(n, size int) (refs []string) {
	c.t.Helper()
	mustAPI(c.t, c.nc, "STREAM.DELETE.TRACKED_mail", "")
	mustAPI(c.t, c.nc, "STREAM.CREATE.TRACKED_mail", `{"name":"TRACKED_mail","subjects":["queue.mail.tracked.>"],"max_msgs":1,"discard":"new"}`)
	request(c.t, c.nc, "queue.mail.tracked.other", "fills it")
	progress := base.JSON(strings.Repeat("x", size))
	for i := range n {
		ref := c.add(`{"track":true}`)
		c.pull()
		c.changes("USE.END", api.JobRequest{Ref: ref, Output: base.JSON(i), Progress: progress}, 1)
		refs = append(refs, ref)
	}
	return refs
}

// makeRoom undoes the limits of stickRecords, and lets the outboxes move all that they have.
func (c *jobClient) makeRoom() {
	c.t.Helper()
	mustAPI(c.t, c.nc, "STREAM.UPDATE.TRACKED_mail", `{"name":"TRACKED_mail","subjects":["queue.mail.tracked.>"]}`)
	time.Sleep(10 * time.Second)
}

func (c *jobClient) expectOutputs(refs []string) {
	c.t.Helper()
	untilMessages(c.t, c.nc, "TRACKED_mail", 1+len(refs))
	for i, ref := range refs {
		if job := c.must("READ.GET", api.JobRequest{Ref: ref, Part: "output"}).Job; job == nil || string(job.Output) != strconv.Itoa(i) {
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

func TestSnapshotHasTheRecordsThatWait(t *testing.T) {
	test := func(t *testing.T, q *jobClient, n, size int) {
		refs := q.stickRecords(n, size)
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

func TestCopyOfAQueueSendsNoRecords(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", api.QueueSettings{})
		q.stickRecords(2, 10)
		file := takeSnapshot(t, q.nc, q.stream)
		mustAPI(t, q.nc, "STREAM.DELETE."+q.stream, "")
		file.Config.Name = "COPY"
		file.restore(t, q.nc)
		q.makeRoom()
		q.expectOutputs(nil)
	})
}

func TestBucketHasTheRecordsThatWait(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		server := servertest.Start(t, fmt.Sprintf(`jetstream: enabled, backups { to: %q, every: "1s" }`, t.TempDir()))
		q := mailQueue(t, servertest.Connect(t, server, "")).declare(api.QueueSettings{})
		refs := q.stickRecords(5, 10)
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
