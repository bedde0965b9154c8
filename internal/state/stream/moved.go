package stream

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// PublishLetter is like Publish, but for a dead letter. The letter keeps the headers of the
// original message, so they are not treated as directives. A letter that no consumer is interested
// in is refused.
func (s *Stream) PublishLetter(now int64, p *Pub, stored *msg.Message) Published {
	return s.publishMoved(now, p, stored, letter)
}

// PublishReturned is like Publish, but for a dead letter that returns to its original stream. Its
// subject is the subject that it was stored under here. Of its headers, only the TTL takes effect.
func (s *Stream) PublishReturned(now int64, p *Pub, stored *msg.Message) Published {
	return s.publishMoved(now, p, stored, returned)
}

func (s *Stream) publishMoved(now int64, p *Pub, stored *msg.Message, how publishKind) Published {
	if s.cfg.Mirror != nil {
		return Published{Err: apierr.JSStreamStoreFailedF("a mirror stores only messages of its origin")}
	}
	result := s.publish(now, p, stored, how)
	if result.Err == nil && !result.Stored {
		return Published{Err: apierr.JSStreamStoreFailedF("no consumer is interested")}
	}
	return result
}

// forMoved drops the directives that were meant only for the message's first publish.
func (d *directives) forMoved(cfg *api.StreamConfig, how publishKind) {
	kept := directives{moved: true}
	if how == returned && cfg.AllowMsgTTL && validTTL(d.ttl) {
		kept.ttl = d.ttl
	}
	*d = kept
}

// Moved removes a message that was moved to another stream.
func (s *Stream) Moved(seq uint64) {
	s.remove(seq, false)
}
