package server_test

import (
	"fmt"
	"strings"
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

func (c *jobClient) publish(subject, data string) {
	c.t.Helper()
	m, err := c.nc.RequestMsg(&nats.Msg{Subject: subject, Header: c.header, Data: []byte(data)}, time.Minute)
	if err != nil || strings.Contains(string(m.Data), "error") {
		c.t.Fatalf("%s: %v %v", subject, m, err)
	}
}

// next returns the job that comes within a time, or nil.
func (c *jobClient) next(within time.Duration) *nats.Msg {
	c.t.Helper()
	sub := servertest.Subscribe(c.t, c.nc, nats.NewInbox(), "")
	defer sub.Unsubscribe()
	pull := fmt.Appendf(nil, `{"batch":1,"expires":%d}`, within)
	published(c.t, c.nc, &nats.Msg{Subject: api.NextPrefix + c.stream + "." + c.consumer, Reply: sub.Subject, Data: pull})
	m, err := sub.NextMsg(within + time.Minute)
	if err != nil {
		c.t.Fatal(err)
	}
	if m.Reply == "" {
		return nil
	}
	return m
}

func (c *jobClient) expectNext(within time.Duration, want string) *nats.Msg {
	c.t.Helper()
	m := c.next(within)
	got := ""
	if m != nil {
		got = string(m.Data)
	}
	if got != want {
		c.t.Fatalf("the next job is %q, want %q", got, want)
	}
	return m
}

func (c *jobClient) addData(data, options string) api.AddedJob {
	return c.bundle(router.NewID(), data, options)[0]
}

func TestLastAddWithAKeyWins(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		const now, soon, later = `{"key":"k","replace":true,"track":true}`, `{"key":"k","replace":true,"delay":5000,"track":true}`, `{"key":"k","delay":60000}`
		q.addData("1", later)
		q.addData("2", now)
		q.until("acme.send.k", api.JobWaiting)
		ref := q.addData("3", soon).Ref
		waited := make(chan *api.Job, 1)
		go func() {
			job := &api.Job{Ref: ref}
			for job != nil && job.State != api.JobDone {
				job = q.must("READ.WAIT", api.JobRequest{Ref: job.Ref, Seq: job.Seq}).Job
			}
			waited <- job
		}()
		q.expectNext(4*time.Second, "")
		q.addData("4", soon)
		q.expectNext(4*time.Second, "")
		running := q.expectNext(2*time.Second, "4")

		q.addData("5", soon)
		q.addData("6", `{"key":"k","replace":true,"delay":3600000,"track":true}`)
		q.changes("ADMIN.RETRY", api.JobRequest{Ref: ref}, 1)
		q.expectNext(20*time.Second, "")
		request(t, q.nc, running.Reply, "+ACK")
		q.expectNext(6*time.Second, "6")
		q.changes("USE.END", api.JobRequest{Ref: q.must("READ.GET", api.JobRequest{Ref: ref}).Job.Ref, Output: []byte("6")}, 1)
		if got := <-waited; got == nil || string(got.Output) != "6" {
			t.Errorf("the wait ends with %+v", got)
		}

		q.addData("7", now)
		q.answer("-NAK")
		q.addData("8", now)
		q.expectNext(time.Second, "8")
		q.counts(api.QueueCounts{Running: 1, Ended: 1})
		q.addData("9", now)
		q.changes("ADMIN.CANCEL", api.JobRequest{Ref: ref}, 1)
		q.counts(api.QueueCounts{Ended: 3})

		q.addData("10", now)
		outdated := q.expectNext(time.Second, "10")
		q.addData("11", now)
		request(t, q.nc, outdated.Reply, "-NAK")
		q.expectNext(time.Second, "11")
	})
}

func TestBusyKeyStillRuns(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", slowRetries)
		jobs := servertest.Subscribe(t, q.nc, nats.NewInbox(), "")
		published(t, q.nc, &nats.Msg{Subject: api.NextPrefix + "QUEUE_mail.workers", Reply: jobs.Subject, Data: []byte("1")})
		for range 50 {
			q.addData("1", `{"key":"k","replace":true}`)
			time.Sleep(20 * time.Millisecond)
		}
		if n, _, _ := jobs.Pending(); n != 1 {
			t.Error("the job has not begun while its adds kept coming")
		}
	})
}

func TestFailingHandlersHoldUpNoDeadJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", slowRetries)
		q.must("USE.DEAD", api.JobRequest{Start: true})
		q.bundle(router.NewID(), "1", make([]string, 1000)...)
		q.add("")
		for range 1001 {
			q.answer("+TERM")
		}
		time.Sleep(time.Minute)
		for i := range 1001 {
			if job := q.must("USE.DEAD", api.JobRequest{}).Job; job == nil {
				t.Fatalf("the dead job %d reaches no handler", i)
			}
		}
	})
}

func TestOrderedQueue(t *testing.T) {
	onEachServer(t, api.QueueSettings{Ordered: true, Attempts: 2, RetryAfter: []int64{10_000}}, func(t *testing.T, q *jobClient) {
		q.declare(api.QueueSettings{})
		var refs []string
		for i, group := range []string{"a", "a", "a", "b", "a"} {
			refs = append(refs, q.addData(fmt.Sprint(i), `{"track":true,"group":"`+group+`"}`).Ref)
		}
		request(t, q.nc, q.expectNext(time.Second, "0").Reply, "-NAK")
		request(t, q.nc, q.expectNext(time.Second, "3").Reply, "+ACK")
		q.expectNext(5*time.Second, "")
		request(t, q.nc, q.expectNext(6*time.Second, "0").Reply, "-NAK")
		q.expectNext(time.Second, "1") // a dead job frees its group
		q.changes("ADMIN.REMOVE", api.JobRequest{Ref: refs[2]}, 1)
		q.expectNext(time.Second, "")
		q.changes("USE.END", api.JobRequest{Ref: refs[1]}, 1)
		if job := q.must("READ.GET", api.JobRequest{Ref: refs[1]}).Job; job.Time.Sub(job.Added) < 10*time.Second || job.Added.IsZero() {
			t.Errorf("the job that is done was added at %v, and has ended at %v", job.Added, job.Time)
		}
		q.expectNext(time.Second, "4")
		if job := q.must("READ.GET", api.JobRequest{Ref: refs[0]}).Job; job.Group != "a" || !q.must("USE.OPEN", api.JobRequest{}).Queue.WaitsAside || job.State != api.JobDead {
			t.Errorf("the first job is %+v", job)
		}

		plain := q.named("plain").declare(slowRetries)
		for what, refused := range map[string]*apierr.Error{
			"priority": q.addData("1", `{"priority":"high"}`).Error, "replace": q.addData("1", `{"key":"k","replace":true}`).Error,
			"group":      plain.addData("1", `{"group":"a"}`).Error,
			"late order": plain.send("ADMIN.DECLARE", "", []byte(`{"ordered":true}`)).Error,
			"priorities": q.send("ADMIN.DECLARE", "", []byte(`{"priorities":["normal"]}`)).Error,
		} {
			if refused == nil || refused.ErrCode != apierr.WeirBadJob("").ErrCode {
				t.Errorf("%s gets %v", what, refused)
			}
		}
	})
}

func TestWorkerOfAnOrderedQueueHearsOfACancel(t *testing.T) {
	onEachServer(t, api.QueueSettings{Ordered: true}, func(t *testing.T, q *jobClient) {
		advisories := servertest.Subscribe(t, q.nc, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", "")
		for _, verb := range []string{"ADMIN.CANCEL", "ADMIN.CLEAR"} {
			added := q.addData("1", `{"group":"a"}`)
			running := q.expectNext(time.Second, "1")
			req := api.JobRequest{Ref: added.Ref}
			if verb == "ADMIN.CLEAR" {
				req = api.JobRequest{AllTenants: true}
			}
			q.changes(verb, req, 1)
			m, err := advisories.NextMsg(time.Second)
			if err != nil || !strings.Contains(string(m.Data), fmt.Sprintf(`"stream_seq":%d,`, added.Seq)) {
				t.Fatalf("after %s, the advisory is %v %v", verb, m, err)
			}
			q.addData("2", `{"group":"a"}`)
			q.expectNext(time.Second, "")
			request(t, q.nc, running.Reply, "+ACK")
			request(t, q.nc, q.expectNext(time.Second, "2").Reply, "+ACK")
		}
	})
}

func TestEachDeadJobReachesAHandler(t *testing.T) {
	onEachServer(t, api.QueueSettings{KeepDead: 600_000}, func(t *testing.T, q *jobClient) {
		ref := q.add("")
		added := time.Now()
		time.Sleep(time.Second)
		q.answer("+TERM broken")
		q.must("USE.DEAD", api.JobRequest{Start: true})
		take := func(within time.Duration) string {
			t.Helper()
			for end := time.Now().Add(within); time.Now().Before(end); {
				got := q.must("USE.DEAD", api.JobRequest{})
				if got.Job == nil {
					continue
				}
				if got.Job.Ref != ref || !strings.Contains(got.Job.Reason, "broken") || string(got.Job.Data) != `{"to":"<a>"}` || got.Job.Added.After(added) {
					t.Fatalf("the handler gets %s", base.JSON(got))
				}
				return got.Lease
			}
			return ""
		}
		lease := take(time.Second)
		for range 5 {
			q.must("USE.HANDLED", api.JobRequest{Lease: lease, State: api.JobRunning})
			if take(time.Second) != "" {
				t.Fatal("two handlers have the job")
			}
		}
		q.must("USE.HANDLED", api.JobRequest{Lease: take(20 * time.Second), State: api.JobRetrying})
		q.must("USE.HANDLED", api.JobRequest{Lease: take(10 * time.Second), State: api.JobDone})
		if take(time.Minute) != "" {
			t.Error("the job comes again")
		}
		q.refused("USE.HANDLED", api.JobRequest{Lease: "$JS.ACK.OTHER.c.1.1.1.1.0", State: api.JobDone}, apierr.WeirBadJob(""))
		q.expect(ref, api.JobDead)
		time.Sleep(10 * time.Minute)
		q.expect(ref, "")

		mustAPI(t, q.nc, "CONSUMER.DELETE.DEAD_mail."+api.DeadConsumer, "")
		ref = q.add("")
		added = time.Now()
		q.answer("+TERM broken")
		if take(20*time.Second) == "" {
			t.Error("the handlers do not get their consumer back")
		}
	})
}

func TestTotals(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		nc, _ := c.Connect(0)
		q := mailQueue(t, nc).declare(api.QueueSettings{Rate: "1/15s"})
		for _, answer := range []string{"+ACK", "+TERM", "+ACK"} {
			q.add("")
			request(t, nc, q.next(time.Minute).Reply, answer)
		}
		q.changes("ADMIN.CANCEL", api.JobRequest{Ref: q.add("")}, 1)
		q.declare(api.QueueSettings{Rate: "2/d"})
		c.Shutdown()
		c.StartAll()
		q.nc, _ = c.Connect(1)
		basetest.Until(t, "the totals are back", func() bool {
			got := q.try("READ.COUNT", api.JobRequest{}).Counts
			return got != nil && got.TotalDone == 2 && got.TotalDead == 1
		})
		q.addData("1", "")
		q.expectNext(5*time.Minute, "") // the rate has outlasted the restart, too
	})
}

func TestFollowUpHasOptions(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		video := q.named("video").declare(slowRetries)
		end := func(place string, o api.JobOptions) {
			t.Helper()
			ref := q.add(`{"key":"parent"}`)
			q.pull()
			q.withHeader(api.JobFollowUpHeader, place).changes("USE.END", api.JobRequest{Ref: ref, Result: []byte("7"), FollowUp: &o}, 1)
		}
		for range 2 {
			end("video.acme.cut", api.JobOptions{Key: "k", Delay: 60_000, Priority: "high"})
		}
		time.Sleep(time.Second)
		video.counts(api.QueueCounts{Delayed: 1})
		if job := video.must("READ.GET", api.JobRequest{Ref: "acme.cut.k"}).Job; job.Priority != "high" || string(job.Data) != "7" {
			t.Errorf("the follow-up is %+v", job)
		}
		end("mail.acme.send", api.JobOptions{Key: "parent"})
		q.expectNext(time.Second, "7")
	})
}

func TestStartAndEndOfARepeat(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := mailQueue(t, servertest.Connect(t, servertest.Start(t, "jetstream: enabled"), "")).declare(slowRetries)
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(70 * time.Second)))
		began := time.Now()
		at := func(seconds int) time.Time { return began.Add(time.Duration(seconds) * time.Second) }
		repeats := map[string]api.RepeatRequest{
			"[0 40 80]": {AtOnce: true, RepeatTimes: api.RepeatTimes{Every: 40_000, End: at(100)}},
			"[25 65]":   {RepeatTimes: api.RepeatTimes{Every: 40_000, Start: at(25), End: at(100)}},
			"[0 50]":    {AtOnce: true, RepeatTimes: api.RepeatTimes{Cron: "* * * * *", Zone: "Asia/Tokyo", End: at(100)}},
			"[110 170]": {RepeatTimes: api.RepeatTimes{Cron: "* * * * *", Start: at(110), End: at(170)}},
			"[170]":     {RepeatTimes: api.RepeatTimes{Cron: "* * * * *", Zone: "Asia/Tokyo", Start: at(111), End: at(200)}},
			"[10 130]":  {RepeatTimes: api.RepeatTimes{Every: 120_000, Start: at(-230), End: at(200)}},
			"[0 120]":   {RepeatTimes: api.RepeatTimes{Every: 120_000, Start: at(0), End: at(200)}},
			"[0]":       {AtOnce: true, RepeatTimes: api.RepeatTimes{Every: 3_600_000, End: at(100)}},
			"[]":        {RepeatTimes: api.RepeatTimes{Every: 40_000, End: at(30)}},
		}
		runs := map[string][]int{}
		for time.Since(began) < 5*time.Minute {
			for want, r := range repeats { // as each start of a program does
				r.ID, r.Name, r.Data = router.NewID(), want, base.JSON(want)
				if got := q.send("USE.REPEAT", ".acme.send", base.JSON(r)); got.Error != nil {
					t.Fatal(got.Error)
				}
			}
			if m := q.next(7 * time.Second); m != nil {
				want := strings.Trim(string(m.Data), `"`)
				runs[want] = append(runs[want], int(time.Since(began).Round(time.Second).Seconds()))
				request(t, q.nc, m.Reply, "+ACK")
			}
		}
		for want := range repeats {
			if got := fmt.Sprint(runs[want]); got != want {
				t.Errorf("a repeat runs at %s, want %s", got, want)
			}
		}
		q.counts(api.QueueCounts{})
	})
}

func TestLaterEndAddsNoRun(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", slowRetries)
		for _, left := range []time.Duration{time.Minute, 24 * time.Hour} {
			times := api.RepeatTimes{Name: "n", Every: 3_600_000, End: time.Now().Add(left)}
			q.send("USE.REPEAT", ".acme.send", base.JSON(api.RepeatRequest{ID: router.NewID(), RepeatTimes: times, Data: []byte("1")}))
		}
		q.counts(api.QueueCounts{Repeats: 1})
		q.expectNext(2*time.Minute, "")
	})
}

func TestLateStartIsNoWrongClock(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := loneQueue(t, "", slowRetries)
		times := api.RepeatTimes{Name: "n", Every: 60_000, Start: time.Now().Add(24 * time.Hour)}
		q.send("USE.REPEAT", ".acme.send", base.JSON(api.RepeatRequest{ID: router.NewID(), RepeatTimes: times, Data: []byte("1")}))
		q.counts(api.QueueCounts{Repeats: 1})
		time.Sleep(5 * time.Minute)
		if status := string(request(t, q.nc, "$SYS.REQ.ACCOUNT.PING.STATUSZ", "").Data); strings.Contains(status, "future") {
			t.Error(status)
		}
	})
}

func TestChosenStatesAndTenants(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		var dead []string
		for range 3 {
			dead = append(dead, q.add(""))
			q.answer("+TERM")
			q.until(dead[len(dead)-1], api.JobDead)
		}
		q.add("")
		q.answer("-NAK")
		q.add("")
		q.pull()
		q.add(`{"delay":60000}`)
		q.bundle(router.NewID(), "1", make([]string, 1000)...)
		q.add("")
		q.send("USE.ADD", ".globex.send", []byte(router.NewID()+"\n\n1\n"))
		for tenant, want := range map[string]api.QueueCounts{"acme": {Waiting: 1001, Delayed: 1, Running: 1, Retrying: 1, Dead: 3}, "globex": {Waiting: 1}} {
			if got := q.must("READ.COUNT", api.JobRequest{Tenant: tenant}).Counts; *got != want {
				t.Errorf("%s has %+v", tenant, got)
			}
		}
		newest := api.JobRequest{State: api.JobDead, NewestFirst: true, Limit: 2}
		first := q.send("READ.LIST", "", base.JSON(newest))
		newest.From = first.Next
		jobs := append(first.Jobs, q.send("READ.LIST", "", base.JSON(newest)).Jobs...)
		if len(jobs) != 3 || jobs[0].Ref != dead[2] || jobs[2].Ref != dead[0] {
			t.Errorf("the dead jobs are %s", base.JSON(jobs))
		}

		clear := api.JobRequest{Tenant: "acme", State: api.JobWaiting}
		page := q.must("ADMIN.CLEAR", clear)
		q.add("") // after the call has begun
		clear.From = page.Next
		q.changes("ADMIN.CLEAR", clear, 1001-page.Changed)
		q.counts(api.QueueCounts{Waiting: 2, Delayed: 1, Running: 1, Retrying: 1, Dead: 3})
		if q.try("ADMIN.RETRY", api.JobRequest{Tenant: "other", State: api.JobRetrying}).Error == nil {
			t.Error("a retry for one tenant is taken for all")
		}
		q.changes("ADMIN.CLEAR", api.JobRequest{AllTenants: true, State: api.JobRetrying}, 1)
		q.changes("ADMIN.CLEAR", api.JobRequest{AllTenants: true, State: api.JobDelayed}, 1)

		until := time.Now().Add(10 * time.Second).UTC()
		q.must("ADMIN.PAUSE", api.JobRequest{Paused: true, Until: until})
		q.counts(api.QueueCounts{Waiting: 2, Running: 1, Dead: 3, Paused: true, PausedUntil: until})
		q.expectNext(9*time.Second, "")
		if q.next(2*time.Second) == nil {
			t.Error("the pause has not ended")
		}
	})
}
