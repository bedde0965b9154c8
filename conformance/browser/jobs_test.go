package browser

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// markup is a name that must stay text.
const markup = `<img/src=x/onerror=alert(1)><u>"'&` + "\u202egnp"

// TestFormWithJobOptions creates and edits a consumer with options. The commands that the form
// shows do the same to a second consumer.
func TestFormWithJobOptions(t *testing.T) {
	c := startCluster(t, 1, accounts+"console { actions: true }\n")
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "JOBS"}, 0)
	makeStream(t, js, jetstream.StreamConfig{Name: "dead"}, 0)
	var commands []string
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/streams/APP/JOBS", "JOBS")
	p.press("Create consumer")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".confirm summary", "Tenants")
	p.shoot("jobs-form-empty")
	want := map[string]string{
		"weir.retry_after": "1s,30s", "weir.ack_wait_after_disconnect": "0s", "weir.worker_in_flight": "4", "weir.rate": "200 a second",
		"weir.fair_by": "subject:2", "weir.tenant_in_flight": "10", "weir.tenant_rate": "600/m", "weir.priority_by": "header:Priority",
		"weir.priorities": "high,low", "weir.dead_letter": "dead.jobs", "weir.dead_letter_expired": "true",
	}
	p.fill(want)
	p.fill(map[string]string{"durable_name": "mailer", "filter_subjects": "JOBS.a.*, JOBS.b.*", "description": "Sends mail", "others": `{"metadata":{"team":"Ann's"}}`})
	p.do("create", click(".confirm button.main"))
	p.wait(".confirm [role=alert]", `weir.rate: "200 a second": want a number`)
	p.until("the refused field has the focus", `document.activeElement.matches('[name="weir.rate"][aria-invalid=true]')`)
	if !read[bool](p, `document.querySelector(".confirm [role=alert]").getBoundingClientRect().bottom < innerHeight`) {
		t.Error("the refusal is out of sight")
	}
	p.shoot("jobs-form-refused")
	want["weir.rate"] = "200/s"
	p.fill(want)
	commands = append(commands, p.command("nats consumer add JOBS mailer --pull", "--metadata=weir.rate:200/s"))
	p.do("create", click(".confirm button.main"))
	p.wait("main dd", "header:Priority")
	want["team"] = "Ann's"
	if got := configOf(t, js, "mailer").Metadata; !maps.Equal(got, want) {
		t.Errorf("metadata %v, want %v", got, want)
	}

	p.press("Edit")
	if got := read[string](p, `Array.from(document.querySelectorAll(".option:has(.tag) :disabled"), (e) => e.name + "=" + e.value).join(" ")`); got !=
		"weir.fair_by=subject:2 weir.priority_by=header:Priority weir.order_by=" {
		t.Errorf("these fields cannot change: %s", got)
	}
	if others := read[string](p, `document.querySelector("[name=others]").value`); strings.Contains(others, "weir.") || !strings.Contains(others, "Ann's") {
		t.Errorf("the other settings are %s", others)
	}
	p.wait(".command", "nats consumer edit JOBS mailer --force")
	p.shoot("jobs-form-edit")
	p.wantAccessible()
	p.fill(map[string]string{"weir.rate": "", "weir.priorities": "high,normal,low", "weir.dead_letter_expired": "", "max_deliver": "5"})
	commands = append(commands, p.command("nats consumer edit JOBS mailer --max-deliver=5", "high,normal,low"))
	p.do("edit", click(".confirm button.main"))
	p.wait("main dd", "high,normal,low")
	want["weir.priorities"] = "high,normal,low"
	delete(want, "weir.rate")
	delete(want, "weir.dead_letter_expired")

	p.press("Edit")
	p.fill(map[string]string{"description": ""}) // no flag can say that
	commands = append(commands, p.command("nats request", "CONSUMER.CREATE.JOBS.mailer"))
	p.do("edit", click(".confirm button.main"))
	p.until("wait for the end of the dialog", `!document.querySelector("dialog")`)
	byForm := configOf(t, js, "mailer")
	if !maps.Equal(byForm.Metadata, want) || byForm.MaxDeliver != 5 || byForm.Description != "" {
		t.Errorf("%+v, want the metadata %v", byForm, want)
	}

	t.Run("commands", func(t *testing.T) {
		// The last command has the whole configuration, and would hide the faults of the others.
		for i, command := range commands {
			runNats(t, c.Nodes[0], strings.ReplaceAll(command, "mailer", "twin"))
			twin, want := configOf(t, js, "twin"), byForm
			want.Name, want.Durable = "twin", "twin"
			twin.PauseUntil = nil // the nats program sends the zero time
			if i == 1 {
				want.Description = "Sends mail"
			}
			if i > 0 && !reflect.DeepEqual(twin, want) {
				t.Errorf("after %s:\n%+v, want\n%+v", command, twin, want)
			}
		}
	})
}

// fill sets fields of the open form, by their names.
func (p *tab) fill(values map[string]string) {
	p.t.Helper()
	for name, value := range values {
		read[bool](p, fmt.Sprintf(`((e) => { e.value = %q; return e.dispatchEvent(new Event("input", { bubbles: true })); })(document.querySelector(".confirm").elements[%q])`, value, name))
	}
}

// command waits until the form's command has some parts, and returns it.
func (p *tab) command(parts ...string) string {
	p.t.Helper()
	for _, part := range parts {
		p.wait(".command", part)
	}
	return read[string](p, `document.querySelector(".command").textContent`)
}

// runNats runs a command line of the nats program as the user app.
func runNats(t *testing.T, n *procs.Node, command string) {
	t.Helper()
	program, err := procs.NatsCLI()
	if err != nil {
		t.Skip(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Env = []string{
		"PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH"), "HOME=" + t.TempDir(),
		"NATS_URL=" + n.URL(), "NATS_USER=app", "NATS_PASSWORD=pw", "NATS_TIMEOUT=" + waitLimit.String(),
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// configOf returns the configuration of a consumer of JOBS, without the metadata that the server
// adds.
func configOf(t *testing.T, js jetstream.JetStream, name string) jetstream.ConsumerConfig {
	t.Helper()
	c, err := js.Consumer(t.Context(), "JOBS", name)
	if err != nil {
		t.Fatal(err)
	}
	cfg := c.CachedInfo().Config
	maps.DeleteFunc(cfg.Metadata, func(key, _ string) bool {
		return strings.HasPrefix(key, "_nats.") || strings.HasPrefix(key, "weir.status.")
	})
	return cfg
}

// namedWorker returns a consumer of JOBS on a connection with a name.
func namedWorker(t *testing.T, n *procs.Node, consumer, name string) jetstream.Consumer {
	t.Helper()
	nc, err := nats.Connect(n.URL(), nats.UserInfo("app", "pw"), nats.Name(name), nats.Timeout(waitLimit))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(waitLimit))
	if err != nil {
		t.Fatal(err)
	}
	c, err := js.Consumer(t.Context(), "JOBS", consumer)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// take receives some messages, and handles each.
func take(t *testing.T, c jetstream.Consumer, n int, handle func(jetstream.Msg) error) {
	t.Helper()
	for range n {
		m, err := c.Next(jetstream.FetchMaxWait(waitLimit))
		if err == nil {
			err = handle(m)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// wantOnlyText fails the test if names have become elements, turn the text around or widen the
// page.
func (p *tab) wantOnlyText(width int) {
	p.t.Helper()
	if foreign := read[string](p, `Array.from(document.querySelectorAll("main :is(script, img, u, iframe)"), (e) => e.outerHTML).join()`); foreign != "" {
		p.t.Errorf("the page has elements that strangers wrote: %s", foreign)
	}
	if strings.Contains(read[string](p, "document.body.innerText"), "\u202e") {
		p.t.Error("the page has a mark that turns the direction of the text")
	}
	if wide := read[int](p, "document.documentElement.scrollWidth"); wide > width {
		p.t.Errorf("the page is %d pixels wide in a window of %d", wide, width)
	}
}

// wantAccessible runs axe-core on the page, if AXE names it.
func (p *tab) wantAccessible() {
	p.t.Helper()
	if os.Getenv("AXE") == "" {
		return
	}
	axe, err := os.ReadFile(os.Getenv("AXE"))
	if err != nil {
		p.t.Fatal(err)
	}
	read[bool](p, string(axe)+"; true")
	for _, f := range p.axe() {
		p.t.Error(f)
	}
}

// busyJobQueue creates the consumer mailer with twelve tenants, one of which has the given name.
// 25 messages wait for their retries. Each tenant then has its one message in flight, with a client
// of the given name that calls handle.
func busyJobQueue(t *testing.T, c *procs.Cluster, tenant, client string, handle jetstream.MessageHandler) {
	t.Helper()
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "JOBS", Replicas: len(c.Nodes)}, 0)
	for i, name := range []string{"acme", "globex", tenant, "umbrella", "hooli", "stark", "wayne", "wonka", "tyrell", "soylent", "dunder", "vandelay"} {
		for n := range 6 + 600/(i+1)/(i+1) {
			if _, err := js.PublishAsync("JOBS."+name+"."+[]string{"high", "normal", "normal", "normal", "normal", "low", "low"}[n%7], nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := js.Publish(t.Context(), "JOBS.acme.other", nil); err != nil {
		t.Fatal(err)
	}
	makeConsumer(t, js, "JOBS", jetstream.ConsumerConfig{Durable: "mailer", AckWait: 10 * time.Minute, Metadata: map[string]string{
		"weir.fair_by": "subject:2", "weir.tenant_in_flight": "1", "weir.priority_by": "subject:3", "weir.priorities": "high,normal,low", "weir.retry_after": "1h",
	}})
	worker := namedWorker(t, c.Nodes[len(c.Nodes)-1], "mailer", client)
	take(t, worker, 25, jetstream.Msg.Nak)
	consume(t, worker, handle)
}

// consume asks for messages until the test ends, so that the consumer never lacks clients.
func consume(t *testing.T, c jetstream.Consumer, handle jetstream.MessageHandler) {
	t.Helper()
	running, err := c.Consume(handle)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(running.Stop)
}

// TestWhyAJobDoesNotRun reads on a consumer's page what holds it back, the tenants with a backlog,
// and where each pending message is.
func TestWhyAJobDoesNotRun(t *testing.T) {
	c := startCluster(t, 3, strings.Replace(accounts, "{ user: reader,", `{ user: limited, password: pw, permissions: {
		publish: { deny: "$JS.API.CONSUMER.PENDING.>" } } }, { user: reader,`, 1))
	busyJobQueue(t, c, markup+strings.Repeat("t", 500), markup+strings.Repeat("c", 3000), func(jetstream.Msg) {})
	const address, pending = "#/consumers/APP/JOBS/mailer", "table[aria-label='Unfinished deliveries']"
	for _, width := range []int{1280, 360} {
		p := open(t, c.Nodes[0], int64(width))
		p.login("app")
		p.visit(address, "mailer")
		p.wait(".why", "as many running messages as it may (weir.tenant_in_flight: 1)")
		p.wait("main dd", "25 messages")
		p.until("wait for the next retry", `/Next retry\s+in [56]\d min/.test(document.querySelector("main").innerText)`)
		p.wait(".backlogs", "12 tenants have a backlog")
		p.wait(".backlogs td", "<img/src=x/onerror")
		if got := read[string](p, `Array.from(document.querySelectorAll(".backlogs table"), (t) => t.tBodies[0].rows.length + " " + t.tBodies[0].rows[0].cells[0].innerText).join()`); got != "4 high,10 acme" {
			t.Errorf("the backlogs have these rows and first names: %s", got)
		}
		p.wait("main", "37 delivered and not finished")
		first := read[string](p, `document.querySelector("`+pending+`").innerText`)
		p.shoot(fmt.Sprint("jobs-", width))
		p.wantOnlyText(width)
		p.wantAccessible()
		p.do("turn the page", click("nav[aria-label='Pages of unfinished deliveries'] button:last-child"))
		p.until("wait for the second page", `document.querySelectorAll("`+pending+` tbody tr").length === 17 && location.hash.includes("from=")`)
		both := first + read[string](p, `document.querySelector("`+pending+`").innerText`)
		if retries, flying, held := strings.Count(both, "retrying"), strings.Count(both, "running"), strings.Count(both, "ccc on n3"); retries != 25 || flying != 12 || held != 12 {
			t.Errorf("%d retries, %d running, %d with the client:\n%s", retries, flying, held, both)
		}
		p.wantOnlyText(width)
		p.do("turn back", click("nav[aria-label='Pages of unfinished deliveries'] button"))
		p.until("wait for the first page", `document.querySelectorAll("`+pending+` tbody tr").length === 20`)
	}

	for user, text := range map[string]string{"limited": "They cannot be listed. The user may not ask this", "sys": "(weir.tenant_in_flight)"} {
		p := open(t, c.Nodes[0], 1280)
		p.login(user)
		p.visit(address, "mailer")
		p.wait("main", text)
		p.wait(".backlogs", "acme")
		if read[bool](p, `document.querySelector("`+pending+`") !== null`) {
			t.Errorf("%s sees the pending messages", user)
		}
	}
}

// TestRetryButtons reads why jobs have failed, and retries one of them and then all.
func TestRetryButtons(t *testing.T) {
	c := startCluster(t, 1, accounts+"console { actions: true }\n")
	nc, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "JOBS"}, 3)
	failing := makeConsumer(t, js, "JOBS", jetstream.ConsumerConfig{Durable: "mailer", Metadata: map[string]string{"weir.retry_after": "1h"}})
	take(t, failing, 3, func(m jetstream.Msg) error {
		return nc.Publish(m.Reply(), fmt.Appendf(nil, `-NAK {"reason":%q}`, "Müller "+markup))
	})
	const pending = "table[aria-label='Unfinished deliveries']"
	p := open(t, c.Nodes[0], 1280)
	waiting := func(n int) {
		p.until(fmt.Sprint(n, " jobs wait"), fmt.Sprintf(`!document.querySelector("dialog") && document.querySelector(%q)?.innerText.split("Retry now").length === %d`, pending, n+1))
	}
	p.login("app")
	p.visit("#/consumers/APP/JOBS/mailer", "mailer")
	waiting(3)
	p.shoot("jobs-retry")
	p.do("open the attempts", click(pending+" tbody button.plain"))
	p.wait(".attempts", "nak: Müller <img")
	p.wantOnlyText(1280)
	p.do("close them", click(".attempts button.main"))
	p.press("Retry now")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".confirm", "goes to the next free client")
	p.do("retry one", click(".confirm button.main"))
	waiting(2)
	p.press("Retry all")
	p.do("retry all", click(".confirm button.main"))
	waiting(0)
	take(t, failing, 3, jetstream.Msg.Ack)
}

// TestPlannedWaitsAreHealthy looks at a consumer that keeps to its rate, and at one whose only
// message waits for its retry.
func TestPlannedWaitsAreHealthy(t *testing.T) {
	c := startCluster(t, 1, accounts)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "JOBS"}, 2)
	paced := makeConsumer(t, js, "JOBS", jetstream.ConsumerConfig{Durable: "paced", Metadata: map[string]string{"weir.rate": "1/h"}})
	take(t, paced, 1, jetstream.Msg.Ack)
	consume(t, paced, func(jetstream.Msg) {})
	take(t, makeConsumer(t, js, "JOBS", jetstream.ConsumerConfig{Durable: "retried", Metadata: map[string]string{"weir.retry_after": "1h"}}), 2, jetstream.Msg.Nak)
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.visit("#/consumers/APP/JOBS/paced", "paced")
	p.wait(".tag.ok", "keeps to its rate")
	p.wait(".why", "(weir.rate: 1/h)")
	p.visit("#/consumers/APP/JOBS/retried", "retried")
	p.wait(".tag.idle", "waits for retries")
	p.wait(".why", "The next one is due in")
	p.wait(".pace", "When its retries succeed")
	p.settled()
	p.shoot("jobs-retries")
}

// TestLetterReturnsToItsConsumer reads the attempts of a letter, and sends it back to the consumer
// that gave it up. When it fails again, it is sent to all.
func TestLetterReturnsToItsConsumer(t *testing.T) {
	c := startCluster(t, 1, accounts+"console { actions: true }\n")
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "JOBS"}, 1)
	makeStream(t, js, jetstream.StreamConfig{Name: "LETTERS"}, 0)
	makeConsumer(t, js, "JOBS", jetstream.ConsumerConfig{Durable: "payments", Metadata: map[string]string{"weir.dead_letter": "LETTERS.jobs", "weir.retry_after": "0s"}})
	invoices := makeConsumer(t, js, "JOBS", jetstream.ConsumerConfig{Durable: "invoices"})
	payments := namedWorker(t, c.Nodes[0], "payments", markup)
	giveUp := func(m jetstream.Msg) error { return m.TermWithReason(markup) }
	take(t, invoices, 1, jetstream.Msg.Ack)
	take(t, payments, 2, jetstream.Msg.Nak)
	take(t, payments, 1, giveUp)

	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	show := func(selector, text string) {
		t.Helper()
		p.visit("#/letters", "Dead letters")
		p.wait("td[data-title=Letters]", "1")
		p.visit("#/letters/APP/JOBS/payments", "payments")
		p.wait(selector, text)
	}
	show("td[data-title=Attempts]", "Show 3")
	p.do("open the attempts", click("td[data-title=Attempts] button"))
	p.wait(".attempts tr:first-child td[data-title=How]", "nak")
	p.wait(".attempts tr:first-child td[data-title=Client]", "<img/src=x/onerror")
	p.wait(".attempts tr:last-child td[data-title=How]", "terminated: <img/src=x/onerror")
	p.shoot("jobs-attempts")
	p.wantOnlyText(1280)
	p.wantAccessible()
	p.do("close them", click(".attempts button"))
	p.until("wait for the end of the dialog", `!document.querySelector("dialog")`)
	p.do("select the letter", click("tbody input"))
	p.wait(".selection", "1 of 1 selected")
	p.press("Send back")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".choices label:first-child:has(:checked)", "To the consumer that gave it up")
	p.measured()
	p.shoot("jobs-send-back")
	p.wantAccessible()
	p.do("send back", click(".confirm button.main"))
	p.wait("main", "There are none")
	take(t, payments, 1, giveUp)

	show("td[data-title='Sent back']", "1 time")
	p.shoot("jobs-letters")
	p.press("Send all back")
	p.do("choose all", click(".choices input[value=all]"))
	p.measured()
	p.do("send to all", click(".confirm button.main"))
	p.wait(".outcome", "Sent back 1 dead letter.")
	take(t, invoices, 1, func(m jetstream.Msg) error {
		if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != 3 {
			return fmt.Errorf("the other consumer receives %+v, %v; want only message 3", meta, err)
		}
		return nil
	})
}
