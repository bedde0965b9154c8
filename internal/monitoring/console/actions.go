package console

import (
	"context"
	"fmt"
	"net"
	"net/http"
)

// actions lists the requests that change something. They are sent only if Options.Actions is set,
// and the server decides whether the user may make them.
var actions = []string{"$SYS.REQ.SERVER.*.KICK"}

// actionsAPI lists the JetStream requests that change something, without $JS.API or the prefix of a
// domain.
var actionsAPI = []string{
	"META.LEADER.STEPDOWN",
	"BACKUPS.SAVE",
	"STREAM.LEADER.STEPDOWN.*",
	"STREAM.CREATE.*",
	"STREAM.UPDATE.*",
	"STREAM.DELETE.*",
	"STREAM.PURGE.*",
	"STREAM.MSG.DELETE.*",
	"STREAM.MSG.RETURN.*", // dead letters
	"CONSUMER.LEADER.STEPDOWN.*.*",
	"CONSUMER.PAUSE.*.*",
	"CONSUMER.RESET.*.*",
	"CONSUMER.UNPIN.*.*",
	"CONSUMER.DELETE.*.*",
	"CONSUMER.CREATE.*.*", // also updates consumers
	"JOB.ADMIN.RETRY.*.*",
	"JOB.ADMIN.CANCEL.*.*",
	"JOB.ADMIN.REMOVE.*.*",
	"JOB.ADMIN.CLEAR.*.*",
}

var errReadOnly = failure{http.StatusForbidden, "This console is read-only. To change something, set console { actions: true } in the configuration."}

// mayChange reports whether a subject is listed as an action.
func mayChange(to string) bool { return isListed(to, actions, actionsAPI) }

// serveAction makes a request that changes something, and logs who did it.
func (c *Console) serveAction(_ http.ResponseWriter, r *http.Request, q *question) (any, error) {
	if !c.opts.Actions {
		return nil, errReadOnly
	}
	if !mayChange(q.Subject) {
		return nil, failure{http.StatusForbidden, fmt.Sprintf("The console does not make requests on %q.", q.Subject)}
	}
	l, err := c.login(r, q.Login)
	if err != nil {
		return nil, err
	}
	q.Subject = l.inDomain(q.Subject)
	from, _, _ := net.SplitHostPort(r.RemoteAddr)
	c.opts.Logger.Noticef("Console: user %q of account %q from %s asks for %q", l.user, l.account, from, q.Subject)
	ctx, cancel := context.WithTimeout(c.life, connectTimeout)
	defer cancel()
	return l.askOne(ctx, q.Subject, q.Body)
}
