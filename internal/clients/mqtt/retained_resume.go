package mqtt

import (
	"cmp"
	"hash/fnv"
	"slices"

	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
)

// unfinished is a retained message with QoS 1 or 2 that was on its way to a client when the
// connection ended, or a range of such messages that were not sent yet. No consumer redelivers
// them, and a client that resumes its session does not subscribe again. So they are listed in the
// session record, and the next connection sends them. If a message has changed meanwhile, the
// client gets the new one through its subscription.
type unfinished struct {
	Key string `json:"key,omitempty"` // the key of the subscription
	// Seq is the sequence in $MQTT_rmsgs. It is 0 if the client has the message and only the
	// release of the identifier remains.
	Seq uint64 `json:"seq,omitempty"`
	ID  uint16 `json:"id,omitempty"` // 0 for the range from Seq to Last; see retainedID
	// Last is 0 if there is an identifier.
	Last uint64 `json:"last,omitempty"`
	QoS  byte   `json:"qos,omitempty"`
}

// unfinishedRetained lists the retained messages that the client has not fully acknowledged.
func (c *client) unfinishedRetained() []unfinished {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	var sent []*delivery
	for _, d := range o.open {
		if d.retained != nil {
			sent = append(sent, d)
		}
	}
	slices.SortFunc(sent, func(a, b *delivery) int {
		return cmp.Or(cmp.Compare(a.retained.Seq, b.retained.Seq), cmp.Compare(a.id, b.id))
	})
	all := slices.Clone(o.unread)
	for _, d := range sent {
		if d.released {
			all = append(all, unfinished{ID: d.id})
		} else {
			all = append(all, unfinished{Key: d.retained.Key, Seq: d.retained.Seq, ID: d.id, QoS: d.retained.QoS})
		}
	}
	var later []unfinished
	for _, s := range c.postponed {
		later = append(later, s.later)
	}
	for _, d := range o.waiting {
		switch {
		case d.retained == nil:
		case d.retained.ID != 0:
			all = append(all, *d.retained)
		default:
			later = extend(later, d.retained)
		}
	}
	return append(all, later...)
}

// extend adds a message that was never sent to the range of its subscription.
func extend(later []unfinished, u *unfinished) []unfinished {
	i := slices.IndexFunc(later, func(l unfinished) bool { return l.Key == u.Key })
	if i < 0 {
		return append(later, unfinished{Key: u.Key, Seq: u.Seq, Last: u.Seq})
	}
	later[i].Seq, later[i].Last = min(later[i].Seq, u.Seq), max(later[i].Last, u.Seq)
	return later
}

// retainedID returns the packet identifier for a retained message that the stored record may list
// as part of a range. The identifier is the same on each connection, so a client that got the
// message from a server which then died recognizes the duplicate. It is in the upper half, because
// the identifiers of other messages count up from 1.
func (s *subscription) retainedID(seq uint64) uint16 {
	h := fnv.New32a()
	h.Write([]byte(s.key())) // another subscription may bring the message, too
	return 1<<15 | uint16(uint64(h.Sum32())+seq)
}

// noteRetained lists the unfinished retained messages in the record. It reports whether the record
// may have changed.
func (c *client) noteRetained() bool {
	before := len(c.record.Retained)
	c.record.Retained = c.unfinishedRetained()
	return before+len(c.record.Retained) > 0
}

// holdRetained has messages with QoS 1 and 2 wait until listRetained has put the retained ones
// among them into the record.
func (c *client) holdRetained() {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.held = c.kept
}

// listRetained stores the record and then sends the messages that holdRetained held back. If this
// server dies after that, the next connection resends the retained messages that the client has not
// acknowledged.
func (c *client) listRetained() error {
	if !c.kept {
		return nil
	}
	if c.hasRetained() {
		c.noteRetained()
		if err := c.save(); isWrongSequence(err) {
			return c.storeFailed(err)
		} else if err != nil {
			c.fleetLog().Warnf("Retained messages will be lost if this server dies, as the session cannot be stored: %v", err)
			c.record.Retained = nil
		}
	}
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	o.held = false
	o.waiting = slices.DeleteFunc(o.waiting, func(d *delivery) bool {
		old := d.retained != nil && d.retained.ID == 0 && c.overtaken.has(d.publish.Topic)
		if old {
			o.bytes -= d.length()
		}
		return old
	})
	c.out.flowLocked(nil)
	return nil
}

// hasRetained reports whether retained messages are on their way.
func (c *client) hasRetained() bool {
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, d := range o.open {
		if d.retained != nil {
			return true
		}
	}
	return len(c.postponed) > 0 || slices.ContainsFunc(o.waiting, func(d *delivery) bool { return d.retained != nil })
}

// storesRetained reports whether the stored record lists retained messages. If so, the record must
// keep up with the client's acknowledgements, because after this server's death the next connection
// sends all listed messages.
func (c *client) storesRetained() bool { return c.kept && len(c.record.Retained) > 0 }

// mostRepeated is how many acknowledged retained messages the client may get again after this
// server dies. Messages with QoS 2 are not repeated.
const mostRepeated = 100

// saveRetained runs after the packets of one read, and stores the record if retained messages were
// acknowledged. If the record lists QoS 2 messages, it is stored before PUBREL frees their
// identifiers; otherwise the client would take a resent message for a new one. For other
// acknowledgements, the record is stored once in mostRepeated messages, and after the last one.
func (c *client) saveRetained() error {
	if len(c.unreleased) == 0 && (c.answeredRetained == 0 || c.answeredRetained < mostRepeated && c.hasRetained()) {
		return nil
	}
	c.answeredRetained = 0
	c.noteRetained()
	if err := c.save(); err != nil {
		return c.storeFailed(err)
	}
	o := &c.out
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, d := range c.unreleased {
		c.out.sendReleaseLocked(d)
	}
	c.unreleased = nil
	return nil
}

// resumeRetained resends the retained messages that the client had not acknowledged when the
// previous connection ended. The messages that were never sent are postponed.
func (c *client) resumeRetained() {
	var sent []unfinished
	for _, u := range c.record.Retained {
		if s := c.subs[u.Key]; u.ID != 0 {
			sent = append(sent, u)
		} else if s != nil {
			s.later = u
			c.postponed = append(c.postponed, s)
		}
	}
	for i, u := range sent {
		var found []stored
		s := c.subs[u.Key]
		if s != nil && u.Seq != 0 {
			var err error
			if found, err = c.store.readFrom(streamRetained, subjectRetained+">", u.Seq, 1); err != nil {
				c.out.unread = sent[i:]
				_ = c.retainedFailed(err)
				return
			}
		}
		if len(found) > 0 && found[0].seq == u.Seq && s.matchesRetained(&found[0]) {
			c.sendOneRetained(s, &found[0], u)
		} else if u.QoS != 1 {
			c.out.releaseRetained(u.ID)
		}
	}
}

// retainedFailed ends the connection because retained messages cannot be read now. The client's
// next connection may be able to read them.
func (c *client) retainedFailed(err error) error {
	c.fleetLog().Errorf("Retained messages cannot be read: %v", err)
	return c.refuse(packet.CodeServerUnavailable, conn.ReasonProtocolViolation)
}

// releaseRetained sends PUBREL for an identifier whose message the client already has, or will no
// longer get.
func (o *outgoing) releaseRetained(id uint16) {
	o.mu.Lock()
	defer o.mu.Unlock()
	d := &delivery{id: id, publish: packet.Publish{QoS: 2}, released: true, retained: &unfinished{}}
	o.add(d)
	o.sendReleaseLocked(d)
}
