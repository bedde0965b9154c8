package stream

import (
	"encoding/binary"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/state/msg"
)

const (
	// forgetMost limits how many expired IDs are removed when a message arrives. It is more than
	// one, so that a steady flow of messages needs no Expire.
	forgetMost = 8
	// forgetLate is how long IDs may stay after their window has ended before an Expire is due for
	// them.
	forgetLate = 10 * time.Second
)

// messageIDs holds the message IDs of the duplicate window, in memory and under keyDedupe.
type messageIDs struct {
	store            *ApplyStore
	window           time.Duration
	list             dedupeIDs
	last             string // the ID of the last stored message, or "" if it had none
	lastDirty        bool
	keyBuf, valueBuf []byte
}

func (m *messageIDs) load() error {
	found := newDedupeIDs() // in alphabetical order
	err := base.Scan(m.store, []byte{keyDedupe}, func(key, value []byte) error {
		r := base.Decoder{Rest: value}
		used := dedupeEntry{seq: r.Uvarint(), time: r.Varint()}
		if r.Bad {
			return base.Corruptf("message id %q has a value of %d bytes", key[1:], len(value))
		}
		found.put(key[1:], used, 0)
		return nil
	})
	if err != nil {
		return err
	}
	m.list = found.sorted()
	id, _ := m.store.Get([]byte{keyLastID})
	m.last = string(id)
	return err
}

func (m *messageIDs) flush() {
	if !m.lastDirty {
		return
	}
	m.lastDirty = false
	m.store.Set([]byte{keyLastID}, []byte(m.last))
}

func (m *messageIDs) setLast(id string) {
	if id != m.last {
		m.last, m.lastDirty = strings.Clone(id), true
	}
}

// note records the ID of a message that is being stored. id is "" if the message has none. name is
// the ID's name in the duplicate window; see Stream.idOf.
func (m *messageIDs) note(now int64, id, name string, stored *msg.Message) {
	m.setLast(id)
	if id == "" || m.windowOver(stored.Time, now) { // a mirror's message may be old
		return
	}
	m.add(name, stored.Seq, stored.Time)
}

// windowOver reports whether, at now, the duplicate window has ended for an ID that was used at the
// time used (Unix nanoseconds). The window also counts as over if used is more than one window in
// the future. The clock was then ahead, and the ID would otherwise stay until that time is reached.
func (m *messageIDs) windowOver(used, now int64) bool {
	return used <= now-int64(m.window) || used > base.After(now, m.window)
}

// used returns the sequence of the message with an ID, and whether the ID is still in the duplicate
// window.
func (m *messageIDs) used(id string, now int64) (uint64, bool) {
	e := m.list.find(id)
	return e.seq, e.seq != 0 && !m.windowOver(e.time, now)
}

// add records the ID of a message whose sequence is above all others.
func (m *messageIDs) add(id string, seq uint64, used int64) {
	m.list.add(id, dedupeEntry{seq, used})
	m.keyBuf = append(append(m.keyBuf[:0], keyDedupe), id...)
	m.valueBuf = binary.AppendVarint(binary.AppendUvarint(m.valueBuf[:0], seq), used)
	m.store.Set(m.keyBuf, m.valueBuf)
}

// forget drops at most most of the IDs whose window is over at now.
func (m *messageIDs) forget(now int64, most int) {
	for ; most > 0; most-- {
		id, e, ok := m.list.first()
		if !ok || !m.windowOver(e.time, now) {
			return
		}
		m.keyBuf = append(append(m.keyBuf[:0], keyDedupe), id...)
		m.list.dropFirst()
		m.store.Unset(m.keyBuf)
	}
}

// over returns when an Expire has to remove IDs, in Unix nanoseconds, or 0 if there are none. New
// messages remove expired IDs themselves, so this matters only for a stream that has become idle or
// much slower.
func (m *messageIDs) over() int64 {
	_, oldest, ok := m.list.first()
	if !ok {
		return 0
	}
	first, last := oldest.time, m.list.last().time
	// last is before first if the clock went back, but first still has to expire first.
	late := max(first, min(last, first+int64(forgetLate)))
	return base.After(late, m.window)
}

// UsedID returns the sequence of the message with the same ID as p, and whether that ID is still in
// the duplicate window.
func (s *Stream) UsedID(p *Pub, now int64) (uint64, bool) {
	id := trim(rawValue(p.Header, headerMsgID), s.ExactHeaders)
	if len(id) == 0 {
		return 0, false
	}
	d := directives{msgID: string(id)}
	if rawValue(p.Header, headerLastSequence) != nil {
		d.parse(p.Header, s.ExactHeaders)
	}
	return s.usedID(s.scopedID(&d, s.SafeChanges), s.subjectOf(p.Subject), now)
}
