package jobs

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
)

// tableSettings are Settings as a table has them.
type tableSettings struct {
	Settings
	RetryAfter                   []millis
	KeepTracked, DuplicateWindow millis
}

func (s tableSettings) settings() Settings {
	own := s.Settings
	own.RetryAfter, own.KeepTracked, own.DuplicateWindow = durations(s.RetryAfter), s.KeepTracked.duration(), s.DuplicateWindow.duration()
	return own
}

func TestSpelledWaits(t *testing.T) {
	type row struct {
		Waits   []millis
		Spelled string
	}
	for _, row := range table[row](t, "waits") {
		equal(t, fmt.Sprint(row.Waits), Settings{RetryAfter: durations(row.Waits)}.waits(), row.Spelled)
	}
}

// The queues of this test have no connection, so a request would panic.
func TestInvalidDeclarationSendsNothing(t *testing.T) {
	type row struct {
		Settings tableSettings
		Error    string
	}
	for _, row := range table[row](t, "invalidSettings") {
		_, err := Declare(t.Context(), nil, "mail", row.Settings.settings())
		if !regexp.MustCompile(row.Error).MatchString(fmt.Sprint(err)) {
			t.Errorf("%+v: got %v, want %s", row.Settings, err, row.Error)
		}
	}
	for _, name := range []string{"", strings.Repeat(".", 67)} {
		_, err := Declare(t.Context(), nil, name, Settings{})
		fails(t, name, err, "a queue needs a name")
	}
}

// Both libraries have to write the same, or each would rewrite the other's declaration.
func TestDeclarationWritesItsPartsOnce(t *testing.T) {
	type row struct {
		Name     string
		Settings tableSettings
		Parts    json.RawMessage
	}
	for _, row := range table[row](t, "declarations") {
		withServer(t, func(t *testing.T, s *fakeServer) {
			stored, written := map[string]string{}, []string{}
			nc := s.connect(func(m *nats.Msg) (string, bool) {
				words := strings.Split(m.Subject, ".") // $JS.API.STREAM.INFO.NAME
				what, verb, name := words[2], words[3], words[2]+words[4]
				if verb != "INFO" {
					stored[name] = string(m.Data)
					if what == "STREAM" {
						stored[name] = `{"config":` + stored[name] + "}"
					}
					var request struct{ Config json.RawMessage }
					_ = json.Unmarshal([]byte(stored[name]), &request) // the comparison notices
					written = append(written, string(request.Config))
				}
				if stored[name] == "" {
					return fmt.Sprintf(`{"error":{"err_code":%d}}`, map[string]int{"STREAM": codeNoStream, "CONSUMER": codeNoConsumer}[what]), true
				}
				return stored[name], true
			})
			for range 2 {
				_, err := Declare(t.Context(), nc, row.Name, row.Settings.settings())
				check(t, err)
			}
			equal(t, row.Name, decoded([]byte("["+strings.Join(written, ",")+"]")), decoded(row.Parts))
		})
	}
}

func TestDeclarationChangesOnlyWhatItNames(t *testing.T) {
	type row struct {
		Name                     string
		Declared, Stored, Config json.RawMessage
		Changed                  bool
	}
	for _, row := range table[row](t, "changes") {
		var declared struct{ Metadata map[string]string }
		check(t, json.Unmarshal(row.Declared, &declared))
		p := part{config: decoded(row.Declared).(fields), metadata: declared.Metadata}
		delete(p.config, "metadata")
		config, changed := p.appliedTo(row.Stored)
		equal(t, row.Name, []any{config, changed}, []any{decoded(row.Config), row.Changed})
	}
}
