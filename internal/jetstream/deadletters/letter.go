package deadletters

import (
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// Headers of a dead letter.
const (
	deadPrefix     = "Weir-Dead-"
	deadStream     = deadPrefix + "Stream"
	deadConsumer   = deadPrefix + "Consumer"
	deadSubject    = deadPrefix + "Subject"
	deadSequence   = deadPrefix + "Sequence"
	deadDeliveries = deadPrefix + "Deliveries"
	deadReason     = deadPrefix + "Reason"
	deadTime       = deadPrefix + "Time"
	// This header is repeated for each of the message's last deliveries. Its value is an attempt.
	attemptName = "Attempt"
)

// returnsHeader counts how often a message was sent back. It stays on the message's next letter.
// The first return to one consumer adds it, because a return to all restores the original headers.
const returnsHeader = "Weir-Returns"

// firstPrefix is the prefix of the headers that describe the first dead letter, when a dead letter
// is itself given up.
const firstPrefix = deadPrefix + "First-"

// deadHeaders lists the headers of a dead letter, without the variants with firstPrefix.
var deadHeaders = []string{
	stream.LetterHeader, deadStream, deadConsumer, deadSubject, deadSequence, deadDeliveries, deadReason, deadTime,
}

// letter describes the original message of a dead letter, and why a consumer gave it up.
type letter struct {
	stream, consumer string
	subject          string // of the message in its stream
	seq              uint64 // of the message in its stream
	deliveries       uint64
	reason           string // one line
	time             time.Time
	attempts         []consumer.Attempt
}

// addTo adds the letter's headers to those of its message. If the message is a dead letter itself,
// the headers of its first letter are kept under firstPrefix.
func (l *letter) addTo(header []byte) []byte {
	first, prefix := firstLetter(header)
	firstAttempts := attemptsOf(header, prefix)
	header = cutLetter(header)
	for i, value := range []string{
		"true", l.stream, l.consumer, l.subject, strconv.FormatUint(l.seq, 10), strconv.FormatUint(l.deliveries, 10), l.reason,
		l.time.UTC().Format(time.RFC3339Nano),
	} {
		header = wire.AppendHeader(header, deadHeaders[i], value)
	}
	for _, a := range l.attempts {
		header = wire.AppendHeader(header, deadPrefix+attemptName, string(base.JSON(api.Attempt{Delivery: a.Delivery, Time: time.Unix(0, a.Time).UTC(), Client: a.Client, Ended: a.Ended})))
	}
	for i, value := range first {
		header = wire.AppendHeader(header, firstPrefix+strings.TrimPrefix(deadHeaders[i], deadPrefix), value)
	}
	for _, value := range firstAttempts {
		header = wire.AppendHeader(header, firstPrefix+attemptName, value)
	}
	return header
}

// escaped returns the headers of a letter or a returned message in ASCII.
func escaped(header []byte) []byte {
	if ascii.Is(header) {
		return header
	}
	return ascii.EscapeOwn(header)
}

// cutLetter returns the headers of a message without those of letters.
func cutLetter(header []byte) []byte {
	for _, name := range deadHeaders {
		header = ascii.DelHeader(header, name)
		header = ascii.DelHeader(header, firstPrefix+strings.TrimPrefix(name, deadPrefix))
	}
	for _, name := range []string{deadPrefix + attemptName, firstPrefix + attemptName, stream.ReturnedToHeader} {
		header = ascii.DelHeader(header, name)
	}
	return header
}

// firstLetter returns the values of deadHeaders from the first time that a message became a dead
// letter, or nil if the message is no dead letter. Only the first and the last letter are
// remembered. prefix is that of the headers which have the values.
func firstLetter(header []byte) (values []string, prefix string) {
	if _, isLetter := wire.GetHeader(header, stream.LetterHeader); !isLetter {
		return nil, ""
	}
	for _, prefix := range []string{firstPrefix, deadPrefix} {
		if values = valuesOf(header, prefix); values != nil {
			return values, prefix
		}
	}
	return nil, ""
}

// attemptsOf returns the values of the headers for attempts with a prefix, and none if that is
// empty.
func attemptsOf(header []byte, prefix string) (values []string) {
	wire.VisitHeaders(header, func(name, value []byte) bool {
		if prefix != "" && string(name) == prefix+attemptName {
			values = append(values, string(value))
		}
		return true
	})
	return values
}

// valuesOf returns the values of deadHeaders, with prefix in place of deadPrefix in their names. It
// returns nil if any is missing.
func valuesOf(header []byte, prefix string) (values []string) {
	for _, name := range deadHeaders {
		value, ok := ascii.GetHeader(header, prefix+strings.TrimPrefix(name, deadPrefix))
		if !ok {
			return nil
		}
		values = append(values, value)
	}
	return values
}

// returnedHeader returns the headers that a dead letter's message has when it is sent back. If that
// message was a dead letter before, it gets the headers of its first letter again. onlyTo is the
// consumer that alone gets the message, or empty for all.
func returnedHeader(header []byte, onlyTo string) []byte {
	before, attempts := valuesOf(header, firstPrefix), attemptsOf(header, firstPrefix)
	header = cutLetter(header)
	for i, value := range before {
		header = wire.AppendHeader(header, deadHeaders[i], value)
	}
	for _, value := range attempts {
		header = wire.AppendHeader(header, deadPrefix+attemptName, value)
	}
	text, counted := wire.GetHeader(header, returnsHeader)
	if onlyTo != "" {
		header = wire.AppendHeader(header, stream.ReturnedToHeader, onlyTo)
	} else if !counted {
		return header
	}
	returns, _ := strconv.ParseUint(string(text), 10, 32) // 0 if the message was never sent back
	return wire.AppendHeader(wire.DelHeader(header, returnsHeader), returnsHeader, strconv.FormatUint(returns+1, 10))
}

// origin reads the stream and the subject of the original message from the headers of a dead
// letter. ok is false unless a server has stored the message as a dead letter.
func origin(header []byte) (from, subject string, ok bool) {
	_, isLetter := wire.GetHeader(header, stream.LetterHeader)
	name, ok1 := ascii.GetHeader(header, deadStream)
	subj, ok2 := ascii.GetHeader(header, deadSubject)
	return name, subj, isLetter && ok1 && ok2 && len(name) > 0 && len(subj) > 0
}
