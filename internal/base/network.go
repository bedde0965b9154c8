package base

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"time"
)

// Network provides a server's TCP connections. Addresses have the form "host:port".
type Network interface {
	// Listen takes any free port if the port is 0.
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
	// DialFrom is Dial from one of the machine's addresses.
	DialFrom(ctx context.Context, source netip.Addr, address string) (net.Conn, error)
	// LookupHost returns the IP addresses of a host name.
	LookupHost(ctx context.Context, name string) ([]string, error)
	// OwnIPs returns the addresses of the machine's interfaces.
	OwnIPs() ([]net.IP, error)
}

// SystemNetwork is the machine's network.
var SystemNetwork Network = systemNetwork{}

type systemNetwork struct{}

func (systemNetwork) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (systemNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (systemNetwork) DialFrom(ctx context.Context, source netip.Addr, address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(source, 0))}
	return dialer.DialContext(ctx, "tcp", address)
}

// LookupHost returns when ctx is cancelled. The resolver's LookupHost waits for the name server.
func (systemNetwork) LookupHost(ctx context.Context, name string) (ips []string, err error) {
	addrs, err := net.DefaultResolver.LookupIPAddr(ctx, name)
	for _, a := range addrs {
		ips = append(ips, a.String())
	}
	return ips, err
}

func (systemNetwork) OwnIPs() (ips []net.IP, err error) {
	addrs, err := net.InterfaceAddrs()
	for _, a := range addrs {
		if prefix, ok := a.(*net.IPNet); ok {
			ips = append(ips, prefix.IP)
		}
	}
	return ips, err
}

// DialWithin is like Dial, with a time limit. A limit of 0 means no limit.
func DialWithin(ctx context.Context, network Network, address string, limit time.Duration) (net.Conn, error) {
	if limit != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	return network.Dial(ctx, address)
}

// httpDialTime is the time limit that http.DefaultTransport has for a connection.
const httpDialTime = 30 * time.Second

// HTTPTransport returns a transport with the settings of http.DefaultTransport that connects over
// the given network.
func HTTPTransport(network Network) *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		return DialWithin(ctx, network, address, httpDialTime)
	}
	return t
}
