package mqtt

import (
	"cmp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// The headers of retained messages. nats-server uses the same headers.
const (
	headerRetainedTopic = "Nmqtt-RTopic"
	// The flags of PUBLISH as a hex digit, preceded by a dash if the retained message is to be
	// deleted.
	headerRetainedFlags  = "Nmqtt-RFlags"
	headerRetainedOrigin = "Nmqtt-ROrigin" // the hashed name of the server
	headerRetainedSource = "Nmqtt-RSource" // the user who published the message
)

// retain stores a message as the retained message of its subject. An empty message deletes the
// retained message instead. retain calls done when the change is on disk.
//
// To delete, retain stores the empty message, which keeps its order among earlier messages, and
// then deletes that message. If a newer message arrives in between, it replaces the empty one and
// stays.
func (s *store) retain(m *message, subj, user string, done func(error)) {
	flags, forget := strconv.FormatUint(uint64(m.qos<<1|1), 16), len(m.payload) == 0
	if forget {
		flags = "-" + flags
	}
	pairs := []string{headerRetainedTopic, m.topic, headerRetainedFlags, flags, headerRetainedOrigin, base.ShortName(s.service.cfg.ServerName)}
	if user != "" {
		pairs = append(pairs, headerRetainedSource, user)
	}
	if m.id != "" { // a second release must not replace a newer message
		pairs = append(pairs, headerMsgID, m.id)
	}
	seconds, expires := expiryOf(m.header)
	if expires || forget {
		pairs = append(pairs, headerTTL, ttl(seconds))
	}
	if m.replaces != 0 {
		pairs = append(pairs, headerLastOfSubject, strconv.FormatUint(m.replaces, 10))
	}
	retainedAs := m.retainedAs
	s.publish(subjectRetained+subj, ownHeaders(m.header, pairs...), m.payload, func(ack api.PubAck, err error) {
		switch {
		case err != nil:
		case forget:
			s.dropRetained(ack.Sequence)
		case retainedAs != nil && !expires: // a message that expires is no condition for a will
			retainedAs.Store(ack.Sequence)
		}
		done(err)
	})
}

// overtaken records the topics whose retained message has changed while a client subscribes. The
// client has got the newer message through its subscription, so the older message that was read
// from the stream must not follow it.
type overtaken struct {
	watching atomic.Bool
	mu       sync.Mutex
	topics   map[string]bool
}

func (o *overtaken) begin() { o.watching.Store(true) }

func (o *overtaken) end() {
	o.watching.Store(false)
	o.mu.Lock()
	o.topics = nil
	o.mu.Unlock()
}

// note is called for every message on its way to the client, with the session's queue locked.
func (o *overtaken) note(topic, header []byte) {
	if !o.watching.Load() || !isRetained(header) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	base.Put(&o.topics, string(topic), true)
}

func (o *overtaken) has(topic []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.topics[string(topic)]
}

// sendRetained sends the retained messages that match new subscriptions. Those with QoS 1 and 2 are
// listed in the session record before any is sent, so that the next connection sends them if this
// server dies.
func (c *client) sendRetained(wishes []*wish) error {
	var subs []*subscription
	for _, w := range wishes {
		if w.code.Failed() || w.sub.Group != "" || w.RetainHandling == 2 || w.RetainHandling == 1 && !w.isNew {
			continue
		}
		subs = append(subs, w.sub)
	}
	if len(subs) == 0 {
		return nil
	}
	for _, s := range subs {
		c.dropRetained(s) // the waiting messages are read again below
	}
	c.store.awaitRetained()
	c.holdRetained()
	var ended error
	read := make(map[*subscription]uint64, len(subs)) // the last sequence that was read for each
	err := c.store.eachRetained(subs, func(s *subscription, m *stored) {
		if ended == nil && s.later.Last == 0 && c.out.waitingBytes() > maxWaiting {
			ended = c.listRetained()
			c.holdRetained()
		}
		c.sendOneRetained(s, m, unfinished{})
		read[s] = m.seq
	})
	if err != nil {
		for _, s := range subs {
			c.postponeRest(s, read[s]+1)
		}
	}
	if ended = cmp.Or(ended, c.listRetained()); ended == nil && err != nil {
		return c.retainedFailed(err) // the SUBACK has promised the messages
	}
	return ended
}

// eachRetained calls take for the retained messages that subscriptions match. If there are many, it
// reads them in pages, one subscription after the other.
func (s *store) eachRetained(subs []*subscription, take func(*subscription, *stored)) error {
	var filters []string
	for _, sub := range subs {
		filters = append(filters, sub.retainedFilters()...)
	}
	found, err := s.lastOfFew(streamRetained, filters)
	if err != errTooMany {
		for i := range found {
			for _, sub := range subs {
				if sub.matchesRetained(&found[i]) {
					take(sub, &found[i])
				}
			}
		}
		return err
	}
	for _, sub := range subs {
		next := func(from uint64) ([]stored, error) { return s.retainedFrom(sub, from) }
		if err := eachPage(next, func(m *stored) { take(sub, m) }); err != nil {
			return err
		}
	}
	return nil
}

// retainedFrom reads a page of the retained messages that a subscription matches, in the order of
// the stream. Only the last page is empty.
func (s *store) retainedFrom(sub *subscription, from uint64) ([]stored, error) {
	page, err := s.readFrom(streamRetained, subjectRetained+sub.Subject, from, pageMessages)
	if err != nil || sub.Parent == "" {
		return page, err
	}
	parent, err := s.readFrom(streamRetained, subjectRetained+sub.Parent, from, 1)
	if err != nil || len(parent) == 0 {
		return page, err
	}
	i := slices.IndexFunc(page, func(m stored) bool { return m.seq > parent[0].seq })
	if i < 0 && len(page) > 0 {
		return page, nil // the parent's message belongs to a later page
	}
	return slices.Insert(page, max(i, 0), parent[0]), nil
}

func (s *subscription) retainedFilters() []string {
	if s.Parent == "" {
		return []string{subjectRetained + s.Subject}
	}
	return []string{subjectRetained + s.Subject, subjectRetained + s.Parent}
}

func (s *subscription) matchesRetained(m *stored) bool {
	return slices.ContainsFunc(s.retainedFilters(), func(f string) bool { return subject.Match(m.subject, f) })
}

// sendOneRetained sends a retained message for a subscription. If the message was postponed or sent
// on an earlier connection, before is its entry in the record.
func (c *client) sendOneRetained(s *subscription, m *stored, before unfinished) {
	subj := m.subject[len(subjectRetained):]
	if len(m.payload) == 0 || subj[0] == '$' && s.HidesInternal() || !c.MayReceive([]byte(subj), "") {
		return
	}
	user, known := wire.GetHeader(m.header, headerRetainedSource)
	if known && !c.service.cfg.MayPublish(c.Account(), string(user), subj) {
		c.store.dropRetained(m.seq) // its publisher may no longer publish to this subject
		return
	}
	digit, _ := wire.GetHeader(m.header, headerRetainedFlags)
	flags, _ := strconv.ParseUint(string(digit), 16, 8)
	published := byte(flags >> 1 & 3)
	if published == 0 && before.Last != 0 {
		return // a message with QoS 0 was never postponed
	}
	o := s.options.Load()
	p := packet.Publish{QoS: min(o.qos, published), Retain: true, Payload: m.payload}
	if before.ID != 0 {
		p.QoS, p.Dup = before.QoS, true
	} else if before.Last != 0 && c.serverDied {
		p.Dup = true // the dead server may have sent the message
	}
	switch {
	case o.isOwn(m.header) || !c.complete(&p, []byte(subj), m.header, m.time, o.identify(nil)):
	case p.QoS == 0:
		c.Deliver(nil, p.Size(c.speaks()), len(p.Payload), func(dst []byte) []byte {
			if c.overtaken.has(p.Topic) {
				return dst
			}
			return c.appendPublish(dst, &p)
		})
	case c.overtaken.has(p.Topic) || before.Seq == 0 && c.postpone(s, m.seq):
	default:
		d := &delivery{id: before.ID, publish: p, retained: &unfinished{Key: s.key(), Seq: m.seq, ID: before.ID, QoS: p.QoS}}
		if before.Last != 0 || before.ID == 0 && c.kept {
			d.id = s.retainedID(m.seq)
		}
		c.out.push(nil, d)
	}
}
