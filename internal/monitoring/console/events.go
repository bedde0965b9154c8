package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

// watchedSubjects are the subjects of events. A user gets the events that it may subscribe to. API
// audit events are left out, because the console itself makes many requests.
var watchedSubjects = []string{
	"$JS.EVENT.ADVISORY.STREAM.>", "$JS.EVENT.ADVISORY.CONSUMER.>", "$JS.EVENT.ADVISORY.SERVER.>", "$JS.EVENT.ADVISORY.DOMAIN.>",
}

var watchedBySystem = []string{"$SYS.ACCOUNT.*.CONNECT", "$SYS.ACCOUNT.*.DISCONNECT", "$SYS.SERVER.*.SHUTDOWN", "$SYS.SERVER.*.LAMEDUCK"}

const (
	// quietTime is the interval of keep-alive lines, which tell the browser and proxies that the
	// server is still there.
	quietTime = 10 * time.Second
	// writeTime is how long a browser may take to read an event.
	writeTime = 10 * time.Second
	// maxUnread is how many events may be queued. Further events are lost.
	maxUnread = 1000
)

// serveEvents sends the events of the logins that the page names, as server-sent events.
func (c *Console) serveEvents(w http.ResponseWriter, r *http.Request) {
	logins, err := c.sessions.logins(sessionKey(r)), c.checkWay(r)
	named := r.URL.Query()["login"]
	logins = slices.DeleteFunc(logins, func(l *login) bool { return !slices.Contains(named, l.id) })
	if len(logins) == 0 {
		err = errLoggedOut
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	events := make(chan *event, maxUnread)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(c.life, cancel)()
	for _, l := range logins {
		if err := l.watch(ctx, l.account == c.opts.SystemAccount(), events); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // else nginx keeps the events until its buffer is full
	out := http.NewResponseController(w)
	quiet := c.opts.Clock.NewTicker(quietTime)
	defer quiet.Stop()
	line := []byte(": hello\n\n")
	for {
		if err := errors.Join(out.SetWriteDeadline(c.opts.Clock.Now().Add(writeTime)), write(w, line), out.Flush()); err != nil {
			return // the browser is gone
		}
		select {
		case e := <-events:
			text, err := json.Marshal(e)
			if err != nil {
				continue // the event was not a JSON document
			}
			line = fmt.Appendf(nil, "data: %s\n\n", text)
		case <-quiet.C():
			if slices.ContainsFunc(logins, func(l *login) bool { return l.nc.IsClosed() }) {
				return // the browser reconnects with the remaining logins
			}
			line = []byte(":\n\n")
		case <-ctx.Done():
			return
		}
	}
}

func write(w http.ResponseWriter, line []byte) error {
	_, err := w.Write(line)
	return err
}

// event is the form in which the page gets an event message.
type event struct {
	Subject string          `json:"subject"`
	Event   json.RawMessage `json:"event"`
	Account string          `json:"account,omitempty"` // empty for the system account
}

// watch subscribes to events until ctx ends, and waits until the server has the subscriptions.
func (l *login) watch(ctx context.Context, system bool, events chan<- *event) error {
	subjects, account := watchedSubjects, l.account
	if system {
		account = ""
		subjects = append(subjects[:len(subjects):len(subjects)], watchedBySystem...)
	}
	for _, subject := range subjects {
		sub, err := l.nc.Subscribe(subject, func(m *nats.Msg) {
			select {
			case events <- &event{m.Subject, m.Data, account}:
			default:
			}
		})
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = sub.Unsubscribe() }) // the connection may be closed
	}
	// After the flush the page gets all events.
	return l.nc.FlushTimeout(connectTimeout)
}
