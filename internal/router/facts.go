package router

import (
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

// knows reports whether this server or another one has declared a fact.
func (a *accountSubs) knows(f Fact) (here, elsewhere bool) {
	return hasGroup(a.local.Match(string(f)), FactGroup), len(membersOf(a.remote.Match(string(f)), FactGroup)) > 0
}

// # Standing interest in acks
//
// A worker may acknowledge over another link than that of its delivery. So links to other
// JetStreams announce interest in the acks of every stream with the fact TakesAcks. Streams on both
// sides may have the same name. Therefore a server does not send the acks of its own consumers for
// such interest, and the receiver marks them with api.StrayHeader, because nats-server does.

// standingSuffix matches the consumer and the five numbers of an ack. It tells standing interest
// from the interest that is announced with a delivery.
const standingSuffix = ".*.*.*.*.*.>"

// StandingAcks returns the pattern that a link announces for a member of FactGroup, and the name of
// the stream. Both are empty unless the fact is TakesAcks.
func StandingAcks(fact string) (pattern, stream string) {
	name, ok := strings.CutPrefix(fact, takesAcksPrefix)
	if !ok {
		return "", ""
	}
	return api.AckPrefix + name + standingSuffix, name[strings.LastIndexByte(name, '.')+1:]
}

func (in *peerInterest) isStanding() bool { return IsStanding(in.of.subject) }

// IsStanding reports whether a pattern is a result of StandingAcks.
func IsStanding(pattern string) bool {
	return strings.HasPrefix(pattern, api.AckPrefix) && strings.HasSuffix(pattern, standingSuffix)
}

// isOwnAck reports whether an ack is for a consumer of this JetStream. A server without a replica
// goes by the name of the stream.
func (r *Router) isOwnAck(subs *accountSubs, subj string) bool {
	names, ok := strings.CutPrefix(api.ConsumerPrefix(subj), api.AckPrefix)
	if !ok || api.IsForeignAck(subj) {
		return false
	}
	stream := names[:strings.LastIndexByte(names[:len(names)-1], '.')]
	here, elsewhere := subs.knows(TakesAcks(stream))
	if here && r.streams != nil {
		return r.streams.TakesAck(subs.name, subj)
	}
	return elsewhere
}
