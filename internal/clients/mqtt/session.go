package mqtt

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/clients/mqtt/topic"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// record is the stored form of a session, in the format of nats-server. The maps are keyed by the
// subject of a subscription's filter, like client.subs.
type record struct {
	Origin  string                         `json:"origin"` // the hashed name of the server that wrote it
	ID      string                         `json:"id"`
	Clean   bool                           `json:"clean,omitempty"`
	Subs    map[string]byte                `json:"subs,omitempty"` // the QoS of each subscription
	Cons    map[string]*api.ConsumerConfig `json:"cons,omitempty"` // the consumers for QoS 1 and 2
	PubRel  *api.ConsumerConfig            `json:"pubrel,omitempty"`
	Base    uint64                         `json:"base,omitempty"`    // the sequence whose packet identifier is 1; 0 if unknown
	Options map[string]options             `json:"options,omitempty"` // the options of version 5
	Expiry  uint32                         `json:"expiry,omitempty"`  // seconds from the disconnect; 0 means never
	Left    *time.Time                     `json:"left,omitempty"`    // when the client disconnected; nil while it is connected
	Owner   string                         `json:"owner,omitempty"`   // store.inbox of the server that the client is connected to
	Will    bool                           `json:"will,omitempty"`    // there may be a delayedWill
	// Retained lists the retained messages that were on their way to the client.
	Retained []unfinished `json:"retained,omitempty"`
}

// options are the subscription options that version 5 has added.
type options struct {
	NoLocal     bool   `json:"no_local,omitempty"`
	AsPublished bool   `json:"as_published,omitempty"`
	ID          uint32 `json:"id,omitempty"`
}

// neverExpires is the session expiry that stands for ever.
const neverExpires = 1<<32 - 1

// isOver reports whether the session cannot be resumed, as it was clean or has expired.
func (r *record) isOver(now time.Time) bool {
	isExpired := r.Expiry != 0 && r.Left != nil && now.Sub(*r.Left) >= time.Duration(r.Expiry)*time.Second
	return r.Clean || isExpired
}

func (c *client) recordSubject() string {
	return subjectSessions + c.store.domain + base.ShortName(c.id)
}

// errOtherID refuses a client whose id has the same hash as the id of another client.
var errOtherID = &packet.Error{Code: packet.CodeInvalidClientID, Text: "another client id has the same hash"}

// openSession resumes the client's stored session, or starts a new session if clean is set. It
// deletes the remains of a previous session that does not continue.
func (c *client) openSession(clean bool, expiry uint32) (present bool, err error) {
	for range 10 { // another server may write at the same time
		present, err = c.tryOpen(clean, expiry)
		if !isWrongSequence(err) {
			return present, err
		}
	}
	return false, err
}

// readRecord reads the stored session. A replica that is behind may answer. For a kept session,
// save detects that, but only after the remains of a session that seems to be over were deleted. So
// the leader confirms such a record, and any record for a session that is not kept.
func (c *client) readRecord(clean bool) (*stored, error) {
	last, err := c.store.last(streamSessions, c.recordSubject())
	if err != nil {
		return nil, err
	}
	var old record
	seemsOver := !clean && last != nil && json.Unmarshal(last.payload, &old) == nil && old.isOver(c.service.now())
	isUnchecked := !c.kept && (last != nil || !clean)
	if seemsOver || isUnchecked {
		return c.store.lastKnown(streamSessions, c.recordSubject())
	}
	return last, nil
}

func (c *client) tryOpen(clean bool, expiry uint32) (present bool, err error) {
	last, err := c.readRecord(clean)
	if err != nil {
		return false, err
	}
	c.record, c.recordSeq = record{ID: c.id}, 0
	if last != nil {
		var old record
		if err := json.Unmarshal(last.payload, &old); err != nil {
			return false, fmt.Errorf("session of client %q: %w", c.id, err)
		}
		maps.DeleteFunc(old.Cons, func(_ string, cfg *api.ConsumerConfig) bool { return cfg == nil })
		if old.ID != c.id {
			return false, errOtherID
		}
		over := clean || old.isOver(c.service.now())
		if old.Will {
			if err := c.store.settleWill(c.id, over); err != nil {
				return false, err
			}
		}
		c.recordSeq = last.seq
		if over {
			c.deleteConsumers(&old)
			if err := c.dropReceived(); err != nil {
				return false, err
			}
		} else {
			c.record, present = old, true
			if old.Owner != "" && !c.store.isPresent(old.Owner) {
				c.serverDied, c.uncertain = true, c.service.stampOf(c.service.lostServer())
			}
		}
	}
	c.resumed = present
	c.record.Left, c.record.Owner, c.record.Will = nil, c.store.inbox, c.willDelay() > 0
	if err := c.setExpiry(expiry); err != nil {
		return false, err
	}
	if !c.kept && last != nil { // the stored session now ends with this connection
		return present, c.deleteRecord()
	}
	return present, nil
}

// setExpiry sets how long the session is kept after the connection ends, and saves the session.
func (c *client) setExpiry(seconds uint32) error {
	c.expiry, c.record.Expiry = seconds, seconds
	if seconds == neverExpires {
		c.record.Expiry = 0
	}
	if err := c.limitConsumers(); err != nil {
		return err
	}
	return c.save()
}

func isWrongSequence(err error) bool { return errors.Is(err, apierr.JSStreamWrongLastSequenceErrF("")) }

const (
	// headerTTL makes the stream delete a message after a time at which it is certainly no longer
	// needed.
	headerTTL = "Nats-TTL"
	// headerMsgID keeps a message from being stored twice.
	headerMsgID = "Nats-Msg-Id"
	// headerLastOfSubject makes a write conditional on the sequence of the subject's last message.
	headerLastOfSubject = "Nats-Expected-Last-Subject-Sequence"
)

func ttl(seconds uint32) string { return strconv.FormatUint(uint64(seconds)+60, 10) + "s" }

// save writes the record, with the given additional headers. It fails if another server has written
// the record since it was read.
func (c *client) save(headers ...string) error {
	if !c.kept {
		return nil
	}
	c.record.Origin = base.ShortName(c.service.cfg.ServerName)
	seq, err := c.store.replace(c.recordSubject(), c.recordSeq, base.JSON(&c.record), headers...)
	if err == nil {
		c.recordSeq = seq
	}
	return err
}

// deleteRecord deletes the record. A request that arrives late does not delete the record of a
// later session.
func (c *client) deleteRecord() error {
	return c.store.do("STREAM.PURGE."+streamSessions, api.StreamPurgeRequest{Subject: c.recordSubject(), Sequence: c.recordSeq + 1}, nil)
}

// resume restarts delivery for the subscriptions of a stored session.
func (c *client) resume() {
	for _, key := range slices.Sorted(maps.Keys(c.record.Subs)) {
		if _, isParent := strings.CutSuffix(key, parentSuffix); isParent {
			continue
		}
		s := &subscription{Filter: filterOf(key)}
		s.options.Store(c.settingsOf(c.record.Subs[key], c.record.Cons[key] != nil, c.record.Options[key]))
		if code := c.listenAll(s); code.Failed() {
			continue // the subscription is no longer permitted, which was logged
		}
		c.addRivals(s)
		c.subs[key] = s
	}
	if c.record.PubRel != nil {
		c.out.listenForReleases()
		c.ensureConsumer(streamReleased, c.record.PubRel)
		c.repeatAll(streamReleased, c.record.PubRel)
		c.out.awaitReleases()
	}
	c.resumeRetained()
	for _, key := range slices.Sorted(maps.Keys(c.subs)) {
		s := c.subs[key]
		if cfg := c.record.Cons[key]; cfg != nil {
			c.attach(s, cfg)
			c.ensureConsumer(streamMessages, cfg)
			c.repeatAll(streamMessages, cfg)
		}
		if cfg := c.record.Cons[s.Parent+parentSuffix]; cfg != nil {
			c.attach(s, cfg)
		}
	}
}

// parentSuffix names the second consumer that nats-server has for a filter that ends in "/#".
const parentSuffix = " fwc"

// filterOf returns the filter for a subscription's key in the record.
func filterOf(key string) topic.Filter {
	subj, group, _ := strings.Cut(key, " ")
	f := topic.Filter{Subject: subj, Group: group}
	f.Parent, _ = strings.CutSuffix(subj, ".>")
	if f.Parent == subj || f.Parent == "/" {
		f.Parent = ""
	}
	return f
}

// closeSession saves or deletes the session after the connection has ended. changed means that the
// record has to be stored.
func (c *client) closeSession(goingDown, changed bool) {
	if !c.kept || c.expiry == 0 { // DISCONNECT may have set the expiry to 0
		c.endSession()
		return
	}
	var headers []string
	if c.record.Expiry != 0 {
		now := c.service.stamp()
		c.record.Left, headers = &now, []string{headerTTL, ttl(c.record.Expiry)}
	}
	if !changed && headers == nil && (goingDown || len(c.record.Cons) == 0 && !c.owns) {
		return // all servers will know that this server is gone, or nothing depends on the owner
	}
	c.record.Owner = ""
	if !goingDown {
		c.dropIdleFeeds()
	}
	if err := c.save(headers...); err != nil && !isWrongSequence(err) {
		c.fleetLog().Warnf("Session cannot be stored: %v", err)
	}
}

// endSession deletes all that is left of a session.
func (c *client) endSession() {
	c.deleteConsumers(&c.record)
	if c.kept {
		if err := c.deleteRecord(); err != nil {
			c.fleetLog().Warnf("Session cannot be deleted: %v", err)
		}
	} else if c.owns {
		c.store.deleteMessage(streamSessions, c.recordSeq)
	}
	if c.resumed || c.hasStored {
		if err := c.dropReceived(); err != nil {
			c.fleetLog().Warnf("Messages that were not released are not deleted: %v", err)
		}
	}
}
