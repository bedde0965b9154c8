package console

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/protocol/subject"
)

// published is a message that a user wants to publish.
type published struct {
	Login   string      `json:"login"`
	Subject string      `json:"subject"`
	Header  nats.Header `json:"header"`
	Data    []byte      `json:"data"`
}

// reply is a reply to a published message: the ack of a stream, or the answer of a client.
type reply struct {
	Data []byte `json:"data"`
	Size int    `json:"size"` // the size of the whole payload
}

const (
	// maxPublished bounds the request: a payload of 1 MiB takes a third more in JSON.
	maxPublished = 2 << 20
	maxReplies   = 20
	// quietReplies is how long to wait for a further reply after each reply.
	quietReplies = 200 * time.Millisecond
)

// skipMessage is the ack of a message that no client is to get again.
const skipMessage = "+TERM"

// mayPublish refuses the subjects of requests to the servers, which have their own lists. It allows
// writes to the keys of a bucket, and the ack that skips a consumer's message.
func mayPublish(to string, data []byte) bool {
	switch {
	case !subject.ValidLiteral(to) || strings.HasPrefix(to, "_"):
		return false
	case strings.HasPrefix(to, "$JS.ACK."):
		return string(data) == skipMessage
	}
	return !strings.HasPrefix(to, "$") || strings.HasPrefix(to, "$KV.")
}

// servePublish publishes one message, logs who did it, and answers with the replies.
func (c *Console) servePublish(_ http.ResponseWriter, r *http.Request, q *published) (any, error) {
	if !c.opts.Actions {
		return nil, errReadOnly
	}
	if !mayPublish(q.Subject, q.Data) {
		return nil, failure{http.StatusForbidden, fmt.Sprintf("The console does not publish on %q.", q.Subject)}
	}
	l, err := c.login(r, q.Login)
	if err != nil {
		return nil, err
	}
	from, _, _ := net.SplitHostPort(r.RemoteAddr)
	c.opts.Logger.Noticef("Console: user %q of account %q from %s publishes on %q", l.user, l.account, from, q.Subject)
	ctx, cancel := context.WithTimeout(c.life, patience)
	defer cancel()
	replies, err := l.publish(ctx, &nats.Msg{Subject: q.Subject, Header: q.Header, Data: q.Data})
	return struct {
		Replies []reply `json:"replies"`
	}{replies}, err
}

// publish publishes a message and returns the replies that arrive before ctx ends. It is not an
// error if there are none.
func (l *login) publish(ctx context.Context, m *nats.Msg) ([]reply, error) {
	ctx, forget := l.refusals.watch(ctx, m.Subject)
	defer forget()
	m.Reply = l.nc.NewInbox()
	sub, err := l.nc.SubscribeSync(m.Reply)
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection may be closed
	if err := l.nc.PublishMsg(m); err != nil {
		return nil, failure{http.StatusBadRequest, strings.TrimPrefix(err.Error(), "nats: ")}
	}
	replies := []reply{}
	for wait := patience; len(replies) < maxReplies; wait = quietReplies {
		next, cancel := context.WithTimeout(ctx, wait)
		answer, err := sub.NextMsgWithContext(next)
		cancel()
		switch {
		case errors.Is(err, nats.ErrNoResponders):
			return nil, failure{http.StatusNotFound, "No stream and no client receives this subject."}
		case errors.Is(err, context.DeadlineExceeded):
			return replies, nil
		case err != nil:
			return nil, explain(ctx, err)
		}
		replies = append(replies, reply{answer.Data[:min(len(answer.Data), maxShown)], len(answer.Data)})
	}
	return replies, nil
}
