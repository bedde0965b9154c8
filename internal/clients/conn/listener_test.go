package conn

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// certificate returns the TLS configurations of a server at 127.0.0.1 and of a client that trusts
// it.
func certificate(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	ca := tlstest.NewCA(t, "ca")
	return &tls.Config{Certificates: []tls.Certificate{ca.Server(t).Certificate}}, &tls.Config{RootCAs: ca.Pool}
}

// upgrade switches the connection to TLS for the rest of the handshake.
func upgrade(h *Handshake, config *tls.Config) error {
	nc := tls.Server(h.Conn, config)
	if err := nc.Handshake(); err != nil {
		return fmt.Errorf("TLS handshake error: %w", err)
	}
	state := nc.ConnectionState()
	h.Conn, h.TLS = nc, &state
	return nil
}

// upgradeAfterInfo sends INFO and then starts TLS, which is the order that clients expect by
// default.
func upgradeAfterInfo(h *Handshake, config *tls.Config) error {
	if err := h.SendInfo(); err != nil {
		return err
	}
	return upgrade(h, config)
}

// unread is a connection that returns the bytes in first before it reads more.
type unread struct {
	net.Conn
	first []byte
}

func (u *unread) Read(b []byte) (int, error) {
	if len(u.first) == 0 {
		return u.Conn.Read(b)
	}
	n := copy(b, u.first)
	u.first = u.first[n:]
	return n, nil
}

// firstByte waits up to d for the client's first byte, leaves the byte unread, and reports whether
// it arrived in time.
func firstByte(h *Handshake, d time.Duration) (byte, bool, error) {
	h.Conn.SetReadDeadline(base.SystemClock.Now().Add(d))
	defer h.Conn.SetReadDeadline(h.Deadline)
	first := make([]byte, 1)
	n, err := h.Conn.Read(first)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return 0, false, nil
	}
	h.Conn = &unread{h.Conn, first[:n]}
	return first[0], true, err
}

// listen adds a listener and returns its address.
func (h *harness) listen(t *testing.T, l Listener) string {
	t.Helper()
	l.Host, l.ClientType = "127.0.0.1", clientTypeNATS
	return must[net.Addr](t)(h.Listen(l)).String()
}

// TestHandshakes runs stock clients against the ways in which TLS may begin.
func TestHandshakes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, config.Default(), nil)
		server, client := certificate(t)
		const recordTypeHandshake = 0x16
		encrypted := []nats.Option{nats.Secure(client)}
		encryptedFirst := []nats.Option{nats.Secure(client), nats.TLSHandshakeFirst()}
		for name, c := range map[string]struct {
			handshake func(*Handshake) error
			clients   [][]nats.Option
		}{
			"after INFO":  {func(h *Handshake) error { return upgradeAfterInfo(h, server) }, [][]nats.Option{encrypted}},
			"before INFO": {func(h *Handshake) error { return upgrade(h, server) }, [][]nats.Option{encryptedFirst}},
			"before INFO, or after it for clients that wait": {
				func(h *Handshake) error {
					_, began, err := firstByte(h, 50*time.Millisecond)
					switch {
					case err != nil:
						return err
					case began:
						return upgrade(h, server)
					}
					return upgradeAfterInfo(h, server)
				}, [][]nats.Option{encrypted, encryptedFirst},
			},
			"if the client wants it": {
				func(h *Handshake) error {
					if err := h.SendInfo(); err != nil {
						return err
					}
					if first, _, err := firstByte(h, basetest.Patience); err != nil || first != recordTypeHandshake {
						return err
					}
					return upgrade(h, server)
				}, [][]nats.Option{encrypted, nil},
			},
		} {
			virtualtest.Step(t, name, func() {
				at := h.listen(t, Listener{
					Handshake: c.handshake, HandshakeTimeout: basetest.Patience,
					Info: func(i *wire.Info, _ net.Addr) { i.TLSAvailable = true },
				})
				for _, options := range c.clients {
					nc := must[*nats.Conn](t)(virtualtest.Connect(t, "nats://"+at, options...))
					defer nc.Close()
					sub := must[*nats.Subscription](t)(nc.SubscribeSync("a"))
					data := strings.Repeat("x", 300_000)
					nc.Publish("a", []byte(data))
					if m := must[*nats.Msg](t)(sub.NextMsg(basetest.Patience)); string(m.Data) != data {
						t.Errorf("got %d bytes", len(m.Data))
					}
					id := must[uint64](t)(nc.GetClientID())
					h.mu.Lock()
					state := h.connections[id].tls
					h.mu.Unlock()
					if _, err := nc.TLSConnectionState(); (err == nil) != (state != nil) {
						t.Errorf("client: %v, server: %v", err, state)
					}
				}
			})
		}
	})
}

// stuckListener returns a listener whose handshake blocks until the client sends a byte.
func stuckListener(timeout time.Duration) *Listener {
	return &Listener{
		ClientType: clientTypeNATS, HandshakeTimeout: timeout,
		Handshake: func(h *Handshake) error {
			_, err := h.Conn.Read(make([]byte, 1))
			return err
		},
	}
}

// A hanging handshake does not block other clients, but it counts against max_connections until it
// times out.
func TestHandshakeHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, config.Default(), base.NopLogger{}, func(c *Config) { c.Limits.MaxConnections = 2 })
		ours, theirs := net.Pipe()
		defer theirs.Close()
		s.admit(stuckListener(time.Minute), ours)
		greeted(t, must[net.Conn](t)(s.InProcessConn())).expect(plainConnect+"PING\r\n", "PONG")
		if all := s.Connections(); len(all) != 2 || s.Stats().Connections != 2 {
			t.Errorf("%d connections", len(all))
		}
		greeted(t, must[net.Conn](t)(s.InProcessConn())).expect("", "-ERR 'maximum connections exceeded'", "EOF")
		time.Sleep(time.Minute)
		synctest.Wait()
		closed := s.ClosedConnections()
		if last := closed[len(closed)-1]; last.Reason != ReasonTLSHandshake || last.Stop.Sub(last.Start) != time.Minute {
			t.Errorf("%+v", last)
		}
		greeted(t, must[net.Conn](t)(s.InProcessConn())).expect(plainConnect+"PING\r\n", "PONG")
		s.Shutdown()
	})
}

// A hanging handshake ends when the server shuts down or drains, and when the connection is kicked.
func TestHandshakeIsInterrupted(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(t *testing.T, s *Server)
		want Reason
	}{
		"shutdown": {func(_ *testing.T, s *Server) { s.Shutdown() }, ReasonServerShutdown},
		"kick":     {func(_ *testing.T, s *Server) { s.Kick(1) }, ReasonKicked},
		"lame duck": {func(t *testing.T, s *Server) {
			if err := s.LameDuck(t.Context(), time.Second, 2*time.Second, Leaving.End); err != nil {
				t.Error(err)
			}
		}, ReasonServerShutdown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, config.Default(), base.NopLogger{}, nil)
				ours, theirs := net.Pipe()
				s.admit(stuckListener(time.Hour), ours)
				synctest.Wait()
				begun := time.Now()
				c.end(t, s)
				if _, err := theirs.Read(make([]byte, 1)); err != io.EOF {
					t.Errorf("the client reads %v", err)
				}
				synctest.Wait()
				if closed := s.ClosedConnections(); len(closed) != 1 || closed[0].Reason != c.want {
					t.Errorf("closed: %+v", closed)
				}
				if d := time.Since(begun); d > time.Second {
					t.Errorf("it took %v", d)
				}
			})
		})
	}
}

// A client that exceeds max_connections receives the error right after INFO, with or without TLS.
func TestRefusedDuringHandshake(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, config.Default(), func(c *Config) { c.Limits.MaxConnections = 0 })
		server, client := certificate(t)
		client.ServerName = "127.0.0.1"
		dial := func(handshake func(*Handshake) error) net.Conn {
			at := h.listen(t, Listener{Handshake: handshake, HandshakeTimeout: basetest.Patience})
			return virtualtest.Dial(t, at)
		}
		inClear := dial(func(h *Handshake) error { return upgradeAfterInfo(h, server) })
		greeted(t, inClear).expect("", "-ERR 'maximum connections exceeded'", "EOF")
		encrypted := tls.Client(dial(func(h *Handshake) error { return upgrade(h, server) }), client)
		greeted(t, encrypted).expect("", "-ERR 'maximum connections exceeded'", "EOF")
	})
}

// from is a connection that came through a proxy.
type from struct {
	net.Conn
	client net.TCPAddr
}

func (f *from) RemoteAddr() net.Addr { return &f.client }

// TestHandshakeTellsTheAddress checks that monitoring shows the client address that a proxy
// reports.
func TestHandshakeTellsTheAddress(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, config.Default(), nil)
		at := h.listen(t, Listener{Handshake: func(h *Handshake) error {
			h.Conn = &from{h.Conn, net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 77}}
			return nil
		}})
		greeted(t, virtualtest.Dial(t, at)).expect(plainConnect+"PING\r\n", "PONG")
		if c := h.Connections()[0]; c.IP != "192.0.2.7" || c.Port != 77 {
			t.Errorf("%+v", c)
		}
	})
}

// An encrypted client that does not read delays a shutdown no more than any other.
func TestShutdownWithStuckEncryptedClient(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, config.Default(), func(c *Config) { c.Limits.NoFastProducerStall = true })
		server, client := certificate(t)
		client.ServerName = "127.0.0.1"
		at := h.listen(t, Listener{Handshake: func(h *Handshake) error { return upgrade(h, server) }, HandshakeTimeout: basetest.Patience})
		stuck := greeted(t, tls.Client(virtualtest.Dial(t, at), client))
		stuck.expect(plainConnect+"SUB a 1\r\nPING\r\n", "PONG")
		pub := h.connect(t, nats.NoReconnect())
		for range 128 {
			pub.Publish("a", make([]byte, 64<<10))
		}
		if err := pub.Flush(); err != nil {
			t.Fatal(err)
		}
		begun := base.SystemClock.Now()
		h.Shutdown()
		if d := base.SystemClock.Now().Sub(begun); d > h.cfg().Limits.WriteDeadline/2 {
			t.Errorf("it took %v", d)
		}
	})
}

// The servers of a cluster start with different client IDs, so a client that moves to another
// server gets another ID. A standalone server starts with 1.
func TestNumbersOfClients(t *testing.T) {
	first := func(c Config) uint64 {
		s := NewServer(c, nil, router.New(1), base.NopLogger{}, base.SystemClock)
		defer s.Shutdown()
		return s.NextID()
	}
	if id := first(Config{ServerID: "NA"}); id != 1 {
		t.Errorf("the first number is %d", id)
	}
	if a, b := first(Config{ServerID: "NA", Cluster: "C"}), first(Config{ServerID: "NB", Cluster: "C"}); a == b {
		t.Errorf("both servers begin with %d", a)
	}
}

// TestStatsDuringHandshakes reads the statistics while handshakes switch connections to another
// protocol.
func TestStatsDuringHandshakes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		h := startServer(t, config.Default(), nil)
		at := h.listen(t, Listener{Handshake: func(h *Handshake) error {
			h.Protocol = &Listener{ClientType: clientTypeNATS}
			return nil
		}})
		for range 50 {
			nc := virtualtest.Dial(t, at)
			defer nc.Close()
			if n := h.Stats().Consoles; n != 0 {
				t.Errorf("%d logins of the console", n)
			}
		}
	})
}
