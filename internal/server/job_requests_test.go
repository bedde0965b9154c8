package server_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

// jobClient speaks the requests about jobs as docs/developers/job-requests.md describes them.
type jobClient struct {
	t                *testing.T
	nc               *nats.Conn
	stream, consumer string
	header           nats.Header
}

func mailQueue(t *testing.T, nc *nats.Conn) *jobClient {
	return &jobClient{t: t, nc: nc, stream: "QUEUE_mail", consumer: "workers"}
}

func (c *jobClient) send(verb, names string, body []byte) (answer api.JobResponse) {
	c.t.Helper()
	m := &nats.Msg{Subject: "$JS.API.JOB." + verb + "." + c.stream + "." + c.consumer + names, Header: c.header, Data: body}
	reply, err := c.nc.RequestMsg(m, time.Minute)
	if err == nil {
		err = json.Unmarshal(reply.Data, &answer)
	}
	if err != nil {
		c.t.Fatalf("%s: %v", verb, err)
	}
	return answer
}

// try gives a request an id unless it has one.
func (c *jobClient) try(verb string, req api.JobRequest) api.JobResponse {
	c.t.Helper()
	if req.ID == "" {
		req.ID = router.NewID()
	}
	return c.send(verb, "", base.JSON(req))
}

func (c *jobClient) must(verb string, req api.JobRequest) api.JobResponse {
	c.t.Helper()
	answer := c.try(verb, req)
	if answer.Error != nil {
		c.t.Fatalf("%s %+v: %v", verb, req, answer.Error)
	}
	return answer
}

func (c *jobClient) declare(s api.QueueSettings) *jobClient {
	c.t.Helper()
	if answer := c.send("ADMIN.DECLARE", "", base.JSON(s)); answer.Error != nil || answer.Queue == nil {
		c.t.Fatalf("declare: %+v", answer)
	}
	return c
}

// bundle adds a job of the tenant acme for each line of options.
func (c *jobClient) bundle(id, data string, options ...string) []api.AddedJob {
	c.t.Helper()
	answer := c.send("USE.ADD", ".acme.send", []byte(id+"\n"+strings.Join(options, "\n"+data+"\n")+"\n"+data+"\n"))
	if answer.Error != nil || len(answer.Added) != len(options) {
		c.t.Fatalf("add: %+v", answer)
	}
	return answer.Added
}

func (c *jobClient) add(options string) string {
	c.t.Helper()
	added := c.bundle(router.NewID(), `{"to":"<a>"}`, options)[0]
	if added.Error != nil || added.Duplicate {
		c.t.Fatalf("add %s: %+v", options, added)
	}
	return added.Ref
}

func (c *jobClient) state(ref string) api.JobState {
	c.t.Helper()
	if job := c.must("READ.GET", api.JobRequest{Ref: ref}).Job; job != nil {
		return job.State
	}
	return ""
}

func (c *jobClient) expect(ref string, want api.JobState) {
	c.t.Helper()
	if got := c.state(ref); got != want {
		c.t.Fatalf("%s is %q, want %q", ref, got, want)
	}
}

func (c *jobClient) until(ref string, want api.JobState) {
	c.t.Helper()
	basetest.Until(c.t, fmt.Sprintf("%s is %s", ref, want), func() bool { return c.state(ref) == want })
}

func (c *jobClient) changes(verb string, req api.JobRequest, want int) {
	c.t.Helper()
	if got := c.must(verb, req).Changed; got != want {
		c.t.Fatalf("%s %+v has changed %d, want %d", verb, req, got, want)
	}
}

func (c *jobClient) refused(verb string, req api.JobRequest, want *apierr.Error) {
	c.t.Helper()
	if got := c.try(verb, req).Error; got == nil || got.ErrCode != want.ErrCode {
		c.t.Fatalf("%s %+v gets %v, want %v", verb, req, got, want)
	}
}

func (c *jobClient) counts(want api.QueueCounts) {
	c.t.Helper()
	got := c.must("READ.COUNT", api.JobRequest{}).Counts
	got.TotalDone, got.TotalDead = 0, 0 // TestTotals checks them
	if *got != want {
		c.t.Fatalf("counts are %+v, want %+v", *got, want)
	}
}

func (c *jobClient) pull() *nats.Msg {
	c.t.Helper()
	return request(c.t, c.nc, "$JS.API.CONSUMER.MSG.NEXT."+c.stream+"."+c.consumer, "1")
}

// answer takes the next job, and waits until the server has the answer to it.
func (c *jobClient) answer(body string) { request(c.t, c.nc, c.pull().Reply, body) }

// withHeader returns a client whose requests have one more header.
func (c *jobClient) withHeader(name, value string) *jobClient {
	other := *c
	other.header = nats.Header{name: {value}}
	for name, values := range c.header {
		other.header[name] = values
	}
	return &other
}

// onEachServer runs a test with the declared queue mail, alone and at each server of a cluster.
func onEachServer(t *testing.T, s api.QueueSettings, test func(t *testing.T, q *jobClient)) {
	virtualtest.Case(t, "alone", func(t *testing.T) {
		test(t, mailQueue(t, servertest.Connect(t, servertest.Start(t, "jetstream: enabled"), "")).declare(s))
	})
	for i := range 3 {
		virtualtest.Case(t, fmt.Sprint("server ", i), func(t *testing.T) {
			nc, _ := servertest.StartCluster(t, 3).Connect(i)
			test(t, mailQueue(t, nc).declare(s))
		})
	}
}

var slowRetries = api.QueueSettings{Attempts: 2, RetryAfter: []int64{3_600_000}}

func TestJobPassesThroughItsStates(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		ref := q.add(`{"key":"a.b","delay":60000,"track":true,"headers":{"locale":"de"}}`)
		job := api.JobRequest{Ref: ref}
		listed := func(state api.JobState, counts api.QueueCounts) *api.Job {
			t.Helper()
			q.counts(counts)
			page := q.must("READ.LIST", api.JobRequest{State: state, Tenant: "acme"}).Jobs
			others := q.must("READ.LIST", api.JobRequest{State: state, Kind: "other"}).Jobs
			got := q.must("READ.GET", api.JobRequest{Ref: "acme.send.a%2Eb"}).Job
			if len(page) != 1 || len(others) != 0 || page[0].Ref != ref || string(base.JSON(got)) != string(base.JSON(page[0])) {
				t.Fatalf("%s: the list has %s, and the job is %s", state, base.JSON(page), base.JSON(got))
			}
			return got
		}
		if got := listed(api.JobDelayed, api.QueueCounts{Delayed: 1}); got.Key != "a.b" || got.Headers["locale"] != "de" || time.Until(got.Due) < 50*time.Second {
			t.Errorf("the delayed job is %+v", got)
		}
		q.changes("ADMIN.RETRY", job, 1)
		listed(api.JobWaiting, api.QueueCounts{Waiting: 1})
		m := q.pull()
		q.must("USE.PROGRESS", api.JobRequest{Ref: ref, Progress: []byte("50")})
		if got := listed(api.JobRunning, api.QueueCounts{Running: 1}); string(got.Progress) != "50" {
			t.Errorf("the running job is %+v", got)
		}
		q.refused("ADMIN.REMOVE", job, apierr.WeirJobRunning)
		request(t, q.nc, m.Reply, `-NAK {"reason":"no route"}`)
		if got := listed(api.JobRetrying, api.QueueCounts{Retrying: 1}); got.Reason != "no route" || got.Attempts != 1 {
			t.Errorf("the failed job is %+v", got)
		}
		q.changes("ADMIN.RETRY", job, 1)
		q.answer("-NAK")
		if got := q.must("READ.WAIT", job).Job; got.State != api.JobDead {
			t.Fatalf("the wait ends with %+v", got)
		}
		time.Sleep(time.Second)
		listed(api.JobDead, api.QueueCounts{Dead: 1})
		q.changes("ADMIN.RETRY", job, 1)
		q.pull()
		waited := make(chan *api.Job)
		go func() { waited <- q.must("READ.WAIT", job).Job }()
		time.Sleep(1100 * time.Millisecond)
		ended := time.Now()
		q.changes("USE.END", api.JobRequest{Ref: ref, Output: []byte(`"sent"`)}, 1)
		if got := <-waited; got.State != api.JobDone || string(got.Output) != `"sent"` || time.Since(ended) > 200*time.Millisecond {
			t.Errorf("the wait ends after %v with %+v", time.Since(ended), got)
		}
		listed(api.JobEnded, api.QueueCounts{Ended: 1})
		q.changes("ADMIN.CANCEL", job, 0)
		q.changes("ADMIN.REMOVE", job, 1)
		q.expect(ref, "")
		q.counts(api.QueueCounts{})
	})
}

func TestKeyHasOneUnfinishedJob(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		const now, later = `{"key":"k"}`, `{"key":"k","delay":60000}`
		for _, order := range [][]string{{now, later}, {later, now}} {
			added := q.bundle(router.NewID(), "1", order...)
			if added[0].Duplicate || !added[1].Duplicate || added[1].Ref != added[0].Ref {
				t.Fatalf("%s are added as %+v", order, added)
			}
			q.changes("ADMIN.CANCEL", api.JobRequest{Ref: "acme.send.k"}, 1)
		}
		dead := q.add(now)
		q.answer("+TERM")
		q.until(dead, api.JobDead)
		time.Sleep(time.Second)
		q.add(later)
		q.refused("ADMIN.RETRY", api.JobRequest{Ref: dead}, apierr.WeirKeyTaken)
		q.changes("ADMIN.RETRY", api.JobRequest{State: api.JobDead}, 0)
		if _, refusal := askAPI(t, q.nc, "STREAM.MSG.RETURN.DEAD_mail", `{"seq":1}`); refusal != apierr.WeirKeyTaken.Description {
			t.Errorf("the general request gets %q", refusal)
		}
		q.changes("ADMIN.REMOVE", api.JobRequest{Ref: "acme.send.k", State: api.JobDelayed}, 1)
		q.changes("ADMIN.RETRY", api.JobRequest{State: api.JobDead}, 1)
		q.counts(api.QueueCounts{Waiting: 1})
	})
}

func TestRepeatedRequestHasOneOutcome(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		q.add(`{"id":"taken"}`)
		id := router.NewID()
		options := []string{"", `{"id":"taken"}`, `{"id":"free"}`, `{"priority":"none"}`, `{"key":"k"}`, `{"key":"k"}`}
		first := q.bundle(id, "1", options...)
		if again := q.bundle(id, "1", options...); string(base.JSON(again)) != string(base.JSON(first)) || !first[1].Duplicate || first[3].Error == nil {
			t.Fatalf("the bundle gets %s, and then %s", base.JSON(first), base.JSON(again))
		}
		q.counts(api.QueueCounts{Waiting: 4})
		clear := api.JobRequest{ID: router.NewID(), AllTenants: true}
		q.changes("ADMIN.CLEAR", clear, 4)
		missed := api.JobRequest{ID: router.NewID(), Ref: "acme.send.k"}
		q.changes("ADMIN.CANCEL", missed, 0)
		kill := func() {
			ref := q.add(`{"key":"k"}`)
			q.answer("+TERM")
			q.until(ref, api.JobDead)
		}
		for verb, prepare := range map[string]func(){"ADMIN.CANCEL": func() { q.add(`{"key":"k"}`) }, "ADMIN.REMOVE": kill} {
			prepare()
			req := api.JobRequest{ID: router.NewID(), Ref: "acme.send.k"}
			q.changes(verb, req, 1)
			next := q.add(`{"key":"k"}`)
			q.changes(verb, req, 1)
			q.changes("ADMIN.CANCEL", missed, 0)
			q.changes("ADMIN.CLEAR", clear, 4)
			q.expect(next, api.JobWaiting)
			q.changes("ADMIN.CANCEL", api.JobRequest{Ref: next}, 1)
		}
		kill()
		retry := api.JobRequest{ID: router.NewID(), Ref: "acme.send.k"}
		q.changes("ADMIN.RETRY", retry, 1)
		q.answer("+TERM")
		q.until(retry.Ref, api.JobDead)
		q.changes("ADMIN.RETRY", retry, 1)
		q.expect(retry.Ref, api.JobDead)
	})
}

func TestEndStoresOutputAndResultTogetherOrNeither(t *testing.T) {
	onEachServer(t, api.QueueSettings{Track: true}, func(t *testing.T, q *jobClient) {
		mustAPI(t, q.nc, "STREAM.CREATE.OUT", `{"name":"OUT","subjects":["out"],"max_msgs":1,"discard":"new"}`)
		request(t, q.nc, "out", "fills it")
		end := func(to string, state api.JobState) {
			ref := q.add("")
			q.pull()
			want := 1
			if state == api.JobCancelled {
				q.changes("ADMIN.CANCEL", api.JobRequest{Ref: ref}, 1)
				want = 0
			}
			req := api.JobRequest{ID: router.NewID(), Ref: ref, Output: []byte("1"), Result: []byte("2")}
			for range 2 {
				q.withHeader(api.JobResultHeader, to).changes("USE.END", req, want)
			}
			q.expect(ref, state)
		}
		end("out", api.JobCancelled)
		mustAPI(t, q.nc, "STREAM.UPDATE.OUT", `{"name":"OUT","subjects":["out"]}`)
		end("out", api.JobDone)
		end("queue.mail.jobs.acme.next", api.JobCancelled)
		end("queue.mail.jobs.acme.next", api.JobDone)
		q.counts(api.QueueCounts{Waiting: 1, Ended: 4})
		time.Sleep(time.Minute)
		untilMessages(t, q.nc, "OUT", 2)
	})
}

func TestWaitGivesNoEarlierOutcome(t *testing.T) {
	onEachServer(t, api.QueueSettings{Track: true}, func(t *testing.T, q *jobClient) {
		ref := q.add(`{"id":"report-17"}`)
		q.pull()
		q.changes("USE.END", api.JobRequest{Ref: ref, Output: []byte(`"old"`)}, 1)
		time.Sleep(3 * time.Minute)
		q.add(`{"id":"report-17"}`)
		q.changes("ADMIN.CLEAR", api.JobRequest{Tenant: "acme"}, 1)
		if got := q.must("READ.WAIT", api.JobRequest{Ref: ref}).Job; got != nil {
			t.Errorf("the wait ends with %+v", got)
		}
	})
}

func TestLargeJobIsReadInParts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := mailQueue(t, servertest.Connect(t, servertest.Start(t, "jetstream: enabled"), "")).declare(api.QueueSettings{})
		data := `"` + strings.Repeat("<", 1<<20-27) + `"`
		ref := q.bundle(router.NewID(), data, "")[0].Ref
		job := q.must("READ.LIST", api.JobRequest{State: api.JobWaiting}).Jobs[0]
		reply := request(t, q.nc, "$JS.API.JOB.READ.GET.QUEUE_mail.workers", `{"part":"data","ref":"`+ref+`"}`)
		if fmt.Sprint(job.Omitted) != "[data]" || string(reply.Data) != `{"job":{"data":`+data+"}}" || len(reply.Data) > 1<<20 {
			t.Errorf("the job omits %v, and its data has %d bytes", job.Omitted, len(reply.Data))
		}
	})
}

func TestKeysMayHaveAnyBytes(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		q.add(`{"key":"%FE","escaped":true}`)
		q.add(`{"key":"%FF","escaped":true}`)
		q.expect("acme.send.%FF", api.JobWaiting)
	})
}

func TestRetryCanSpareADelayedJob(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		ref := q.add(`{"delay":3600000}`)
		q.changes("ADMIN.RETRY", api.JobRequest{Ref: ref, OnlyFailed: true}, 0)
		q.expect(ref, api.JobDelayed)
	})
}

func TestInstancesThatStartTogetherWriteOneRepeat(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		for _, data := range []string{"1", "2"} {
			var changed atomic.Int64
			var instances sync.WaitGroup
			for range 20 {
				instances.Go(func() {
					req := api.RepeatRequest{ID: router.NewID(), RepeatTimes: api.RepeatTimes{Name: "n", Every: 60_000}, Data: []byte(data)}
					got := q.send("USE.REPEAT", ".acme.send", base.JSON(req))
					if got.Error != nil {
						t.Error(got.Error)
					}
					changed.Add(int64(got.Changed))
				})
			}
			instances.Wait()
			if changed.Load() != 1 {
				t.Errorf("%d instances have written the data %s", changed.Load(), data)
			}
		}
	})
}

func TestRepeatIsDeclaredOnce(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		for i, data := range []string{`{"a":1,"b":2}`, `{"b":2, "a":1}`, `{"a":2}`} {
			req := api.RepeatRequest{ID: router.NewID(), RepeatTimes: api.RepeatTimes{Name: "n.1", Cron: "0 3 * * *", Zone: "Europe/Berlin"}, Data: []byte(data)}
			if got := q.send("USE.REPEAT", ".acme.send", base.JSON(req)); got.Error != nil || (got.Changed == 0) != (i == 1) {
				t.Fatalf("%s gets %+v", data, got)
			}
			list := q.must("READ.LIST", api.JobRequest{State: api.JobRepeats}).Jobs
			if len(list) != 1 || list[0].Repeat.Name != "n.1" || list[0].Kind != "send" || list[0].Due.IsZero() {
				t.Fatalf("the repeats are %s", base.JSON(list))
			}
		}
		q.counts(api.QueueCounts{Repeats: 1})
		q.changes("ADMIN.REMOVE", api.JobRequest{Tenant: "acme", Repeat: "n.1"}, 1)
		q.counts(api.QueueCounts{})
	})
}

// TestRemoveAsksTheRunnerOfAPlainConsumer has a consumer whose deliveries run ahead of the log.
func TestRemoveAsksTheRunnerOfAPlainConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nc, _ := servertest.StartCluster(t, 3).Connect(0)
		mustAPI(t, nc, "STREAM.CREATE.WORK", `{"name":"WORK","subjects":["a.b.>"],"retention":"workqueue"}`)
		mustAPI(t, nc, "CONSUMER.CREATE.WORK.w", `{"stream_name":"WORK","config":{"durable_name":"w","ack_policy":"explicit"}}`)
		q := (&jobClient{t: t, nc: nc, stream: "WORK", consumer: "w"}).withHeader(api.JobLayoutHeader, "a.b later tracked")
		running, waiting := q.add(""), q.add("")
		if m := q.pull(); m.Subject != "a.b.acme.send" {
			t.Fatalf("a plain job has the subject %s", m.Subject)
		}
		q.refused("ADMIN.REMOVE", api.JobRequest{Ref: running}, apierr.WeirJobRunning)
		q.changes("ADMIN.REMOVE", api.JobRequest{Ref: waiting}, 1)
		q.counts(api.QueueCounts{Running: 1})
		q.changes("USE.END", api.JobRequest{Seq: 1}, 1)
		q.counts(api.QueueCounts{})
	})
}

func TestRequestsAboutJobsGiveNoOtherRights(t *testing.T) {
	const use = `"$JS.API.JOB.USE.*.QUEUE_mail.>"`
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, `jetstream: enabled, authorization { users: [
			{user: app, password: pw}
			{user: owner, password: pw, permissions: {subscribe: "_INBOX.>", publish: ["$JS.API.JOB.*.*.QUEUE_mail.>", "queue.mail.jobs.>"]}}
			{user: globex, password: pw, permissions: {publish: [`+use+`, "queue.mail.jobs.globex.>"]}}
			{user: worker, password: pw, permissions: {publish: [`+use+`, "$JS.API.CONSUMER.MSG.NEXT.QUEUE_mail.workers", "$JS.ACK.QUEUE_mail.workers.>"]}}
			{user: careful, password: pw, permissions: {publish: {deny: ["$JS.API.STREAM.PURGE.>", "$JS.API.*.*.*.DEAD_mail", "$JS.API.CONSUMER.PAUSE.>",
				"$JS.API.STREAM.UPDATE.*", "queue.mail.later.>", "$JS.API.STREAM.MSG.DELETE.QUEUE_mail", "$JS.ACK.>"]}}}
		] }`)
		as := func(user string) *jobClient { return mailQueue(t, servertest.Connect(t, s, user)) }
		forbidden := apierr.WeirForbidden("", "")
		owner := as("owner").declare(api.QueueSettings{Track: true})
		dead := owner.add("")
		as("worker").answer("+TERM")
		owner.until(dead, api.JobDead)
		ref := owner.add("")
		as("worker").pull()
		job := api.JobRequest{Ref: ref, Result: []byte("1"), Progress: []byte("1")}

		globex := as("globex")
		if !globex.must("USE.OPEN", api.JobRequest{}).Queue.TellsCancels || owner.must("USE.OPEN", api.JobRequest{}).Queue.TellsCancels {
			t.Error("only a user who may subscribe to the advisory is to hear of it")
		}
		globex.refused("USE.END", job, forbidden)
		globex.refused("USE.PROGRESS", job, forbidden)
		careful := as("careful")
		for who, options := range map[*jobClient]string{
			globex: "", as("worker"): "", careful: `{"delay":1000}`,
		} {
			if got := who.bundle(router.NewID(), "1", options)[0]; got.Error == nil || got.Error.ErrCode != forbidden.ErrCode {
				t.Errorf("an add with %q and %v gets %+v", options, who.header, got)
			}
		}
		careful.expect(ref, api.JobRunning)
		careful.refused("USE.END", job, forbidden)
		careful.refused("ADMIN.CANCEL", job, forbidden)
		careful.refused("ADMIN.PAUSE", api.JobRequest{Paused: true}, forbidden)
		careful.refused("ADMIN.CLEAR", api.JobRequest{AllTenants: true}, forbidden)
		careful.refused("ADMIN.CLEAR", api.JobRequest{AllTenants: true, State: api.JobDead}, forbidden)
		careful.refused("READ.LIST", api.JobRequest{State: api.JobDead}, forbidden)
		for _, verb := range []string{"READ.GET", "ADMIN.RETRY", "ADMIN.REMOVE"} {
			careful.refused(verb, api.JobRequest{Ref: dead}, forbidden)
		}
		careful.declare(api.QueueSettings{Track: true})
		if got := careful.send("ADMIN.DECLARE", "", []byte(`{"max_jobs":1}`)).Error; got == nil || got.ErrCode != forbidden.ErrCode {
			t.Errorf("a changed declaration gets %v", got)
		}

		// Without its mark, the queue is an operator's, whose prefixes the sender names.
		app := as("app").nc
		var info struct{ Config json.RawMessage }
		if err := json.Unmarshal(mustAPI(t, app, "STREAM.INFO.QUEUE_mail", ""), &info); err != nil {
			t.Fatal(err)
		}
		mustAPI(t, app, "STREAM.UPDATE.QUEUE_mail", strings.Replace(string(info.Config), `"jobs.queue":"mail"`, `"jobs.queue":""`, 1))
		shifted := globex.withHeader(api.JobLayoutHeader, "queue.mail.jobs.globex queue.mail.later.acme tracked")
		if got := shifted.bundle(router.NewID(), "1", `{"delay":1000}`)[0]; got.Error == nil || got.Error.ErrCode != forbidden.ErrCode {
			t.Errorf("an add with other prefixes gets %+v", got)
		}
		worker := as("worker")
		worker.withHeader(api.JobResultHeader, "queue.mail.jobs.acme.next").refused("USE.END", job, forbidden)
		worker.withHeader(api.JobLayoutHeader, "queue.mail.jobs later queue.other.tracked").refused("USE.END", job, forbidden)
		worker.changes("USE.END", job, 1)
		owner.withHeader(api.JobLayoutHeader, "queue.mail.jobs later queue.mail.tracked").refused("READ.LIST", api.JobRequest{State: api.JobEnded}, forbidden)
		owner.counts(api.QueueCounts{Dead: 1, Ended: 1})
	})
}

// The libraries repeat a request after error 10008, and give up after 60011.
func TestNewClusterNeedsNoUpgrade(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		c.Shutdown()
		c.LoseStore(0)
		c.Start(0)
		got := mailQueue(t, c.ConnectAs(0, "")).send("ADMIN.DECLARE", "", nil).Error
		if got == nil || got.ErrCode != apierr.JSClusterNotAvailErr.ErrCode {
			t.Errorf("a server that waits for its cluster answers %v", got)
		}
	})
}
