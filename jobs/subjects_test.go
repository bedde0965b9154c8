package jobs

import (
	"strings"
	"testing"
)

func TestTokens(t *testing.T) {
	for _, row := range table[struct{ Text, Token string }](t, "tokens") {
		equal(t, "the token of "+row.Text, Token(row.Text), row.Token)
		equal(t, "the text of "+row.Token, textOf(row.Token), row.Text)
		equal(t, row.Token+" is escaped", isEscaped(row.Token), true)
	}
	for _, token := range table[string](t, "unescaped") {
		equal(t, "the text of another program's token", textOf(token), token)
	}
}

func TestCovers(t *testing.T) {
	type row struct {
		Filter, Other string
		Covers        bool
	}
	for _, row := range table[row](t, "covers") {
		equal(t, row.Filter+" covers "+row.Other, covers(row.Filter, row.Other), row.Covers)
	}
}

func TestValidSubjects(t *testing.T) {
	type row struct {
		Subject string
		Valid   bool
	}
	for _, row := range table[row](t, "subjects") {
		equal(t, row.Subject+" is valid", checkSubject(row.Subject) == nil, row.Valid)
	}
	longest := strings.Repeat("ö", 1000)
	check(t, checkSubject(longest))
	fails(t, "a long subject", checkSubject(longest+"x"), "over 2000 bytes")
}
