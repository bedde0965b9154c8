package api

import "strings"

// The subjects of acks and of answers to flow control exist in two versions (ADR-15). Version 2 has
// two more tokens before the stream's name: the domain and a hash of the account.

// These begin the names of the consumers that a mirror and a source create on their origin.
const (
	MirrorConsumerPrefix = "JS_MIRROR_"
	SourceConsumerPrefix = "JS_SRC_"
)

// ArchiveMetadata marks the consumer of an archive: a mirror, or a source of a stream with the
// retention limits, in its origin's account and domain. A work queue keeps its jobs for a worker
// although an archive has copied them.
const ArchiveMetadata = "_nats.copy.archive"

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

// WithoutScope returns the subject of an ack in version 1, and other subjects as they are.
func WithoutScope(subj string) string {
	if !strings.HasPrefix(subj, AckPrefix) || scopeTokens(subj) == 0 {
		return subj
	}
	return AckPrefix + strings.SplitN(subj, ".", 5)[4]
}

// Servers add these to acks that may be meant for another consumer of the same name; see
// runner/namesakes.go.
const (
	// RepeatedHeader marks an ack that a server sends for the second time.
	RepeatedHeader = "Weir-Repeated"
	// RemoteAckHeader marks an ack that has come over a link or from another account.
	RemoteAckHeader = "Weir-Stray"
	// RemoteAckSuffix does the same for the subject in the header Weir-Ack. No server reads the
	// last token of that subject.
	RemoteAckSuffix = "~"
)
