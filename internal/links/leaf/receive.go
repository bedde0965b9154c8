package leaf

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/links/sockets"
	"weir/internal/links/textlink"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// receiver handles the input from the peer of a link, on the reading goroutine.
type receiver struct {
	link    *link
	inbound *router.Inbound
	account []byte // of the link
	queues  []string
	// may and get are the subjects that the leaf's user may publish and subscribe to. A leaf that
	// violates them is disconnected. Other subjects that may not cross the link are only dropped.
	may, get *filter
	// knowsPeer is set after the first loop detection subject, which is the peer's own.
	knowsPeer  bool
	ackSubs    map[string]bool // the peer's ack interest, if its user has a limit of subscriptions
	violations sockets.Rarely  // limits how often refused messages are logged
}

func newReceiver(l *link) *receiver {
	r := &receiver{link: l, account: []byte(l.account.Name()), inbound: l.server.cfg.Router.Inbound(l, l.Batch())}
	if l.user != nil {
		publish, subscribe := rulesOf(l.user)
		r.may, r.get = newFilter(publish), newFilter(subscribe)
		// A user that may only join a queue group receives nothing on a plain subscription. Leaves
		// of earlier releases announce such subscriptions anyway, and are not disconnected for it.
		for i := range r.get.allow {
			r.get.allow[i].Queue = ""
		}
	}
	return r
}

func (r *receiver) Connect([]byte) error       { return textlink.Unexpected("CONNECT") }
func (r *receiver) Account([]byte, bool) error { return textlink.Unexpected("account interest") }

// Info handles the hub's later INFOs: first the answer to CONNECT, then changes of its cluster.
func (r *receiver) Info(document []byte) error {
	l := r.link
	if l.remote == nil {
		return nil // an INFO from a leaf is ignored
	}
	var doc info
	if err := json.Unmarshal(document, &doc); err != nil {
		return fmt.Errorf("read INFO: %w", err)
	}
	l.remote.learn(&doc)
	if doc.ConnectInfo {
		peer := *l.peer.Load()
		peer.Account, peer.IsSystem = doc.RemoteAccount, doc.IsSystem
		l.peer.Store(&peer)
		l.chooseStamp()
		l.server.cfg.Router.Recheck(l)
	}
	if doc.ConnectInfo || doc.Import != nil || doc.Export != nil {
		l.setRules(doc.Export, doc.Import)
	}
	l.begin()
	return nil
}

// endLoop returns the reason for ending a link that forms a loop. The side that dialled then pauses
// before it dials again.
func (l *link) endLoop() *textlink.End {
	if l.remote != nil {
		l.remote.refused(loopText)
	}
	return &textlink.End{Reason: textlink.ReasonProtocol, Text: fmt.Sprintf(loopText, l.account.Name())}
}

func (r *receiver) Err(text []byte) error {
	l := r.link
	if l.remote != nil {
		l.remote.refused(string(text))
	}
	if !l.hasBegun() {
		return &textlink.End{Reason: textlink.ReasonAuth, Cause: fmt.Errorf("the hub says %q", text)}
	}
	l.server.cfg.Log.Errorf("%s - Leafnode error from the other side: %q", l, text)
	return nil // the other side closes the connection
}

// Interest takes the interest of the peer.
func (r *receiver) Interest(_, subj, queue []byte, count int) error {
	l, text := r.link, string(subj)
	if text == l.loop {
		return l.endLoop()
	}
	if !subject.Valid(text) {
		return nil // no message matches it, and a route that announced it would be closed
	}
	if strings.HasPrefix(base.View(queue), router.LeaderGroup) || string(queue) == router.FactGroup {
		return nil // another server's own groups mean nothing here
	}
	if r.get != nil && count > 0 && !r.get.wants(text, string(queue)) {
		return &textlink.End{Reason: textlink.ReasonProtocol, Text: fmt.Sprintf("Permissions Violation for Subscription to %q", text)}
	}
	group := l.server.groups.Here(queue)
	if strings.HasPrefix(text, router.LoopPrefix) {
		if count > 0 && l.hearsOfCrossing(text) {
			return l.endCrossing()
		}
		group = l.loopGroup()
		if !r.knowsPeer {
			r.knowsPeer = true
			l.server.meeting.Lock()
			defer l.server.meeting.Unlock()
			if l.server.isLinked(l, text) {
				return l.endLoop()
			}
		}
	}
	return r.subscribe(router.Interest{Account: l.account.Name(), Subject: text, Queue: group, Count: count}, string(queue))
}

// subscribe records interest within the user's limit of subscriptions. Ack interest is no client's
// subscription. It has the same limit for itself, beyond which it is ignored.
func (r *receiver) subscribe(i router.Interest, queue string) error {
	l, limit := r.link, -1
	if l.user != nil {
		limit = l.user.SubscriptionLimit()
	}
	if limit >= 0 && queue == "" && router.IsAckInterest(i.Subject) {
		switch {
		case i.Count == 0:
			delete(r.ackSubs, i.Subject)
		case len(r.ackSubs) >= limit:
			return nil
		default:
			base.Put(&r.ackSubs, i.Subject, true)
		}
	}
	if l.out.Load().wants(i.Subject, queue) {
		l.server.cfg.Router.PeerInterest(l, i)
	}
	if limit >= 0 && i.Count > 0 && l.server.cfg.Router.NumPeerSubs(l)-len(r.ackSubs) > limit {
		return &textlink.End{Reason: "Maximum Subscriptions Exceeded", Text: "maximum subscriptions exceeded"}
	}
	return nil
}

// isLinked reports whether the server of a loop subject is linked with this one in the other
// direction, too, because both dial each other. The older link stays. Without this check, loop
// subjects would end both links, or neither.
func (s *Server) isLinked(l *link, loop string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for other := range s.links {
		if other.account == l.account && (other.remote == nil) != (l.remote == nil) && !other.Ended() &&
			slices.Contains(s.cfg.Router.PeersWith(l.account.Name(), loop, other.loopGroup()), router.Peer(other)) {
			return true
		}
	}
	return false
}

const loopText = "Loop detected for leafnode account=%q. Delaying attempt to reconnect for 30s"

// Message handles a message from the peer. If the leaf's user may only join queue groups of the
// subject, plain subscriptions on this side do not receive the message.
func (r *receiver) Message(_ []byte, m *wire.Msg, queues [][]byte) error {
	l, in, subj := r.link, r.link.in.Load(), m.Route()
	// The rules apply to the subject that an answer is delivered on, not to the form in which it
	// travels.
	checked := router.Unmarked(subj)
	plain := router.PermitsAnswer(checked, in.passes, in.denies)
	r.takeQueues(queues, func(queue string) bool {
		return router.PermitsAnswer(checked, func(subj []byte) bool { return in.passesTo(base.View(subj), queue) }, in.denies)
	})
	if !plain && len(r.queues) == 0 {
		if !l.replies.Use(subj, l.server.cfg.Clock.Now()) {
			if r.may == nil || r.may.passes(subj) {
				return nil
			}
			return &textlink.End{Reason: textlink.ReasonProtocol, Text: fmt.Sprintf("Permissions Violation for Publish to %q", subj)}
		}
		plain = true
		r.takeQueues(queues, func(string) bool { return true })
	}
	if len(m.Header) > 0 && !l.checkHeaders(m) {
		return nil
	}
	m = r.fromBorder(m)
	if plain && !router.Map(l.account, m) {
		return nil
	}
	m = l.server.cfg.Router.WithoutCopiedOrders(l.account, m)
	ack := base.View(router.Unmarked(m.Route()))
	switch {
	case strings.HasPrefix(ack, api.AckPrefix) && r.takeAck(ack, m), !r.authorize(m):
	case !plain:
		r.inbound.DeliverToGroups(r.account, m, r.queues, 1)
	case bytes.Equal(subj, m.Route()):
		r.inbound.Deliver(r.account, m, r.queues)
	case in.deniesKey(base.View(subj)):
	default:
		r.inbound.DeliverMapped(r.account, m)
	}
	return nil
}

// takeQueues sets which of the queue groups that the peer names get a message.
func (r *receiver) takeQueues(names [][]byte, passes func(queue string) bool) {
	r.queues = r.queues[:0]
	for _, name := range names {
		if passes(base.View(name)) {
			r.queues = append(r.queues, r.link.server.groups.Here(name))
		}
	}
}
