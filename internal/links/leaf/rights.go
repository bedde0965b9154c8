package leaf

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// rights is the router.Sender of a leaf node whose user has permissions.
//
// Such a user needs no permission for acks on nats-server. Here it needs none for the consumers
// that deliver over its link, and cannot acknowledge for any other consumer.
type rights struct {
	permissions *account.Permissions
	clock       base.Clock

	mu        sync.Mutex
	consumers base.Recent[string, time.Time] // by api.ConsumerPrefix: when the entry was set
}

const (
	// A link remembers at least the last maxConsumers consumers, for at least keepConsumers after
	// their last delivery. It renews an entry at most once in renewConsumer.
	maxConsumers  = 64 << 10
	keepConsumers = 30 * 24 * time.Hour
	renewConsumer = time.Second
)

// newRights returns the rights of a user on a server of the given JetStream domain, or nil if the
// user may do everything.
func newRights(u *account.User, domain string, clock base.Clock) *rights {
	if u.Permissions == nil {
		return nil
	}
	conf := *u.Permissions.Config()
	// Rules that deny the whole API but allow requests to the domain only keep two JetStreams
	// apart.
	if slices.ContainsFunc(conf.Publish.Allow, func(s string) bool {
		return strings.HasPrefix(s, "$JS."+domain+".") || strings.HasPrefix(s, "$JS.*.API.")
	}) {
		conf.Publish.Deny = slices.DeleteFunc(slices.Clone(conf.Publish.Deny), func(s string) bool { return s == api.Prefix+">" })
	}
	return &rights{
		permissions: account.NewPermissions(&conf), clock: clock,
		consumers: base.Recent[string, time.Time]{Keep: keepConsumers, Max: maxConsumers},
	}
}

// Permissions implements router.Sender.
func (r *rights) Permissions() *account.Permissions { return r.permissions }

// MayAcknowledge implements router.Sender.
func (r *rights) MayAcknowledge(subj string) bool {
	if r.permissions.CanPublish(subj) {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, delivers := r.consumers.Get(api.ConsumerPrefix(subj), r.clock.Now())
	return delivers
}

// noteDelivery lets the leaf node acknowledge for the consumer that a reply subject names.
func (r *rights) noteDelivery(reply []byte) {
	consumer := api.ConsumerPrefix(base.View(router.Unmarked(reply)))
	if consumer == "" {
		return
	}
	now := r.clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if set, known := r.consumers.Get(consumer, now); !known || now.Sub(set) >= renewConsumer {
		r.consumers.Set(strings.Clone(consumer), now, now)
	}
}

var errNotAuthorized = errors.New("not authorized")

// authorize reports whether the leaf's user may do all that a message implies. If not, the link
// stays open, because the leaf cannot know that its hub refuses the message.
func (r *receiver) authorize(m *wire.Msg) bool {
	l := r.link
	if l.rights == nil {
		return true
	}
	subj := base.View(router.Unmarked(m.Route()))
	if strings.HasPrefix(subj, api.AckPrefix) && api.ConsumerPrefix(subj) != "" && !l.rights.MayAcknowledge(subj) {
		return false // not logged: a leaf sends the acks of its own consumers wherever there is interest
	}
	refused := l.server.cfg.Router.Authorize(l.account, l.rights, m)
	if refused != nil && r.violations.DueFor("", errNotAuthorized, l.server.cfg.Clock.Now()) {
		l.server.cfg.Log.Errorf("%s - Publish Violation - Subject %q, named by a message on %q", l, base.Shorten(refused.Subject, maxLogged), base.Shorten(subj, maxLogged))
	}
	return refused == nil
}

// maxLogged is how many bytes of a subject the log shows.
const maxLogged = 256
