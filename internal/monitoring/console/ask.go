package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/apierr"

	"github.com/nats-io/nats.go"
)

// patience is how long servers may take to answer. The page names a server that takes longer, and
// shows the other servers' answers.
const patience = 2 * time.Second

// question is a request that the page wants to be made.
type question struct {
	Login   string          `json:"login"`
	Subject string          `json:"subject"`
	Body    json.RawMessage `json:"body"`
	// All waits for the answers of all servers, and not for the first one.
	All bool `json:"all"`
	// Fresh rules out a shared answer, which may be sharedTime old. A page that asks only once
	// needs it.
	Fresh bool `json:"fresh"`
}

// answers is the result of a question. Missing lists the servers that have not answered it.
type answers struct {
	Answers []json.RawMessage `json:"answers"`
	Missing []string          `json:"missing,omitempty"`
}

func (c *Console) serveAsk(_ http.ResponseWriter, r *http.Request, q *question) (any, error) {
	if !mayRead(q.Subject) {
		return nil, failure{http.StatusForbidden, fmt.Sprintf("The console does not make requests on %q.", q.Subject)}
	}
	l, err := c.login(r, q.Login)
	if err != nil {
		return nil, err
	}
	q.Subject = l.inDomain(q.Subject)
	ask := func() (*answers, error) {
		ctx, cancel := context.WithTimeout(c.life, 2*patience)
		defer cancel()
		if q.All {
			return l.askAll(ctx, q.Subject, q.Body)
		}
		return l.askOne(ctx, q.Subject, q.Body)
	}
	if q.Fresh {
		return ask()
	}
	return c.shared.get(sharedKey{l.identity, q.Subject, string(q.Body), q.All}, ask)
}

// errLoggedOut makes the page ask for a login.
var errLoggedOut = failure{http.StatusUnauthorized, "You are logged out."}

// login finds one of the browser's logins.
func (c *Console) login(r *http.Request, id string) (*login, error) {
	for _, l := range c.sessions.logins(sessionKey(r)) {
		if l.id == id {
			return l, nil
		}
	}
	return nil, errLoggedOut
}

// askOne makes a request that one server answers, for the page.
func (l *login) askOne(ctx context.Context, subject string, body []byte) (*answers, error) {
	answer, err := l.ask(ctx, subject, body)
	if err != nil {
		return nil, err
	}
	return &answers{Answers: []json.RawMessage{answer}}, nil
}

// ask makes a request that one server answers.
func (l *login) ask(ctx context.Context, subject string, body []byte) (json.RawMessage, error) {
	ctx, forget := l.refusals.watch(ctx, subject)
	defer forget()
	m, err := l.nc.RequestWithContext(ctx, subject, body)
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return nil, failure{http.StatusNotFound, "No server answers this request: JetStream is off, or the user's account may not ask."}
	case err != nil:
		return nil, explain(ctx, err)
	case !json.Valid(m.Data):
		return nil, errNotJSON
	}
	return m.Data, nil
}

// api makes a request to JetStream's API and reads the answer into doc.
func (l *login) api(ctx context.Context, to string, request map[string]any, doc any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return failure{http.StatusBadRequest, err.Error()} // JSON can decode a zone offset of 24 hours, but not encode it
	}
	answer, err := l.ask(ctx, to, body)
	if err != nil {
		return err
	}
	var refused struct {
		Error *apierr.Error `json:"error"`
	}
	if err := errors.Join(json.Unmarshal(answer, &refused), json.Unmarshal(answer, doc)); err != nil {
		return err
	}
	if refused.Error != nil {
		return refused.Error
	}
	return nil
}

var errNotJSON = failure{http.StatusBadGateway, "The answer is not a JSON document."}

// askAll makes a request that all servers answer.
func (l *login) askAll(ctx context.Context, subject string, body []byte) (*answers, error) {
	ctx, forget := l.refusals.watch(ctx, subject)
	defer forget()
	inbox := l.nc.NewInbox()
	sub, err := l.nc.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection may be closed
	if err := l.nc.PublishRequest(subject, inbox, body); err != nil {
		return nil, err
	}
	all := &answers{Answers: []json.RawMessage{}}
	roll := l.servers.begin()
	for wait := patience; ; {
		next, cancel := context.WithTimeout(ctx, wait)
		m, err := sub.NextMsgWithContext(next)
		cancel()
		if errors.Is(err, nats.ErrNoResponders) {
			return nil, failure{http.StatusForbidden, "Only users of the system account may ask this."}
		}
		if err != nil {
			if !errors.Is(err, context.DeadlineExceeded) {
				return nil, explain(ctx, err)
			}
			break // every server has had its time
		}
		if !json.Valid(m.Data) {
			return nil, errNotJSON
		}
		all.Answers = append(all.Answers, m.Data)
		wait = roll.answered(m.Data)
	}
	all.Missing = roll.end()
	return all, nil
}

// explain turns the error of a request into a failure for the page. The cause of the context, if
// any, says more than err.
func explain(ctx context.Context, err error) error {
	var denied refusal
	switch cause := context.Cause(ctx); {
	case errors.As(cause, &denied):
		return failure{http.StatusForbidden, "The user may not ask this: " + denied.lack()}
	case errors.Is(err, context.DeadlineExceeded):
		return failure{http.StatusGatewayTimeout, "No answer in time."}
	case errors.Is(err, nats.ErrConnectionClosed):
		return errLoggedOut
	}
	return err
}

// refusal is the server's error for a publish or subscription that the user's permissions forbid.
type refusal struct{ text string }

func (r refusal) Error() string { return r.text }

// lack says which permission is missing.
func (r refusal) lack() string {
	if _, subject, ok := strings.Cut(r.text, "for Publish to "); ok {
		return "it needs permission to publish to " + subject + "."
	}
	if _, subject, ok := strings.Cut(r.text, "for Subscription to "); ok {
		return "it needs permission to subscribe to " + subject + "."
	}
	return r.text
}

// refusals passes the server's asynchronous permission errors to the requests that they concern.
type refusals struct {
	mu      sync.Mutex
	waiting map[*watched]struct{}
}

type watched struct {
	parts  []string // a refusal concerns the request if it has one of them
	cancel context.CancelCauseFunc
}

// watch ends ctx when the server refuses a request on subject, or its inbox.
func (r *refusals) watch(ctx context.Context, subject string) (context.Context, func()) {
	return r.watchParts(ctx, strconv.Quote(subject))
}

// watchParts is watch for requests of which only parts of the subjects are known.
func (r *refusals) watchParts(ctx context.Context, parts ...string) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &watched{append(parts, `"`+nats.InboxPrefix), cancel}
	r.mu.Lock()
	defer r.mu.Unlock()
	base.Put(&r.waiting, w, struct{}{})
	return ctx, func() {
		r.mu.Lock()
		delete(r.waiting, w)
		r.mu.Unlock()
		cancel(nil)
	}
}

func (r *refusals) tell(err error) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	text := strings.TrimPrefix(err.Error(), "nats: ")
	r.mu.Lock()
	defer r.mu.Unlock()
	for w := range r.waiting {
		if slices.ContainsFunc(w.parts, func(part string) bool { return strings.Contains(text, part) }) {
			w.cancel(refusal{text})
		}
	}
}
