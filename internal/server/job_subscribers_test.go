package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// The libraries of 0.10.0 wait by subscriptions to the subjects of records. compat(0.10.0)

// betweenNamesakes runs a test with the queue mail in two domains, from either side of their link.
func betweenNamesakes(t *testing.T, test func(t *testing.T, own, other *jobClient)) {
	for i, name := range []string{"hub", "edge"} {
		virtualtest.Case(t, name, func(t *testing.T) {
			hub := startHub(t, "", "jetstream { domain: hub }")
			edge := startLeaf(t, "edge", hub, "", "jetstream { domain: edge }")
			linked(t, 1, hub, edge)
			queues := []*jobClient{
				mailQueue(t, servertest.Connect(t, hub, "")).declare(api.QueueSettings{Track: true}),
				mailQueue(t, servertest.Connect(t, edge, "")).declare(api.QueueSettings{Track: true}),
			}
			test(t, queues[i], queues[1-i])
			for _, s := range []*server.Server{hub, edge} {
				if refusals := s.Node().Measures().Ingest.Refusals(); len(refusals) > 0 {
					t.Errorf("the status would show %+v", refusals)
				}
			}
		})
	}
}

// subscribeAll subscribes each client, and waits until the other side of the link knows that.
func subscribeAll(t *testing.T, subject string, clients ...*jobClient) (subs []*nats.Subscription) {
	for _, c := range clients {
		subs = append(subs, servertest.Subscribe(t, c.nc, subject, ""))
	}
	time.Sleep(time.Second)
	return subs
}

// hearOnce expects one message whose subject has a suffix at each subscription, and no other.
func hearOnce(t *testing.T, subs []*nats.Subscription, suffix string) {
	t.Helper()
	for i, sub := range subs {
		if m, err := sub.NextMsg(basetest.Patience); err != nil || !strings.HasSuffix(m.Subject, suffix) {
			t.Fatalf("subscriber %d gets %+v and %v, want %s", i, m, err, suffix)
		}
		if m, err := sub.NextMsg(time.Second); err == nil {
			t.Fatalf("subscriber %d also gets %s", i, m.Subject)
		}
	}
}

func TestNamesakeStoresNoRecordThatAWaiterHears(t *testing.T) {
	betweenNamesakes(t, func(t *testing.T, own, other *jobClient) {
		end := func(q *jobClient, output string) (ref string) {
			ref = q.add(`{"id":"report"}`)
			q.pull()
			q.changes("USE.END", api.JobRequest{Ref: ref, Output: []byte(output)}, 1)
			return ref
		}
		ref := end(other, `"other"`)
		untilMessages(t, other.nc, "TRACKED_mail", 1)
		subject := servertest.Pick(t, mustAPI(t, other.nc, "STREAM.MSG.GET.TRACKED_mail", `{"seq":1}`), "message", "subject")
		waiters := subscribeAll(t, subject, own, other)
		end(own, `"own"`)
		hearOnce(t, waiters, ".end")
		if got := other.must("READ.WAIT", api.JobRequest{Ref: ref}).Job.Output; string(got) != `"other"` {
			t.Fatalf("the namesake's job has the output %s", got)
		}
	})
}

func TestWildcardSubscribersHearOfTrackedJobs(t *testing.T) {
	betweenNamesakes(t, func(t *testing.T, own, other *jobClient) {
		subs := subscribeAll(t, "queue.mail.tracked.>", own, other)
		ref := own.add("")
		own.pull()
		own.must("USE.PROGRESS", api.JobRequest{Ref: ref, Progress: []byte("1")})
		hearOnce(t, subs, ".progress")
		own.changes("USE.END", api.JobRequest{Ref: ref}, 1)
		hearOnce(t, subs, ".end")
		untilMessages(t, own.nc, "TRACKED_mail", 2)
		untilMessages(t, other.nc, "TRACKED_mail", 0)
	})
}

func TestLargestOutputWakesAWaiterBehindALink(t *testing.T) {
	betweenNamesakes(t, func(t *testing.T, own, other *jobClient) {
		subs := subscribeAll(t, "queue.mail.tracked.>", other)
		req := api.JobRequest{ID: router.NewID(), Ref: own.add(""), Output: []byte(`""`)}
		req.Output = base.JSON(strings.Repeat("x", int(own.nc.MaxPayload())-len(base.JSON(req))))
		own.pull()
		own.changes("USE.END", req, 1)
		hearOnce(t, subs, ".end")
	})
}

func TestWaitersHearOfAClear(t *testing.T) {
	betweenNamesakes(t, func(t *testing.T, own, other *jobClient) {
		waiters := subscribeAll(t, "queue.mail.tracked.cleared", own, other)
		own.changes("ADMIN.CLEAR", api.JobRequest{AllTenants: true}, 0)
		own.add("")
		own.changes("ADMIN.CLEAR", api.JobRequest{AllTenants: true}, 1)
		hearOnce(t, waiters, ".cleared")
		untilMessages(t, own.nc, "TRACKED_mail", 0)
		untilMessages(t, other.nc, "TRACKED_mail", 0)
	})
}

func TestRecordThatSubscribersHearIsStoredOnce(t *testing.T) {
	onEachServer(t, api.QueueSettings{Track: true}, func(t *testing.T, q *jobClient) {
		subs := subscribeAll(t, "queue.mail.tracked.>", q)
		ref := q.add("")
		q.pull()
		q.changes("USE.END", api.JobRequest{Ref: ref}, 1)
		hearOnce(t, subs, ".end")
		if last := servertest.Pick(t, mustAPI(t, q.nc, "STREAM.INFO.TRACKED_mail", ""), "state", "last_seq"); last != "1" {
			t.Fatalf("the stream has stored %s records", last)
		}
	})
}
