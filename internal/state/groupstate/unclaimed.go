package groupstate

import (
	"encoding/binary"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// keyUnclaimed is the key of Unclaimed. No key of a stream or of a consumer begins with this byte.
var keyUnclaimed = []byte{'U'}

// Unclaimed is stored in format 2 only if it has Ended or Schedules.
const unclaimedFormat, fineUnclaimedFormat = 1, 2

// Unclaimed describes the messages that a work queue or a stream with interest retention has
// dropped for lack of a consumer.
type Unclaimed struct {
	Dropped consumer.Tally
	// Missing names the consumer that the stream lacks, or is empty. It was the last consumer, or a
	// durable one that was Inactive: deleted by its inactive threshold.
	Missing  string
	Inactive bool
	Filter   subject.Filter // of the missing consumer
	// Ended is set if a stream with limits misses a consumer.
	Ended Ended
	// Schedules counts the schedules that the limits of any stream have deleted before they were
	// due.
	Schedules consumer.Tally

	dirty bool
}

// Ended describes a durable consumer that its inactive threshold has deleted.
type Ended struct {
	Time        int64         // Unix nanoseconds
	Unprocessed uint64        // the sequence from which it had work left
	MaxWait     time.Duration // see consumer.Alarms
}

// IsAwaited reports whether the messages of the consumer are still expected to be processed. After
// a day beyond their deadline, it is taken to be gone on purpose.
func (e Ended) IsAwaited(now int64) bool {
	return e.MaxWait > 0 && now < base.After(base.After(e.Time, e.MaxWait), 24*time.Hour)
}

// Unclaimed returns what the stream has dropped for lack of a consumer.
func (m *Machine) Unclaimed() Unclaimed { return m.unclaimed }

// NeedsConsumers reports whether a stream keeps its messages only for its consumers.
func NeedsConsumers(cfg *api.StreamConfig) bool {
	return cfg.Retention != api.LimitsRetention && !stream.HoldsValues(cfg.Name)
}

func (m *Machine) countsUnclaimed() bool {
	return m.level >= LossesLevel && NeedsConsumers(m.stream.Config())
}

// dropped is called for a new message that no consumer wants. Consumers may leave out subjects on
// purpose, so beside other consumers only the subjects of a missing one count.
func (m *Machine) dropped(message *msg.Message) {
	if u := &m.unclaimed; len(m.byID) == 0 || u.Inactive && u.Filter.Match(message.Subject) {
		m.countUnclaimed(message.Subject, consumer.Tally{N: 1, Seq: message.Seq, Time: message.Time})
	}
}

// countUnclaimed counts a message that has gone away, unless a consumer's filter matches it.
func (m *Machine) countUnclaimed(literal string, message consumer.Tally) {
	if m.countsUnclaimed() && !m.index.HasInterest(literal) {
		m.countDropped(message)
	}
}

func (m *Machine) countDropped(messages consumer.Tally) {
	m.unclaimed.Dropped.Add(messages)
	m.unclaimed.dirty = true
}

// noteMissing is called after a consumer was deleted, and the given number of messages with it. A
// client that deletes a consumer gives up these messages on purpose.
func (m *Machine) noteMissing(c *consumer.Consumer, cmd *ConsumerDelete, released uint64) {
	inactive := cmd.Epoch != 0
	isMissed := len(m.byID) == 0 || inactive && c.Config.Durable != ""
	alarms, _ := consumer.Alarms{MaySkip: consumer.IsWatcher(c.Config)}.With(consumer.DeclaredOf(c.Config))
	if !isMissed || !consumer.IsUsers(c.Config) || alarms.MaySkip {
		return
	}
	if !m.countsUnclaimed() {
		if inactive && c.Config.Durable != "" {
			m.noteEnded(c, cmd.Time)
		}
		return
	}
	u := &m.unclaimed
	u.Missing, u.Inactive, u.Filter, u.Ended, u.dirty = c.Name, inactive, c.Filter, Ended{}, true
	if inactive && released > 0 {
		state := m.store.State()
		m.countDropped(consumer.Tally{N: released, Seq: state.LastSeq, Time: max(cmd.Time, state.LastTime)})
	}
	if inactive && m.release != nil {
		m.release.Unclaimed = true
		m.keepRelease(m.release)
	}
}

// noteEnded is noteMissing for a stream with limits.
func (m *Machine) noteEnded(c *consumer.Consumer, now int64) {
	cfg, u := m.stream.Config(), &m.unclaimed
	alarms, _ := consumer.Alarms{}.With(consumer.DeclaredOfStream(cfg))
	alarms, _ = alarms.With(consumer.DeclaredOf(c.Config))
	if m.level < FineLossesLevel || stream.HoldsValues(cfg.Name) || (alarms.MaxWait == 0 && u.Ended.IsAwaited(now)) {
		return
	}
	u.Missing, u.Inactive, u.Filter, u.dirty = c.Name, true, c.Filter, true
	u.Ended = Ended{now, c.FirstUnprocessed(), alarms.MaxWait}
}

// noteReturn is called for a new consumer, which may take the place of the missing one.
func (m *Machine) noteReturn(c *consumer.Consumer) {
	u := &m.unclaimed
	if u.Missing != "" && !consumer.IsWatcher(c.Config) && (c.Name == u.Missing || slices.Equal(c.Filter.Subjects(), u.Filter.Subjects())) {
		*u = Unclaimed{Dropped: u.Dropped, Schedules: u.Schedules, dirty: true}
	}
}

func (u *Unclaimed) encode() []byte {
	inactive := uint64(0)
	if u.Inactive {
		inactive = 1
	}
	value := binary.AppendUvarint(base.AppendBlock(u.Dropped.Append([]byte{unclaimedFormat}), u.Missing), inactive)
	if u.Ended != (Ended{}) || u.Schedules.N > 0 {
		value[0] = fineUnclaimedFormat
		value = binary.AppendVarint(u.Schedules.Append(value), u.Ended.Time)
		value = binary.AppendVarint(binary.AppendUvarint(value, u.Ended.Unprocessed), int64(u.Ended.MaxWait))
	}
	for _, pattern := range u.Filter.Subjects() {
		value = base.AppendBlock(value, pattern)
	}
	return value
}

func (m *Machine) flushUnclaimed() {
	if m.unclaimed.dirty {
		m.unclaimed.dirty = false
		m.store.Set(keyUnclaimed, m.unclaimed.encode())
	}
}

func (m *Machine) loadUnclaimed() error {
	value, ok := m.store.Get(keyUnclaimed)
	if !ok {
		return nil
	}
	r := base.Decoder{Rest: value}
	format := r.Byte()
	m.unclaimed = Unclaimed{Dropped: consumer.DecodeTally(&r), Missing: string(r.Block()), Inactive: r.Uvarint() != 0}
	if format == fineUnclaimedFormat {
		m.unclaimed.Schedules = consumer.DecodeTally(&r)
		m.unclaimed.Ended = Ended{r.Varint(), r.Uvarint(), time.Duration(r.Varint())}
	}
	var patterns []string
	for len(r.Rest) > 0 && !r.Bad {
		patterns = append(patterns, string(r.Block()))
	}
	if format < unclaimedFormat || format > fineUnclaimedFormat || !r.Done() || slices.ContainsFunc(patterns, func(p string) bool { return !subject.Valid(p) }) {
		return base.Corruptf("count of dropped messages does not decode")
	}
	m.unclaimed.Filter = subject.NewFilter(patterns...)
	return nil
}
