package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf16"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// table prints rows in columns. No text in them can control the terminal.
type table struct{ *tabwriter.Writer }

func newTable(w io.Writer) table { return table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)} }

func (t table) row(cells ...any) {
	texts := make([]string, len(cells))
	for i, cell := range cells {
		if at, ok := cell.(*time.Time); ok && at == nil {
			cell = ""
		} else if ok {
			cell = timeWord(*at)
		}
		texts[i] = cmp.Or(visibleWord(fmt.Sprint(cell)), "-")
	}
	fmt.Fprintln(t, strings.Join(texts, "\t"))
}

func (t table) attempts(list []api.Attempt) {
	for _, a := range list {
		t.row(fmt.Sprint("Attempt ", a.Delivery), &a.Time, a.Client, a.Ended)
	}
}

// printLine prints a document as one line of JSON, in which all characters that do not print are
// escaped.
func printLine(w io.Writer, doc any) error {
	var line strings.Builder
	for _, r := range string(base.JSON(doc)) {
		if unicode.IsPrint(r) {
			line.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&line, `\u%04x`, unit)
		}
	}
	_, err := fmt.Fprintln(w, &line)
	return err
}

// printResult prints the result of a change, as a sentence or as a JSON object with one count.
// The sentence has a %s for the counted noun.
func (s *session) printResult(sentence, field string, n int, noun string) error {
	if s.json {
		return printLine(s.stdout, map[string]int{field: n})
	}
	_, err := fmt.Fprintf(s.stdout, sentence+"\n", base.Counted(n, noun))
	return err
}
