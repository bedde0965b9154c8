package browser

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

const shops = `
accounts {
  $SYS { users: [ { user: admin, password: pw } ] }
  SHOP { jetstream: enabled, users: [ { user: app, password: pw } ] }
  TRIAL { jetstream { max_file: 100KB }, users: [ { user: small, password: pw } ] }
}
console { actions: true }
`

// every calls act at intervals of pause, in the background, until the test ends.
func every(t *testing.T, pause time.Duration, act func(n int)) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		tick := time.NewTicker(pause)
		defer tick.Stop()
		for n := 1; ; n++ {
			select {
			case <-tick.C:
				act(n)
			case <-t.Context().Done():
				return
			}
		}
	})
}

// work consumes one message after the other in the background. It ignores errors, because the test
// checks the outcome on the page.
func work(t *testing.T, c jetstream.Consumer, pause time.Duration, handle func(jetstream.Msg) error) {
	every(t, pause, func(int) {
		if m, err := c.Next(jetstream.FetchMaxWait(time.Second)); err == nil {
			_ = handle(m)
		}
	})
}

// makeTroubles sets up six problems in which all servers are healthy but messages do not get
// through.
func makeTroubles(t *testing.T, n *procs.Node) {
	ctx := t.Context()
	_, small := connect(t, n, "small")
	makeStream(t, small, jetstream.StreamConfig{Name: "UPLOADS"}, 0)
	every(t, 500*time.Millisecond, func(int) { _, _ = small.Publish(ctx, "UPLOADS.new", make([]byte, 10_000)) }) // soon refused

	_, js := connect(t, n, "app")
	for _, name := range []string{"CATALOG", "MAILS", "ORDERS", "IMAGES", "PAYMENTS"} {
		makeStream(t, js, jetstream.StreamConfig{Name: name, Replicas: 3}, 0)
	}
	for _, name := range []string{"MAILS", "IMAGES", "PAYMENTS"} {
		publishEvery(t, js, name+".new", 200*time.Millisecond)
	}
	makeStream(t, js, jetstream.StreamConfig{Name: "CATALOG_EU", Subjects: []string{}, Mirror: &jetstream.StreamSource{Name: "CATALOG"}}, 0)
	if err := js.DeleteStream(ctx, "CATALOG"); err != nil {
		t.Fatal(err)
	}

	work(t, makeConsumer(t, js, "MAILS", jetstream.ConsumerConfig{Durable: "mailer", MaxDeliver: 2}), 50*time.Millisecond, jetstream.Msg.Nak)
	work(t, makeConsumer(t, js, "IMAGES", jetstream.ConsumerConfig{Durable: "resize"}), 1800*time.Millisecond, jetstream.Msg.Ack)

	every(t, 100*time.Millisecond, func(n int) { _, _ = js.Publish(ctx, fmt.Sprint("ORDERS.", n%120), nil) })
	billing := makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", Metadata: map[string]string{"weir.order_by": "subject:2"}})
	work(t, billing, 50*time.Millisecond, func(m jetstream.Msg) error {
		var key int
		if _, err := fmt.Sscanf(m.Subject(), "ORDERS.%d", &key); err == nil && key < 47 {
			return m.NakWithDelay(time.Hour)
		}
		return m.Ack()
	})

	makeStream(t, js, jetstream.StreamConfig{Name: "LETTERS", MaxMsgs: 30, Discard: jetstream.DiscardNew}, 0)
	fraud := makeConsumer(t, js, "PAYMENTS", jetstream.ConsumerConfig{Durable: "fraud", Metadata: map[string]string{"weir.dead_letter": "LETTERS.fraud"}})
	taken := 0
	work(t, fraud, 100*time.Millisecond, func(m jetstream.Msg) error {
		taken++
		if taken > 44 {
			return m.Ack()
		}
		return m.TermWithReason([]string{"card expired", "card expired", "unknown currency"}[taken%3])
	})
}

// weirStatus returns what weir status prints, on one line, and its exit status.
func weirStatus(t *testing.T, n *procs.Node) (string, int) {
	cmd := exec.CommandContext(t.Context(), trial.Weir, "status", fmt.Sprint("http://127.0.0.1:", n.Monitor))
	out, _ := cmd.CombinedOutput() // the caller checks the exit status
	return strings.Join(strings.Fields(string(out)), " "), cmd.ProcessState.ExitCode()
}

// TestSixQuietTroubles checks that the console and weir status report all problems of makeTroubles.
// It takes four minutes, because a backlog must grow for three.
func TestSixQuietTroubles(t *testing.T) {
	c := startCluster(t, 3, shops)
	makeTroubles(t, c.Nodes[0])
	p := open(t, c.Nodes[1], 1440)
	p.login("app")
	p.login("admin")
	waitForHistory(t, c.Nodes[0], 20)
	p.visit("#/", "Overview")
	causes := []string{
		"Stream UPLOADS refuses messages: account TRIAL is at its limit",
		"Stream CATALOG_EU cannot copy from CATALOG", "The origin does not exist",
		"Consumer fraud on PAYMENTS cannot store 14 dead letters", "Stream LETTERS: maximum messages exceeded",
		"Consumer mailer on MAILS gives up its messages",
		"Consumer billing on ORDERS has blocked keys", "47 keys wait for an earlier message",
		"Consumer resize on IMAGES falls behind",
	}
	for _, cause := range causes {
		p.wait(".verdict", cause)
	}
	p.wait(".causes > li.warn", "Consumer resize on IMAGES falls behind")
	out, status := weirStatus(t, c.Nodes[2])
	for _, cause := range causes {
		if status != 1 || !strings.Contains(out, cause) {
			t.Errorf("weir status ends with %d, and lacks %q: %s", status, cause, out)
		}
	}
	if n := read[int](p, `document.querySelectorAll(".causes > li.bad").length`); n != 5 || strings.Count(out, "CRITICAL") != 5 {
		t.Errorf("%d critical problems in the console; weir status: %s", n, out)
	}
	for _, at := range []struct{ address, title, selector, text string }{
		{"#/", "Overview", ".letters", "30 dead letters"},
		{"#/streams", "Streams", "td", "origin lost"},
		{"#/streams?sort=health", "Streams", "td", "consumer in trouble"},
		{"#/streams/TRIAL/UPLOADS", "UPLOADS", ".notice", "error 10002"},
		{"#/streams/SHOP/CATALOG_EU", "CATALOG_EU", "main", "mirror of CATALOG"},
		{"#/consumers?sort=age", "Consumers", "td[data-title=Oldest]", " min"},
		{"#/consumers/SHOP/IMAGES/resize", "resize", ".pace .warn", "No: its backlog grows by"},
		{"#/consumers/SHOP/ORDERS/billing", "billing", ".notice", "Show the message"},
		{"#/consumers/SHOP/PAYMENTS/fraud", "fraud", ".facts", "LETTERS.fraud"},
		{"#/letters/SHOP/PAYMENTS/fraud", "fraud", ".reasons", "unknown currency"},
		{"#/accounts", "Accounts", "tr:has(.tag.bad)", "of 100 KiB"},
		{"#/accounts/TRIAL", "TRIAL", ".notice.bad", "is at its limit"},
		{"#/events", "Events", ".events", "like this since"},
	} {
		p.visit(at.address, at.title)
		p.wait(at.selector, at.text)
		p.settled()
		p.atBothWidths("troubles" + pictureName(at.address))
	}

	own := open(t, c.Nodes[1], 1440)
	own.login("small")
	own.wait(".verdict", "account TRIAL is at its limit")
	own.wait("h1", "1 thing needs attention") // the problems of the other account are hidden
}

// atBothWidths checks that the page fits a phone, and keeps pictures of it there and on a desktop.
func (p *tab) atBothWidths(name string) {
	p.t.Helper()
	p.shoot(name)
	p.do("use a phone", chromedp.EmulateViewport(390, 800))
	if wide := read[int](p, "document.documentElement.scrollWidth"); wide != 390 {
		p.t.Errorf("%s is %d pixels wide on a phone of 390", name, wide)
	}
	p.shoot(name + "-phone")
	p.do("use a desktop", chromedp.EmulateViewport(1440, 900))
}
