package router

import (
	"slices"
	"strings"

	"weir/internal/auth/account"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
)

// Streams tells the router about the JetStream of its server.
type Streams interface {
	// Storing returns the configuration of the stream that stores a subject, or nil. known is false
	// if this server does not have the list of streams.
	Storing(account, subj string) (cfg *api.StreamConfig, known bool)
	// Has reports whether there is a stream of the name in an ack subject, also while its servers
	// are offline. scope has the tokens before that name, in version 2 of the subject.
	Has(account, scope, stream string) (has, known bool)
	// Scope returns those tokens for an account of a domain. An empty domain is this server's.
	Scope(domain, account string) string
}

// ServeStreams sets the source of facts about streams. Call it once, before the first message.
func (r *Router) ServeStreams(s Streams) { r.streams = s }

// writes reports whether a message that the server publishes on a subject changes a stream. Streams
// with no_ack do not count, because they are made to record requests with their answers. Only such
// streams can have the subjects of acks.
func (r *Router) writes(acc *account.Account, subj string) (found bool) {
	if subj == "" || strings.HasPrefix(subj, inboxPrefix) || strings.HasPrefix(subj, api.AckPrefix) {
		return false
	}
	r.follow(acc, subj, func(at place) {
		stream, noAck := r.streamAt(at)
		found = found || stream != "" && !noAck
	})
	return found
}

// isStored reports whether a stream of this JetStream stores the messages on a subject.
func (r *Router) isStored(acc *account.Account, subj string) (found bool) {
	r.follow(acc, subj, func(at place) {
		stream, _ := r.streamAt(at)
		found = found || stream != ""
	})
	return found
}

// storingBoth returns the stream that would store a delivery to the subject to under another of its
// own subjects, or "". A stream stores a delivery under the subject that it had in its first
// stream.
func (r *Router) storingBoth(acc *account.Account, to, subj string) (both string) {
	if isForReader(to) {
		return ""
	}
	r.follow(acc, to, func(at place) {
		if stream, noAck := r.streamAt(at); stream != "" && !noAck {
			if second, _ := r.streamAt(place{at.acc, subj}); second == stream {
				both = stream
			}
		}
	})
	return both
}

// isForReader reports whether a deliver subject is the usual one of a client, a mirror or a source.
// Most deliveries have such a subject, and need no search for a stream.
func isForReader(to string) bool {
	return subject.IsInbox(to) || strings.HasPrefix(to, "$JS.M.") || strings.HasPrefix(to, "$JS.S.")
}

// otherStream identifies a stream that stores a subject of a pattern, unless the stream own stores
// them all. It returns "" if there is none.
func (r *Router) otherStream(at place, own string) string {
	if r.streams != nil {
		cfg, _ := r.streams.Storing(at.acc.Name(), at.subj)
		covers := func(pattern string) bool { return subject.Subset(at.subj, pattern) }
		if cfg != nil && cfg.Name == own && slices.ContainsFunc(cfg.Subjects, covers) {
			return ""
		}
	}
	stream, _ := r.streamAt(at)
	return stream
}

// streamAt identifies the stream that stores a subject, and returns "" if there is none. A server
// without JetStream knows a stream only by the queue group of its leader.
func (r *Router) streamAt(at place) (stream string, noAck bool) {
	if r.streams != nil {
		switch cfg, known := r.streams.Storing(at.acc.Name(), at.subj); {
		case cfg != nil:
			return cfg.Name, cfg.NoAck
		case known:
			return "", false
		}
	}
	for _, g := range r.subsOf(at.acc).remote.Match(at.subj).Queues {
		if strings.HasPrefix(g.Name, LeaderGroup) {
			return g.Name, len(membersOf(r.subsOf(at.acc).remote.Match(string(OnlyListens(g.Name))), FactGroup)) > 0
		}
	}
	return "", false
}

// follow visits a subject in its account, and under its names in the accounts that service imports
// take it to.
func (r *Router) follow(acc *account.Account, subj string, visit func(place)) {
	open := append(make([]place, 0, 4), place{acc, subj})
	for i := 0; i < min(len(open), maxAliases); i++ {
		at := open[i]
		visit(at)
		if !at.acc.HasAliases() {
			continue
		}
		for _, s := range r.subsOf(at.acc).local.Match(at.subj).Plain {
			if s.service == nil {
				continue
			}
			imported, _ := s.service.Mapping.Apply(at.subj)
			for _, there := range s.service.From.Destinations(imported) {
				open = append(open, place{s.service.From, there})
			}
		}
	}
}
