package leaf

import (
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// filter says which subjects may cross a link in one direction. It is immutable. Interest in a
// subject goes the other way than its messages and is bound by the same filter.
type filter struct {
	limited bool // only the subjects in allow may cross
	allow   []account.Rule
	deny    []account.Rule
	// guardsInboxes is set for the messages to a leaf node whose user has a rule for inboxes. Only
	// the rules in allowSpanning then let a subscription have the inboxes of all clients.
	guardsInboxes bool
	allowSpanning []account.Rule
	// deniesAPI is set for the messages to a leaf node whose user may receive no request to
	// JetStream. That holds under every domain.
	deniesAPI bool
}

// newFilter builds a filter from the rules of the link's user and further denied subjects.
func newFilter(rules *config.SubjectPermission, denied ...[]string) *filter {
	f := &filter{deny: account.Rules(slices.Concat(denied...))}
	if rules != nil {
		f.allow, f.limited = account.Rules(rules.Allow), rules.Allow != nil
		f.deny = append(f.deny, account.Rules(rules.Deny)...)
	}
	return f
}

// newUserFilter is newFilter for the messages to a leaf node, whose user has the rules subscribe.
// It treats rules for inboxes as they are treated for clients.
func newUserFilter(subscribe *config.SubjectPermission, denied ...[]string) *filter {
	f := newFilter(subscribe, denied...)
	f.deniesAPI = slices.ContainsFunc(newFilter(subscribe).deny, func(r account.Rule) bool {
		return r.IsFor("") && subject.Subset(api.AllRequests, r.Subject)
	})
	f.allowSpanning = account.WithoutInboxRules(f.allow)
	f.guardsInboxes = len(f.allowSpanning) < len(f.allow)
	return f
}

// deniesRequest reports whether a subject is a request that deniesAPI keeps from the leaf node.
func (f *filter) deniesRequest(subj string) bool {
	if !f.deniesAPI {
		return false
	}
	_, isRequest := api.CutPrefix(subj)
	return isRequest
}

// hidesInbox reports whether a message is for an inbox that the subscription to wanted does not
// name. Any client of a leaf node may make such a subscription, so it does not end the link.
func (f *filter) hidesInbox(literal, wanted, queue string) bool {
	isOverheard := f.guardsInboxes && subject.IsInbox(literal) && subject.SpansInboxes(wanted)
	return isOverheard && !account.AllowsSubscription(f.allowSpanning, literal, queue)
}

// free lists the prefixes that every filter passes: replies, acks and loop detection subjects. No
// link is closed for them, but an ack that the filter denies is dropped.
var free = []string{"_R_.", "$JS.ACK.", "_GR_.", "$GR.", "$LDS."}

func isFree(subj string) bool {
	return (subj[0] == '_' || subj[0] == '$') && slices.ContainsFunc(free, func(prefix string) bool { return strings.HasPrefix(subj, prefix) })
}

// passes reports whether a message may cross to plain subscriptions.
func (f *filter) passes(literal []byte) bool { return f.passesTo(base.View(literal), "") }

// passesTo reports whether a message may cross to a queue group, or to plain subscriptions if queue
// is empty.
func (f *filter) passesTo(literal, queue string) bool {
	if len(f.deny) == 0 && !f.limited || literal == "" || isFree(literal) {
		return true
	}
	return (!f.limited || account.AllowsSubscription(f.allow, literal, queue)) &&
		!slices.ContainsFunc(f.deny, func(r account.Rule) bool { return r.IsFor(queue) && subject.Match(literal, r.Subject) })
}

// denies reports whether a deny rule covers an ack, in either version of its subject.
func (f *filter) denies(ack string) bool {
	return slices.ContainsFunc(f.deny, func(r account.Rule) bool {
		return r.IsFor("") && (subject.Match(ack, r.Subject) || subject.Match(api.WithoutScope(ack), r.Subject))
	})
}

// deniesKey reports whether a deny rule covers the key or object that a subject with a domain
// names, as $JS.hub.API.$KV.prices.tea does. A rule for all buckets only keeps two JetStreams
// apart.
func (f *filter) deniesKey(subj string) bool {
	key, _ := api.CutPrefix(subj) // it is no request
	if !strings.HasPrefix(key, "$KV.") && !strings.HasPrefix(key, "$OBJ.") {
		return false
	}
	return slices.ContainsFunc(f.deny, func(r account.Rule) bool {
		return r.IsFor("") && r.Subject != "$KV.>" && r.Subject != "$OBJ.>" && subject.Match(key, r.Subject)
	})
}

// withoutDeniedAcks returns a header in which router.AckHeader names no ack that the filter denies.
func (f *filter) withoutDeniedAcks(header []byte) []byte {
	denied := false
	if len(f.deny) > 0 {
		wire.VisitHeaders(header, func(key, value []byte) bool {
			denied = string(key) == router.AckHeader && f.denies(base.View(value))
			return !denied
		})
	}
	if denied {
		return router.WithoutAck(header, "denied on a leaf node connection")
	}
	return header
}

// wants reports whether any message may cross for a subscription. For a subscription with
// wildcards, it is enough that some matching subjects may cross.
func (f *filter) wants(subj, queue string) bool {
	if !subject.HasWildcard(subj) {
		return f.passesTo(subj, queue)
	}
	return isFree(subj) || f.overlaps(subj, queue)
}

// overlaps reports whether the rules let any subject of a pattern cross.
func (f *filter) overlaps(subj, queue string) bool {
	return (!f.limited || slices.ContainsFunc(f.allow, func(r account.Rule) bool { return r.IsFor(queue) && subject.Overlap(subj, r.Subject) })) &&
		!slices.ContainsFunc(f.deny, func(r account.Rule) bool { return r.IsFor(queue) && subject.Subset(subj, r.Subject) })
}
