package config

import (
	"errors"
	"fmt"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/internal/config/syntax"
)

// WebSocket is the block of that name: a listener for browsers and others that speak WebSocket.
type WebSocket struct {
	Host string
	Port int `read:"port"` // 0 means no listener; -1 any free port
	// Advertise is the "host" or "host:port" that clients get in place of the listener's address.
	Advertise string `read:"advertised"`

	TLS   *TLS `reload:"live"`
	NoTLS bool // clients connect unencrypted

	SameOrigin     bool // pages from other origins may not connect
	AllowedOrigins []*url.URL
	Compression    bool
	Headers        map[string]string // added to the handshake's response

	HandshakeTimeout time.Duration // 0 is the default
	PingInterval     time.Duration // 0 means the same as for other clients

	// Authorization replaces the server's single user or token for clients of this listener. Only
	// Username, Password, Token and Timeout may be set.
	Authorization Authorization `read:"login"`
	NoAuthUser    string        // the user for clients without credentials; empty means the server's

	// The names of cookies that carry credentials for a client that sends none itself.
	JWTCookie, UserCookie, PassCookie, TokenCookie string
}

// Enabled says whether there is a listener.
func (w *WebSocket) Enabled() bool { return w.Port != 0 }

func websocketSchema() schema[WebSocket] {
	return schemaOf(blockWebSocket, map[string]handler[WebSocket]{
		"listen":          listen(func(w *WebSocket) (*string, *int) { return &w.Host, &w.Port }),
		"allowed_origins": decodeOrigins,
		"headers":         decodeAnswerHeaders,
	})
}

func decodeOrigins(d *decoder, f *field, w *WebSocket) {
	w.AllowedOrigins = readURLs(d, f, func(text string) (*url.URL, error) {
		if text == "*" {
			return nil, errors.New(`does not take "*"; leave the key out to allow every origin`)
		}
		if strings.Contains(text, "*") {
			d.warn(f, "has a wildcard, which matches no page; list each origin")
		}
		return parseOrigin(text)
	})
}

func parseOrigin(text string) (*url.URL, error) {
	u, err := url.ParseRequestURI(text)
	if err != nil || u.Host == "" {
		return nil, fmt.Errorf("must have origins such as https://example.com, which %q is not", syntax.WithoutCredentials(text))
	}
	return u, nil
}

// ownHeaders lists the response headers that the handshake sets itself.
var ownHeaders = []string{"Host", "Content-Length", "Connection", "Upgrade", "Nats-No-Masking"}

func decodeAnswerHeaders(d *decoder, f *field, w *WebSocket) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	w.Headers = map[string]string{}
	for _, h := range f.Value.Fields.Fields {
		name := textproto.CanonicalMIMEHeaderKey(h.Key)
		if slices.Contains(ownHeaders, name) || strings.HasPrefix(name, "Sec-Websocket-") {
			d.faults.Addf(h.Pos, "websocket: invalid header %q not allowed", h.Key)
			continue
		}
		v, ok := readString(d, h)
		if ok && strings.ContainsAny(h.Key+v, "\r\n") || strings.ContainsAny(h.Key, ": ") {
			d.faults.Addf(h.Pos, "websocket: invalid header %q", h.Key)
			continue
		}
		w.Headers[h.Key] = v
	}
}

func (v *validator) websocket() {
	w := &v.cfg.WebSocket
	if !w.Enabled() {
		return
	}
	at := func(key, format string, args ...any) { v.faultf(blockWebSocket, key, "websocket: "+format, args...) }
	if w.TLS == nil && !w.NoTLS {
		v.faultf(blockTop, "websocket", "websocket requires TLS configuration; no_tls: true does without")
	}
	v.entrance(blockWebSocket, "websocket: ", &w.Authorization, w.NoAuthUser)
	if w.JWTCookie != "" && !v.cfg.Operator.Enabled() {
		at("jwt_cookie", "trusted operators or trusted keys configuration is required for JWT authentication via cookie %q", w.JWTCookie)
	}
}
