package jobs

import (
	"testing"

	"github.com/nats-io/nats.go"
)

func TestRefOfADelivery(t *testing.T) {
	type row struct {
		Name, Subject, Ref string
		Headers            map[string]string
	}
	for _, row := range table[row](t, "deliveries") {
		header := nats.Header{}
		for name, value := range row.Headers {
			header.Set(name, value)
		}
		r := New(nil, Config{}).refOf(row.Subject, header, 7)
		equal(t, row.Name, r.String(), row.Ref)
	}
}
