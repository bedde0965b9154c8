package auth

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestTLSLikeNatsServer connects clients of several kinds to both servers, and compares the answers
// and the monitoring data about the clients.
func TestTLSLikeNatsServer(t *testing.T) {
	ctx := trial.Context(t)
	peer := trial.Need(t, procs.NatsServer)
	certs, err := procs.NewCertificates(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	const pin = `pinned_certs: ["000000000000000000000000000000000000000000000000000000000000000a"]`
	for name, config := range map[string]string{
		"required":            "tls { %s }",
		"optional":            "allow_non_tls: true, tls { %s }",
		"verified":            "tls { %s, verify: true, timeout: \"1500ms\" }",
		"mapped":              "tls { %s, verify_and_map: true }, authorization { users: [ {user: \"CN=app\"}, {user: b, password: c} ] }",
		"mapped to nobody":    "tls { %s, verify_and_map: true }, authorization { users: [ {user: app2}, {user: b, password: c} ] }",
		"not pinned":          "tls { %s, verify: true, " + pin + " }",
		"1.3 only":            "tls { %s, min_version: \"1.3\" }",
		"handshake first":     "tls { %s, handshake_first: true, timeout: 1 }",
		"first or after INFO": "tls { %s, handshake_first: \"300ms\" }",
		"any of the three":    "allow_non_tls: true, tls { %s, handshake_first: \"300ms\" }",
	} {
		t.Run(name, func(t *testing.T) {
			extra := fmt.Sprintf(config, certs.Files) + "\n"
			got, want := tlsSide(ctx, t, trial.Weir, extra, certs), tlsSide(ctx, t, peer, extra, certs)
			for i := range want {
				if got[i] != want[i] {
					t.Errorf("got  %s\nwant %s", got[i], want[i])
				}
			}
		})
	}
}

// tlsSide starts one server, and returns the result of each kind of client and the server's
// monitoring data.
func tlsSide(ctx context.Context, t *testing.T, program, extra string, certs *procs.Certificates) (seen []string) {
	c, err := procs.New(procs.Spec{Bin: program, Dir: t.TempDir(), Nodes: 1, Extra: extra})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	node := c.Nodes[0]
	known := certs.Client.Clone()
	known.Certificates = []tls.Certificate{certs.Certificate}
	old := known.Clone()
	old.MaxVersion = tls.VersionTLS12
	for _, client := range []struct {
		name   string
		config *tls.Config // nil: a plain client
		first  bool
	}{
		{"plain", nil, false}, {"encrypted", certs.Client, false}, {"with a certificate", known, false},
		{"TLS 1.2", old, false}, {"TLS first", known, true},
	} {
		seen = append(seen, client.name+": "+visit(t, node, client.config, client.first))
	}
	var varz map[string]any
	if err := node.Get(ctx, "/varz", &varz); err != nil {
		t.Fatal(err)
	}
	return append(seen, "varz: "+only(varz, "tls_", "auth_"), "closed: "+closedReasons(ctx, t, node, len(seen)))
}

// visitTime bounds each wait for the server, which may say nothing.
const visitTime = 3 * time.Second

// visit connects, and describes the server's INFO, the outcome of the login, and the connection's
// entry in /connz.
func visit(t *testing.T, node *procs.Node, config *tls.Config, first bool) (seen string) {
	t.Helper()
	nc, err := net.Dial("tcp", strings.TrimPrefix(node.URL(), "nats://"))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(visitTime))
	info := func() bool {
		line, err := bufio.NewReader(nc).ReadString('\n') // nothing follows before CONNECT
		if err != nil {
			return false
		}
		var doc map[string]any
		if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &doc); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		seen += only(doc, "tls_", "auth_", "client_ip")
		return true
	}
	if !first && !info() {
		return "no INFO"
	}
	if config != nil {
		secure := tls.Client(nc, config)
		if err := secure.Handshake(); err != nil {
			return seen + " closed" // during the handshake or right after it
		}
		nc = secure
	}
	if first && !info() {
		return "no INFO"
	}
	fmt.Fprint(nc, "CONNECT {\"verbose\":false}\r\nPING\r\n")
	answer := make([]byte, 64)
	n, _ := nc.Read(answer)          // Read may return the last bytes and io.EOF at once
	if n == 0 || answer[0] == 0x15 { // a TLS alert
		return seen + " closed"
	}
	seen += fmt.Sprintf(" %q", answer[:n])
	if !strings.HasPrefix(string(answer), "PONG") {
		return seen
	}
	var connz struct{ Connections []map[string]any }
	if err := node.Get(t.Context(), "/connz?auth=1", &connz); err != nil {
		t.Fatal(err)
	}
	for _, c := range connz.Connections {
		seen += " " + only(c, "tls_", "authorized_user")
	}
	return seen
}

// closedReasons waits until n connections are listed as closed, and returns the reasons, sorted.
func closedReasons(ctx context.Context, t *testing.T, node *procs.Node, n int) string {
	var reasons []string
	err := procs.Until(ctx, "all connections are closed", func() error {
		var connz struct{ Connections []struct{ Reason string } }
		if err := node.Get(ctx, "/connz?state=closed", &connz); err != nil {
			return err
		}
		reasons = nil
		for _, c := range connz.Connections {
			reasons = append(reasons, c.Reason)
		}
		if len(reasons) < n {
			return fmt.Errorf("%d of %d are: %q", len(reasons), n, reasons)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(reasons)
	return strings.Join(reasons, ", ")
}

// only returns, as JSON, the fields whose names begin with one of the prefixes.
func only(doc map[string]any, prefixes ...string) string {
	some := map[string]any{}
	for key, value := range doc {
		if slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
			some[key] = value
		}
	}
	text, _ := json.Marshal(some) // cannot fail: the values were decoded from JSON
	return string(text)
}
