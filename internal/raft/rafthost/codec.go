package rafthost

import (
	"encoding/binary"

	"weir/internal/base"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A frame is what goes over the link to a peer: a version byte, then records for
// any number of groups:
//
//	kind byte | length uvarint | body
//
// Every body starts with the group id and the addressed replica id (uvarints).
// Integers are uvarints, byte strings have a length in front.
const frameVersion = 1

type recordKind byte

const (
	recordMessage     recordKind = 1 // a Raft message
	recordQuiesce     recordKind = 2 // the leader has stopped ticking at (term, index)
	recordGone        recordKind = 3 // a replica was stopped on a node that is up
	recordSnapBegin   recordKind = 4
	recordSnapChunk   recordKind = 5
	recordSnapAck     recordKind = 6
	recordSnapOffer   recordKind = 7 // begins a round; see snapshot_round.go
	recordSnapRequest recordKind = 8
	recordSnapProbe   recordKind = 9
)

// maxRecordBytes bounds one record, and so the memory that a peer can make this node allocate.
const maxRecordBytes = 256 << 20

// recordOverhead is the size of a frame with one record, without the record's body.
const recordOverhead = 6

const flagReject = 1

// appendRecord appends one record whose body is written by fill.
func appendRecord(dst []byte, kind recordKind, fill func([]byte) []byte) []byte {
	if len(dst) == 0 {
		dst = append(dst, frameVersion)
	}
	dst = append(dst, byte(kind))
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = fill(dst)
	putFixedUvarint(dst[start:start+4], uint64(len(dst)-start-4))
	return dst
}

// putFixedUvarint writes v < 2^28 as a uvarint that fills b, so that a length
// can be patched in after its body.
func putFixedUvarint(b []byte, v uint64) {
	base.Assert(v < maxRecordBytes, "record of %d bytes", v)
	for i := range b {
		b[i] = byte(v) | 0x80
		v >>= 7
	}
	b[len(b)-1] &^= 0x80
}

// messageBound returns an upper bound for the size of m as a record.
func messageBound(m *pb.Message) int {
	n := 112 + len(m.GetContext()) + len(m.GetSnapshot().GetData())
	for _, e := range m.GetEntries() {
		n += 32 + len(e.GetData())
	}
	return n
}

// appendMessage appends m as a record's body.
func appendMessage(dst []byte, group base.GroupID, m *pb.Message) []byte {
	dst = binary.AppendUvarint(dst, uint64(group))
	dst = binary.AppendUvarint(dst, m.GetTo())
	dst = binary.AppendUvarint(dst, m.GetFrom())
	dst = append(dst, byte(m.GetType()))
	var flags byte
	if m.GetReject() {
		flags |= flagReject
	}
	dst = append(dst, flags)
	for _, v := range [...]uint64{m.GetTerm(), m.GetLogTerm(), m.GetIndex(), m.GetCommit(), m.GetRejectHint()} {
		dst = binary.AppendUvarint(dst, v)
	}
	dst = base.AppendBlock(dst, m.GetContext())
	dst = binary.AppendUvarint(dst, uint64(len(m.GetEntries())))
	for _, e := range m.GetEntries() {
		dst = append(dst, byte(e.GetType()))
		dst = binary.AppendUvarint(dst, e.GetTerm())
		dst = binary.AppendUvarint(dst, e.GetIndex())
		dst = base.AppendBlock(dst, e.GetData())
	}
	if m.Vote != nil { // see compare.go
		dst = base.AppendBlock(binary.AppendUvarint(dst, m.GetVote()), m.GetSnapshot().GetData())
	}
	return dst
}

// message holds a decoded pb.Message together with the values that its fields point to, which takes
// one allocation instead of ten.
type message struct {
	pb.Message
	typ                                                pb.MessageType
	to, from, term, logTerm, index, commit, rejectHint uint64
	reject                                             bool
	name                                               uint64
}

type entry struct {
	pb.Entry
	typ         pb.EntryType
	term, index uint64
}

// decodeMessage decodes a record's body after the group and the addressee. The message shares no
// memory with the frame.
func decodeMessage(d *base.Decoder, to uint64) *pb.Message {
	m := &message{to: to}
	m.from = d.Uvarint()
	m.typ = pb.MessageType(d.Byte())
	m.reject = d.Byte()&flagReject != 0
	for _, p := range [...]*uint64{&m.term, &m.logTerm, &m.index, &m.commit, &m.rejectHint} {
		*p = d.Uvarint()
	}
	if c := d.Block(); len(c) > 0 {
		m.Message.Context = append([]byte(nil), c...)
	}
	m.Message.Type, m.Message.To, m.Message.From = &m.typ, &m.to, &m.from
	m.Message.Term, m.Message.LogTerm, m.Message.Index = &m.term, &m.logTerm, &m.index
	m.Message.Commit, m.Message.RejectHint, m.Message.Reject = &m.commit, &m.rejectHint, &m.reject
	m.Message.Entries = decodeEntries(d)
	if len(d.Rest) > 0 {
		m.name, m.Message.Vote = d.Uvarint(), &m.name
		if h := d.Block(); len(h) > 0 {
			m.Message.Snapshot = &pb.Snapshot{Data: append([]byte(nil), h...)}
		}
	}
	return &m.Message
}

// decodeEntries decodes the entries of one message. They share one copy of the record for their
// data. That copy is not shared with other messages, because entries stay in memory for long.
func decodeEntries(d *base.Decoder) []*pb.Entry {
	n := d.Uvarint()
	if n > uint64(len(d.Rest))/4 { // an entry takes at least four bytes
		d.Fail()
	}
	if n == 0 || d.Bad {
		return nil
	}
	d.Rest = append([]byte(nil), d.Rest...)
	slab := make([]entry, n)
	entries := make([]*pb.Entry, n)
	for i := range slab {
		e := &slab[i]
		e.typ = pb.EntryType(d.Byte())
		e.term, e.index = d.Uvarint(), d.Uvarint()
		if b := d.Block(); len(b) > 0 {
			e.Entry.Data = b[:len(b):len(b)]
		}
		e.Entry.Type, e.Entry.Term, e.Entry.Index = &e.typ, &e.term, &e.index
		entries[i] = &e.Entry
	}
	return entries
}

// decodeFrame calls visit for every record, with a decoder after the group and
// the addressed replica. It stops at the first fault, which it returns.
func decodeFrame(frame []byte, visit func(kind recordKind, group base.GroupID, to base.ReplicaID, d *base.Decoder)) error {
	if len(frame) == 0 || frame[0] != frameVersion {
		return base.Corruptf("raft frame: unknown version")
	}
	d := base.Decoder{Rest: frame[1:]}
	for len(d.Rest) > 0 {
		kind := recordKind(d.Byte())
		body := base.Decoder{Rest: d.Block()}
		group, to := base.GroupID(body.Uvarint()), base.ReplicaID(body.Uvarint())
		if !d.Bad && !body.Bad {
			visit(kind, group, to, &body)
		}
		if d.Bad || body.Bad {
			return base.Corruptf("raft frame: record of kind %d cannot be read", kind)
		}
	}
	return nil
}
