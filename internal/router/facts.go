package router

import (
	"slices"
	"strings"

	"weir/internal/protocol/api"
)

// # Facts about streams
//
// Servers without JetStream have no list of streams, but their clients and links depend on two
// facts about them. A replica declares each fact as a member of FactGroup on a subject that stands
// for it. So facts reach all servers as interest does, and end with the last replica. No message is
// published to them.

// FactGroup is the queue group of facts. Clients and leaf nodes cannot join it.
const FactGroup = "$JS.FACT"

// Fact is the subject that stands for a fact.
type Fact string

const (
	takesAcksPrefix   = FactGroup + ".ACKS."
	onlyListensPrefix = FactGroup + ".LISTENS."
)

// TakesAcks is the fact that a stream has consumers with acks. stream is its name as their ack
// subjects have it, which may begin with a domain and an account.
func TakesAcks(stream string) Fact { return Fact(takesAcksPrefix + stream) }

// OnlyListens is the fact that the stream whose leader has this queue group has no_ack.
func OnlyListens(group string) Fact { return Fact(onlyListensPrefix + group) }

// Declare makes a fact known to all servers until Unsubscribe. It returns nil if the fact is no
// valid subject.
func (r *Router) Declare(account string, f Fact) *Sub {
	return r.Attract(account, string(f), FactGroup)
}

// knows reports whether a server of this JetStream has declared a fact.
func (a *accountSubs) knows(f Fact) bool {
	return hasGroup(a.local.Match(string(f)), FactGroup) ||
		slices.ContainsFunc(membersOf(a.remote.Match(string(f)), FactGroup), func(in *peerInterest) bool { return in.peer.stamp() == api.NoStamp })
}

// ackInterestSuffix matches the consumer and the five numbers of an ack.
const ackInterestSuffix = ".*.*.*.*.*.>"

// AckInterest returns the pattern that links to other JetStreams announce for a member of
// FactGroup, and the name of the stream. Both are empty unless the fact is TakesAcks. A worker may
// acknowledge over another link than that of its delivery, so every link announces the pattern.
func AckInterest(fact string) (pattern, stream string) {
	name, ok := strings.CutPrefix(fact, takesAcksPrefix)
	if !ok {
		return "", ""
	}
	return api.AckPrefix + name + ackInterestSuffix, name[strings.LastIndexByte(name, '.')+1:]
}

// IsAckInterest reports whether a pattern is a result of AckInterest.
func IsAckInterest(pattern string) bool {
	return strings.HasPrefix(pattern, api.AckPrefix) && strings.HasSuffix(pattern, ackInterestSuffix)
}
