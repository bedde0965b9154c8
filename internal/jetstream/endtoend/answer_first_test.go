package endtoend

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A program sets the limits of its subscription when it has the answer. On a slow line, an answer
// behind the first 2 MiB of messages would also come too late.
func TestPushConsumerIsAnsweredBeforeItDelivers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nc := servertest.Connect(t, servertest.Start(t, fmt.Sprintf("jetstream { store_dir: %q }", t.TempDir())), "")
		servertest.Ask(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S"}`)
		servertest.Ask(t, nc, "S", "message")
		for range 20 {
			sub := servertest.Subscribe(t, nc, nc.NewInbox(), "")
			body := fmt.Appendf(nil, `{"stream_name":"S","config":{"deliver_subject":%q,"ack_policy":"none"}}`, sub.Subject)
			if err := nc.PublishRequest("$JS.API.CONSUMER.CREATE.S", sub.Subject, body); err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{sub.Subject, "S"} {
				if m, err := sub.NextMsg(100 * time.Millisecond); err != nil || m.Subject != want {
					t.Fatalf("got %v, %v, want a message on %s", m, err, want)
				}
			}
		}
	})
}
