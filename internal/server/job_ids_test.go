package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

func TestRepeatedIDNamesItsOwnJobWhileAnotherHasTheKey(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		first := q.add(`{"key":"K","id":"A"}`)
		q.answer("+ACK")
		second := q.add(`{"key":"K","id":"B"}`)
		for options, want := range map[string]string{`{"key":"K","id":"A"}`: first, `{"key":"K","id":"C"}`: second} {
			if got := q.bundle(router.NewID(), "1", options)[0]; !got.Duplicate || got.Ref != want {
				t.Errorf("%s is %+v, want a duplicate of %s", options, got, want)
			}
		}
	})
}

// TestDeliveryHasTheRandomIDOfItsJob is for stock workers, which use it to do their work once.
func TestDeliveryHasTheRandomIDOfItsJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := mailQueue(t, servertest.Connect(t, servertest.Start(t, "jetstream: enabled"), "")).declare(api.QueueSettings{})
		for _, options := range []string{"", `{"key":"K"}`, `{"track":true}`} {
			ref := q.add(options)
			_, id, _ := strings.Cut(ref, "~")
			for _, answer := range []string{"+TERM", "+ACK"} {
				m := q.pull()
				if got := m.Header.Get("Nats-Msg-Id"); got != id {
					t.Fatalf("the job %s has the Nats-Msg-Id %q", ref, got)
				}
				request(t, q.nc, m.Reply, answer)
				if answer == "+TERM" {
					q.until(ref, api.JobDead)
					q.changes("ADMIN.RETRY", api.JobRequest{Ref: ref}, 1)
					continue
				}
				m.Reply = ""
				reply, err := q.nc.RequestMsg(m, time.Minute)
				if err != nil || strings.Contains(string(reply.Data), "duplicate") {
					t.Fatalf("the id of %s is in the duplicate window, or: %v", ref, err)
				}
				q.answer("+ACK")
			}
		}
	})
}

// TestLateOrderToForgetSparesTheJobsOwnRecord has a worker of 0.10.0, which stores its records
// itself. One can overtake the outbox while two servers are cut off. A delayed job has a later
// sequence than the schedule that its add has stored.
func TestLateOrderToForgetSparesTheJobsOwnRecord(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		nc, js := c.Connect(0)
		q := mailQueue(t, nc).declare(api.QueueSettings{})
		for i, name := range []string{"QUEUE_mail", "TRACKED_mail"} {
			basetest.Until(t, name+" has its own leader", func() bool {
				s, err := js.Stream(t.Context(), name)
				isPlaced := err == nil && s.CachedInfo().Cluster.Leader == c.Host(i).Name()
				if !isPlaced {
					request(t, nc, "$JS.API.STREAM.LEADER.STEPDOWN."+name, `{"placement":{"preferred":"`+c.Host(i).Name()+`"}}`)
				}
				return isPlaced
			})
		}
		virtualtest.Network(t).SetCut(c.Host(1).Name(), c.Host(0).Name(), true)
		virtualtest.Network(t).SetCut(c.Host(0).Name(), c.Host(1).Name(), true)
		ref := q.add(`{"id":"A","track":true,"delay":1}`)
		m := q.pull()
		for m.Reply == "" { // the runner was beyond the cut
			m = q.pull()
		}
		job, err := m.Metadata()
		if err != nil {
			t.Fatal(err)
		}
		request(t, nc, m.Reply, "+ACK")
		_, beyond := c.Connect(1)
		record := fmt.Appendf(nil, `{"ref":%q,"seq":%d,"state":"done"}`, ref, job.Sequence.Stream)
		basetest.Until(t, "the record is stored", func() bool {
			_, err := beyond.Publish(t.Context(), "queue.mail.tracked.acme.send.~.~A.end", record)
			return err == nil
		})
		virtualtest.Network(t).Heal()
		time.Sleep(time.Minute)
		q.expect(ref, api.JobDone)
	})
}

func TestQueueThatIsCreatedAgainForgetsEarlierRecords(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", api.QueueSettings{Track: true})
		for _, options := range []string{"", `{"id":"A"}`} {
			ref := q.add(options)
			q.pull()
			q.changes("USE.END", api.JobRequest{Ref: ref}, 1)
		}
		time.Sleep(time.Second)
		mustAPI(t, q.nc, "STREAM.DELETE.QUEUE_mail", "")
		ref := q.declare(api.QueueSettings{Track: true}).add(`{"id":"A"}`)
		q.answer("+TERM")
		time.Sleep(time.Second)
		q.expect(ref, api.JobDead)
	})
}

func TestWaitGivesNoEarlierFailure(t *testing.T) {
	onEachServer(t, api.QueueSettings{Track: true}, func(t *testing.T, q *jobClient) {
		ref := q.add(`{"id":"report-17"}`)
		q.answer("+TERM")
		if job := q.must("READ.WAIT", api.JobRequest{Ref: ref}).Job; job == nil || job.State != api.JobDead {
			t.Fatalf("the first wait ends with %+v", job)
		}
		time.Sleep(3 * time.Minute)
		q.add(`{"id":"report-17"}`)
		q.changes("ADMIN.CLEAR", api.JobRequest{Tenant: "acme"}, 1)
		if job := q.must("READ.WAIT", api.JobRequest{Ref: ref}).Job; job != nil {
			t.Errorf("the wait ends with %+v", job)
		}
	})
}
