package server_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

const consoleAccounts = `
listen: "127.0.0.1:-1"
http: "127.0.0.1:-1"
jetstream: enabled
accounts {
  $SYS { users: [ { user: sys, password: pw } ] }
  APP { jetstream: enabled, users: [
    { user: app, password: pw },
    { user: lister, password: pw, permissions: { publish: ["$JS.API.STREAM.LIST", "$SYS.REQ.USER.INFO"], subscribe: "_INBOX.>" } },
    { user: mute, password: pw, permissions: { publish: { deny: ">" } } },
  ] }
}
`

func startConsole(t *testing.T, text string) *server.Server {
	t.Helper()
	cfg, err := config.Parse(text, "test", func(c *config.Config) { c.JetStream.InMemory = true })
	if err != nil {
		t.Fatal(err)
	}
	s, err := server.New(cfg, base.NopLogger{}, servertest.Machine(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Shutdown)
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), basetest.Patience)
	defer cancel()
	if err := s.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return s
}

// browser is an HTTP client that keeps cookies, as a browser does.
type browser struct {
	t    *testing.T
	base string
	http http.Client
	from string // the client address in X-Forwarded-For; empty without a proxy
	// logins has the ids that the server gave to this browser. Tests name them by their numbers
	// from 1.
	logins []string
}

// loginNumber matches the number of a login in a request of a test, and loginID an id in an answer.
var loginNumber, loginID = regexp.MustCompile(`"login":\d+`), regexp.MustCompile(`"login":"(\w+)"`)

// withIDs replaces the numbers of logins in a request by their ids.
func (b *browser) withIDs(body string) string {
	return loginNumber.ReplaceAllStringFunc(body, func(field string) string {
		for i, id := range b.logins {
			if field == fmt.Sprintf(`"login":%d`, i+1) {
				return fmt.Sprintf(`"login":%q`, id)
			}
		}
		return `"login":"none"`
	})
}

func newBrowser(t *testing.T, s *server.Server) *browser {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	_, monitor, _ := s.Addrs()
	return &browser{t: t, base: fmt.Sprintf("http://%s/console/", monitor), http: http.Client{Transport: virtualtest.HTTPClient(t).Transport, Jar: jar, Timeout: basetest.Patience}}
}

// call makes a request and returns the status code followed by the body of the answer.
func (b *browser) call(path, body string) string {
	b.t.Helper()
	request, err := http.NewRequest(http.MethodPost, b.base+path, strings.NewReader(b.withIDs(body)))
	if err != nil {
		b.t.Fatal(err)
	}
	if b.from != "" {
		request.Header.Set("X-Forwarded-For", "198.51.100.1, "+b.from)
	}
	answer, err := b.http.Do(request)
	if err != nil {
		b.t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	if id := loginID.FindSubmatch(text); id != nil && path == "api/login" {
		b.logins = append(b.logins, string(id[1]))
	}
	return fmt.Sprint(answer.StatusCode, " ", string(text))
}

func (b *browser) get(path string) string {
	b.t.Helper()
	answer, err := b.http.Get(b.base + path)
	if err != nil {
		b.t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return string(text)
}

func (b *browser) want(path, body string, parts ...string) {
	b.t.Helper()
	got := b.call(path, body)
	for _, part := range parts {
		if !strings.Contains(got, part) {
			b.t.Errorf("%s %s: %s\nlacks %s", path, body, got, part)
		}
	}
}

func TestLoginIsAClient(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		b := newBrowser(t, s)
		b.want("api/ask", `{"login":1,"subject":"$JS.API.INFO"}`, "401")
		b.want("api/login", `{"user":"app","password":"pw"}`, "200", `"account":"APP"`, `"system":false`)
		b.want("api/login", `{"user":"sys","password":"pw"}`, "200", `"system":true`)
		b.want("api/ask", `{"login":2,"all":true,"subject":"$SYS.REQ.SERVER.PING.CONNZ","body":{"auth":true}}`, "200", `"weir console"`, `"authorized_user":"app"`)
		b.want("api/ask", `{"login":1,"subject":"$JS.API.INFO"}`, "200", "io.nats.jetstream.api.v1.account_info_response")
		b.want("api/logout", `{"login":1}`, "200")
		b.want("api/ask", `{"login":1,"subject":"$JS.API.INFO"}`, "401")

		// Another browser cannot use the login.
		other := newBrowser(t, s)
		other.logins = b.logins
		other.want("api/ask", `{"login":2,"subject":"$JS.API.INFO"}`, "401")
	})
}

// A tab keeps its login's id while another tab of the browser logs out, and logs in as another
// user.
func TestOldTabDoesNotActAsTheNextUser(t *testing.T) {
	const accounts = `listen: "127.0.0.1:-1", http: "127.0.0.1:-1", jetstream: enabled, console { actions: true }
		accounts { SHOP { jetstream: enabled, users: [{user: shop, password: pw}] }, BANK { jetstream: enabled, users: [{user: bank, password: pw}] } }`
	for _, how := range []string{"logout", "logout beside another login", "restart"} {
		virtualtest.Case(t, how, func(t *testing.T) {
			s := startConsole(t, accounts)
			b := newBrowser(t, s)
			if how == "logout beside another login" {
				b.want("api/login", `{"user":"shop","password":"pw"}`, "200")
			}
			b.want("api/login", `{"user":"shop","password":"pw"}`, "200")
			tab := b.logins[len(b.logins)-1]
			if how == "restart" {
				s.Shutdown()
				s = startConsole(t, accounts)
				b.base = newBrowser(t, s).base
			} else {
				b.want("api/logout", fmt.Sprintf(`{"login":%q}`, tab), "200")
			}
			bank := servertest.Connect(t, s, "bank")
			mustAPI(t, bank, "STREAM.CREATE.ORDERS", `{"name":"ORDERS"}`)
			request(t, bank, "ORDERS", "money")
			b.want("api/login", `{"user":"bank","password":"pw"}`, "200")

			b.want("api/ask", fmt.Sprintf(`{"login":%q,"subject":"$JS.API.STREAM.INFO.ORDERS"}`, tab), "401")
			b.want("api/action", fmt.Sprintf(`{"login":%q,"subject":"$JS.API.STREAM.PURGE.ORDERS"}`, tab), "401")
			for _, path := range []string{"api/events?", "api/payload?stream=ORDERS&seq=1&", "api/object?store=s&name=n&"} {
				if got := b.get(path + "login=" + tab); !strings.Contains(got, "logged out") {
					t.Errorf("%s: %s", path, got)
				}
			}
			b.want("api/ask", fmt.Sprintf(`{"login":%d,"subject":"$JS.API.STREAM.INFO.ORDERS"}`, len(b.logins)), "200", `"messages":1`)
		})
	}
}

// TestKeysStayInTheBrowser logs in with an nkey as the console page does. The server sends a nonce,
// and the browser returns only the signature.
func TestKeysStayInTheBrowser(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		pair, err := nkeys.CreateUser(nkeys.AlgEd25519)
		if err != nil {
			t.Fatal(err)
		}
		public, err := pair.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		b := newBrowser(t, startConsole(t, strings.Replace(consoleAccounts, "{ user: app,", "{ nkey: "+public+" }, { user: app,", 1)))
		sign := func(data func(nonce string) []byte) string {
			answer := b.call("api/login", fmt.Sprintf(`{"nkey":%q}`, public))
			var doc struct{ Attempt, Nonce string }
			if err := json.Unmarshal([]byte(answer[4:]), &doc); err != nil || doc.Nonce == "" {
				t.Fatalf("%v: %s", err, answer)
			}
			signature, err := pair.Sign(data(doc.Nonce))
			if err != nil {
				t.Fatal(err)
			}
			text, err := json.Marshal(map[string]any{"attempt": doc.Attempt, "signature": signature})
			if err != nil {
				t.Fatal(err)
			}
			return string(text)
		}
		b.want("api/login", sign(func(string) []byte { return []byte("something else") }), "401")
		good := sign(func(nonce string) []byte { return []byte(nonce) })
		b.want("api/login", good, "200", `"account":"APP"`, public)
		b.want("api/login", good, "401", "took too long") // a nonce is valid only once
	})
}

func TestLoginInAnotherDomain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := newBrowser(t, startConsole(t, strings.Replace(consoleAccounts, "jetstream: enabled", "jetstream { domain: hub }", 1)))
		b.want("api/login", `{"user":"app","password":"pw","domain":"hub"}`, "200", `"account":"APP in hub"`, `"domain":"hub"`)
		b.want("api/ask", `{"login":1,"subject":"$JS.API.INFO"}`, "200", `"domain":"hub"`)
		b.want("api/login", `{"user":"app","password":"pw","domain":"shore"}`, "404", "does not answer")
		b.want("api/login", `{"user":"app","password":"pw","domain":"hub.API.STREAM"}`, "400", "no name of a domain")
	})
}

func TestLoginsKeepTheirPermissions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("app", "pw"))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
			t.Fatal(err)
		}
		b := newBrowser(t, s)
		b.want("api/login", `{"user":"lister","password":"pw"}`, "200")
		b.want("api/ask", `{"login":1,"subject":"$JS.API.STREAM.LIST"}`, "200", `"name":"S"`)
		b.want("api/ask", `{"login":1,"subject":"$JS.API.STREAM.INFO.S"}`, "403", "may not ask this", "$JS.API.STREAM.INFO.S")
		b.want("api/ask", `{"login":1,"all":true,"subject":"$SYS.REQ.SERVER.PING.VARZ"}`, "403")
		b.want("api/login", `{"user":"mute","password":"pw"}`, "200", `"user":"mute"`)
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		b.want("api/ask", `{"login":3,"all":true,"subject":"$SYS.REQ.SERVER.PING.VARZ"}`, "403", "system account")
	})
}

// TestNothingIsChanged checks that the console refuses modifying requests, even if the user has the
// permission for them.
func TestNothingIsChanged(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := newBrowser(t, startConsole(t, consoleAccounts))
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		for _, subject := range []string{
			"$JS.API.STREAM.CREATE.S", "$JS.API.STREAM.DELETE.S", "$JS.API.STREAM.PURGE.S", "$JS.API.STREAM.MSG.DELETE.S", "$JS.API.CONSUMER.MSG.NEXT.S.C",
			"$JS.hub.API.STREAM.DELETE.S", "$JS.API.STREAM.INFO.*", "$JS.API.>", "$JS.ACK.S.C", "$SYS.REQ.SERVER.ID.KICK", "orders.new", "",
		} {
			b.want("api/ask", fmt.Sprintf(`{"login":1,"subject":%q}`, subject), "403", "does not make requests")
		}
	})
}

func TestGuessingPasswordsIsSlow(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		for n, c := range []struct {
			guesses      int
			guess, other string // the format of a guess, and a login that stays allowed
		}{
			{5, `{"user":"app","password":"guess%d"}`, `{"user":"sys","password":"pw"}`},
			{5, `{"user":"u%d","token":"guess"}`, `{"user":"sys","password":"pw"}`},
			{20, `{"user":"u%d","password":"guess"}`, ""},
		} {
			b := newBrowser(t, s)
			b.from = fmt.Sprint("192.0.2.", n) // the address that a proxy reports
			results := make(chan string)
			for i := range c.guesses {
				go func() { results <- b.call("api/login", fmt.Sprintf(c.guess, i)) }()
			}
			for range c.guesses {
				if got := <-results; !strings.HasPrefix(got, "401") {
					t.Errorf("a wrong password: %s", got)
				}
			}
			b.want("api/login", fmt.Sprintf(c.guess, 99), "429")
			if c.other != "" {
				b.want("api/login", c.other, "200")
			}
			b.from = "192.0.2.99" // another client behind the same proxy
			b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		}
	})
}

// TestEachLoginHasAnotherCookie checks that a login replaces the cookie, so that a copy of the
// earlier cookie gives no access.
func TestEachLoginHasAnotherCookie(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		b, other := newBrowser(t, s), newBrowser(t, s)
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		site, err := url.Parse(b.base + "api/ask")
		if err != nil {
			t.Fatal(err)
		}
		other.http.Jar.SetCookies(site, b.http.Jar.Cookies(site))
		other.logins = b.logins
		other.want("api/ask", `{"login":1,"subject":"$SYS.REQ.USER.INFO"}`, "200")
		b.want("api/login", `{"user":"sys","password":"pw"}`, "200")
		b.want("api/ask", `{"login":1,"subject":"$JS.API.INFO"}`, "200")
		other.logins = b.logins
		for _, login := range []string{"1", "2"} {
			other.want("api/ask", `{"login":`+login+`,"subject":"$SYS.REQ.USER.INFO"}`, "401")
		}
	})
}

func TestNoPasswordWhereClientsNeedNone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := newBrowser(t, startConsole(t, `listen: "127.0.0.1:-1", http: "127.0.0.1:-1", jetstream: enabled, console: true`))
		b.want("api/login", `{}`, "200", `"account":"$G"`)
		b.want("api/ask", `{"login":1,"subject":"$JS.API.STREAM.LIST"}`, "200")
	})
}

// TestConsoleIsNotForEverybodyUnlessTurnedOn checks that anonymous console logins need console:
// true. Otherwise, on a server that accepts anonymous clients, a local proxy would expose all
// messages publicly.
func TestConsoleIsNotForEverybodyUnlessTurnedOn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const site, users = `listen: "127.0.0.1:-1", http: "127.0.0.1:-1", jetstream: enabled`, "\naccounts { A { users: [ {user: a, password: pw} ] }, $SYS { users: [ {user: sys, password: pw} ] } }"
		for _, c := range []struct {
			config, anybody, named string // the answers to a login without and with a name
			notice                 bool
		}{
			{site, "401", "401", true},
			{site + ", console: true", "200", "200", false},
			{site + ", console { actions: true }", "200", "200", false},
			{site + "\nno_auth_user: a" + users, "401", "200", true},
			{site + "\nno_auth_user: a, console: true" + users, "200", "200", false},
			{site + users, "401", "200", false},
			{site + "\naccounts { $SYS { users: [ {user: sys, password: pw} ] } }", "401", "200", true},
		} {
			b := newBrowser(t, startConsole(t, c.config))
			b.want("api/login", `{}`, c.anybody)
			b.want("api/login", `{"user":"sys","password":"pw"}`, c.named)
			page := b.get("api/session")
			if strings.Contains(page, "Set console: true") != c.notice || strings.Contains(page, `"needs_login":false`) != (c.anybody == "200") {
				t.Errorf("%s: the page hears %s", c.config, page)
			}
		}
	})
}

// TestEveryAnswerIsProtected checks the headers that keep untrusted content from being executed and
// that block requests from pages of other sites.
func TestEveryAnswerIsProtected(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := newBrowser(t, startConsole(t, consoleAccounts))
		for _, path := range []string{"", "index.html", "app.js", "vendor/preact.js", "api/session", "api/nothing", "nothing", "../console"} {
			answer, err := b.http.Get(b.base + path)
			if err != nil {
				t.Fatal(err)
			}
			answer.Body.Close()
			h := answer.Header
			if policy := h.Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
				t.Errorf("%s: policy %q", path, policy)
			}
			if h.Get("X-Content-Type-Options") != "nosniff" || h.Get("Access-Control-Allow-Origin") != "" {
				t.Errorf("%s: %v", path, h)
			}
		}
		request, err := http.NewRequest(http.MethodPost, b.base+"api/login", strings.NewReader(`{"user":"app","password":"pw"}`))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Origin", "http://other.example")
		answer, err := b.http.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != http.StatusForbidden {
			t.Errorf("a page of another site: %s", answer.Status)
		}
	})
}

func TestConsoleIsOffWhereOthersReachThePort(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		for _, c := range []struct {
			text string
			on   bool
		}{
			{`http: "127.0.0.1:-1"`, true},
			{`http: "localhost:-1"`, true},
			{`http: "127.0.0.1:-1", console: false`, false},
			{`http_port: -1`, true}, // without a login or a port, the server is on loopback
			{`port: 4222, http_port: -1`, false},
			{`port: 4222, http_port: -1, console: true`, true},
			{`port: 4222, http_port: -1, console { plain_http: true }`, true},
		} {
			cfg, err := config.Parse(c.text, "test")
			if err != nil {
				t.Fatal(err)
			}
			if cfg.ServesConsole() != c.on {
				t.Errorf("%s: the console is there: %v", c.text, !c.on)
			}
		}
	})
}

// TestConsoleThatIsOffSaysHowToTurnItOn checks the page that is served in place of a disabled
// console.
func TestConsoleThatIsOffSaysHowToTurnItOn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, `listen: "127.0.0.1:-1", http: "127.0.0.1:-1", console: false`)
		newBrowser(t, s).want("", "", "404", "console: true")
	})
}

// TestSequencesStayExact checks that the console passes 64-bit numbers on without rounding them.
func TestSequencesStayExact(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var doc struct{ Answers []json.RawMessage }
		b := newBrowser(t, startConsole(t, consoleAccounts))
		b.want("api/login", `{"user":"sys","password":"pw"}`, "200")
		got := b.call("api/ask", `{"login":1,"all":true,"subject":"$SYS.REQ.SERVER.PING.JSZ","body":{"accounts":true}}`)
		if err := json.Unmarshal([]byte(got[4:]), &doc); err != nil || !bytes.Contains(doc.Answers[0], []byte("18446744073709551615")) {
			t.Errorf("%v: %s", err, got)
		}
	})
}

// TestAccountSeesItsOwnConsumers asks as a user of an account, and as one of the system account.
func TestAccountSeesItsOwnConsumers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("app", "pw"))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}}); err != nil {
			t.Fatal(err)
		}
		for i := range 7 {
			if _, err := js.Publish(t.Context(), fmt.Sprint("s.", i%2), []byte("hello")); err != nil {
				t.Fatal(err)
			}
		}
		full := jetstream.ConsumerConfig{Name: "full", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 2, FilterSubject: "s.0"}
		c, err := js.CreateConsumer(t.Context(), "S", full)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.FetchNoWait(5); err != nil {
			t.Fatal(err)
		}
		b := newBrowser(t, s)
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		b.want("api/login", `{"user":"sys","password":"pw"}`, "200")
		for login, subject := range []string{"$SYS.REQ.ACCOUNT.PING.CONSUMERZ", "$SYS.REQ.SERVER.PING.CONSUMERZ"} {
			question := fmt.Sprintf(`{"login":%d,"all":true,"subject":%q,"body":{"state":"stuck"}}`, login+1, subject)
			basetest.Until(t, "two messages of four wait for their ack", func() bool {
				got := b.call("api/ask", question)
				return strings.Contains(got, `"state":"acks_full","num_pending":2,"num_ack_pending":2`)
			})
		}
		b.want("api/messages", `{"login":1,"stream":"S","subject":"s.1","first":1,"before":8,"limit":2}`, "200", `"seq":6`, `"seq":4`, `"reached":4`, `"size":5`)
		b.want("api/messages", `{"login":1,"stream":"S","first":1,"before":4,"limit":20}`, "200", `"seq":3`, `"seq":1`, `"reached":1`)
		b.want("api/messages", `{"login":1,"stream":"S","from":3,"last":7,"text":"HELL","limit":2}`, "200", `"seq":3`, `"seq":4`, `"reached":5`, `"done":false`)
		b.want("api/messages", `{"login":1,"stream":"S","last":7,"since":"2020-01-01T00:00:00Z","text":"nothing","limit":2}`, "200", `"messages":[]`, `"reached":8`, `"done":true`)
		b.want("api/messages", `{"login":2,"stream":"S","first":1,"before":4,"limit":20}`, "JetStream not enabled for account")
	})
}

func TestActionsAreOffUnlessAllowed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		b := newBrowser(t, startConsole(t, consoleAccounts))
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		b.want("api/action", `{"login":1,"subject":"$JS.API.STREAM.PURGE.S"}`, "403", "read-only")
		for _, verb := range []string{"RETRY", "CANCEL", "REMOVE", "CLEAR", "PAUSE"} {
			request := `{"login":1,"subject":"$JS.API.JOB.ADMIN.` + verb + `.QUEUE_mail.workers"}`
			b.want("api/action", request, "403", "read-only")
			b.want("api/ask", request, "403", "does not make requests")
		}

		s := startConsole(t, consoleAccounts+"console { actions: true }")
		b = newBrowser(t, s)
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		b.want("api/login", `{"user":"lister","password":"pw"}`, "200")
		b.want("api/action", `{"login":1,"subject":"$JS.API.STREAM.PURGE.S"}`, "200", "stream not found")
		b.want("api/action", `{"login":2,"subject":"$JS.API.STREAM.PURGE.S"}`, "403", "may not ask this")
		b.want("api/action", `{"login":1,"subject":"$JS.API.ACCOUNT.PURGE.A"}`, "403", "does not make requests")
		b.want("api/ask", `{"login":1,"subject":"$JS.API.STREAM.PURGE.S"}`, "403", "does not make requests")
	})
}

// TestEventsArriveAsTheyHappen reads the one stream of events for all logins of a browser.
func TestEventsArriveAsTheyHappen(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		b := newBrowser(t, s)
		b.want("api/login", `{"user":"sys","password":"pw"}`, "200")
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		answer, err := b.http.Get(b.base + "api/events?login=" + strings.Join(b.logins, "&login="))
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		lines := bufio.NewScanner(answer.Body)
		if !lines.Scan() || lines.Text() != ": hello" {
			t.Fatal(answer.Status, lines.Text())
		}
		nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("app", "pw"))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
			t.Fatal(err)
		}
		for connected, created := false, false; lines.Scan(); {
			connected = connected || strings.Contains(lines.Text(), `.CONNECT"`)
			created = created || strings.Contains(lines.Text(), `"action":"create"`)
			if connected && created {
				return
			}
		}
		t.Errorf("the events end without the one that was awaited: %v", lines.Err())
	})
}
