package stream

import (
	"strconv"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// InitLoading creates a stream that will be filled from a backup. Call Load for each message and
// then EndLoad. No other change is allowed before that.
func (s *Stream) InitLoading(cfg api.StreamConfig, created int64) {
	s.loading = true
	first := cfg
	first.FirstSeq = 0 // the backup determines the first sequence
	s.Init(first, created)
	s.store.Fail(s.setConfig(cfg))
	s.saveHeader()
}

// Loading reports whether the stream is being filled from a backup.
func (s *Stream) Loading() bool { return s.loading }

// LoadRules are the rules of later formats that apply to a load. The stream's log gets its level
// only afterwards.
type LoadRules struct {
	SundayLast   bool // as in parseCron
	IDsOfOrigins bool // the ids of other streams count as with Stream.SafeChanges
}

// Load stores a message from a backup at now (Unix nanoseconds), with its original sequence and
// time. Checks, interest and rollups took effect in the original stream and are not repeated.
// Limits do apply, because they may be lower now. A message is skipped if its sequence is not above
// the last one, or if no stream could store it.
func (s *Stream) Load(now int64, m *msg.Message, rules LoadRules) {
	if !s.follows(m.Seq, m.Subject) {
		return
	}
	d := &s.directives
	d.parse(m.Header, s.ExactHeaders)
	s.loadDirectives(now, d, m, rules)
	s.schedules.unplanLast(m.Subject)
	s.store.Append(m)
	if s.cfg.AllowMsgSchedules && d.schedule.pattern != "" {
		s.begin(&d.schedule, now, m, rules.SundayLast)
	}
	s.age(m)
	if s.cfg.Sealed {
		return
	}
	s.enforce(m.Subject)
}

// loadDirectives restores the state that derives from a message's headers: its ID, its source
// position and its TTL.
func (s *Stream) loadDirectives(now int64, d *directives, m *msg.Message, rules LoadRules) {
	s.noteID(now, d, m, d.streamSource != "", rules.IDsOfOrigins)
	s.origins.loadPosition(d.streamSource)
	if ttl, ok := parseTTL(d.ttl); ok && (s.cfg.AllowMsgTTL || s.cfg.SubjectDeleteMarkerTTL > 0) {
		s.ttls.add(m.Seq, m.Time, ttl)
		return
	}
}

// loadPosition notes how far a source was copied.
func (o *origins) loadPosition(header string) {
	key, now, ok := o.sourceOf(header)
	if was := o.known[key]; ok && (now.last > was.last || now.identity != was.identity) {
		o.set(key, now)
	}
}

// Copied returns how far each source was copied, in the form of Nats-Stream-Source headers. A
// backup needs this because the last copied messages may have been removed.
func (o *origins) Copied() (list []string) {
	for _, src := range o.cfg.Sources {
		if seq, _ := o.Position(OriginKey(src)); seq > 0 {
			origin, copied := SourceHeader(src)
			list = append(list, origin+" "+strconv.FormatUint(seq, 10)+" "+copied)
		}
	}
	return list
}

// FormerOrigins returns, for a backup, how far the other origins were copied: the origin that the
// stream mirrors or once mirrored, and sources that were removed. If they become sources later,
// they are not copied again.
func (s *Stream) FormerOrigins() map[string]uint64 {
	former := make(map[string]uint64)
	for key, known := range s.origins.known {
		if _, named := s.origins.named[key]; known.last > 0 && (!named || s.cfg.Mirror != nil) {
			former[key] = known.last
		}
	}
	if s.HasTenants() { // the backup may be restored without TenantOption
		former[tenantsKey] = s.store.State().LastSeq
	}
	return former
}

// sourceOf returns the configured source that a Nats-Stream-Source header names. ok is false if no
// source or several sources match.
func (o *origins) sourceOf(header string) (key string, at origin, ok bool) {
	for _, src := range o.cfg.Sources {
		seq, identity, isCopy := CopyOf(header, src)
		if !isCopy {
			continue
		}
		if ok {
			return "", at, false
		}
		key, at, ok = OriginKey(src), origin{seq, identity}, true
	}
	return key, at, ok
}

// CopyOf parses a Nats-Stream-Source header, whose fields are "origin sequence filter destination
// subject identity". Older messages have only the first two or five fields. ok is false if the
// header does not name src.
func CopyOf(header string, src *api.StreamSource) (seq uint64, identity string, ok bool) {
	f := strings.Split(header, " ")
	if len(f) < 2 || !speaksOf(f, src) {
		return 0, "", false
	}
	if len(f) > 5 {
		identity = strings.Clone(f[5])
	}
	seq, err := strconv.ParseUint(f[1], 10, 64)
	return seq, identity, err == nil
}

// speaksOf reports whether the fields of a Nats-Stream-Source header match a source.
func speaksOf(f []string, src *api.StreamSource) bool {
	origin, copied := SourceHeader(src)
	return f[0] == origin && (len(f) < 4 || f[2]+" "+f[3] == copied)
}

// EndLoad ends the loading of a backup. last is the last sequence that the original stream had
// assigned, and time is when it did so (Unix nanoseconds, or 0 if unknown). A mirror continues
// after last. A source continues after the messages that it had copied, according to the stream's
// messages or the backup (see Copied and FormerOrigins). The origin's identity is ignored, because
// a restored origin has a new one.
func (s *Stream) EndLoad(last uint64, time int64, copied []string, former map[string]uint64) {
	s.loading = false
	for key, last := range former {
		s.origins.reach(key, max(last, s.origins.known[key].last))
	}
	for key, known := range s.origins.known {
		s.origins.set(key, origin{last: known.last})
	}
	for _, header := range copied {
		s.origins.loadPosition(header)
	}
	if last > s.store.State().LastSeq && last <= maxGivenSeq {
		s.store.SetLast(last, time)
	}
	if m := s.cfg.Mirror; m != nil {
		s.origins.reach(OriginKey(m), s.store.State().LastSeq)
	}
	s.restartAging()
	s.saveHeader()
}
