package jobs

import (
	"testing"

	"github.com/nats-io/nats.go"
)

func TestUsersHeaders(t *testing.T) {
	for _, row := range table[struct{ Name, Value, Stored, Error string }](t, "headers") {
		header := nats.Header{headerMsgID: {"id"}, headerTrack: {"true"}}
		err := setHeaders(header, Headers{row.Name: row.Value})
		if row.Error != "" {
			fails(t, row.Name, err, row.Error)
			continue
		}
		check(t, err)
		equal(t, row.Name, usersHeaders(header), Headers{row.Name: row.Stored})
	}
}
