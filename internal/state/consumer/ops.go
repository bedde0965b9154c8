package consumer

import (
	"encoding/binary"

	"weir/internal/base"
)

// These are the operations of a delta. Each is encoded as this byte, followed by the arguments in
// the comment.
const (
	opDeliver   = 1 // time, consumer seq, sequences
	opRedeliver = 2 // time, consumer seq, n × (sequence, deliveries)
	opAck       = 3 // sequences
	opAckAll    = 4 // sequence
	opTerm      = 5 // sequences
	opTouch     = 6 // sequence, time
	opSkip      = 7 // sequence
	opExceeded  = 8 // sequences
	opPin       = 9 // time, group, pin

	opDeliverInOrder = 10 // time, consumer seq, n × (sequence, key)
	opKeyWaits       = 11 // key, first sequence, count

	opHold   = 16 // sequence, holder
	opGiveUp = 17 // sequence, Dead

	// Release 0.3.0 does not know the following operations.

	opReserve      = 18 // sequence
	opDeliverWide  = 19 // as opDeliverInOrder, with wide keys
	opWideKeyWaits = 20 // wide key, first sequence, count, last sequence
	opRest         = 21 // sequence, time
	opFailed       = 22 // sequence, Attempt

	opFinishedLate = 23 // sequences; only with Consumer.CountsLateAcks

	opPutOff = 24 // sequence, consumer seq, uncounted; only from groupstate.SafeQueueLevel on
)

// maxRun limits the sequences in one operation, so that a damaged operation cannot keep a replica
// busy. Longer lists are split into several operations.
const maxRun = 1 << 20

// Ops is the work of a consumer's runner in the order in which it happened, encoded to be
// replicated. The zero value is empty; Reset makes it so again and keeps the memory.
type Ops struct {
	buf []byte
}

// Reset empties o.
func (o *Ops) Reset() { o.buf = o.buf[:0] }

// Bytes returns the encoded operations. The slice is valid until o is changed.
func (o *Ops) Bytes() []byte { return o.buf }

func (o *Ops) begin(op byte) { o.buf = append(o.buf, op) }

// Deliver records first deliveries at a time (Unix nanoseconds). seqs are stream sequences in
// ascending order. The first has the consumer sequence consumerSeq, and the others follow
// consecutively.
func (o *Ops) Deliver(time int64, consumerSeq uint64, seqs []uint64) {
	o.begin(opDeliver)
	o.buf = binary.AppendVarint(o.buf, time)
	o.buf = binary.AppendUvarint(o.buf, consumerSeq)
	o.appendSeqs(seqs)
}

// Keyed is a message and its key.
type Keyed struct {
	Seq uint64
	Key Key
}

// DeliverByKey is like Deliver, for a consumer that has keys. The stream sequences may be in any
// order. There must be at least one.
func (o *Ops) DeliverByKey(time int64, consumerSeq uint64, msgs []Keyed) {
	o.beginFor(msgs[0].Key, opDeliverInOrder, opDeliverWide)
	o.buf = binary.AppendVarint(o.buf, time)
	o.buf = binary.AppendUvarint(o.buf, consumerSeq)
	o.buf = binary.AppendUvarint(o.buf, uint64(len(msgs)))
	last := uint64(0)
	for _, m := range msgs {
		o.buf = binary.AppendVarint(o.buf, int64(m.Seq-last))
		o.buf = m.Key.append(o.buf)
		last = m.Seq
	}
}

// KeyWaits replaces the record of a key's messages that were passed over. A count of 0 removes the
// record.
func (o *Ops) KeyWaits(w WaitingKey) {
	o.beginFor(w.Key, opKeyWaits, opWideKeyWaits)
	o.buf = w.append(w.Key.append(o.buf))
}

// beginFor begins one of two forms of an operation, by the size of its keys.
func (o *Ops) beginFor(k Key, narrow, wide byte) {
	if k.isWide() {
		o.begin(wide)
	} else {
		o.begin(narrow)
	}
}

// Redelivery is one message delivered again.
type Redelivery struct {
	Seq        uint64
	Deliveries uint32 // including this delivery, which may replace one that was NotSent
}

// Redeliver records repeated deliveries. Consumer sequences are assigned as in Deliver.
func (o *Ops) Redeliver(time int64, consumerSeq uint64, msgs []Redelivery) {
	o.begin(opRedeliver)
	o.buf = binary.AppendVarint(o.buf, time)
	o.buf = binary.AppendUvarint(o.buf, consumerSeq)
	o.buf = binary.AppendUvarint(o.buf, uint64(len(msgs)))
	for _, m := range msgs {
		o.buf = binary.AppendUvarint(o.buf, m.Seq)
		o.buf = binary.AppendUvarint(o.buf, uint64(m.Deliveries))
	}
}

// Ack notes acks of single messages, in any order.
func (o *Ops) Ack(seqs ...uint64) {
	o.begin(opAck)
	o.appendSeqs(seqs)
}

// AckAll notes an ack of a message and all before it.
func (o *Ops) AckAll(seq uint64) {
	o.begin(opAckAll)
	o.buf = binary.AppendUvarint(o.buf, seq)
}

// Term notes messages that shall not be delivered again.
func (o *Ops) Term(seqs ...uint64) {
	o.begin(opTerm)
	o.appendSeqs(seqs)
}

// FinishedLate notes a message that a client has acknowledged after it was counted as Exceeded.
func (o *Ops) FinishedLate(seqs ...uint64) {
	o.begin(opFinishedLate)
	o.appendSeqs(seqs)
}

// Touch sets the time (Unix nanoseconds) from which a pending message's ack wait counts. For an
// in-progress ack that is the current time. For a nak it is chosen so that time plus the ack wait
// is when the message is due.
func (o *Ops) Touch(seq uint64, time int64) {
	o.begin(opTouch)
	o.buf = binary.AppendUvarint(o.buf, seq)
	o.buf = binary.AppendVarint(o.buf, time)
}

// These stand for the time in Deliver, Touch and Rest, and so in Pending.Time. A runner that does
// not know them sees a time that is long past, and also delivers the message at once.
const (
	NotSent   = 1 // the last delivery was not sent, and does not count
	MaybeSent = 2 // the last delivery is not known to have been sent
)

// Skip records that the consumer has nothing to deliver up to a sequence.
func (o *Ops) Skip(seq uint64) {
	o.begin(opSkip)
	o.buf = binary.AppendUvarint(o.buf, seq)
}

// Exceeded notes messages that have reached max_deliver: they stop being pending, without an ack.
func (o *Ops) Exceeded(seqs ...uint64) {
	o.begin(opExceeded)
	o.appendSeqs(seqs)
}

// Pin records that, since time (Unix nanoseconds), the client with the pin id gets the messages of
// a priority group. An empty id means that no client is pinned.
func (o *Ops) Pin(time int64, group, id string) {
	o.begin(opPin)
	o.buf = binary.AppendVarint(o.buf, time)
	o.buf = base.AppendBlock(o.buf, group)
	o.buf = base.AppendBlock(o.buf, id)
}

// Hold notes that a pending message waits for the outcome of a publish.
func (o *Ops) Hold(seq uint64, by Holder) {
	o.begin(opHold)
	o.buf = by.Append(binary.AppendUvarint(o.buf, seq))
}

// GiveUp notes that the dead letter of a pending message is to be stored.
func (o *Ops) GiveUp(seq uint64, d Dead) {
	o.begin(opGiveUp)
	o.buf = d.Append(binary.AppendUvarint(o.buf, seq))
}

// Rest notes that a pending message is with no client, and is due at a time (Unix nanoseconds).
func (o *Ops) Rest(seq uint64, until int64) {
	o.begin(opRest)
	o.buf = binary.AppendVarint(binary.AppendUvarint(o.buf, seq), until)
}

// PutOff sets Pending.Latest and Pending.Uncounted of a message that a worker has put off.
func (o *Ops) PutOff(seq, latest uint64, uncounted bool) {
	o.begin(opPutOff)
	o.buf = base.AppendBool(binary.AppendUvarint(binary.AppendUvarint(o.buf, seq), latest), uncounted)
}

// Failed notes an attempt of a pending message, for its dead letter.
func (o *Ops) Failed(seq uint64, a Attempt) {
	o.begin(opFailed)
	o.buf = a.append(binary.AppendUvarint(o.buf, seq))
}

// Reserve sets Consumer.Reserved.
func (o *Ops) Reserve(seq uint64) {
	o.begin(opReserve)
	o.buf = binary.AppendUvarint(o.buf, seq)
}

// appendSeqs encodes sequences as runs of consecutive numbers. It writes the number of runs and
// then, for each run, its signed distance from the end of the previous run and its length.
func (o *Ops) appendSeqs(seqs []uint64) {
	base.Assert(len(seqs) <= maxRun, "%d sequences in one operation", len(seqs))
	runs := 0
	for i := range seqs {
		if i == 0 || seqs[i] != seqs[i-1]+1 {
			runs++
		}
	}
	o.buf = binary.AppendUvarint(o.buf, uint64(runs))
	next := uint64(0)
	for len(seqs) > 0 {
		n := 1
		for n < len(seqs) && seqs[n] == seqs[n-1]+1 {
			n++
		}
		o.buf = binary.AppendVarint(o.buf, int64(seqs[0]-next))
		o.buf = binary.AppendUvarint(o.buf, uint64(n))
		next = seqs[n-1] + 1
		seqs = seqs[n:]
	}
}
