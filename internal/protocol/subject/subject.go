// Package subject holds the language of subjects: dot-separated tokens, the
// wildcards '*' (one token) and '>' (one or more, last only), sets of filters,
// transforms, and the index that finds subscriptions for a published subject.
package subject

import (
	"strings"

	"weir/internal/base"
)

// Valid reports whether s is a subject that may be subscribed to: non-empty
// tokens without spaces or control characters, '>' only as the last token. A
// '*' or '>' that is only a part of a token is an ordinary character.
func Valid(s string) bool {
	if s == "" {
		return false
	}
	for rest, more := s, true; more; {
		var token string
		token, rest, more = cut(rest)
		if !validToken(token) || (token == ">" && more) {
			return false
		}
	}
	return true
}

// ValidLiteral reports whether s is Valid and has no wildcards, so that it may be
// published to.
func ValidLiteral(s string) bool {
	// One pass decides for nearly all subjects. That matters for acks, which have nine tokens.
	var seen, twice byte // the classes of all bytes, and of those that follow one of their class
	before := dotByte
	for i := range len(s) {
		class := byteClasses[s[i]]
		seen, twice, before = seen|class, twice|class&before, class
	}
	if seen&rareByte != 0 {
		return Valid(s) && !HasWildcard(s)
	}
	return twice|before == 0
}

// The classes of bytes for ValidLiteral. Bytes that any token may have are of class 0.
const (
	dotByte  byte = 1
	rareByte byte = 2 // a wildcard, or no visible character of ASCII
)

var byteClasses = func() (classes [256]byte) {
	for c := range classes {
		if c <= ' ' || c >= 0x7f || c == '*' || c == '>' {
			classes[c] = rareByte
		}
	}
	classes['.'] = dotByte
	return classes
}()

// HasWildcard reports whether a token of s is a wildcard.
func HasWildcard(s string) bool {
	for rest, more := s, true; more; {
		var token string
		token, rest, more = cut(rest)
		if token == "*" || (token == ">" && !more) {
			return true
		}
	}
	return false
}

// Match reports whether the published subject literal is matched by pattern. A
// literal with an empty token is matched by nothing. It does not allocate.
func Match(literal, pattern string) bool {
	for {
		lt, lrest, lmore := cut(literal)
		pt, prest, pmore := cut(pattern)
		switch {
		case lt == "":
			return false
		case pt == ">" && !pmore:
			return !hasEmptyToken(literal)
		case pt != "*" && pt != lt:
			return false
		case !lmore || !pmore:
			return lmore == pmore
		}
		literal, pattern = lrest, prest
	}
}

// MatchBytes is Match for a subject that is still in a read buffer.
func MatchBytes(literal []byte, pattern string) bool { return Match(base.View(literal), pattern) }

// Overlap reports whether some literal subject is matched by both patterns. An empty token, which
// nothing matches, still overlaps with ">": requests that list streams may have one.
func Overlap(a, b string) bool {
	for {
		at, arest, amore := cut(a)
		bt, brest, bmore := cut(b)
		switch {
		case (at == ">" && !amore) || (bt == ">" && !bmore):
			return true
		case at != bt && (at != "*" && bt != "*" || at == "" || bt == ""):
			return false
		case !amore || !bmore:
			return amore == bmore
		}
		a, b = arest, brest
	}
}

// Subset reports whether every literal subject that a matches is matched by of
// as well.
func Subset(a, of string) bool {
	for {
		at, arest, amore := cut(a)
		ot, orest, omore := cut(of)
		switch {
		case ot == ">" && !omore:
			return true
		case at == ">" && !amore:
			return false
		case ot != "*" && ot != at:
			return false
		case !amore || !omore:
			return amore == omore
		}
		a, of = arest, orest
	}
}

// Tokens splits s at its dots.
func Tokens(s string) []string { return strings.Split(s, ".") }

// NumTokens is the number of tokens of s; zero for the empty string.
func NumTokens(s string) int {
	if s == "" {
		return 0
	}
	return strings.Count(s, ".") + 1
}

// cut splits off the first token. more tells that a dot followed it, so that
// rest (even when empty) holds further tokens.
func cut(s string) (token, rest string, more bool) {
	for i := 0; i < len(s); i++ {
		if s[i] == '.' {
			return s[:i], s[i+1:], true
		}
	}
	return s, "", false
}

func validToken(token string) bool {
	for i := 0; i < len(token); i++ {
		if c := token[i]; c <= ' ' || c == 0x7f {
			return false
		}
	}
	return token != ""
}

func hasEmptyToken(s string) bool {
	return s == "" || s[0] == '.' || s[len(s)-1] == '.' || strings.Contains(s, "..")
}
