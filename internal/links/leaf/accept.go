package leaf

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/links/sockets"
	"weir/internal/links/textlink"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// # What is said before a link begins
//
//	hub   INFO      plain; TLS may follow, or come before it
//	leaf  INFO      only if there shall be compression, which begins behind it
//	hub   INFO      again, the first that is compressed
//	leaf  CONNECT
//	hub   INFO      the account and permissions of the leaf
//	both  LS+ …

// admission is a connection that was accepted, until there is a link.
type admission struct {
	server *Server
	id     uint64
	setup  *textlink.Setup
	// deadline is the time by which the leaf must have sent its CONNECT.
	deadline time.Time
	tls      *tls.ConnectionState
	info     info
	// webSocket connections compress by themselves, if at all.
	webSocket   bool
	compressed  *textlink.Compressed
	compression string
	connect     connect
	proxy       string
	credentials *account.Credentials
}

// refusal is why a connection is refused. The text is sent to the peer.
type refusal struct {
	text  string
	cause error // for the log
}

func (r *refusal) Error() string {
	if r.cause != nil {
		return r.cause.Error()
	}
	return r.text
}

func (r *refusal) Unwrap() error { return r.cause }

func refuse(format string, args ...any) error { return &refusal{text: fmt.Sprintf(format, args...)} }

// lingerTime is how long a refused peer may take to read why.
const lingerTime = time.Second

// serve admits an accepted connection and serves it until it ends.
func (s *Server) serve(nc net.Conn) {
	defer nc.Close()
	s.admit(nc, &admission{server: s, id: s.cfg.NextID(), setup: textlink.NewSetup(nc)})
}

func (s *Server) admit(nc net.Conn, a *admission) {
	stop := context.AfterFunc(s.ctx, func() { nc.Close() })
	began := s.cfg.Clock.Elapsed()
	var l *link
	err := panics.Contain(s.cfg.Log, func() (err error) {
		l, err = a.admit()
		return err
	})
	if err == nil {
		stop()
		s.logins.Succeeded()
		err = s.run(l, a.setup)
	} else {
		s.logins.Failed(s.cfg.Clock.Elapsed() - began)
		if r, ok := errors.AsType[*refusal](err); ok {
			a.setup.Refuse(r.text, s.cfg.Clock.Now().Add(lingerTime))
		}
		stop()
	}
	if err != nil && s.ctx.Err() == nil && s.refusals.Due(nc.RemoteAddr(), err, s.cfg.Clock.Now()) {
		s.cfg.Log.Errorf("%s - lid:%d - Leafnode connection refused: %v", nc.RemoteAddr(), a.id, err)
	}
}

// admit performs the handshake and returns the link.
func (a *admission) admit() (*link, error) {
	s := a.server
	settings := s.cfg.Settings()
	a.deadline = s.cfg.Clock.Now().Add(settings.Authorization.Timeout)
	a.setup.SetDeadline(a.deadline)
	a.info = s.info()
	a.info.ClientID, a.info.Nonce = a.id, string(account.NewNonce())
	if a.webSocket {
		a.info.Compression = ""
	}
	if err := a.greet(); err != nil {
		return nil, err
	}
	if err := a.readConnect(); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, &refusal{text: textlink.ReasonAuthTimeout, cause: err}
		}
		return nil, err
	}
	if err := a.check(settings); err != nil {
		return nil, err
	}
	user, err := a.authenticate()
	if err != nil {
		return nil, err
	}
	return a.link(user)
}

// greet sends INFO and begins TLS, in the order that the tls block wants.
func (a *admission) greet() error {
	block, config := a.server.cfg.TLS.Accepting()
	if block == nil || a.webSocket {
		return a.setup.WriteLine("INFO", base.JSON(&a.info))
	}
	first := block.HandshakeFirst
	if first && block.HandshakeFallback > 0 {
		// If the leaf does not begin TLS within the fallback time, it is sent INFO first.
		var err error
		if first, err = a.setup.Speaks(a.server.cfg.Clock.Now().Add(block.HandshakeFallback), a.deadline); err != nil {
			return err
		}
	}
	if !first {
		if err := a.setup.WriteLine("INFO", base.JSON(&a.info)); err != nil {
			return err
		}
	}
	encrypted := tls.Server(a.setup, config)
	if err := encrypted.Handshake(); err != nil {
		return fmt.Errorf("TLS handshake error: %w", tlsconf.Blame(err, config, encrypted))
	}
	state := encrypted.ConnectionState()
	a.tls, a.setup = &state, textlink.NewSetup(encrypted)
	if first {
		return a.setup.WriteLine("INFO", base.JSON(&a.info))
	}
	return nil
}

// readConnect reads CONNECT, before which the leaf may begin compression.
func (a *admission) readConnect() error {
	line, err := a.setup.ReadLine()
	if err != nil {
		return err
	}
	if line.Verb == "INFO" && a.compressed == nil && a.info.Compression != "" {
		if err := a.compress(line); err != nil {
			return err
		}
		if line, err = a.setup.ReadLine(); err != nil {
			return err
		}
	}
	if line.Verb != "CONNECT" {
		return refuse("Authorization Violation")
	}
	if err := json.Unmarshal(line.Args, &a.connect); err != nil {
		return refuse("Authorization Violation")
	}
	if a.compressed == nil {
		a.compression = a.connect.Compression
	}
	return nil
}

// compress puts compression on the connection if both sides want it.
func (a *admission) compress(line textlink.Line) error {
	theirs, err := readInfo(line)
	if err != nil {
		return refuse("Authorization Violation")
	}
	settings := a.server.cfg.Settings()
	mode, err := textlink.AgreeOnCompression(settings.Compression.Mode, theirs.Compression)
	if err != nil {
		return &refusal{text: "Authorization Violation", cause: err}
	}
	a.compression = mode
	if !textlink.Compresses(mode) {
		return nil
	}
	a.compressed = textlink.Compress(a.setup, firstLevel(mode))
	a.setup = textlink.NewSetup(a.compressed)
	return a.setup.WriteLine("INFO", base.JSON(&a.info))
}

// firstLevel returns the compression level to use until the round-trip time is known.
func firstLevel(mode string) string {
	if mode == textlink.CompressionAuto {
		return textlink.CompressionFast
	}
	return mode
}

const sameCluster = "remote leafnode has same cluster name"

// check refuses peers that cannot be linked, before their credentials are looked at.
func (a *admission) check(settings *config.LeafNodes) error {
	c, own := &a.connect, a.server.cfg.Cluster
	switch {
	case c.Lang != "":
		return refuse("attempted to connect to leaf node port")
	case c.Gateway != "":
		return refuse("Rejecting connection from gateway %q on the leafnode port", c.Gateway)
	case strings.ContainsFunc(c.Cluster, func(r rune) bool { return r <= ' ' }):
		return refuse("cluster name cannot contain spaces")
	case own != "" && c.Cluster == own:
		return refuse(sameCluster)
	case settings.MinVersion != "" && config.OlderVersion(c.Version, settings.MinVersion):
		return refuse("connection rejected since minimum version required is %q", settings.MinVersion)
	}
	return nil
}

func (a *admission) authenticate() (*account.User, error) {
	c := &a.connect
	from, _ := sockets.Address(a.setup.RemoteAddr())
	credentials := &account.Credentials{
		User: c.User, Password: c.Password, Token: c.Token, NKey: c.NKey, JWT: c.JWT, Signature: c.Signature, ProxySignature: c.ProxySignature,
		Nonce: []byte(a.info.Nonce), Entrance: account.EntranceLeaf, TLS: a.tls, Debugf: a.server.cfg.Log.Debugf,
		Client: account.ClientFacts{ID: a.id, Host: from, Start: a.server.cfg.Clock.Now(), Type: "nats", Name: c.Name, Version: c.Version, Protocol: c.Protocol},
	}
	if a.webSocket {
		credentials.Entrance = account.EntranceLeafWebSocket
	}
	user, err := a.server.cfg.Accounts.Authenticate(a.server.ctx, credentials)
	if err != nil {
		text := "Authorization Violation"
		if errors.Is(err, account.ErrBusy) || errors.Is(err, account.ErrNoService) {
			text = wire.LoginUnavailable
		}
		return nil, &refusal{text: text, cause: fmt.Errorf("authentication error - %.160q: %w", credentials.DisplayName(), err)}
	}
	a.proxy, a.credentials = credentials.Proxy, credentials
	return user, nil
}

// link creates the link of an authenticated leaf, and sends the leaf the INFO that answers CONNECT.
func (a *admission) link(user *account.User) (*link, error) {
	s, c := a.server, &a.connect
	if c.ServerID == s.cfg.ServerID && c.RemoteAccount == user.Account.Name() {
		return nil, refuse(sameCluster) // a server may link two of its accounts, but none with itself
	}
	l := &link{
		answers: new(answers),
		server:  s, account: user.Account, user: user, credentials: a.credentials, isolated: c.Isolate || s.cfg.Settings().Isolate, proxy: a.proxy,
		info:        router.PeerInfo{Kind: router.KindLeaf, Name: c.Name, ID: a.id, Cluster: c.Cluster},
		compression: a.compression, compressed: a.compressed, webSocket: a.webSocket, denyPublish: c.DenyPublish,
		urls: a.info.urls(),
	}
	if c.IsHub {
		l.info.Kind, l.isolated = router.KindHub, false
	}
	l.peer.Store(&Facts{
		ServerID: c.ServerID, Name: c.Name, Version: c.Version, Cluster: c.Cluster, Domain: c.Domain, JetStream: c.JetStream,
		Headers: c.Headers && a.info.Headers, Account: c.RemoteAccount, MaxPayload: c.MaxPayload, KeepsAcks: c.KeepsAcks,
	})
	l.rights = newRights(l)
	l.initAcks()
	l.replies.SetPermission(user.Permissions.Responses())
	l.setRules(rulesOf(user))
	return l, a.setup.WriteLine("INFO", base.JSON(a.info.connected(user)))
}
