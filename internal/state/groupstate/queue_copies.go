package groupstate

import (
	"encoding/binary"
	"slices"
	"time"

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
//   - A consumer does not need the jobs that it has skipped. A queue without copies holds no
//     finished jobs. So each message that is older than the first copy stays, unless a worker
//     finishes it. If that happens before the copy's ack, the message gets a mark under keyDone.
//   - A job may have no worker. It leaves all the same, because a queue may exist only to be
//     copied. It is counted if the copy shares subjects with workers, or has lately done so.
type queueCopies struct {
	olderUpTo  uint64 // the stream's last sequence when it got its first copy
	sharedAt   int64  // when a worker last gave up subjects, in Unix nanoseconds; see noteWorkerLeaves
	onlyCopied consumer.Tally
	dirty      bool
}

// No key of a stream or of a consumer begins with these bytes.
const (
	keyCopies = 'C' // → queueCopies
	keyDone   = 'D' // + sequence (8 bytes) → nothing; a purge of all messages leaves these behind
)

// workerReturnTime is how long a worker is expected back. It is then taken to be gone on purpose.
const workerReturnTime = 24 * time.Hour

// OnlyCopied counts the jobs that have left a work queue for a mirror or source, without a worker.
func (m *Machine) OnlyCopied() consumer.Tally { return m.copies.onlyCopied }

func (m *Machine) guardsJobs() bool {
	return m.level >= JobsStayLevel && m.stream.Config().Retention == api.WorkQueueRetention
}

// noteReader is called before a new consumer is linked.
func (m *Machine) noteReader(c *consumer.Consumer) {
	switch q := &m.copies; {
	case !m.guardsJobs() || m.IsCopied():
	case counts(c.Config) && q.sharedAt != 0:
		q.sharedAt, q.dirty = 0, true
	case !counts(c.Config) && m.release == nil: // a release has the finished jobs of an earlier copy
		q.olderUpTo, q.dirty = m.store.State().LastSeq, true
	}
}

// noteWorkerLeaves is called before a consumer is deleted or gets other filters, at now (Unix
// nanoseconds). Its jobs may then go to a present or a future copy alone.
func (m *Machine) noteWorkerLeaves(c *consumer.Consumer, now int64) {
	if m.guardsJobs() && acknowledges(c) && (!m.IsCopied() || m.sharesSubjects(c)) {
		m.copies.sharedAt, m.copies.dirty = now, true
	}
}

// sharesSubjects reports whether the filter of a worker overlaps that of a copy, or the reverse.
func (m *Machine) sharesSubjects(c *consumer.Consumer) (shares bool) {
	return slices.ContainsFunc(filterPatterns(c), func(pattern string) bool {
		m.index.Overlapping(pattern, func(_, _ string, other *consumer.Consumer) bool {
			shares = acknowledges(other) != acknowledges(c)
			return !shares
		})
		return shares
	})
}

// leavesToCopy reports whether a message may leave a work queue, after the consumer c of a mirror
// or source has finished it as the last one.
func (m *Machine) leavesToCopy(c *consumer.Consumer, seq uint64) bool {
	q := &m.copies
	hasShared := q.sharedAt != 0 && m.time < base.After(q.sharedAt, workerReturnTime)
	if !m.guardsJobs() || m.counted == 0 && !hasShared || m.isDone(seq) {
		return true
	}
	info, ok := m.store.Info(seq)
	switch {
	case !ok:
	case m.workerOf(info.Subject) != nil:
		return seq > q.olderUpTo
	case (hasShared || m.sharesSubjects(c)) && !m.onlyEndsSchedule(seq):
		q.onlyCopied.Add(consumer.Tally{N: 1, Seq: seq, Time: m.time})
		q.dirty = true
	}
	return true
}

func (m *Machine) onlyEndsSchedule(seq uint64) bool {
	var stored msg.Message
	return m.stream.Config().AllowMsgSchedules && m.store.Load(seq, &stored) && len(stored.Data) == 0 && stream.EndsSchedule(stored.Header)
}

func doneKey(seq uint64) []byte { return binary.BigEndian.AppendUint64([]byte{keyDone}, seq) }

// noteDone is called when a consumer has finished a message that another one still needs.
func (m *Machine) noteDone(c *consumer.Consumer, seq uint64) {
	if seq <= m.copies.olderUpTo && counts(c.Config) && m.store.Has(seq) {
		m.store.Set(doneKey(seq), nil)
	}
}

func (m *Machine) isDone(seq uint64) (is bool) {
	if seq <= m.copies.olderUpTo {
		_, is = m.store.Get(doneKey(seq))
	}
	return is
}

func (m *Machine) forgetDone(seq uint64) {
	if m.isDone(seq) {
		m.store.Unset(doneKey(seq))
	}
}

func (q *queueCopies) encode() []byte {
	return q.onlyCopied.Append(binary.AppendVarint(binary.AppendUvarint(nil, q.olderUpTo), q.sharedAt))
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
	m.copies = queueCopies{olderUpTo: r.Uvarint(), sharedAt: r.Varint(), onlyCopied: consumer.DecodeTally(&r)}
	if !r.Done() {
		return base.Corruptf("state of the queue's copies does not decode")
	}
	return nil
}
