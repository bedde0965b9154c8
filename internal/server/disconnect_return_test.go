package server_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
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

	// move has a client with numbered reply subjects. It has the first message when it moves, and
	// another worker waits.
	move := func(t *testing.T, lang, metadata string) (*stopScene, net.Conn) {
		c, s := start(t)
		mustAPI(t, s.admin, "CONSUMER.DELETE.S.pull-explicit", "")
		mustAPI(t, s.admin, "CONSUMER.CREATE.S.pull-explicit",
			`{"stream_name":"S","config":{"durable_name":"pull-explicit","ack_policy":"explicit","metadata":{`+metadata+`}}}`)
		s.runOn("n2")
		hello := fmt.Sprintf(`CONNECT {"verbose":false,"headers":true,"lang":%q}`+"\r\nSUB _INBOX.a.* 1\r\n", lang)
		former := virtualtest.Dial(t, c.Servers[0].Clients().Addr().String())
		fmt.Fprintf(former, "%sPUB $JS.API.CONSUMER.MSG.NEXT.S.pull-explicit _INBOX.a.1 %d\r\n%s\r\n", hello, len(endlessPull), endlessPull)
		request(t, s.admin, "S", "")
		time.Sleep(time.Second)
		startEndReader(t, c.Servers[1], "").pull("$JS.API", "pull-explicit")
		go c.Servers[0].LameDuck(t.Context())
		io.Copy(io.Discard, former) // until the server disconnects it
		former.Close()
		next := virtualtest.Dial(t, c.Servers[2].Clients().Addr().String())
		fmt.Fprint(next, hello)
		return s, next
	}
	received := func(client net.Conn) (text string) {
		fmt.Fprint(client, "PING\r\n")
		for in := bufio.NewScanner(client); in.Scan() && in.Text() != "PONG"; {
			text += in.Text() + "\n"
		}
		return text
	}
	const reservesKeys = `"weir.order_by":"subject:1","weir.order_in_flight":"1000"`

	for name, metadata := range map[string]string{"numbered reply subjects": "", "a reserved key": reservesKeys} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s, client := move(t, "java", metadata)
			publishAroundStatus(s)
			if _, rest, hasEnded := strings.Cut(received(client), "NATS/1.0 408"); !hasEnded {
				t.Error("the pull has got no status")
			} else if n := strings.Count(rest, "$JS.ACK"); n > 0 {
				t.Errorf("%d messages follow the status", n)
			}
		})
	}

	virtualtest.Case(t, "a reserved key continues if the pull is not replaced", func(t *testing.T) {
		s, client := move(t, "go", reservesKeys)
		publishAroundStatus(s)
		time.Sleep(time.Second / 2)
		if n := strings.Count(received(client), "$JS.ACK"); n != messages {
			t.Errorf("the client has got %d of %d messages", n, messages)
		}
	})
}
