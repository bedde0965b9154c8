package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/jobs"
)

// TestDeleteOfAnOfflineStream must not say that the stream is empty.
func TestDeleteOfAnOfflineStream(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "ORDERS"}, 40)
	makeConsumer(t, a.js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing"})
	at := a.leaderOf("ORDERS")
	p := a.open((at+1)%3, "app")
	a.cluster.Nodes[at].Kill()
	p.visit("#/streams/APP/ORDERS", "ORDERS")
	p.wait("main .tag.bad", "offline")
	p.wait(".tabs", "Messages ?")
	p.press("Delete stream")
	p.wait(".loss", "It is not known how much this affects.")
	p.wantNo("dialog, main", "0 messages")
	p.inspect("delete-offline")
	p.confirm("because "+a.cluster.Nodes[at].Name+" is offline", "ORDERS")
	p.wait(".outcome", "The stream ORDERS was deleted.")
}

// beforeChange makes the page hold its next change back until the test has done something.
func (p *tab) beforeChange(confirm, meanwhile func()) {
	p.t.Helper()
	read[bool](p, `{
		const send = fetch;
		window.release = undefined;
		window.fetch = async (path, request) => {
			if (path !== "api/action") return send(path, request);
			window.fetch = send;
			await new Promise((resolve) => { window.release = resolve; });
			return send(path, request);
		};
	} true`)
	confirm()
	p.until("the change is under way", `Boolean(window.release)`)
	meanwhile()
	read[bool](p, `window.release(), true`)
}

// TestServersFailDuringAChange kills the leader of a queue while a job is removed, and then the
// console's own server during a purge.
func TestServersFailDuringAChange(t *testing.T) {
	a := startBilling(t, changeable)
	makeStream(t, a.js, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3}, 4)
	ref := a.add("tomorrow", "", jobs.AddOptions{Delay: 24 * time.Hour})
	leader := a.cluster.Nodes[a.leaderOf(billingStream)]
	own := (a.leaderOf(billingStream) + 1) % 3
	p := a.open(own, "app")
	p.visit(a.page("jobs")+"/"+escape(ref), ref)
	p.press("Remove")
	// The suspended leader takes the request, and never answers it.
	p.beforeChange(func() { p.confirm("It is delayed", "") }, leader.Pause)
	leader.Kill()
	p.wait(".outcome", "The job charge tomorrow was removed.")
	a.awaitCounts(func(n jobs.Counts) bool { return n.Delayed == 0 })

	p.visit("#/streams/APP/ORDERS", "ORDERS")
	p.press("Purge")
	p.beforeChange(func() { p.confirm("This deletes 4 messages", "ORDERS") }, a.cluster.Nodes[own].Kill)
	p.wait(".confirm [role=alert]", "It is not known whether the change was made, so check before you repeat it. This server does not answer.")
	p.wait("h1 + .tag", "not known")
	p.inspect("killed")
}

// TestRestrictedUser may read most things, and change little.
func TestRestrictedUser(t *testing.T) {
	a := startBilling(t, strings.Replace(changeable, "{ user: reader,", `{ user: support, password: pw, permissions: { subscribe: "_INBOX.>", publish: { allow: [
		"$SYS.REQ.USER.INFO", "$SYS.REQ.ACCOUNT.PING.*", "$JS.API.STREAM.LIST", "$JS.API.STREAM.INFO.*", "$JS.API.CONSUMER.>", "$JS.API.DIRECT.GET.*",
		"$JS.API.JOB.READ.GET.>", "$JS.API.JOB.READ.LIST.>", "$JS.API.JOB.ADMIN.RETRY.>"
	] } } }, { user: reader,`, 1))
	store := trial.Must(a.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "files"}))
	trial.Must(store.PutString(t.Context(), "report.txt", "figures"))
	a.add("declined", "card declined", jobs.AddOptions{})
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 1 })
	a.mend(true)
	p := a.open(0, "support")
	p.visit(a.page("queues")+"?tab=dead", "billing.eu")
	p.wait(".tabs", "Dead ?")
	p.wait(".jobs", "card declined")
	p.press("Remove all")
	p.wait(".confirm > p", "All dead jobs are deleted")
	p.wait(".loss", "It is not known how much this affects.")
	p.confirm(`it needs permission to publish to "$JS.API.JOB.READ.COUNT.`, "billing.eu")
	p.wait(".confirm [role=alert]", `it needs permission to publish to "$JS.API.JOB.ADMIN.CLEAR.`)
	p.inspect("restricted")
	p.closeDialog()
	p.do("open the job", click(".jobs td a"))
	p.press("Retry")
	p.submit()
	a.awaitDone("declined")

	p.visit("#/objects/APP/files", "files")
	p.do("download", click("td a[download]"))
	p.wait(".outcome.problem", `The download has failed. The user may not ask this: it needs permission to publish to "$JS.API.DIRECT.GET.OBJ_files.`)
}

// TestUserWithTheRightsOfTheManual downloads an object of many chunks, and pauses a queue.
func TestUserWithTheRightsOfTheManual(t *testing.T) {
	manual := string(trial.Must(os.ReadFile(filepath.Join(trial.Root, "docs/reference/permissions.md"))))
	_, list, _ := strings.Cut(manual, "A user with few permissions needs these:")
	list, _, _ = strings.Cut(list, "\n#")
	rights := strings.ReplaceAll(strings.Join(regexp.MustCompile("`\\$[^`]+`").FindAllString(list, -1), ", "), "`", `"`)
	const user = `{ user: %s, password: pw, permissions: { subscribe: "_INBOX.>", publish: { allow: [%s], deny: [%s] } } }, `
	users := fmt.Sprintf(user, "support", rights, "") + fmt.Sprintf(user, "limited", rights, `"$JS.FC.>"`)
	a := startBilling(t, strings.Replace(changeable, "{ user: reader,", users+"{ user: reader,", 1))
	const size = 8 << 20
	store := trial.Must(a.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "files"}))
	trial.Must(store.PutString(t.Context(), "report.txt", strings.Repeat("x", size)))
	download := func(p *tab) int {
		p.visit("#/objects/APP/files", "files")
		p.wait("td", "report.txt")
		return read[int](p, `fetch(document.querySelector("td a[download]").href).then((answer) => answer.text()).then((text) => text.length, () => -1)`)
	}
	if got := download(a.open(0, "limited")); got != -1 {
		t.Errorf("without flow control, the download does not fail, and has %d bytes", got)
	}
	p := a.open(0, "support")
	if got := download(p); got != size {
		t.Errorf("the download has %d bytes, want %d", got, size)
	}
	p.visit(a.page("queues"), "billing.eu")
	p.press("Pause")
	p.submit()
	a.awaitCounts(func(n jobs.Counts) bool { return n.Paused })
}
