package groupstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// The outbox has what a queue's log has decided for other streams, until it has arrived there. Its
// entries are no messages of the queue, so no consumer, limit, purge or archive meets them. The
// proposer bounds its size.

// No key of a stream or of a consumer begins with these bytes.
const (
	keyOutgoing     = 'O' // + number (8 bytes) → Outgoing, and its Holder
	keyLastOutgoing = 'P' // → the highest number that was given
)

// FromOutbox stands for a consumer's ID in a Delivery or a Take whose Seq is the number of an entry
// of the outbox.
const FromOutbox = 1<<63 - 1

// OutgoingKind says how an entry of the outbox reaches its stream. The values are stored.
type OutgoingKind byte

const (
	// Record is a message that replaces the last one of its subject, so it may be stored twice.
	Record OutgoingKind = iota
	// Forget deletes the record on a subject if that is of a job before Outgoing.Job.
	Forget
	_
	// Job has a NewJob as its data, for the queue that takes its subject. It must be stored once,
	// so a publish holds it meanwhile; see Take. It waits for the entries of the kind Parked that
	// have the same header, which names their flow.
	Job
	// Parked is a Job that does not wait.
	Parked
	// Note tells the queue that takes its subject of a job's end. It may arrive twice.
	Note
	numOutgoingKinds
)

// Outgoing is an entry of the outbox.
type Outgoing struct {
	Number uint64 // rises with each entry; the machine sets it
	Kind   OutgoingKind
	Job    uint64 // the sequence of its job
	Time   int64  // when that has ended, or was added for Forget, in Unix nanoseconds
	stream.Pub
	By consumer.Holder // zero unless a publish holds it
}

// Size returns about how many bytes the entry takes.
func (o *Outgoing) Size() int { return len(o.Subject) + len(o.Header) + len(o.Data) + 128 }

func (o *Outgoing) append(dst []byte) []byte {
	dst = binary.AppendVarint(binary.AppendUvarint(append(dst, byte(o.Kind)), o.Job), o.Time)
	return AppendMessage(dst, o.Subject, o.Header, o.Data)
}

// decodeOutgoing reads what append wrote. The result points into r's buffer.
func decodeOutgoing(r *base.Decoder) Outgoing {
	return Outgoing{Kind: OutgoingKind(r.Byte()), Job: r.Uvarint(), Time: r.Varint(), Pub: decodePub(r)}
}

type outbox struct {
	entries []*Outgoing // by number; an entry is never changed, only replaced
	bytes   int
	last    uint64
}

// Outbox returns the entries in their order, and their size. The caller may keep the entries, but
// not the list.
func (m *Machine) Outbox() (entries []*Outgoing, size int) {
	return m.jobs.outbox.entries, m.jobs.outbox.bytes
}

func (b *outbox) add(o Outgoing) {
	o.Pub = stream.Pub{Subject: strings.Clone(o.Subject), Header: bytes.Clone(o.Header), Data: bytes.Clone(o.Data)}
	b.entries = append(b.entries, &o)
	b.bytes += o.Size()
}

func (b *outbox) find(number uint64) (at int, ok bool) {
	return slices.BinarySearchFunc(b.entries, number, func(o *Outgoing, n uint64) int { return cmp.Compare(o.Number, n) })
}

func (b *outbox) hash(h hash.Hash) {
	if b.last > 0 {
		fmt.Fprint(h, "outbox", b.last)
	}
	for _, o := range b.entries {
		fmt.Fprint(h, o.Number, o.By)
	}
}

func outgoingKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyOutgoing}, number)
}

func (a *applier) saveOutgoing(o *Outgoing) {
	a.store.Set(outgoingKey(o.Number), o.By.Append(o.append(nil)))
	a.out.Outgoing = true
}

func (a *applier) putOutgoing(o Outgoing) {
	b := &a.jobs.outbox
	b.last++
	o.Number = b.last
	b.add(o)
	a.saveOutgoing(&o)
	a.store.Set([]byte{keyLastOutgoing}, binary.AppendUvarint(nil, b.last))
}

func (a *applier) dropOutgoing(number uint64) {
	b := &a.jobs.outbox
	at, ok := b.find(number)
	if !ok {
		return
	}
	b.bytes -= b.entries[at].Size()
	// Entries mostly leave in their order, so those before it are the few.
	copy(b.entries[1:at+1], b.entries[:at])
	b.entries[0] = nil
	b.entries = b.entries[1:]
	a.store.Unset(outgoingKey(number))
}

// setHolder gives the entry at an index another holder, or none.
func (a *applier) setHolder(at int, by consumer.Holder) {
	o := *a.jobs.outbox.entries[at]
	o.By = by
	a.jobs.outbox.entries[at] = &o
	a.saveOutgoing(&o)
}

// takeOutgoing is take for an entry of the outbox.
func (a *applier) takeOutgoing(t *Take) error {
	at, ok := a.jobs.outbox.find(t.Seq)
	if !ok {
		return a.reply(Reply{Err: apierr.WeirAckLost("it has arrived")})
	}
	if by := a.jobs.outbox.entries[at].By; by != (consumer.Holder{}) {
		return a.reply(Reply{Late: by != t.By})
	}
	a.setHolder(at, t.By)
	a.out.Holders = append(a.out.Holders, t.By.Group)
	return a.reply(Reply{})
}

// settleOutgoing is settleTaken for an entry of the outbox.
func (a *applier) settleOutgoing(s Settled) {
	switch at, ok := a.jobs.outbox.find(s.Seq); {
	case !ok || a.jobs.outbox.entries[at].By != s.By:
	case s.Stored:
		a.dropOutgoing(s.Seq)
		a.out.Outgoing = true // others may have waited for it
	default:
		a.setHolder(at, consumer.Holder{})
	}
}

// appendHeld adds the entries that publishes hold to a list.
func (b *outbox) appendHeld(list []Settled) []Settled {
	for _, o := range b.entries {
		if o.By != (consumer.Holder{}) {
			list = append(list, Settled{Consumer: FromOutbox, Seq: o.Number, By: o.By})
		}
	}
	return list
}

func (m *Machine) loadOutbox() error {
	value, ok := m.store.Get([]byte{keyLastOutgoing})
	if !ok {
		return nil
	}
	m.jobs.outbox.last, _ = binary.Uvarint(value)
	return base.Scan(m.store, []byte{keyOutgoing}, func(key, value []byte) error {
		r := base.Decoder{Rest: value}
		o := decodeOutgoing(&r)
		o.By = consumer.DecodeHolder(&r)
		if len(key) != 9 || !r.Done() {
			return base.Corruptf("the outbox does not decode")
		}
		o.Number = binary.BigEndian.Uint64(key[1:])
		m.jobs.outbox.add(o)
		return nil
	})
}
