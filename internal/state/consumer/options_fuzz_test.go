package consumer

import (
	"reflect"
	"strings"
	"testing"

	"weir/internal/protocol/api"
)

// FuzzOptions reads arbitrary metadata, one key=value on each line. It has options or is refused,
// and each replica comes to the same result, in whatever order it walks the map.
func FuzzOptions(f *testing.F) {
	f.Add("weir.order_by=subject\nweir.order_in_flight=2\nweir.dead_letter=dead.a\nweir.dead_letter_expired=true")
	f.Add("weir.fair_by=header:T\nweir.tenant_rate=5/s\nweir.rate=100/m\nweir.tenant_in_flight=2\nweir.worker_in_flight=1")
	f.Add("weir.priority_by=header:P\nweir.priorities=high,low\nweir.retry_after=1s,1m\nweir.ack_wait_after_disconnect=5s")
	f.Add("weir.max_wait=1h\nweir.may_skip=true")
	f.Add("weir.a=1\nweir.b=1\nweir.c=1\nweir.d=1")
	f.Fuzz(func(t *testing.T, text string) {
		c := &api.ConsumerConfig{Durable: "c", AckPolicy: api.AckExplicit, MaxDeliver: 5, Metadata: map[string]string{}}
		for line := range strings.SplitSeq(text, "\n") {
			key, value, _ := strings.Cut(line, "=")
			c.Metadata[key] = value
		}
		first, refused := ParseOptions(c)
		second, again := ParseOptions(c)
		if !reflect.DeepEqual(first, second) || !reflect.DeepEqual(refused, again) {
			t.Fatalf("first %+v, %v; then %+v, %v", first, refused, second, again)
		}
	})
}
