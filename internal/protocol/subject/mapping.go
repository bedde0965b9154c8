package subject

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Mapping pairs the subjects of two patterns one to one, as an import pairs an
// account's subjects with those of another. It is immutable.
type Mapping struct {
	from, to string
	forward  *Transform // nil: from and to are the same
	back     *Transform
	gathers  bool // see NewGathering
}

var (
	errRest     = fmt.Errorf("%w: either both subjects end with '>' or none", errDestination)
	errUnpaired = fmt.Errorf("%w: not every wildcard is used exactly once", errDestination)
	errOnlyWild = fmt.Errorf("%w: the only function is {{wildcard()}}", errDestination)
)

// NewMapping pairs the pattern from with the pattern to. Either to has the same wildcards as from
// in the same order, or it names each of them once, as $1 or {{wildcard(1)}}. Both patterns end in
// '>', or neither does.
func NewMapping(from, to string) (*Mapping, error) {
	if !Valid(from) {
		return nil, fmt.Errorf("%w %q", ErrBadSubject, from)
	}
	tokens := Tokens(to)
	places := make([]int, 0, len(tokens)) // the numbers of from's wildcards, in their order in to
	named := false
	for i, token := range tokens {
		n, isWildcard, err := wildcardToken(token)
		switch {
		case err != nil:
			return nil, err
		case token == "*":
			places = append(places, len(places)+1)
		case isWildcard:
			named = true
			places = append(places, n)
			tokens[i] = "*"
		}
	}
	m := &Mapping{from: from, to: strings.Join(tokens, ".")}
	if !Valid(m.to) {
		return nil, fmt.Errorf("%w %q", ErrBadSubject, to)
	}
	if named && strings.Contains("."+to+".", ".*.") {
		return nil, errUnpaired
	}
	return m, m.pair(places)
}

// NewGathering pairs one literal subject with all subjects that the pattern to matches. Subscribers
// to any of these subjects get the messages of from, with the pattern itself as the subject.
func NewGathering(from, to string) (*Mapping, error) {
	if !ValidLiteral(from) || !Valid(to) || !HasWildcard(to) {
		return nil, errUnpaired
	}
	return &Mapping{from: from, to: to, gathers: true}, nil
}

var wildcardCall = regexp.MustCompile(`(?i)^\{\{\s*wildcard\(\s*([0-9]+)\s*\)\s*\}\}$`)

// wildcardToken reads the number of a token that names a wildcard.
func wildcardToken(token string) (n int, ok bool, err error) {
	if strings.HasPrefix(token, "{{") {
		call := wildcardCall.FindStringSubmatch(token)
		if call == nil {
			return 0, false, fmt.Errorf("%w, not %s", errOnlyWild, token)
		}
		n, err = strconv.Atoi(call[1])
		return n, err == nil, err
	}
	if digits, named := strings.CutPrefix(token, "$"); named && digits != "" && strings.Trim(digits, "0123456789") == "" {
		n, err = strconv.Atoi(digits)
		return n, err == nil, err
	}
	return 0, false, nil
}

// pair builds the transforms. The i-th wildcard of to stands for wildcard number places[i] of from,
// counted from 1.
func (m *Mapping) pair(places []int) error {
	fromTokens, toTokens := Tokens(m.from), Tokens(m.to)
	if (fromTokens[len(fromTokens)-1] == ">") != (toTokens[len(toTokens)-1] == ">") {
		return errRest
	}
	inverse := make([]int, len(places)+1)
	for i, place := range places {
		if place < 1 || place > len(places) || inverse[place] != 0 {
			return errUnpaired
		}
		inverse[place] = i + 1
	}
	if numberWildcards(toTokens, places) != len(places) || numberWildcards(fromTokens, inverse[1:]) != len(places) {
		return errUnpaired
	}
	if m.from == m.to && slices.IsSorted(places) {
		return nil
	}
	var err error
	m.forward, err = NewTransform(m.from, strings.Join(toTokens, "."))
	if err != nil {
		return err
	}
	m.back, err = NewTransform(m.to, strings.Join(fromTokens, "."))
	return err
}

// numberWildcards replaces each '*' with a reference to its counterpart, such as $1, and returns
// the number of wildcards.
func numberWildcards(tokens []string, counterparts []int) (n int) {
	for i, token := range tokens {
		if token != "*" {
			continue
		}
		if n < len(counterparts) {
			tokens[i] = "$" + strconv.Itoa(counterparts[n])
		}
		n++
	}
	return n
}

// From and To are the patterns on both sides.
func (m *Mapping) From() string { return m.from }
func (m *Mapping) To() string   { return m.to }

// Inverse returns the mapping from To to From. It must not be used on a mapping from NewGathering.
func (m *Mapping) Inverse() *Mapping {
	return &Mapping{from: m.to, to: m.from, forward: m.back, back: m.forward}
}

// Apply maps a literal subject that From matches. For any other subject it reports false.
func (m *Mapping) Apply(literal string) (string, bool) {
	if m.gathers {
		return m.to, literal == m.from
	}
	if m.forward == nil {
		return literal, Match(literal, m.from)
	}
	return m.forward.Apply(literal)
}

// Origin returns a pattern for the subjects of From whose mapped subjects match the given pattern.
// It reports false if there are none.
func (m *Mapping) Origin(pattern string) (string, bool) {
	if m.gathers {
		return m.from, Overlap(pattern, m.to)
	}
	both, ok := Intersection(pattern, m.to)
	if !ok || m.back == nil {
		return both, ok
	}
	return m.back.Apply(both)
}

// Intersection returns a pattern for the subjects that both patterns match. It reports false if
// there are none.
func Intersection(a, b string) (string, bool) {
	at, bt := Tokens(a), Tokens(b)
	both := make([]string, 0, max(len(at), len(bt)))
	for i := 0; ; i++ {
		switch {
		case i == len(at) || i == len(bt):
			return strings.Join(both, "."), len(at) == len(bt)
		case at[i] == ">" && i == len(at)-1:
			return strings.Join(append(both, bt[i:]...), "."), true
		case bt[i] == ">" && i == len(bt)-1:
			return strings.Join(append(both, at[i:]...), "."), true
		case at[i] == bt[i] || bt[i] == "*":
			both = append(both, at[i])
		case at[i] == "*":
			both = append(both, bt[i])
		default:
			return "", false
		}
	}
}
