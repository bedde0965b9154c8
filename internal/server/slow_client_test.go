package server_test

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A consumer waits for its slow client, whichever server of the cluster that client is connected
// to.
func TestConsumerWaitsForSlowClientOfAnyServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const messages, size = 40, 200_000
		c := servertest.StartClusterWith(t, 2, `max_pending: 2MB`)
		_, js := c.Connect(0)
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 1}); err != nil {
			t.Fatal(err)
		}
		for range messages {
			if _, err := js.Publish(t.Context(), "S", make([]byte, size)); err != nil {
				t.Fatal(err)
			}
		}
		for i, name := range []string{"pull0", "pull1", "push0", "push1"} {
			conn, err := c.Servers[i%2].InProcessConn()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			request := "CONNECT {}\r\nSUB " + name + " 1\r\n"
			if strings.HasPrefix(name, "pull") {
				_, err = js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: name})
				request += fmt.Sprintf("PUB $JS.API.CONSUMER.MSG.NEXT.S.%s %[1]s 2\r\n%d\r\n", name, messages)
			} else {
				_, err = js.CreatePushConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: name, DeliverSubject: name})
			}
			if err != nil {
				t.Fatal(err)
			}
			go fmt.Fprint(conn, request)
			in := bufio.NewReader(conn)
			for got := 0; got < messages; {
				line, err := in.ReadString('\n')
				if err != nil {
					t.Fatalf("%s: %d of %d messages came: %v", name, got, messages, err)
				}
				if len(line) > size {
					got++
					time.Sleep(50 * time.Millisecond)
				}
			}
		}
	})
}
