package endtoend

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// TestRestoreInOrder checks that a restored consumer keeps its order by key. Clients can still
// acknowledge messages that they received before, and only then is the next message of each key
// delivered.
func TestRestoreInOrder(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		js, err := jetstream.New(r.App, jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), servertest.TestTime)
		defer cancel()
		r.Stream("RIO", 3)
		for _, key := range strings.Fields("a a b a c b") {
			if _, err := js.Publish(ctx, "RIO."+key, nil); err != nil {
				t.Fatal(err)
			}
		}
		c, err := js.CreateConsumer(ctx, "RIO", jetstream.ConsumerConfig{
			Durable: "C", AckPolicy: jetstream.AckExplicitPolicy, AckWait: servertest.TestTime, Metadata: map[string]string{"weir.order_by": "subject:2"},
		})
		if err != nil {
			t.Fatal(err)
		}
		next := func(n int, want string) []jetstream.Msg {
			t.Helper()
			list := fetch(r, c, n)
			var got []string
			for _, m := range list {
				meta, err := m.Metadata()
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, fmt.Sprint(strings.TrimPrefix(m.Subject(), "RIO."), meta.Sequence.Stream))
			}
			if text := strings.Join(got, " "); text != want {
				t.Fatalf("got %q, wanted %q", text, want)
			}
			return list
		}
		ack := func(m jetstream.Msg) {
			t.Helper()
			if err := m.DoubleAck(ctx); err != nil {
				t.Fatal(err)
			}
		}
		first := next(3, "a1 b3 c5")
		ack(first[2])
		b := backup(r, r.App, "RIO")
		r.Must(r.App, "STREAM.DELETE.RIO", nil)
		if a := restore(r, r.App, b); a.Error != nil {
			t.Fatal(a.Error)
		}
		if c, err = js.Consumer(ctx, "RIO", "C"); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(ctx, "RIO.c", nil); err != nil {
			t.Fatal(err)
		}
		next(1, "c7")
		ack(first[0])
		second := next(1, "a2")[0]
		ack(first[1])
		next(1, "b6")
		ack(second)
		next(1, "a4")
	})
}

// TestDeletedWaitingMessageIsCounted holds the manual to its word: the count of a consumer with an
// order by key may include a deleted message, and is exact once the key has caught up.
func TestDeletedWaitingMessageIsCounted(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		r.Stream("Q", 1, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
		r.Publish("Q.a", 3)
		r.Publish("Q.b", 1)
		r.Consumer("Q", "C", durable("C", `"metadata":{"weir.order_by":"subject"}`))
		c, err := r.JS.Consumer(r.Ctx, "Q", "C")
		if err != nil {
			t.Fatal(err)
		}
		wantExcess := func(most int) {
			t.Helper()
			time.Sleep(time.Second)
			info := r.ConsumerInfo("Q", "C")
			if excess := int(info.NumPending) + info.NumAckPending - int(r.Info("Q").State.Msgs); excess < 0 || excess > most {
				t.Errorf("the consumer counts %d more messages than the queue has, want 0 to %d", excess, most)
			}
		}
		first := fetch(r, c, 2)[0] // 2 and 3 wait for it
		wantExcess(0)
		r.Must(r.App, "STREAM.MSG.DELETE.Q", `{"seq":2}`)
		wantExcess(1)
		if err := first.DoubleAck(r.Ctx); err != nil {
			t.Fatal(err)
		}
		fetch(r, c, 1)
		wantExcess(0)
	})
}
