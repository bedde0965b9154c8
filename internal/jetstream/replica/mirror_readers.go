package replica

import (
	"strings"
	"unicode"

	"weir/internal/jetstream/mirrors"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// This file tells monitoring which mirrors and sources read a stream.

// MirrorReader is the stream that copies this one through a consumer, as the consumer's metadata
// names it. Older releases of nats-server name none.
type MirrorReader struct {
	Stream   string
	Domain   string // empty for this domain
	IsSource bool
	// Local is the configuration of the copying stream if it is in this account and domain.
	Local *api.StreamConfig
}

// MirrorBehind returns the mirror or source that has created a consumer.
func (s *Stream) MirrorBehind(cfg *api.ConsumerConfig) MirrorReader {
	for _, prefix := range copyPrefixes {
		name, domain := cfg.Metadata[prefix+copyingKey], cfg.Metadata[prefix+"domain"]
		isOdd := strings.ContainsFunc(name+domain, func(r rune) bool { return !unicode.IsPrint(r) }) // clients write metadata, too
		if name == "" || isOdd {
			continue
		}
		r := MirrorReader{Stream: name, IsSource: !mirrors.IsOfMirror(cfg)}
		if domain != s.env.Domain {
			r.Domain = domain
		} else if a := s.env.Meta.AssignmentOf(s.account, name); a != nil && cfg.Metadata[prefix+"acc"] == s.account {
			r.Local = a.Config
		}
		return r
	}
	return MirrorReader{}
}

// hasSuccessor reports whether the mirror or source of a direct consumer has created a newer one.
// The older consumer stays until it is inactive, but the messages that it misses are not lost.
func hasSuccessor(m *groupstate.Machine, c *consumer.Consumer) bool {
	series := mirrors.SeriesOf(c.Name, c.Config)
	for other := range m.Consumers() {
		if other.Config.Direct && other.ID > c.ID && mirrors.SeriesOf(other.Name, other.Config) == series {
			return true
		}
	}
	return false
}
