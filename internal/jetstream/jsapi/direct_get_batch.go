package jsapi

import (
	"cmp"
	"slices"
	"strconv"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// These are the limits of one batched direct get.
const (
	maxBatchBytes = 64 << 20 // if the request has no max_bytes
	maxMultiLast  = 1024     // subjects
)

// batch answers a direct get that has the field batch. It sends that many messages from the start
// position, and then status 204. At least one message is sent, however small max_bytes is. If batch
// is negative, none is sent.
func (d *directRead) batch() *apierr.Error {
	req := &d.req
	read, filter := d.st.Store().Reader(), filterOf(req)
	from, err := startOf(read, req)
	if err != nil {
		return d.failed(err)
	}
	var pending uint64
	if req.NextFor == "" || subject.Valid(req.NextFor) { // no message has an invalid subject
		pending, err = read.NumPending(from, filter)
	}
	if err != nil {
		return d.failed(err)
	}
	if pending == 0 && req.Batch > 0 {
		return d.status(404, "Message Not Found")
	}
	b := batch{directRead: d, place: batchPlace{pending: pending}}
	for req.Batch > 0 && b.more() {
		var m msg.Message
		ok, err := read.Next(from, filter, &m, nil)
		if err != nil {
			return d.failed(err)
		}
		if !ok {
			b.place.pending = 0
			break
		}
		b.send(&m)
		from = m.Seq + 1
	}
	return b.end(0)
}

// lastOfEach answers a direct get with multi_last: the last message of each
// subject, as of a sequence or time, in the order of their sequences.
func (d *directRead) lastOfEach() *apierr.Error {
	req := &d.req
	if req.UpToSeq > 0 && req.UpToTime != nil || req.LastFor != "" || req.NextFor != "" {
		return d.status(408, "Bad Request")
	}
	req.MultiFor = slices.DeleteFunc(req.MultiFor, func(s string) bool { return !subject.Valid(s) })
	if len(req.MultiFor) == 0 {
		return d.status(404, "No Results")
	}
	seqs, upTo, err := d.findLast()
	switch {
	case err != nil:
		return d.failed(err)
	case len(seqs) == 0:
		return d.status(404, "No Results")
	case len(seqs) > maxMultiLast:
		return d.status(413, "Too Many Results")
	}
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool { return seq < req.Seq })
	b := batch{directRead: d, place: batchPlace{pending: uint64(len(seqs))}}
	for _, seq := range seqs {
		if !b.more() {
			break
		}
		var m msg.Message
		ok, err := d.st.Store().Reader().Load(seq, &m, nil)
		if err != nil {
			return d.failed(err)
		}
		if !ok { // deleted meanwhile
			b.place.pending--
			continue
		}
		b.send(&m)
	}
	return b.end(upTo)
}

// findLast returns the sequences that a multi_last request selects, and the sequence up to which it
// searched. It stops once there are more than maxMultiLast.
func (d *directRead) findLast() (seqs []uint64, upTo uint64, err error) {
	read, req := d.st.Store().Reader(), &d.req
	upTo = read.State().LastSeq
	if req.UpToSeq > 0 {
		upTo = min(upTo, req.UpToSeq)
	}
	if req.UpToTime != nil {
		next, err := read.SeqAtTime(base.UnixNano(*req.UpToTime))
		if err != nil || next <= 1 {
			return nil, 0, err
		}
		upTo = min(upTo, next-1)
	}
	err = read.AllLast(subject.NewFilter(req.MultiFor...), upTo, func(_ string, seq uint64) bool {
		seqs = append(seqs, seq)
		return len(seqs) <= maxMultiLast
	})
	slices.Sort(seqs)
	return seqs, upTo, err
}

// batch is the state of an answer that consists of several messages.
type batch struct {
	*directRead
	place batchPlace
	sent  int
	bytes int
}

// more reports whether another message is wanted and fits.
func (b *batch) more() bool {
	wanted := b.req.Batch <= 0 || b.sent < b.req.Batch
	return wanted && b.place.pending > 0 && (b.sent == 0 || b.bytes < cmp.Or(b.req.MaxBytes, maxBatchBytes))
}

func (b *batch) send(m *msg.Message) {
	b.place.pending--
	b.sendMessage(m, &b.place)
	b.place.last = m.Seq
	b.sent++
	b.bytes += len(m.Subject) + len(m.Header) + len(m.Data)
}

func (b *batch) end(upTo uint64) *apierr.Error {
	pairs := b.place.headers()
	if upTo > 0 {
		pairs = append(pairs, "Nats-UpTo-Sequence", strconv.FormatUint(upTo, 10))
	}
	return b.status(204, "EOB", pairs...)
}
