package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// wantChosen checks the count of the jobs that a request chooses.
func (c *jobClient) wantChosen(req api.JobRequest, want api.QueueCounts) {
	c.t.Helper()
	if got := c.must("READ.COUNT", req).Counts; *got != want {
		c.t.Errorf("the tenant %q and the kind %q have %+v, want %+v", req.Tenant, req.Kind, *got, want)
	}
}

func TestCountOfATenantHasOnlyTheJobsOfItsConsumer(t *testing.T) {
	for _, retention := range []string{"workqueue", "limits"} {
		for _, options := range []string{`{}`, `{"weir.fair_by":"subject:2"}`} {
			t.Run(retention+options, func(t *testing.T) {
				virtualtest.Run(t, func(t *testing.T) { countJobsOfOneConsumer(t, retention, options) })
			})
		}
	}
}

func countJobsOfOneConsumer(t *testing.T, retention, options string) {
	q := loneQueue(t, "", slowRetries)
	q.stream = "JOBS"
	q.consumer = "mail"
	q.publish("$JS.API.STREAM.CREATE.JOBS", fmt.Sprintf(`{"name":"JOBS","subjects":["jobs.>","later.>"],"retention":%q,"allow_msg_schedules":true}`, retention))
	q.publish("$JS.API.CONSUMER.CREATE.JOBS.mail",
		`{"stream_name":"JOBS","config":{"durable_name":"mail","ack_policy":"explicit","filter_subject":"jobs.*.mail","metadata":`+options+`}}`)
	for _, subject := range []string{"jobs.acme.mail", "jobs.acme.pdf", "jobs.zeta.mail"} {
		for range 5 {
			q.publish(subject, "1")
		}
	}
	for _, kind := range []string{"mail", "pdf"} {
		later := *q
		later.header = nats.Header{"Nats-Schedule": {"@at " + time.Now().Add(time.Hour).Format(time.RFC3339)}, "Nats-Schedule-Target": {"jobs.acme." + kind}}
		later.publish("later.acme."+kind+".1", "1")
	}
	acme := api.JobRequest{Tenant: "acme"}
	q.wantChosen(acme, api.QueueCounts{Waiting: 5, Delayed: 1})
	q.wantChosen(api.JobRequest{Kind: "pdf"}, api.QueueCounts{})
	q.pull()
	for range 3 {
		q.answer("+ACK")
	}
	q.wantChosen(api.JobRequest{Kind: "mail"}, api.QueueCounts{Waiting: 6, Running: 1, Delayed: 1})
}

// operatorsQueue returns a queue that was not declared, whose consumer has a filter.
func operatorsQueue(t *testing.T, filter string) *jobClient {
	q := loneQueue(t, "", slowRetries)
	q.stream = "JOBS"
	q.consumer = "mail"
	q.publish("$JS.API.STREAM.CREATE.JOBS", `{"name":"JOBS","subjects":["jobs.>","later.>"],"retention":"workqueue","allow_msg_schedules":true}`)
	q.publish("$JS.API.CONSUMER.CREATE.JOBS.mail", `{"stream_name":"JOBS","config":{"durable_name":"mail","ack_policy":"explicit","filter_subject":"`+filter+`"}}`)
	return q
}

// delay stores n delayed jobs of a tenant as a stock client does, on subjects with a prefix.
func (c *jobClient) delay(prefix, tenant string, n int, data string) {
	later := *c
	later.header = nats.Header{"Nats-Schedule": {"@at " + time.Now().Add(time.Hour).Format(time.RFC3339)}, "Nats-Schedule-Target": {"jobs." + tenant + ".mail"}}
	for i := range n {
		later.publish(fmt.Sprint(prefix, ".", i), data)
	}
}

// wantDelayed counts the delayed jobs of a tenant on all pages of their list.
func (c *jobClient) wantDelayed(tenant string, want int) {
	c.t.Helper()
	got := 0
	for req := (api.JobRequest{State: api.JobDelayed, Tenant: tenant}); ; {
		page := c.must("READ.LIST", req)
		got += len(page.Jobs)
		if page.Next == "" {
			break
		}
		req.From = page.Next
	}
	if got != want {
		c.t.Errorf("the list of the tenant %q has %d delayed jobs, want %d", tenant, got, want)
	}
}

// The schedules of another tenant are more than one request reads.
func TestDelayedJobsOfASmallTenantBesideALargeOne(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		q := operatorsQueue(t, "jobs.*.mail")
		q.delay("later.small.mail.early", "small", 1, "1")
		q.delay("later.large.mail", "large", 1100, strings.Repeat("1", 64<<10))
		q.delay("later.small.mail", "small", 3, "1")
		q.publish("later.small.mail.0", "1") // ends that schedule
		q.delay("later.elsewhere", "small", 2, "1")
		q.wantChosen(api.JobRequest{Tenant: "small"}, api.QueueCounts{Delayed: 3, MoreDelayed: true})
		q.wantDelayed("small", 5)
	})
}

// A library has added more than one request reads, and stock clients some on shorter subjects.
func TestCountOfManyDelayedJobsOfAnOperatorsQueue(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		q := operatorsQueue(t, "jobs.>")
		q.delay("later.large.mail", "large", 1100, strings.Repeat("1", 64<<10))
		q.delay("later.small.mail", "small", 3, "1")
		q.delay("later.small", "small", 50, "1")
		q.delay("later", "small", 2, "1")
		q.publish("later.small.0", "1") // ends that schedule
		q.wantChosen(api.JobRequest{}, api.QueueCounts{Delayed: 1154})
		q.wantChosen(api.JobRequest{Tenant: "small"}, api.QueueCounts{Delayed: 54})
		q.wantChosen(api.JobRequest{Tenant: "large", Kind: "mail"}, api.QueueCounts{Delayed: 1100})
		q.wantDelayed("small", 54)
	})
}

func TestSchedulesThatOnlyLookLikeTheLayout(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := operatorsQueue(t, "jobs.>")
		q.delay("later.eu.reminders", "acme", 1100, "1")
		q.delay("later.own", "zeta", 2, "1")
		q.wantChosen(api.JobRequest{}, api.QueueCounts{Delayed: 1102})
		q.wantChosen(api.JobRequest{Kind: "mail"}, api.QueueCounts{Delayed: 1102})
		for tenant, n := range map[string]int{"acme": 1100, "zeta": 2, "eu": 0} {
			q.wantChosen(api.JobRequest{Tenant: tenant}, api.QueueCounts{Delayed: uint64(n)})
			q.wantDelayed(tenant, n)
		}
	})
}

func TestFailedJobOfAPlainConsumerIsRetrying(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := operatorsQueue(t, "jobs.>")
		for range 3 {
			q.publish("jobs.acme.mail", "1")
		}
		q.pull()
		q.answer(`-NAK {"delay":"1h"}`)
		q.answer("-NAK")
		for _, req := range []api.JobRequest{{}, {Tenant: "acme"}, {Kind: "mail"}} {
			q.wantChosen(req, api.QueueCounts{Running: 1, Retrying: 2})
		}
	})
}

// The consumer passes over the jobs of acme while a worker has the first, and then gets more kinds.
func TestCountOfAnOrderedConsumerWithAWiderFilter(t *testing.T) {
	for _, done := range []int{3, 8} {
		virtualtest.Run(t, func(t *testing.T) {
			q := loneQueue(t, "", slowRetries)
			q.stream = "JOBS"
			q.consumer = "mail"
			q.publish("$JS.API.STREAM.CREATE.JOBS", `{"name":"JOBS","subjects":["jobs.>"]}`)
			filter := func(subject string) {
				q.publish("$JS.API.CONSUMER.CREATE.JOBS.mail", `{"stream_name":"JOBS","config":{"durable_name":"mail","ack_policy":"explicit",`+
					`"filter_subject":"`+subject+`","metadata":{"weir.order_by":"subject:2"}}}`)
			}
			filter("jobs.*.mail")
			for range 10 {
				for _, names := range []string{"acme.mail", "acme.pdf", "zeta.mail", "zeta.pdf", "new.pdf"} {
					q.publish("jobs."+names, "1")
				}
			}
			held := q.pull()
			for range done {
				q.answer("+ACK")
			}
			filter("jobs.>")
			var counted []uint64 // before each delivery, and after the last
			for ; held != nil; held = q.next(time.Second) {
				request(t, q.nc, held.Reply, "+ACK")
				counted = append(counted, q.must("READ.COUNT", api.JobRequest{}).Counts.Waiting)
			}
			for i, n := range counted {
				if left := len(counted) - 1 - i; n != uint64(left) {
					t.Fatalf("%d jobs were counted before the last %d deliveries: %v", n, left, counted)
				}
			}
		})
	}
}

func TestSkippedJobsDoNotWaitForTheirTenant(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", slowRetries)
		q.bundle(router.NewID(), "1", "", "", "")
		q.publish("$JS.API.CONSUMER.RESET.QUEUE_mail.workers", `{"seq":4}`)
		acme := api.JobRequest{Tenant: "acme"}
		q.wantChosen(acme, api.QueueCounts{})
		q.bundle(router.NewID(), "1", "", "", "")
		q.send("USE.ADD", ".globex.send", []byte(router.NewID()+"\n\n1\n"))
		q.pull()
		q.pull()
		q.wantChosen(acme, api.QueueCounts{Waiting: 2, Running: 1})
	})
}
