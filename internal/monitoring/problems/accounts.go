package problems

import (
	"fmt"
	"slices"
	"strings"
)

// UnusableAccount is an account that has streams on this server, and no JetStream.
type UnusableAccount struct {
	Name    string
	Why     Unusable
	Streams []string // the names of all its streams, sorted
}

// Unusable is the reason why an account has no JetStream.
type Unusable int

const (
	// NotConfigured means that the configuration lacks the account.
	NotConfigured Unusable = iota
	// NoLongerGlobal means that the account is $G, and the configuration has other accounts.
	NoLongerGlobal
	// NoToken means that the account's JWT was deleted or cannot be loaded.
	NoToken
	// JetStreamOff means that the account's settings do not allow JetStream.
	JetStreamOff
)

// maxNamedStreams is how many streams of an unusable account a problem names.
const maxNamedStreams = 10

// purgeAdvice has to hold although a server knows only its own accounts.
const purgeAdvice = ` Only if no server should have them any more, run "nats server account purge %s" as a user of the system account.` +
	" That deletes them for good on all servers, also where clients still use them."

// lacksAccount reports whether the configuration lacks an account, whose replicas then fail.
func (s *search) lacksAccount(name string) bool {
	return slices.ContainsFunc(s.UnusableAccounts, func(a UnusableAccount) bool { return a.Name == name && a.Why == NotConfigured })
}

func (s *search) unusableAccounts() {
	for _, a := range s.UnusableAccounts {
		cause, back := a.Why.describe(serverName(s.Server))
		list := strings.Join(a.Streams[:min(len(a.Streams), maxNamedStreams)], ", ")
		if more := len(a.Streams) - maxNamedStreams; more > 0 {
			list += " and " + number(more) + " more"
		}
		s.add(Problem{
			Kind: AccountUnusable, Severity: Warning, Subject: Subject{Server: s.Server, Account: a.Name},
			Title:  counted(len(a.Streams), "stream", "streams") + " cannot be used on " + serverName(s.Server),
			Cause:  fmt.Sprintf("%s Its streams keep their messages and their room: %s.", cause, list),
			Action: back + fmt.Sprintf(purgeAdvice, ShellWord(a.Name)),
		})
	}
}

// describe returns the cause, and how to get the streams back.
func (u Unusable) describe(server string) (cause, back string) {
	switch u {
	case NoLongerGlobal:
		return "The configuration of " + server + " has accounts, so $G has no JetStream.",
			`To move the streams, go back to the configuration without accounts, save them with "nats backup account", and restore them in the new account.`
	case NoToken:
		return "Server " + server + " has no valid JWT of the account.", "To use the streams again, push the account."
	case JetStreamOff:
		return "The account has no JetStream on " + server + ".", "To use the streams again, enable JetStream for the account."
	}
	return "The configuration of " + server + " lacks the account.", "To use the streams again, put the account back, with JetStream."
}
