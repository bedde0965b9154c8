package consumer

import (
	"slices"
	"strconv"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/wire"
)

// KeyBy names a part of a message: its subject, some tokens of it, or a header. The zero value
// names nothing.
type KeyBy struct {
	subject bool
	tokens  []int  // indexes of subject tokens, from 0, ascending; empty means all
	header  string // header name; empty if the key is in the subject
}

func (k *KeyBy) set() bool { return k.subject || k.header != "" }

const (
	keyBySubject = "subject"
	keyByHeader  = "header"
)

// ParseKeyBy reads the value of an option. fault says what is wrong with it, or is empty.
func ParseKeyBy(value string) (k KeyBy, fault string) {
	const forms = "want subject, subject:2, subject:2,4 or header:NAME"
	kind, rest, detailed := strings.Cut(value, ":")
	switch {
	case value == keyBySubject:
		return KeyBy{subject: true}, ""
	case kind == keyByHeader && detailed:
		if rest == "" || strings.ContainsAny(rest, ": \t\r\n") {
			return k, "no header has this name; " + forms
		}
		return KeyBy{header: rest}, ""
	case kind != keyBySubject || !detailed:
		return k, forms
	}
	k.subject = true
	for _, text := range strings.Split(rest, ",") {
		n, err := strconv.ParseUint(text, 10, 8)
		if err != nil || n == 0 {
			return KeyBy{}, "tokens are numbers from 1 to 255; " + forms
		}
		k.tokens = append(k.tokens, int(n)-1)
	}
	slices.Sort(k.tokens)
	k.tokens = slices.Compact(k.tokens)
	return k, ""
}

// String returns the value of the option in its shortest form.
func (k *KeyBy) String() string {
	switch {
	case k.header != "":
		return keyByHeader + ":" + k.header
	case !k.subject:
		return ""
	case len(k.tokens) == 0:
		return keyBySubject
	}
	tokens := make([]string, len(k.tokens))
	for i, n := range k.tokens {
		tokens[i] = strconv.Itoa(n + 1)
	}
	return keyBySubject + ":" + strings.Join(tokens, ",")
}

// Text returns the named part of a message, or "" if the message lacks it. The result may point
// into subject or header.
func (k *KeyBy) Text(subject string, header []byte) (text string) {
	parts := 0
	ok := k.set() && k.visit(subject, header, func(part string) {
		parts++
		if parts > 1 {
			part = text + "." + part
		}
		text = part
	})
	if !ok {
		return ""
	}
	return text
}

// visit calls see with each named token, or with the whole subject or header value. It returns
// false if one is missing.
func (k *KeyBy) visit(subject string, header []byte, see func(part string)) bool {
	if k.header != "" {
		value, ok := wire.GetHeader(header, k.header)
		if ok {
			see(base.View(value))
		}
		return ok
	}
	if len(k.tokens) == 0 {
		see(subject)
		return true
	}
	rest, at, more := subject, 0, true
	for _, want := range k.tokens {
		var token string
		for ; at <= want; at++ {
			if !more {
				return false
			}
			token, rest, more = strings.Cut(rest, ".")
		}
		see(token)
	}
	return true
}

// MissingToken returns an option with its value, if it names a token that no subject of a filter
// has. o may be nil.
func (o *Options) MissingToken(filters []string) string {
	if o == nil || len(filters) == 0 {
		return ""
	}
	for i, k := range []*KeyBy{&o.OrderBy, &o.FairBy, &o.PriorityBy} {
		hasAll := func(f string) bool { return strings.HasSuffix(f, ">") || strings.Count(f, ".") >= slices.Max(k.tokens) }
		if len(k.tokens) > 0 && !slices.ContainsFunc(filters, hasAll) {
			return []string{OrderByOption, fairByOption, priorityByOption}[i] + "=" + k.String()
		}
	}
	return ""
}
