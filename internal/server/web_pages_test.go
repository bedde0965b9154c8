package server_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// readPort gets a page of the monitoring port, with headers as pairs of a name and a value.
func readPort(t *testing.T, s *server.Server, path string, headers ...string) (*http.Response, string) {
	t.Helper()
	_, monitor, _ := s.Addrs()
	r, err := http.NewRequest(http.MethodGet, fmt.Sprintf("http://%s%s", monitor, path), nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	answer, err := virtualtest.HTTPClient(t).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer, string(text)
}

func TestOnlyListedPagesReadTheMonitoringPort(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts+`http_allowed_origins: ["https://board.example", "http://n1.example:8222"]`)
		inBrowser := func(host string, more ...string) []string {
			return append(more, "Accept-Language", "en", "Host", host)
		}
		for name, c := range map[string]struct {
			headers []string
			status  int
			reader  string
		}{
			"a scraper, by any name":      {[]string{"Host", "n2.example:8222"}, 200, ""},
			"another origin":              {[]string{"Origin", "https://other.example"}, 403, ""},
			"another port":                {[]string{"Origin", "https://board.example:8443"}, 403, ""},
			"another scheme":              {[]string{"Origin", "http://board.example"}, 403, ""},
			"a sandboxed page":            {[]string{"Origin", "null"}, 403, ""},
			"a listed origin":             {[]string{"Origin", "https://board.example"}, 200, "https://board.example"},
			"its own page":                {inBrowser("localhost:8222", "Origin", "http://localhost:8222"), 200, ""},
			"its own page behind a proxy": {inBrowser("10.0.0.1:8222", "Origin", "https://proxy.example", "Sec-Fetch-Site", "same-origin"), 200, ""},
			"a name that was rebound":     {inBrowser("other.example:8222"), 403, ""},
			"such a name with a dot":      {inBrowser("other.:8222"), 403, ""},
			"such a name, no language":    {[]string{"Host", "other.example:8222", "Accept-Language", ""}, 403, ""},
			"a listed name":               {inBrowser("N1.example:8222"), 200, ""},
			"a name without a domain":     {inBrowser("host1:8222"), 200, ""},
			"a private name":              {inBrowser("nats.default.svc.cluster.local:8222"), 200, ""},
			"an IPv6 address":             {inBrowser("[::1]:8222"), 200, ""},
			"a proxy that encrypts":       {inBrowser("proxy.example", "Sec-Fetch-Mode", "navigate"), 200, ""},
		} {
			for _, path := range []string{"/", "/varz?callback=steal", "/healthz", "/metrics", "/stacksz", "/console/"} {
				answer, text := readPort(t, s, path, c.headers...)
				if reader := answer.Header.Get("Access-Control-Allow-Origin"); answer.StatusCode != c.status || reader != c.reader {
					t.Errorf("%s, %s: %d, readable by %q", name, path, answer.StatusCode, reader)
				}
				if strings.HasPrefix(text, "steal") || c.status == 403 && !strings.Contains(text, "http_allowed_origins") {
					t.Errorf("%s, %s: %.200s", name, path, text)
				}
			}
		}
	})
}

func TestTextsOfClientsNeedALogin(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		app, sys := servertest.Connect(t, s, "app"), servertest.Connect(t, s, "sys")
		if _, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("private-password", "joe")); err == nil {
			t.Fatal("the client is let in")
		}
		if _, err := app.SubscribeSync("$JS.EVENT.ADVISORY.API"); err != nil {
			t.Fatal(err)
		}
		mustAPI(t, app, "STREAM.CREATE.JOBS", `{"name":"JOBS"}`)
		mustAPI(t, app, "STREAM.CREATE.DEAD", `{"name":"DEAD"}`)
		mustAPI(t, app, "STREAM.PURGE.JOBS", `{"filter":"private-request"}`)
		for name, options := range map[string]string{
			"dying":   `"weir.dead_letter":"DEAD"`,
			"failing": `"weir.retry_after":"1h"`,
			"ordered": `"weir.order_by":"header:Customer"`,
		} {
			mustAPI(t, app, "CONSUMER.CREATE.JOBS."+name,
				fmt.Sprintf(`{"stream_name":"JOBS","config":{"durable_name":%q,"ack_policy":"explicit","metadata":{%s}}}`, name, options))
		}
		next := func(consumer string) *nats.Msg {
			m, err := app.Request("$JS.API.CONSUMER.MSG.NEXT.JOBS."+consumer, nil, basetest.Patience)
			if err != nil {
				t.Fatal(consumer, err)
			}
			return m
		}
		stuck, err := app.SubscribeSync(nats.NewInbox())
		if err != nil {
			t.Fatal(err)
		}
		if err := app.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.JOBS.ordered", stuck.Subject, []byte(`{"batch":100}`)); err != nil {
			t.Fatal(err)
		}
		// Workers go on for some minutes, until the server sees problems.
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for range 180 {
			if _, err := app.RequestMsg(&nats.Msg{Subject: "JOBS", Header: nats.Header{"Customer": {"private-key"}}}, basetest.Patience); err != nil {
				t.Fatal(err)
			}
			request(t, app, next("dying").Reply, `+TERM no "mailbox" private-term`)
			request(t, app, next("failing").Reply, `-NAK {"reason":"private-nak"}`)
			readPort(t, s, "/statusz")
			<-tick.C
		}

		for _, path := range strings.Fields(`/eventz /statusz /statusz?acc=APP /problemz /healthz?details=1 /consumerz /streamz /trendz /metrics
			/jsz?consumers=1&config=1 /connz?state=any&auth=1`) {
			if _, text := readPort(t, s, path); strings.Contains(text, "private-") {
				at := strings.Index(text, "private-")
				t.Errorf("%s shows %s", path, text[max(at-100, 0):at+12])
			}
		}
		if _, text := readPort(t, s, "/statusz"); !strings.Contains(text, "A frequent reason is (shown after a login).") {
			t.Errorf("the status does not say where the reason is: %s", text)
		}
		for document, texts := range map[string]string{"EVENTZ": "term password request", "STATUSZ": "term nak key", "CONSUMERZ": "term nak key"} {
			got := servertest.Request(sys, "$SYS.REQ.SERVER.PING."+document)
			for text := range strings.FieldsSeq(texts) {
				if !strings.Contains(got, "private-"+text) {
					t.Errorf("after a login, %s lacks private-%s: %.3000s", document, text, got)
				}
			}
		}
	})
}
