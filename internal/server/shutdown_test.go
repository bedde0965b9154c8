package server_test

import (
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

// heldDialer connects only when it is allowed to.
type heldDialer struct {
	virtualtest.NetDialer
	allowed chan struct{}
}

func (d heldDialer) Dial(network, address string) (net.Conn, error) {
	<-d.allowed
	return d.NetDialer.Dial(network, address)
}

// A request that is in flight when the client's server shuts down is answered on the client's next
// connection, even if the answer arrived before the client reconnected.
func TestRequestOutlivesItsServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		responder, err := virtualtest.Connect(t, c.Servers[1].ClientURL())
		if err != nil {
			t.Fatal(err)
		}
		defer responder.Close()
		requests := make(chan *nats.Msg, 1)
		if _, err := responder.ChanSubscribe("service", requests); err != nil {
			t.Fatal(err)
		}
		dialer, disconnected := heldDialer{virtualtest.StockDialer(t), make(chan struct{}, 1)}, make(chan struct{}, 2)
		dialer.allowed <- struct{}{}
		client, err := virtualtest.Connect(t, c.Servers[0].ClientURL()+","+c.Servers[2].ClientURL(), nats.DontRandomize(), nats.SetCustomDialer(dialer),
			nats.DisconnectErrHandler(func(*nats.Conn, error) { disconnected <- struct{}{} }))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		basetest.Until(t, "the client's server knows the service", func() bool {
			return c.Servers[0].Router().HasInterest(c.Servers[0].Accounts().Global(), "service")
		})
		answered := make(chan error, 1)
		go func() {
			_, err := client.Request("service", []byte("?"), basetest.Patience)
			answered <- err
		}()
		request := <-requests
		go c.Servers[0].Shutdown()
		<-disconnected
		if err := request.Respond([]byte("!")); err != nil {
			t.Fatal(err)
		}
		if err := responder.FlushTimeout(basetest.Patience); err != nil {
			t.Fatal(err)
		}
		dialer.allowed <- struct{}{}
		if err := <-answered; err != nil {
			t.Errorf("the request ended with: %v", err)
		}
	})
}

// TestLastServerStopsAtOnce checks that the only server of a cluster does not wait to pass answers
// on before it stops, because its clients are waiting for its restart.
func TestLastServerStopsAtOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, "cluster { name: c, listen: \"127.0.0.1:-1\" }")
		responder, err := virtualtest.Connect(t, s.ClientURL())
		if err != nil {
			t.Fatal(err)
		}
		defer responder.Close()
		if err := responder.Publish("_INBOX.left.1", []byte("!")); err != nil {
			t.Fatal(err)
		}
		basetest.Until(t, "the answer waits for its requestor", func() bool { return s.Router().WaitingAnswers() > 0 })
		began := time.Now()
		s.Shutdown()
		if time.Since(began) >= router.Away {
			t.Errorf("it took %v", time.Since(began))
		}
	})
}
