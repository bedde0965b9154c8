package server_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/auth/account"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// secret is a folder with the three files that a tool such as cert-manager renews.
type secret struct {
	t   *testing.T
	dir string
}

// issued is a certificate file: its signer, the authorities below it, and its usages if it does not
// have both.
type issued struct {
	by    *tlstest.CA
	below []*tlstest.CA
	only  []x509.ExtKeyUsage
}

var (
	serverAuth = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	clientAuth = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
)

func with(cas ...*tlstest.CA) []*tlstest.CA { return cas }

func newSecret(t *testing.T, c issued, trusted ...*tlstest.CA) *secret {
	s := &secret{t, t.TempDir()}
	s.renew(c, "localhost")
	s.trust(trusted...)
	return s
}

func (s *secret) write(name string, first []byte, cas []*tlstest.CA) {
	for _, ca := range cas {
		first = append(first, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Cert.Raw})...)
	}
	if err := os.WriteFile(filepath.Join(s.dir, name), first, 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *secret) trust(cas ...*tlstest.CA) { s.write("ca.crt", nil, cas) }

func (s *secret) renew(c issued, names ...string) {
	made := c.by.Issue(s.t, func(x *x509.Certificate) {
		x.Subject.CommonName, x.DNSNames, x.IPAddresses = "server", names, []net.IP{net.IPv4(127, 0, 0, 1)}
		if c.only != nil {
			x.ExtKeyUsage = c.only
		}
	})
	read := func(file string) []byte {
		data, err := os.ReadFile(file)
		if err != nil {
			s.t.Fatal(err)
		}
		return data
	}
	s.write("tls.crt", read(made.CertFile), c.below)
	s.write("tls.key", read(made.KeyFile), nil)
}

// in replaces FILES in a configuration with the keys for the three files.
func (s *secret) in(text string) string {
	files := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q",
		filepath.Join(s.dir, "tls.crt"), filepath.Join(s.dir, "tls.key"), filepath.Join(s.dir, "ca.crt"))
	return strings.ReplaceAll(text, "FILES", files)
}

// renewalProblem returns the status of a server's renewal, or "" if it has no such problem.
func renewalProblem(s *server.Server) string {
	for _, p := range s.Monitor().Problemz(monitor.ProblemzOptions{}).Problems {
		if p.Kind == "reload_failed" {
			return p.Detail
		}
	}
	return ""
}

func TestWhichRenewalsAreTaken(t *testing.T) {
	const (
		clients   = "tls { FILES }"
		verifying = "tls { FILES, verify: true }"
		routes    = `cluster { name: c, listen: "127.0.0.1:-1", tls { FILES } }`
		gateways  = `gateway { name: c, listen: "127.0.0.1:-1", tls { FILES } }`
		leaf      = `leafnodes { remotes: [ { url: "tls://127.0.0.1:1", tls { FILES } } ] }`
		hub       = `leafnodes { listen: "127.0.0.1:-1", tls { FILES, verify: true } }`
		openHub   = `leafnodes { listen: "127.0.0.1:-1", tls { FILES } }`
		accepting = `gateway { name: c, listen: "127.0.0.1:-1", tls { FILES },
			gateways: [ { name: d, url: "nats://127.0.0.1:1", tls { OWN } } ] }`
	)
	virtualtest.Run(t, func(t *testing.T) {
		root, other := tlstest.NewCA(t, "root"), tlstest.NewCA(t, "other")
		r1, r2, own := root.Intermediate(t, "R1"), root.Intermediate(t, "R2"), root.Server(t)
		usual, direct := issued{by: r1, below: with(r1)}, issued{by: root}
		lower := r1.Intermediate(t, "lower")
		for _, c := range []struct {
			name, block string
			trusted     []*tlstest.CA
			old, next   issued
			refused     string
		}{
			{"lost intermediate", clients, with(root), usual, issued{by: r1}, `lacks the intermediate certificate "CN=R1"`},
			{"lost the next intermediate", routes, with(root), usual, issued{by: r2}, `is signed by "CN=R2"`},
			{"stale intermediate", routes, with(root), usual, issued{by: r2, below: with(r1)}, `lacks the intermediate certificate "CN=R2"`},
			{"intermediate only in ca_file", clients, with(r1), usual, issued{by: r1}, "lacks the intermediate"},
			{"intermediate and root in ca_file", verifying, with(root, r1), usual, issued{by: r1}, "lacks the intermediate"},
			{"hub that has no use for ca_file", openHub, with(root, r1), usual, issued{by: r1}, "lacks the intermediate"},
			{"hub with only the root", hub, with(root), usual, issued{by: r1}, "lacks the intermediate"},
			{"lost intermediate of an unknown root", clients, with(other), usual, issued{by: r1}, "lacks the intermediate"},
			{"stale intermediate of an unknown root", clients, with(other), usual, issued{by: r2, below: with(r1)}, "lacks the intermediate"},
			{"lost upper intermediate", routes, with(root), issued{by: lower, below: with(lower, r1)}, issued{by: lower, below: with(lower)}, `"CN=R1"`},
			{"dropped cross-signature", clients, with(other), issued{by: lower, below: with(lower, r1)}, issued{by: lower, below: with(lower)}, ""},
			{"unknown authority", routes, with(root), direct, issued{by: other}, `is signed by "CN=other": add that authority`},
			{"routes for servers only", routes, with(root), direct, issued{by: root, only: serverAuth}, "clientAuth"},
			{"routes for clients only", routes, with(root), direct, issued{by: root, only: clientAuth}, "serverAuth"},
			{"gateways for servers only", gateways, with(root), direct, issued{by: root, only: serverAuth}, "clientAuth"},
			{"leaf for servers only", leaf, with(root), direct, issued{by: root, only: serverAuth}, "clientAuth"},
			{"listener for clients only", clients, with(root), direct, issued{by: root, only: clientAuth}, "serverAuth"},

			{"listener for servers only", verifying, with(root), direct, issued{by: root, only: serverAuth}, ""},
			{"gateway that only accepts", accepting, with(root), direct, issued{by: root, only: serverAuth}, ""},
			{"leaf for clients only", leaf, with(root), direct, issued{by: root, only: clientAuth}, ""},
			{"routes that never dialled", routes, with(root), issued{by: root, only: serverAuth}, issued{by: root, only: serverAuth}, ""},
			{"another intermediate", routes, with(root), usual, issued{by: r2, below: with(root, r2)}, ""},
			{"peers trust the intermediate", routes, with(r1), usual, issued{by: r1}, ""},
			{"by the intermediate's root", clients, with(other), usual, direct, ""},
			{"by a root in ca_file", clients, with(other), usual, issued{by: other}, ""},
			{"from one unknown root to another", clients, with(other), usual, issued{by: tlstest.NewCA(t, "third")}, ""},
			{"from a known root to an unknown one", clients, with(root), usual, issued{by: other}, ""},
			{"clients trust the intermediate", verifying, with(r1), usual, issued{by: r1}, ""},
			{"servers have the intermediate", routes, with(root, r1), usual, issued{by: r1}, ""},
			{"leaf nodes have the intermediate", hub, with(root, r1), usual, issued{by: r1}, ""},
			{"gateways have the intermediate", accepting, with(root, r1), usual, issued{by: r1}, ""},
			{"never had the intermediate", verifying, with(root, r1), issued{by: r1}, issued{by: r1}, ""},
			{"without the root", clients, with(other), issued{by: root, below: with(root)}, direct, ""},
		} {
			files := newSecret(t, c.old, c.trusted...)
			block := strings.Replace(c.block, "OWN", fmt.Sprintf("cert_file: %q, key_file: %q", own.CertFile, own.KeyFile), 1)
			s := servertest.StartReloaded(t, files.in(block))
			files.renew(c.next, "localhost")
			time.Sleep(90 * time.Second)
			taken, problem := s.Log.Has("Loaded the renewed"), renewalProblem(s.Server)
			if taken != (c.refused == "") || taken != (problem == "") || !strings.Contains(problem, c.refused) {
				t.Errorf("%s: taken: %v, status: %q, want %q", c.name, taken, problem, c.refused)
			}
			s.MustChange(files.in(block))
			time.Sleep(90 * time.Second)
			if problem := renewalProblem(s.Server); problem != "" {
				t.Errorf("%s: after a reload: %s", c.name, problem)
			}
			s.Shutdown()
		}
	})
}

// A process reads the system's roots once, so the test runs again in one of its own.
func TestRenewalsByRootsOfTheSystem(t *testing.T) {
	const rootsVariable = "WEIR_TEST_SYSTEM_ROOTS"
	if runtime.GOOS != "linux" {
		t.Skip("SSL_CERT_FILE does not name this system's roots")
	}
	dir := os.Getenv(rootsVariable)
	if dir == "" {
		dir = t.TempDir()
		again := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), rootsVariable+"="+dir, "SSL_CERT_FILE="+filepath.Join(dir, "ca.crt"))
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	virtualtest.Run(t, func(t *testing.T) {
		root, other := tlstest.NewCA(t, "root"), tlstest.NewCA(t, "other")
		r1 := root.Intermediate(t, "R1")
		(&secret{t, dir}).trust(root, other)
		for name, next := range map[string]issued{
			"a private root":                      {by: tlstest.NewCA(t, "own")},
			"another root, above the stale chain": {by: other, below: with(r1)},
		} {
			files := newSecret(t, issued{by: r1, below: with(r1)}, tlstest.NewCA(t, "private"))
			s := servertest.StartReloaded(t, files.in("tls { FILES }"))
			files.renew(next, "localhost")
			time.Sleep(time.Minute)
			if !s.Log.Has("Loaded the renewed") {
				t.Errorf("a renewal by %s was not taken", name)
			}
		}
	})
}

func TestClientsConnectAfterARenewalWithoutIntermediate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		root := tlstest.NewCA(t, "root")
		r1 := root.Intermediate(t, "R1")
		files := newSecret(t, issued{by: r1, below: with(r1)}, root)
		s := servertest.StartReloaded(t, files.in("tls { FILES }"))
		files.renew(issued{by: r1}, "localhost")
		time.Sleep(time.Minute)
		nc, err := virtualtest.Connect(t, s.ClientURL(), nats.Secure(&tls.Config{RootCAs: root.Pool}))
		if err != nil {
			t.Fatal(err)
		}
		nc.Close()
	})
}

func TestRenewalWarnsOfDroppedNames(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := issued{by: tlstest.NewCA(t, "root")}
		files := newSecret(t, c, c.by)
		s := servertest.StartReloaded(t, files.in("tls { FILES }"))
		for _, names := range [][]string{{"localhost", "a.example.com"}, {"localhost", "*.example.com"}, {"*.example.com"}} {
			files.renew(c, names...)
			time.Sleep(time.Minute)
		}
		if s.Log.Count("Loaded the renewed") != 3 || s.Log.Count("no longer valid") != 1 || !s.Log.Has(`no longer valid for ["localhost"]`) {
			t.Error(s.Log.All())
		}
	})
}

// Open routes hide a bad renewal until a server restarts.
func TestServerRejoinsAfterARenewal(t *testing.T) {
	start := func(t *testing.T, files *secret) *servertest.Cluster {
		routes := virtualtest.FreeAddresses(t, 3)
		c := &servertest.Cluster{T: t, Servers: make([]*server.Server, len(routes))}
		for i, r := range routes {
			c.Configs = append(c.Configs, files.in(fmt.Sprintf(`server_name: n%d, listen: "127.0.0.1:-1"
				cluster { name: test, listen: %q, routes: [ "nats://%s" ], tls { FILES } }`, i+1, r, strings.Join(routes, `", "nats://`))))
		}
		c.StartAll()
		return c
	}
	rejoins := func(t *testing.T, c *servertest.Cluster) {
		time.Sleep(2 * time.Minute)
		c.Stop(2)
		c.Start(2)
		basetest.Until(t, "the restarted server has its routes", func() bool { return c.Linked(2) == 2 })
	}
	virtualtest.Case(t, "new authority", func(t *testing.T) {
		old, next := tlstest.NewCA(t, "CA"), tlstest.NewCA(t, "CA")
		files := newSecret(t, issued{by: old}, old)
		c := start(t, files)
		files.renew(issued{by: next}, "localhost")
		files.trust(old, next)
		rejoins(t, c)
		if problem := renewalProblem(c.Servers[0]); problem != "" {
			t.Error(problem)
		}
	})
	// The restarted server cannot dial with such a certificate, but the others still can.
	virtualtest.Case(t, "without clientAuth", func(t *testing.T) {
		ca := tlstest.NewCA(t, "CA")
		files := newSecret(t, issued{by: ca}, ca)
		c := start(t, files)
		files.renew(issued{by: ca, only: serverAuth}, "localhost")
		rejoins(t, c)
		cfg, err := config.Parse(c.Configs[2], "test")
		if err != nil || !strings.Contains(fmt.Sprint(cfg.Warnings), "cluster.tls lacks the extended key usage clientAuth") {
			t.Errorf("weir -t: %v, %v", cfg.Warnings, err)
		}
	})
}

// The console checks a browser's certificate after the handshake, as MQTT over WebSocket does.
func TestAuthoritiesOfClientsAreAddedButNotRemoved(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		own, old, next := tlstest.NewCA(t, "own"), tlstest.NewCA(t, "old"), tlstest.NewCA(t, "next")
		files := newSecret(t, issued{by: own}, old)
		text := files.in(`tls { FILES, verify: true }, http: "127.0.0.1:-1", console: true`)
		s := servertest.StartReloaded(t, text)
		admits := func(when string, want ...*tlstest.CA) {
			t.Helper()
			time.Sleep(30 * time.Second)
			for _, ca := range with(old, next) {
				shown := ca.Client(t, "app")
				nc, err := virtualtest.Connect(t, s.ClientURL(), nats.Secure(&tls.Config{RootCAs: own.Pool, Certificates: []tls.Certificate{shown.Certificate}}))
				nc.Close()
				_, _, atConsole := s.Accounts().MayEnter(account.EntranceConsole, &tls.ConnectionState{PeerCertificates: []*x509.Certificate{shown.Leaf}})
				if ok := slices.Contains(want, ca); ok != (err == nil) || ok != (atConsole == nil) {
					t.Errorf("%s: a client of %s: %v, at the console: %v", when, ca.Cert.Subject, err, atConsole)
				}
			}
		}
		admits("at first", old)
		files.trust()
		files.renew(issued{by: own}, "localhost")
		time.Sleep(time.Minute)
		admits("with an empty file", old)
		if problem := renewalProblem(s.Server); !strings.Contains(problem, "ca.crt") || !s.Log.Has("Loaded the renewed") {
			t.Errorf("with an empty file: %q\n%s", problem, s.Log.All())
		}
		files.trust(next)
		admits("with another authority", old, next)
		s.MustChange(text)
		admits("after a reload", next)
	})
}

func TestRemovedAuthorityEndsWithItsLifetime(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		old := tlstest.NewCA(t, "old")
		time.Sleep(23 * time.Hour)
		next := tlstest.NewCA(t, "next")
		files := newSecret(t, issued{by: next}, old)
		s := servertest.StartReloaded(t, files.in("tls { FILES, verify: true }"))
		files.trust(next)
		time.Sleep(61 * time.Minute)
		if list := s.Monitor().Problemz(monitor.ProblemzOptions{}).Problems; len(list) > 0 {
			t.Errorf("%+v", list)
		}
	})
}
