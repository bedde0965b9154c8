package console

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
)

func newTestConsole(plain bool) *Console {
	return New(Options{
		PlainHTTP: plain, Clock: base.SystemClock, Logger: base.NopLogger{}, Access: func(*tls.ConnectionState) Access { return Access{} },
		SystemAccount: func() string { return "$SYS" }, Servers: func() int { return 1 }, Connect: func(net.Addr, *tls.ConnectionState) (net.Conn, error) { return nil, net.ErrClosed },
	})
}

// TestPasswordsDoNotCrossTheNetworkInClear checks from which addresses and host names the console
// may be used, with and without TLS.
func TestPasswordsDoNotCrossTheNetworkInClear(t *testing.T) {
	for _, c := range []struct {
		from, host       string
		encrypted, plain bool
		status           int
	}{
		{"127.0.0.1:4000", "localhost:8222", false, false, 200},
		{"[::1]:4000", "[::1]:8222", false, false, 200},
		{"127.0.0.1:4000", "127.0.0.1:8222", false, false, 200},
		{"127.0.0.1:4000", "rebound.example:8222", false, false, 403},
		{"192.0.2.7:4000", "192.0.2.1:8222", false, false, 403},
		{"192.0.2.7:4000", "weir.example:8222", true, false, 200},
		{"192.0.2.7:4000", "weir.example", false, true, 200},
	} {
		r := httptest.NewRequest(http.MethodGet, "/console/api/session", nil)
		r.RemoteAddr, r.Host = c.from, c.host
		if c.encrypted {
			r.TLS = &tls.ConnectionState{}
		}
		w := httptest.NewRecorder()
		newTestConsole(c.plain).ServeHTTP(w, r)
		if w.Code != c.status {
			t.Errorf("%+v: status %d, %s", c, w.Code, w.Body)
		}
	}
}

// quietServer is the client's end of a connection to a server that only answers pings.
func quietServer() (net.Conn, error) { return serverThatAnswers("", "") }

// serverThatAnswers is like quietServer, but also sends the given answer to every request on
// subject.
func serverThatAnswers(subject, answer string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	// The pipe has no buffer, and the client may not read while it writes.
	answers := make(chan string, 1000)
	go func() {
		for text := range answers {
			_, _ = io.WriteString(ours, text) // the client may have closed the pipe
		}
	}()
	answers <- "INFO {\"max_payload\":9999}\r\n"
	go func() {
		defer close(answers)
		var sid string // the ID of the only subscription that gets answers
		for lines := bufio.NewScanner(ours); lines.Scan(); {
			switch words := strings.Fields(lines.Text()); {
			case len(words) == 1 && words[0] == "PING":
				answers <- "PONG\r\n"
			case len(words) == 3 && words[0] == "SUB" && sid == "":
				sid = words[2]
			case len(words) == 4 && words[0] == "PUB" && words[1] == subject:
				answers <- fmt.Sprintf("MSG %s %s %d\r\n%s\r\n", words[2], sid, len(answer), answer)
			}
		}
	}()
	return theirs, nil
}

// TestWrongPasswordIsTriedOnce checks that a refused login is not retried, even if the server
// advertises other servers.
func TestWrongPasswordIsTriedOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c, tries := newTestConsole(false), 0
		dial := func() (net.Conn, error) {
			tries++
			ours, theirs := net.Pipe()
			go func() {
				defer ours.Close()
				_, _ = io.WriteString(ours, `INFO {"connect_urls":["192.0.2.1:4222","192.0.2.2:4222"]}`+"\r\n")
				for lines := bufio.NewScanner(ours); lines.Scan() && lines.Text() != "PING"; {
				}
				_, _ = io.WriteString(ours, "-ERR 'Authorization Violation'\r\n")
			}()
			return theirs, nil
		}
		if _, err := c.connect(dial, credentials{User: "u", Password: "wrong"}, nil); !errors.Is(err, nats.ErrAuthorization) || tries != 1 {
			t.Errorf("%v after %d tries, want a refusal after 1", err, tries)
		}
	})
}

// TestSearchEndsWithoutAnswer checks that a search ends soon when the stream's server is dead.
// Either no request is answered, or only the message get is answered, with "no message found".
func TestSearchEndsWithoutAnswer(t *testing.T) {
	silent := failure{http.StatusGatewayTimeout, "No answer in time."}
	for _, c := range []struct {
		direct   bool
		answered string
		last     uint64
		want     error
	}{
		{false, "", 10, silent},
		{true, "", 10, silent},
		{true, "$JS.API.STREAM.MSG.GET.S", 3000, nil},
	} {
		virtualtest.Run(t, func(t *testing.T) {
			nc, err := nats.Connect("", nats.InProcessServer(inProcess(func() (net.Conn, error) {
				return serverThatAnswers(c.answered, `{"error":{"err_code":10037}}`)
			})))
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			s := &streamReader{login: &login{nc: nc}, to: "$JS.API.STREAM.MSG.GET.S", direct: "$JS.API.DIRECT.GET.S"}
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			found, err := s.search(ctx, base.SystemClock, &searched{Text: "needle", Direct: c.direct, First: 1, From: 1, Last: c.last, Limit: 100})
			if took := time.Since(began); err != c.want || err == nil && (len(found.Messages) != 0 || !found.Done) || took > 10*time.Second {
				t.Errorf("%+v: %+v, %v after %v", c, found, err, took)
			}
		})
	}
}

func TestSessionsEnd(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := sessions{clock: base.SystemClock}
		begin := func() (string, *login) {
			nc, err := nats.Connect("", nats.InProcessServer(inProcess(quietServer)))
			if err != nil {
				t.Fatal(err)
			}
			l := &login{nc: nc}
			key, ok := s.add("", l)
			if !ok {
				t.Fatal("no room for a session")
			}
			return key, l
		}
		unused, l := begin()
		time.Sleep(idleTime + time.Minute)
		if len(s.logins(unused)) != 0 || !l.nc.IsClosed() {
			t.Error("a session goes on that nobody uses")
		}
		closed, l := begin()
		s.setOpen(closed, false)
		s.setOpen(closed, true) // another page is open
		time.Sleep(2 * leaveTime)
		if len(s.logins(closed)) != 1 {
			t.Error("a session ended while a page was open")
		}
		s.setOpen(closed, false)
		time.Sleep(leaveTime + time.Second)
		if len(s.logins(closed)) != 0 || !l.nc.IsClosed() {
			t.Error("a session goes on whose last page was closed")
		}
		used, l := begin()
		for since := time.Duration(0); since < maxAge-idleTime/2; since += idleTime / 2 {
			if len(s.logins(used)) != 1 {
				t.Fatalf("a session that is used is over after %v", since)
			}
			time.Sleep(idleTime / 2)
		}
		time.Sleep(idleTime/2 + time.Minute)
		if len(s.logins(used)) != 0 || !l.nc.IsClosed() {
			t.Errorf("a session goes on after %v", maxAge)
		}
	})
}

// TestTextStaysText searches the console's own static files for constructs that turn text into
// markup or code, and for external URLs.
func TestTextStaysText(t *testing.T) {
	bad := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|dangerouslySetInnerHTML|\beval\b|new Function|document\.write|https?://`)
	err := fs.WalkDir(embedded, "static", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.Contains(name, "/vendor/") || strings.HasSuffix(name, ".svg") {
			return err
		}
		text, err := fs.ReadFile(embedded, name)
		if found := bad.Find(text); found != nil {
			t.Errorf("%s has %q", name, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLibrariesAreAsListed(t *testing.T) {
	list, err := fs.ReadFile(embedded, "static/vendor/README.md")
	if err != nil {
		t.Fatal(err)
	}
	files, err := fs.Glob(embedded, "static/vendor/*.js")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, name := range files {
		text, err := fs.ReadFile(embedded, name)
		if err != nil {
			t.Fatal(err)
		}
		if sum := fmt.Sprintf("%x", sha256.Sum256(text)); !strings.Contains(string(list), sum) {
			t.Errorf("%s has the checksum %s, which is not in the list", name, sum)
		}
	}
}
