package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/protocol/wire"
)

// login is a client connection through which the page makes requests.
type login struct {
	// id names the login in the page's requests. It is random, because a page may outlive its
	// session and its server, and must never reach the login of a later user.
	id      string
	nc      *nats.Conn
	user    string
	account string
	domain  string // the JetStream domain to ask; empty for the server's own
	// identity is equal for logins with the same credentials and the same permissions: they may
	// share answers.
	identity [sha256.Size]byte
	servers  roster
	refusals refusals
}

// credentials are the fields of the login form. They are empty where clients need no credentials.
type credentials struct {
	User     string `json:"user"`
	Password string `json:"password"`
	Token    string `json:"token"`
	NKey     string `json:"nkey"` // the public key
	JWT      string `json:"jwt"`
	Domain   string `json:"domain"`
}

func (c *credentials) isEmpty() bool {
	return c.User == "" && c.Password == "" && c.Token == "" && c.NKey == "" && c.JWT == ""
}

// loginRequest holds the credentials, or the signature that completes a login with a key.
type loginRequest struct {
	credentials
	Attempt   string `json:"attempt"`
	Signature []byte `json:"signature"`
}

const connectTimeout = 5 * time.Second

// serveLogin connects a client. Nothing of the credentials is kept or logged but the user's name.
func (c *Console) serveLogin(w http.ResponseWriter, r *http.Request, q *loginRequest) (any, error) {
	cred := q.credentials
	var l *login
	var err error
	switch {
	case q.Attempt != "":
		cred, l, err = c.endSigned(q.Attempt, q.Signature)
	case cred.NKey != "" || cred.JWT != "":
		var nonce *nonceAnswer
		if nonce, err = c.beginSigned(c.dialFor(r), cred); err == nil {
			return nonce, nil
		}
	default:
		l, err = c.connectTyped(r, cred)
	}
	if errors.Is(err, nats.ErrAuthorization) {
		return nil, c.refused(r, cred)
	}
	if err != nil {
		return nil, cannotConnect(err)
	}
	key, ok := c.sessions.add(sessionKey(r), l)
	if !ok {
		l.nc.Close()
		return nil, failure{http.StatusServiceUnavailable, "Too many logins. Log out somewhere else first."}
	}
	setCookie(w, r, key)
	c.opts.Logger.Noticef("Console: user %q of account %q logged in from %s", l.user, l.account, c.visitor(r))
	return c.describe(l), nil
}

// connectTyped connects a person who typed a password or a token, unless there were too many wrong
// attempts.
func (c *Console) connectTyped(r *http.Request, cred credentials) (*login, error) {
	if cred.isEmpty() {
		return c.connect(c.dialFor(r), cred, nil)
	}
	tried := c.attemptsOf(r, cred)
	if !c.attempts.begin(tried) {
		return nil, failure{http.StatusTooManyRequests, "Too many wrong passwords. Try again in a minute."}
	}
	l, err := c.connect(c.dialFor(r), cred, nil)
	// Some auth callout services refuse a wrong password by not answering.
	unjudged := err != nil && strings.Contains(err.Error(), wire.LoginUnavailable)
	if !errors.Is(err, nats.ErrAuthorization) && !unjudged {
		c.attempts.forgive(tried)
	}
	return l, err
}

// refused returns the failure for a login that the server refuses. It delays the answer, to slow
// down guessing.
func (c *Console) refused(r *http.Request, cred credentials) error {
	if !cred.isEmpty() {
		c.opts.Logger.Warnf("Console: login of user %q from %s refused", cmp.Or(cred.User, cred.NKey), c.visitor(r))
		base.Sleep(c.opts.Clock, refusalTime, r.Context().Done())
	}
	if access := c.opts.Access(r.TLS); access.Closed || cred.isEmpty() && access.Notice != "" {
		return failure{http.StatusUnauthorized, access.Notice}
	}
	return failure{http.StatusUnauthorized, "The server does not know this user with this password or key. If they are right, its log says why it refuses the login."}
}

// cannotConnect is the failure of a login that has another cause than wrong credentials.
func cannotConnect(err error) error {
	var f failure
	switch {
	case errors.As(err, &f):
		return f
	case errors.Is(err, nats.ErrNkeysNotSupported):
		return failure{http.StatusUnauthorized, "The server has no users with keys."}
	}
	return failure{http.StatusServiceUnavailable, "The server takes no clients now: " + strings.TrimPrefix(err.Error(), "nats: ")}
}

func (c *Console) serveLogout(_ http.ResponseWriter, r *http.Request, which *struct{ Login string }) (any, error) {
	c.sessions.remove(sessionKey(r), which.Login)
	return struct{}{}, nil
}

// inProcess gives a nats.Conn its connection.
type inProcess func() (net.Conn, error)

func (f inProcess) InProcessConn() (net.Conn, error) { return f() }

// dialFor returns a dialer for the person who made the request.
func (c *Console) dialFor(r *http.Request) inProcess {
	var from net.Addr
	if peer, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		from = net.TCPAddrFromAddrPort(peer)
	}
	return func() (net.Conn, error) { return c.opts.Connect(from, r.TLS) }
}

// connect makes a login. sign signs the nonce for credentials with a key.
func (c *Console) connect(dial inProcess, cred credentials, sign nats.SignatureHandler) (*login, error) {
	l := &login{id: rand.Text(), domain: cred.Domain, servers: roster{clock: c.opts.Clock, known: c.opts.Known, removed: c.opts.Removed}}
	options := []nats.Option{
		nats.InProcessServer(dial), nats.Name("weir console"), nats.NoReconnect(), nats.Timeout(connectTimeout),
		nats.IgnoreDiscoveredServers(), // a wrong password would be tried once for each server
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { l.refusals.tell(err) }),
	}
	switch {
	case cred.JWT != "":
		options = append(options, nats.UserJWT(func() (string, error) { return cred.JWT, nil }, sign))
	case cred.NKey != "":
		options = append(options, nats.Nkey(cred.NKey, sign))
	case cred.Token != "":
		options = append(options, nats.Token(cred.Token))
	case cred.User != "":
		options = append(options, nats.UserInfo(cred.User, cred.Password))
	}
	nc, err := nats.Connect("", options...)
	if err != nil {
		return nil, err
	}
	l.nc = nc
	ctx, cancel := context.WithTimeout(c.life, connectTimeout)
	defer cancel()
	err = l.learnUser(ctx, cred)
	if err == nil && l.domain != "" {
		err = l.findDomain(ctx)
	}
	if err != nil {
		nc.Close()
		return nil, err
	}
	return l, nil
}

// findDomain fails unless a server of the domain answers the user.
func (l *login) findDomain(ctx context.Context) error {
	to := l.inDomain(apiPrefix + "INFO")
	if !mayRead(to) {
		return failure{http.StatusBadRequest, "This is no name of a domain."}
	}
	if _, err := l.ask(ctx, to, nil); err != nil {
		return failure{http.StatusNotFound, fmt.Sprintf("The JetStream domain %q does not answer this user.", l.domain)}
	}
	return nil
}

// inDomain returns the subject of a JetStream request for the login's domain.
func (l *login) inDomain(subject string) string {
	if request, ok := strings.CutPrefix(subject, apiPrefix); ok && l.domain != "" {
		return "$JS." + l.domain + ".API." + request
	}
	return subject
}

// learnUser asks the server who the client is. A user who may not ask keeps the typed name, and
// shares no answers with other logins.
func (l *login) learnUser(ctx context.Context, cred credentials) error {
	answer, err := l.ask(ctx, userInfo, nil)
	if f, ok := errors.AsType[failure](err); ok && f.status == http.StatusForbidden {
		l.user = cred.User
		_, _ = rand.Read(l.identity[:]) // never fails
		return nil
	}
	var doc struct {
		Data struct {
			User    string `json:"user"`
			Account string `json:"account"`
			// Permissions tell apart users of one name.
			Permissions json.RawMessage `json:"permissions"`
		} `json:"data"`
	}
	if err == nil {
		err = json.Unmarshal(answer, &doc)
	}
	if err != nil {
		return err
	}
	l.user, l.account = doc.Data.User, doc.Data.Account
	known, err := json.Marshal([]any{cred, doc.Data})
	base.Assert(err == nil, "encode who a login is: %v", err)
	l.identity = sha256.Sum256(known)
	return nil
}
