package runner

import (
	"bytes"
	"strings"
	"time"
	"unicode"

	"weir/internal/base"
	"weir/internal/state/consumer"
)

// A consumer with the option weir.dead_letter stores the messages that it gives up in another
// stream (package ackpublish). The runner only decides that a message is given up. From then on the
// runner does nothing with the message, which stays pending until its dead letter is stored.

// Reasons why a message is given up.
const (
	reasonMaxDeliver = "max_deliver"
	reasonTerminated = "terminated"
)

// maxReason bounds the reason that a client gives with +TERM or -NAK, in bytes.
const maxReason = 512

func (r *Runner) sendsLetters() bool {
	return r.state.Options != nil && r.state.Options.DeadLetter != ""
}

// giveUp records that a message is given up, so that its dead letter gets stored.
func (r *Runner) giveUp(seq uint64, p pendingMsg, reason string) {
	r.change(seq, p, p.in(givenUp, 0))
	d := consumer.Dead{Time: r.wall.UnixNano(), Reason: reason}
	r.deltas.record(func(o *consumer.Ops) { o.GiveUp(seq, d) })
}

// GivenUp tells the runner that a pending message has left the stream, and that its dead letter
// will be stored.
func (r *Runner) GivenUp(seq uint64) {
	r.post(func(r *Runner) {
		if p, ok := r.pending.get(seq); ok {
			r.leftStream(seq, p)
		}
	})
}

func (r *Runner) leftStream(seq uint64, p pendingMsg) {
	if p.state != givenUp {
		r.adviseDeleted(seq, p)
	}
	r.change(seq, p, p.in(givenUp, 0))
}

// dropMissing ends a pending message that has left the stream. If the group has a copy of it for a
// dead letter, it stays pending. That way max_ack_pending bounds the number of copies.
func (r *Runner) dropMissing(seq uint64, p pendingMsg) {
	hasCopy := false
	if r.hasLetters {
		r.env.View(r.id.ID, func(c *consumer.Consumer) { hasCopy = c.HasCopy(seq) })
	}
	if hasCopy {
		r.leftStream(seq, p)
	} else {
		r.lose(seq, p)
	}
}

// takeBackAck undoes an ack that came too late: the message had left the stream, and its dead
// letter was being stored. The ack is not confirmed, and the message is pending again.
func (r *Runner) takeBackAck(seq uint64) {
	r.ended.Delete(seq)
	for i := range r.deltas.onCommit {
		if a := &r.deltas.onCommit[i]; a.ack != nil && a.ack.Stream == seq {
			a.ack = nil
		}
	}
	r.env.View(r.id.ID, func(c *consumer.Consumer) {
		if p, ok := c.PendingOf(seq); ok {
			was, _ := r.pending.get(seq)
			r.change(seq, was, pendingMsg{consumer: p.ConsumerSeq, deliveries: p.Deliveries, sent: p.Time, state: givenUp})
		}
	})
}

// newEnded returns the set for Runner.ended. It keeps entries for a minute, because clients repeat
// an ack for less than that.
func newEnded() base.Recent[uint64, struct{}] {
	return base.Recent[uint64, struct{}]{Keep: time.Minute, Max: 1 << 14}
}

func (r *Runner) isGivenUp(seq uint64) bool {
	p, ok := r.pending.get(seq)
	return ok && p.state == givenUp
}

// ackOfGivenUp handles an ack of any kind for a message that was given up. The ack comes too late
// to count, so only a termination is confirmed.
func (r *Runner) ackOfGivenUp(a *Ack) {
	if rest, ok := bytes.CutPrefix(a.Payload, NextWord); ok {
		r.pulls.take(a.pull(rest), r.now)
	} else if bytes.HasPrefix(a.Payload, termWord) {
		r.confirm(a)
	}
}

// withReason appends a client's text, as one line, to the word for how a delivery has ended.
func withReason(how, text string) string {
	text = strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return ' '
		}
		return c
	}, strings.ToValidUTF8(text[:min(len(text), maxReason)], ""))
	if text = strings.TrimSpace(text); text == "" {
		return how
	}
	return how + ": " + text
}
