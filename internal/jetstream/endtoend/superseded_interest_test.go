package endtoend

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// A consumer of the last messages passes the older ones of an interest stream without an ack. They
// leave all the same, except those that another consumer still needs.
func TestInterestEndsForSupersededMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Must(r.App, "STREAM.CREATE.EVENTS", api.StreamConfig{Name: "EVENTS", Subjects: []string{"e.*"}, Retention: api.InterestRetention})
		create := func(name, filter string, policy jetstream.DeliverPolicy) jetstream.Consumer {
			c, err := r.JS.CreateConsumer(t.Context(), "EVENTS", jetstream.ConsumerConfig{Durable: name, FilterSubject: filter, DeliverPolicy: policy})
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		finish := func(c jetstream.Consumer, n int) {
			for range n {
				m, err := c.Next()
				if err == nil {
					err = m.DoubleAck(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		all := create("all", "e.*", jetstream.DeliverAllPolicy)
		slow := create("slow", "e.1", jetstream.DeliverAllPolicy)
		for i := range 31 {
			literal := fmt.Sprint("e.", i%3)
			if i == 0 {
				literal = "e.once" // so that the consumer of the last messages begins here
			}
			if _, err := r.JS.Publish(t.Context(), literal, nil); err != nil {
				t.Fatal(err)
			}
		}
		lasts := create("lasts", "e.*", jetstream.DeliverLastPerSubjectPolicy)
		finish(all, 31)
		finish(lasts, 4)
		r.Until("only the slow consumer's messages stay", func() bool { return r.Info("EVENTS").State.Msgs == 10 })
		finish(slow, 10)
		r.Until("the stream is empty", func() bool { return r.Info("EVENTS").State.Msgs == 0 })
	})
}
