package runner

import (
	"bytes"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

// # Acks that may be meant for a namesake
//
// An ack names its stream and its consumer, and names are given out again. An ack that a server
// repeats may reach a consumer that was reset or recreated meanwhile. Such an ack counts only with
// a proof that it is for this consumer. Without one the message is delivered again, which is the
// lesser harm.
//
// A worker may also outlive its stream, and answer when another one has that name and sequence. The
// timestamp in its ack is then older than the stream, and differs from that of the message.
//
// A remote ack may be for a consumer of another JetStream or account, whose stream may be a mirror
// with the same timestamps. So it never proves a delivery; see docs/developers/acks.md.

// Appointment identifies a runner among all that a cluster ever had.
type Appointment struct {
	Group           base.GroupID
	Consumer, Epoch uint64
}

const appointmentFormat = "%d.%d.%d"

// MarkRepeated returns the header for an ack that was sent to this runner before. The zero
// Appointment stands for an unknown runner. A mark that the header has already stays.
func (to Appointment) MarkRepeated(header []byte) []byte {
	if _, marked := wire.GetHeader(header, api.RepeatedHeader); marked {
		return header
	}
	return wire.SetHeader(header, api.RepeatedHeader, fmt.Sprintf(appointmentFormat, uint64(to.Group), to.Consumer, to.Epoch))
}

// ReadHeader sets the fields of an ack that servers send in its header.
func (a *Ack) ReadHeader(header []byte) {
	_, a.Remote = wire.GetHeader(header, api.RemoteAckHeader)
	if text, repeated := wire.GetHeader(header, api.RepeatedHeader); repeated {
		a.SentTo = new(Appointment)
		if _, err := fmt.Sscanf(string(text), appointmentFormat, &a.SentTo.Group, &a.SentTo.Consumer, &a.SentTo.Epoch); err != nil {
			*a.SentTo = Appointment{}
		}
	}
}

// headerForSuccessor returns the header of an ack that this runner passes on to another node.
func (r *Runner) headerForSuccessor(a *Ack) (header []byte) {
	if a.Remote {
		header = wire.SetHeader(nil, api.RemoteAckHeader, "1")
	}
	return r.firstRunnerOf(a).MarkRepeated(header)
}

func (r *Runner) appointment() Appointment { return Appointment{r.id.Group, r.id.ID, r.id.Epoch} }

// continues reports whether this runner is the given one, or has taken over from it directly.
func (r *Runner) continues(first Appointment) bool {
	next := first
	next.Epoch++
	return first == r.appointment() || next == r.appointment() && r.state.Continues
}

// firstRunnerOf returns the Ack.SentTo of an ack that this runner passes on.
func (r *Runner) firstRunnerOf(a *Ack) *Appointment {
	if a.SentTo != nil && !r.continues(*a.SentTo) {
		return a.SentTo
	}
	return new(r.appointment())
}

// isProven reports whether a repeated ack is for this consumer. The timestamp of its message proves
// the stream. A message that is newer than the consumer's creation and its last reset was never
// delivered by a predecessor.
func (r *Runner) isProven(a *Ack) bool {
	return r.continues(*a.SentTo) || a.Stream > r.state.GivenBefore && r.hasMessageOf(r.env.SlowStore, a)
}

// isForNamesake reports whether an ack cannot stem from a delivery of this consumer. For a remote
// ack, that is so if its message was not sent yet, or has another timestamp here.
func (r *Runner) isForNamesake(a *Ack) bool {
	if !a.Remote {
		return a.Time < r.state.StreamCreated && r.isForDeletedStream(a)
	}
	p, _ := r.pending.get(a.Stream)
	switch {
	case p.deliveries == 1 && (p.state == atGate || p.sending == notSent):
		return true
	case a.Time == 0: // no server makes such a subject
		return false
	case p.stored != 0:
		return p.stored != a.Time
	}
	ok, err := r.env.SlowStore.Load(a.Stream, &r.scratch.m, r.scratch.buf)
	r.mustAwait(err)
	return err != nil || ok && r.scratch.m.Time != a.Time
}

// Programs also build ack subjects themselves, and these acks must count. Their timestamp may be a
// placeholder or have a coarser unit, which puts it before earliestTimestamp (2001, in Unix
// nanoseconds). Or it has lost its last digits, by less than timestampRounding.
const (
	earliestTimestamp = 1e18
	timestampRounding = time.Millisecond
)

// isForDeletedStream reports whether an ack that is older than the stream names another message
// than the stream has. A mirror and a restored stream have such old messages of their own.
func (r *Runner) isForDeletedStream(a *Ack) bool {
	if a.Time < earliestTimestamp {
		return false
	}
	p, _ := r.pending.get(a.Stream)
	if p.stored == 0 {
		ok, err := r.env.SlowStore.Load(a.Stream, &r.scratch.m, r.scratch.buf)
		if !ok || err != nil {
			return false
		}
		p.stored = r.scratch.m.Time
	}
	return time.Duration(p.stored-a.Time).Abs() >= timestampRounding
}

// hasMessageOf reports whether the stream has a message with the sequence and timestamp of an ack.
// It leaves the message in the scratch memory.
func (r *Runner) hasMessageOf(store Store, a *Ack) bool {
	ok, err := store.Load(a.Stream, &r.scratch.m, r.scratch.buf)
	r.mustAwait(err)
	return err == nil && ok && r.scratch.m.Time == a.Time
}

// takeUnproven handles an ack that must not change any message. A repeated ack still gets the
// messages that it asks for, or a confirmation if its message is finished anyway.
func (r *Runner) takeUnproven(a *Ack, now time.Time) {
	rest, pulls := bytes.CutPrefix(a.Payload, NextWord)
	_, isPending := r.pending.get(a.Stream)
	switch {
	case pulls:
		r.pulls.take(a.pull(rest), now)
	case !isPending && !r.hasLetters && r.keys == nil:
		r.confirm(a)
	}
}
