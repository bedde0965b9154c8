package browser

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// TestPagesOfAQueueAndItsJobs goes through the tabs of a queue, and retries, runs, cancels and
// removes jobs on their pages.
func TestPagesOfAQueueAndItsJobs(t *testing.T) {
	a := startBilling(t, changeable)
	const remind jobs.Kind[int] = "remind"
	acme := jobs.AddOptions{Tenant: "acme.com", Track: true}
	later := acme
	later.Delay = time.Hour
	a.add("paid", "", acme)
	a.add("declined", "card declined "+markup, acme)
	running := a.add("slow", hangs, acme)
	a.add("tomorrow", "", jobs.AddOptions{Delay: 24 * time.Hour})
	a.add("soon", "", later)
	trial.Must(remind.Add(t.Context(), a.queue, 7, later))
	for _, name := range []string{"daily", "weekly"} {
		if err := remind.Repeat(t.Context(), a.queue, name, 1, jobs.RepeatOptions{Every: 24 * time.Hour, Tenant: "acme.com"}); err != nil {
			t.Fatal(err)
		}
	}
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 1 && n.Running == 1 })
	p := a.open(1, "app")
	show := func(state, text string) {
		t.Helper()
		p.visit(a.page("queues")+"?tab="+state, "billing.eu")
		p.wait(".jobs table", text)
	}
	openJob := func(state, name string) {
		t.Helper()
		show(state, name)
		p.do("open the job", click(".jobs table a[href*='"+name+"']"))
		p.wait("h1", "billing.eu / charge "+name)
	}
	p.visit("#/queues", "Queues")
	p.do("open the queue", click(".queues td[data-title=Queue] a"))
	p.until("the tabs count the jobs", `Array.from(document.querySelectorAll(".tabs a"), (a) => a.innerText).join() === "Waiting 0,Delayed 3,Running 1,Retrying 0,Dead 1,Ended 1,Repeats 2"`)
	for state, text := range map[string]string{"delayed": "acme.com", "running": "billing-1", "dead": "card declined", "ended": "R-paid", "repeats": "every 1 day"} {
		show(state, text)
		p.wantNo("main", "%2E")
		p.inspect("queue-" + state)
	}
	show("delayed", "tomorrow")
	p.wait(".jobs tbody tr:last-child", "tomorrow") // it was added first, and is due last
	p.do("filter", typeInto("[aria-label=Tenant]", "acme.com"))
	p.wait(".tabs", "Delayed 2")
	p.do("filter", typeInto("[aria-label=Kind]", "remind"))
	p.wait(".tabs", "Delayed 1")
	p.until("one job is left", `document.querySelectorAll(".jobs tbody tr").length === 1`)

	show("repeats", "weekly")
	p.press("Remove")
	p.confirm("This deletes the repeat daily of the tenant acme.com in the queue billing.eu.", "")
	p.wait(".tabs", "Repeats 1")

	openJob("running", "slow")
	p.wait(".stack", `"percent": 40`)
	p.wait(".facts", running)
	p.inspect("job-running")
	p.press("Cancel job")
	p.inspect("cancel-job")
	p.confirm("Its worker is told to stop", "")
	p.wait("h1 + .tag", "cancelled")

	openJob("dead", "declined")
	p.wait(".failures tbody tr:nth-child(2)", "card declined <img")
	p.inspect("job-dead")
	a.mend(true)
	p.press("Retry")
	p.submit()
	p.wait("h1 + .tag", "done")
	p.wait(".stack", "R-declined")

	openJob("delayed", "soon")
	p.press("Run now")
	p.submit()
	a.awaitDone("declined", "paid", "soon")

	openJob("delayed", "tomorrow")
	p.press("Remove")
	p.confirm("It is delayed", "")
	p.wait(".outcome", "The job charge tomorrow was removed.")
	p.wait("main", "The queue does not know this job")

	show("delayed", "remind")
	p.press("Remove all")
	p.confirm("This deletes 1 delayed job in the queue billing.eu.", "billing.eu")
	p.wait(".outcome", "Removed 1 delayed job.")
	a.awaitCounts(func(n jobs.Counts) bool { return n.Delayed == 0 })
	p.wait(".tabs", "Repeats 1")
}

// TestQueueHasItsNameEverywhere finds a queue, a tenant and a job, and follows a flow.
func TestQueueHasItsNameEverywhere(t *testing.T) {
	a := startBilling(t, changeable)
	mail := trial.Must(jobs.Declare(t.Context(), a.nc, "mail/eu", jobs.Settings{Replicas: 3}))
	children := []jobs.Child{charge.Child(mail, invoice{Number: "child"}, jobs.ChildOptions{})}
	parent := trial.Must(charge.Add(t.Context(), a.queue, invoice{Number: "all"}, jobs.AddOptions{Tenant: "acme.com", Children: children})).Ref
	a.add("report", "", jobs.AddOptions{Tenant: "acme.com", Delay: time.Hour})
	p := a.open(2, "app")
	for text, table := range map[string]string{"ling.eu": "Queues", "acme.com": "Tenants", "acme%2Ecom.charge.report": "Jobs", "billing.eu " + parent: "Jobs"} {
		p.visit("#/", "Overview")
		p.visit("#/find?text="+escape(text), "Find")
		p.wait("table[aria-label="+table+"]", "billing.eu")
		p.settled()
		p.inspect("find-" + table)
	}
	p.visit(a.page("jobs")+"/"+escape(parent), parent)
	p.wait("table[aria-label=Children]", "mail/eu")
	p.inspect("job-parent")
	p.do("open the child", click("table[aria-label=Children] a"))
	p.wait("h1", "mail/eu / charge")
	p.wait(".facts", parent+" in billing.eu")
	p.do("open its message", click(".facts a[href^='#/messages']"))
	p.wait(".message .tag", "waiting")

	p.visit("#/consumers", "Consumers")
	p.wait("td:first-child", "mail/eu queue")
	p.wantNo("td:first-child", "workers")
	p.inspect("consumers")
	p.visit("#/consumers/APP/QUEUE_mail%252Feu/workers", "mail/eu")
	p.wait(".backlogs", "acme.com")
	p.inspect("queue-consumer")
	p.visit("#/streams/APP/"+escape(billingStream), billingStream)
	p.wait("main p", "the queue billing.eu")
	p.visit("#/events", "Events")
	p.wait(".events", "The queue mail/eu was created")
}

// TestPauseOfAQueue pauses until a time in UTC and without an end, and resumes a late queue.
func TestPauseOfAQueue(t *testing.T) {
	a := startBilling(t, changeable)
	p := a.open(0, "app")
	p.do("live east of Greenwich", call(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}))
	p.do("show UTC", click(".users > div:last-child button"))
	p.visit(a.page("queues"), "billing.eu")
	p.press("Pause")
	p.do("choose a time", typeInto("[name=ends]", "a"))
	p.wait(".confirm", "Time, in UTC")
	inUTC := func(from time.Duration) map[string]string {
		return map[string]string{"until": time.Now().UTC().Add(from).Format("2006-01-02T15:04:05")}
	}
	p.fill(inUTC(-time.Hour))
	p.submit()
	p.wait(".confirm [role=alert]", "Enter a time in the future")
	p.inspect("pause")
	p.fill(inUTC(3 * time.Hour))
	p.submit()
	p.wait("h1 + span", "paused, ends in 3 h")
	p.press("Resume")
	p.submit()
	p.press("Pause")
	p.do("choose no end", typeInto("[name=ends]", "I"))
	p.submit()
	p.wait(".why", "The queue delivers nothing until it is resumed.")

	workers := trial.Must(a.js.Consumer(t.Context(), billingStream, "workers")).CachedInfo().Config
	workers.Metadata["weir.max_wait"] = "1s"
	trial.Must(a.js.UpdateConsumer(t.Context(), billingStream, workers))
	for i := range 60 {
		a.add(fmt.Sprint(100+i), "", jobs.AddOptions{})
	}
	p.wait(".notice.bad", "Queue billing.eu is late")
	p.wait(".jobs tbody tr:first-child", "charge 100")
	p.inspect("queue-late")
	p.do("turn the page", click(".jobs nav button:last-child"))
	p.wait(".jobs tbody tr:first-child", "charge 150")
	p.press("Resume")
	p.submit()
	a.awaitCounts(func(n jobs.Counts) bool { return n.Waiting+n.Running == 0 })
}

// TestOperatorsQueueInAReadOnlyConsole finds a job of a queue that a file describes.
func TestOperatorsQueueInAReadOnlyConsole(t *testing.T) {
	c := startCluster(t, 3, withManualsQueue)
	nc, _ := connect(t, c.Nodes[0], "app")
	queue := jobs.New(nc, jobs.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	trial.Eventually(ctx, t, "add a job", func(ctx context.Context) error {
		if _, err := queue.Count(ctx); err != nil { // the servers create the queue after their start
			return err
		}
		_, err := charge.Add(ctx, queue, invoice{Number: "7"}, jobs.AddOptions{Key: "7", Tenant: "acme.com", Delay: time.Hour})
		return err
	})
	p := open(t, c.Nodes[1], 1280)
	p.login("app")
	p.do("find the tenant", typeInto(".top input", "acme.com"), click("table[aria-label=Tenants] a"))
	p.wait("h1", "JOBS / workers")
	p.wait(".tabs [aria-current]", "Delayed 1")
	p.wantNo("main button", "…")
	p.do("open the job", click(".jobs td a"))
	p.wait("h1 + .tag", "delayed")
	p.wantNo("main button", "…")
	p.do("open its message", click(".facts a[href^='#/messages']"))
	p.wait(".message .tag", "delayed")
}
