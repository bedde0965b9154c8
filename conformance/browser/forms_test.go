package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// TestFormsRefuseInSentences types what clients or the server refuse.
func TestFormsRefuseInSentences(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "FULL", MaxMsgs: 1, Discard: jetstream.DiscardNew, Replicas: 3}, 1)
	trial.Must(a.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "tiny", MaxBytes: 2}))
	p := a.open(0, "app")
	p.visit("#/kv", "Key-value")
	p.press("Create bucket")
	for _, wrong := range [][2]string{{"name", "büro"}, {"name", "my+b"}, {"max_msgs_per_subject", "0"}, {"max_msgs_per_subject", "65"}, {"max_age", "6H"}, {"max_bytes", "1.5.0"}} {
		p.fill(map[string]string{wrong[0]: wrong[1]})
		p.until("the form refuses "+wrong[1], fmt.Sprintf(`Boolean(document.querySelector("[name=%s]:invalid + small.problem"))`, wrong[0]))
	}
	p.inspect("create-bucket")
	p.closeDialog()

	p.visit("#/streams/APP/FULL", "FULL")
	p.press("Publish")
	for _, c := range [][3]string{
		{"FULL.*", "", "cannot have the wildcards"},
		{"FULL.new", "Two words: x", "is not a header"},
		{"FULL.new", "", "The server refuses this: maximum messages exceeded."},
	} {
		p.fill(map[string]string{"subject": c[0], "headers": c[1]})
		p.submit()
		p.wait(".confirm [role=alert]", c[2])
	}
	p.closeDialog()
	p.press("Edit")
	p.fill(map[string]string{"others": "{"})
	p.submit()
	p.wait(".confirm [role=alert]", "is not valid JSON")
	p.closeDialog()
	makeStream(t, a.js, jetstream.StreamConfig{Name: "EMPTY"}, 0)
	p.visit("#/streams/APP/EMPTY", "EMPTY")
	p.press("Edit")
	p.fill(map[string]string{"max_age": "30s"})
	p.command("--max-age=30s", "--dupe-window=30s")
	p.submit()
	p.wait(".outcome", "The stream EMPTY was changed.")
	if got := a.stream("EMPTY").Config; got.MaxAge != 30*time.Second {
		t.Errorf("after the edit: %+v", got)
	}

	p.visit("#/objects/APP/tiny", "tiny")
	p.press("Upload")
	p.chooseFile("large.txt", "more than two bytes")
	p.submit()
	p.wait(".confirm [role=alert]", "The server refuses this: maximum bytes exceeded.")
	p.closeDialog()
	p.visit("#/no-such-page", "Not found")
	p.wait("main", "The console has no page with this address")
}

// TestPagesFollowTheirStream publishes to an empty stream, deletes during the live tail, watches a
// short repeat, and has the stream deleted elsewhere.
func TestPagesFollowTheirStream(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "ORDERS", AllowMsgSchedules: true, Replicas: 3}, 0)
	p := a.open(0, "app")
	p.visit("#/messages/APP/ORDERS", "ORDERS")
	p.wait("main", "The stream has no messages")
	p.press("Publish")
	p.fill(map[string]string{"subject": "ORDERS.first"})
	p.submit()
	p.wait("dialog [role=status]", "as message 1")
	p.do("close", click(".confirm button.main"))
	p.wait("td", "ORDERS.first")
	p.until("the list has dates", `/^\d+ \w+, \d\d:/.test(document.querySelector("td[data-title=Time]").innerText)`)
	p.visit("#/messages/APP/ORDERS?tail=on&seq=1", "ORDERS")
	p.press("Delete")
	p.confirm("This deletes 1 message of ORDERS for good: ORDERS.first", "")
	p.wait(".outcome", "was deleted")
	p.wait("main", "New messages appear here")
	a.publish("ORDERS.second", 1)
	p.wait("td", "ORDERS.second")

	trial.Must(a.js.Publish(t.Context(), "ORDERS.with.a.long.subject.that.ends.in.its-name", []byte(`{"report":"daily"}`),
		jetstream.WithScheduleEvery(4*time.Second), jetstream.WithScheduleTarget("ORDERS.tick")))
	p.visit("#/streams/APP/ORDERS?tab=schedules&find=name", "ORDERS")
	const nextRun = `document.querySelector("td[data-title='Next run']")?.firstChild.textContent`
	p.until("the next run has a time", `/\d\d:\d\d/.test(`+nextRun+`)`)
	first := read[string](p, nextRun)
	p.until("the next run is another", fmt.Sprintf(`/\d\d:\d\d/.test(%s) && %[1]s !== %q`, nextRun, first))
	p.wantNo("td[data-title='Next run']", "ago")
	p.wait("td[data-title=Data]", "daily")
	p.inspect("schedules")
	p.press("Remove")
	p.confirm("This deletes 1 schedule of ORDERS", "")
	p.wait("main", "Nothing matches the filter")

	if err := a.js.DeleteStream(t.Context(), "ORDERS"); err != nil {
		t.Fatal(err)
	}
	p.wait("main [role=alert]", "The stream does not exist.")
	p.wantNo("main", "healthy")
}
