package leaf

import (
	"errors"
	"strconv"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// rights is the router.Sender of a leaf node whose user has permissions.
type rights struct {
	link        *link
	permissions *account.Permissions
}

// newRights returns the rights of a link's user, or nil if the user may do everything.
func newRights(l *link) *rights {
	if l.user.Permissions == nil {
		return nil
	}
	return &rights{link: l, permissions: l.user.Permissions}
}

// Permissions implements router.Sender.
func (r *rights) Permissions() *account.Permissions { return r.permissions }

// Denies implements router.Sender.
func (r *rights) Denies(subj string) bool { return r.permissions.DeniesPublish(subj) }

// Relays implements router.Sender.
func (r *rights) Relays() bool { return true }

// MayAcknowledge implements router.Sender. A worker of the consumer needs no allow rule.
func (r *rights) MayAcknowledge(ack string) bool {
	l := r.link
	return r.permissions.CanPublish(ack) ||
		!r.permissions.DeniesPublish(ack) && (l.acks.delivered.has(ack, l.server.cfg.Clock.Now()) || r.mayPull(ack))
}

// mayPull reports whether the user may pull from the consumer of this JetStream that an ack names.
// The ack needs a timestamp, which the consumer checks, so that guessed numbers do not count.
func (r *rights) mayPull(ack string) bool {
	l, tokens := r.link, strings.Split(api.WithoutScope(ack), ".")
	if len(tokens) < 9 || api.IsStamped(ack) {
		return false
	}
	if at, err := strconv.ParseInt(tokens[7], 10, 64); err != nil || at <= 0 || tokens[7][0] == '+' {
		return false
	}
	pull, domain := pullRequest+tokens[2]+"."+tokens[3], l.server.cfg.Domain
	if domain != "" && r.permissions.CanPublish(api.DomainPrefix(domain)+pull) {
		return !r.Denies(api.Prefix + pull)
	}
	// A leaf node with a JetStream of its own reaches this one only by its domain.
	return (!l.peer.Load().JetStream || l.account.SharesJetStream()) && r.permissions.CanPublish(api.Prefix+pull)
}

const pullRequest = "CONSUMER.MSG.NEXT."

var errNotAuthorized = errors.New("not authorized")

// authorize reports whether the leaf's user may do all that a message implies. If not, the link
// stays open, because the leaf cannot know that its hub refuses the message.
func (r *receiver) authorize(m *wire.Msg) bool {
	l := r.link
	if l.rights == nil {
		return true
	}
	subj := base.View(router.Unmarked(m.Route()))
	if _, isRequest := api.CutPrefix(subj); isRequest && l.rights.permissions.DeniesAll(api.AllRequests) {
		if r.violations.DueFor("", errNotAuthorized, l.server.cfg.Clock.Now()) {
			l.server.cfg.Log.Errorf("%s - Publish Violation - Subject %q: the deny rule for %s holds under every domain. "+
				"Replace it with allow rules for the requests that the leaf node needs", l, base.Shorten(subj, maxLogged), api.AllRequests)
		}
		return false
	}
	refused := l.server.cfg.Router.Authorize(l.account, l.rights, m)
	if refused != nil && r.violations.DueFor("", errNotAuthorized, l.server.cfg.Clock.Now()) {
		stream := ""
		if refused.Stream != "" {
			stream = " of stream " + refused.Stream
		}
		l.server.cfg.Log.Errorf("%s - Publish Violation - Subject %q%s, named by a message on %q",
			l, base.Shorten(refused.Subject, maxLogged), stream, base.Shorten(subj, maxLogged))
	}
	if refused == nil {
		*m = *l.server.cfg.Router.GuardAnswers(l.account, m)
	}
	return refused == nil
}

// maxLogged is how many bytes of a subject the log shows.
const maxLogged = 256
