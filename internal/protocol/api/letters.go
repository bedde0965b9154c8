package api

import (
	"cmp"
	"strings"
	"time"
)

// LetterSelection chooses dead letters by their original messages. The zero value chooses all.
type LetterSelection struct {
	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`
	Subject  string `json:"subject,omitempty"` // may have wildcards
	// Reason is a part of a letter's Reason, Group or Cause, in any letter case.
	Reason string `json:"reason,omitempty"`
	// Group is the whole of a letter's Group.
	Group string `json:"group,omitempty"`
	// The message was given up at or after Since, and before Until.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
}

// LettersRequest asks STREAM.MSG.GET for a page of dead letters. It has no subject of its own, so
// that the permission to read a stream's messages decides.
type LettersRequest struct {
	Letters *LetterSelection `json:"letters"`
	// From, UpTo and Filter concern the sequences and subjects of the letters themselves.
	From   uint64 `json:"from_seq,omitempty"`
	UpTo   uint64 `json:"up_to_seq,omitempty"`
	Filter string `json:"filter,omitempty"`
}

// LettersResponse is a page of letters, which may be empty. If Next is set, the next request passes
// it as From, with UpTo.
type LettersResponse struct {
	Response
	Letters []Letter `json:"letters"`
	Next    uint64   `json:"next_seq,omitempty"`
	UpTo    uint64   `json:"up_to_seq"`
}

// Letter describes a dead letter.
type Letter struct {
	Seq uint64 `json:"seq"`
	// These four say where the message was given up.
	Stream    string `json:"stream"`
	Consumer  string `json:"consumer"`
	Subject   string `json:"subject"`
	StreamSeq uint64 `json:"stream_seq"`

	Time time.Time `json:"time"`
	// Cause is the header Weir-Dead-Reason. Reason is what a worker last said, or else Cause. Group
	// is the ReasonGroup of that, and Stack what the worker has sent with it.
	Cause      string    `json:"cause"`
	Reason     string    `json:"reason"`
	Group      string    `json:"group"`
	Stack      string    `json:"stack,omitempty"`
	Deliveries uint64    `json:"deliveries"`
	Returns    uint64    `json:"returns,omitempty"`
	Attempts   []Attempt `json:"attempts,omitempty"`
	Size       int       `json:"size"`
	Preview    []byte    `json:"preview,omitempty"` // the start of the payload
}

// CutStack separates a worker's reason from the top of the stack that may follow it. Only the
// description of one job shows the stack, so that lists and warnings stay short.
func CutStack(text string) (reason, stack string) {
	reason, stack, _ = strings.Cut(text, " | stack: ")
	return reason, stack
}

// WorkersReason returns the worker's own words in Attempt.Ended, or all of it if it has none. It
// leaves out their stack.
func WorkersReason(ended string) string {
	ended, _ = CutStack(ended)
	_, words, _ := strings.Cut(ended, ": ")
	return cmp.Or(words, ended)
}

// ReasonGroup leaves out the words of a reason that look like ids or addresses.
func ReasonGroup(reason string) string {
	words := strings.Fields(reason)
	for i, word := range words {
		if strings.ContainsAny(word, "0123456789@") {
			words[i] = "…"
		}
	}
	return strings.Join(words, " ")
}

// IsDeadConsumer reports whether a consumer carries the handlers for a queue's dead jobs. It is a
// part of that queue, and is not listed or judged by itself.
func IsDeadConsumer(stream, name string) bool {
	return name == DeadConsumer && strings.HasPrefix(stream, DeadStreamPrefix)
}
