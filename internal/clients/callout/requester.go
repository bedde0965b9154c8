// Package callout lets a service of the user decide who may log in, and as whom. The server signs a
// request about each client and sends it to the service, which answers with a user JWT.
//
// The functions that check an answer use no clock and no network (answer.go, user.go). Requester
// sends the requests and receives the answers. Configured decides according to the configuration.
package callout

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// maxRequests is how many requests may be unanswered at a time. Further logins wait for their turn;
// the server's connection limit bounds their number.
const maxRequests = 4096

// interestPoll is how often a login that finds no service looks for one again.
const interestPoll = 100 * time.Millisecond

// Config holds the dependencies of a Requester.
type Config struct {
	Keys   *Keys
	Server jwt.ServerID
	Router *router.Router
	Clock  base.Clock
	Logger base.Logger
	// Timeout is how long a login may take.
	Timeout func() time.Duration
	// Refused is called for every login that a service refused. It must not block.
	Refused func(service *account.Account, c *account.Credentials, reason string)
}

// Requester asks auth callout services who clients are. Each login waits on its own goroutine.
// Answers arrive on the goroutines of other clients and links, which only hand them over.
type Requester struct {
	cfg   Config
	slots chan struct{} // has an element for each request under way

	mu      sync.Mutex
	replies map[*account.Account]*router.Requester
}

func NewRequester(cfg Config) *Requester {
	return &Requester{
		cfg: cfg, slots: make(chan struct{}, maxRequests),
		replies: make(map[*account.Account]*router.Requester),
	}
}

// service identifies the auth callout service to ask.
type service struct {
	account *account.Account
	subject string // the JWT subject of requests: the key that they are issued for
	xkey    string // empty if requests are not encrypted
}

// ask sends a request about a client, and returns the facts of the request and the unchecked
// answer. It fails when ctx, the connection's context, ends, or when the login has taken too long.
func (r *Requester) ask(ctx context.Context, s service, c *account.Credentials) (*asked, []byte, error) {
	deadline := r.cfg.Clock.Now().Add(r.cfg.Timeout())
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := r.cfg.Clock.AfterFunc(r.cfg.Timeout(), func() { cancel(errNoAnswer) })
	defer timer.Stop()

	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	userKey, err := newUserKey()
	if err != nil {
		return nil, nil, err
	}
	q := &asked{service: s.account.Name(), userKey: userKey, server: r.cfg.Keys.ID, xkey: s.xkey}
	m, err := r.encode(newRequest(r.serverID(s.xkey), s.subject, userKey, c, deadline), s.xkey)
	if err != nil {
		return nil, nil, err
	}
	if err := r.awaitService(ctx, s.account); err != nil {
		return nil, nil, err
	}
	answer, err := r.exchange(ctx, s.account, m)
	return q, answer, err
}

var (
	errNoAnswer  = errors.New("the auth callout service did not answer in time")
	errNoService = errors.New("there is no auth callout service")
)

func newUserKey() (string, error) {
	pair, err := nkeys.CreateUser(nkeys.AlgEd25519)
	if err != nil {
		return "", fmt.Errorf("make a user nkey: %w", err)
	}
	return pair.PublicKey()
}

// serverID returns the server's description for a request. It includes the server's X key only if
// the service uses encryption.
func (r *Requester) serverID(xkey string) jwt.ServerID {
	id := r.cfg.Server
	if xkey != "" {
		id.XKey = r.cfg.Keys.XKey
	}
	return id
}

// encode signs a request, and encrypts it for the service if that has an X key.
func (r *Requester) encode(claims *jwt.AuthorizationRequestClaims, xkey string) (*router.Msg, error) {
	token, err := claims.Encode(r.cfg.Keys.signing)
	if err != nil {
		return nil, fmt.Errorf("sign auth callout request: %w", err)
	}
	m := &router.Msg{Subject: []byte(requestSubject), Payload: []byte(token)}
	if xkey == "" {
		return m, nil
	}
	m.Payload, err = r.cfg.Keys.curve.Seal(m.Payload, xkey)
	if err != nil {
		return nil, fmt.Errorf("encrypt auth callout request: %w", err)
	}
	m.Header = wire.HeaderBlock("Nats-Server-Xkey", r.cfg.Keys.XKey)
	return m, nil
}

// awaitService waits for a subscriber to requests: a service that is restarting, or one on another
// node whose interest is not known here yet.
func (r *Requester) awaitService(ctx context.Context, in *account.Account) error {
	if r.cfg.Router.HasInterest(in, requestSubject) {
		return nil
	}
	poll := r.cfg.Clock.NewTicker(interestPoll)
	defer poll.Stop()
	for !r.cfg.Router.HasInterest(in, requestSubject) {
		select {
		case <-poll.C():
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, errNoAnswer) {
				return err
			}
			return errNoService
		}
	}
	return nil
}

// exchange publishes a request and waits for the first answer.
func (r *Requester) exchange(ctx context.Context, in *account.Account, m *router.Msg) ([]byte, error) {
	q, err := r.requesterIn(in)
	if err != nil {
		return nil, err
	}
	answer, err := q.Request(ctx, router.Requesting, m)
	if err != nil {
		return nil, err
	}
	return answer.Payload, nil
}

// requesterIn returns the requester that all logins share in the account of a service.
func (r *Requester) requesterIn(in *account.Account) (_ *router.Requester, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.replies[in] == nil {
		r.replies[in], err = r.cfg.Router.NewRequester(in, repliesPrefix+base.ShortName(r.cfg.Keys.ID)+".")
	}
	return r.replies[in], err
}

// decide asks a service who a client is. If the answer passes the general checks, judge turns it
// into a user.
func (r *Requester) decide(ctx context.Context, s service, c *account.Credentials, judge func(*reply) (*account.User, error)) (*account.User, error) {
	q, answer, err := r.ask(ctx, s, c)
	if err != nil {
		return nil, r.refuse(ctx, s.account, c, account.ErrNoService, err)
	}
	u, err := r.read(q, answer, c, judge)
	if err != nil {
		return nil, r.refuse(ctx, s.account, c, account.ErrUnauthorized, err)
	}
	return u, nil
}

// reply is an answer that has passed the checks which need no knowledge of signers and accounts.
type reply struct {
	*asked
	response *jwt.AuthorizationResponseClaims
	user     *jwt.UserClaims
	client   *account.Credentials
	now      time.Time
}

func (r *Requester) read(q *asked, answer []byte, c *account.Credentials, judge func(*reply) (*account.User, error)) (*account.User, error) {
	now := r.cfg.Clock.Now()
	token, err := r.cfg.Keys.open(answer, q)
	if err != nil {
		return nil, err
	}
	response, err := readResponse(token, q, now)
	if err != nil {
		return nil, err
	}
	claims, err := readUser(response.Jwt, q, now)
	if err != nil {
		return nil, err
	}
	u, err := judge(&reply{q, response, claims, c, now})
	if err != nil {
		return nil, err
	}
	return place(u, claims, q, c), nil
}

// refuse logs why a login failed, and publishes an event in the service's account. The client does
// not get the reason, only whether the outcome is ErrUnauthorized or ErrNoService.
func (r *Requester) refuse(ctx context.Context, service *account.Account, c *account.Credentials, outcome, err error) error {
	var reason Refusal
	switch {
	case ctx.Err() != nil:
		return ctx.Err() // the client is gone
	case errors.As(err, &reason):
		r.cfg.Logger.Warnf("%s", printable(string(reason)))
		err = outcome
	case errors.Is(err, errNoAnswer), errors.Is(err, errNoService):
		r.cfg.Logger.Debugf("Authorization callout response not received in time on account %q", service.Name())
		err = fmt.Errorf("%w: %w on account %q", outcome, err, service.Name())
	default:
		err = fmt.Errorf("%w: auth callout on account %q: %w", outcome, service.Name(), err)
	}
	r.cfg.Refused(service, c, string(reason))
	return err
}

// printable escapes what would break a line of the log.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
