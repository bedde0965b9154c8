package browser

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
	"weir/jobs"
)

// manualsQueue is the queue.conf of the manual, with retries that outlast a test.
const manualsQueue = `jetstream { streams {
  JOBS {
    subjects: [ "jobs.>", "later.>" ], retention: workqueue, allow_msg_schedules: true, max_bytes: 1GB, discard: new
    metadata { weir.tenant_by: "subject:2" }
    consumers { workers {
      filter_subject: "jobs.>", max_deliver: 5, ack_wait: "1h"
      metadata { weir.worker_in_flight: 4, weir.retry_after: "1h", weir.fair_by: "subject:2", weir.dead_letter: "dead.jobs" }
    } }
  }
  DEAD { subjects: [ "dead.>" ], max_bytes: 100MB, discard: new }
} }`

var withManualsQueue = strings.Replace(accounts, "jetstream: enabled", manualsQueue, 1)

// namedQueue creates a queue like those of the job libraries, with retries that outlast a test. Its
// dead letters go to dead.NAME.
func namedQueue(t *testing.T, js jetstream.JetStream, name string, replicas int) jetstream.Consumer {
	t.Helper()
	stream, prefix := "QUEUE_"+name, "queue."+name
	makeStream(t, js, jetstream.StreamConfig{
		Name: stream, Subjects: []string{prefix + ".jobs.>", prefix + ".later.>"}, Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true, Replicas: replicas,
		Metadata: map[string]string{"jobs.queue": name},
	}, 0)
	return makeConsumer(t, js, stream, jetstream.ConsumerConfig{
		Durable: "workers", FilterSubject: prefix + ".jobs.>", AckWait: time.Hour, Metadata: map[string]string{"weir.retry_after": "1h", "weir.dead_letter": "dead." + name},
	})
}

// addJobs publishes n jobs, each with a key of its own below a prefix.
func addJobs(t *testing.T, js jetstream.JetStream, prefix string, n int, options ...jetstream.PublishOpt) {
	t.Helper()
	var added []jetstream.PubAckFuture
	for i := range n {
		ack, err := js.PublishAsync(fmt.Sprintf("%s.%05d", prefix, i), nil, append(options, jetstream.WithStallWait(waitLimit))...)
		if err != nil {
			t.Fatal(err)
		}
		added = append(added, ack)
	}
	for _, ack := range added {
		select {
		case <-ack.Ok():
		case err := <-ack.Err():
			t.Fatal(err)
		case <-time.After(waitLimit):
			t.Fatal("a job was not stored")
		}
	}
}

// tomorrow makes a job a delayed one.
func tomorrow(target string) []jetstream.PublishOpt {
	return []jetstream.PublishOpt{jetstream.WithScheduleAt(time.Now().Add(24 * time.Hour)), jetstream.WithScheduleTarget(target)}
}

func keepRunning(jetstream.Msg) error { return nil }

// queueCell selects a cell in the row of a stream's first queue.
func queueCell(stream, column string) string {
	return fmt.Sprintf(".queues tr:has(td:first-child a:is([href*='/%s/'], [href$='/%[1]s'])) td[data-title=%s]", stream, column)
}

// shownQueues returns the page's rows as weirJobs does.
func (p *tab) shownQueues() []string {
	p.t.Helper()
	rows := read[[]string](p, `Array.from(document.querySelectorAll(".queues tbody tr"), (row) => {
		const [, , , stream, consumer = ""] = row.querySelector("a").hash.split("/").map(decodeURIComponent);
		const cell = (title) => row.querySelector("[data-title=" + title + "]")?.textContent.replace("–", "0") ?? "0";
		return [stream, consumer, ...["Waiting", "Delayed", "Running", "Retrying", "Dead", "Abandoned"].map(cell), /\d/.test(row.querySelector("[data-title=Oldest]").textContent)].join(" ");
	})`)
	slices.Sort(rows)
	return rows
}

// weirJobs returns the rows of weir jobs, sorted. Of the oldest job, they say whether there is one.
func weirJobs(t *testing.T, n *procs.Node) (rows []string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), trial.Weir, "jobs", "--json")
	cmd.Env = []string{"HOME=" + t.TempDir(), "NATS_URL=" + n.URL(), "NATS_USER=app", "NATS_PASSWORD=pw"}
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("weir jobs: %v\n%s", err, out)
	}
	for line := range bytes.Lines(out) {
		var q struct {
			Stream, Consumer, Oldest                             string
			Waiting, Delayed, Running, Retrying, Dead, Abandoned int
		}
		if err := json.Unmarshal(line, &q); err != nil {
			t.Fatal(err)
		}
		rows = append(rows, fmt.Sprint(q.Stream, " ", q.Consumer, " ", q.Waiting, q.Delayed, q.Running, q.Retrying, q.Dead, q.Abandoned, q.Oldest != ""))
	}
	slices.Sort(rows)
	return rows
}

// TestQueuesAreThoseOfWeirJobs compares the page with the command, for the manual's queue, forty
// named queues, and consumers that are no queues.
func TestQueuesAreThoseOfWeirJobs(t *testing.T) {
	c := startCluster(t, 3, withManualsQueue)
	_, js := connect(t, c.Nodes[0], "app")
	for i := range 38 {
		namedQueue(t, js, fmt.Sprint("q", 10+i), 3)
		addJobs(t, js, fmt.Sprintf("queue.q%d.jobs.acme.send", 10+i), i%3)
	}
	namedQueue(t, js, hostileName+strings.Repeat("x", 100), 3)
	emails := namedQueue(t, js, "emails", 3)
	addJobs(t, js, "queue.emails.jobs.acme.send", 11)
	addJobs(t, js, "queue.emails.later.acme.send", 4, tomorrow("queue.emails.jobs.acme.send")...)
	take(t, emails, 1, jetstream.Msg.Term)
	take(t, emails, 2, jetstream.Msg.Nak)
	take(t, emails, 3, keepRunning)
	addJobs(t, js, "jobs.acme", 7)
	addJobs(t, js, "later.acme", 1, tomorrow("jobs.acme")...)
	take(t, namedWorker(t, c.Nodes[0], "workers", "worker"), 2, jetstream.Msg.Term)

	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 3)
	for _, cfg := range []jetstream.ConsumerConfig{
		{Durable: "billing"}, {Durable: "shipping", InactiveThreshold: time.Hour},
		{Durable: "watcher", AckPolicy: jetstream.AckNonePolicy}, {Name: "ephemeral", InactiveThreshold: time.Hour},
	} {
		makeConsumer(t, js, "ORDERS", cfg)
	}
	makeStream(t, js, jetstream.StreamConfig{Name: "UNREAD", Retention: jetstream.WorkQueuePolicy}, 2)
	namedQueue(t, js, "archived", 1)
	makeStream(t, js, jetstream.StreamConfig{Name: "ARCHIVE", Sources: []*jetstream.StreamSource{{Name: "QUEUE_archived"}}}, 0)

	p := open(t, c.Nodes[1], 1280)
	p.login("app")
	p.do("open the queues", click(".menu a[href='#/queues']"))
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	trial.Eventually(ctx, t, "show the rows of weir jobs", func(ctx context.Context) error {
		if s, err := js.Stream(ctx, "QUEUE_archived"); err != nil || s.CachedInfo().State.Consumers != 2 {
			return fmt.Errorf("the archive has no consumer yet: %v", err)
		}
		if got, want := p.shownQueues(), weirJobs(t, c.Nodes[0]); !slices.Equal(got, want) {
			return fmt.Errorf("the page has\n%s\nand weir jobs\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		return nil
	})
	rows := p.shownQueues()
	for _, want := range []string{"QUEUE_emails workers 5 4 3 2 1 0 true", "JOBS workers 5 1 0 0 2 0 true", "UNREAD  0 0 0 0 0 2 false"} {
		if !slices.Contains(rows, want) {
			t.Errorf("no row is %q: %q", want, rows)
		}
	}
	p.wait(".total", "44")
	p.wait(queueCell("ORDERS", "Queue"), "ORDERS / shipping")
	if got := read[string](p, fmt.Sprintf("document.querySelector(%q).innerText", queueCell("QUEUE_emails", "Queue"))); got != "emails" {
		t.Errorf("the row is named %q", got)
	}
	p.wantOnlyText(1280)
	p.wantAccessible()
	p.atBothWidths("queues")

	p.do("filter", typeInto("main input[type=search]", "EMAIL"))
	p.until("one row is left", `document.querySelectorAll(".queues tbody tr").length === 1`)
	p.do("open its dead letters", click(queueCell("QUEUE_emails", "Dead")+" a"))
	p.wait(".tabs [aria-current]", "Dead 1")
	p.wait("table[aria-label=Jobs]", "send 0000")
}

// TestDeclaredNames finds the job library's queues by names that their streams have in an escaped
// form.
func TestDeclaredNames(t *testing.T) {
	c := startCluster(t, 1, withManualsQueue)
	nc, js := connect(t, c.Nodes[0], "app")
	const send jobs.Kind[int] = "send"
	trial.Must(jobs.Declare(t.Context(), nc, hostileName, jobs.Settings{}))
	queue := trial.Must(jobs.Declare(t.Context(), nc, "Büro: e.mail", jobs.Settings{}))
	var ref string
	for _, delay := range []time.Duration{0, 0, 0, time.Hour} {
		ref = trial.Must(send.Add(t.Context(), queue, 1, jobs.AddOptions{Delay: delay, Track: true})).Ref
	}
	if err := send.Repeat(t.Context(), queue, "weekly", 1, jobs.RepeatOptions{Every: 168 * time.Hour}); err != nil {
		t.Fatal(err)
	}
	stream := "QUEUE_" + jobs.Token("Büro: e.mail")
	take(t, trial.Must(js.Consumer(t.Context(), stream, "workers")), 1, jetstream.Msg.Term)
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.visit("#/queues", "Queues")
	p.wait(".total", "3")
	p.wantOnlyText(1280)
	p.do("filter", typeInto("main input[type=search]", "o: E.m"))
	p.until("one row is left", `document.querySelectorAll(".queues tbody tr").length === 1`)
	for column, want := range map[string]string{"Queue": "Büro: e.mail", "Waiting": "2", "Delayed": "1", "Dead": "1"} {
		p.wait(".queues td[data-title="+column+"]", want)
	}
	p.do("open the queue", click(".queues td[data-title=Queue] a"))
	p.wait("main h1", "Queues / Büro: e.mail")
	p.visit("#/streams/APP/"+url.PathEscape(stream)+"?tab=schedules", stream)
	p.waitForSchedules(2)
	p.wait("table[aria-label=Schedules] tbody tr:first-child", "weekly")
	p.visit("#/find?text="+url.PathEscape("Büro: e.mail "+ref), "Find")
	p.wait("table[aria-label=Jobs]", "delayed")
}

// TestRetriesAreNotGreen looks at queues whose jobs all wait for their retries, with and without
// weir.retry_after.
func TestRetriesAreNotGreen(t *testing.T) {
	c := startCluster(t, 1, withManualsQueue)
	_, js := connect(t, c.Nodes[0], "app")
	emails := namedQueue(t, js, "emails", 1)
	addJobs(t, js, "queue.emails.jobs.acme.send", 12)
	take(t, emails, 12, jetstream.Msg.Nak)
	consume(t, emails, func(jetstream.Msg) {})
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.visit("#/consumers?find=workers&state=active", "Consumers")
	p.wait("td .tag", "waits for retries")
	if green := read[string](p, `Array.from(document.querySelectorAll("main .tag.ok"), (e) => e.innerText).join()`); green != "up to date (1)" {
		t.Errorf("these are green: %s; want only the count of the idle queue", green)
	}
	p.wait("td[data-title=Retrying]", "12")
	p.shoot("consumers-retrying")

	makeStream(t, js, jetstream.StreamConfig{Name: "PLAIN"}, 3)
	plain := makeConsumer(t, js, "PLAIN", jetstream.ConsumerConfig{Durable: "workers"})
	take(t, plain, 3, func(m jetstream.Msg) error { return m.NakWithDelay(time.Hour) })
	p.visit("#/queues", "Queues")
	for stream, want := range map[string]string{"QUEUE_emails": "12", "PLAIN": "3"} {
		p.wait(queueCell(stream, "Retrying"), want)
		p.wait(queueCell(stream, "State")+" .tag.idle", "waits for retries")
	}
	p.wait(queueCell("JOBS", "State")+" .tag.ok", "up to date")
}

// TestRatesOfQueues watches a queue at work.
func TestRatesOfQueues(t *testing.T) {
	c := startCluster(t, 1, withManualsQueue)
	_, js := connect(t, c.Nodes[0], "app")
	consume(t, namedQueue(t, js, "emails", 1), func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil && meta.NumDelivered == 1 {
			_ = m.NakWithDelay(time.Millisecond) // the test may be over
		} else {
			_ = m.Ack()
		}
	})
	consume(t, namedQueue(t, js, "reports", 1), func(m jetstream.Msg) { _ = m.Nak() })
	publishEvery(t, js, "queue.emails.jobs.acme.send", 50*time.Millisecond)
	publishEvery(t, js, "queue.reports.jobs.acme.send", 50*time.Millisecond)
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.visit("#/queues", "Queues")
	for _, cell := range []string{queueCell("QUEUE_emails", "Added"), queueCell("QUEUE_emails", "Done"), queueCell("QUEUE_emails", "Retried"), queueCell("QUEUE_reports", "Added")} {
		p.until("wait for a rate of about 20 in "+cell, fmt.Sprintf(`Math.abs(parseFloat(document.querySelector(%q)?.innerText) - 15) < 10`, cell))
	}
	if got := read[string](p, fmt.Sprintf("document.querySelector(%q).innerText", queueCell("QUEUE_reports", "Done"))); got != "0/s" {
		t.Errorf("a queue whose jobs fail has done %s", got)
	}
}

// TestQueuesThatCannotBeCounted checks that the page shows no zero for what it does not know.
func TestQueuesThatCannotBeCounted(t *testing.T) {
	c := startCluster(t, 3, strings.Replace(accounts, "{ user: reader,", `{ user: limited, password: pw, permissions: { publish: {
		deny: ["$JS.API.CONSUMER.LIST.QUEUE_secret", "$JS.API.JOB.READ.COUNT.QUEUE_emails.*", "$JS.API.STREAM.NAMES"] } } }, { user: reader,`, 1))
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "DEAD", Subjects: []string{"dead.>"}, Replicas: 3}, 0)
	for name, replicas := range map[string]int{"emails": 3, "secret": 3, "single": 1} {
		namedQueue(t, js, name, replicas)
		addJobs(t, js, "queue."+name+".jobs.acme.send", 2)
	}
	single, err := js.Stream(t.Context(), "QUEUE_single")
	if err != nil {
		t.Fatal(err)
	}
	at := slices.IndexFunc(c.Nodes, func(n *procs.Node) bool { return n.Name == single.CachedInfo().Cluster.Leader })
	look := func(user string) *tab {
		p := open(t, c.Nodes[(at+1)%3], 1280)
		p.login(user)
		p.visit("#/queues", "Queues")
		return p
	}
	look("sys").wait("main", "as a user of an account to see its queues")
	look("reader").wait("main", "This user may not ask about the queues of emails, secret, single")

	p := look("limited")
	p.wait("main", "This user may not ask about the queues of secret.")
	p.wait(queueCell("QUEUE_emails", "State"), "not known")
	p.wait(queueCell("QUEUE_emails", "Retrying"), "?")
	p.wait(queueCell("QUEUE_single", "Waiting"), "2")
	p.wait(queueCell("QUEUE_emails", "Dead"), "?")
	p.wait(queueCell("QUEUE_single", "Dead"), "0")
	p.shoot("queues-limited")

	c.Nodes[at].Kill()
	p = look("app")
	p.wait(queueCell("QUEUE_single", "State")+" .bad", "offline")
	p.wait(queueCell("QUEUE_single", "Waiting"), "?")
	p.wait(queueCell("QUEUE_single", "Dead"), "?")
	p.wait(queueCell("QUEUE_emails", "Waiting"), "2")
	p.shoot("queues-offline")
}

// TestQueueAmongManyConsumers finds a queue beside a stream with more consumers than the page
// counts.
func TestQueueAmongManyConsumers(t *testing.T) {
	c := startCluster(t, 1, withManualsQueue)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "DEVICES", Storage: jetstream.MemoryStorage}, 0)
	for i := range 300 {
		makeConsumer(t, js, "DEVICES", jetstream.ConsumerConfig{Durable: fmt.Sprint("device", i)})
	}
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.visit("#/queues", "Queues")
	p.wait("main", "queues may be missing here")
	p.wait(queueCell("JOBS", "State"), "up to date")
	p.do("filter", typeInto("main input[type=search]", "dev"))
	p.wait("main nav", "1 to 50 of 300")
}

// TestPicturesOfQueues takes the picture of the queues in docs/console.md.
func TestPicturesOfQueues(t *testing.T) {
	dir := picturesDir(t)
	c := startCluster(t, 3, shop)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "DEAD", Subjects: []string{"dead.>"}, Replicas: 3}, 0)
	for name, pause := range map[string]time.Duration{"emails": 40, "search": 15, "thumbnails": 120} {
		consume(t, namedQueue(t, js, name, 3), func(m jetstream.Msg) {
			time.AfterFunc(300*time.Millisecond, func() { _ = m.Ack() }) // the test may be over
		})
		publishEvery(t, js, "queue."+name+".jobs.acme.run", pause*time.Millisecond)
	}
	addJobs(t, js, "queue.emails.later.acme.remind", 218, tomorrow("queue.emails.jobs.acme.remind")...)
	consume(t, namedQueue(t, js, "invoices", 3), func(jetstream.Msg) {})
	namedQueue(t, js, "exports", 3)
	addJobs(t, js, "queue.exports.jobs.acme.run", 1430)
	webhooks := namedQueue(t, js, "webhooks", 3)
	addJobs(t, js, "queue.webhooks.jobs.acme.call", 9)
	take(t, webhooks, 2, jetstream.Msg.Term)
	take(t, webhooks, 7, jetstream.Msg.Nak)
	consume(t, webhooks, func(jetstream.Msg) {})
	p := open(t, c.Nodes[0], 1280)
	p.do("use a low window", chromedp.EmulateViewport(1280, 520))
	p.login("app")
	p.visit("#/queues", "Queues")
	p.wait(queueCell("QUEUE_exports", "State")+" .warn", "no workers")
	p.picture(filepath.Join(dir, "queues.webp"))
}
