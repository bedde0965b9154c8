// Package console serves the web console: a page that says what is wrong with the cluster and shows
// its servers, streams, messages and clients.
//
// Each login gets a client connection inside the process, with the name and password that were
// typed. The page shows the answers to requests on that connection, in the documents that the
// `nats` command line reads, too. So permissions, limits and account boundaries are the same as for
// any client, and there are no other rules to maintain. The handler passes on only requests from a
// fixed list (subjects.go).
//
// The page itself is in static: JavaScript modules that the browser reads as they are written.
package console

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
)

// Options are the settings of a console, and the functions that it needs from its server.
type Options struct {
	// BasePath is the prefix of the monitoring port's paths; the console is at BasePath/console/.
	BasePath string
	// PlainHTTP takes logins over unencrypted HTTP from other machines, too.
	PlainHTTP bool
	// Actions lets users change some things. Without it the console is read-only.
	Actions bool

	ServerName  string
	ClusterName string // empty without a cluster
	Version     string // Weir's version
	// Servers returns how many servers can store replicas.
	Servers func() int
	// Known returns the names of the servers of the cluster and its meta group, and whether each
	// has a link to this one. Removed reports whether an operator has removed a server.
	Known   func() map[string]bool
	Removed func(name string) bool
	// Connect returns an in-process client connection for a user with the given address and TLS
	// state, which is nil without TLS. The server decides on that connection who may log in.
	Connect func(net.Addr, *tls.ConnectionState) (net.Conn, error)
	// Access says who may log in over a connection, so that the page can tell the user.
	Access func(*tls.ConnectionState) Access
	// SystemAccount returns the name of the account whose users see all servers.
	SystemAccount func() string

	Clock  base.Clock
	Logger base.Logger
}

// Access says who may log in.
type Access struct {
	Anybody bool   // a login needs no credentials
	Closed  bool   // login is disabled; Notice gives the reason
	Notice  string // what to configure to let others in; may be empty
}

// Console is an http.Handler for all paths below /console/.
type Console struct {
	opts       Options
	handler    http.Handler
	sessions   sessions
	attempts   attempts
	signatures signatures
	shared     sharedAnswers
	life       context.Context // ends with Stop
	stop       context.CancelFunc
}

// New makes a console. Its logins last until Stop.
func New(opts Options) *Console {
	c := &Console{opts: opts}
	c.life, c.stop = context.WithCancel(context.Background())
	c.sessions.clock, c.attempts.clock, c.shared.clock = opts.Clock, opts.Clock, opts.Clock

	mux := http.NewServeMux()
	mux.Handle("GET /", staticFiles())
	mux.HandleFunc("GET /api/session", c.api(c.serveSession))
	mux.HandleFunc("POST /api/page", c.api(c.servePage))
	mux.HandleFunc("POST /api/login", c.api(answer(c.serveLogin)))
	mux.HandleFunc("POST /api/logout", c.api(answer(c.serveLogout)))
	mux.HandleFunc("POST /api/ask", c.api(answer(c.serveAsk)))
	mux.HandleFunc("POST /api/messages", c.api(answer(c.serveMessages)))
	mux.HandleFunc("POST /api/keys", c.api(answer(c.serveKeys)))
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete} {
		mux.HandleFunc(method+" /api/object", c.serveObject)
	}
	mux.HandleFunc("GET /api/payload", c.servePayload)
	mux.HandleFunc("GET /api/events", c.serveEvents)
	mux.HandleFunc("POST /api/action", c.api(answer(c.serveAction)))
	mux.HandleFunc("POST /api/publish", c.apiUpTo(maxPublished, answer(c.servePublish)))
	c.handler = protected(http.StripPrefix(c.path(), mux))
	return c
}

// path returns the page's path without the trailing slash.
func (c *Console) path() string { return strings.TrimSuffix(c.opts.BasePath, "/") + "/console" }

// ServeHTTP serves the page and its requests.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.handler.ServeHTTP(w, r) }

// Stop logs everybody out.
func (c *Console) Stop() {
	c.stop()
	c.sessions.closeAll()
}

// policy is the Content-Security-Policy. The page may load only files from this server, and scripts
// may not turn text into HTML or code.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// protected sets the headers of every answer, and refuses requests that pages of other sites make.
func protected(next http.Handler) http.Handler {
	headers := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		next.ServeHTTP(w, r)
	})
	return http.NewCrossOriginProtection().Handler(headers)
}

// failure is an error that the page shows, with its HTTP status.
type failure struct {
	status int
	text   string
}

func (f failure) Error() string { return f.text }

// maxRequest bounds the body of most requests.
const maxRequest = 64 << 10

// document is a handler that returns a JSON document.
type document func(w http.ResponseWriter, r *http.Request) (any, error)

func (c *Console) api(serve document) http.HandlerFunc { return c.apiUpTo(maxRequest, serve) }

// apiUpTo serves a document for requests whose body has at most size bytes.
func (c *Console) apiUpTo(size int64, serve document) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		r.Body = http.MaxBytesReader(w, r.Body, size)
		err := c.checkWay(r)
		var doc any
		if err == nil {
			doc, err = serve(w, r)
		}
		status := http.StatusOK
		if err != nil {
			status, doc = describeError(err)
		}
		text, err := json.Marshal(doc)
		base.Assert(err == nil, "encode %T: %v", doc, err)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = w.Write(text) // the browser may be gone
	}
}

// errorDocument is the answer to a request that has failed. Code is set if JetStream has refused.
type errorDocument struct {
	Error string `json:"error"`
	Code  int    `json:"err_code,omitempty"`
}

// describeError returns the HTTP status and the document for an error.
func describeError(err error) (int, errorDocument) {
	if f, ok := errors.AsType[failure](err); ok {
		return f.status, errorDocument{Error: f.text}
	}
	if e, ok := errors.AsType[*apierr.Error](err); ok {
		return http.StatusBadGateway, errorDocument{e.Description, int(e.ErrCode)}
	}
	if e, ok := errors.AsType[*jetstream.APIError](err); ok {
		return http.StatusBadGateway, errorDocument{e.Description, int(e.ErrorCode)}
	}
	return http.StatusBadGateway, errorDocument{Error: strings.TrimPrefix(err.Error(), "nats: ")}
}

// writeError answers a request for a file with an error.
func writeError(w http.ResponseWriter, err error) {
	status, doc := describeError(err)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(base.JSON(doc)) // the browser may be gone
}

// checkWay refuses requests that others on the network path could read. It also refuses unencrypted
// requests to a host name other than localhost, because another site can point its own name at this
// machine (DNS rebinding).
func (c *Console) checkWay(r *http.Request) error {
	if r.TLS != nil || c.opts.PlainHTTP {
		return nil
	}
	if !isLoopback(r.RemoteAddr) {
		return failure{http.StatusForbidden, "Without HTTPS the console takes logins from this machine only. " +
			"Set https_port, or console { plain_http: true } if something in front encrypts."}
	}
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if host != "localhost" && net.ParseIP(strings.Trim(host, "[]")) == nil {
		return failure{http.StatusForbidden, "Open the console as localhost or by an IP address, or set console { plain_http: true }."}
	}
	return nil
}

func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// answer adapts a handler whose request body is a JSON document of type Q.
func answer[Q any](serve func(http.ResponseWriter, *http.Request, *Q) (any, error)) document {
	return func(w http.ResponseWriter, r *http.Request) (any, error) {
		q := new(Q)
		if err := json.NewDecoder(r.Body).Decode(q); err != nil {
			return nil, failure{http.StatusBadRequest, "The request is not understood: " + err.Error()}
		}
		return serve(w, r, q)
	}
}
