package groupstate

import (
	"encoding/binary"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// keyUnclaimed is the key of Unclaimed. No key of a stream or of a consumer begins with this byte.
var keyUnclaimed = []byte{'U'}

const unclaimedFormat = 1

// Unclaimed describes the messages that a work queue or a stream with interest retention has
// dropped for lack of a consumer.
type Unclaimed struct {
	Dropped consumer.Tally
	// Missing names the consumer that the stream lacks, or is empty. It was the last consumer, or a
	// durable one that was Inactive: deleted by its inactive threshold.
	Missing  string
	Inactive bool

	filter subject.Filter // of the missing consumer
	dirty  bool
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
	if u := &m.unclaimed; len(m.byID) == 0 || u.Inactive && u.filter.Match(message.Subject) {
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
	alarms, _ := consumer.Alarms{MaySkip: consumer.IsWatcher(c.Config)}.With(c.Config.Metadata)
	if !isMissed || !m.countsUnclaimed() || !counts(c.Config) || alarms.MaySkip {
		return
	}
	u := &m.unclaimed
	u.Missing, u.Inactive, u.filter, u.dirty = c.Name, inactive, c.Filter, true
	if inactive && released > 0 {
		state := m.store.State()
		m.countDropped(consumer.Tally{N: released, Seq: state.LastSeq, Time: max(cmd.Time, state.LastTime)})
	}
	if inactive && m.release != nil {
		m.release.Unclaimed = true
		m.keepRelease(m.release)
	}
}

// noteReturn is called for a new consumer, which may take the place of the missing one.
func (m *Machine) noteReturn(c *consumer.Consumer) {
	u := &m.unclaimed
	if u.Missing != "" && !consumer.IsWatcher(c.Config) && (c.Name == u.Missing || slices.Equal(c.Filter.Subjects(), u.filter.Subjects())) {
		*u = Unclaimed{Dropped: u.Dropped, dirty: true}
	}
}

func (u *Unclaimed) encode() []byte {
	inactive := uint64(0)
	if u.Inactive {
		inactive = 1
	}
	value := binary.AppendUvarint(base.AppendBlock(u.Dropped.Append([]byte{unclaimedFormat}), u.Missing), inactive)
	for _, pattern := range u.filter.Subjects() {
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
	var patterns []string
	for len(r.Rest) > 0 && !r.Bad {
		patterns = append(patterns, string(r.Block()))
	}
	if format != unclaimedFormat || !r.Done() || slices.ContainsFunc(patterns, func(p string) bool { return !subject.Valid(p) }) {
		return base.Corruptf("count of dropped messages does not decode")
	}
	m.unclaimed.filter = subject.NewFilter(patterns...)
	return nil
}
