package groupstate

import (
	"cmp"
	"slices"
	"unsafe"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// through is called when the consumer c has finished with a message. Under interest and work queue
// retention, it deletes the message unless another consumer needs it.
func (m *Machine) through(c *consumer.Consumer, seq uint64) {
	retention := m.stream.Config().Retention
	switch {
	case retention == api.LimitsRetention:
		return
	case retention == api.InterestRetention || m.IsCopied():
		if m.wantedByOthers(c, seq) {
			m.noteDone(c, seq)
			return
		}
	}
	if !m.finishesSchedules(c) && m.keepsSchedule(seq) {
		return
	}
	if m.forgetDone(seq) || consumer.IsUsers(c.Config) || m.leavesToCopy(c, seq) {
		m.removeUnwanted(seq)
	}
}

// removeUnwanted removes a message that no consumer needs, after forgetDone.
func (m *Machine) removeUnwanted(seq uint64) {
	info, ok := m.stream.Release(seq)
	// A consumer may still wait for the message's ack only if filters have changed: it received the
	// message under earlier filters, or shares the message with a consumer that did.
	if ok && len(m.refiltered) > 0 {
		m.removed(info)
	}
}

// IsCopied reports whether mirrors or sources read the stream. In a work queue, only their
// consumers can share messages with other consumers.
func (m *Machine) IsCopied() bool { return len(m.byID) > m.counted }

// RemovesAcked reports whether the entry that acknowledges a message also removes it. It is false
// from SafeChangeLevel on, where no runner needs to know. compat(0.10.0)
func (m *Machine) RemovesAcked() bool {
	return m.level < SafeChangeLevel && m.stream.Config().Retention == api.WorkQueueRetention && !m.IsCopied()
}

func (m *Machine) wantedByOthers(c *consumer.Consumer, seq uint64) bool {
	if len(m.byID) == 1 {
		return false
	}
	info, ok := m.store.Info(seq)
	if !ok {
		return true // the message is already gone
	}
	if seq <= c.Refiltered && m.goesBack(c) { // the job is finished for the subject's next worker, too
		isCopyBehind := func(other *consumer.Consumer) bool { return !Acknowledges(other) && m.needs(other, info.Subject, seq) }
		return slices.ContainsFunc(m.Matching(info.Subject).Plain, isCopyBehind)
	}
	return m.needed(info.Subject, seq, c)
}

// wanted reports whether any consumer is interested in a new message.
func (m *Machine) wanted(literal string, seq uint64) bool {
	return m.index.HasInterest(literal) && (seq > m.furthest || m.needed(literal, seq, nil))
}

// needed reports whether a consumer other than except still has to deliver a message or is waiting
// for its ack.
func (m *Machine) needed(literal string, seq uint64, except *consumer.Consumer) bool {
	for _, c := range m.Matching(literal).Plain {
		if c != except && m.needs(c, literal, seq) {
			return true
		}
	}
	return false
}

// needs reports whether a consumer whose filter matches a message still has to deliver it or is
// waiting for its ack.
func (m *Machine) needs(c *consumer.Consumer, literal string, seq uint64) bool {
	isAhead := c.Needs(seq) || (c.MayWait(seq) && c.Waits(seq, m.keyOf(c, literal, seq)))
	return isAhead && !m.leavesOutDone(c, seq)
}

// keyOf returns the key of a stored message for a consumer that has keys.
func (m *Machine) keyOf(c *consumer.Consumer, literal string, seq uint64) consumer.Key {
	var stored msg.Message
	if c.Options.HasKeyInHeader() {
		m.store.Load(seq, &stored)
	}
	return c.Options.KeyOf(literal, stored.Header)
}

// finished reports whether a message should be deleted because no consumer needs it any more. In a
// work queue, a consumer must also have processed the message. Copying it to a mirror or source
// does not count, nor does skipping it under earlier filters.
func (m *Machine) finished(literal string, seq uint64) bool {
	worked := m.stream.Config().Retention == api.InterestRetention
	for _, c := range m.Matching(literal).Plain {
		if m.needs(c, literal, seq) {
			return false
		}
		worked = worked || (consumer.IsUsers(c.Config) && seq > c.Refiltered)
	}
	if m.marksDone(seq) {
		worked = m.isDone(seq)
	}
	return (worked || m.isGivenToCopy(literal, seq)) && !m.keepsSchedule(seq)
}

// Matching returns the consumers whose filters match a subject. It does not keep literal, which may
// therefore point into Effects.Stored. Any goroutine may call it at any time.
func (m *Machine) Matching(literal string) *subject.Result[*consumer.Consumer] {
	return m.index.MatchBytes(unsafe.Slice(unsafe.StringData(literal), len(literal)))
}

// removed is called when one message was removed other than by acks. Consumers stop waiting for its
// ack.
func (m *Machine) removed(info msg.Info) {
	m.forgetDone(info.Seq)
	if m.out.Expired && !m.out.Trimmed {
		m.noteExpired(info.Subject)
	}
	if info.Seq == m.evicting.message.Seq {
		m.countEviction(info)
	}
	if !m.spans.Used(info.Seq) {
		return
	}
	for _, c := range m.Matching(info.Subject).Plain {
		m.lose(c, info.Seq)
	}
	for _, c := range m.refiltered {
		if info.Seq <= c.Refiltered {
			m.lose(c, info.Seq)
		}
	}
}

// noteExpired lists the consumers that an expired message may concern. If the list gets longer than
// the list of all consumers, Trimmed replaces it.
func (m *Machine) noteExpired(literal string) {
	m.out.Affected = append(m.out.Affected, m.Matching(literal).Plain...)
	m.out.Affected = append(m.out.Affected, m.refiltered...)
	if len(m.out.Affected) > len(m.byID) {
		m.out.Affected, m.out.Trimmed = m.out.Affected[:0], true
	}
}

// lose ends a consumer's wait for the ack of a deleted message.
func (m *Machine) lose(c *consumer.Consumer, seq uint64) {
	if e := &m.evicting.message; seq == e.Seq && c.Evicted(seq, e.Time) {
		m.flushLater(c)
	}
	m.noteBlocking(c, seq, seq)
	if c.Removed(seq) {
		m.touch(c)
		m.out.Lost = append(m.out.Lost, Lost{Consumer: c, Seq: seq})
	}
}

func (m *Machine) noteBlocking(c *consumer.Consumer, first, last uint64) {
	for _, p := range c.BlockingJobs(first, last) {
		m.out.Blocking = append(m.out.Blocking, BlockingJob{c, p})
	}
}

// leaving is called when a message is about to leave the stream at the time now. It stores a copy
// for each consumer that has to send a dead letter for the message.
func (m *Machine) leaving(seq uint64, now int64, why string) {
	m.noteLeaving(seq, now, why)
	if len(m.lettered) == 0 || !m.spans.Used(seq) {
		return
	}
	if why == stream.Superseded { // dead letters have one reason for all limits
		why = stream.Evicted
	}
	var message []byte
	for _, c := range m.lettered {
		if !c.KeepsCopy(seq) {
			continue
		}
		if message == nil {
			var stored msg.Message
			if !m.store.Load(seq, &stored) {
				return
			}
			message = AppendMessage(nil, stored.Subject, stored.Header, stored.Data)
		}
		c.Leave(seq, consumer.Dead{Time: now, Reason: why}, message, m.store)
		m.touch(c)
		m.out.Lost = append(m.out.Lost, Lost{Consumer: c, Seq: seq, GivenUp: true})
	}
}

// CopyFor returns a consumer's copy of a message that has left the stream and still needs a dead
// letter. It reads the store, so the caller must exclude Apply and commits.
func (m *Machine) CopyFor(c *consumer.Consumer, seq uint64) (found msg.Message, ok bool, err error) {
	value, ok, err := m.store.Store.Get(c.CopyKey(seq))
	if err != nil || !ok {
		return found, false, err
	}
	r := base.Decoder{Rest: value}
	p := decodePub(&r)
	if !r.Done() {
		return found, false, base.Corruptf("copy of message %d does not decode", seq)
	}
	return msg.Message{Seq: seq, Subject: p.Subject, Header: p.Header, Data: p.Data}, true, nil
}

// purged is called when all messages below first were removed.
func (m *Machine) purged(first uint64) {
	m.out.Trimmed = true
	m.forgetDoneBelow(first)
	var moved []*consumer.Consumer
	for _, c := range m.byID {
		for _, seq := range c.LostByPurge(first) {
			m.out.Lost = append(m.out.Lost, Lost{Consumer: c, Seq: seq})
		}
		m.noteBlocking(c, 0, max(first, 1)-1)
		if c.Purged(first) {
			moved = append(moved, c)
		}
	}
	// The shares in the ledger depend on the order in which consumers move.
	slices.SortFunc(moved, func(a, b *consumer.Consumer) int { return cmp.Compare(a.ID, b.ID) })
	for _, c := range moved {
		m.touch(c)
	}
}

func filterPatterns(c *consumer.Consumer) []string {
	if filters := c.Filter.Subjects(); len(filters) > 0 {
		return filters
	}
	return everything
}

var everything = []string{">"}

func (m *Machine) link(c *consumer.Consumer) {
	m.byName[c.Name], m.byID[c.ID] = c, c
	m.furthest = max(m.furthest, c.Delivered.Stream)
	followLevel(c, m.level)
	m.noteHolding(c)
	m.linkFilters(c)
}

func (m *Machine) linkFilters(c *consumer.Consumer) {
	if consumer.IsUsers(c.Config) {
		m.counted++
	}
	if c.Config.Direct {
		m.direct++
	}
	if c.HasLetters() {
		m.lettered = append(m.lettered, c)
	}
	if c.Refiltered > 0 {
		m.refiltered = append(m.refiltered, c)
	}
	for _, pattern := range filterPatterns(c) {
		m.index.Insert(pattern, "", c)
	}
	if m.ledger != nil {
		m.ledger.Add(c)
	}
}

func (m *Machine) unlink(c *consumer.Consumer) {
	delete(m.byName, c.Name)
	delete(m.byID, c.ID)
	delete(m.holding, c.ID)
	m.unlinkFilters(c)
	m.unlinked++
	if m.unlinked%tidyAfter == 0 {
		m.index.Tidy()
	}
}

// tidyAfter is how many consumers are deleted before their memory is released.
const tidyAfter = 64

func (m *Machine) unlinkFilters(c *consumer.Consumer) {
	if consumer.IsUsers(c.Config) {
		m.counted--
	}
	if c.Config.Direct {
		m.direct--
	}
	isIt := func(other *consumer.Consumer) bool { return other == c }
	m.refiltered, m.lettered = slices.DeleteFunc(m.refiltered, isIt), slices.DeleteFunc(m.lettered, isIt)
	for _, pattern := range filterPatterns(c) {
		m.index.Remove(pattern, "", c)
	}
	if m.ledger != nil {
		m.ledger.Remove(c)
	}
}
