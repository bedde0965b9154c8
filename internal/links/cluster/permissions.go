package cluster

import (
	"errors"
	"reflect"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/protocol/subject"
	"weir/internal/router"
)

// Permissions say which subjects may cross the links. They apply to all accounts except the exempt
// account. A Permissions value is immutable, and nil allows all subjects.
type Permissions struct {
	conf   *config.RoutePermissions
	exempt string
	in     *account.Permissions
}

// NewPermissions compiles configured permissions; nil stays nil. The exempt account is the system
// account: without it the servers of a cluster could not be asked about each other.
func NewPermissions(c *config.RoutePermissions, exempt string) *Permissions {
	if c == nil {
		return nil
	}
	return &Permissions{c, exempt, account.NewPermissions(&config.Permissions{Subscribe: c.Import})}
}

// imports reports whether a subscription here is announced to other nodes.
func (p *Permissions) imports(i *router.Interest) bool {
	return p == nil || i.Account == p.exempt || p.in.CoversSubscription(i.Subject, "")
}

// importsMessage reports whether a message from another node is accepted. A wildcard subscription
// is imported even if it also matches denied subjects, so each message must be checked.
func (p *Permissions) importsMessage(account, subj []byte) bool {
	return p == nil || string(account) == p.exempt || !p.in.DeniesDelivery(subj, "")
}

// exports reports whether a subscription of another node is recorded here. The subscription must
// not match any subject that may not be exported.
func (p *Permissions) exports(i *router.Interest) bool {
	if p == nil || i.Account == p.exempt {
		return true
	}
	for _, denied := range p.conf.Export.Deny {
		if subject.Overlap(i.Subject, denied) {
			return false
		}
	}
	for _, allowed := range p.conf.Export.Allow {
		if subject.Subset(i.Subject, allowed) {
			return true
		}
	}
	return p.conf.Export.Allow == nil
}

// Permissions returns the current configured permissions, or nil if all subjects may cross the
// links.
func (m *Mesh) Permissions() *config.RoutePermissions {
	if p := m.present.Load().Permissions; p != nil {
		return p.conf
	}
	return nil
}

func (p *Permissions) equal(other *Permissions) bool {
	if p == nil || other == nil {
		return p == other
	}
	return p.exempt == other.exempt && reflect.DeepEqual(p.conf, other.conf)
}

// interestKey is one subject or queue group of an account.
type interestKey struct{ account, subject, queue string }

func keyOf(i *router.Interest) interestKey { return interestKey{i.Account, i.Subject, i.Queue} }

// takeInterest records the peer's interest in the router, unless its messages may not leave.
func (l *link) takeInterest(i router.Interest) {
	l.interestMu.Lock()
	defer l.interestMu.Unlock()
	switch {
	case l.permissions.Load().exports(&i):
		l.mesh.router.PeerInterest(l, i)
	case i.Count == 0:
		delete(l.withheld, keyOf(&i))
	default:
		l.withheld[keyOf(&i)] = i
	}
}

// updatePermissions applies the permissions of the configuration while the link works. It announces
// what has changed to the peer, and records changes of the peer's interest in the router.
func (l *link) updatePermissions() {
	l.interestMu.Lock()
	defer l.interestMu.Unlock()
	old, now := l.permissions.Load(), l.mesh.present.Load().Permissions
	if l.gone || old.equal(now) {
		return
	}
	l.permissions.Store(now)
	if l.stalling.behind.Load() { // the router would keep its interest from before the stall
		l.fail(errors.New("the permissions have changed"))
		return
	}
	l.mesh.router.ReplayInterest(router.Audience{Kind: router.KindRoute}, repermit{l, old, now})
	for _, i := range l.mesh.router.InterestOf(l) {
		if !now.exports(&i) {
			l.withheld[keyOf(&i)] = i
			i.Count = 0
			l.mesh.router.PeerInterest(l, i)
		}
	}
	for key, i := range l.withheld {
		if now.exports(&i) {
			delete(l.withheld, key)
			l.mesh.router.PeerInterest(l, i)
		}
	}
}

// repermit announces or withdraws each current interest that the old and the new permissions treat
// differently. Changes of interest already follow the new permissions.
type repermit struct {
	link     *link
	old, now *Permissions
}

func (r repermit) Interest(i router.Interest) {
	was, is := r.old.imports(&i), r.now.imports(&i)
	if was == is {
		return
	}
	if !is {
		i.Count = 0
	}
	r.link.replay(appendInterest(nil, i))
}
