package mqtt

import (
	"encoding/json"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/wire"
)

// In a cluster, the stored session decides whether a will is published. Its record names the server
// of the client's latest connection, the owner. A server that notices late that a client has left
// finds another owner there, even if it cannot reach that server.

const (
	// ownerKept is for how many seconds the record of a clean session is kept at most. Nobody
	// deletes it if its server dies and its client id is never used again.
	ownerKept = 24 * 60 * 60
	// freshAnswer is how long an answer about the owner may take. The server may have been
	// suspended while a slower one was on its way.
	freshAnswer = 250 * time.Millisecond
)

// own makes sure that the session of a client with a will has a record, even a clean session. The
// client is accepted without one if the stream takes no messages.
func (c *client) own() {
	if c.will == nil || c.delayed != nil || c.service.cfg.Size() < 2 {
		return
	}
	if !c.kept {
		r := record{Origin: base.ShortName(c.service.cfg.ServerName), ID: c.id, Clean: true, Owner: c.store.inbox}
		header := wire.HeaderBlock(headerTTL, ttl(ownerKept), headerLastOfSubject, "0")
		ack, err := c.store.publishNow(c.recordSubject(), header, base.JSON(&r))
		if err != nil {
			c.Logger().Debugf("The owner of the session is not stored: %v", err)
			return
		}
		c.recordSeq = ack.Sequence
	}
	c.owns = true
}

// hasOtherOwner reports whether the client has since opened its session on another server. If the
// stream's leader does not answer, it reports false, so that no will is lost.
func (c *client) hasOtherOwner() bool {
	if !c.owns {
		return false
	}
	asked := c.service.cfg.Clock.Now()
	last, err := c.store.lastKnown(streamSessions, c.recordSubject())
	if c.service.cfg.Clock.Now().Sub(asked) > freshAnswer {
		last, err = c.store.lastKnown(streamSessions, c.recordSubject())
	}
	var r record
	if err != nil || last == nil || json.Unmarshal(last.payload, &r) != nil {
		return false
	}
	return r.ID == c.id && r.Owner != "" && r.Owner != c.store.inbox
}
