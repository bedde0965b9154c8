package server_test

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/pulls"
	"weir/internal/server/servertest"
)

// A fetching client is on its next server before the consumer has missed it. That server ends the
// fetch with a status. A message that followed the status would wait for its ack_wait.
func TestQuickReturnLosesNoDelivery(t *testing.T) {
	start := func(t *testing.T) (*servertest.Cluster, *stopScene) {
		c := servertest.StartClusterWith(t, 3, noGrace)
		admin, _ := c.Connect(2)
		s := newStopScene(t, admin, `"num_replicas":3`)
		s.runOn("n2")
		slowLines(t, "n2", "n3")
		return c, s
	}
	const messages, pause = 100, 2 * time.Millisecond
	publishAroundStatus := func(s *stopScene) {
		time.Sleep(pulls.ReturnTime - messages/2*pause)
		for range messages {
			s.admin.Publish("S", nil) // a failure shows as a missing message
			time.Sleep(pause)
		}
	}

	virtualtest.Case(t, "Go", func(t *testing.T) {
		c, s := start(t)
		urls := c.Servers[0].ClientURL() + "," + c.Servers[2].ClientURL()
		nc, err := virtualtest.Connect(t, urls, nats.DontRandomize())
		if err != nil {
			t.Fatal(err)
		}
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		consumer, err := js.Consumer(t.Context(), "S", "pull-explicit")
		if err != nil {
			t.Fatal(err)
		}
		fetch := func() jetstream.MessageBatch {
			batch, err := consumer.Fetch(messages, jetstream.FetchMaxWait(5*time.Second))
			if err != nil {
				t.Fatal(err)
			}
			return batch
		}
		first, got := fetch(), 0
		time.Sleep(time.Second)
		c.Servers[0].LameDuck(t.Context())
		publishAroundStatus(s)
		for _, batch := range []jetstream.MessageBatch{first, fetch()} {
			for range batch.Messages() {
				got++
			}
		}
		if got != messages {
			t.Errorf("two fetches have got %d of %d messages", got, messages)
		}
	})

	virtualtest.Case(t, "numbered reply subjects", func(t *testing.T) {
		const hello = "CONNECT {\"verbose\":false,\"headers\":true,\"lang\":\"java\"}\r\nSUB _INBOX.a.* 1\r\n"
		c, s := start(t)
		former := virtualtest.Dial(t, c.Servers[0].Clients().Addr().String())
		fmt.Fprintf(former, hello+"PUB $JS.API.CONSUMER.MSG.NEXT.S.pull-explicit _INBOX.a.1 %d\r\n%s\r\n", len(endlessPull), endlessPull)
		time.Sleep(time.Second)
		go c.Servers[0].LameDuck(t.Context())
		io.Copy(io.Discard, former) // until the server disconnects it
		former.Close()
		next := virtualtest.Dial(t, c.Servers[2].Clients().Addr().String())
		fmt.Fprint(next, hello)
		publishAroundStatus(s)
		fmt.Fprint(next, "UNSUB 1\r\nPING\r\n")
		hasEnded := false
		for in := bufio.NewScanner(next); in.Scan() && in.Text() != "PONG"; {
			hasEnded = hasEnded || strings.HasPrefix(in.Text(), "NATS/1.0 408")
			if hasEnded && strings.HasPrefix(in.Text(), "MSG") {
				t.Fatal("a message follows the status")
			}
		}
		if !hasEnded {
			t.Error("the pull has got no status")
		}
	})
}
