package api

import "strings"

// The subjects of acks and of answers to flow control exist in two versions (ADR-15). Version 2 has
// two more tokens before the stream's name: the domain and a hash of the account.

// scopeTokens returns how many tokens stand between the prefix and the stream's name in the subject
// of an ack or of an answer to flow control.
func scopeTokens(subj string) int {
	shortest := 11
	if strings.HasPrefix(subj, FlowPrefix) {
		shortest = 7
	}
	if strings.Count(subj, ".")+1 >= shortest {
		return 2
	}
	return 0
}

// AnswersOf returns the pattern for the subjects below AckPrefix or FlowPrefix that belong to the
// consumers of a stream. The pattern has the version of the subject like.
func AnswersOf(prefix, stream, like string) string {
	return prefix + strings.Repeat("*.", scopeTokens(like)) + stream + ".>"
}

// ConsumerPrefix returns the subject of an ack or of an answer to flow control up to the dot after
// the consumer's name. It returns "" for other subjects.
func ConsumerPrefix(subj string) string {
	if !strings.HasPrefix(subj, AckPrefix) && !strings.HasPrefix(subj, FlowPrefix) {
		return ""
	}
	rest, ok := subj, true
	for range 4 + scopeTokens(subj) {
		if _, rest, ok = strings.Cut(rest, "."); !ok {
			return ""
		}
	}
	return subj[:len(subj)-len(rest)]
}

// Servers set these headers on acks that may be meant for another consumer of the same name. The
// consumer then checks the ack; see runner.Doubt.
const (
	// RepeatedHeader marks an ack that a server sends for the second time.
	RepeatedHeader = "Weir-Repeated"
	// StrayHeader marks an ack that has come by a way which no delivery is known to have taken.
	StrayHeader = "Weir-Stray"
)

// ForeignAck returns an ack subject that no consumer takes, for a delivery from a leaf node whose
// consumer has a namesake here. Its first number gets a leading zero, which is the only change
// after which clients read the same metadata and need the same permissions.
func ForeignAck(subj string) string {
	names := ConsumerPrefix(subj)
	return names + "0" + subj[len(names):]
}

// IsForeignAck reports whether a subject is a result of ForeignAck.
func IsForeignAck(subj string) bool {
	return strings.HasPrefix(subj, AckPrefix) && AreForeignNumbers(subj[len(ConsumerPrefix(subj)):])
}

// AreForeignNumbers is IsForeignAck for the part of a subject after the consumer's name.
func AreForeignNumbers(numbers string) bool {
	return len(numbers) > 1 && numbers[0] == '0' && numbers[1] != '.'
}

// OriginalAck undoes ForeignAck.
func OriginalAck(subj string) string {
	names := ConsumerPrefix(subj)
	return names + subj[len(names)+1:]
}
