package router

import (
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
)

// # Commands
//
// A message on some subjects makes a server do something, such as delete a stream, acknowledge a
// delivery or disconnect a client. Permissions say who may publish to those subjects. But the
// server also publishes to subjects that users choose: reply subjects, deliver subjects, and the
// destinations of republishing, traces and wills. Those messages have no permissions of their own,
// so this file has two rules that keep them from acting as commands.
//
//  1. A message reaches a command's subject only if its Source may give that command. The server's
//     own messages may not, unless the code that sends them has made the subject (Requesting), or
//     names the one pattern that the subject may match (Within). The rule holds in every account
//     that an import takes the message to.
//  2. No subscriber gets a reply subject that leads to a command, because it would answer there
//     with its own permissions. Clients that name such a subject are refused (IsReservedReply), and
//     messages of other servers and accounts lose it (withSafeReply). The exception is the reply
//     subject of a consumer's delivery, which servers make.

// Command classifies what a message on a subject makes a server do. A source that may give a
// command may also give all lower commands.
type Command uint8

// The kinds of commands.
const (
	// NoCommand is an ordinary application subject.
	NoCommand Command = iota
	// Acknowledgement confirms messages that a server has delivered. Servers send these subjects
	// as reply subjects.
	Acknowledgement
	// Event is an advisory or a metric of JetStream. Operators and their programs act on those.
	Event
	// Request is every other command.
	Request
)

// commands lists the subjects of commands. An entry that ends in a dot stands for all subjects
// below it. CommandOf also recognises two kinds of subjects that have a variable token in the
// middle.
var commands = []struct {
	subject string
	command Command
}{
	{api.AckPrefix, Acknowledgement},
	{api.FlowPrefix, Acknowledgement},
	{"$JS.SNAPSHOT.ACK.", Acknowledgement}, // acks for the chunks of a backup
	{api.EventPrefix, Event},
	{api.Prefix, Request},
	{api.RestorePrefix, Request},
	{"$SYS.REQ.", Request},
	{"$SYS.DEBUG.", Request},
	{responderSubject, Request},
	// Servers keep the sessions of MQTT clients under these subjects, and end their connections.
	{"$MQTT.sess.", Request},
	{"$MQTT.qos2.", Request},
	{"$MQTT.out.", Request},
	{"$MQTT.JSA.entered", Request},
	{"$MQTT.JSA.left", Request},
	{"$MQTT.JSA.settle", Request},
}

// CommandOf returns the kind of command that a literal subject stands for, in any account and
// JetStream domain.
func CommandOf(subj string) Command {
	if subj == "" || subj[0] != '$' {
		return NoCommand
	}
	for _, c := range commands {
		if rest, ok := strings.CutPrefix(subj, c.subject); ok && (rest == "" || strings.HasSuffix(c.subject, ".")) {
			return c.command
		}
	}
	if _, ok := api.CutPrefix(subj); ok || strings.HasPrefix(subj, "$SYS.ACCOUNT.") && strings.HasSuffix(subj, ".CLAIMS.UPDATE") {
		return Request
	}
	return NoCommand
}

// mayPublish implements the first rule at the top of this file.
func (s *Source) mayPublish(m *Msg) bool {
	if s.within != "" && !s.Crossed() { // an import gives the subject another name
		return subject.MatchBytes(m.Route(), s.within)
	}
	return s.may == Request || CommandOf(base.View(m.Route())) <= s.may
}

// maxAliases bounds how many service imports are followed for one subject.
const maxAliases = 4 * maxCrossings

// place is a subject in an account.
type place struct {
	acc  *account.Account
	subj string
}

// reached returns the command subjects that a message on a literal subject may reach through the
// mappings and service imports of an account. If there are too many paths to follow, the list ends
// with a subject that stands for any request.
func reached(acc *account.Account, subj string) (list []string) {
	for i, open := 0, []place{{acc, subj}}; i < len(open); i++ {
		if i == maxAliases {
			return append(list, api.Prefix+">")
		}
		for _, to := range open[i].acc.Destinations(open[i].subj) {
			if CommandOf(to) != NoCommand {
				list = append(list, to)
			}
			for _, im := range open[i].acc.ServiceImports() {
				if there, ok := im.Mapping.Apply(to); ok {
					open = append(open, place{im.From, there})
				}
			}
		}
	}
	return list
}

// LeadsToCommand reports whether a literal subject is that of a command, or may become one through
// the mappings and service imports of an account.
func LeadsToCommand(acc *account.Account, subj string) bool {
	return CommandOf(subj) != NoCommand || acc.HasAliases() && !strings.HasPrefix(subj, inboxPrefix) && len(reached(acc, subj)) > 0
}

// RequestingOnly returns the source for a JetStream API request whose prefix a user has chosen, as
// for the origin of a mirror. If the prefix would turn the message into another kind of request
// than the intended one (such as CONSUMER.CREATE), the result may not give any command.
func RequestingOnly(acc *account.Account, prefix, request string) Source {
	kind := strings.Join(strings.SplitAfterN(request, ".", 3)[:2], "")
	for _, subj := range reached(acc, prefix+request) {
		if rest, ok := api.CutPrefix(subj); !ok || !strings.HasPrefix(rest, kind) {
			return Internal
		}
	}
	return Requesting
}

// serverReplies are the prefixes of the subjects on which servers expect answers and deliveries. If
// a client asked for answers on such a subject, they would be mistaken for answers to a server's
// request.
var serverReplies = []string{replyPrefix, markPrefix, "$GR.", "$JS."}

// IsReservedReply reports whether the clients of an account may not ask for answers on a subject.
func IsReservedReply(acc *account.Account, reply []byte) bool {
	subj := base.View(reply)
	if subj == "" || strings.HasPrefix(subj, inboxPrefix) {
		return false
	}
	return slices.ContainsFunc(serverReplies, func(prefix string) bool { return strings.HasPrefix(subj, prefix) }) ||
		LeadsToCommand(acc, subj)
}

// withSafeReply prepares a message that enters an account from another server or account. It
// removes the reply subject if an answer to it would be a command other than an acknowledgement.
// acc is nil if the account's mappings and imports need not be followed.
func withSafeReply(acc *account.Account, m *Msg) *Msg {
	reply := Unmarked(m.Reply)
	c := CommandOf(base.View(reply))
	if c == Acknowledgement || c == NoCommand && (acc == nil || len(reply) == 0 || !LeadsToCommand(acc, base.View(reply))) {
		return m
	}
	out := *m
	out.Reply = nil
	return &out
}

// admit applies both rules to a message from a peer, and returns nil if the message is dropped. The
// link has checked the peer's permission only for the subject on the wire. A consumer's delivery
// has a second subject, and a marked answer hides its real subject, so neither may be a request.
func (in *Inbound) admit(subs *accountSubs, from *Source, m *Msg, isAnswer bool) *Msg {
	switch {
	case len(m.To) > 0:
		from.may = NoCommand
	case isAnswer:
		from.may = Acknowledgement
	}
	if !from.mayPublish(m) {
		return nil
	}
	if from.kind == KindRoute { // the server where the message entered the cluster has the same aliases
		return withSafeReply(nil, m)
	}
	return withSafeReply(subs.aliased.Load(), m)
}
