package leaf

import (
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/links/textlink"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// link is a link after the handshake. It is the router's peer, and sends this side's interest to
// the other side. A receiver takes what the other side sends.
type link struct {
	*textlink.Link
	server  *Server
	info    router.PeerInfo
	account *account.Account
	peer    atomic.Pointer[Facts] // replaced when the hub says which account the link belongs to
	remote  *remote               // the dialled remote; nil on the side that accepted
	user    *account.User         // the user of the other side; nil on the side that dialled
	// credentials are the credentials of user. They are kept so that Recheck can decide whether the
	// user may stay connected.
	credentials *account.Credentials
	replies     account.Replies
	rights      *rights // nil unless user has permissions
	proxy       string  // public key of the proxy that the leaf came over
	// isolated links get no interest of other leaves.
	isolated    bool
	denyPublish []string // subjects that the other side does not want to receive
	webSocket   bool
	compression string               // as agreed on
	compressed  *textlink.Compressed // nil: not compressed
	loop        string               // see Server.loopSubject
	urls        string               // the addresses in the leaf's latest INFO; guarded by Server.mu
	// loopsThere collects a hub's loop subjects until the hub answers the first ping, which sets
	// settled. Only the reader uses both fields.
	loopsThere []string
	settled    bool

	// out filters messages to the peer and the peer's interest. in filters messages from the peer
	// and the interest that is sent to it. A hub may change the rules of its leaf.
	out, in atomic.Pointer[filter]

	answers *answers
	acks    acks

	mu    sync.Mutex
	begun bool // interest is being sent to the peer
	gone  bool
	// timer bounds the wait for the hub's second INFO on the side that dialled. On the side that
	// accepted, it ends the link when the user expires.
	timer interface{ Stop() bool }
}

// originPrefix, followed by the name of a cluster, is the queue group under which this cluster
// records loop detection subjects. The group tells nodes which cluster a subject came from, so that
// they do not send it back there. A leaf that loses one node and connects to another node is then
// not taken for a loop, even if the first node has not noticed the loss.
const originPrefix = "_LDS_."

func (l *link) origin() string { return base.ShortName(l.peer.Load().Cluster) }

// loopGroup is the group under which this cluster knows the loop subjects of the peer.
func (l *link) loopGroup() string {
	if l.peer.Load().Cluster == "" {
		return ""
	}
	return originPrefix + l.origin()
}

// Info describes the peer to the router.
func (l *link) Info() *router.PeerInfo { return &l.info }

// Admits reports whether a message may go to the peer.
func (l *link) Admits(subject []byte, wanted, queue string) bool {
	out, subj := l.out.Load(), router.Unsigned(base.View(router.Unmarked(subject)))
	if out.hidesInbox(subj, wanted, queue) || out.deniesRequest(subj) {
		return false
	}
	return out.passesTo(base.View(subject), queue) && !out.deniesKey(subj) && !(strings.HasPrefix(subj, api.AckPrefix) && out.denies(subj))
}

// Deliver forwards a message.
func (l *link) Deliver(name string, b *router.Batch, m *router.Msg, queues []string) {
	l.Contain(func() { l.deliver(name, b, m, queues) })
}

func (l *link) deliver(name string, b *router.Batch, m *router.Msg, queues []string) {
	if m = l.server.cfg.Router.ToBorder(name, l.Stamp(), l.acks.leadsOn.Load(), m); m == nil {
		return
	}
	if !l.peer.Load().KeepsAcks {
		l.acks.uncounted.Check(l.server.cfg.Log, l, m)
	}
	if len(m.Reply) > 0 && l.replies.Any() {
		l.replies.Allow(m.Reply, l.server.cfg.Clock.Now())
	}
	if len(m.Header) > 0 {
		out := *m
		out.Header = l.headerFor(l.out.Load().withoutDeniedAcks(m.Header))
		m = &out
		if !router.LimitTrace(m, l.peerMayTraceTo) {
			return
		}
	}
	reply := base.View(router.Unmarked(m.Reply))
	needsAck := strings.HasPrefix(reply, api.AckPrefix) && !m.NeedsNoAck
	if needsAck {
		l.acks.delivered.note(reply, l.server.cfg.Clock.Now())
	}
	l.askForAnswers(m.Reply, needsAck)
	l.SendMessage(l, b, name, l.fitAnswer(m), l.server.groups.Names(queues))
}

// headerFor returns the header to send to the other side, or nil if that side does not support
// headers. In the request info header, it replaces the account with the link's account on the other
// side.
func (l *link) headerFor(header []byte) []byte {
	if !l.peer.Load().Headers {
		return nil
	}
	info, found := wire.GetHeader(header, router.RequestInfoHeader)
	if !found || l.peer.Load().Account == "" || l.peer.Load().Account == l.account.Name() {
		return header
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(info, &fields) != nil || fields["acc"] == nil {
		return header
	}
	fields["acc"] = base.JSON(l.peer.Load().Account)
	return wire.SetHeader(header, router.RequestInfoHeader, ascii.JSON(base.JSON(fields)))
}

// Interest sends a change of interest on this side.
func (l *link) Interest(i router.Interest) {
	switch {
	case i.Queue == router.FactGroup:
		l.tellFact(i)
		return
	case i.Queue == "" && router.IsAckInterest(i.Subject):
		l.tellAcks(toldAcks{i.Subject, false}, i.Count > 0 && l.in.Load().overlaps(i.Subject, ""))
		return
	case i.Count == 0 && l.answers.wants(i.Subject):
		return
	}
	queue := l.server.groups.Name(i.Queue)
	if origin, ok := strings.CutPrefix(queue, originPrefix); ok {
		if origin == l.origin() {
			return
		}
		queue = ""
	}
	if l.in.Load().wants(i.Subject, queue) {
		l.Send(wire.Leaf.AppendInterest(nil, "", i.Subject, queue, i.Count))
	}
}

// begin reports the link, and sends the peer the interest on this side and all changes from now on.
func (l *link) begin() {
	l.mu.Lock()
	if l.begun || l.gone {
		l.mu.Unlock()
		return
	}
	l.begun = true
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	s := l.server
	s.cfg.Log.Noticef("%s - Leafnode connection created for account: %s %s", l, l.account.Name(), l.compression)
	if l.remote != nil {
		s.migrations.away(l.remote, false)
	}
	if s.cfg.Connected != nil {
		info := l.describe()
		s.cfg.Connected(&info)
	}
	l.askForOpenAcks()
	to := router.Audience{Kind: l.info.Kind, Peer: l, Account: l.account.Name(), Isolated: l.isolated}
	s.cfg.Router.AddInterestListener(to, l)
	l.adviseOfDomain()
}

func (l *link) hasBegun() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.begun
}

// forget removes the peer from the router, and reports whether the link had begun. It is called
// after Run has returned, on the same goroutine.
func (l *link) forget() (begun bool) {
	l.mu.Lock()
	begun = l.begun
	l.gone = true
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	if begun {
		l.server.cfg.Router.RemoveInterestListener(l)
		l.keepDeliveries()
	}
	l.server.cfg.Router.PeerGone(l)
	return begun
}
