package server_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// shownSockets is the machine's network, and shows each connection that it makes or accepts.
type shownSockets struct {
	base.Network
	net.Listener
	conns chan net.Conn
}

func (n shownSockets) Listen(address string) (_ net.Listener, err error) {
	n.Listener, err = n.Network.Listen(address)
	return n, err
}

func (n shownSockets) Accept() (net.Conn, error) { return n.show(n.Listener.Accept()) }

func (n shownSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.show(n.Network.Dial(ctx, address))
}

func (n shownSockets) show(conn net.Conn, err error) (net.Conn, error) {
	if err == nil {
		n.conns <- conn
	}
	return conn, err
}

// probedAfter returns after how many idle seconds TCP probes a connection, or 0 for never.
func probedAfter(t *testing.T, conn net.Conn) (seconds int) {
	raw, err := conn.(syscall.Conn).SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			on, _ := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_KEEPALIVE)
			idle, _ := syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE)
			seconds = on * idle
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return seconds
}

// startShown starts a server on real sockets, and returns its connections as they appear.
func startShown(t *testing.T, text string) (*server.Server, chan net.Conn) {
	network := shownSockets{Network: base.SystemNetwork, conns: make(chan net.Conn, 1000)}
	s, _ := startOnNetwork(t, text, func(base.Network) base.Network { return network })
	return s, network.conns
}

// Firewalls forget a connection on which nothing is sent.
func TestTCPProbesOtherServers(t *testing.T) {
	const leaf = "leafnodes { remotes: [{url: '%s'}] }"
	for name, texts := range map[string][2]string{
		"route":     {"cluster { name: c, listen: '%s' }", "cluster { name: c, listen: '127.0.0.1:-1', routes: ['nats://%s'] }"},
		"gateway":   {"gateway { name: a, listen: '%s' }", "gateway { name: b, listen: '127.0.0.1:-1', gateways: [{name: a, url: 'nats://%s'}] }"},
		"leaf node": {"leafnodes { listen: '%s' }", fmt.Sprintf(leaf, "nats-leaf://%s")},
		"WebSocket": {"leafnodes { listen: '127.0.0.1:-1' }, websocket { listen: '%s', no_tls: true }", fmt.Sprintf(leaf, "ws://%s")},
	} {
		t.Run(name, func(t *testing.T) {
			address := virtualtest.FreeAddresses(t, 1)[0]
			a, accepted := startShown(t, fmt.Sprintf(texts[0], address))
			b, dialled := startShown(t, fmt.Sprintf(texts[1], address))
			ends := map[string]net.Conn{"accepted": <-accepted, "dialled": <-dialled}
			sub, err := servertest.Connect(t, a, "").SubscribeSync("x")
			if err != nil {
				t.Fatal(err)
			}
			publisher := servertest.Connect(t, b, "")
			basetest.Until(t, "a message crosses", func() bool {
				n, _, _ := sub.Pending()
				return publisher.Publish("x", nil) == nil && n > 0
			})
			for end, conn := range ends {
				if got := probedAfter(t, conn); got != 15 {
					t.Errorf("the %s connection is probed after %d s", end, got)
				}
			}
		})
	}
}

func TestTCPProbesClientsOnlyIfAsked(t *testing.T) {
	for asked, want := range map[bool]struct{ usual, withoutKeepAlive int }{false: {0, 600}, true: {15, 15}} {
		mqtt := virtualtest.FreeAddresses(t, 1)[0]
		s, sockets := startShown(t, fmt.Sprintf("server_name: s, jetstream: enabled, mqtt { listen: %q }, tcp_keep_alive: %t", mqtt, asked))
		servertest.Connect(t, s, "")
		if got := probedAfter(t, <-sockets); got != want.usual {
			t.Errorf("a client is probed after %d s, want %d", got, want.usual)
		}
		for keepAlive, after := range map[byte]int{120: want.usual, 0: want.withoutKeepAlive} {
			device, socket := virtualtest.Dial(t, mqtt), <-sockets
			defer device.Close()
			basetest.Until(t, "probes before CONNECT", func() bool { return probedAfter(t, socket) == want.withoutKeepAlive })
			fmt.Fprintf(device, "\x10\x0c\x00\x04MQTT\x04\x02\x00%c\x00\x00", keepAlive)
			if _, err := io.ReadFull(device, make([]byte, 4)); err != nil {
				t.Fatal(err)
			}
			if got := probedAfter(t, socket); got != after {
				t.Errorf("a device with a keep-alive of %d s is probed after %d s, want %d", keepAlive, got, after)
			}
		}
	}
}
