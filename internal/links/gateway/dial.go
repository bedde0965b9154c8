package gateway

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/links/cluster"
	"weir/internal/links/sockets"
	"weir/internal/links/textlink"
)

// dialTimeout is how long opening the TCP connection to one address may take.
const dialTimeout = 2 * time.Second

// dial connects to a server of another cluster and agrees on a link with it.
func (g *Gateways) dial(r *remote, a *address) (*outbound, error) {
	g.cfg.Log.Debugf("Connecting to %s gateway %q at %s", r.kind(), r.name, a.host)
	setup, peer, err := g.open(g.ctx, r, a)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(g.ctx, func() { setup.Close() })()
	refuse := func(text string) { setup.Refuse(text, g.cfg.Clock.Now().Add(time.Second)) }
	switch {
	case peer.Gateway == "":
		refuse(fmt.Sprintf("Attempt to connect to gateway %q using wrong port", r.name))
		return nil, fmt.Errorf("attempt to connect to gateway %q using wrong port", r.name)
	case peer.Gateway != r.name:
		refuse(fmt.Sprintf("Connection from %q rejected, wanted to connect to %q, this is %q", g.name, r.name, peer.Gateway))
		return nil, fmt.Errorf("failing connection to gateway %q, remote gateway name is %q", r.name, peer.Gateway)
	case g.isDuplicate(peer.ServerName):
		refuse(duplicateName(peer.ServerName))
		return nil, fmt.Errorf("remote server has a duplicate name: %q", peer.ServerName)
	}
	g.mu.Lock()
	r.greeted = append([]string{setup.RemoteAddr().String()}, peer.URLs...)
	g.mu.Unlock()
	user, password := g.cfg.Settings.Authorization.Username, g.cfg.Settings.Authorization.Password
	if a.user != nil {
		user = a.user.Username()
		password, _ = a.user.Password()
	}
	hello := connect{User: user, Password: password, TLSRequired: r.tls.Block() != nil, Name: g.cfg.ServerID, Gateway: g.name}
	err = setup.WriteLine("CONNECT", base.JSON(&hello))
	if err == nil {
		err = setup.WriteLine("INFO", base.JSON(g.info()))
	}
	if err == nil {
		err = g.awaitConsent(setup)
	}
	if err != nil {
		setup.Close()
		return nil, err
	}
	setup.SetDeadline(time.Time{})
	return g.newOutbound(r, setup, peer), nil
}

// awaitConsent sends a PING and waits for the first bytes from the other server. It returns an
// error if that server refuses the connection.
func (g *Gateways) awaitConsent(setup *textlink.Setup) error {
	if err := setup.WriteLine("PING", nil); err != nil {
		return err
	}
	refused, err := setup.BeginsWith("-ERR")
	if err != nil {
		return fmt.Errorf("wait for an answer to CONNECT: %w", err)
	}
	if !refused {
		return nil
	}
	line, err := setup.ReadLine()
	if err != nil {
		return err
	}
	if bytes.Contains(line.Args, []byte(unlisted)) {
		return fmt.Errorf("the other server says '%w'", unlisted)
	}
	return fmt.Errorf("the other server says %s", line.Args)
}

func duplicateName(name string) string {
	return fmt.Sprintf("Remote server has a duplicate name: %q", name)
}

// open connects to an address and reads the INFO of the server there. The connection has a
// deadline.
func (g *Gateways) open(ctx context.Context, r *remote, a *address) (*textlink.Setup, *info, error) {
	dialer := sockets.Dialer{Clock: g.cfg.Clock, Resolve: g.cfg.Network.LookupHost, Connect: g.cfg.Network.Dial, Timeout: dialTimeout}
	conn, err := dialer.Dial(ctx, a.host)
	if err != nil {
		return nil, nil, err
	}
	conn.SetDeadline(g.cfg.Clock.Now().Add(g.cfg.Settings.Authorization.Timeout))
	if settings := r.tls.Client(cmp.Or(a.tlsName, a.host)); settings != nil {
		conn = tls.Client(conn, settings)
	}
	defer context.AfterFunc(g.ctx, func() { conn.Close() })()
	setup := textlink.NewSetup(conn)
	var peer *info
	err = panics.Contain(g.cfg.Log, func() (err error) {
		if err = handshake(conn, r.tls); err == nil {
			peer, err = readInfo(setup)
		}
		return err
	})
	if err != nil {
		conn.Close()
		return nil, nil, err
	}
	return setup, peer, nil
}

func readInfo(setup *textlink.Setup) (*info, error) {
	line, err := setup.ReadLine()
	switch {
	case err != nil:
		return nil, fmt.Errorf("wait for INFO: %w", err)
	case line.Verb == "-ERR":
		return nil, fmt.Errorf("refused: %s", line.Args)
	case line.Verb != "INFO":
		return nil, fmt.Errorf("wait for INFO: the server says %s", line.Verb)
	}
	return decodeInfo(line.Args)
}

// Dial connects to a node that RemoteNodes returned, with the gateway settings for that node's
// cluster, and reads the node's INFO. The connection is for another protocol: the caller must begin
// with handoverMagic, so that the node passes the connection to its Config.Handover.
func (g *Gateways) Dial(ctx context.Context, node *cluster.PeerInfo) (net.Conn, error) {
	g.mu.Lock()
	r := g.remotes[node.Cluster]
	g.mu.Unlock()
	if r == nil {
		return nil, fmt.Errorf("cluster %q is not known", node.Cluster)
	}
	for _, a := range g.addressesOf(r) {
		if a.host != node.Addr {
			continue
		}
		setup, _, err := g.open(ctx, r, &a)
		if err != nil {
			return nil, err
		}
		return &dialled{setup, r.tls}, setup.SetDeadline(time.Time{})
	}
	return nil, fmt.Errorf("%s is no address of cluster %q", node.Addr, node.Cluster)
}
