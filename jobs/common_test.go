package jobs

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

// table returns a table of testdata/common.json, which the tests of TypeScript's library read too.
func table[Row any](t testing.TB, name string) (rows []Row) {
	t.Helper()
	text, err := os.ReadFile("testdata/common.json")
	check(t, err)
	var tables map[string]json.RawMessage
	check(t, json.Unmarshal(text, &tables))
	decoder := json.NewDecoder(bytes.NewReader(tables[name]))
	decoder.DisallowUnknownFields()
	check(t, decoder.Decode(&rows))
	if len(rows) == 0 {
		t.Fatalf("the table %s is empty", name)
	}
	return rows
}

// millis is a time in a table.
type millis float64

func (ms millis) duration() time.Duration { return time.Duration(ms * millis(time.Millisecond)) }

func durations(times []millis) (all []time.Duration) {
	for _, ms := range times {
		all = append(all, ms.duration())
	}
	return all
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// fails wants an error with a text.
func fails(t testing.TB, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want an error with %q", what, err, text)
	}
}
