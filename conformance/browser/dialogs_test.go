package browser

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// TestDialogsOfAFrozenStream purges, edits and deletes a stream that has changed since its page was
// frozen.
func TestDialogsOfAFrozenStream(t *testing.T) {
	a := startBilling(t, changeable)
	config := jetstream.StreamConfig{Name: "ORDERS", AllowRollup: true, Subjects: []string{"ORDERS.>"}, Replicas: 3}
	makeStream(t, a.js, config, 5)
	p := a.open(0, "app")
	p.visit("#/streams/APP/ORDERS", "ORDERS")
	p.wait(".tabs", "Messages 5")
	p.freeze()
	a.publish("ORDERS.new", 70)
	a.publish("ORDERS.paid", 30)
	p.press("Delete stream")
	p.wait(".loss", "the stream ORDERS with 105 messages and 0 consumers")
	p.inspect("delete-stream")
	p.closeDialog()

	p.press("Purge")
	p.fill(map[string]string{"filter": "ORDERS.payd"})
	p.wait(".loss", "No message matches")
	p.fill(map[string]string{"filter": "ORDERS.paid"})
	p.wait(".loss", "This deletes 30 messages of ORDERS. The stream has 105 messages.")
	p.inspect("purge")
	p.confirm("This deletes 30 messages", "ORDERS")
	p.wait(".outcome", "Deleted 30 messages of ORDERS.")
	p.inspect("outcome")
	a.wantMessages("ORDERS", 75)

	// Another client adds a subject while the form is open.
	p.press("Edit")
	config.Subjects = append(config.Subjects, "RETURNS.>")
	trial.Must(a.js.UpdateStream(t.Context(), config))
	p.fill(map[string]string{"subjects": "ORDERS.>, OTHER.>"})
	p.submit()
	p.wait(".confirm [role=alert]", "Another client has changed subjects")
	p.fill(map[string]string{"subjects": "ORDERS.>", "description": "Orders", "max_age": "6M"})
	p.wait("[name=max_age] + small", "180 days")
	p.submit()
	p.wait(".outcome", "It has 75 messages")
	if got := a.stream("ORDERS").Config; !slices.Equal(got.Subjects, config.Subjects) || got.MaxAge != 180*24*time.Hour || got.Description != "Orders" {
		t.Errorf("after the edit: %+v", got)
	}

	p.press("Edit")
	for _, edit := range []struct{ field, value, before, loss string }{
		{"retention", "interest", "limits", "This deletes 75 of the 75 messages of ORDERS at once, because it has no consumer"},
		{"max_msgs_per_subject", "50", "", "This deletes 25 of the 75 messages"},
		{"max_bytes", "1K", "", "This deletes the oldest messages of ORDERS at once"},
		{"max_age", "100ms", "180d", "This deletes 75 of the 75 messages of ORDERS at once, which are older than 100 milliseconds"},
	} {
		p.fill(map[string]string{edit.field: edit.value})
		p.wait(".loss", edit.loss)
		p.wait(".confirm button.danger:disabled", "Edit ORDERS")
		p.fill(map[string]string{edit.field: edit.before})
	}
	p.fill(map[string]string{"max_msgs": "60"})
	p.wait(".loss", "This deletes 15 of the 75 messages")
	p.inspect("edit-stream")
	p.confirm("so that 60 are left", "ORDERS")
	p.wait(".outcome", "The stream ORDERS was changed")
	a.wantMessages("ORDERS", 60)

	p.press("Publish")
	p.fill(map[string]string{"subject": "ORDERS.new", "headers": "Nats-Rollup: all"})
	p.wait(".loss", "this deletes 60 messages of ORDERS")
	p.closeDialog()

	// The dialog does not ask again by itself, as if the user were faster than its next look.
	read[bool](p, `{ const later = setTimeout; window.setTimeout = (f, ms) => ms >= 3000 ? 0 : later(f, ms); } true`)
	p.press("Delete stream")
	p.wait(".loss", "with 60 messages")
	config.MaxMsgs = -1
	trial.Must(a.js.UpdateStream(t.Context(), config))
	a.publish("ORDERS.new", 40)
	p.confirm("with 60 messages", "ORDERS")
	p.wait(".confirm [role=alert]", "Nothing was changed yet")
	p.confirm("with 100 messages", "")
	p.wait(".outcome", "The stream ORDERS was deleted.")
}

// TestDialogsOfKeysAndObjects replaces and deletes them, on pages that a filter has emptied, too.
func TestDialogsOfKeysAndObjects(t *testing.T) {
	a := startBilling(t, changeable)
	bucket := trial.Must(a.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "settings", Replicas: 3}))
	store := trial.Must(a.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "files", Replicas: 3}))
	for i := range 8 {
		trial.Must(bucket.PutString(t.Context(), fmt.Sprint("shop.", i), "open"))
		trial.Must(store.PutString(t.Context(), fmt.Sprint("Büro?>", i), "figures"))
	}
	p := a.open(0, "app")
	p.visit("#/kv/APP/settings?key=shop.7&page=9", "settings")
	p.wait("h1 + span", "8 keys")
	p.press("Delete")
	p.wait(".loss", "the value of the key shop.7")
	p.inspect("delete-key")
	p.confirm("gone for good, because the bucket keeps no history", "")
	p.wait(".outcome", "The key shop.7 was deleted.")
	p.wait("h1 + span", "7 keys")
	p.press("Put")
	p.fill(map[string]string{"key": "shop..1"})
	p.submit()
	p.wait(".confirm [role=alert]", "Clients take only keys")
	p.fill(map[string]string{"key": "shop.1", "value": "closed"})
	p.confirm("This replaces the value of the key shop.1", "")
	p.wait(".outcome", "The key shop.1 was stored.")
	p.visit("#/kv/APP/settings?find=zzz", "settings")
	p.wait("main", "Nothing matches the filter")
	p.press("Delete bucket")
	p.confirm("the bucket settings with 7 keys.", "settings")
	p.wait(".outcome", "The bucket settings was deleted.")

	p.visit("#/objects/APP/files", "files")
	p.press("Upload")
	p.chooseFile("Büro?>1", "new")
	p.wait(".loss", "This replaces the object Büro?>1 of files for good. It has 7 B")
	p.inspect("upload")
	p.submit()
	p.wait(".outcome", "was stored, with 3 B")
	p.press("Delete")
	p.inspect("delete-object")
	p.confirm("This deletes the object Büro?>0", "")
	p.wait("h1 + span", "7 objects")
	p.visit("#/objects/APP/files?find=zzz", "files")
	p.wait("main", "Nothing matches the filter")
	p.press("Delete store")
	p.wait(".loss", "the store files with 7 objects.")
}

// chooseFile puts a file into the open form.
func (p *tab) chooseFile(name, text string) {
	p.t.Helper()
	read[bool](p, fmt.Sprintf(`(() => {
		const files = new DataTransfer(), field = document.querySelector(".confirm [name=file]");
		files.items.add(new File([%q], %q));
		field.files = files.files;
		return field.dispatchEvent(new Event("input", { bubbles: true }));
	})()`, text, name))
}

// TestDialogsOfAConsumer says what becomes of the messages that a consumer leaves.
func TestDialogsOfAConsumer(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "JOBS", Retention: jetstream.InterestPolicy, Replicas: 3}, 0)
	config := jetstream.ConsumerConfig{Durable: "mailer", FilterSubject: "JOBS.mail", AckWait: time.Hour}
	mailer := makeConsumer(t, a.js, "JOBS", config)
	a.publish("JOBS.mail", 50)
	p := a.open(0, "app")
	p.visit("#/consumers/APP/JOBS/mailer", "mailer")
	p.until("it is not said to run", `/^(waits for|no) clients/.test(document.querySelector("h1 + span")?.innerText)`)
	p.wantNo("main", "Clients are processing")
	take(t, mailer, 2, keepRunning)
	p.press("Skip")
	p.confirm("The stream deletes it, unless another consumer has to process it", "")
	p.wait(".outcome", "Message 1 was skipped, unless its client had just finished it.")
	p.press("Reset")
	p.fill(map[string]string{"seq": "41"})
	p.wait(".loss", "This skips 39 messages that the consumer mailer has not finished. The stream deletes those")
	p.inspect("reset")
	p.confirm("This skips 39", "mailer")
	p.wait(".outcome", "continues at message 41")

	p.press("Edit")
	config.MaxAckPending = 77
	trial.Must(a.js.UpdateConsumer(t.Context(), "JOBS", config))
	p.fill(map[string]string{"description": "Sends mail"})
	p.inspect("edit-consumer")
	p.submit()
	p.wait(".outcome", "The consumer mailer was changed.")
	if got := configOf(t, a.js, "mailer"); got.MaxAckPending != 77 || got.Description != "Sends mail" {
		t.Errorf("after the edit: %+v", got)
	}
	p.press("Delete")
	p.confirm("It has not finished 10 messages. The stream deletes those", "mailer")
	p.wait(".outcome", "The consumer was deleted.")
}

// TestDialogsOfDeadLetters sends back and discards exactly the letters that the page has counted.
func TestDialogsOfDeadLetters(t *testing.T) {
	a := startBilling(t, changeable)
	for i, fault := range []string{"timeout", "timeout", "gateway timeout after 5 s", "gateway timeout after 6 s", "gateway timeout after 7 s"} {
		a.add(fmt.Sprint(i), fault, jobs.AddOptions{})
	}
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 5 })
	a.mend(true)
	p := a.open(0, "app")
	p.visit("#/letters?find=billing.eu", "Dead letters")
	p.wait("td", "billing.eu queue")
	p.visit(a.page("letters"), "billing.eu")
	p.wait(".reasons button:nth-child(3)", "timeout\n2")
	p.inspect("letters")
	p.do("choose the rarer reason", click(".reasons button:nth-child(3)"))
	p.wait(".selection", "Select all 2")
	p.press("Send all back")
	p.inspect("send-back")
	p.confirm("This sends back 2 dead letters of the queue billing.eu", "")
	p.wait(".outcome", "Sent back 2 dead letters.")
	a.awaitDone("0", "1")

	for _, key := range []string{"2", "3", "4"} {
		a.add(key, "", jobs.AddOptions{Delay: time.Hour})
	}
	p.do("show all", click(".reasons button"))
	p.wait(".selection", "Select all 3")
	p.press("Send all back")
	p.confirm("This sends back 3 dead letters", "")
	p.wait(".confirm [role=alert]", "Sent back 0 dead letters. 3 stay.")
	p.wait(".confirm [role=alert]", "key")
	p.closeDialog()

	p.do("open a letter", click("tbody a"))
	p.wait(".message .tag.bad", "dead")
	p.wantNo(".message", "Publish again")
	p.inspect("letter-as-message")
	p.visit(a.page("letters"), "billing.eu")
	p.press("Discard all")
	p.confirm("This deletes 3 dead letters of the queue billing.eu.", "billing.eu")
	p.wait(".outcome", "Discarded 3 dead letters.")
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 0 && n.Delayed == 3 })
	a.awaitDone("0", "1")
}
