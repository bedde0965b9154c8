package router

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"sync"

	"weir/internal/auth/account"
)

// NewID returns a token that is as long as the ids of stock clients. No such token tells anything
// of the next, because users see some of them, and the name of an inbox is its only secret.
func NewID() string { return rand.Text()[:22] }

// Requester lets the server send requests in an account as a client would. All answers arrive
// through one subscription, so that other servers learn of it once.
type Requester struct {
	router  *Router
	account *account.Account
	prefix  string // of the reply subjects, with its last dot
	sub     *Sub

	mu      sync.Mutex
	inboxes map[string]*Inbox // by the last token of the reply subject
}

// NewRequester subscribes to the reply subjects that begin with prefix, which ends in a dot. An
// empty prefix stands for a new one below _INBOX. The caller must close the Requester.
func (r *Router) NewRequester(acc *account.Account, prefix string) (q *Requester, err error) {
	q = &Requester{router: r, account: acc, prefix: cmp.Or(prefix, "_INBOX."+NewID()+"."), inboxes: make(map[string]*Inbox)}
	q.sub, err = r.Subscribe(acc, q.prefix+"*", "", q.answered, SubOptions{})
	if err != nil {
		return nil, err
	}
	return q, nil
}

// Close ends the subscription for answers.
func (q *Requester) Close() { q.router.Unsubscribe(q.sub) }

// Request sends m and returns the first answer, or the cause of the end of ctx.
func (q *Requester) Request(ctx context.Context, from Source, m *Msg) (*Msg, error) {
	in := q.NewInbox(1)
	defer in.Close()
	in.Send(from, m)
	return in.first(ctx)
}

func (in *Inbox) first(ctx context.Context) (*Msg, error) {
	select {
	case answer := <-in.Answers:
		return answer, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Inbox is a reply subject of a Requester, for a caller that sends several requests or expects
// several answers.
type Inbox struct {
	// Answers has the reply subject, the header and the payload of each answer. Answers for which
	// it has no room are dropped.
	Answers chan *Msg

	of    *Requester
	token string
}

// NewInbox returns an inbox with room for some answers. The caller must close it.
func (q *Requester) NewInbox(room int) *Inbox {
	in := &Inbox{Answers: make(chan *Msg, room), of: q, token: NewID()}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inboxes[in.token] = in
	return in
}

// Send publishes m with the inbox as its reply subject. It returns the number of receivers.
func (in *Inbox) Send(from Source, m *Msg) int {
	m.Reply = []byte(in.of.prefix + in.token)
	return in.of.router.Publish(in.of.account, from, m)
}

// Close drops all later answers.
func (in *Inbox) Close() {
	in.of.mu.Lock()
	defer in.of.mu.Unlock()
	delete(in.of.inboxes, in.token)
}

func (q *Requester) answered(_ *Sub, _ Source, m *Msg) {
	token, _ := bytes.CutPrefix(m.Route(), []byte(q.prefix))
	q.mu.Lock()
	in := q.inboxes[string(token)]
	q.mu.Unlock()
	if in != nil {
		in.add(m)
	}
}

func (in *Inbox) add(m *Msg) {
	select {
	case in.Answers <- &Msg{Reply: bytes.Clone(m.Reply), Header: bytes.Clone(m.Header), Payload: bytes.Clone(m.Payload)}:
	default:
	}
}
