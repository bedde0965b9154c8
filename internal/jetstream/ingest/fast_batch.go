package ingest

import (
	"bytes"
	"math"
	"strconv"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/stream"
)

// fastSuffix ends the reply subjects of fast batches (ADR-50):
// <prefix>.<id>.<flow>.<gap ok or fail>.<sequence>.<operation>.$FI
var fastSuffix = []byte(".$FI")

const (
	// defaultFlow is the number of messages per flow ack if the reply subject names no valid
	// number.
	defaultFlow = 10
	// sharedFlow is the number of messages per flow ack that all fast publishers of a stream share.
	sharedFlow = 500
)

// fastPart is a message's position in a fast batch. maxFlow is the largest number of messages that
// its publisher accepts between two flow acks.
type fastPart struct {
	stream.FastPart
	maxFlow uint64
}

// fastFlow says how often a fast batch is acknowledged. Only the leader has it. The batch's
// position is replicated (see stream.FastPart), so a new leader can continue the batch. It starts
// with an ack for every message.
type fastFlow struct {
	max     uint64
	flow    uint64 // messages per flow ack
	acked   uint64 // the batch sequence of the last flow ack
	touched time.Time
}

// parseFast reads a reply subject that ends with fastSuffix.
func parseFast(reply []byte) (p fastPart, ok bool) {
	rest := reply[:len(reply)-len(fastSuffix)]
	var tokens [5][]byte // operation, sequence, gap, flow, id
	for i := range tokens {
		dot := bytes.LastIndexByte(rest, '.')
		if dot < 0 {
			return p, false
		}
		tokens[i], rest = rest[dot+1:], rest[:dot]
	}
	op, err := strconv.ParseUint(string(tokens[0]), 10, 8)
	seq, seqErr := strconv.ParseUint(string(tokens[1]), 10, 64)
	gap := string(tokens[2])
	if err != nil || seqErr != nil || op > uint64(stream.FastPing) || seq == 0 || seq == math.MaxUint64 || gap != "ok" && gap != "fail" {
		return p, false
	}
	p.FastPart = stream.FastPart{ID: string(tokens[4]), Seq: seq, Op: stream.FastOp(op), GapOK: gap == "ok"}
	flow, err := strconv.ParseUint(string(tokens[3]), 10, 64)
	if err != nil || flow == 0 {
		flow = defaultFlow
	}
	p.maxFlow = min(flow, math.MaxUint16)
	first := p.Op == stream.FastStart || p.Op == stream.FastCommit || p.Op == stream.FastPing
	return p, p.ID != "" && (seq == 1 && first || seq > 1 && p.Op != stream.FastStart)
}

// ReplyTail returns the tokens at the end of a reply subject that give a message's position in a
// fast batch, including the dot before them. It returns nil for other subjects.
func ReplyTail(reply []byte) []byte {
	if !bytes.HasSuffix(reply, fastSuffix) {
		return nil
	}
	at := len(reply) - len(fastSuffix)
	for range 5 {
		if at = bytes.LastIndexByte(reply[:at], '.'); at < 0 {
			return nil
		}
	}
	return reply[at:]
}

func (in *Ingest) takeFast(node base.NodeID, m *router.Msg) {
	part, ok := parseFast(m.Reply)
	in.mu.Lock()
	if !in.role.takes() {
		in.mu.Unlock()
		return
	}
	answer, starts := in.takePartLocked(in.queueOfLocked(node, m), m, &part, ok)
	if starts {
		in.starting++
		defer in.startAnswered()
	}
	in.proposeSoonLocked()
	in.mu.Unlock()
	if answer != nil {
		in.reply(string(m.Reply), answer)
	}
}

func (in *Ingest) startAnswered() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.starting--
	in.proposeSoonLocked()
}

// takePartLocked queues a message of a fast batch. It returns an immediate answer for the
// publisher, or nil, and whether that answer starts the batch. A message for which there is no room
// is dropped, and the answer to the next one reports the gap.
func (in *Ingest) takePartLocked(q *queue, m *router.Msg, part *fastPart, valid bool) (answer []byte, starts bool) {
	begins := part.Op == stream.FastStart && in.fast[part.ID] == nil
	e := in.refusePartLocked(q, m, part, valid)
	if e == nil && begins && !in.admitFastLocked() {
		e = apierr.JSBatchPublishTooManyInflight
	}
	if e == nil {
		plain := *m
		plain.Header = wire.DelHeader(m.Header, api.LevelHeader)
		e = in.gatherLocked(q, &plain, part, nil)
	}
	switch {
	case e != nil && (in.rules.NoAck || e == apierr.JSStreamTooManyRequests && part.Seq > 1):
		return nil, false
	case e != nil:
		return in.publishError(e, 0), false
	}
	if !begins {
		return nil, false
	}
	f := in.openFastLocked(part, 0)
	if in.rules.NoAck {
		return nil, false
	}
	return flowAck(f), true
}

// refusePartLocked makes the checks that do not depend on the stream's messages.
func (in *Ingest) refusePartLocked(q *queue, m *router.Msg, part *fastPart, valid bool) *apierr.Error {
	if e := in.checkSizeLocked(m); e != nil {
		return e
	}
	switch {
	case !in.rules.AllowBatched:
		return apierr.JSBatchPublishDisabledErr
	case !valid:
		return apierr.JSBatchPublishInvalidPatternErr
	case len(part.ID) > maxBatchID:
		return apierr.JSBatchPublishInvalidBatchIDErr
	case api.LevelTooHigh(m.Header):
		end := fastPart{FastPart: stream.FastPart{ID: part.ID, Seq: part.Seq, Op: stream.FastAbandon}}
		in.gatherLocked(q, &router.Msg{Subject: m.Subject}, &end, nil)
		return apierr.JSRequiredApiLevelErr
	}
	return nil
}

// admitFastLocked reports whether one more fast batch may be open.
func (in *Ingest) admitFastLocked() bool {
	limits := &in.node.limits.Load().batches
	perStream, total := limits.fast()
	if len(in.fast) >= perStream {
		in.dropIdleFastLocked(in.node.Clock.Now().Add(-limits.timeout()))
	}
	return len(in.fast) < perStream && in.batches.fast.hasRoom(total)
}

// openFastLocked starts the flow control of a batch whose last acknowledged sequence is acked. The
// only fast publisher of a stream gets its full flow at once.
func (in *Ingest) openFastLocked(part *fastPart, acked uint64) *fastFlow {
	f := &fastFlow{max: part.maxFlow, flow: 1, acked: acked, touched: in.node.Clock.Now()}
	if len(in.fast) == 0 {
		f.flow = min(f.max, sharedFlow)
	}
	in.fast[part.ID] = f
	in.batches.fast.add(1, 0) // admitFastLocked has checked the limit
	in.replica.TendSoon()
	return f
}

func (in *Ingest) closeFastLocked(id string) {
	if in.fast[id] != nil {
		delete(in.fast, id)
		in.batches.fast.remove(1)
	}
}

func (in *Ingest) closeAllFastLocked() {
	for id := range in.fast {
		in.closeFastLocked(id)
	}
}

// dropIdleFastLocked forgets the batches that have received no message since a time. The stream's
// state forgets them, too.
func (in *Ingest) dropIdleFastLocked(since time.Time) {
	for id, f := range in.fast {
		if !f.touched.After(since) {
			in.closeFastLocked(id)
		}
	}
}

// adjust moves the flow towards this publisher's share of sharedFlow, by doubling or halving it.
func (f *fastFlow) adjust(publishers int) {
	share := min(f.max, max(1, sharedFlow/uint64(publishers)))
	if f.flow < share {
		f.flow = min(2*f.flow, share)
	} else {
		f.flow = max(f.flow/2, share)
	}
}

// answerFast answers the publisher of a part that was applied.
func (in *Ingest) answerFast(reply string, part *fastPart, r *stream.FastResult, out *router.Batch) {
	if reply == "" || part.Op == stream.FastAbandon {
		return
	}
	for _, body := range in.fastAnswers(part, r) {
		in.node.Router.Publish(in.Account, router.Internal.InBatch(out), &router.Msg{Subject: []byte(reply), Payload: body})
	}
}

// fastAnswers returns the answers to a message of a fast batch, in their order: a gap report, then
// an error or a flow ack, and then the PubAck if the batch has ended.
func (in *Ingest) fastAnswers(part *fastPart, r *stream.FastResult) (answers [][]byte) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if r.Gap > 0 {
		answers = append(answers, flowGap(r.Gap, r.At))
	}
	switch {
	case r.Unknown && in.rules.NoAck:
		in.closeFastLocked(part.ID)
		return answers
	case r.Err != nil && (r.Unknown || r.Ended && r.Count == 0 && !part.GapOK):
		in.closeFastLocked(part.ID)
		return append(answers, in.publishError(r.Err, 0))
	case r.Err != nil:
		answers = append(answers, flowError(part.Seq, r.Err))
	case !r.Ended && (!in.rules.NoAck || part.Op == stream.FastPing):
		if ack := in.acknowledgeFastLocked(part, r); ack != nil {
			answers = append(answers, ack)
		}
	}
	if r.Ended {
		in.closeFastLocked(part.ID)
		answers = append(answers, in.batchAck(r.Last, part.ID, r.Count))
	}
	return answers
}

// acknowledgeFastLocked returns the flow ack that is due after a message, or nil.
func (in *Ingest) acknowledgeFastLocked(part *fastPart, r *stream.FastResult) []byte {
	f := in.fast[part.ID]
	switch {
	case f != nil:
	case part.Op == stream.FastPing:
		f = in.openFastLocked(part, part.Seq)
	default:
		f = in.openFastLocked(part, part.Seq-1)
		f.flow = 1
	}
	f.touched = in.node.Clock.Now()
	ping := part.Op == stream.FastPing
	if part.Seq >= f.acked+f.flow && (ping || r.Seq > 0) {
		f.acked += (part.Seq - f.acked) / f.flow * f.flow
		f.adjust(len(in.fast))
		return flowAck(f)
	}
	if ping {
		return flowAck(f)
	}
	return nil
}

func flowAck(f *fastFlow) []byte {
	b := strconv.AppendUint([]byte(`{"type":"ack","seq":`), f.acked, 10)
	return append(strconv.AppendUint(append(b, `,"msgs":`...), f.flow, 10), '}')
}

func flowGap(due, at uint64) []byte {
	b := strconv.AppendUint([]byte(`{"type":"gap","last_seq":`), due, 10)
	return append(strconv.AppendUint(append(b, `,"seq":`...), at, 10), '}')
}

func flowError(seq uint64, e *apierr.Error) []byte {
	return base.JSON(struct {
		Type  string        `json:"type"`
		Seq   uint64        `json:"seq"`
		Error *apierr.Error `json:"error"`
	}{"err", seq, e})
}
