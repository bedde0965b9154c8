package stream

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// Copied is a message that a mirror or a stream with sources copies from an origin. Its subject and
// headers are already rewritten for storing. Its memory is borrowed.
type Copied struct {
	Pub
	Seq  uint64 // sequence in the origin
	Time int64  // when the origin stored it, in Unix nanoseconds
}

// origin is the position up to which an origin was copied, and the origin's identity.
type origin struct {
	last     uint64 // the origin's last sequence that was processed
	identity string // "" if unknown
}

// origins says how far each origin was copied, by OriginKey.
type origins struct {
	cfg   *api.StreamConfig
	named map[string]struct{} // the origins in the current configuration
	known map[string]origin
	dirty map[string]struct{}
}

func (o *origins) set(key string, to origin) {
	o.known[key] = to
	o.dirty[key] = struct{}{}
}

// reach notes the sequence up to which an origin was copied.
func (o *origins) reach(key string, last uint64) { o.set(key, origin{last, o.known[key].identity}) }

// configure records which origins the configuration names.
func (o *origins) configure(cfg *api.StreamConfig) {
	o.cfg, o.named = cfg, make(map[string]struct{}, len(cfg.Sources))
	for _, src := range Origins(cfg) {
		o.named[OriginKey(src)] = struct{}{}
	}
}

// goOn lets a new source continue at the position of an old source that copied the same messages
// over a different route.
func (o *origins) goOn(old, cfg *api.StreamConfig) {
	for _, src := range cfg.Sources {
		key := OriginKey(src)
		if _, known := o.known[key]; known {
			continue
		}
		from, copied := SourceHeader(src)
		for _, before := range old.Sources {
			was := OriginKey(before)
			if a, b := SourceHeader(before); a != from || b != copied || was == key || o.known[was].last == 0 {
				continue
			}
			o.set(key, o.known[was])
		}
	}
}

func (o *origins) load(store *ApplyStore) error {
	o.known, o.dirty = map[string]origin{}, map[string]struct{}{}
	return base.Scan(store, []byte{keyOrigin}, func(key, value []byte) error {
		seq, n := binary.Uvarint(value)
		if n <= 0 {
			return base.Corruptf("position in origin %q has a value of %d bytes", key[1:], len(value))
		}
		o.known[string(key[1:])] = origin{seq, string(value[n:])}
		return nil
	})
}

func (o *origins) flush(store *ApplyStore) {
	for _, key := range slices.Sorted(maps.Keys(o.dirty)) {
		x, exists := o.known[key]
		if !exists {
			store.Unset(append([]byte{keyOrigin}, key...))
			continue
		}
		value := append(binary.AppendUvarint(nil, x.last), x.identity...)
		store.Set(append([]byte{keyOrigin}, key...), value)
	}
	clear(o.dirty)
}

// OriginIdentity returns the identity of an origin from the last SetOriginIdentity, or "" if it is
// unknown. origin is an OriginKey.
func (o *origins) OriginIdentity(origin string) string { return o.known[origin].identity }

// SetOriginIdentity records the identity of an origin. A changed identity means that a new stream
// has the origin's name, and a source then starts at that stream's first message. A mirror uses the
// origin's sequences, so it can only continue at its position.
func (o *origins) SetOriginIdentity(key, identity string) {
	known := o.known[key]
	if _, named := o.named[key]; !named || known.identity == identity {
		return
	}
	last := known.last
	if known.identity != "" && o.cfg.Mirror == nil {
		last = 0
	}
	o.set(key, origin{last, identity})
}

// SkipTo advances a mirror past the sequence seq, up to which its origin has no more messages to
// copy.
func (s *Stream) SkipTo(origin string, seq uint64) {
	if s.cfg.Mirror == nil || seq <= s.store.State().LastSeq || seq > maxGivenSeq {
		return
	}
	s.store.SetLast(seq, 0)
	s.origins.reach(origin, seq)
}

// CopiedUpTo returns the origin's sequence up to which messages were copied, or 0. origin is an
// OriginKey.
func (o *origins) CopiedUpTo(origin string) uint64 {
	seq, _ := o.Position(origin)
	return seq
}

// CopiedWhole returns how far a source's origin was copied without any filter under an earlier
// configuration, such as a mirror's, and the origin's identity.
func (o *origins) CopiedWhole(src *api.StreamSource) (last uint64, identity string) {
	return o.Position(OriginKey(&api.StreamSource{Name: src.Name, External: src.External}))
}

// HadOtherOrigins reports whether messages were copied from an origin that the configuration does
// not name any more.
func (o *origins) HadOtherOrigins() bool {
	for origin := range o.known {
		isOrigin := !strings.HasPrefix(origin, "*") // not an ancestor, a bookmark or a key like tenantsKey
		if _, named := o.named[origin]; isOrigin && !named {
			return true
		}
	}
	return false
}

// Copy stores a message of an origin at now (Unix nanoseconds). A message that was already copied
// is skipped, so the caller may restart at any message. A mirror keeps the message's sequence and
// time. A message that the stream refuses permanently is skipped too. An Err means that the message
// cannot be stored now and must be offered again. That includes messages in flight from an origin
// that was removed, because the origin may be added again.
func (s *Stream) Copy(origin string, now int64, c *Copied, stored *msg.Message) (p Published) {
	if _, named := s.origins.named[origin]; !named {
		return Published{Err: apierr.JSSourceConsumerSetupFailedErrF("the stream does not copy from this origin")}
	}
	switch {
	case c.Seq <= s.origins.known[origin].last:
		return Published{}
	case s.cfg.Sealed: // the origin must keep this message, so refuse it
		return Published{Err: apierr.JSStreamSealedErr}
	case s.cfg.Mirror != nil:
		p = s.copyToMirror(now, c, stored)
	default:
		p = s.publish(now, &c.Pub, stored, copied)
	}
	if p.Err != nil && mayFitLater(p.Err) {
		return p
	}
	p.Err = nil
	s.origins.reach(origin, c.Seq)
	return p
}

// mayFitLater reports whether a message was refused by a limit. It may fit once other messages have
// left or the limit is raised.
func mayFitLater(e *apierr.Error) bool {
	return errors.Is(e, apierr.JSStreamStoreFailedF("")) || errors.Is(e, apierr.JSStreamMessageExceedsMaximumErr)
}

// RefusesCopy returns the error with which Copy would ask for a message to be offered again, or
// nil. Subject and headers are as for Copy. It reads the store, so the caller must exclude Apply
// and commits.
func (s *Stream) RefusesCopy(c *Pub) *apierr.Error {
	if s.cfg.Sealed {
		return apierr.JSStreamSealedErr
	}
	var d directives
	d.parse(c.Header, s.ExactHeaders)
	d.forCopy(&s.cfg)
	m := msg.Message{Seq: s.store.State().LastSeq + 1, Subject: s.subjectOf(c.Subject), Header: c.Header, Data: c.Data}
	if s.cfg.Mirror == nil {
		if e := s.checkMessage(&d, &m); e != nil && mayFitLater(e) {
			return e
		}
	}
	return s.checkRoom(&d, &m)
}

func (s *Stream) copyToMirror(now int64, c *Copied, stored *msg.Message) Published {
	*stored = msg.Message{Seq: c.Seq, Time: c.Time, Subject: s.subjectOf(c.Subject), Header: c.Header, Data: c.Data}
	if !s.follows(c.Seq, stored.Subject) {
		return Published{}
	}
	d := &s.directives
	d.parse(c.Header, s.ExactHeaders)
	d.forCopy(&s.cfg)
	if e := s.checkRoom(d, stored); e != nil {
		return Published{Err: e}
	}
	s.ids.forget(now, forgetMost)
	s.noteArrival(c.Time, now)
	return s.keep(now, d, stored)
}

// forCopy drops the directives that were meant only for the stream that the message was first
// published to.
func (d *directives) forCopy(cfg *api.StreamConfig) {
	kept := directives{msgID: d.msgID, streamSource: d.streamSource, copied: true}
	if cfg.AllowMsgCounter {
		kept.incr = d.incr
	}
	if ttl, ok := parseTTL(d.ttl); ok && ttl != 0 && cfg.AllowMsgTTL {
		kept.ttl = d.ttl
	}
	if cfg.AllowRollup && !cfg.DenyPurge && (d.rollup == rollupSubject || d.rollup == rollupAll) {
		kept.rollup = d.rollup
	}
	*d = kept
}
