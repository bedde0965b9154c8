package websocket

import (
	"bufio"
	"cmp"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"

	"weir/internal/links/origin"
)

// maxRequest bounds the request for an upgrade; cookies may carry tokens of some size.
const maxRequest = 64 << 10

// Policy holds a server's requirements for clients, and the features that it offers them.
type Policy struct {
	Secure         bool // the connection is encrypted
	SameOrigin     bool // pages of other servers may not connect
	AllowedOrigins []*url.URL
	Compression    bool
	Headers        map[string]string // further headers for the answer
	// Refuse returns why a path is not served, or nil.
	Refuse func(path string) *RequestError
}

// RequestError is a request for an upgrade that was refused.
type RequestError struct {
	Status int
	Reason string
}

func (e *RequestError) Error() string { return "websocket handshake error: " + e.Reason }

// ErrSilent is the error for a client that closed the connection without sending anything, as
// health checks of load balancers do.
var ErrSilent = errors.New("websocket handshake error: connection closed without a request")

// Accept answers the request that a client begins with. It returns the connection that the
// protocol runs on, and the request. A refused client gets the status.
func Accept(nc net.Conn, p *Policy) (*Conn, *http.Request, error) {
	text := &limited{nc, maxRequest}
	in := bufio.NewReaderSize(text, readBuffer)
	request, err := http.ReadRequest(in)
	if err != nil && text.left == maxRequest && !errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, nil, ErrSilent
	}
	if err != nil {
		return nil, nil, fmt.Errorf("websocket handshake error: %w", err)
	}
	if err := p.check(request); err != nil {
		refuse(nc, err.Status)
		return nil, request, err
	}
	if in.Buffered() > 0 {
		return nil, request, errors.New("websocket handshake error: client sent data before handshake is complete")
	}
	_, offered := compressionOf(request.Header)
	r := role{
		compressed: p.Compression && offered,
		masksIn:    request.Header.Get(noMasking) != "true" || !strings.HasSuffix(request.URL.Path, LeafPath),
	}
	if agent := request.UserAgent(); strings.HasPrefix(agent, "Mozilla/") {
		r.maxFrame = browserFrame
		r.wholeMessages = strings.Contains(agent, "Version/") && strings.Contains(agent, "Safari/")
	}
	if _, err := nc.Write(p.answer(request, r)); err != nil {
		return nil, request, fmt.Errorf("websocket handshake error: %w", err)
	}
	in.Reset(nc)
	return newConn(nc, in, r), request, nil
}

// A request path with one of these suffixes is for leaf nodes or MQTT instead of NATS clients.
const (
	LeafPath = "/leafnode"
	MQTTPath = "/mqtt"
)

// noMasking is the header with which leaf nodes and their hub agree not to mask.
const noMasking = "Nats-No-Masking"

// limited is a reader that fails after left bytes.
type limited struct {
	io.Reader
	left int
}

func (l *limited) Read(p []byte) (int, error) {
	if l.left == 0 {
		return 0, fmt.Errorf("request is longer than %d bytes", maxRequest)
	}
	n, err := l.Reader.Read(p[:min(len(p), l.left)])
	l.left -= n
	return n, err
}

func refuse(nc net.Conn, status int) {
	text := http.StatusText(status)
	fmt.Fprintf(nc, "HTTP/1.1 %d %s\r\nSec-Websocket-Version: 13\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s\n",
		status, text, len(text)+1, text)
}

func (p *Policy) check(r *http.Request) *RequestError {
	key, err := base64.StdEncoding.DecodeString(r.Header.Get("Sec-Websocket-Key"))
	switch {
	case r.Method != http.MethodGet:
		return &RequestError{http.StatusMethodNotAllowed, "request method must be GET"}
	case r.Host == "":
		return &RequestError{http.StatusBadRequest, "'Host' missing in request"}
	case !hasToken(r.Header, "Upgrade", "websocket"):
		return &RequestError{http.StatusBadRequest, "invalid value for header 'Upgrade'"}
	case !hasToken(r.Header, "Connection", "upgrade"):
		return &RequestError{http.StatusBadRequest, "invalid value for header 'Connection'"}
	case r.Header.Get("Sec-Websocket-Key") == "":
		return &RequestError{http.StatusBadRequest, "key missing"}
	case err != nil || len(key) != 16:
		return &RequestError{http.StatusBadRequest, "invalid websocket key"}
	case !hasToken(r.Header, "Sec-Websocket-Version", "13"):
		return &RequestError{http.StatusBadRequest, "invalid version"}
	}
	if err := p.checkOrigin(r); err != nil {
		return &RequestError{http.StatusForbidden, "origin not allowed: " + err.Error()}
	}
	if p.Refuse == nil {
		return nil
	}
	return p.Refuse(r.URL.Path)
}

// hasToken looks for a word in the comma-separated lists of a header.
func hasToken(h http.Header, name, token string) bool {
	for _, line := range h.Values(name) {
		for word := range strings.SplitSeq(line, ",") {
			if strings.EqualFold(strings.TrimSpace(word), token) {
				return true
			}
		}
	}
	return false
}

// Origin returns the origin of the page that made a request. It is empty unless the client is a
// browser.
func Origin(r *http.Request) string {
	return cmp.Or(r.Header.Get("Origin"), r.Header.Get("Sec-Websocket-Origin"))
}

// checkOrigin checks the origin of a request against the policy.
func (p *Policy) checkOrigin(r *http.Request) error {
	text := Origin(r)
	if text == "" || !p.SameOrigin && len(p.AllowedOrigins) == 0 {
		return nil
	}
	page, err := url.ParseRequestURI(text)
	if err != nil {
		return err
	}
	if p.SameOrigin {
		own := &url.URL{Scheme: "http", Host: r.Host}
		if p.Secure {
			own.Scheme = "https"
		}
		if !origin.Equal(page, own) {
			return errors.New("not same origin")
		}
	}
	if len(p.AllowedOrigins) > 0 && !origin.IsListed(text, p.AllowedOrigins) {
		return errors.New("not in the allowed list")
	}
	return nil
}

// TrustsCookies reports whether the cookies of a request may log its client in. A browser adds them
// whichever page connects, so they count only for a page of the same or a listed origin.
func (p *Policy) TrustsCookies(r *http.Request) bool {
	page := Origin(r)
	return page == "" || origin.IsOwn(page, r.Host, p.Secure) || origin.IsListed(page, p.AllowedOrigins)
}

const (
	compression       = "permessage-deflate"
	noTakeoverServer  = "server_no_context_takeover"
	noTakeoverClient  = "client_no_context_takeover"
	compressionAnswer = compression + "; " + noTakeoverServer + "; " + noTakeoverClient
)

// compressionOf returns the parameters of the first offer to compress, or of its answer.
func compressionOf(h http.Header) (parameters []string, ok bool) {
	for _, line := range h.Values("Sec-Websocket-Extensions") {
		for offer := range strings.SplitSeq(line, ",") {
			words := strings.Split(offer, ";")
			for i := range words {
				words[i] = strings.ToLower(strings.TrimSpace(words[i]))
			}
			if words[0] == compression {
				return words[1:], true
			}
		}
	}
	return nil, false
}

func (p *Policy) answer(r *http.Request, agreed role) []byte {
	b := []byte("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n")
	b = fmt.Appendf(b, "Sec-WebSocket-Accept: %s\r\n", acceptance(r.Header.Get("Sec-Websocket-Key")))
	if agreed.compressed {
		b = append(b, "Sec-WebSocket-Extensions: "+compressionAnswer+"\r\n"...)
	}
	if !agreed.masksIn {
		b = append(b, noMasking+": true\r\n"...)
	}
	if strings.HasSuffix(r.URL.Path, MQTTPath) {
		b = append(b, "Sec-Websocket-Protocol: mqtt\r\n"...)
	}
	for name, value := range p.Headers {
		b = fmt.Appendf(b, "%s: %s\r\n", name, value)
	}
	return append(b, "\r\n"...)
}

// acceptance returns the Sec-WebSocket-Accept value for a key (RFC 6455, 4.2.2).
func acceptance(key string) string {
	sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	return base64.StdEncoding.EncodeToString(sum[:])
}
