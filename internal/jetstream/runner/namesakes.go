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
// repeats may reach a consumer that was reset or recreated meanwhile. An ack from a leaf node may
// be for a consumer of another JetStream. Such an ack counts only with a proof that it is for this
// consumer. Without one the message is delivered again, which is the lesser harm.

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

// Doubt says why an ack needs a proof.
type Doubt struct {
	stray    bool // see api.StrayHeader
	repeated bool
	first    Appointment // the runner that a repeated ack was sent to
}

// ReadDoubt returns the Doubt in the header of an ack, or nil.
func ReadDoubt(header []byte) *Doubt {
	_, stray := wire.GetHeader(header, api.StrayHeader)
	text, repeated := wire.GetHeader(header, api.RepeatedHeader)
	if !stray && !repeated {
		return nil
	}
	d := &Doubt{stray: stray, repeated: repeated}
	if _, err := fmt.Sscanf(string(text), appointmentFormat, &d.first.Group, &d.first.Consumer, &d.first.Epoch); err != nil {
		d.first = Appointment{}
	}
	return d
}

func (d *Doubt) header() (header []byte) {
	if d.stray {
		header = wire.SetHeader(nil, api.StrayHeader, "1")
	}
	return d.first.MarkRepeated(header)
}

func (r *Runner) appointment() Appointment { return Appointment{r.id.Group, r.id.ID, r.id.Epoch} }

// continues reports whether this runner is the given one, or has taken over from it directly.
func (r *Runner) continues(first Appointment) bool {
	next := first
	next.Epoch++
	return first == r.appointment() || next == r.appointment() && r.state.Continues
}

// doubtOfSuccessor returns the Doubt for an ack that this runner passes on.
func (r *Runner) doubtOfSuccessor(a *Ack) *Doubt {
	if a.Doubt != nil && a.Doubt.repeated && !r.continues(a.Doubt.first) {
		return a.Doubt
	}
	return &Doubt{stray: a.Doubt != nil && a.Doubt.stray, repeated: true, first: r.appointment()}
}

// isProven reports whether an ack with a Doubt is for this consumer. The timestamp of its message
// proves the stream. A message that is newer than the consumer's creation and its last reset was
// never delivered by a predecessor.
func (r *Runner) isProven(a *Ack) bool {
	if a.Doubt.repeated && !r.continues(a.Doubt.first) {
		return a.Stream > r.state.GivenBefore && r.hasMessageOf(r.env.SlowStore, a)
	}
	return !a.Doubt.stray || r.hasMessageOf(r.env.SlowStore, a)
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
	case a.Doubt.stray:
	case pulls:
		r.pulls.take(a.pull(rest), now)
	case !isPending && !r.hasLetters && r.keys == nil:
		r.confirm(a)
	}
}
