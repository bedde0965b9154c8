package gateway

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/links/textlink"
)

// handoverMagic is the first bytes of a connection that is for Config.Handover and does not speak
// the gateway protocol.
const handoverMagic = "WEIR"

// serve does the handshake with a server that has dialled, and runs the link.
func (g *Gateways) serve(conn net.Conn) {
	if settings := g.cfg.TLS.Server(); settings != nil {
		conn = tls.Server(conn, settings)
	}
	stop := context.AfterFunc(g.ctx, func() { conn.Close() })
	var in *inbound
	err := panics.Contain(g.cfg.Log, func() (err error) {
		in, err = g.welcome(conn)
		return err
	})
	if err != nil {
		conn.Close()
	}
	stop()
	switch {
	case err != nil && g.ctx.Err() == nil:
		err = tlsconf.Blame(err, g.cfg.TLS.Server(), nil)
		if g.refusals.Due(conn.RemoteAddr(), err, g.cfg.Clock.Now()) {
			g.cfg.Log.Errorf("%s - Gateway connection refused: %v", conn.RemoteAddr(), err)
		}
	case in != nil:
		g.runInbound(in)
	}
}

// refusal is why a connection does not become a link, as sent to the peer.
type refusal string

func (r refusal) Error() string { return string(r) }

const authorizationViolation refusal = "Authorization Violation"

// unlisted is the refusal of a server that Config.Authorize does not know by its address.
const unlisted = authorizationViolation + ": clients need a login, so a server without a password must be listed. " +
	"Add it to gateway.gateways, or set gateway.authorization or gateway.trusted_network on all servers"

// welcome returns nil without an error if Config.Handover has taken the connection.
func (g *Gateways) welcome(conn net.Conn) (*inbound, error) {
	conn.SetDeadline(g.cfg.Clock.Now().Add(g.cfg.Settings.Authorization.Timeout))
	if err := handshake(conn, g.cfg.TLS); err != nil {
		return nil, err
	}
	setup, own := textlink.NewSetup(conn), g.info()
	if err := setup.WriteLine("INFO", base.JSON(own)); err != nil {
		return nil, err
	}
	if g.cfg.Handover != nil {
		other, err := setup.BeginsWith(handoverMagic)
		if err != nil {
			return nil, fmt.Errorf("wait for CONNECT: %w", err)
		}
		if other {
			conn.SetDeadline(time.Time{})
			g.cfg.Handover(setup)
			return nil, nil
		}
	}
	hello, peer, err := g.readHello(setup)
	if err == nil {
		err = g.check(hello, peer)
	}
	if refused, ok := errors.AsType[refusal](err); ok {
		setup.Refuse(string(refused), g.cfg.Clock.Now().Add(time.Second))
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	setup.SetDeadline(time.Time{})
	return g.newInbound(setup, hello, peer, own), nil
}

// readHello reads CONNECT and then INFO. Any other line, or another order, is an error.
func (g *Gateways) readHello(setup *textlink.Setup) (*connect, *info, error) {
	line, err := setup.ReadLine()
	if err != nil {
		return nil, nil, fmt.Errorf("wait for CONNECT: %w", err)
	}
	if line.Verb == "-ERR" {
		return nil, nil, fmt.Errorf("the other server says %s", line.Args)
	}
	hello := new(connect)
	if line.Verb != "CONNECT" || json.Unmarshal(line.Args, hello) != nil {
		return nil, nil, authorizationViolation
	}
	if hello.Gateway == "" {
		return nil, nil, refusal("attempted to connect to gateway port")
	}
	switch err := g.cfg.Authorize(setup, hello.User, hello.Password); {
	case errors.Is(err, account.ErrUnlisted):
		return nil, nil, unlisted
	case err != nil:
		g.cfg.Log.Errorf("%s - authentication error of gateway %.160q: %v", setup.RemoteAddr(), hello.Gateway, err)
		return nil, nil, authorizationViolation
	}
	line, err = setup.ReadLine()
	if err != nil {
		return nil, nil, fmt.Errorf("wait for INFO: %w", err)
	}
	if line.Verb != "INFO" {
		return nil, nil, authorizationViolation
	}
	peer, err := decodeInfo(line.Args)
	return hello, peer, err
}

// check returns why there can be no link with a server, or nil.
func (g *Gateways) check(hello *connect, peer *info) error {
	switch {
	case hello.Gateway == g.name, peer.Gateway != hello.Gateway, !g.Knows(hello.Gateway):
		return refusal(fmt.Sprintf("Connection to gateway %q rejected", hello.Gateway))
	case g.isDuplicate(peer.ServerName):
		return refusal(duplicateName(peer.ServerName))
	}
	return nil
}

// Knows reports whether a cluster may be connected with this one.
func (g *Gateways) Knows(name string) bool {
	return !g.cfg.Settings.RejectUnknown ||
		slices.ContainsFunc(g.cfg.Settings.Remotes, func(r config.GatewayRemote) bool { return r.Name == name })
}

// Hosts returns the names and addresses at which this server expects the servers of other clusters:
// those that are configured, those that it has heard of, and those of its connections.
func (g *Gateways) Hosts() (hosts []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range g.remotes {
		hosts = slices.Concat(hosts, r.learned, r.greeted)
		if r.configured != nil {
			for _, u := range r.configured.URLs {
				hosts = append(hosts, u.Host)
			}
		}
	}
	for _, l := range g.linksLocked() {
		hosts = append(hosts, l.Conn().RemoteAddr().String())
	}
	return hosts
}
