package server_test

// These tests cover security advisories of nats-server for which no other test exists.
// docs/developers/following-nats-server.md has the whole list.

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/links/websocket"
	"weir/internal/server/servertest"
)

// answerTo sends text, and returns what arrives before any timeout of a login could end the
// connection. closed means that the server has ended it.
func answerTo(nc net.Conn, text string) (answer string, closed bool) {
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(900 * time.Millisecond))
	io.WriteString(nc, text) // the server may close before it has read all
	read, err := io.ReadAll(nc)
	return string(read), !errors.Is(err, os.ErrDeadlineExceeded)
}

// wantTurnedAway checks that the server closes a connection that begins with a text.
func wantTurnedAway(t *testing.T, s *servertest.Reloaded, nc net.Conn, text string) {
	t.Helper()
	if answer, closed := answerTo(nc, text); !closed || strings.Contains(answer, "PONG") {
		t.Errorf("%.80q to %s gets %q, closed: %v", text, nc.RemoteAddr(), answer, closed)
	}
	if s.Log.Has("goroutine ") {
		t.Fatalf("%.80q causes a panic:\n%s", text, s.Log.All())
	}
}

func dialClientPort(t *testing.T, s *servertest.Reloaded) net.Conn {
	addr, _, _ := s.Addrs()
	return virtualtest.Dial(t, addr.String())
}

func TestConnectChoosesNoAccount(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, `accounts { A { users: [{user: a, password: pw}] }, B {} }`)
		for _, fields := range []string{`"account":"B"`, `"account":"$SYS"`, `"account":"C","new_account":true`} {
			answer, closed := answerTo(dialClientPort(t, s), `CONNECT {"user":"a","pass":"pw",`+fields+"}\r\nSUB i 1\r\nPUB $SYS.REQ.USER.INFO i 0\r\n\r\n")
			if !closed && !strings.Contains(answer, `"account":"A"`) {
				t.Errorf("%s: %s", fields, answer)
			}
		}
	})
}

func TestNoLoginIsSkipped(t *testing.T) {
	for name, text := range map[string]string{
		"system account":  `accounts { $SYS { users: [{user: sys, password: pw}] } }, authorization { users: [{user: u, password: pw}] }`,
		"connection type": `no_auth_user: u, authorization { users: [{user: u, password: pw, allowed_connection_types: [WEBSOCKET]}] }`,
		"proxy":           `no_auth_user: u, authorization { users: [{user: u, password: pw, proxy_required: true}] }`,
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := servertest.StartReloaded(t, text)
			for _, first := range []string{"", "CONNECT {}\r\n", "SUB a 1\r\n", "PUB a 0\r\n\r\n"} {
				wantTurnedAway(t, s, dialClientPort(t, s), first+"PING\r\n")
			}
		})
	}
}

func TestServersLogInDespiteNoAuthUser(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		at := virtualtest.FreeAddresses(t, 3)
		s := servertest.StartReloaded(t, fmt.Sprintf(`no_auth_user: u, authorization { users: [{user: u, password: pw}] }
			cluster { name: c, listen: %q, %[4]s }, gateway { name: c, listen: %[2]q, %[4]s }, leafnodes { listen: %[3]q, %[4]s }`,
			at[0], at[1], at[2], "authorization { user: server, password: pw }"))
		sub := servertest.Subscribe(t, s.User("u"), "a", "")
		const compressed = `INFO {"compression":"s2_fast"}` + "\r\n"
		for _, address := range at {
			for _, first := range []string{
				"", "CONNECT {}\r\n", "RMSG $G a 0\r\n\r\n", "LMSG a 0\r\n\r\n", "LS+ a\r\n", "INFO null\r\n",
				"INFO {}\r\nINFO {}\r\n", compressed + compressed, compressed + "LS+ a\r\n",
			} {
				wantTurnedAway(t, s, virtualtest.Dial(t, address), first+strings.Repeat("PING\r\n", 10))
			}
		}
		if m, err := sub.NextMsg(time.Second); err == nil {
			t.Errorf("a client gets %v", m)
		}
	})
}

func TestInputBeforeALoginIsBounded(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, `jetstream: enabled, authorization { token: pw }, mqtt { listen: "127.0.0.1:-1" }
			websocket { listen: "127.0.0.1:-1", no_tls: true, compression: true }`)
		to := &url.URL{Scheme: "ws", Host: s.WebSocketAddr().String()}
		for _, compress := range []bool{false, true} {
			ws, err := websocket.Client(virtualtest.Dial(t, to.Host), to, websocket.Wishes{Compression: compress})
			if err != nil {
				t.Fatal(err)
			}
			wantTurnedAway(t, s, ws, "CONNECT "+strings.Repeat("x", 2<<20))
		}
		wantTurnedAway(t, s, virtualtest.Dial(t, s.MQTTAddr().String()), "\x10\x80\x80\x80\x01") // a CONNECT of 2 MiB
	})
}

func TestMalformedTokensAreRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		system, a := o.SystemAccount(), o.Account("A")
		s := servertest.StartReloaded(t, o.Config(system, a))
		short := func(kind nkeys.PrefixByte) string {
			key, err := nkeys.Encode(kind, nkeys.AlgEd25519, []byte("short"))
			if err != nil {
				t.Fatal(err)
			}
			return string(key)
		}
		encode := base64.RawURLEncoding.EncodeToString
		for _, c := range []struct{ issuer, subject, claims string }{
			{short(nkeys.PrefixByteAccount), a.User("u").Public, `{"type":"user","version":2}`},
			{a.Public, short(nkeys.PrefixByteUser), `{"type":"user","version":2}`},
			{a.Public, a.User("u").Public, `null`},
			{a.Public, a.User("u").Public, `{"type":"user","version":2,"times":[null],"pub":null}`},
			{a.Public, a.Public, `{"type":"account","version":2,"imports":[null],"exports":[null]}`},
		} {
			token := encode([]byte(`{"typ":"JWT","alg":"ed25519-nkey"}`)) + "." + encode(fmt.Appendf(nil, `{"iss":%q,"sub":%q,"nats":%s}`, c.issuer, c.subject, c.claims))
			signature, err := a.Sign([]byte(token))
			if err != nil {
				t.Fatal(err)
			}
			wantTurnedAway(t, s, dialClientPort(t, s), fmt.Sprintf(`CONNECT {"jwt":"%s.%s","sig":"%[2]s"}`+"\r\nPING\r\n", token, encode(signature)))
		}
	})
}

func TestCycleOfSignedImportsEnds(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		ring := []*operatortest.Account{o.Account("A"), o.Account("B"), o.Account("C")}
		for i, a := range ring {
			for _, kind := range []jwt.ExportType{jwt.Service, jwt.Stream} {
				a.Claims.Exports.Add(&jwt.Export{Subject: "round.*", Type: kind})
				a.Claims.Imports.Add(&jwt.Import{Subject: "round.*", Type: kind, Account: ring[(i+1)%len(ring)].Public})
			}
		}
		x := servertest.StartOperated(t, o, "", ring...)
		for _, a := range ring {
			nc := x.Connect(a.User("u"))
			servertest.ServeText(t, nc, "round.a", "served")
			if got := servertest.Request(nc, "round.a"); got != "served" || !servertest.Flushed(nc) {
				t.Errorf("the answer is %q", got)
			}
		}
	})
}

func TestPushedAccountNamesNoPath(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o, root := operatortest.NewOperator(t), t.TempDir()
		system := o.SystemAccount()
		s := servertest.StartReloaded(t, o.ConfigWith(fmt.Sprintf("{type: full, dir: %q}", filepath.Join(root, "accounts")), system))
		admin, err := virtualtest.Connect(t, s.ClientURL(), servertest.UserOption(system.User("admin")))
		if err != nil {
			t.Fatal(err)
		}
		defer admin.Close()
		claims := jwt.NewGenericClaims("../outside")
		claims.Data["type"] = jwt.AccountClaim
		token, err := claims.Encode(o.KeyPair)
		if err != nil {
			t.Fatal(err)
		}
		answer, err := admin.Request("$SYS.REQ.CLAIMS.UPDATE", []byte(token), time.Second)
		if err != nil || !bytes.Contains(answer.Data, []byte("is not a valid account ID")) {
			t.Errorf("the account is not refused: %v", err)
		}
		if files, err := os.ReadDir(root); err != nil || len(files) != 1 {
			t.Errorf("the server has written %v, %v", files, err)
		}
	})
}

func TestTenantManagesNoOtherAccount(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("S", 1)
		r.Publish("S.a", 1)
		leader, tenant := r.Info("S").Cluster.Leader, r.As(t, "lim", 0)
		for request, body := range map[string]string{
			"ACCOUNT.PURGE.APP": "", "META.LEADER.STEPDOWN": "", "SERVER.REMOVE": `{"peer":"` + leader + `"}`,
			"ACCOUNT.STREAM.MOVE.APP.S": `{"server":"` + leader + `"}`, "ACCOUNT.STREAM.CANCEL_MOVE.APP.S": "",
		} {
			if m, err := tenant.Request("$JS.API."+request, []byte(body), 2*time.Second); err == nil && servertest.Parse(t, m).Error == nil {
				t.Errorf("%s: %s", request, m.Data)
			}
		}
		if info := r.Info("S"); info.State.Msgs != 1 || info.Cluster.Leader != leader {
			t.Errorf("the stream is %+v", info)
		}
	})
}

func TestNegativeReplicasAreRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Refused(r.App, "STREAM.CREATE.S", `{"name":"S","num_replicas":-1}`, 10133)
		r.Stream("S", 1)
		r.Refused(r.App, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","num_replicas":-1}}`, 10133)
	})
}

func TestDenyRulesHoldForEverySubscription(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, `authorization { users: [{user: all, password: pw}
			{user: some, password: pw, permissions: {subscribe: {deny: ["*.secret", "a.* slow"]}}}] }`)
		all, some := s.User("all"), s.User("some")
		member := servertest.Subscribe(t, all, "a.secret", "q")
		var denied []*nats.Subscription
		for _, subj := range []string{"a.secret", "a.*", ">"} {
			denied = append(denied, servertest.Subscribe(t, some, subj, ""), servertest.Subscribe(t, some, subj, "q"))
		}
		for range 20 {
			all.Publish("a.secret", nil)
			if _, err := member.NextMsg(time.Second); err != nil {
				t.Fatalf("the permitted member of the group: %v", err)
			}
		}
		for _, sub := range denied {
			if _, err := sub.NextMsg(time.Second); err == nil {
				t.Errorf("%s in group %q gets a denied message", sub.Subject, sub.Queue)
			}
		}
	})
}

func TestPagesOfAnySize(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, consoleAccounts)
		app, sys := s.User("app"), s.User("sys")
		mustAPI(t, app, "STREAM.CREATE.S", `{"name":"S"}`)
		mustAPI(t, app, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c"}}`)
		requests := map[string]*nats.Conn{"$SYS.REQ.ACCOUNT.PING.CONNZ": app, "$JS.API.STREAM.LIST": app, "$JS.API.CONSUMER.LIST.S": app}
		for _, name := range strings.Fields("CONNZ SUBSZ JSZ STREAMZ CONSUMERZ EVENTZ TRENDZ") {
			requests["$SYS.REQ.SERVER.PING."+name] = sys
		}
		for subj, nc := range requests {
			for _, page := range [][2]int{{1, math.MaxInt}, {math.MaxInt, 1}, {math.MaxInt, math.MaxInt}, {math.MinInt, -1}} {
				body := fmt.Sprintf(`{"offset":%d,"limit":%d,"subscriptions":true,"accounts":true}`, page[0], page[1])
				if strings.HasPrefix(subj, "$JS.") {
					body = fmt.Sprintf(`{"offset":%d}`, page[0])
				}
				if _, err := nc.Request(subj, []byte(body), time.Second); err != nil || s.Log.Has("goroutine ") {
					t.Fatalf("%s %s: %v\n%s", subj, body, err, s.Log.All())
				}
			}
		}
	})
}

func TestDevicesReachNoInternalSubjects(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, `jetstream: enabled, mqtt { listen: "127.0.0.1:-1" }, authorization { users: [
			{user: all, password: pw}, {user: some, password: pw, permissions: {publish: "own.>", subscribe: "own.>"}}] }`)
		connect := func(id, user string) *mqtttest.Client {
			return mqtttest.Dial(t, s.MQTTAddr()).Connect(mqtttest.Connect{ID: id, User: user, Password: "pw"})
		}
		device := connect("device", "all").Want("CONNACK 0").Subscribe(1, "1doors").Want("SUBACK 1 [1]")
		for i, filter := range []string{"$MQTT/#", "$MQTT/msgs/doors", "$MQTT/sub/#", "$MQTT/deliver/pubrel/#", "own/a\tb", "own/a\r\nPING"} {
			if got := connect(fmt.Sprint("c", i), "some").Want("CONNACK 0").Subscribe(1, "0"+filter).Next(); got != "SUBACK 1 [128]" && got != "closed" {
				t.Errorf("filter %q: %s", filter, got)
			}
		}
		connect("publisher", "some").Want("CONNACK 0").Pub("$MQTT/msgs/doors", "open", 1).Next()
		for _, id := range []string{"*", ">", "device.>", "device ", "device\r\n", "DEVICE"} {
			if got := connect(id, "some").Next(); strings.Contains(got, "present") {
				t.Errorf("client id %q: %s", id, got)
			}
		}
		time.Sleep(time.Second)
		device.Ping().Want("PINGRESP")
	})
}

// oneSession offers the last TLS session to every listener.
type oneSession struct{ state *tls.ClientSessionState }

func (c *oneSession) Get(string) (*tls.ClientSessionState, bool) { return c.state, c.state != nil }
func (c *oneSession) Put(_ string, s *tls.ClientSessionState)    { c.state = s }

func TestTLSSessionOpensNoOtherListener(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		ca, other := tlstest.NewCA(t, "clients"), tlstest.NewCA(t, "browsers")
		cert := ca.Server(t)
		both := fmt.Sprintf("cert_file: %q, key_file: %q, verify: true", cert.CertFile, cert.KeyFile)
		s := servertest.StartReloaded(t, fmt.Sprintf(`tls { %s, ca_file: %q }, websocket { listen: "127.0.0.1:-1", tls { %[1]s, ca_file: %[3]q } }`, both, ca.File, other.File))
		secure := nats.Secure(&tls.Config{RootCAs: ca.Pool, Certificates: []tls.Certificate{ca.Client(t, "u").Certificate}, ClientSessionCache: &oneSession{}})
		for i, address := range []string{s.ClientURL(), "wss://" + s.WebSocketAddr().String()} {
			nc, err := virtualtest.Connect(t, address, secure)
			if (err == nil) != (i == 0) {
				t.Errorf("%s: %v", address, err)
			}
			nc.Close()
		}
	})
}
