package consumer

import (
	"encoding/binary"
	"encoding/json"
	"hash/fnv"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
)

// Keys is the replicated key space. Its methods copy their arguments.
type Keys interface {
	Set(key, value []byte)
	Unset(key []byte)
	base.Scanner
}

// These are the first bytes of a consumer's store keys. The consumer's ID follows (8 bytes, big
// endian).
const (
	keyConfig  = 'c' // configFormat, JSON of definition
	keyState   = 'h' // stateFormat, varints of state
	keyPending = 'p' // + base of the chunk (8 bytes) → appendChunk
	keyAbandon = 'g' // like keyPending, for abandoned messages
	keyWaiting = 'k' // + narrow Key → WaitingKey, or + number of a page (4 bytes) → its wide WaitingKeys
	keyHold    = 'x' // + stream sequence (8 bytes) → Holder
	keyDead    = 'j' // + stream sequence (8 bytes) → Dead
	keyFailed  = 'i' // + stream sequence (8 bytes) → its last Attempts
	keyCopy    = 'm' // + stream sequence (8 bytes) → a message that left the stream before its letter was stored
	keyLosses  = 'L' // → losses.encode
)

const (
	configFormat = 1
	stateFormat  = 1 // a state without a pin
	pinnedFormat = 2 // a state with a pin
	// reservedFormat is added to either format if the state ends with Reserved.
	reservedFormat = 2
	// totalsFormat is added to any of these if Totals follow.
	totalsFormat = 4
)

type definition struct {
	Config         api.ConsumerConfig `json:"config"`
	Created        int64              `json:"created"`
	LastPerSubject uint64             `json:"last_per_subject,omitempty"`
	GivenBefore    uint64             `json:"given_before,omitempty"`
	Refiltered     uint64             `json:"refiltered,omitempty"`
	// Options means that the metadata keys with OptionPrefix are in force. In consumers that 0.1.0
	// has created, they are the user's keys.
	Options bool     `json:"options,omitempty"`
	Classes []string `json:"classes,omitempty"` // Options.Classes
}

func (c *Consumer) definition() definition {
	return definition{*c.Config, c.Created.UnixNano(), c.LastPerSubject, c.GivenBefore, c.Refiltered, c.Options != nil, c.Classes()}
}

// Classes returns Options.Classes, or nil if the consumer has no options.
func (c *Consumer) Classes() []string {
	if c.Options == nil {
		return nil
	}
	return c.Options.Classes
}

func (c *Consumer) key(kind byte) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 17), kind), c.ID)
}

// SaveConfig writes the part of the consumer that only API requests change.
func (c *Consumer) SaveConfig(keys Keys) {
	keys.Set(c.key(keyConfig), append([]byte{configFormat}, base.JSON(c.definition())...))
}

// Flush writes the state that has changed since the last Flush.
func (c *Consumer) Flush(keys Keys) {
	c.flushSet(keys, keyPending, &c.pending)
	if c.abandoned != nil {
		c.flushSet(keys, keyAbandon, c.abandoned)
		if c.abandoned.n == 0 {
			c.abandoned = nil
		}
	}
	if c.order != nil {
		c.order.flush(c.key(keyWaiting), keys)
	}
	if len(c.holds.dirty) > 0 {
		c.holds.flush(c.key(keyHold), keys)
	}
	if len(c.dead.dirty) > 0 {
		c.flushDead(keys)
	}
	if len(c.attempts.dirty) > 0 {
		c.attempts.flush(c.key(keyFailed), keys)
	}
	if c.lost != nil && c.lost.dirty {
		c.flushLosses(keys)
	}
	if c.headerDirty {
		c.headerDirty = false
		keys.Set(c.key(keyState), c.state.encode())
	}
}

func (c *Consumer) flushSet(keys Keys, kind byte, set *pendingSet) {
	set.flush(func(b uint64, entries []Pending) {
		key := binary.BigEndian.AppendUint64(c.key(kind), b)
		if entries == nil {
			keys.Unset(key)
			return
		}
		value := appendChunk(make([]byte, 0, (len(entries)+1)*pendingSize), b, entries)
		if c.order != nil && kind == keyPending {
			value = appendKeys(value, entries)
		}
		keys.Set(key, value)
	})
}

// eraseSet removes the keys of a set.
func (c *Consumer) eraseSet(keys Keys, kind byte, set *pendingSet) {
	c.flushSet(keys, kind, set)
	for _, chunk := range set.chunks {
		set.shared.drop(chunk.base)
		keys.Unset(binary.BigEndian.AppendUint64(c.key(kind), chunk.base))
	}
}

// Erase removes every key of the consumer.
func (c *Consumer) Erase(keys Keys) {
	c.eraseSet(keys, keyPending, &c.pending)
	if c.abandoned != nil {
		c.eraseSet(keys, keyAbandon, c.abandoned)
	}
	if c.order != nil {
		c.order.erase(c.key(keyWaiting), keys)
	}
	c.holds.erase(c.key(keyHold), keys)
	c.eraseDead(keys)
	c.attempts.erase(c.key(keyFailed), keys)
	if c.lost != nil {
		keys.Unset(c.key(keyLosses))
	}
	keys.Unset(c.key(keyState))
	keys.Unset(c.key(keyConfig))
}

func (s *state) encode() []byte {
	format := byte(stateFormat)
	if s.Pin != nil {
		format = pinnedFormat
	}
	if s.Reserved > 0 {
		format += reservedFormat
	}
	if s.Totals != (Totals{}) {
		format += totalsFormat
	}
	return s.append([]byte{format})
}

func (s *state) append(dst []byte) []byte {
	for _, v := range []uint64{s.Delivered.Consumer, s.Delivered.Stream, s.AckFloor.Consumer, s.AckFloor.Stream,
		s.Skipped, uint64(s.Runner), s.Epoch, s.Ticket} {
		dst = binary.AppendUvarint(dst, v)
	}
	dst = binary.AppendVarint(dst, s.LastDelivered)
	dst = binary.AppendVarint(dst, s.LastAcked)
	if p := s.Pin; p != nil {
		dst = base.AppendBlock(base.AppendBlock(dst, p.Group), p.ID)
		dst = binary.AppendVarint(dst, p.Since)
	}
	if s.Reserved > 0 {
		dst = binary.AppendUvarint(dst, s.Reserved)
	}
	if s.Totals != (Totals{}) {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, s.Totals.Done), s.Totals.Dead)
	}
	return dst
}

func decodeState(value []byte) (s state, ok bool) {
	r := base.Decoder{Rest: value}
	format := r.Byte()
	hasTotals := format > totalsFormat
	if hasTotals {
		format -= totalsFormat
	}
	reserved := format > pinnedFormat
	if reserved {
		format -= reservedFormat
	}
	if format != stateFormat && format != pinnedFormat {
		return s, false
	}
	s.Delivered = Pair{r.Uvarint(), r.Uvarint()}
	s.AckFloor = Pair{r.Uvarint(), r.Uvarint()}
	s.Skipped = r.Uvarint()
	s.Runner = base.ReplicaID(r.Uvarint())
	s.Epoch, s.Ticket = r.Uvarint(), r.Uvarint()
	s.LastDelivered, s.LastAcked = r.Varint(), r.Varint()
	if format == pinnedFormat {
		s.Pin = &Pin{string(r.Block()), string(r.Block()), r.Varint()}
	}
	if reserved {
		s.Reserved = r.Uvarint()
	}
	if hasTotals {
		s.Totals = Totals{Done: r.Uvarint(), Dead: r.Uvarint()}
	}
	return s, r.Done()
}

// Load reads all consumers from keys, in order of ID. spans is shared by all consumers of the
// stream.
func Load(keys base.Scanner, spans *Spans) ([]*Consumer, error) {
	l := loader{spans: spans, byID: map[uint64]*Consumer{}}
	for _, step := range []struct {
		kind byte
		read func(c *Consumer, rest, value []byte) error
	}{{keyConfig, nil}, {keyState, l.state}, {keyPending, l.pending}, {keyAbandon, l.abandoned}, {keyWaiting, l.waiting}, {keyHold, l.hold}, {keyDead, l.dead}, {keyFailed, l.attempts}, {keyLosses, l.losses}} {
		if err := base.Scan(keys, []byte{step.kind}, func(key, value []byte) error { return l.one(key, value, step.read) }); err != nil {
			return nil, err
		}
	}
	return l.list, nil
}

type loader struct {
	spans *Spans
	list  []*Consumer
	byID  map[uint64]*Consumer
}

func (l *loader) one(key, value []byte, read func(*Consumer, []byte, []byte) error) error {
	if len(key) < 9 {
		return base.Corruptf("consumer key %q", key)
	}
	id := binary.BigEndian.Uint64(key[1:])
	if read == nil {
		return l.config(id, value)
	}
	c := l.byID[id]
	if c == nil {
		return base.Corruptf("key %q is of no consumer", key)
	}
	return read(c, key[9:], value)
}

func (l *loader) config(id uint64, value []byte) error {
	if len(value) == 0 || value[0] != configFormat {
		return base.Corruptf("consumer %d: configuration of unknown format", id)
	}
	var d definition
	if err := json.Unmarshal(value[1:], &d); err != nil {
		return base.Corruptf("consumer %d: configuration: %w", id, err)
	}
	for _, f := range d.Config.Filters() {
		if !subject.Valid(f) {
			return base.Corruptf("consumer %d: filter %q", id, f)
		}
	}
	c := &Consumer{ID: id, Created: time.Unix(0, d.Created).UTC(), LastPerSubject: d.LastPerSubject, GivenBefore: d.GivenBefore,
		Refiltered: d.Refiltered, pending: pendingSet{shared: l.spans}}
	d.Config.Metadata = shareMetadata(d.Config.Metadata)
	c.setConfig(d.Config)
	if d.Options {
		options, bad := ParseOptions(&d.Config)
		if bad != nil {
			return base.Corruptf("consumer %d: %w", id, bad)
		}
		if options != nil {
			options.ResumeClasses(d.Classes)
		}
		c.SetOptions(options)
	}
	l.list = append(l.list, c)
	l.byID[id] = c
	return nil
}

func (l *loader) state(c *Consumer, _, value []byte) error {
	s, ok := decodeState(value)
	if !ok {
		return base.Corruptf("consumer %d: state of %d bytes", c.ID, len(value))
	}
	c.state = s
	return nil
}

func (l *loader) pending(c *Consumer, rest, value []byte) error {
	ch, err := l.chunk(c, &c.pending, rest, value, c.keySize())
	if err != nil {
		return err
	}
	for _, p := range ch.entries {
		if p.Deliveries > 1 {
			c.redelivered++
		}
		if p.Resting {
			c.resting++
		}
	}
	return nil
}

func (l *loader) abandoned(c *Consumer, rest, value []byte) error {
	if c.abandoned == nil {
		c.abandoned = &pendingSet{shared: l.spans}
	}
	_, err := l.chunk(c, c.abandoned, rest, value, noKeys)
	return err
}

func (l *loader) chunk(c *Consumer, set *pendingSet, rest, value []byte, keys keySize) (*chunk, error) {
	if len(rest) != 8 {
		return nil, base.Corruptf("consumer %d: key of a pending chunk", c.ID)
	}
	ch, err := decodeChunk(binary.BigEndian.Uint64(rest), value, keys)
	if err != nil {
		return nil, base.Corruptf("consumer %d: %w", c.ID, err)
	}
	set.chunks = append(set.chunks, ch)
	l.spans.add(ch.base)
	set.n += len(ch.entries)
	return ch, nil
}

func (l *loader) waiting(c *Consumer, rest, value []byte) error {
	if c.order == nil || !c.order.load(c.keySize(), rest, value) {
		return base.Corruptf("consumer %d: waiting keys of %d bytes", c.ID, len(value))
	}
	return nil
}

func (l *loader) hold(c *Consumer, rest, value []byte) error {
	return c.holds.load(rest, value, func(r *base.Decoder) mark { return DecodeHolder(r) })
}

func (l *loader) dead(c *Consumer, rest, value []byte) error {
	return c.dead.load(rest, value, func(r *base.Decoder) mark { return decodeDead(r) })
}

func (l *loader) attempts(c *Consumer, rest, value []byte) error {
	return c.attempts.load(rest, value, func(r *base.Decoder) mark {
		decodeAttempts(r)
		return attempts(value)
	})
}

// Hash returns a hash of the state.
func (c *Consumer) Hash() uint64 {
	h := fnv.New64a()
	h.Write(base.JSON(c.definition()))
	buf := c.state.append(nil)
	add := func(p Pending) bool {
		buf = appendChunk(buf, chunkBase(p.Seq), []Pending{p})
		if p.Key != NoKey {
			buf = appendKeys(buf, []Pending{p})
		}
		return true
	}
	c.pending.ascend(0, add)
	if c.order != nil {
		buf = c.order.appendTo(buf)
	}
	if c.abandoned != nil && c.abandoned.n > 0 {
		buf = append(buf, keyAbandon)
		c.abandoned.ascend(0, add)
	}
	h.Write(c.attempts.appendTo(c.dead.appendTo(c.holds.appendTo(buf, keyHold), keyDead), keyFailed))
	h.Write(c.lost.encode())
	return h.Sum64()
}
