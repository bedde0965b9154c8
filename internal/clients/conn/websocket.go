package conn

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
	"weir/internal/links/sockets"
	"weir/internal/links/websocket"
	"weir/internal/protocol/wire"
)

// clientTypeWebSocket is the ClientType of clients that speak the NATS protocol over WebSocket.
const clientTypeWebSocket = "websocket"

// webSocketTimeout is how long a client may take for its request unless the configuration says
// something else.
const webSocketTimeout = 5 * time.Second

// webSocketListener accepts WebSocket clients.
type webSocketListener struct {
	server *Server
	block  *config.WebSocket
	tls    *tlsconf.Endpoint
	// ignored limits the warnings about cookies of other origins.
	ignored sockets.Rarely
}

// ListenWebSocket accepts clients at the address of the block, if it has one, until Shutdown. The
// certificates are those that the endpoint has when a client connects.
func (s *Server) ListenWebSocket(block *config.WebSocket, endpoint *tlsconf.Endpoint) error {
	if !block.Enabled() {
		return nil
	}
	w := &webSocketListener{server: s, block: block, tls: endpoint}
	addr, err := s.Listen(Listener{
		Host: block.Host, Port: max(block.Port, 0), Entrance: account.EntranceWebSocket, ClientType: clientTypeWebSocket,
		Handshake: w.handshake, HandshakeTimeout: webSocketTimeout, Info: w.announce,
		AuthTimeout: block.Authorization.Timeout, PingInterval: block.PingInterval,
	})
	if err != nil {
		return err
	}
	scheme := "ws"
	if endpoint.Block() != nil {
		scheme = "wss"
	}
	s.logger.Noticef("Listening for websocket clients on %s://%s", scheme, sockets.Named(block.Host, addr))
	if endpoint.Block() == nil {
		s.logger.Warnf("Websocket not configured with TLS: messages and passwords of its clients are not encrypted")
	}
	return nil
}

// upgradeError is the error of a failed upgrade to WebSocket.
type upgradeError struct{ error }

func (w *webSocketListener) handshake(h *Handshake) error {
	block, config := w.tls.Accepting()
	if block != nil {
		h.Limit(block.Timeout)
		if err := h.Upgrade(config); err != nil {
			return err
		}
		h.Limit(webSocketTimeout)
	}
	if w.block.HandshakeTimeout > 0 {
		h.Limit(w.block.HandshakeTimeout)
	}
	policy := &websocket.Policy{
		Secure: block != nil, SameOrigin: w.block.SameOrigin, AllowedOrigins: w.block.AllowedOrigins,
		Compression: w.block.Compression, Headers: w.block.Headers, Refuse: w.refusePath,
	}
	nc, request, err := websocket.Accept(h.Conn, policy)
	if errors.Is(err, websocket.ErrSilent) {
		return err
	}
	if err != nil {
		return upgradeError{err}
	}
	if strings.HasSuffix(request.URL.Path, websocket.LeafPath) {
		w.server.mu.Lock()
		w.server.forgetLocked(h.transport)
		w.server.mu.Unlock()
		h.transport.socket.SetDeadline(time.Time{})
		sockets.Probe(h.transport.socket, sockets.FrequentProbes)
		w.server.cfg().LeafNodes(nc, h.transport.id, h.TLS)
		return errHandedOver
	}
	h.Conn = &webSocketConn{nc, h.transport}
	if strings.HasSuffix(request.URL.Path, websocket.MQTTPath) {
		h.Protocol = w.server.mqtt.Load()
	}
	h.Presented = w.cookieLogin(request, policy, h.Conn.RemoteAddr())
	if ip := net.ParseIP(request.Header.Get("X-Forwarded-For")); ip != nil {
		h.ForwardedFor = ip.String()
		if strings.Contains(h.ForwardedFor, ":") {
			h.ForwardedFor = "[" + h.ForwardedFor + "]"
		}
	}
	return nil
}

// errHandedOver ends the handshake of a connection that belonged to a leaf node, not to a client.
var errHandedOver = errors.New("handed over")

// refusePath refuses leaf nodes and MQTT clients if the server does not take them.
func (w *webSocketListener) refusePath(path string) *websocket.RequestError {
	switch {
	case strings.HasSuffix(path, websocket.LeafPath) && w.server.cfg().LeafNodes == nil:
		return &websocket.RequestError{Status: http.StatusNotFound, Reason: "not configured to accept leaf node connections"}
	case strings.HasSuffix(path, websocket.MQTTPath) && w.server.mqtt.Load() == nil:
		return &websocket.RequestError{Status: http.StatusNotFound, Reason: "not configured to accept MQTT connections"}
	}
	return nil
}

var errOtherOrigin = errors.New("cookies of another origin")

// cookieLogin returns the credentials in the cookies of a request. For a page of another origin it
// returns none, and that page can still log in with credentials of its own.
func (w *webSocketListener) cookieLogin(r *http.Request, policy *websocket.Policy, from net.Addr) account.Credentials {
	c := account.Credentials{
		User: cookie(r, w.block.UserCookie), Password: cookie(r, w.block.PassCookie),
		Token: cookie(r, w.block.TokenCookie), JWT: cookie(r, w.block.JWTCookie),
	}
	if policy.TrustsCookies(r) {
		return c
	}
	hasLogin := cmp.Or(c.User, c.Password, c.Token, c.JWT) != ""
	if hasLogin && w.ignored.Due(from, errOtherOrigin, w.server.clock.Now()) {
		w.server.logger.Warnf("Websocket client %s: its login by cookie does not count, because its page is from %.160q. "+
			"If that site is yours, add it to websocket.allowed_origins", from, websocket.Origin(r))
	}
	return account.Credentials{}
}

// cookie returns the value of a cookie, if there is one of that name.
func cookie(r *http.Request, name string) string {
	if name == "" {
		return ""
	}
	c, err := r.Cookie(name)
	if err != nil {
		return ""
	}
	return c.Value
}

// announce puts this listener's addresses and settings into INFO, because WebSocket clients cannot
// use the addresses of other listeners.
func (w *webSocketListener) announce(info *wire.Info, at net.Addr) {
	info.Host, info.Port = advertised(w.block.Host, at, w.block.Advertise)
	block := w.tls.Block()
	info.TLSRequired, info.TLSAvailable = block != nil, block != nil
	info.TLSVerify = block != nil && block.Verify
	info.AuthRequired = w.server.registry.RequiredAt(account.EntranceWebSocket)
	w.server.mu.Lock()
	defer w.server.mu.Unlock()
	info.ConnectURLs = w.server.webSocketURLs
}

// webSocketConn sends the client the reason for the end of its connection.
type webSocketConn struct {
	*websocket.Conn
	transport *transport
}

// CloseWrite sends the close frame. It is called after the last byte.
func (c *webSocketConn) CloseWrite() error {
	c.transport.mu.Lock()
	reason := c.transport.reason
	c.transport.mu.Unlock()
	return c.Conn.CloseWrite(websocket.CloseError{Code: reason.closeCode(), Text: string(reason)})
}

// closeCode returns the WebSocket close code for a reason.
func (r Reason) closeCode() int {
	switch r {
	case ReasonClientClosed:
		return websocket.CloseNormal
	case ReasonStale, ReasonServerShutdown, ReasonReadError, ReasonWriteError:
		return websocket.CloseGoingAway
	case ReasonParseError, ReasonProtocolViolation, ReasonBadProtocol:
		return websocket.CloseProtocolError
	case ReasonAuthTimeout, ReasonAuthFailure, ReasonNoCallout, ReasonAuthExpired, ReasonCredentialsRevoked, ReasonSlowPending, ReasonSlowWrite,
		ReasonMaxConnections, ReasonMaxAccountConns, ReasonMaxSubscriptions, ReasonMaxControlLine:
		return websocket.ClosePolicy
	case ReasonMaxPayload:
		return websocket.CloseTooBig
	case ReasonTLSHandshake:
		return websocket.CloseTLSHandshake
	}
	return websocket.CloseInternalError
}
