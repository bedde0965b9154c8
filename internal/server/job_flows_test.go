package server_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

// named returns a client for another declared queue.
func (c *jobClient) named(name string) *jobClient {
	other := *c
	other.stream = "QUEUE_" + name
	return &other
}

// flowJob returns a job of a flow whose data is its kind.
func flowJob(queue, kind string, children ...*api.FlowJob) *api.FlowJob {
	return &api.FlowJob{Queue: queue, Kind: kind, Data: base.JSON(kind), Children: children}
}

func (c *jobClient) tryFlow(id string, root *api.FlowJob) api.JobResponse {
	return c.send("USE.FLOW", "", base.JSON(api.FlowRequest{ID: id, Job: root}))
}

func (c *jobClient) flow(root *api.FlowJob) api.AddedJob {
	c.t.Helper()
	answer := c.tryFlow(router.NewID(), root)
	if answer.Error != nil || answer.Added[0].Duplicate {
		c.t.Fatalf("flow: %s", base.JSON(answer))
	}
	return answer.Added[0]
}

// run takes the next job, which must have a ref, and ends it with an output.
func (c *jobClient) run(ref, output string) {
	c.t.Helper()
	c.pull()
	c.expect(ref, api.JobRunning)
	c.changes("USE.END", api.JobRequest{Ref: ref, Output: base.JSON(output)}, 1)
}

func spellChildren(children []*api.JobChild) string {
	var texts []string
	for _, c := range children {
		texts = append(texts, fmt.Sprintf("%s/%s %s%s", c.Queue, c.Kind, c.State, []byte(c.Output)))
	}
	return strings.Join(texts, ", ")
}

// expectChildren takes a parent, compares what its handler gets, and ends it.
func (c *jobClient) expectChildren(ref, want string) {
	c.t.Helper()
	c.until(ref, api.JobWaiting)
	c.pull()
	if got := spellChildren(c.must("USE.CHILDREN", api.JobRequest{Ref: ref}).Children); got != want {
		c.t.Fatalf("the children are %s, want %s", got, want)
	}
	c.changes("USE.END", api.JobRequest{Ref: ref, Output: []byte("0")}, 1)
}

func (c *jobClient) expectWaitsFor(ref, want string) {
	c.t.Helper()
	job := c.must("READ.GET", api.JobRequest{Ref: ref}).Job
	if got := spellChildren(job.Children); job.State != api.JobWaitingForChildren || got != want {
		c.t.Fatalf("%s is %s with the children %s, want %s", ref, job.State, got, want)
	}
}

func (c *jobClient) stored() uint64 {
	var info api.StreamInfo
	if err := json.Unmarshal(mustAPI(c.t, c.nc, "STREAM.INFO."+c.stream, ""), &info); err != nil {
		c.t.Fatal(err)
	}
	return info.State.Msgs
}

func (c *jobClient) untilEmpty() {
	c.t.Helper()
	basetest.Until(c.t, c.stream+" is empty", func() bool { return c.stored() == 0 })
}

// severalRounds is long enough for the watch of flows to see all that it ever will.
const severalRounds = 15 * time.Second

func TestParentRunsAfterItsChildren(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		video := q.named("video").declare(slowRetries)
		root := q.flow(flowJob("", "report", flowJob("", "a"), flowJob("video", "cut", flowJob("", "b"), flowJob("mail", "c"))))
		a, cut := root.Children[0], root.Children[1]
		q.expectWaitsFor(root.Ref, "mail/a waiting, video/cut waiting_for_children")
		q.counts(api.QueueCounts{Waiting: 2, WaitingForChildren: 1})
		if page := video.must("READ.LIST", api.JobRequest{State: api.JobWaitingForChildren}).Jobs; len(page) != 1 || page[0].Parent.Ref != root.Ref {
			t.Fatalf("the parents are %s", base.JSON(page))
		}
		q.run(a.Ref, "A")
		q.run(cut.Children[1].Ref, "C")
		time.Sleep(severalRounds)
		video.expectWaitsFor(cut.Ref, "video/b waiting, mail/c done")
		q.changes("ADMIN.RETRY", api.JobRequest{Ref: root.Ref}, 0)
		ended := time.Now()
		video.run(cut.Children[0].Ref, "B")
		video.expectChildren(cut.Ref, `video/b done"B", mail/c done"C"`)
		q.expectChildren(root.Ref, `mail/a done"A", video/cut done0`)
		if took := time.Since(ended); took > time.Second {
			t.Errorf("two parents have taken %v", took)
		}
		if q.stored()+video.stored() != 0 {
			t.Error("the parents have left their notes")
		}
	})
}

func TestChildrenThatDoNotSucceed(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		video := q.named("video").declare(slowRetries)
		optional := flowJob("video", "optional")
		optional.Optional = true
		root := q.flow(flowJob("", "report", optional, flowJob("video", "retried"), flowJob("video", "removed"), flowJob("video", "cancelled")))
		ref := func(i int) api.JobRequest { return api.JobRequest{Ref: root.Children[i].Ref} }
		for range 3 {
			video.answer("+TERM broken")
		}
		video.changes("ADMIN.CANCEL", ref(3), 1)
		time.Sleep(severalRounds)
		q.expectWaitsFor(root.Ref, "video/optional dead, video/retried dead, video/removed dead, video/cancelled cancelled")
		q.changes("ADMIN.RETRY", api.JobRequest{Ref: root.Ref}, 0)
		video.changes("ADMIN.REMOVE", ref(2), 1)
		video.changes("ADMIN.RETRY", ref(1), 1)
		video.run(ref(1).Ref, "now")

		// The notes outlast the death of their parent.
		q.until(root.Ref, api.JobWaiting)
		q.answer("+TERM")
		time.Sleep(severalRounds)
		q.changes("ADMIN.RETRY", api.JobRequest{Ref: root.Ref}, 1)
		q.expectChildren(root.Ref, `video/optional dead, video/retried done"now", video/removed cancelled, video/cancelled cancelled`)
	})
}

func TestParentOfAClearedChildNeedsHelp(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		video := q.named("video").declare(slowRetries)
		root := q.flow(flowJob("", "report", flowJob("video", "cut")))
		video.changes("ADMIN.CLEAR", api.JobRequest{AllTenants: true}, 1)
		time.Sleep(severalRounds)
		q.expectWaitsFor(root.Ref, "video/cut gone")
		q.changes("ADMIN.RETRY", api.JobRequest{Ref: root.Ref}, 1)
		q.expectChildren(root.Ref, "video/cut gone")
		q.untilEmpty()
	})
}

func TestNothingStaysOfAParentThatHasLeft(t *testing.T) {
	onEachServer(t, slowRetries, func(t *testing.T, q *jobClient) {
		video := q.named("video").declare(slowRetries)
		for _, leave := range []func(ref string){
			func(ref string) { q.changes("ADMIN.CANCEL", api.JobRequest{Ref: ref}, 1) },
			func(string) { q.changes("ADMIN.CLEAR", api.JobRequest{Tenant: "default"}, 1) },
			func(string) {
				q.changes("ADMIN.CLEAR", api.JobRequest{AllTenants: true, State: api.JobWaitingForChildren}, 1)
			},
		} {
			root := q.flow(flowJob("", "report", flowJob("video", "a"), flowJob("video", "b")))
			video.run(root.Children[0].Ref, "")
			leave(root.Ref)
			video.run(root.Children[1].Ref, "")
			q.untilEmpty()
		}
	})
}

func TestFlowIsAddedWholeOrNotAtAll(t *testing.T) {
	onEachServer(t, api.QueueSettings{MaxJobs: 6}, func(t *testing.T, q *jobClient) {
		video := q.named("video").declare(api.QueueSettings{MaxJobs: 1})
		leaf, far := flowJob("", "a"), flowJob("video", "a")
		with := func(o api.JobOptions) *api.FlowJob { return &api.FlowJob{Kind: "a", Data: []byte("1"), JobOptions: o} }
		for want, children := range map[string][]*api.FlowJob{
			`"mail" is full`:     {leaf, leaf, leaf},
			`"video" is full`:    {far, far},
			`no queue "missing"`: {leaf, flowJob("missing", "a")},
			"no priority":        {far, with(api.JobOptions{Priority: "top"})},
			"no keys":            {with(api.JobOptions{Key: "k"})},
			"needs a kind":       {flowJob("", "")},
			"1 to 2000 jobs":     slices.Repeat([]*api.FlowJob{leaf}, api.MaxFlow),
		} {
			if got := q.tryFlow(router.NewID(), flowJob("", "report", children...)).Error; got == nil || !strings.Contains(got.Description, want) {
				t.Errorf("a flow gets %v, want %s", got, want)
			}
		}
		if q.stored()+video.stored() != 0 {
			t.Fatal("a part of a flow is stored")
		}
		root := flowJob("", "report", leaf, far)
		root.ID = "march"
		id := router.NewID()
		first := string(base.JSON(q.tryFlow(id, root)))
		if again := string(base.JSON(q.tryFlow(id, root))); again != first || strings.Contains(first, "error") {
			t.Errorf("the request gets %s, and its repeat %s", first, again)
		}
		root.Children = root.Children[:1]
		if got := q.tryFlow(router.NewID(), root); got.Error != nil || !got.Added[0].Duplicate || q.stored() != 4 {
			t.Errorf("a flow with the same id gets %s", base.JSON(got))
		}
	})
}

func TestFlowSurvivesARestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		start := func() *jobClient {
			return mailQueue(t, servertest.Connect(t, servertest.Start(t, "jetstream: enabled"), ""))
		}
		q := start().declare(slowRetries)
		root := q.flow(flowJob("", "report", flowJob("", "a"), flowJob("", "b")))
		q.run(root.Children[0].Ref, "A")
		time.Sleep(time.Second)
		restored := start()
		for _, name := range []string{"QUEUE_mail", "DEAD_mail", "TRACKED_mail"} {
			takeSnapshot(t, q.nc, name).restore(t, restored.nc)
			time.Sleep(severalRounds)
		}
		// A worker of 0.10.0 stores the record with the ack, and sends no note.
		b := root.Children[1].Ref
		record := fmt.Sprintf(`{"ref":%q,"seq":1,"state":"done","output":"B"}`, b)
		ended := restored.withHeader("Weir-Ack", restored.pull().Reply)
		ended.publish("queue.mail.tracked.default.b.~."+b[strings.Index(b, "~"):]+".end", record)
		restored.expectChildren(root.Ref, `mail/a done"A", mail/b done"B"`)
	})
}

func TestFlowNeedsTheRightsForEachJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		as := startTenants(t)
		app := as("app").declare(slowRetries)
		app.named("video").declare(slowRetries)
		inTenant := func(tenant string, j *api.FlowJob) *api.FlowJob {
			j.Tenant = tenant
			return j
		}
		own := inTenant("acme", flowJob("", "report", flowJob("", "a")))
		for user, child := range map[string]*api.FlowJob{"adder": flowJob("video", "a"), "others": inTenant("globex", flowJob("", "a"))} {
			as(user).flow(own)
			got := as(user).tryFlow(router.NewID(), inTenant("acme", flowJob("", "report", child))).Error
			if got == nil || got.ErrCode != apierr.WeirForbidden("", "").ErrCode {
				t.Errorf("%s gets %v", user, got)
			}
			twoBodies := append(base.JSON(api.FlowRequest{ID: router.NewID(), Job: child}), " x"...)
			if as(user).send("USE.FLOW", "", twoBodies).Error == nil {
				t.Errorf("%s passes with a body that is no JSON", user)
			}
		}
		app.counts(api.QueueCounts{Waiting: 2, WaitingForChildren: 2})

		ref := app.named("video").add("")
		app.named("video").pull()
		worker := as("others").named("video").withHeader(api.JobFollowUpHeader, "mail.globex.a")
		worker.refused("USE.END", api.JobRequest{Ref: ref, Result: []byte("1")}, apierr.WeirForbidden("", ""))
	})
}
