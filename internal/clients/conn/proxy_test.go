package conn

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
)

const clientHeader = "PROXY TCP4 192.0.2.7 192.0.2.1 77 4222\r\n"

// proxyDialer connects as a proxy does: its header goes out before anything else.
type proxyDialer struct {
	t      *testing.T
	header string
}

func (d proxyDialer) Dial(network, address string) (net.Conn, error) {
	nc, err := virtualtest.Dialer(d.t).Dial(network, address)
	if err == nil {
		_, err = nc.Write([]byte(d.header))
	}
	return nc, err
}

func TestProxyTellsTheAddressOfItsClient(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		v2 := func(text string) string { return "\r\n\r\n\x00\r\nQUIT\n" + text }
		s := startServer(t, config.Default(), func(c *Config) { c.ProxyProtocol = true })
		for _, c := range []struct{ name, header, want string }{
			{"version 1", clientHeader, "192.0.2.7:77"},
			{"version 1, IPv6", "PROXY TCP6 2001:db8::1 ::1 77 4222\r\n", "2001:db8::1:77"},
			{"version 2", v2("\x21\x11\x00\x0c\xc0\x00\x02\x07\x7f\x00\x00\x01\x00\x4d\x10\x7e"), "192.0.2.7:77"},
			{"unknown", "PROXY UNKNOWN\r\n", ""},
			{"the proxy itself", v2("\x20\x00\x00\x00"), ""},
			{"no header", "", ""},
		} {
			nc := virtualtest.Dial(t, s.Addr().String())
			client := greeted(t, nc)
			client.send(c.header)
			client.expect(plainConnect+"PING\r\n", "PONG")
			if c.want == "" {
				c.want = nc.LocalAddr().String()
			}
			open := s.Connections()
			if last := open[len(open)-1]; fmt.Sprintf("%s:%d", last.IP, last.Port) != c.want {
				t.Errorf("%s: %s:%d", c.name, last.IP, last.Port)
			}
		}
	})
}

// A client without a proxy may begin with the same letter as a PROXY header and loses no bytes.
func TestClientWithoutProxyMayBeginWithAnything(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startServer(t, config.Default(), func(c *Config) { c.ProxyProtocol = true })
		for _, parts := range [][]string{{"PING\r\n"}, {"P", "ING\r\n"}} {
			client := s.raw(t)
			for _, part := range parts {
				client.send(part)
			}
			client.expect("", "PONG")
		}
	})
}

// A header may be longer than a packet, and come in several.
func TestProxyHeaderInParts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		addresses := "\xc0\x00\x02\x07\x7f\x00\x00\x01\x00\x4d\x10\x7e"
		largest := "\r\n\r\n\x00\r\nQUIT\n\x21\x11\xff\xff" + addresses + "\x04\xff\xf0" + strings.Repeat("x", 0xfff0)
		for _, header := range []string{clientHeader, largest} {
			reader := bufio.NewReader(iotest.OneByteReader(strings.NewReader(header + "PING")))
			if found, err := beginsWithHeader(reader); !found || err != nil {
				t.Fatal(found, err)
			}
			h, err := readHeader(reader)
			if err != nil {
				t.Errorf("%d bytes: %v", len(header), err)
				continue
			}
			if rest := must[[]byte](t)(io.ReadAll(reader)); h.SourceAddr.String() != "192.0.2.7:77" || string(rest) != "PING" {
				t.Errorf("%d bytes: %s, then %q", len(header), h.SourceAddr, rest)
			}
		}
	})
}

func TestBrokenProxyHeaderEndsTheConnection(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		log := &traceLog{}
		s := startServerWithLog(t, config.Default(), log, func(c *Config) { c.ProxyProtocol = true })
		for _, header := range []string{
			"PROXY TCP4 192.0.2.7\r\n", "PROXY TCP4 192.0.2.7 x 1 2\r\n", "\r\n\r\n\x00\r\nQUIT\n\x21\x12\x00\x0c\xc0\x00\x02\x07\x7f\x00\x00\x01\x00\x4d\x10\x7e",
		} {
			client := s.raw(t)
			client.send(header)
			client.expect("", "EOF")
			basetest.Until(t, "the connection to be closed", func() bool { return len(s.Connections()) == 0 })
		}
		if want := "Error reading PROXY protocol header from 127.0.0.1:"; !log.has(want) {
			t.Errorf("no %q in the log", want)
		}
	})
}

func TestProxyHeaderComesBeforeTLS(t *testing.T) {
	for name, edit := range map[string]func(*config.TLS){
		"after INFO":  nil,
		"before INFO": func(b *config.TLS) { b.HandshakeFirst = true },
		"either":      func(b *config.TLS) { b.HandshakeFirst, b.HandshakeFallback = true, time.Millisecond },
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startTLS(t, "", edit, func(c *Config) { c.ProxyProtocol = true })
			options := []nats.Option{nats.Secure(s.config()), nats.SetCustomDialer(proxyDialer{t, clientHeader})}
			if name == "before INFO" {
				options = append(options, nats.TLSHandshakeFirst())
			}
			s.connect(t, options...)
			if c := s.Connections()[0]; c.IP != "192.0.2.7" || c.TLSVersion == "" {
				t.Errorf("%+v", c)
			}
		})
	}
}

func TestTrustedProxies(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		trusted, stranger := must[nkeys.KeyPair](t)(nkeys.CreateAccount(nkeys.AlgEd25519)), must[nkeys.KeyPair](t)(nkeys.CreateAccount(nkeys.AlgEd25519))
		key := must[string](t)(trusted.PublicKey())
		const users = `authorization { users: [ {user: edge, password: p, proxy_required: true}, {user: any, password: p} ] }`
		accounts, err := config.Parse(users+"\nproxies { trusted: [ {key: "+key+"} ] }", "")
		if err != nil {
			t.Fatal(err)
		}
		s := startServer(t, accounts, nil)
		for _, c := range []struct {
			user  string
			proxy nkeys.KeyPair
			want  Reason // empty: the client may connect
		}{
			{"any", nil, ""}, {"edge", nil, ReasonProxyRequired}, {"edge", trusted, ""}, {"any", stranger, ReasonProxyNotTrusted},
		} {
			nc := virtualtest.Dial(t, s.Addr().String())
			defer nc.Close()
			info, sig := infoOf(t, nc), ""
			if c.proxy != nil {
				sig = base64.RawURLEncoding.EncodeToString(must[[]byte](t)(c.proxy.Sign([]byte(info.Nonce))))
			}
			fmt.Fprintf(nc, `CONNECT {"verbose":false,"user":%q,"pass":"p","proxy_sig":%q}`+"\r\nPING\r\n", c.user, sig)
			answer := make([]byte, 100)
			nc.SetReadDeadline(base.SystemClock.Now().Add(basetest.Patience))
			n := must[int](t)(nc.Read(answer))
			if text := string(answer[:n]); (text == "PONG\r\n") != (c.want == "") {
				t.Errorf("%s: %q", c.user, text)
			}
			if c.want != "" {
				nc.Close()
				basetest.Until(t, "the connection to be closed", func() bool {
					closed := s.ClosedConnections()
					return len(closed) > 0 && closed[len(closed)-1].Reason == c.want
				})
			}
		}
		open := s.Connections()
		if open[0].Proxy != nil || open[1].Proxy == nil || open[1].Proxy.Key != key {
			t.Errorf("proxies: %v, %v", open[0].Proxy, open[1].Proxy)
		}
		// When a proxy stops being trusted, the clients that connected through it are disconnected.
		accounts.TrustedProxies = nil
		if err := s.registry.Update(accounts); err != nil {
			t.Fatal(err)
		}
		s.Recheck()
		basetest.Until(t, "the client to be closed", func() bool {
			closed := s.ClosedConnections()
			return len(s.Connections()) == 1 && closed[len(closed)-1].Reason == ReasonProxyNotTrusted
		})
	})
}
