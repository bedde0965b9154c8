package server_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// calloutConfig returns a configuration with auth callout, and the key that signs the answers.
func calloutConfig(t *testing.T) (string, nkeys.KeyPair) {
	issuer, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	public, err := issuer.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`accounts { AUTH { users: [ {user: auth, password: pw} ] }, APP {} }
		authorization { auth_callout { issuer: %s, account: AUTH, auth_users: [ auth ] } }
		`, public), issuer
}

// serveCallout starts a service that admits clients with the password "right" for a minute.
func serveCallout(t *testing.T, s *server.Server, issuer nkeys.KeyPair) *nats.Conn {
	nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("auth", "pw"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	_, err = nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		request, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err != nil {
			t.Error(err)
			return
		}
		user, answer := jwt.NewUserClaims(request.UserNkey), jwt.NewAuthorizationResponseClaims(request.UserNkey)
		user.Audience, user.Expires, answer.Audience = "APP", time.Now().Add(time.Minute).Unix(), request.Server.ID
		answer.Error = "wrong password"
		if request.ConnectOptions.Password == "right" {
			answer.Error = ""
			answer.Jwt, err = user.Encode(issuer)
		}
		token, signErr := answer.Encode(issuer)
		if err := errors.Join(err, signErr, m.Respond([]byte(token))); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
	return nc
}

// The logins expire while the service is away. The first client's timeout races the server's.
func TestClientsOutlastAnAbsentCalloutService(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		text, issuer := calloutConfig(t)
		s := servertest.Start(t, text)
		service := serveCallout(t, s, issuer)
		var clients []*nats.Conn
		for _, timeout := range []time.Duration{nats.DefaultTimeout, 10 * time.Second} {
			nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("joe", "right"), nats.Timeout(timeout), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(nc.Close)
			clients = append(clients, nc)
		}
		service.Close()
		time.Sleep(90 * time.Second)
		status := fmt.Sprint(s.Monitor().Problemz(monitor.ProblemzOptions{}).Problems)
		if !strings.Contains(status, "no answers from the auth callout service") || strings.Contains(status, "refused for wrong credentials") {
			t.Errorf("the status is %s", status)
		}
		if clients[0].IsConnected() || clients[1].IsConnected() {
			t.Error("a client has logged in without the service")
		}
		serveCallout(t, s, issuer)
		time.Sleep(10 * time.Second)
		for _, nc := range clients {
			if !nc.IsConnected() {
				t.Errorf("the client with a timeout of %v is %v: %v", nc.Opts.Timeout, nc.Status(), nc.LastError())
			}
		}
		if _, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo("joe", "wrong")); !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("a wrong password: %v", err)
		}
	})
}

// Some services refuse a wrong password by not answering.
func TestConsoleCountsLoginsThatWereNotJudged(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		text, _ := calloutConfig(t)
		b := newBrowser(t, startConsole(t, text+`listen: "127.0.0.1:-1", http: "127.0.0.1:-1"`))
		for range 5 {
			b.want("api/login", `{"user":"joe","password":"guess"}`, "503")
		}
		b.want("api/login", `{"user":"joe","password":"guess"}`, "429")
	})
}
