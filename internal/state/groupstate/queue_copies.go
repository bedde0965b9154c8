package groupstate

import (
	"bytes"
	"encoding/binary"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// queueCopies keeps the mirrors and sources of a work queue from taking its jobs in silence, from
// JobsStayLevel on. A message leaves the queue when a copy has it and no consumer needs it. That
// has two flaws if the copy is an archive:
//
//   - A consumer needs neither the jobs that it has finished nor those that it has skipped. So a
//     job that is finished before it is copied gets a mark under keyDone. Only such a job leaves.
//   - A job may have no worker. It leaves unless one is expected (expected_workers.go), because a
//     queue may exist only to be copied.
type queueCopies struct {
	// unmarkedUpTo is the last message that may have been finished before there were marks.
	unmarkedUpTo uint64
	// lastMarked is the highest sequence that has had a mark. It spares a queue without copies the
	// search for marks.
	lastMarked uint64
	// left has the filters that workers have given up, the last one at leftAt (Unix nanoseconds).
	// Below SafeChangeLevel it has only that one.
	left   []string
	leftAt int64
	// onlyCopied counts the jobs that have left without their worker below SafeChangeLevel.
	onlyCopied consumer.Tally
	dirty      bool
}

// No key of a stream or of a consumer begins with these bytes.
const (
	keyCopies = 'C' // → queueCopies
	keyDone   = 'D' // + sequence (8 bytes) → nothing
)

// OnlyCopied counts the jobs that have left a work queue for a mirror or source, without a worker.
// compat(0.10.0): only an unfinished upgrade adds to it.
func (m *Machine) OnlyCopied() consumer.Tally { return m.copies.onlyCopied }

func (m *Machine) guardsJobs() bool {
	return m.level >= JobsStayLevel && m.stream.Config().Retention == api.WorkQueueRetention
}

// leavesToCopy reports whether a message without a mark may leave a work queue, after the consumer
// c of a mirror or source has finished it as the last one.
func (m *Machine) leavesToCopy(c *consumer.Consumer, seq uint64) bool {
	if !m.guardsJobs() {
		return true
	}
	info, ok := m.store.Info(seq)
	switch {
	case !ok:
	case m.ownerOf(info.Subject) != nil:
		return !m.marksDone(seq)
	case m.level >= SafeChangeLevel:
		return !m.keepsForWorker(info.Subject) || m.onlyEndsSchedule(seq)
	case m.sharesWithWorkers(c) && !m.onlyEndsSchedule(seq):
		m.copies.onlyCopied.Add(consumer.Tally{N: 1, Seq: seq, Time: m.time})
		m.copies.dirty = true
	}
	return true
}

func (m *Machine) onlyEndsSchedule(seq uint64) bool {
	var stored msg.Message
	return m.stream.Config().AllowMsgSchedules && m.store.Load(seq, &stored) && len(stored.Data) == 0 && stream.EndsSchedule(stored.Header)
}

func doneKey(seq uint64) []byte { return binary.BigEndian.AppendUint64([]byte{keyDone}, seq) }

// beginMarks is called when the log reaches JobsStayLevel, also after a restore. A queue holds
// finished jobs only for its copies.
func (m *Machine) beginMarks() {
	if m.IsCopied() || m.release != nil {
		m.copies.unmarkedUpTo, m.copies.dirty = m.store.State().LastSeq, true
	}
}

// marksDone reports whether a stored message has a mark if a worker has finished it.
func (m *Machine) marksDone(seq uint64) bool { return m.guardsJobs() && seq > m.copies.unmarkedUpTo }

// noteDone is called when a consumer has finished a message that another one still needs.
func (m *Machine) noteDone(c *consumer.Consumer, seq uint64) {
	if m.passesSchedules(c.Config, c.Options) && m.stream.IsPlanned(seq) {
		return
	}
	if m.marksDone(seq) && consumer.IsUsers(c.Config) && m.store.Has(seq) {
		m.store.Set(doneKey(seq), nil)
		m.copies.lastMarked, m.copies.dirty = max(m.copies.lastMarked, seq), true
	}
}

// DoneMark returns the key that the store has if a job is finished and waits for a copy. It returns
// nil for a job that cannot have a mark.
func (m *Machine) DoneMark(seq uint64) []byte {
	if seq > m.copies.lastMarked {
		return nil
	}
	return doneKey(seq)
}

func (m *Machine) isDone(seq uint64) (is bool) {
	if mark := m.DoneMark(seq); mark != nil {
		_, is = m.store.Get(mark)
	}
	return is
}

// forgetDone removes the mark of a message that leaves, and reports whether it had one.
func (m *Machine) forgetDone(seq uint64) (had bool) {
	if had = m.isDone(seq); had {
		m.store.Unset(doneKey(seq))
	}
	return had
}

func (m *Machine) forgetDoneBelow(first uint64) {
	if m.copies.lastMarked == 0 {
		return
	}
	var gone [][]byte
	end := doneKey(first)
	m.store.Fail(m.store.ScanKeys([]byte{keyDone}, func(key, _ []byte) bool {
		isBelow := bytes.Compare(key, end) < 0
		if isBelow {
			gone = append(gone, bytes.Clone(key))
		}
		return isBelow
	}))
	for _, key := range gone {
		m.store.Unset(key)
	}
}

func (q *queueCopies) encode() []byte {
	value := binary.AppendUvarint(binary.AppendUvarint(nil, q.unmarkedUpTo), q.lastMarked)
	value = q.onlyCopied.Append(binary.AppendVarint(value, q.leftAt))
	for _, pattern := range q.left {
		value = base.AppendBlock(value, pattern)
	}
	return value
}

func (m *Machine) flushCopies() {
	if m.copies.dirty {
		m.copies.dirty = false
		m.store.Set([]byte{keyCopies}, m.copies.encode())
	}
}

func (m *Machine) loadCopies() error {
	value, ok := m.store.Get([]byte{keyCopies})
	if !ok {
		return nil
	}
	r := base.Decoder{Rest: value}
	m.copies = queueCopies{unmarkedUpTo: r.Uvarint(), lastMarked: r.Uvarint(), leftAt: r.Varint(), onlyCopied: consumer.DecodeTally(&r)}
	for len(r.Rest) > 0 && !r.Bad {
		m.copies.left = append(m.copies.left, string(r.Block()))
	}
	if !r.Done() {
		return base.Corruptf("state of the queue's copies does not decode")
	}
	return nil
}
