package api

import "strings"

// MarkRepetition marks the ack subject of a consumer's last delivery, which ends with 0 pending
// messages, as that of a repetition. The mark is a second zero. Unlike a header, it is never from
// a publisher, and a client whose server does not know of it reads the same message.
func MarkRepetition(ack []byte) []byte { return append(ack, '0') }

// IsRepetition reports whether a reply subject has that mark. A Stamp replaces it.
func IsRepetition(reply string) bool {
	return strings.HasSuffix(reply, ".00") && strings.HasPrefix(reply, AckPrefix) && !IsStamped(reply)
}
