package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go/jetstream"
)

// TestTabAsksForALoginWhenAnotherTabChangesTheUser confirms a purge in a tab whose user has logged
// out in another tab. The next user's account has a stream of the same name.
func TestTabAsksForALoginWhenAnotherTabChangesTheUser(t *testing.T) {
	c := startCluster(t, 1, `console { actions: true }
		accounts { SHOP { jetstream: enabled, users: [{user: shop, password: pw}] }, BANK { jetstream: enabled, users: [{user: bank, password: pw}] } }
	`)
	_, shop := connect(t, c.Nodes[0], "shop")
	_, bank := connect(t, c.Nodes[0], "bank")
	makeStream(t, shop, jetstream.StreamConfig{Name: "ORDERS"}, 3)
	makeStream(t, bank, jetstream.StreamConfig{Name: "ORDERS"}, 7)
	first := open(t, c.Nodes[0], 1200)
	first.login("shop")
	first.visit("#/streams/SHOP/ORDERS", "ORDERS")
	first.do("freeze the page", click(".top button[aria-pressed]"))
	first.press("Purge")
	first.do("allow changes", click(".confirm button.main"))
	first.wait(".loss", "This deletes 3 messages")
	first.do("type the name", typeInto(".typed input", "ORDERS"))

	// The second tab shares the first one's cookies.
	ctx, cancel := chromedp.NewContext(first.ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	second := &tab{t: t, ctx: ctx, base: first.base}
	second.do("allow changes, and log out", chromedp.EmulateViewport(1200, 900), chromedp.Navigate(second.base), click(".top .changes"),
		chromedp.WaitVisible(chromedp.CSS(".top .changes-on")), click(".login-name button"))
	second.wait(".menu", "Log in")
	second.until("wait for the logout", `!document.querySelector(".login-name")`)
	second.login("bank")
	if header := read[string](second, `document.querySelector(".top").innerText`); !strings.Contains(header, "Allow changes") {
		t.Errorf("the next user finds: %s", header)
	}

	// A tab that comes to the front may ask at once, and then has no dialog any more.
	read[bool](first, `(document.querySelector(".confirm")?.requestSubmit(), true)`)
	first.until("wait for the end of the dialog", `!document.querySelector(".confirm")`)
	if s, err := bank.Stream(t.Context(), "ORDERS"); err != nil || s.CachedInfo().State.Msgs != 7 {
		t.Fatalf("the bank's stream was purged: %v", err)
	}
	first.wait("main h1", "Log in")
	if read[bool](first, `!!document.querySelector(".login-name")`) {
		t.Error("the first tab still has a login")
	}
}

func TestOnlyListedSitesReadTheMonitoringPort(t *testing.T) {
	needBrowser(t)
	page := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<!doctype html><h1>page</h1>") })
	listed, other := httptest.NewServer(page), httptest.NewServer(page)
	t.Cleanup(listed.Close)
	t.Cleanup(other.Close)
	port := startCluster(t, 1, fmt.Sprintf("http_allowed_origins: [%q]\n", listed.URL)).Nodes[0].Monitor
	ctx, cancel := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	p := &tab{t: t, ctx: ctx}
	reads := func(site, address, options string) bool {
		p.do("open "+site, chromedp.Navigate(site))
		return strings.Contains(read[string](p, fmt.Sprintf(`fetch(%q, %s).then((a) => a.text(), String)`, address, options)), "server_id")
	}
	varz := fmt.Sprintf("http://127.0.0.1:%d/varz", port)
	if !reads(listed.URL, varz, "{}") {
		t.Error("the listed site cannot read the port")
	}
	if reads(other.URL, varz, "{}") {
		t.Error("another site reads the port")
	}
	for _, options := range []string{"{}", `{ headers: { "Accept-Language": "", "User-Agent": "curl", "Sec-Fetch-Mode": "cors" } }`} {
		if reads(fmt.Sprintf("http://%s:%d/", reboundName, port), "/varz", options) {
			t.Errorf("a site whose name leads to this machine reads the port with %s", options)
		}
	}
}

// TestOverviewShowsReasonsAfterALogin checks the problems of the overview, which come from the
// monitoring port.
func TestOverviewShowsReasonsAfterALogin(t *testing.T) {
	c := startCluster(t, 1, accounts)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "DEAD"}, 0)
	makeStream(t, js, jetstream.StreamConfig{Name: "MAILS"}, 100)
	mailer := makeConsumer(t, js, "MAILS", jetstream.ConsumerConfig{Durable: "mailer", Metadata: map[string]string{"weir.dead_letter": "DEAD.mails"}})
	p := open(t, c.Nodes[0], 1200)
	p.wait("main", "Nothing needs attention")
	work, err := mailer.Consume(func(m jetstream.Msg) {
		if err := m.TermWithReason("no mailbox"); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	defer work.Stop()
	p.wait("main", "A frequent reason is (shown after a login).")
	for _, user := range []string{"app", "sys"} {
		p := open(t, c.Nodes[0], 1200)
		p.login(user)
		p.wait("main", `A frequent reason is "no mailbox".`)
	}
}
