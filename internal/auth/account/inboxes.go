package account

import (
	"slices"

	"weir/internal/protocol/subject"
)

// # Inboxes
//
// Clients take their answers and pulled messages on _INBOX.<id>, or below it, and choose the id at
// random. So no rule can name a user's inboxes, and users get the rule _INBOX.> instead. Such a
// rule allows a subscription only if that names the id. Other rules, such as >, allow all they
// match.

// WithoutInboxRules returns the allow rules that count for a subscription to the inboxes of all
// clients (subject.SpansInboxes).
func WithoutInboxRules(allow []Rule) []Rule {
	return slices.DeleteFunc(slices.Clone(allow), func(r Rule) bool { return subject.IsInbox(r.Subject) && subject.SpansInboxes(r.Subject) })
}
