package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

// endWith ends the next job, which is tracked, with a result.
func (c *jobClient) endWith(subject string) (ref string) {
	c.t.Helper()
	ref = c.add(`{"track":true}`)
	c.pull()
	c.withHeader(api.JobResultHeader, subject).changes("USE.END", api.JobRequest{Ref: ref, Result: base.JSON(1), Output: base.JSON(2)}, 1)
	return ref
}

func TestJobRunsUntilItsResultIsStored(t *testing.T) {
	for header, to := range map[string]string{api.JobResultHeader: "queue.next.jobs.acme.send", api.JobFollowUpHeader: "next.acme.send"} {
		t.Run(header, func(t *testing.T) {
			onEachServer(t, api.QueueSettings{Track: true}, func(t *testing.T, q *jobClient) {
				mustAPI(t, q.nc, "JOB.ADMIN.DECLARE.QUEUE_next.workers", `{"max_jobs":1}`)
				request(t, q.nc, "queue.next.jobs.acme.send", "1")
				ref := q.add(`{"key":"K"}`)
				q.pull()
				end := api.JobRequest{Ref: ref, Result: base.JSON(1), Output: base.JSON(2)}
				if e := q.withHeader(header, to).try("USE.END", end).Error; e == nil || !strings.HasPrefix(e.Description, "stream QUEUE_next: maximum messages") {
					t.Fatalf("the end gets %v", e)
				}
				q.expect(ref, api.JobRunning)
				q.counts(api.QueueCounts{Running: 1})
				if e := q.try("ADMIN.REMOVE", api.JobRequest{Ref: ref}).Error; e == nil {
					t.Error("the job can be removed")
				}
				mustAPI(t, q.nc, "STREAM.PURGE.QUEUE_next", "")
				q.withHeader(header, to).changes("USE.END", end, 1)
				if job := q.must("READ.GET", api.JobRequest{Ref: ref}).Job; job.State != api.JobDone || string(job.Output) != "2" {
					t.Fatalf("the job is %+v", job)
				}
				mustAPI(t, q.nc, "STREAM.MSG.GET.QUEUE_next", `{"seq":2}`)
				q.counts(api.QueueCounts{Ended: 1})
			})
		})
	}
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
		if !stored[1].After(stored[0]) {
			t.Errorf("the result is of %v, and the record of %v", stored[0], stored[1])
		}
	})
}

// queueWithLoneOut returns a queue, and a function that stops the one server of the stream OUT.
func queueWithLoneOut(t *testing.T) (_ *jobClient, loseOut func()) {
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
	return mailQueue(t, nc), c.Host(int(home[1] - '1')).LosePower
}

// It takes seconds to find out that a stream is silent, and results keep coming meanwhile.
func TestStuckResultsStopNoOtherJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q, loseOut := queueWithLoneOut(t)
		var refs []string
		for range 40 {
			refs = append(refs, q.add(""))
			q.pull()
		}
		loseOut()
		for _, ref := range refs {
			q.withHeader(api.JobResultHeader, "out").try("USE.END", api.JobRequest{Ref: ref, Result: base.JSON(strings.Repeat("x", 1_000_000))})
		}
		ref := q.add("")
		q.changes("ADMIN.CANCEL", api.JobRequest{Ref: ref}, 1)
		q.expect(ref, api.JobCancelled)
	})
}

func TestClearedJobHasNoResult(t *testing.T) {
	for _, state := range []api.JobState{"", api.JobRunning} {
		virtualtest.Case(t, "state "+string(state), func(t *testing.T) {
			q := distantQueue(t, api.QueueSettings{Track: true})
			mustAPI(t, q.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"]}`)
			time.Sleep(10 * time.Second)
			const jobs = 40
			cleared := 0
			for i := range jobs {
				end := base.JSON(api.JobRequest{ID: router.NewID(), Ref: q.add(""), Result: base.JSON(i)})
				q.pull()
				time.AfterFunc(time.Duration(i)*25*time.Millisecond, func() { // or no job is done
					_ = q.nc.PublishMsg(endOn("out", nats.NewInbox(), end))
				})
				time.Sleep(300 * time.Millisecond)
				cleared += q.must("ADMIN.CLEAR", api.JobRequest{Tenant: "acme", State: state}).Changed
				time.Sleep(3 * time.Second)
			}
			if cleared == 0 || cleared == jobs {
				t.Errorf("%d jobs are cleared, so none has met its end", cleared)
			}
			untilMessages(t, q.nc, "OUT", jobs-cleared)
			q.counts(api.QueueCounts{Ended: uint64(jobs - cleared)})
		})
	}
}

func TestClearEndsWhileAResultsStreamIsOffline(t *testing.T) {
	for _, state := range []api.JobState{"", api.JobRunning} {
		virtualtest.Case(t, "state "+string(state), func(t *testing.T) {
			q, loseOut := queueWithLoneOut(t)
			const jobs = 200
			var ends [][]byte
			for range jobs {
				ends = append(ends, base.JSON(api.JobRequest{ID: router.NewID(), Ref: q.add(""), Result: base.JSON(1)}))
				q.pull()
			}
			results := servertest.Subscribe(t, q.nc, nats.NewInbox(), "")
			for _, end := range ends {
				published(t, q.nc, endOn("out", results.Subject, end))
				time.Sleep(10 * time.Microsecond)
			}
			loseOut()
			time.Sleep(time.Second)
			running := q.must("READ.COUNT", api.JobRequest{}).Counts.Running
			began := time.Now()
			q.changes("ADMIN.CLEAR", api.JobRequest{Tenant: "acme", State: state}, int(running))
			if took := time.Since(began); took < time.Second || took > 4*time.Second {
				t.Errorf("the clear takes %v", took)
			}
			q.counts(api.QueueCounts{Ended: jobs - running})
		})
	}
}

func endOn(subject, reply string, body []byte) *nats.Msg {
	return &nats.Msg{
		Subject: "$JS.API.JOB.USE.END.QUEUE_mail.workers", Reply: reply, Header: nats.Header{api.JobResultHeader: {subject}}, Data: body,
	}
}
