package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
	"weir/jobs"
)

const shop = `
accounts {
  $SYS { users: [ { user: admin, password: pw } ] }
  SHOP { jetstream: enabled, users: [ { user: app, password: pw } ] }
}
console { actions: true }
`

// maxPicture bounds the size of a picture in the documentation.
const maxPicture = 100_000

// picturesDir returns the directory for the pictures of the manual, or skips the test.
func picturesDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("PICTURES")
	if dir == "" {
		t.Skip("PICTURES does not say where the pictures go, such as ../../docs/console")
	}
	return dir
}

// TestPicturesOfTheManual takes the pictures of docs/console.md. PICTURES is their directory. It
// takes some minutes until the graphs have something to show.
func TestPicturesOfTheManual(t *testing.T) {
	dir := picturesDir(t)
	c := startCluster(t, 3, shop)
	_, js := connect(t, c.Nodes[0], "app")
	for _, name := range []string{"ORDERS", "PAYMENTS", "CLICKS"} {
		makeStream(t, js, jetstream.StreamConfig{Name: name, Replicas: 3, MaxBytes: 200e6, AllowDirect: true}, 1)
	}
	for i, subject := range []string{"ORDERS.eu.new", "ORDERS.us.paid", "PAYMENTS.eu", "CLICKS.home"} {
		publishEvery(t, js, subject, time.Duration(20+15*i)*time.Millisecond)
	}
	work(t, makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "warehouse"}), 5*time.Millisecond, jetstream.Msg.Ack)
	work(t, makeConsumer(t, js, "PAYMENTS", jetstream.ConsumerConfig{Durable: "receipts", MaxDeliver: 2}), 20*time.Millisecond, jetstream.Msg.Nak)
	makeConsumer(t, js, "CLICKS", jetstream.ConsumerConfig{Durable: "analytics"})
	billing := makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{Durable: "billing"})
	waitForHistory(t, c.Nodes[0], 13) // the workers of billing start late, and catch up
	for range 4 {
		work(t, billing, 36*time.Millisecond, jetstream.Msg.Ack)
	}
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.login("admin")
	waitForHistory(t, c.Nodes[0], 22)
	for _, at := range []struct{ name, address, title, text string }{
		{"overview", "#/", "Overview", "Busiest streams"},
		{"stream", "#/streams/SHOP/ORDERS", "ORDERS", "highest"},
		{"messages", "#/messages/SHOP/ORDERS?text=eur&seq=9", "ORDERS / Messages", "searched 50"},
		{"consumer", "#/consumers/SHOP/ORDERS/billing", "billing", "Yes, in about"},
		{"server", "#/servers/n1", "n1", "highest"},
		{"edit", "#/streams/SHOP/ORDERS", "ORDERS", "highest"},
	} {
		p.visit(at.address, at.title)
		p.wait("main", at.text)
		p.settled()
		if at.name == "edit" {
			p.press("Edit")
			p.do("allow changes", click(".confirm button.main"))
			p.wait(".command", "nats stream edit")
		}
		p.picture(filepath.Join(dir, at.name+".webp"))
	}
}

// TestPicturesOfJobs takes the pictures of a job queue in docs/console.md.
func TestPicturesOfJobs(t *testing.T) {
	dir := picturesDir(t)
	c := startCluster(t, 3, shop)
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	busyJobQueue(t, c, "initech", "mailer-1", func(m jetstream.Msg) {
		time.AfterFunc(8*time.Second, func() { _ = m.Ack() }) // the test may be over
	})
	p.visit("#/consumers/SHOP/JOBS/mailer", "mailer")
	p.wait(".why", "weir.tenant_in_flight")
	p.wait("main", "mailer-1")
	p.wait(".pace", "Yes, in about")
	p.picture(filepath.Join(dir, "jobs.webp"))
	p.press("Edit")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".command", "nats consumer edit")
	p.picture(filepath.Join(dir, "options.webp"))
}

// TestPicturesOfAQueue takes the pictures of a declared queue and of a job in docs/console.md.
func TestPicturesOfAQueue(t *testing.T) {
	dir := picturesDir(t)
	a := startBilling(t, shop)
	for i, tenant := range []string{"globex", "acme.com", "initech"} {
		a.add(fmt.Sprint("invoice-", 1041+i), "gateway timeout after 30 s", jobs.AddOptions{Tenant: tenant})
		a.add(fmt.Sprint("invoice-", 1051+i), "", jobs.AddOptions{Tenant: tenant, Delay: time.Hour})
	}
	ref := a.add("invoice-1044", "card declined", jobs.AddOptions{Tenant: "acme.com", Track: true})
	a.add("invoice-1045", hangs, jobs.AddOptions{})
	a.awaitCounts(func(n jobs.Counts) bool { return n.Dead == 4 && n.Running == 1 })
	p := a.open(0, "app")
	p.do("use a low window", chromedp.EmulateViewport(1280, 640))
	p.visit(a.page("queues")+"?tab=dead", "billing.eu")
	p.wait("table", "card declined")
	p.wait(".tabs", "Dead 4")
	p.wait(".why", "")
	p.picture(filepath.Join(dir, "queue.webp"))
	p.visit(a.page("jobs")+"/"+escape(ref), ref)
	p.wait(".failures", "card declined")
	p.picture(filepath.Join(dir, "job.webp"))
}

// picture writes a screenshot of the window to a file.
func (p *tab) picture(file string) {
	p.t.Helper()
	quality := int64(80)
	shot, err := chromedp.Run(p.ctx, chromedp.Action[page.CaptureScreenshotResult](func(ctx context.Context, _ *chromedp.Target) (page.CaptureScreenshotResult, error) {
		return chromedp.Call(ctx, page.CaptureScreenshot, page.CaptureScreenshotParams{Format: page.CaptureScreenshotFormatWebp, Quality: &quality})
	}))
	if err != nil {
		p.t.Fatal(err)
	}
	if len(shot.Data) > maxPicture {
		p.t.Errorf("%s has %d bytes, more than %d", file, len(shot.Data), maxPicture)
	}
	if err := os.WriteFile(file, shot.Data, 0o644); err != nil {
		p.t.Fatal(err)
	}
}

func publishEvery(t *testing.T, js jetstream.JetStream, subject string, pause time.Duration) {
	every(t, pause, func(n int) {
		_, _ = js.Publish(t.Context(), subject, fmt.Appendf(nil, `{"order":%d,"total":49.9,"currency":"EUR"}`, 88000+n)) // the test may be over
	})
}

// waitForHistory waits until a server has taken some samples of its streams.
func waitForHistory(t *testing.T, n *procs.Node, samples int) {
	t.Helper()
	late := time.After(5 * time.Minute)
	for tick := time.Tick(time.Second); ; {
		var doc struct{ At []int64 }
		answer, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/trendz", n.Monitor))
		if err != nil {
			t.Fatal(err)
		}
		err = json.NewDecoder(answer.Body).Decode(&doc)
		answer.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		if len(doc.At) >= samples {
			return
		}
		select {
		case <-tick:
		case <-late:
			t.Fatalf("the server has taken %d samples", len(doc.At))
		}
	}
}
