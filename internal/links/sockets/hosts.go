package sockets

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
)

// findTime is how long ComesFrom waits for names. It is shorter than the time that a server has
// for its login.
const findTime = 1500 * time.Millisecond

// ComesFrom reports whether a connection comes from loopback or from one of the hosts. Each host is
// an IP address or a name, with or without a port. Names are looked up now, because a host that has
// just moved connects before any regular lookup finds it.
func (d Dialer) ComesFrom(conn net.Conn, hosts []string) bool {
	from, ok := ipOf(conn.RemoteAddr().String())
	if !ok {
		return false
	}
	isFrom := func(host string) bool {
		ip, ok := ipOf(host)
		return ok && ip == from
	}
	if from.IsLoopback() || slices.ContainsFunc(hosts, isFrom) {
		return true
	}
	var names []string
	for _, host := range hosts {
		if _, isIP := ipOf(host); !isIP {
			names = append(names, withoutPort(host))
		}
	}
	slices.Sort(names)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer d.Clock.AfterFunc(findTime, cancel).Stop()
	var lookups sync.WaitGroup
	found := make(chan struct{}, 1)
	for _, name := range slices.Compact(names) {
		lookups.Go(func() {
			// A name that cannot be looked up leads to no address. The dialer logs why.
			if ips, err := d.Resolve(ctx, name); err == nil && slices.ContainsFunc(ips, isFrom) {
				base.Wake(found)
				cancel()
			}
		})
	}
	lookups.Wait()
	return len(found) > 0
}

func withoutPort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// ipOf returns the IP address of "host" or "host:port" in a form that can be compared.
func ipOf(address string) (netip.Addr, bool) {
	ip, err := netip.ParseAddr(withoutPort(address))
	return ip.Unmap().WithZone(""), err == nil
}
