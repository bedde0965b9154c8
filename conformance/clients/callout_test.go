package clients

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/conformance/internal/creds"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// startCallout starts a server whose auth callout service admits every client. After a restart of
// the server, the service stays away for several logins of each client.
func startCallout(ctx context.Context, t *testing.T, bin string) site {
	t.Helper()
	issuer := trial.Must(nkeys.CreateAccount(nkeys.AlgEd25519))
	c := procs.Run(ctx, t, procs.Spec{Bin: bin, Nodes: 1, Extra: fmt.Sprintf(`
accounts { AUTH { users: [ { user: auth, password: p } ] }, APP {} }
authorization { auth_callout { issuer: %s, account: AUTH, auth_users: [ auth ] } }
`, creds.PublicKey(issuer))})
	service := trial.Must(nats.Connect(c.URLs(), nats.UserInfo("auth", "p"), nats.ReconnectWait(12*time.Second)))
	t.Cleanup(service.Close)
	_, err := service.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		request := trial.Must(jwt.DecodeAuthorizationRequestClaims(string(m.Data)))
		user, answer := jwt.NewUserClaims(request.UserNkey), jwt.NewAuthorizationResponseClaims(request.UserNkey)
		user.Audience, answer.Audience = "APP", request.Server.ID
		answer.Jwt = trial.Must(user.Encode(issuer))
		_ = m.Respond([]byte(trial.Must(answer.Encode(issuer)))) // the client tries again
	})
	if err := errors.Join(err, service.Flush()); err != nil {
		t.Fatal(err)
	}
	return site{urls: c.URLs(), cluster: c}
}
