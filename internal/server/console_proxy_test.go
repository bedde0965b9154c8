package server_test

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"weir/internal/host/virtual/virtualtest"
)

// A proxy serves the console below a prefix that the server does not know.
func TestConsoleBelowThePrefixOfAProxy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConsole(t, consoleAccounts)
		b := newBrowser(t, s)
		_, monitor, _ := s.Addrs()
		proxy := &httputil.ReverseProxy{Transport: b.http.Transport, Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: monitor.String()})
		}}
		b.base = virtualtest.ServeHTTP(t, http.StripPrefix("/nats", proxy)).URL + "/nats/console"
		if page := b.get(""); !strings.Contains(page, "app.js") {
			t.Errorf("without the last slash: %s", page)
		}
		b.base += "/"
		b.want("api/login", `{"user":"app","password":"pw"}`, "200")
		events, err := b.http.Get(b.base + "api/events?login=" + b.logins[0])
		if err != nil {
			t.Fatal(err)
		}
		defer events.Body.Close()
		if events.StatusCode != http.StatusOK || events.Header.Get("X-Accel-Buffering") != "no" {
			t.Errorf("events: %s, %v", events.Status, events.Header)
		}
	})
}
