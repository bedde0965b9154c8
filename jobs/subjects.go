package jobs

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
)

// Token escapes a text as in URLs, so that it is one token of a subject and no wildcard.
func Token(text string) string {
	if !strings.ContainsFunc(text, needsEscape) {
		return text
	}
	var token strings.Builder
	for _, c := range []byte(text) {
		if needsEscape(rune(c)) {
			fmt.Fprintf(&token, "%%%02X", c)
		} else {
			token.WriteByte(c)
		}
	}
	return token.String()
}

func needsEscape(c rune) bool {
	isLetter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
	return !isLetter && (c < '0' || c > '9') && c != '-' && c != '_'
}

// isEscaped reports whether a token has only characters that Token writes.
func isEscaped(token string) bool {
	return !strings.ContainsFunc(token, func(c rune) bool { return c != '%' && needsEscape(c) })
}

// textOf returns the text of a token. Another program may have published it without escaping.
func textOf(token string) string {
	text, err := url.PathUnescape(token)
	if err != nil {
		return token
	}
	return text
}

const defaultTenant = "default"

// tokens returns the end of the subject of a tenant's kind.
func tokens(tenant, name string) string {
	return "." + Token(cmp.Or(tenant, defaultTenant)) + "." + Token(name)
}

// split returns the tokens of a subject after a prefix. The last has all that remains.
func split(subject, prefix string) (tenant, kind, rest string) {
	rest, ok := strings.CutPrefix(subject, prefix)
	if !ok || !strings.HasPrefix(rest, ".") {
		return "", "", ""
	}
	tenant, rest, _ = strings.Cut(rest[1:], ".")
	kind, rest, _ = strings.Cut(rest, ".")
	return tenant, kind, rest
}

// covers reports whether a filter matches all subjects that another one matches.
func covers(filter, other string) bool {
	own, others := strings.Split(filter, "."), strings.Split(other, ".")
	for i, token := range own {
		switch {
		case i == len(others):
			return false
		case token == ">":
			return true
		case others[i] == ">" || (token != "*" && token != others[i]):
			return false
		}
	}
	return len(own) == len(others)
}

// maxSubject is well below the length of a line at which a server closes the connection.
const maxSubject = 2000

func checkSubject(subject string) error {
	if len(subject) > maxSubject {
		return fmt.Errorf("the subject %.40s... has over %d bytes: use a shorter key or name", subject, maxSubject)
	}
	for token := range strings.SplitSeq(subject, ".") {
		if token == "" || token == "*" || token == ">" || strings.ContainsAny(token, " \t\r\n") {
			return fmt.Errorf("the subject %q has an empty name, a wildcard or a space", subject)
		}
	}
	return nil
}
