package weir_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir"
	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
)

func TestAddrs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e, err := build(t, weir.Options{Host: "127.0.0.1", Port: 1, ServerName: "n1", JetStream: true, InMemory: true, Config: `
			http: 2, cluster { name: c, listen: "127.0.0.1:3" }, websocket { listen: "127.0.0.1:4", no_tls: true }
			mqtt { listen: "127.0.0.1:5" }, leafnodes { listen: "127.0.0.1:6" }, gateway { name: c, listen: "127.0.0.1:7" }
			accounts { SYS {} }, system_account: SYS`})
		if err != nil {
			t.Fatal(err)
		}
		if before := e.Addrs(); before != (weir.Addrs{}) {
			t.Errorf("before Start: %v", before)
		}
		if err := e.Start(); err != nil {
			t.Fatal(err)
		}
		const want = "{Client:127.0.0.1:1 Monitoring:127.0.0.1:2 Cluster:127.0.0.1:3 WebSocket:127.0.0.1:4 MQTT:127.0.0.1:5 LeafNodes:127.0.0.1:6 Gateway:127.0.0.1:7}"
		if got := fmt.Sprintf("%+v", e.Addrs()); got != want {
			t.Error(got)
		}
		if others := start(t, weir.Options{DontListen: true}).Addrs(); others != (weir.Addrs{}) {
			t.Errorf("without listeners: %v", others)
		}
	})
}

func TestLameDuck(t *testing.T) {
	for _, c := range []struct {
		name  string
		limit time.Duration // of the context
		// meanwhile runs a second after the call.
		meanwhile func(*embedded, *nats.Conn)
		took      time.Duration
	}{
		{"the client stays", time.Hour, func(*embedded, *nats.Conn) {}, 10 * time.Second},
		{"the client leaves", time.Hour, func(_ *embedded, nc *nats.Conn) { nc.Close() }, time.Second},
		{"the context ends", 3 * time.Second, func(*embedded, *nats.Conn) {}, 3 * time.Second},
		{"Shutdown", time.Hour, func(e *embedded, _ *nats.Conn) { e.Shutdown() }, time.Second},
		{"a second call", time.Hour, func(e *embedded, _ *nats.Conn) { e.LameDuck(context.Background()) }, 10 * time.Second},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			e := start(t, weir.Options{JetStream: true, InMemory: true}).ready()
			told := make(chan struct{}, 10)
			nc, err := e.dial(nats.LameDuckModeHandler(func(*nats.Conn) { told <- struct{}{} }))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), c.limit)
			defer cancel()
			began := time.Now()
			time.AfterFunc(time.Second, func() { c.meanwhile(e, nc) })
			e.LameDuck(ctx)
			if took := time.Since(began).Round(time.Second); took != c.took || len(told) == 0 || !base.IsClosed(e.Done()) {
				t.Errorf("after %v the client was told %d times, and Done is closed: %v", took, len(told), base.IsClosed(e.Done()))
			}
		})
	}
}

func TestMethodsWhileNotRunning(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e, err := build(t, weir.Options{JetStream: true, InMemory: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, done := range []bool{false, true} {
			wantError(t, e.Reload(), "the server is not running")
			if status := get(e.MonitoringHandler(), "/healthz"); status != http.StatusServiceUnavailable || base.IsClosed(e.Done()) != done {
				t.Errorf("/healthz is %d, and Done is closed: %v", status, !done)
			}
			e.LameDuck(t.Context())
		}
		if err := e.Start(); !errors.Is(err, weir.ErrClosed) {
			t.Errorf("Start after LameDuck: %v", err)
		}
	})
}

// get asks for a page as a client on the same machine, and follows redirects.
func get(h http.Handler, path string) int {
	request, answer := httptest.NewRequest("GET", "http://127.0.0.1"+path, nil), httptest.NewRecorder()
	request.RemoteAddr = "127.0.0.1:1000"
	h.ServeHTTP(answer, request)
	if answer.Code/100 == 3 {
		return get(h, answer.Header().Get("Location"))
	}
	return answer.Code
}

func TestMonitoringHandlerHasNoConsole(t *testing.T) {
	for _, prefix := range []string{"", "/nats"} {
		virtualtest.Run(t, func(t *testing.T) {
			text := fmt.Sprintf(`http: "127.0.0.1:8222", http_base_path: "%s", console { actions: true, plain_http: true }`, prefix)
			e := start(t, weir.Options{Config: text, JetStream: true, InMemory: true}).ready()
			for path, want := range map[string]int{
				"/": 200, "/healthz": 200, "/varz": 200, "/jsz": 200, "/metrics": 200,
				"/console": 404, "/console/": 404, "//console/": 404, "/varz/../console/": 404, "/debug/vars": 404, "/stacksz": 404,
			} {
				if got := get(e.MonitoringHandler(), prefix+path); got != want {
					t.Errorf("the handler answers %s with %d", prefix+path, got)
				}
				answer, err := virtualtest.HTTPClient(t).Get("http://127.0.0.1:8222" + prefix + path)
				if err != nil {
					t.Fatal(err)
				}
				answer.Body.Close()
				if answer.StatusCode != 200 {
					t.Errorf("the port answers %s with %d", prefix+path, answer.StatusCode)
				}
			}
		})
	}
}
