package endtoend

import (
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func TestLogSaysWhoPurgedOrDeletedAStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("S", 3)
		r.Publish("S.a", 2)
		r.Publish("S.b", 3)
		nc, err := virtualtest.Connect(t, r.Servers[1].ClientURL(), nats.UserInfo("app", "pw"), nats.Name("cleaner"))
		if err != nil {
			t.Fatal(err)
		}
		r.Must(nc, "STREAM.PURGE.S", `{"filter": "S.a"}`)
		r.Must(nc, "STREAM.PURGE.S", nil)
		r.Must(nc, "STREAM.DELETE.S", nil)
		for text, want := range map[string]int{
			"was purged": 1,
			`Stream APP > S was purged of 3 messages by user "app" at `: 1,
			`Stream APP > S was deleted by user "app" at `:              1,
			`with the connection name "cleaner"`:                        2,
		} {
			if got := r.Logged(text); got != want {
				t.Errorf("%d lines have %q, want %d", got, text, want)
			}
		}
	})
}
