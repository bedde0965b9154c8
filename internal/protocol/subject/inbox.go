package subject

import "strings"

// IsInbox reports whether a subject is below _INBOX, where clients take their answers.
func IsInbox(subj string) bool { return strings.HasPrefix(subj, "_INBOX.") }

// SpansInboxes reports whether a pattern matches the inboxes of all clients. The second token of an
// inbox tells the clients apart.
func SpansInboxes(pattern string) bool {
	first, rest, _ := strings.Cut(pattern, ".")
	second, _, _ := strings.Cut(rest, ".")
	mayBeInbox := first == "*" || IsInbox(pattern)
	return first == ">" || (mayBeInbox && HasWildcard(second))
}
