package api

import "strings"

// Repetition marks an ordered consumer's last delivery when it is sent again. A client that has it
// already asks for a new consumer. The value says what could make that request fail.
type Repetition int

// The values of Repetition. Servers send them to each other.
const (
	NoRepetition     Repetition = 0
	RepeatedFreely   Repetition = 1
	RepeatedWithName Repetition = 2 // the client has chosen the consumer's name
	RepeatedAtLimit  Repetition = 3 // max_consumers leaves no room
)

// Mark adds zeros to the ack subject of a last delivery, which ends with 0 pending messages. Unlike
// a header, they cannot come from a publisher, and a client whose server does not know of them
// reads the same message.
func (r Repetition) Mark(ack []byte) []byte { return append(ack, "000"[:r]...) }

// RepetitionOf returns the mark of a reply subject. A Stamp replaces it.
func RepetitionOf(reply string) Repetition {
	if !strings.HasSuffix(reply, "00") { // every delivery passes here
		return NoRepetition
	}
	rest := strings.TrimRight(reply, "0")
	if !strings.HasSuffix(rest, ".") || !strings.HasPrefix(rest, AckPrefix) || IsStamped(reply) {
		return NoRepetition
	}
	return Repetition(len(reply) - len(rest) - 1)
}
