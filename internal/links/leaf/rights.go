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
// Such a user needs no permission for the acks of consumers that have delivered to its leaf node,
// or from which it may pull. It cannot acknowledge for any other consumer.
type rights struct {
	permissions *account.Permissions
	// reading replaces permissions for the requests in readRequests.
	reading *account.Permissions
	domain  string
	clock   base.Clock
	*delivering
}

// delivering has the consumers that have delivered to a leaf node, over any of its links.
type delivering struct {
	mu        sync.Mutex
	consumers base.Recent[string, time.Time] // by consumerOf: when the entry was set
}

// readRequests begin the requests that mirrors, sources and other readers of a stream need.
var readRequests = []string{
	"INFO", "STREAM.INFO.", "STREAM.MSG.GET.", "DIRECT.GET.",
	"CONSUMER.CREATE.", "CONSUMER.DURABLE.CREATE.", "CONSUMER.INFO.", "CONSUMER.MSG.NEXT.", "CONSUMER.RESET.", "CONSUMER.DELETE.",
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
	// A rule that denies the whole API keeps two JetStreams apart. It does not stop readers that
	// name the domain, nor any such request if an allow rule names the domain, too.
	conf.Publish.Deny = slices.DeleteFunc(slices.Clone(conf.Publish.Deny), func(s string) bool { return s == api.Prefix+">" })
	r := &rights{
		permissions: u.Permissions, reading: account.NewPermissions(&conf), domain: domain, clock: clock,
		delivering: &delivering{consumers: base.Recent[string, time.Time]{Keep: keepConsumers, Max: maxConsumers}},
	}
	if slices.ContainsFunc(conf.Publish.Allow, func(s string) bool {
		return strings.HasPrefix(s, "$JS."+domain+".") || strings.HasPrefix(s, "$JS.*.API.")
	}) {
		r.permissions = r.reading
	}
	return r
}

// of returns the rights for a message on a subject.
func (r *rights) of(subj string) *rights {
	request, ok := api.CutPrefix(subj)
	if !ok || !slices.ContainsFunc(readRequests, func(read string) bool { return strings.HasPrefix(request, read) }) {
		return r
	}
	reader := *r
	reader.permissions = r.reading
	return &reader
}

// mayPull reports whether the user may pull from the consumer that an ack names.
func (r *rights) mayPull(ack string) bool {
	tokens := strings.Split(api.ConsumerPrefix(ack), ".")
	if len(tokens) < 3 {
		return false
	}
	pull := pullRequest + strings.Join(tokens[len(tokens)-3:len(tokens)-1], ".")
	return r.permissions.CanPublishEither(api.Prefix+pull, api.DomainPrefix(r.domain)+pull)
}

const pullRequest = "CONSUMER.MSG.NEXT."

// Permissions implements router.Sender.
func (r *rights) Permissions() *account.Permissions { return r.permissions }

// MayAcknowledge implements router.Sender.
func (r *rights) MayAcknowledge(subj string) bool {
	if r.permissions.CanPublish(subj) {
		return true
	}
	r.mu.Lock()
	_, delivers := r.consumers.Get(consumerOf(subj), r.clock.Now())
	r.mu.Unlock()
	return delivers || r.mayPull(subj) && !r.permissions.DeniesPublish(subj)
}

// consumerOf is api.ConsumerPrefix, but keeps the consumer of an api.ForeignAck apart from its
// namesake here.
func consumerOf(ack string) string {
	if api.IsForeignAck(ack) {
		return api.ConsumerPrefix(ack) + "0"
	}
	return api.ConsumerPrefix(ack)
}

// noteDelivery lets the leaf node acknowledge for the consumer that a reply subject names.
func (r *rights) noteDelivery(reply []byte) {
	consumer := consumerOf(base.View(router.Unmarked(reply)))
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
	refused := l.server.cfg.Router.Authorize(l.account, l.rights.of(subj), m)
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
