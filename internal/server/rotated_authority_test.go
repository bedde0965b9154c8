package server_test

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server/servertest"
)

// certificateProblems returns the level and the cause of each problem of a server.
func certificateProblems(s *servertest.Reloaded) (text string) {
	for _, p := range s.Monitor().Problemz(monitor.ProblemzOptions{}).Problems {
		text += fmt.Sprintf("%s: %+v\n", p.Severity, p)
	}
	return text
}

// SPIRE gives each authority another name, and keeps an expired one in the file for a day.
func TestRotatedAuthorityIsNoProblem(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cas := with(tlstest.NewLastingCA(t, "first", time.Hour))
		files := newSecret(t, issued{by: cas[0]}, cas...)
		s := servertest.StartReloaded(t, files.in(`http: "127.0.0.1:-1", tls { FILES, verify: true }`))
		for round := range 3 {
			time.Sleep(25 * time.Minute)
			next := tlstest.NewLastingCA(t, fmt.Sprint("next", round), time.Hour)
			cas = append(cas, next)
			files.trust(cas...)
			files.renew(issued{by: next}, "localhost")
			time.Sleep(time.Minute)
			shown := next.Client(t, "app").Certificate
			nc, err := virtualtest.Connect(t, s.ClientURL(), nats.Secure(&tls.Config{RootCAs: next.Pool, Certificates: []tls.Certificate{shown}}))
			if err != nil {
				t.Fatal(err)
			}
			nc.Close()
			if problems := certificateProblems(s); problems != "" {
				t.Errorf("round %d: %s", round, problems)
			}
			if series := servertest.Scrape(t, s.Server, "")["weir_certificate_expiry_timestamp_seconds"].GetMetric(); len(series) != 2 {
				t.Errorf("round %d: the alert sees more than the certificate and its authority: %v", round, series)
			}
		}
		if s.Log.Has("CA certificate") {
			t.Errorf("the log warns: %s", s.Log.All())
		}
	})
}

func TestEndOfOneOfTwoAuthorities(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		signsServer, isRemoved bool
		wait                   time.Duration
		want                   string
	}{
		"it was removed":            {isRemoved: true, wait: time.Minute},
		"it expires soon":           {wait: time.Minute, want: "warning: "},
		"it has expired":            {wait: 2 * time.Hour, want: "warning: "},
		"it has signed this server": {signsServer: true, wait: 2 * time.Hour, want: "critical: "},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				old := tlstest.NewLastingCA(t, "old", 400*day)
				time.Sleep(400*day - time.Hour)
				next := tlstest.NewLastingCA(t, "next", 400*day)
				signer := next
				if c.signsServer {
					signer = old
				}
				files := newSecret(t, issued{by: signer}, old, next)
				s := servertest.StartReloaded(t, files.in("tls { FILES, verify: true }"))
				if c.isRemoved {
					files.trust(next)
				}
				time.Sleep(c.wait)
				got := certificateProblems(s)
				if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
					t.Errorf("problems: %q, want %q", got, c.want)
				}
			})
		})
	}
}
