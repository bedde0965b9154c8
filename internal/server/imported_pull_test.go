package server_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestPullOfAnotherAccountEndsWithItsClient: a worker that pulled through an imported API and left
// gets no message. Otherwise the message would wait for the end of ack_wait.
func TestPullOfAnotherAccountEndsWithItsClient(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 2, servertest.ImportAccounts)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		owner, err := jetstream.New(c.ConnectAs(0, "a"), jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := owner.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 1, Subjects: []string{"orders.*"}}); err != nil {
			t.Fatal(err)
		}
		consumer, err := owner.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "C", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		for at := range c.Servers { // the consumer runs on one of these servers
			const next, body = "fromA.CONSUMER.MSG.NEXT.S.C", `{"batch":1,"expires":60000000000}`
			gone := c.ConnectAs(at, "b")
			sub := servertest.Subscribe(t, gone, gone.NewInbox(), "")
			if err := gone.PublishRequest(next, sub.Subject, []byte(body)); err != nil {
				t.Fatal(err)
			}
			waiting := func(n int) func() bool {
				return func() bool {
					info, err := consumer.Info(ctx)
					return err == nil && info.NumWaiting == n
				}
			}
			basetest.Until(t, "the pull waits", waiting(1))
			gone.Close()
			basetest.Until(t, "the pull has ended", waiting(0))
			servertest.Publish(ctx, t, owner, fmt.Sprint("orders.", at))
			m, err := c.ConnectAs(at, "b").RequestWithContext(ctx, next, []byte(body))
			if err != nil || m.Header.Get("Status") != "" {
				t.Fatalf("server %d: the next worker got %v, %v", at, m, err)
			}
		}
	})
}
