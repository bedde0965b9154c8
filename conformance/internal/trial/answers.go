package trial

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// SortedKeys returns the keys of a map in order.
func SortedKeys[M ~map[string]V, V any](m M) []string { return slices.Sorted(maps.Keys(m)) }

// AnswerTime bounds the wait for one answer.
const AnswerTime = 5 * time.Second

// Ask sends a request and returns the normalized answer, or the text of the error.
func Ask(ctx context.Context, nc *nats.Conn, subject, body string) string {
	ctx, cancel := context.WithTimeout(ctx, AnswerTime)
	defer cancel()
	m, err := nc.RequestWithContext(ctx, subject, []byte(body))
	if err != nil {
		return err.Error()
	}
	return Normalized(m)
}

var changing = regexp.MustCompile(`"(created|ts|timestamp|last_active|first_ts|last_ts)":"[^"]*"|"(pause_remaining|active)":\d+|"id":"[^"]*"|"_nats.ver":"[^"]*"`)

// goNames matches the names of Go types in JSON errors, which differ between the programs.
var goNames = regexp.MustCompile(`Go (struct field \w*|value of type [\w.]+)`)

// StrictAdvice is what Weir adds to the refusal of an unknown field.
const StrictAdvice = ". Upgrade the client, or set jetstream.strict to false on the servers"

// Normalized is a message as text, without what differs from run to run.
func Normalized(m *nats.Msg) string {
	var b strings.Builder
	for _, key := range SortedKeys(m.Header) {
		if key == "Nats-Msg-Id" && strings.Contains(m.Subject, ".MAX_DELIVERIES.") {
			continue // only Weir's advisory has one, as it may come twice
		}
		fmt.Fprintf(&b, "%s: %s; ", key, goNames.ReplaceAllString(strings.Join(m.Header[key], ","), "Go"))
	}
	var doc any
	if json.Unmarshal(m.Data, &doc) != nil {
		b.Write(m.Data)
		return b.String()
	}
	text, err := json.Marshal(doc) // sorts the keys
	if err != nil {
		return err.Error()
	}
	body := strings.ReplaceAll(string(text), StrictAdvice, "")
	b.WriteString(goNames.ReplaceAllString(changing.ReplaceAllString(body, `"$1$2":"-"`), "Go"))
	return b.String()
}
