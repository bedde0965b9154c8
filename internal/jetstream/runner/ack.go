package runner

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"

	"weir/internal/jetstream/pulls"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// Ack is a client's response to a delivered message: an ack, a nak, a progress report or a
// termination. It arrives on a subject that ReadSubject parses.
type Ack struct {
	Stream, Consumer uint64 // the stream and consumer sequences of the delivery
	Deliveries       uint64
	Time             int64  // the message's timestamp, unix ns; 0 if the subject has none
	Reply            string // the subject for a confirmation; empty if the client wants none
	Payload          []byte
	// From is the connection that has sent a progress report, a receipt or a pull; nil if it is not
	// known.
	From Connection
	// Sender is the connection that has sent any kind of ack. Its ID is 0 if that is not known.
	Sender Client
	// Remote means that the ack has come over a link or from another account.
	Remote bool
	// StampBytes is PullRequest.StampBytes for an ack that pulls.
	StampBytes uint8
	// SentTo is nil unless a server repeats the ack. It is the runner that the ack was first sent
	// to.
	SentTo *Appointment
}

// appendAckTokens appends the numeric tokens of an ack subject: those that ParseAckTokens reads,
// and the number of pending messages.
func appendAckTokens(b []byte, a *Ack, pending uint64) []byte {
	b = append(strconv.AppendUint(b, a.Deliveries, 10), '.')
	b = append(strconv.AppendUint(b, a.Stream, 10), '.')
	b = append(strconv.AppendUint(b, a.Consumer, 10), '.')
	b = append(strconv.AppendInt(b, a.Time, 10), '.')
	return strconv.AppendUint(b, pending, 10)
}

// Subject returns the subject of the ack, given the part of it before the numbers.
func (a Ack) Subject(prefix string) string { return string(appendAckTokens([]byte(prefix), &a, 0)) }

// ParseAckTokens parses the numeric tokens of an ack subject, which follow the consumer's name. ok
// is false if they are missing or not numbers.
func ParseAckTokens(tokens string) (a Ack, ok bool) {
	var n [3]uint64
	for i := range n {
		n[i], tokens, ok = cutNumber(tokens)
		if !ok || tokens == "" {
			return a, false
		}
		tokens = tokens[1:]
	}
	a = Ack{Deliveries: n[0], Stream: n[1], Consumer: n[2]}
	stamp, negative := strings.CutPrefix(tokens, "-")
	if at, _, ok := cutNumber(stamp); ok && at <= math.MaxInt64 {
		a.Time = int64(at)
		if negative {
			a.Time = -a.Time
		}
	}
	return a, true
}

// cutNumber parses the first token as a decimal number. rest is empty or begins with a dot. It is
// several times as fast as strconv, and each ack has four numbers.
func cutNumber(tokens string) (n uint64, rest string, ok bool) {
	i := 0
	for ; i < len(tokens) && tokens[i]-'0' <= 9; i++ {
		n = 10*n + uint64(tokens[i]-'0')
	}
	if i > 19 { // may have overflowed
		var err error
		if n, err = strconv.ParseUint(tokens[:i], 10, 64); err != nil {
			return 0, "", false
		}
	}
	return n, tokens[i:], i > 0 && (i == len(tokens) || tokens[i] == '.')
}

// IsPlainAck reports whether a payload acknowledges a message and asks for nothing else.
func IsPlainAck(payload []byte) bool {
	return len(payload) == 0 || bytes.Equal(payload, ackWord) || bytes.Equal(payload, okWord)
}

// NextWord begins an ack that also asks for the next message. ProgressWord is a progress report.
var NextWord, ProgressWord = pulls.NextWord, []byte("+WPI")

// The other acknowledgements of the client protocol.
var (
	ackWord  = []byte("+ACK")
	okWord   = []byte("+OK")
	nakWord  = []byte("-NAK")
	termWord = []byte("+TERM")
)

func (r *Runner) handleAck(a *Ack, now time.Time) {
	if a.Reply == "" && bytes.HasPrefix(a.Payload, ReceiptWord) {
		r.takeReceipt(a)
		return
	}
	if r.isForNamesake(a) {
		return
	}
	if a.SentTo != nil && !r.isProven(a) {
		r.takeUnproven(a, now)
		return
	}
	a.SentTo = nil
	r.active = now
	p, _ := r.pending.get(a.Stream)
	r.noteAnswer(a, &p)
	if p.state == inFlight && r.cfg.AckPolicy == api.AckExplicit && IsPlainAck(a.Payload) {
		// The usual case needs none of the checks below, nor a second lookup.
		r.sample(a, p)
		r.finish(a.Stream, p)
		r.confirm(a)
		return
	}
	if a.Stream > r.state.Delivered.Stream {
		r.takeAckOfPredecessor(a)
		if r.awaitsStore {
			r.postpone(*a)
			return
		}
	}
	if len(r.holds) > 0 && r.waitsForOutcome(a) {
		return
	}
	if r.hasLetters && r.isGivenUp(a.Stream) {
		r.ackOfGivenUp(a)
		return
	}
	counts := true
	if r.hasLetters {
		if _, waits := r.pending.get(a.Stream); !waits {
			_, counts = r.ended.Get(a.Stream, now)
		}
	}
	word := a.Payload
	if rest, ok := bytes.CutPrefix(word, NextWord); ok {
		r.ackMsg(a, now)
		r.pulls.take(a.pull(rest), now)
		return
	}
	if r.sharing != nil && a.Reply != "" {
		if _, waits := r.pending.get(a.Stream); !waits && r.awaitsDelivery(a.Stream) {
			return // the message will be delivered, so the ack must not be confirmed
		}
	}
	switch {
	case IsPlainAck(word):
		r.ackMsg(a, now)
	case bytes.HasPrefix(word, nakWord):
		r.nak(a, now)
	case bytes.Equal(word, ProgressWord):
		r.progress(a)
	case bytes.HasPrefix(word, termWord):
		r.term(a)
		counts = true // a termination is confirmed even if the message was given up before
	}
	if counts {
		r.confirm(a)
	}
}

// pull returns the pull of an ack with NextWord. rest is the payload after that word.
func (a *Ack) pull(rest []byte) PullRequest {
	req := PullRequest{Reply: a.Reply, Body: bytes.TrimSpace(rest), Connection: a.From, StampBytes: a.StampBytes}
	if a.From != nil {
		req.Client = a.From.Client()
	}
	return req
}

// confirm answers an ack that has a reply subject, once the ack is committed. Acks with an unknown
// payload and repeated acks are confirmed as well. An ack of a message that was never delivered is
// not.
func (r *Runner) confirm(a *Ack) {
	if a.Reply == "" || !r.takesAcks || !r.mayHaveDelivered(a.Stream) || len(r.deltas.onCommit) >= maxAwaited {
		return
	}
	r.tally.NoteWait()
	kept := *a
	r.deltas.whenCommitted(commitAction{ack: &kept})
}

func (r *Runner) ackMsg(a *Ack, now time.Time) {
	if r.cfg.AckPolicy == api.AckAll || r.cfg.AckPolicy == api.AckFlowControl {
		r.ackAll(a)
	} else {
		r.ackOne(a)
	}
}

func (r *Runner) ackOne(a *Ack) {
	p, ok := r.pending.get(a.Stream)
	if !ok {
		if !r.ackDeleted(a.Stream) {
			r.lateAck(a)
			r.noteFinishedLate(a.Stream)
		}
		return
	}
	r.sample(a, p)
	r.finish(a.Stream, p)
}

// finish ends a pending message that is acknowledged.
func (r *Runner) finish(seq uint64, p pendingMsg) {
	r.forget(seq, p)
	r.deltas.recordAck(seq)
	r.totals.Acked++
}

func (r *Runner) ackAll(a *Ack) {
	if a.Stream > r.state.Delivered.Stream {
		return
	}
	if r.acksAll() && r.ackOnlyOwn(a) {
		return
	}
	r.ackDeletedUpTo(a.Stream)
	before := r.pending.len()
	r.pending.passTo(a.Stream, func(seq uint64, p pendingMsg) {
		r.forget(seq, p)
		r.totals.Acked++
	})
	if r.pending.len() < before || r.mayBeLate(a) {
		r.deltas.recordAs(shared, func(o *consumer.Ops) { o.AckAll(a.Stream) })
	}
}

// lateAck records an ack of a message that is no longer pending. The message may have reached
// max_deliver, and the stream may still keep it.
func (r *Runner) lateAck(a *Ack) {
	if r.mayBeLate(a) {
		r.deltas.recordAck(a.Stream)
	}
}

func (r *Runner) mayBeLate(a *Ack) bool {
	wasDelivered := a.Stream <= r.state.Delivered.Stream || r.isTaken(a.Stream)
	return r.cfg.MaxDeliver > 0 && wasDelivered && r.deltas.uncommitted < maxUncommittedTouches
}

func (r *Runner) nak(a *Ack, now time.Time) {
	if a.Stream == 0 && strings.HasPrefix(r.cfg.DeliverSubject, mqttSubjects) {
		r.repeatPending()
		return
	}
	p, ok := r.pending.get(a.Stream)
	if !ok {
		return
	}
	r.env.Advise(r.id, Event{Kind: EventNak, Stream: a.Stream, Consumer: a.Consumer, Deliveries: uint64(p.deliveries)})
	delay, reason, counts := readNak(a.Payload[len(nakWord):])
	if p.state == atGate || p.sending != wasSent || p.state.isDue() && delay <= 0 {
		return // the message is about to be delivered again anyway
	}
	if r.retries() && p.state == resting && delay <= 0 || r.state.Options != nil && a.Deliveries < uint64(p.deliveries) {
		return // this delivery has failed before
	}
	switch {
	case p.isPutOffFor(a):
	case !counts && r.mayPutOff(p):
		r.putOff(a.Stream, p, reason, delay)
	default:
		r.fail(a.Stream, p, withReason(endedByNak, reason), delay)
	}
}

// readNak reads what follows the word of a nak: {"delay": ns or text, "reason": text, "count":
// false}, a Go duration, or any other text as the reason. A delay that is negative or cannot be
// read counts as 0.
func readNak(arg []byte) (delay time.Duration, reason string, counts bool) {
	arg = bytes.TrimSpace(arg)
	if len(arg) == 0 {
		return 0, "", true
	}
	if arg[0] != '{' {
		if delay, err := time.ParseDuration(string(arg)); err == nil {
			return max(delay, 0), "", true
		}
		return 0, string(arg), true
	}
	var body struct {
		Delay  json.RawMessage `json:"delay"`
		Reason any             `json:"reason"` // one that is no text must not cost the delay
		Count  any             `json:"count"`
	}
	if json.Unmarshal(arg, &body) != nil {
		return 0, "", true
	}
	reason, _ = body.Reason.(string)
	return max(readDelay(body.Delay), 0), reason, body.Count != false
}

// readDelay reads nanoseconds or a text. JavaScript writes a large number with an exponent, and one
// that is too large for a duration means the longest.
func readDelay(value []byte) (delay time.Duration) {
	var nanoseconds float64
	switch {
	case json.Unmarshal(value, &delay) == nil:
	case json.Unmarshal(value, &nanoseconds) != nil:
		delay, _ = time.ParseDuration(string(bytes.Trim(value, `"`)))
	case nanoseconds >= math.MaxInt64:
		delay = math.MaxInt64
	case nanoseconds > 0:
		delay = time.Duration(nanoseconds)
	}
	return delay
}

func (r *Runner) progress(a *Ack) {
	p, ok := r.pending.get(a.Stream)
	if ok || r.answerDeleted(a.Stream) {
		r.progressed = r.wall.UnixNano()
	}
	if !ok || p.state == atGate || p.sending != wasSent || p.isPutOffFor(a) {
		return
	}
	at := r.deadline(r.wall.UnixNano(), uint64(p.deliveries))
	if p.state.awaitsRetry() && r.retries() { // its room may be taken, so the report only delays the retry
		at = max(ownTime(at), p.deadline)
		r.recordRest(a.Stream, p, at)
		r.change(a.Stream, p, p.in(resting, at))
		return
	}
	next := p.in(inFlight, at)
	next.ending = unanswered // so that a nak in a late Handover does not count
	// A message stays with the others of its buffer, unless it matters which connection has it.
	mayMove := r.judgesWorkers() && !r.acksAll()
	if a.Deliveries >= uint64(p.deliveries) && (mayMove || next.worker() == nil) {
		r.claim(a, &next)
	}
	r.change(a.Stream, p, r.inFlightUntil(next, at))
	r.deltas.recordTouch(a.Stream, r.wall.UnixNano())
}

func (r *Runner) term(a *Ack) {
	p, ok := r.pending.get(a.Stream)
	if !ok {
		if r.mayBeLate(a) && r.has(r.env.SlowStore, a.Stream) { // the ack of a deleted message would take its loss back
			r.lateAck(a)
		}
		return
	}
	reason := string(bytes.TrimSpace(a.Payload[len(termWord):]))
	switch {
	case r.cfg.AckPolicy == api.AckAll:
		r.ackAll(a)
	case r.sendsLetters():
		r.recordAttempt(a.Stream, p, withReason(reasonTerminated, reason))
		r.giveUp(a.Stream, p, withReason(reasonTerminated, reason))
		r.totals.GivenUp++
	default:
		r.forget(a.Stream, p)
		r.deltas.record(func(o *consumer.Ops) { o.Term(a.Stream) })
		r.totals.GivenUp++
	}
	r.env.Advise(r.id, Event{Kind: EventTerminated, Stream: a.Stream, Consumer: a.Consumer, Deliveries: uint64(p.deliveries), Reason: reason})
}

// sample publishes an ack metric for the share of acks that sample_freq names.
func (r *Runner) sample(a *Ack, p pendingMsg) {
	if r.cfg.SampleFrequency == "" {
		return
	}
	percent, err := strconv.Atoi(strings.TrimSuffix(r.cfg.SampleFrequency, "%"))
	if err != nil || percent <= 0 || p.sent == 0 || a.Stream%100 >= uint64(percent) {
		return
	}
	r.env.Advise(r.id, Event{Kind: EventAckSample, Stream: a.Stream, Consumer: a.Consumer, Deliveries: uint64(p.deliveries), Delay: r.wall.UnixNano() - p.sent})
}
