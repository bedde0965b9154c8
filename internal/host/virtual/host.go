package virtual

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"weir/internal/base"
)

// Loopback is the address of hosts that share one machine, as the servers of most tests do. Unlike
// on real machines, every host can reach a listener on it.
var Loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Host is one process on the network, from its start until Kill or LosePower.
type Host struct {
	network *Network
	name    string
	ip      netip.Addr
	clock   Clock
	dead    bool
}

var _ base.Network = (*Host)(nil)

// NewHost starts a host, whose name resolves to its IP address. If an earlier host of the same name
// has lost power, the connections that others still have to it are reset now.
func (n *Network) NewHost(name string, ip netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ips[strings.ToLower(name)] = ip
	for c := range n.conns {
		if remote := c.peer.host; remote.name == name && remote.dead {
			c.in.reset()
			c.out.reset()
		}
	}
	return &Host{network: n, name: name, ip: ip}
}

// Name is the name that NewHost got.
func (h *Host) Name() string { return h.name }

// Clock is the host's clock. Suspending it suspends the host.
func (h *Host) Clock() *Clock { return &h.clock }

// Kill ends the host like a process that is killed: data that is under way is lost, and the other
// ends of its connections are told. Its goroutines go on, but cannot reach anybody.
func (h *Host) Kill() { h.end(true) }

// LosePower is like Kill, but the other ends notice nothing until the next host of the same name
// starts.
func (h *Host) LosePower() { h.end(false) }

func (h *Host) end(tell bool) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	h.dead = true
	for c := range n.conns {
		if c.host == h {
			c.die(tell)
		}
	}
	for _, l := range n.listeners {
		if l.host == h {
			l.close()
		}
	}
}

// OwnIPs implements base.Network.
func (h *Host) OwnIPs() ([]net.IP, error) { return []net.IP{h.ip.AsSlice()}, nil }

// LookupHost implements base.Network.
func (h *Host) LookupHost(_ context.Context, name string) ([]string, error) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	ip, err := h.lookUp(name)
	if err != nil {
		return nil, err
	}
	return []string{ip.String()}, nil
}

func (h *Host) lookUp(name string) (netip.Addr, error) {
	if name == "" {
		return netip.IPv4Unspecified(), nil
	}
	if ip, err := netip.ParseAddr(name); err == nil {
		return ip, nil
	}
	if ip, ok := h.network.ips[strings.ToLower(name)]; ok {
		return ip, nil
	}
	return netip.Addr{}, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// resolve parses "host:port".
func (h *Host) resolve(address string) (netip.AddrPort, error) {
	name, digits, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: digits}
	}
	ip, err := h.lookUp(name)
	return netip.AddrPortFrom(ip, uint16(port)), err
}

// specify replaces the unspecified IP address with that of the host.
func (h *Host) specify(address netip.AddrPort) netip.AddrPort {
	if address.Addr().IsUnspecified() {
		return netip.AddrPortFrom(h.ip, address.Port())
	}
	return address
}

// Listen implements base.Network.
func (h *Host) Listen(address string) (net.Listener, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	at, err := h.resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	for chosen := at.Port() == 0; chosen; chosen = n.listeners[h.specify(at)] != nil {
		at = netip.AddrPortFrom(at.Addr(), n.freePort())
	}
	bound := h.specify(at)
	switch {
	case h.dead || bound.Addr() != h.ip && !bound.Addr().IsLoopback():
		return nil, systemError("listen", "bind", at, syscall.EADDRNOTAVAIL)
	case n.listeners[bound] != nil:
		return nil, systemError("listen", "bind", at, syscall.EADDRINUSE)
	}
	l := &listener{host: h, addr: at, bound: bound}
	l.changed.L = &n.mu
	n.listeners[bound] = l
	return l, nil
}

// dialAgain is the time after which a connection is tried again while its direction is cut.
const dialAgain = 100 * time.Millisecond

// Dial implements base.Network. It takes a round trip, and waits while either direction is cut.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	return h.dial(ctx, address, false)
}

// DialFrom implements base.Network. A host has only one address.
func (h *Host) DialFrom(ctx context.Context, source netip.Addr, address string) (net.Conn, error) {
	if source != h.ip {
		return nil, systemError("dial", "bind", netip.AddrPortFrom(source, 0), syscall.EADDRNOTAVAIL)
	}
	return h.Dial(ctx, address)
}

// DialAtOnce is Dial without latency for the connection and for the handshake that follows it. The
// stock client needs that in virtual time: it holds a mutex while it reconnects, and time does not
// pass while another goroutine waits for that mutex. It holds the mutex while it writes, too, so
// its writes get a large buffer.
func (h *Host) DialAtOnce(ctx context.Context, address string) (net.Conn, error) {
	return h.dial(ctx, address, true)
}

func (h *Host) dial(ctx context.Context, address string, atOnce bool) (net.Conn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	h.clock.await(&n.mu)
	to, err := h.resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	to = h.specify(to)
	name := n.hostAt(to)
	out, back := direction{h.name, name}, direction{name, h.name}
	wait := n.latency(out) + n.latency(back)
	if atOnce {
		wait = 0
	}
	for ; wait > 0 || n.faults[out].cut || n.faults[back].cut; wait = 0 {
		n.mu.Unlock()
		waited := base.Sleep(base.SystemClock, cmp.Or(wait, dialAgain), ctx.Done())
		n.mu.Lock()
		if !waited {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: ctx.Err()}
		}
	}
	l := n.listeners[to]
	if l == nil || h.dead {
		return nil, systemError("dial", "connect", to, syscall.ECONNREFUSED)
	}
	dialled, accepted := connect(h, netip.AddrPortFrom(h.ip, n.freePort()), l.host, to)
	if atOnce {
		dialled.in.beginHandshake()
		dialled.out.beginHandshake()
		dialled.out.room = maxBufferedAtOnce
	}
	l.backlog = append(l.backlog, accepted)
	l.changed.Signal()
	return dialled, nil
}

// hostAt is the name of the host that has an address. It is empty if that is not known.
func (n *Network) hostAt(address netip.AddrPort) string {
	if l := n.listeners[address]; l != nil {
		return l.host.name
	}
	for name, ip := range n.ips {
		if ip == address.Addr() && !ip.IsLoopback() {
			return name
		}
	}
	return ""
}

// systemError is the error that package net returns for a system call that has failed.
func systemError(op, call string, address netip.AddrPort, code syscall.Errno) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(address), Err: os.NewSyscallError(call, code)}
}
