package api

import (
	"net/url"
	"strings"
)

// JobToken escapes a text as in URLs, so that it is one token of a subject and no wildcard.
func JobToken(text string) string {
	if !strings.ContainsFunc(text, needsEscape) {
		return text
	}
	const digits = "0123456789ABCDEF"
	escaped := make([]byte, 0, 3*len(text))
	for _, c := range []byte(text) {
		if needsEscape(rune(c)) {
			escaped = append(escaped, '%', digits[c>>4], digits[c&15])
		} else {
			escaped = append(escaped, c)
		}
	}
	return string(escaped)
}

// JobText undoes JobToken. Another program may have published the token without escaping.
func JobText(token string) string {
	text, err := url.PathUnescape(token)
	if err != nil {
		return token
	}
	return text
}

// QueueName returns the name under which the queue in a stream was declared, or "" if the stream
// does not have the name of such a queue.
func QueueName(stream string) string {
	token, isQueue := strings.CutPrefix(stream, QueueStreamPrefix)
	if !isQueue {
		return ""
	}
	return JobText(token)
}

func needsEscape(c rune) bool {
	isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
	isDigit := '0' <= c && c <= '9'
	return !isLetter && !isDigit && c != '-' && c != '_'
}

// IsJobToken reports whether a text has only characters that JobToken writes.
func IsJobToken(text string) bool {
	for i := range len(text) {
		if text[i] != '%' && needsEscape(rune(text[i])) {
			return false
		}
	}
	return true
}
