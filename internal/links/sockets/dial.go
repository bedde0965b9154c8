package sockets

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
)

const (
	// lookupTime outlasts a resolver that waits 5 s for each of three name servers, twice.
	lookupTime = 35 * time.Second
	// nextAddressAfter is how long an address is dialled alone; see RFC 8305.
	nextAddressAfter = 300 * time.Millisecond
)

// Dialer connects routes, gateways and leaf nodes. The dialer of package net has one time limit for
// the lookup and all addresses, so a dead name server or first address fails every attempt alike.
type Dialer struct {
	Clock base.Clock
	// Resolve and Connect are LookupHost and Dial of a base.Network. Without Resolve, Connect gets
	// the name.
	Resolve func(ctx context.Context, name string) ([]string, error)
	Connect func(ctx context.Context, address string) (net.Conn, error)
	Timeout time.Duration // for each address; 0 means no limit
}

// Dial connects to the first address of "host:port" that answers.
func (d Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address) // Connect reports a malformed address
	if _, err := netip.ParseAddr(host); err == nil || host == "" || d.Resolve == nil {
		return d.connect(ctx, address)
	}
	addresses, err := d.LookUp(ctx, host, port)
	if err != nil {
		return nil, err
	}
	return d.connectAny(ctx, addresses)
}

// LookUp returns the addresses of a host, each with the port.
func (d Dialer) LookUp(ctx context.Context, host, port string) (addresses []string, _ error) {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	defer d.Clock.AfterFunc(lookupTime, cancel).Stop()
	ips, err := d.Resolve(limited, host)
	// The resolver's error names only the last name server, and a port that differs each time.
	if dns, ok := errors.AsType[*net.DNSError](err); ok && ctx.Err() == nil && (dns.IsTimeout || limited.Err() != nil) {
		return nil, fmt.Errorf("lookup %s: no name server answers", host)
	}
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip, port))
	}
	return addresses, err
}

func (d Dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	if d.Timeout > 0 {
		defer d.Clock.AfterFunc(d.Timeout, cancel).Stop()
	}
	conn, err := d.Connect(limited, address)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		return nil, fmt.Errorf("no answer for %v", d.Timeout)
	}
	return conn, err
}

// attempt is the result of dialling one address.
type attempt struct {
	address string
	conn    net.Conn
	err     error
}

// connectAny dials the addresses in turn. It begins with the next one after a failure, or after
// nextAddressAfter. It returns when all attempts have ended.
func (d Dialer) connectAny(ctx context.Context, addresses []string) (first net.Conn, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	attempts, begun := make(chan attempt, len(addresses)), 0
	for _, address := range addresses {
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			conn, err := d.connect(ctx, address)
			if err == nil {
				cancel()
			}
			attempts <- attempt{address, conn, err}
		}()
		begun++
		base.Sleep(d.Clock, nextAddressAfter, ended)
		if ctx.Err() != nil {
			break
		}
	}
	var failures []string
	for range begun {
		switch a := <-attempts; {
		case a.err != nil:
			if op, ok := errors.AsType[*net.OpError](a.err); ok {
				a.err = op.Err
			}
			failures = append(failures, a.address+": "+a.err.Error())
		case first == nil:
			first = a.conn
		default:
			a.conn.Close()
		}
	}
	if first != nil {
		return first, nil
	}
	slices.Sort(failures) // so that the log knows a repeated error
	return nil, errors.New(strings.Join(failures, "; "))
}
