package groupstate

import (
	"weir/internal/protocol/apierr"
	"weir/internal/state/stream"
)

// copy stores the messages from an origin in order, and stops at the first for which there is no
// room.
func (a *applier) copy() error {
	r := &a.body
	now := r.Varint()
	origin := string(r.Bytes(r.Uvarint()))
	var refused *apierr.Error
	var replaces []stream.Replaced
	before := a.stream.Bookmark(origin)
	latest := before.Time
	for len(r.Rest) > 0 && refused == nil {
		c := decodeCopied(r)
		if r.Bad {
			break
		}
		result := a.stream.Copy(origin, now, &c, &a.message)
		if result.Stored {
			a.stored(result.Previous)
		}
		if result.Err == nil && c.Seq > before.Seq {
			latest = max(latest, c.Time)
		}
		refused, replaces = result.Err, append(replaces, result.Replaces...)
	}
	if a.level >= LivesLevel && latest > 0 {
		a.stream.SetBookmark(origin, latest)
	}
	return a.reply(Reply{Err: refused, Replaces: replaces})
}

func (a *applier) setOriginIdentity(c *SetOriginIdentity) error {
	a.stream.SetOriginIdentity(c.Origin, c.Identity)
	a.stream.SkipTo(c.Origin, c.Before)
	return a.reply(Reply{})
}
