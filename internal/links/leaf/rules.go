package leaf

import (
	"regexp"
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
)

// rulesOf returns the subjects that a leaf's user may publish and subscribe to. A nil result allows
// all subjects.
func rulesOf(u *account.User) (publish, subscribe *config.SubjectPermission) {
	p := u.Permissions.Config()
	if p == nil {
		return nil, nil
	}
	publish, subscribe = rulesFrom(&p.Publish), rulesFrom(&p.Subscribe)
	if p.Responses != nil && p.Publish.Allow == nil {
		publish = &config.SubjectPermission{Allow: []string{}, Deny: p.Publish.Deny} // nothing but answers
	}
	return publish, subscribe
}

func rulesFrom(p *config.SubjectPermission) *config.SubjectPermission {
	if p.Allow == nil && len(p.Deny) == 0 {
		return nil
	}
	return p
}

// setRules sets which subjects cross the link: publish limits the subjects that the leaf may send,
// and subscribe the subjects that it may receive.
func (l *link) setRules(publish, subscribe *config.SubjectPermission) {
	domains := l.domains()
	if l.user != nil { // the leaf is on the other side
		l.out.Store(newUserFilter(subscribe, l.expand(l.denyPublish), domains.NotSent()))
		l.in.Store(newFilter(publish))
		return
	}
	if subscribe != nil && !l.peer.Load().KnowsGroups {
		plain := *subscribe
		plain.Allow = slices.DeleteFunc(slices.Clone(plain.Allow), func(entry string) bool { return len(strings.Fields(entry)) > 1 })
		subscribe = &plain
	}
	l.out.Store(newFilter(publish, l.expand(l.remote.conf.DenyExports), domains.NotSent()))
	l.in.Store(newFilter(subscribe, l.expand(l.remote.conf.DenyImports), domains.NotAsked()))
}

// expand expands the template functions in denied subjects that stand for the accounts on both
// sides. The leaf learns the hub's account only after CONNECT. Until then, the function for that
// account becomes a wildcard, which denies all accounts.
func (l *link) expand(denied []string) []string {
	accounts := subject.Accounts{Own: l.account.Name(), Hub: l.peer.Load().Account}
	if l.user != nil {
		accounts.Own, accounts.Hub = accounts.Hub, accounts.Own
	}
	list := make([]string, len(denied))
	for i, entry := range denied {
		pattern, queue, grouped := strings.Cut(strings.TrimSpace(entry), " ")
		if accounts.Hub == "" {
			pattern = hubFunction.ReplaceAllLiteralString(pattern, "*")
		}
		if expanded, err := accounts.Expand(pattern); err == nil {
			pattern = expanded
		}
		list[i] = pattern
		if grouped {
			list[i] += " " + queue
		}
	}
	return list
}

var hubFunction = regexp.MustCompile(`(?i)\{\{account-hash-leaf-remote\(\)\}\}`)

// domains describes the link for JetStream's rules about domains.
func (l *link) domains() api.DomainLink {
	return api.DomainLink{
		System: l.account.IsSystem() && (l.peer.Load().IsSystem || l.user != nil), Here: l.server.domain(), There: l.peer.Load().Domain,
		UsesThere: l.account.UsesLinkedJetStream(), SharesHere: l.account.SharesJetStream(),
	}
}

// adviseOfDomain logs a warning for a link over which nats-server would merge the JetStreams of
// both sides.
func (l *link) adviseOfDomain() {
	if d := l.domains(); d.System && d.Here == d.There && l.server.cfg.JetStream() && (l.peer.Load().JetStream || d.There != "") {
		l.server.cfg.Log.Warnf("%s - JetStream is not extended over leaf nodes: this server and %s keep streams of their own. "+
			"Give each a domain of its own, so that clients can name them", l, l.info.Name)
	}
}

// domain returns the JetStream domain, or the empty string if JetStream is disabled.
func (s *Server) domain() string {
	if !s.cfg.JetStream() {
		return ""
	}
	return s.cfg.Domain
}
