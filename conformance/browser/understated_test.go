package browser

import (
	"context"
	"fmt"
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
	makeStream(t, a.js, jetstream.StreamConfig{Name: "TIGHT", MaxMsgsPerSubject: 1, MaxBytes: 100}, 1)
	moves := &jetstream.SubjectTransformConfig{Source: "MOVED.>", Destination: "moved.>"}
	makeStream(t, a.js, jetstream.StreamConfig{Name: "MOVED", MaxMsgsPerSubject: 1, SubjectTransform: moves}, 1)
	p := a.open(0, "app")
	p.visit("#/messages/APP/KV_settings", "KV_settings")
	p.press("Publish")
	for _, c := range []struct{ subject, headers, loss string }{
		{"LAST.new", "", "LAST is full, so it deletes its oldest messages"},
		{"PLANS.new", "Nats-Schedule: @every 1h", "this deletes 3 messages of PLANS"},
		{"TIGHT.new", "", "TIGHT is full"},
		{"LAST.other", "Nats-Rollup: sub", "LAST is full"},
		{"MOVED.new", "", "MOVED changes the subject, so it is not known"},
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
