package ingest

import (
	"errors"
	"strconv"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

func isOverloaded(err error) bool { return errors.Is(err, rafthost.ErrOverloaded) }

// ack answers the publisher of a message that was applied, or of an atomic batch.
func (in *Ingest) ack(reply string, whole *batch, p *groupstate.Published, out *router.Batch) {
	if len(p.Replaces) > 0 {
		kept := whole
		if whole != nil { // copy the fields, because the batch is recycled
			kept = &batch{id: whole.id, count: whole.count}
		}
		in.replica.PurgeReplaced(*p, func(p *groupstate.Published, out *router.Batch) { in.ack(reply, kept, p, out) })
		return
	}
	if reply == "" || in.replica.NoAck() {
		if p.Err != nil {
			in.CountRefusal(p.Err)
		}
		return
	}
	a, ok := in.node.acks.Get().(*ackMemory)
	if !ok {
		a = new(ackMemory)
	}
	defer in.node.acks.Put(a)
	a.subject = append(a.subject[:0], reply...)
	a.msg = router.Msg{Subject: a.subject}
	switch {
	case p.Err != nil:
		a.msg.Payload = in.publishError(p.Err, p.Seq)
	case whole != nil:
		a.msg.Payload = in.batchAck(p.Seq, whole.id, uint64(whole.count))
	default:
		a.payload = in.appendAck(a.payload[:0], p)
		a.msg.Payload = a.payload
	}
	in.node.answer(in.Account, out, &a.msg)
}

// ackMemory is reused for one ack after another, because the router does not keep the messages that
// it is given.
type ackMemory struct {
	msg              router.Msg
	subject, payload []byte
}

func (in *Ingest) reply(to string, body []byte) {
	in.node.answer(in.Account, nil, &router.Msg{Subject: []byte(to), Payload: body})
}

func (in *Ingest) batchAck(seq uint64, id string, count uint64) []byte {
	b := in.appendAck(nil, &groupstate.Published{Published: stream.Published{Seq: seq}})
	b = append(b[:len(b)-1], `,"batch":`...)
	b = appendJSON(b, id)
	b = append(b, `,"count":`...)
	return append(strconv.AppendUint(b, count, 10), '}')
}

func appendJSON(b []byte, text string) []byte { return append(b, base.JSON(text)...) }

// ackHead returns the prefix of a stream's PubAcks, up to the sequence.
func ackHead(name string) []byte {
	return append(appendJSON([]byte(`{"stream":`), name), `,"seq":`...)
}

func (in *Ingest) appendAck(b []byte, p *groupstate.Published) []byte {
	b = append(b, in.ackHead...)
	b = strconv.AppendUint(b, p.Seq, 10)
	if in.node.Domain != "" {
		b = append(b, `,"domain":`...)
		b = appendJSON(b, in.node.Domain)
	}
	if p.Duplicate {
		b = append(b, `,"duplicate":true`...)
	}
	if p.Counter != "" {
		b = append(b, `,"val":`...)
		b = strconv.AppendQuote(b, p.Counter)
	}
	return append(b, '}')
}

func (in *Ingest) publishError(e *apierr.Error, seq uint64) []byte {
	in.CountRefusal(e)
	return publishError(in.Stream, e, seq)
}

func publishError(stream string, e *apierr.Error, seq uint64) []byte {
	return base.JSON(struct {
		Error  *apierr.Error `json:"error"`
		Stream string        `json:"stream"`
		Seq    uint64        `json:"seq"`
	}{e, stream, seq})
}

// refuse answers a publisher whose message was not taken.
func (in *Ingest) refuse(reply string, e *apierr.Error) {
	if reply == "" {
		in.CountRefusal(e)
		return
	}
	in.node.answer(in.Account, nil, &router.Msg{
		Subject: []byte(reply), Header: wire.StatusBlock(429, "Too Many Requests"), Payload: in.publishError(e, 0),
	})
}
