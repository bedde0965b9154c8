package browser

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// TestResetAndSkipAskWhatIsThere refuses a reset past the end, and a skip of a finished message.
func TestResetAndSkipAskWhatIsThere(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "ORDERS", Retention: jetstream.InterestPolicy}, 0)
	reader := makeConsumer(t, a.js, "ORDERS", jetstream.ConsumerConfig{Durable: "reader", AckWait: time.Hour})
	a.publish("ORDERS.new", 1)
	held := trial.Must(reader.Next(jetstream.FetchMaxWait(waitLimit)))
	p := a.open(0, "app")
	p.visit("#/consumers/APP/ORDERS/reader", "reader")
	p.wait("main button", "Skip")
	p.freeze()
	p.press("Skip")
	p.wait(".loss", "gives up message 1")
	if err := held.DoubleAck(t.Context()); err != nil {
		t.Fatal(err)
	}
	p.wait(".loss", "Message 1 was finished or given up meanwhile.")
	p.wait(".confirm [type=submit]:disabled", "Skip")
	p.closeDialog()

	p.press("Reset")
	p.fill(map[string]string{"seq": "3"})
	p.submit()
	p.wait(".confirm [role=alert]", "Enter at most 2,")
	p.wantNo(".loss", "This skips nothing")
	p.fill(map[string]string{"seq": "2"})
	p.submit()
	p.wait(".outcome", "continues at message 2")
	a.publish("ORDERS.new", 1)
	take(t, reader, 1, jetstream.Msg.Ack)
}

// TestSkipWhoseLetterIsTakenAtOnce finds no dead letter afterwards, and yet the message is gone.
func TestSkipWhoseLetterIsTakenAtOnce(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "DEAD", Retention: jetstream.WorkQueuePolicy}, 0)
	consume(t, makeConsumer(t, a.js, "DEAD", jetstream.ConsumerConfig{Durable: "alert"}), func(m jetstream.Msg) { _ = m.Ack() })
	makeStream(t, a.js, jetstream.StreamConfig{Name: "ORDERS"}, 2)
	reader := makeConsumer(t, a.js, "ORDERS", jetstream.ConsumerConfig{
		Durable: "reader", AckWait: time.Hour, Metadata: map[string]string{"weir.dead_letter": "DEAD.orders"},
	})
	take(t, reader, 1, keepRunning)
	p := a.open(0, "app")
	p.visit("#/consumers/APP/ORDERS/reader", "reader")
	p.press("Skip")
	p.confirm("gives up message 1", "")
	p.wait(".outcome", "Message 1 was skipped")
}

// TestQueueWithoutFlows has no parents to warn of, and a tenant whose name is escaped in subjects.
func TestQueueWithoutFlows(t *testing.T) {
	a := startBilling(t, changeable)
	a.add("later", "", jobs.AddOptions{Delay: time.Hour})
	for _, tenant := range []string{"acme.com", "globex"} {
		a.add("unpaid", "declined", jobs.AddOptions{Tenant: tenant})
	}
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 2 })
	p := a.open(0, "app")
	for _, stream := range []string{billingStream, "DEAD_billing%2Eeu"} {
		p.visit("#/streams/APP/"+escape(stream), stream)
		p.press("Purge")
		p.wait(".loss", "of the queue billing.eu")
		p.wantNo(".loss", "parents")
		p.closeDialog()
	}
	p.visit(a.page("letters"), "billing.eu")
	p.wait("td", "acme.com")
	p.wantNo("tbody", "%2E")
	p.inspect("letters-of-tenants")
	p.do("filter by the tenant", typeInto("[aria-label='Filter by tenant']", "acme.com"))
	p.wait(".selection", "Select all 1")
	p.wait("td", "acme.com")
	p.wait("td", "unpaid")
}

// TestLimitsThatDeleteSchedules takes an edit for a loss even if it deletes nothing at once.
func TestLimitsThatDeleteSchedules(t *testing.T) {
	a := startBilling(t, changeable)
	a.add("later", "", jobs.AddOptions{Delay: 48 * time.Hour})
	makeStream(t, a.js, jetstream.StreamConfig{Name: "PLANS", AllowMsgSchedules: true}, 0)
	p := a.open(0, "app")
	for _, edit := range []struct{ stream, name, field, value, loss string }{
		{billingStream, "billing.eu", "max_age", "1d", "all jobs 1 day after they were stored, also delayed jobs and repeats"},
		{billingStream, "billing.eu", "discard", "old", "its oldest jobs, also delayed jobs and repeats"},
		{billingStream, "billing.eu", "max_msgs_per_subject", "1", "A new job deletes the oldest one"},
		{"PLANS", "PLANS", "max_age", "1d", "also schedules that are not due yet"},
		{"PLANS", "PLANS", "max_msgs", "10", "its oldest messages, also schedules"},
	} {
		p.visit("#/streams/APP/"+escape(edit.stream), edit.stream)
		p.wait("h1", edit.stream)
		p.press("Edit")
		p.fill(map[string]string{edit.field: edit.value})
		p.wait(".loss", edit.loss)
		p.wait(".confirm button.danger:disabled", "Edit "+edit.name)
		p.closeDialog()
	}
}

// TestPublishThatDeletes says what a stream deletes for a new message.
func TestPublishThatDeletes(t *testing.T) {
	a := startBilling(t, changeable)
	bucket := trial.Must(a.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "settings"}))
	trial.Must(bucket.PutString(t.Context(), "shop", "open"))
	makeStream(t, a.js, jetstream.StreamConfig{Name: "LAST", MaxMsgs: 2}, 2)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "PLANS", AllowMsgSchedules: true}, 3)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "TIGHT", MaxMsgsPerSubject: 1, MaxBytes: 150}, 1)
	a.publish("TIGHT.other", 1)
	moves := &jetstream.SubjectTransformConfig{Source: "MOVED.*", Destination: "moved.{{partition(3,1)}}"}
	makeStream(t, a.js, jetstream.StreamConfig{Name: "MOVED", MaxMsgsPerSubject: 1, SubjectTransform: moves}, 1)
	p := a.open(0, "app")
	p.visit("#/messages/APP/KV_settings", "KV_settings")
	p.press("Publish")
	for _, c := range []struct{ subject, headers, loss string }{
		{"LAST.new", "", "LAST is full, so it deletes its oldest messages"},
		{"PLANS.new", "Nats-Schedule: @every 1h", "this deletes 3 messages of PLANS"},
		{"TIGHT.new", "", "TIGHT is full"},
		{"LAST.other", "Nats-Rollup: sub", "LAST is full"},
		{"MOVED.new", "", "MOVED changes the subject MOVED.new, so it is not known"},
		{"PLANS.other", "Nats-Schedule-Next: purge\nNats-Scheduler: PLANS.new", "This deletes the schedule on PLANS.new"},
		{"$KV.settings.shop", "", "This replaces the only message on $KV.settings.shop for good"},
	} {
		p.fill(map[string]string{"subject": c.subject, "headers": c.headers})
		p.wait(".loss", c.loss)
		p.wait(".confirm button.danger", "Publish")
	}
	p.fill(map[string]string{"subject": "$KV.settings.other"})
	p.wait(".confirm button.main", "Publish")
}

// TestPublishThatDeletesElsewhere covers the losses that the message's own subject does not show.
func TestPublishThatDeletesElsewhere(t *testing.T) {
	a := startBilling(t, changeable)
	if err := charge.Repeat(t.Context(), a.queue, "nightly", invoice{}, jobs.RepeatOptions{Every: 24 * time.Hour, Tenant: "acme.com"}); err != nil {
		t.Fatal(err)
	}
	trial.Must(a.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "settings", History: 5}))
	makeStream(t, a.js, jetstream.StreamConfig{Name: "PLANS", AllowMsgSchedules: true}, 200)
	addJobs(t, a.js, "PLANS.later", 1, tomorrow("PLANS.due")...)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "FEW", AllowMsgSchedules: true, MaxMsgsPerSubject: 2, MaxMsgs: 3}, 2)
	moves := &jetstream.SubjectTransformConfig{Source: "MOVED.old.*.>", Destination: "MOVED.{{wildcard(1)}}.>"}
	makeStream(t, a.js, jetstream.StreamConfig{Name: "MOVED", AllowRollup: true, SubjectTransform: moves}, 4)
	a.publish("MOVED.eu.a.b", 7)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "LAST", MaxMsgsPerSubject: 1}, 1)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "ECHO", RePublish: &jetstream.RePublish{Source: "ECHO.*", Destination: "LAST.$1"}}, 0)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "PART", AllowRollup: true}, 0)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "SUM", AllowRollup: true, Sources: []*jetstream.StreamSource{{Name: "PART"}}}, 0)
	a.publish("SUM.own", 9)
	p := a.open(0, "app")
	p.visit("#/messages/APP/PLANS", "PLANS")
	p.press("Publish")
	const hourly = "Nats-Schedule: @every 1h\nNats-Schedule-Target: "
	for _, c := range []struct{ subject, headers, loss string }{
		{"queue.billing%2Eeu.later.acme%2Ecom.nightly", "", "This ends the repeat nightly of the tenant acme.com in the queue billing.eu"},
		{"PLANS.later.00000", "", "This ends the schedule “@at "},
		{"PLANS.other", hourly + "PLANS.later.00000", "A run of this schedule ends the schedule"},
		{"FEW.plan", hourly + "FEW.new", "A run of this schedule replaces the oldest message on FEW.new"},
		{"FEW.plan", hourly + "FEW.other", "FEW is full, so it deletes its oldest messages to make room, also schedules"},
		{"MOVED.new", "Nats-Rollup: sub", "this deletes 4 messages of MOVED"},
		{"MOVED.old.eu.a.b", "Nats-Rollup: sub", "this deletes 7 messages of MOVED"},
		{"MOVED.new", "nats-rollup: sub\nNats-Rollup: ALL", "this deletes 11 messages of MOVED"},
		{"ECHO.new", "", "This replaces the only message on LAST.new"},
		{"PART.new", "Nats-Rollup: all", "SUM copies PART and allows rollups, so it loses up to 9 messages"},
		{"PART.new", "Weir-Ack: $JS.ACK.PLANS.reader.1.1.1.1.0", "this acknowledges a delivery"},
		{"PART.new", "Nats-Batch-Id: b\nNats-Batch-Sequence: 2\nNats-Batch-Commit: 1", "This commits a batch"},
		{"$KV.settings.shop.eu", "KV-Operation: DEL", "This deletes the key shop.eu of the bucket settings"},
	} {
		p.fill(map[string]string{"subject": c.subject, "headers": c.headers})
		p.wait(".loss", c.loss)
		p.wait(".confirm button.danger", "Publish")
	}
	p.fill(map[string]string{"subject": "PLANS.new", "headers": ""})
	p.wait(".confirm button.main", "Publish")

	p.fill(map[string]string{"subject": "PLANS.plan", "headers": "Nats-Schedule: @at 2020-01-01T00:00:00Z\nNats-Schedule-Target: PLANS.new\nNats-Schedule-Rollup: sub"})
	p.wait(".loss", "its first run deletes 200 messages of PLANS")
	p.inspect("publish-schedule-rollup")
	p.submit()
	a.await("run the schedule", func(context.Context) error {
		if n := a.stream("PLANS").State.Msgs; n != 2 {
			return fmt.Errorf("PLANS has %d messages", n)
		}
		return nil
	})
}

// TestCountsOfTooManySchedules has more schedules than the server reads for a count.
func TestCountsOfTooManySchedules(t *testing.T) {
	c := startCluster(t, 1, strings.Replace(withManualsQueue, `metadata { weir.tenant_by: "subject:2" }`, "", 1))
	_, js := connect(t, c.Nodes[0], "app")
	for i := range 130 {
		trial.Must(js.Publish(t.Context(), fmt.Sprint("later.large.mail.", i), make([]byte, 512<<10), tomorrow("jobs.large.mail")...))
	}
	addJobs(t, js, "later.small.mail", 3, tomorrow("jobs.small.mail")...)
	addJobs(t, js, "later.elsewhere", 2, tomorrow("jobs.hidden.mail")...)
	cmd := exec.CommandContext(t.Context(), trial.Weir, "jobs")
	cmd.Env = []string{"HOME=" + t.TempDir(), "NATS_URL=" + c.Nodes[0].URL(), "NATS_USER=app", "NATS_PASSWORD=pw"}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), " 128+ ") {
		t.Errorf("weir jobs does not mark its count: %v\n%s", err, out)
	}
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.visit("#/find?text=small", "Find")
	p.wait("td", "3+")
	p.visit("#/find?text=hidden", "Find")
	p.wait("main", "has too many schedules to search here")
	p.wantNo("main", "no job has this ref or tenant")
	p.inspect("find-uncounted")
	p.do("open the queue", click("main p a[href*=delayed]"))
	p.wait(".tabs", "Delayed 0+")
	p.wait(".tabs", "Repeats 0+")
	p.until("list both jobs", `document.querySelectorAll(".jobs tbody tr").length === 2`)
	p.inspect("queue-uncounted")
}

// TestRemovalOfChildren warns of parents that keep waiting, which are in another queue here.
func TestRemovalOfChildren(t *testing.T) {
	const strands = "If these are children in a flow, their parents keep waiting"
	a := startBilling(t, changeable)
	reports := trial.Must(jobs.Declare(t.Context(), a.nc, "reports", jobs.Settings{}))
	for range 2 {
		children := []jobs.Child{charge.Child(a.queue, invoice{"child", "declined"}, jobs.ChildOptions{})}
		trial.Must(charge.Add(t.Context(), reports, invoice{}, jobs.AddOptions{Tenant: "acme.com", Children: children}))
	}
	a.add("later", "", jobs.AddOptions{Delay: time.Hour})
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 2 })
	p := a.open(0, "app")
	warns := func(button string) {
		t.Helper()
		p.press(button)
		p.wait(".loss", strands)
		p.closeDialog()
	}
	p.visit(a.page("queues")+"?tab=delayed", "billing.eu")
	p.press("Remove all")
	p.wait(".loss", "1 delayed job")
	p.wantNo(".loss", strands)
	p.closeDialog()
	p.visit(a.page("queues")+"?tab=dead", "billing.eu")
	p.wait(".jobs", "declined")
	warns("Remove all")
	p.visit("#/streams/APP/"+escape("DEAD_billing%2Eeu"), "DEAD_")
	warns("Purge")
	p.press("Edit")
	p.fill(map[string]string{"max_age": "1s"})
	p.wait(".loss", strands)
	p.closeDialog()
	p.visit("#/messages/APP/"+escape("DEAD_billing%2Eeu")+"?seq=1", "DEAD_")
	warns("Delete")

	p.visit(a.page("letters"), "billing.eu")
	warns("Discard all")
	p.do("select both", click(".selection input"))
	p.wait(".selection", "2 of 2 selected")
	warns("Discard")
	p.do("leave one out", click("tbody input"))
	p.wait(".selection", "1 of 2 selected")
	p.press("Discard")
	p.wait(".loss", "of the tenant acme.com")
	p.wantNo(".loss", "%2E")
	p.inspect("discard-child")
	p.confirm("Its parent no longer waits for it.", "")
	p.wait(".outcome", "Discarded 1 dead letter.")
	a.await("release the parent", func(ctx context.Context) error {
		n, err := reports.Count(ctx)
		if err == nil && n.Waiting != 1 {
			err = fmt.Errorf("the queue has %+v", n)
		}
		return err
	})
}

// TestAllStreamsOfAQueueHaveItsName does not take DEAD_LETTERS for one of them.
func TestAllStreamsOfAQueueHaveItsName(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "DEAD_LETTERS"}, 0)
	p := a.open(0, "app")
	for address, title := range map[string]string{"#/streams": "Streams", "#/find?text=E": "Find"} {
		p.visit(address, title)
		p.wait("td", "DEAD_billing%2Eeu queue billing.eu")
		p.wait("td", "TRACKED_billing%2Eeu queue billing.eu")
		p.wait("td", "DEAD_LETTERS")
		p.wantNo("td", "queue LETTERS")
		p.settled()
		p.inspect("streams-of-queue-" + title)
	}
	for stream, holds := range map[string]string{"DEAD_billing%2Eeu": "dead jobs", "TRACKED_billing%2Eeu": "records of tracked jobs"} {
		p.visit("#/streams/APP/"+escape(stream), stream)
		p.wait("main p", "holds the "+holds+" of the queue billing.eu")
		p.press("Delete stream")
		p.inspect("delete-" + stream[:4])
		p.confirm("the "+holds+" of the queue billing.eu", "billing.eu")
		p.wait(".outcome", "was deleted")
		p.wait("h1", "Streams")
	}
}

// TestTabOfAQueueCountsAgain freezes the page, so that only the change of the tab can count.
func TestTabOfAQueueCountsAgain(t *testing.T) {
	a := startBilling(t, changeable)
	p := a.open(0, "app")
	p.visit(a.page("queues"), "billing.eu")
	p.wait(".tabs", "Running 0")
	p.freeze()
	a.add("slow", hangs, jobs.AddOptions{})
	a.awaitCounts(func(n jobs.Counts) bool { return n.Running == 1 })
	p.do("change the tab", click(".tabs a[href*=running]"))
	p.wait(".jobs", "charge slow")
	p.wait(".tabs", "Running 1")
}
