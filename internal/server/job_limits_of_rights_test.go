package server_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

// startTenants returns how to reach the queue mail as a user.
func startTenants(t *testing.T) func(user string) *jobClient {
	s := servertest.Start(t, `jetstream: enabled, authorization { users: [
		{user: app, password: pw}
		{user: adder, password: pw, permissions: {publish: ["$JS.API.JOB.USE.>", "queue.mail.jobs.acme.>", "jobs.acme.>"]}}
		{user: others, password: pw, permissions: {publish: {deny: "queue.*.*.globex.>"}}}
		{user: notacme, password: pw, permissions: {publish: {deny: "queue.*.*.acme.>"}}}
		{user: blind, password: pw, permissions: {subscribe: {deny: "queue.>"}}}
	] }`)
	return func(user string) *jobClient { return mailQueue(t, servertest.Connect(t, s, user)) }
}

func TestAdderForgetsNoRecordOfOthers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		as := startTenants(t)
		app := as("app").declare(api.QueueSettings{Track: true})
		ref := app.add(`{"id":"7"}`)
		app.pull()
		app.changes("USE.END", api.JobRequest{Ref: ref}, 1)
		mustAPI(t, app.nc, "STREAM.CREATE.JOBS", `{"name":"JOBS","subjects":["jobs.>"]}`)
		for stream, layout := range map[string]string{"QUEUE_mail": "queue.mail.jobs.acme", "JOBS": "jobs"} {
			adder := as("adder").withHeader(api.JobLayoutHeader, layout+" later queue.mail.tracked")
			adder.stream = stream
			got := adder.send("USE.ADD", ".acme.send", []byte(router.NewID()+"\n{\"id\":\"7\",\"track\":true}\n1\n"))
			if got.Error == nil && got.Added[0].Error == nil {
				t.Errorf("%s takes the job", stream)
			}
		}
		time.Sleep(time.Second)
		app.expect(ref, api.JobDone)
	})
}

func TestDenyRuleForOneTenantStopsNoOther(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		as := startTenants(t)
		app := as("app").declare(api.QueueSettings{Track: true})
		ended, cancelled := app.add(""), app.add("")
		app.pull()
		as("notacme").refused("USE.END", api.JobRequest{Ref: ended}, apierr.WeirForbidden("", ""))
		disguised := `{"id":"` + router.NewID() + `","output":{"ref":"other.send.x"},"ref":"` + ended + `"}`
		if got := as("notacme").send("USE.END", "", []byte(disguised)); got.Error == nil {
			t.Error("another ref in the output lends its rights")
		}
		as("others").changes("USE.END", api.JobRequest{Ref: ended}, 1)
		as("others").changes("ADMIN.CANCEL", api.JobRequest{Ref: cancelled}, 1)
		app.counts(api.QueueCounts{Ended: 2})
	})
}

func TestUserWhoMayNotSeeJobsMakesNoQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		blind := startTenants(t)("blind")
		if got := blind.send("ADMIN.DECLARE", "", nil).Error; got == nil || !strings.Contains(got.Description, "subscribe") {
			t.Errorf("the declaration gets %v", got)
		}
		if _, got := askAPI(t, blind.nc, "STREAM.CREATE.QUEUE_mail", `{"name":"QUEUE_mail","subjects":["queue.mail.jobs.>"]}`); got == "" {
			t.Error("the stream was created")
		}
	})
}

func TestDeadJobsAreOnlyTheQueuesLetters(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startTenants(t)("app")
		mustAPI(t, q.nc, "STREAM.CREATE.ORDERS", `{"name":"ORDERS"}`)
		request(t, q.nc, "ORDERS", "no letter")
		mustAPI(t, q.nc, "STREAM.CREATE.QUEUE_mail", `{"name":"QUEUE_mail","retention":"workqueue"}`)
		mustAPI(t, q.nc, "CONSUMER.CREATE.QUEUE_mail.workers",
			`{"stream_name":"QUEUE_mail","config":{"durable_name":"workers","ack_policy":"explicit","metadata":{"weir.dead_letter":"ORDERS"}}}`)
		q.counts(api.QueueCounts{})
		q.changes("ADMIN.CLEAR", api.JobRequest{State: api.JobDead, AllTenants: true}, 0)
		untilMessages(t, q.nc, "ORDERS", 1)
	})
}

func TestFullStreamOfResultsStopsNoOtherWork(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startTenants(t)("app").declare(api.QueueSettings{Track: true})
		mustAPI(t, q.nc, "STREAM.CREATE.FULL", `{"name":"FULL","max_msgs":1,"discard":"new"}`)
		mustAPI(t, q.nc, "STREAM.CREATE.FINE", `{"name":"FINE"}`)
		request(t, q.nc, "FULL", "fills it")
		end := func(to string) *apierr.Error {
			ref := q.add("")
			q.pull()
			time.Sleep(100 * time.Millisecond)
			result := append(append([]byte(`"`), bytes.Repeat([]byte("x"), 900_000)...), '"')
			return q.withHeader(api.JobResultHeader, to).try("USE.END", api.JobRequest{Ref: ref, Result: result}).Error
		}
		for n := 0; end("FULL") == nil; n++ {
			if n == 20 {
				t.Fatal("the outbox takes over 16 MiB for a full stream")
			}
		}
		if err := end("FINE"); err != nil {
			t.Fatal(err)
		}
		untilMessages(t, q.nc, "FINE", 1)
	})
}

func TestRulesHoldAtALeafNodeIfTheHubRenamesTheAPI(t *testing.T) {
	for _, prefix := range []string{"A.API.", "far."} {
		virtualtest.Case(t, prefix, func(t *testing.T) {
			hub := servertest.Start(t, `server_name: hub, jetstream: enabled, leafnodes { listen: "127.0.0.1:-1" }, accounts {
				A { jetstream: enabled, users: [{user: app, password: pw}], exports: [{service: "$JS.API.>"}, {service: "queue.>"}] }
				B { users: [{user: leaf, password: pw}], imports: [
					{service: {account: A, subject: "$JS.API.>"}, to: "`+prefix+`>"}, {service: {account: A, subject: "queue.>"}}
				] }
			}`)
			app := mailQueue(t, servertest.Connect(t, hub, "app")).declare(api.QueueSettings{})
			edge := servertest.Start(t, fmt.Sprintf(`server_name: edge, leafnodes { remotes: [{url: "nats-leaf://leaf:pw@%s"}] }
				authorization { users: [{user: app, password: pw, permissions: {publish: {deny: ["queue.mail.jobs.globex.>", "%sSTREAM.PURGE.>"]}}}] }`,
				hub.Leaves().Addr(), prefix))
			basetest.Until(t, "the edge knows the import", func() bool {
				return edge.Router().HasInterest(edge.Accounts().Account("$G"), prefix+"INFO")
			})
			nc := servertest.Connect(t, edge, "app")
			for _, c := range []struct {
				request, body string
				isRefused     bool
			}{
				{"USE.ADD.QUEUE_mail.workers.acme.send", router.NewID() + "\n\n1\n", false},
				{"USE.ADD.QUEUE_mail.workers.globex.send", router.NewID() + "\n\n1\n", true},
				{"ADMIN.CLEAR.QUEUE_mail.workers", `{"id":"` + router.NewID() + `","all_tenants":true}`, true},
			} {
				if answer := request(t, nc, prefix+"JOB."+c.request, c.body).Data; bytes.Contains(answer, []byte("60012")) != c.isRefused {
					t.Errorf("%s gets %s", c.request, answer)
				}
			}
			app.counts(api.QueueCounts{Waiting: 1})
		})
	}
}
