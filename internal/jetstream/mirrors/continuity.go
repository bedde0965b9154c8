package mirrors

import (
	"strings"

	"weir/internal/state/stream"
)

// This file decides whether an origin continues the messages that were copied from it. A wrong
// answer skips messages or repeats them. identity.go carries the decision out.

// originFacts are what a copy knows when it has connected to its origin.
type originFacts struct {
	isMirror bool
	recorded string // the identity that the copy has recorded for its origin, if any
	position uint64 // the last sequence of the origin that was copied

	identity  string // the identity that the origin reports; nats-server reports none
	ancestors string // the streams that the origin was restored from; see stream.SharedWith
	wentBack  bool   // the origin has lost messages that were copied
}

// continuity says how a copy continues.
type continuity string

const (
	// continues means that the origin's next message follows the last copied one.
	continues continuity = "continues"
	// rewinds means that a source continues after the last message that its origin still has.
	rewinds continuity = "rewinds"
	// startsOver means that the origin of a source is another stream. The source copies all of it,
	// except the messages that it has copied from an ancestor.
	startsOver continuity = "starts over"
	// lacksMessages means that the origin of a mirror has other messages at sequences that the
	// mirror has passed. A mirror keeps the sequences of its origin, so it cannot copy these.
	lacksMessages continuity = "lacks messages"
	// unproven means that identities say nothing about the origin of a mirror, so its state
	// decides.
	unproven continuity = "unproven"
)

// replacedMark is the prefix of the identity that a mirror records when it lacks messages.
const replacedMark = "-"

func (o originFacts) continuity() continuity {
	if o.isMirror {
		return o.ofMirror()
	}
	isOther := o.recorded != "" && o.identity != "" && o.identity != o.recorded
	switch {
	case isOther:
		return startsOver
	case o.wentBack:
		return rewinds
	}
	return continues
}

func (o originFacts) ofMirror() continuity {
	former, isMarked := strings.CutPrefix(o.recorded, replacedMark)
	shared, isRestored := stream.SharedWith(o.ancestors, former)
	isSame := o.identity != "" && o.identity == o.recorded
	stillLacks := isMarked && (o.identity == former || isRestored)
	backupWasOlder := isRestored && shared < o.position
	switch {
	case stillLacks, o.wentBack, backupWasOlder:
		return lacksMessages
	case isSame, isRestored, o.position == 0:
		return continues
	}
	return unproven
}
