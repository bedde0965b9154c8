package api

import "strings"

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
