package server

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"weir/internal/base"
)

// peerNetwork is the network of routes or of gateways. Where peers know this server only by its
// address, it dials from the address that it listens on, because that is the one that they list.
// The system would choose the first address of an interface. A server that advertises another
// address leaves the choice to the system, as peers may not reach its listener's.
type peerNetwork struct {
	base.Network
	listener       func() net.Addr // nil before the server listens
	knownByAddress func() bool
	advertised     func() string // "host" or "host:port"; empty for the listener's address
}

func (s *Server) routeNetwork() base.Network {
	return peerNetwork{s.network, func() net.Addr { return s.mesh.Addr() }, func() bool {
		c := s.conf()
		return c.HasLogins() && c.Cluster.KnowsPeersByAddress()
	}, func() string { return s.conf().Cluster.Advertise }}
}

func (s *Server) gatewayNetwork() base.Network {
	return peerNetwork{s.network, func() net.Addr { return s.gateways.Addr() }, func() bool {
		c := s.conf()
		return c.HasLogins() && c.Gateway.KnowsPeersByAddress()
	}, func() string { return s.conf().Gateway.Advertise }}
}

func (n peerNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	listener, listens := n.listener().(*net.TCPAddr)
	target, err := netip.ParseAddrPort(address)
	if !listens || err != nil || !n.knownByAddress() {
		return n.Network.Dial(ctx, address) // it reports a malformed address
	}
	from, to := listener.AddrPort().Addr().Unmap(), target.Addr().Unmap()
	canReach := from.IsGlobalUnicast() && to.IsGlobalUnicast() && from.Is4() == to.Is4()
	if !canReach || n.advertisesAnother(ctx, from) {
		return n.Network.Dial(ctx, address)
	}
	return n.Network.DialFrom(ctx, from, address)
}

// advertisesAnother reports whether peers are given an address that does not lead to the listener.
func (n peerNetwork) advertisesAnother(ctx context.Context, listener netip.Addr) bool {
	host := n.advertised()
	if host == "" {
		return false
	}
	if before, _, err := net.SplitHostPort(host); err == nil {
		host = before
	}
	addresses, err := n.LookupHost(ctx, host)
	return err != nil || !slices.Contains(addresses, listener.String())
}
