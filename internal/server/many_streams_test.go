package server_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A cluster with more streams than may wake at a time comes back from a restart of all servers,
// with its consumers. When it then loses its majority, the log counts the streams.
func TestManyStreamsWakeInTurns(t *testing.T) {
	basetest.Long(t)
	basetest.Slow(t)
	virtualtest.Run(t, func(t *testing.T) {
		const streams = 460
		c, ctx := servertest.StartCluster(t, 3), t.Context()
		_, js := c.Connect(0)
		for i := range streams {
			s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: fmt.Sprint("S", i), Replicas: 3})
			if err == nil && i%20 == 0 {
				_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C"})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		for i := range c.Servers {
			c.Stop(i)
		}
		c.StartAll()
		_, js = c.Connect(0)
		for i := 0; i < streams; i += 20 {
			servertest.Publish(ctx, t, js, fmt.Sprint("S", i))
			consumer, err := js.Consumer(ctx, fmt.Sprint("S", i), "C")
			if err == nil {
				_, err = consumer.Next()
			}
			if err != nil {
				t.Fatalf("stream %d: %v", i, err)
			}
		}

		named := c.Logged("has lost its quorum")
		c.Kill(1)
		c.Kill(2)
		basetest.Until(t, "the log counts the streams", func() bool { return c.Logged(fmt.Sprint(streams, " streams have lost their quorum")) > 0 })
		if named = c.Logged("has lost its quorum") - named; named == 0 || named > 30 {
			t.Errorf("the log names %d streams", named)
		}
	})
}
