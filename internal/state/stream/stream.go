// Package stream is the state machine of a stream. It defines what a publish, a purge, a
// configuration change or the passing of time does to the stream's messages. The result depends
// only on the store's contents and the commands; times are passed in as arguments.
package stream

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

// These are the first bytes of a stream's store keys. The keys of consumers begin with other bytes.
const (
	keyHeader    = 's' // headerFormat, JSON of header
	keyDedupe    = 'd' // + id → uvarint sequence, varint time
	keyLastID    = 'l' // id of the last message stored, if it had one
	keyExpiry    = 't' // + expiry (unix ns, 8 bytes big endian) + sequence (8 bytes) → nothing
	keyForever   = 'v' // + sequence (8 bytes): the message never expires
	keySpared    = 'e' // → ttls.spared (8 bytes)
	keyLifetimes = 'n' // → uvarint ttls.keys, ttls.at
	keyOrigin    = 'o' // + origin → uvarint last sequence copied, identity of the origin
	// + a schedule's due time (Unix nanoseconds, 8 bytes) + its sequence (8 bytes) → nothing
	keyPlan = 'a'
	// + sequence of a message with a schedule (8 bytes) → due time (8 bytes), and for some repeats
	// the sequence of their last job (8 bytes)
	keyDue = 'b'
	// + sequence of a message with a zoned schedule (8 bytes) → varint since, zone, 0, pattern
	keyZoned     = 'z'
	keySweep     = 'w' // + number (8 bytes) → JSON of sweep
	keyFastBatch = 'f' // + id → uvarint last sequence, uvarint stream sequence, varint time
)

const headerFormat = 1

// Stream is one stream's state. It belongs to the goroutine that applies entries. Other readers
// must hold a lock that the caller provides.
type Stream struct {
	store     *ApplyStore
	cfg       api.StreamConfig
	created   int64 // Unix nanoseconds
	life      life
	transform *subject.Transform
	// givenUp has the subjects that the last change of the transform has taken away.
	givenUp  []string
	tenantBy *consumer.KeyBy // nil without TenantOption

	schedules schedules
	ids       messageIDs
	ttls      ttls
	origins
	fast   fastBatches
	sweeps sweeps
	// nextAge is no later than the time at which the next message reaches max_age. It is 0 if no
	// message will.
	nextAge int64

	// loading means that a backup is being loaded; see InitLoading.
	loading bool

	// ExactHeaders means that only ASCII white space is trimmed from a header's value. It is
	// replicated state (groupstate.ExactLevel), because older versions also trim other Unicode
	// white space.
	ExactHeaders bool
	// ExemptLetters means that the headers which the server adds to dead letters count for no limit
	// of a message's size. It is replicated state (groupstate.LetterSizeLevel).
	ExemptLetters bool
	// KeepsJobs means that interest retention stores a schedule although no consumer wants it, and
	// that discardsNew applies to a waiting stream. It is replicated state
	// (groupstate.JobsStayLevel).
	KeepsJobs bool
	// SafeQueue turns on the rules for job queues that format 10 has added. It is replicated state
	// (groupstate.SafeQueueLevel).
	SafeQueue bool
	// SafeChanges turns on the rules that format 11 has added. It is replicated state
	// (groupstate.SafeChangeLevel).
	SafeChanges bool

	// StepMost limits how many messages one entry removes, so that no entry takes long to apply. It
	// must be the same on all replicas, so only tests change it.
	StepMost int

	// Interested reports whether a consumer wants a new message. It is called only under interest
	// retention. If it is nil, no consumer does.
	Interested func(literal string, seq uint64) bool
	// Unfinished reports whether a worker has yet to finish a job. It needs SafeQueue.
	Unfinished func(seq uint64) bool
	// IsHeld reports whether a publish holds a delivery of a message.
	IsHeld func(seq uint64) bool
	// Withdraw deletes an unfinished job with a subject unless a worker may have it, and reports
	// whether it has.
	Withdraw func(seq uint64, literal string) bool
	// Dropped, unless nil, is called for a published message that no consumer wants.
	Dropped func(m *msg.Message)

	// Removed is called for each message that is removed other than by Release. The subject in info
	// belongs to the store. Purged is called when all messages below a sequence were removed at
	// once. Both may be nil.
	Removed func(info msg.Info)
	Purged  func(first uint64)

	// Leaving, unless nil, is called before a message expires or a limit removes it, at now (unix
	// ns).
	Leaving func(seq uint64, now int64, why string)

	// ScheduleEnded, unless nil, is called when a message from the schedule by was stored on the
	// subject of the schedule ended, and so ended it.
	ScheduleEnded func(by, ended string)

	directives directives
	keyBuf     []byte
	valueBuf   []byte
}

type header struct {
	Config  api.StreamConfig `json:"config"`
	Created int64            `json:"created"`
	Loading bool             `json:"loading,omitempty"`
	Life    life             `json:"life,omitzero"`
	GivenUp []string         `json:"given_up,omitempty"`
}

// Open loads the stream from store. ok is false if there is none: the next call must be Init.
func Open(store *ApplyStore) (s *Stream, ok bool, err error) {
	s = &Stream{store: store, schedules: schedules{store: store, zoned: map[uint64]*Zoned{}}, ttls: ttls{store: store}, sweeps: sweeps{store: store}, ids: messageIDs{store: store, list: newDedupeIDs()}, StepMost: stepMost}
	if err := s.origins.load(store); err != nil {
		return nil, false, err
	}
	if err := s.fast.load(store); err != nil {
		return nil, false, err
	}
	if err := s.sweeps.load(); err != nil {
		return nil, false, err
	}
	value, ok := store.Get([]byte{keyHeader})
	if !ok {
		return s, false, store.Err()
	}
	if len(value) == 0 || value[0] != headerFormat {
		return nil, false, base.Corruptf("stream header of unknown format")
	}
	var h header
	if err := json.Unmarshal(value[1:], &h); err != nil {
		return nil, false, base.Corruptf("stream header: %w", err)
	}
	s.created, s.loading, s.life, s.givenUp = h.Created, h.Loading, h.Life, h.GivenUp
	if err := s.setConfig(h.Config); err != nil {
		return nil, false, base.Corruptf("stream header: %w", err)
	}
	if err := s.ids.load(); err != nil {
		return nil, false, err
	}
	s.restartAging()
	if err := s.schedules.load(); err != nil {
		return nil, false, err
	}
	if err := s.ttls.load(); err != nil {
		return nil, false, err
	}
	s.ttls.next, _ = nextDue(s.store, keyExpiry, 0)
	return s, true, store.Err()
}

// Init creates the stream. cfg must have passed Check.
func (s *Stream) Init(cfg api.StreamConfig, created int64) {
	base.Assert(s.created == 0, "stream %q made twice", cfg.Name)
	s.created = created
	s.store.Fail(s.setConfig(cfg))
	if cfg.FirstSeq > 1 {
		s.store.SetLast(cfg.FirstSeq-1, 0)
	}
	s.saveHeader()
}

func (s *Stream) setConfig(cfg api.StreamConfig) error {
	s.cfg, s.transform, s.ids.window = cfg, nil, cfg.Duplicates
	s.tenantBy = tenantsOf(&cfg)
	s.origins.configure(&s.cfg)
	if t := cfg.SubjectTransform; t != nil {
		transform, err := subject.NewTransform(t.Source, t.Destination)
		if err != nil {
			return err
		}
		s.transform = transform
	}
	return nil
}

func (s *Stream) restartAging() {
	s.nextAge = base.After(s.agesFrom(s.store.State().FirstTime), s.cfg.MaxAge)
}

func (s *Stream) saveHeader() {
	doc := base.JSON(header{s.cfg, s.created, s.loading, s.life, s.givenUp})
	s.store.Set([]byte{keyHeader}, append([]byte{headerFormat}, doc...))
}

// Config returns the applied configuration, which the caller must not change.
func (s *Stream) Config() *api.StreamConfig { return &s.cfg }

// Created returns when the stream was created.
func (s *Stream) Created() time.Time { return time.Unix(0, s.created).UTC() }

// Update puts cfg, which has passed CheckUpdate, in force, and removes messages beyond the new
// limits.
func (s *Stream) Update(cfg api.StreamConfig) {
	old, hadTenants := s.cfg, s.HasTenants()
	s.store.Fail(s.setConfig(cfg))
	if hadTenants && !s.HasTenants() {
		s.origins.reach(tenantsKey, s.store.State().LastSeq)
	}
	s.origins.goOn(&old, &cfg)
	s.noteGivenUp(&old)
	s.restartAging()
	s.saveHeader()
	if !cfg.AllowBatched {
		s.fast.dropAll()
	}
	s.backfillFrom(&old, &cfg)
	if cfg.MaxMsgsPer > 0 && (old.MaxMsgsPer <= 0 || cfg.MaxMsgsPer < old.MaxMsgsPer) {
		s.enforcePerSubjectEverywhere()
	}
	s.enforceLimits()
}

// Flush writes the state that changes with nearly every message. Call it at the end of each entry.
func (s *Stream) Flush() {
	s.origins.flush(s.store)
	s.fast.flush(s.store)
	s.ttls.flush()
	if s.schedules.shrank {
		s.schedules.findNext(timed{s.schedules.next, s.schedules.nextSeq})
	}
	s.ids.flush()
}

// Hash returns a hash of the state that the stream keeps in addition to its messages.
func (s *Stream) Hash() uint64 {
	h := fnv.New64a()
	h.Write(base.JSON(header{s.cfg, s.created, s.loading, s.life, s.givenUp}))
	h.Write([]byte(s.ids.last))
	fmt.Fprint(h, s.ttls.spared, s.ttls.keys, s.ttls.at, s.schedules.active, s.schedules.next)
	for _, seq := range slices.Sorted(maps.Keys(s.schedules.zoned)) {
		fmt.Fprint(h, *s.schedules.zoned[seq])
	}
	for _, key := range slices.Sorted(maps.Keys(s.origins.known)) {
		known := s.origins.known[key]
		s.valueBuf = appendUint64(append(s.valueBuf[:0], key...), known.last)
		h.Write(append(s.valueBuf, known.identity...))
	}
	for id, used := range s.ids.list.all() {
		s.valueBuf = appendUint64(appendUint64(append(s.valueBuf[:0], id...), uint64(used.time)), used.seq)
		h.Write(s.valueBuf)
	}
	s.fast.hash(h)
	s.sweeps.hash(h)
	return h.Sum64()
}
