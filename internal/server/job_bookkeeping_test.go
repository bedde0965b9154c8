package server_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

func loneQueue(t *testing.T, jetStream string, s api.QueueSettings) *jobClient {
	return mailQueue(t, servertest.Connect(t, servertest.Start(t, "jetstream {"+jetStream+"}"), "")).declare(s)
}

// distantQueue has three servers that are up to 100 ms apart, there and back.
func distantQueue(t *testing.T, s api.QueueSettings) *jobClient {
	c := servertest.StartCluster(t, 3)
	nc, _ := c.Connect(0)
	q := mailQueue(t, nc).declare(s)
	for i := range 3 {
		for j := range 3 {
			if i != j {
				virtualtest.Network(t).SetDelay(c.Host(i).Name(), c.Host(j).Name(), 50*time.Millisecond)
			}
		}
	}
	time.Sleep(10 * time.Second)
	return q
}

func TestFullDeadLettersStopNoGoodJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", api.QueueSettings{MaxJobs: 3, MaxRunning: 1})
		var ref string
		for range 5 {
			ref = q.add("")
			q.answer("+TERM")
			time.Sleep(time.Second)
		}
		q.counts(api.QueueCounts{Dead: 3, GivenUp: 2})
		if list := q.must("READ.LIST", api.JobRequest{State: api.JobGivenUp}).Jobs; len(list) != 2 || list[1].Ref != ref {
			t.Errorf("the jobs that wait for room are %+v", list)
		}
		q.changes("ADMIN.CANCEL", api.JobRequest{Ref: ref}, 1)
		q.changes("ADMIN.CLEAR", api.JobRequest{State: api.JobDead, Tenant: "acme"}, 3)
		time.Sleep(time.Minute)
		q.counts(api.QueueCounts{Dead: 1})
		q.expect(ref, "")
	})
}

func TestThousandWorkersMayWait(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", api.QueueSettings{})
		statuses := servertest.Subscribe(t, q.nc, "_INBOX.workers.*", "")
		for i := range 2000 {
			published(t, q.nc, &nats.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.QUEUE_mail.workers", Reply: fmt.Sprint("_INBOX.workers.", i), Data: []byte("1")})
		}
		if m, err := statuses.NextMsg(time.Second); err == nil {
			t.Errorf("a worker gets %v", m.Header)
		}
	})
}

func TestJobsEndWhileTheStoreIsFull(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "max_file_store: 1MB", api.QueueSettings{Track: true})
		data := `"` + strings.Repeat("x", 40_000) + `"`
		var refs []string
		for added := q.bundle(router.NewID(), data, ""); added[0].Error == nil; added = q.bundle(router.NewID(), data, "") {
			refs = append(refs, added[0].Ref)
		}
		for _, ref := range refs {
			q.pull()
			q.changes("USE.END", api.JobRequest{Ref: ref, Output: []byte(data)}, 1)
		}
		q.counts(api.QueueCounts{Ended: uint64(len(refs))})
		for _, ref := range refs {
			if job := q.must("READ.GET", api.JobRequest{Ref: ref}).Job; string(job.Output) != data {
				t.Errorf("%s is %s, with %d bytes of output", ref, job.State, len(job.Output))
			}
		}
	})
}

func TestManyCallsBetweenRegions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := distantQueue(t, api.QueueSettings{})
		began := time.Now()
		var all sync.WaitGroup
		for i := range 1000 {
			all.Go(func() { q.expect(q.add(fmt.Sprintf(`{"key":"%d"}`, i)), api.JobWaiting) })
		}
		all.Wait()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the adds and gets take %v", took)
		}
	})
}

// TestRepeatedResultsShareRoundTrips has a stock client that has missed its answers.
func TestRepeatedResultsShareRoundTrips(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const jobs = 100
		q := distantQueue(t, api.QueueSettings{})
		mustAPI(t, q.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"]}`)
		q.bundle(router.NewID(), "1", make([]string, jobs)...)
		inbox := servertest.Subscribe(t, q.nc, "_INBOX.worker", "")
		next := func() *nats.Msg {
			m, err := inbox.NextMsg(basetest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			return m
		}
		published(t, q.nc, &nats.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.QUEUE_mail.workers", Reply: inbox.Subject, Data: fmt.Append(nil, jobs)})
		var results []*nats.Msg
		for i := range jobs {
			results = append(results, &nats.Msg{Subject: "out", Reply: inbox.Subject, Header: nats.Header{"Weir-Ack": {next().Reply}, "Nats-Msg-Id": {fmt.Sprint(i)}}})
		}
		began := time.Now()
		for i := range 3 * jobs {
			published(t, q.nc, results[i%jobs])
		}
		for range 3 * jobs {
			if refusal := errorIn(t, next()); refusal != "" {
				t.Fatal(refusal)
			}
		}
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("the results take %v", took)
		}
		untilMessages(t, q.nc, "OUT", jobs)
	})
}

func TestAddReachesOnlyItsOwnQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		server := startHub(t, "", "jetstream { domain: hub }")
		hub := mailQueue(t, servertest.Connect(t, server, "")).declare(api.QueueSettings{Track: true})
		edge := mailQueue(t, servertest.Connect(t, startLeaf(t, "edge", server, "", "jetstream { domain: edge }"), "")).declare(api.QueueSettings{})
		time.Sleep(time.Second)
		ref := hub.add(`{"id":"1"}`)
		hub.pull()
		hub.changes("USE.END", api.JobRequest{Ref: ref}, 1)
		edge.add(`{"id":"2"}`)
		request(t, edge.nc, "$JS.hub.API.JOB.USE.ADD.QUEUE_mail.workers.acme.send", router.NewID()+"\n\n1\n")
		time.Sleep(time.Second)
		hub.counts(api.QueueCounts{Waiting: 1, Ended: 1})
		edge.counts(api.QueueCounts{Waiting: 1})
	})
}

func TestOutputAboveTheBytesOfItsQueueIsReported(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", api.QueueSettings{Track: true, MaxBytes: 10_000})
		ref := q.add("")
		q.pull()
		got := q.must("USE.END", api.JobRequest{Ref: ref, Output: []byte(strings.Repeat("1", 10_000))})
		if got.Changed != 1 || !strings.Contains(got.Lost, "10000 bytes") {
			t.Errorf("the end gets %+v", got)
		}
	})
}
