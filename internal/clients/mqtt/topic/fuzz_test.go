package topic

import (
	"strings"
	"testing"
	"unicode/utf8"

	"weir/internal/protocol/subject"
)

// FuzzTopic checks that a topic has a subject without wildcards, which translates back unchanged.
func FuzzTopic(f *testing.F) {
	for _, name := range []string{"a/b", "/a//b.c/", "a b/%20/*/>", "ü/50%"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		subj, err := AppendSubject(nil, []byte(name))
		if err != nil || !utf8.ValidString(name) || len(name) > MaxLength { // no packet has such a topic
			return
		}
		if back, ok := AppendTopic(nil, subj); !ok || string(back) != name || !subject.ValidLiteral(string(subj)) {
			t.Fatalf("%q has the subject %q, whose topic is %q, %v", name, subj, back, ok)
		}
	})
}

// FuzzFilter checks that a filter has a valid subject, with wildcards only if the filter has them.
func FuzzFilter(f *testing.F) {
	for _, filter := range []string{"a/+/b/#", "#", "/#", "$share/g/a.b/+", "*/>"} {
		f.Add(filter)
	}
	f.Fuzz(func(t *testing.T, filter string) {
		got, err := ParseFilter(filter)
		if err != nil {
			return
		}
		if !subject.Valid(got.Subject) || subject.ValidLiteral(got.Subject) == strings.ContainsAny(filter, "+#") {
			t.Fatalf("%q has the subject %q", filter, got.Subject)
		}
	})
}
