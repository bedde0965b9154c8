package endtoend

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base/basetest"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// answerLogins runs a callout service that admits every client to the account that its password
// names. If the user name is a duration, the user expires after that time.
func answerLogins(t *testing.T, nc *nats.Conn, by *operatortest.Account, accounts map[string]*operatortest.Account) {
	t.Helper()
	_, err := nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		request, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err != nil {
			t.Error(err)
			return
		}
		if of := &request.ClientInformation; of.NameTag != "sentinel" || !of.Tags.Contains("zone:1") {
			t.Errorf("the service does not hear of the token: %+v", of)
		}
		user := jwt.NewUserClaims(request.UserNkey)
		user.Name = request.ConnectOptions.Username
		if d, err := time.ParseDuration(user.Name); err == nil {
			user.Expires = time.Now().Add(d).Unix()
		}
		answer := jwt.NewAuthorizationResponseClaims(request.UserNkey)
		answer.Audience = request.Server.ID
		answer.Jwt, err = user.Encode(accounts[request.ConnectOptions.Password].KeyPair)
		token, signErr := answer.Encode(by.KeyPair)
		if err := errors.Join(err, signErr, m.Respond([]byte(token))); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
}

// A callout service on one server decides on the clients of all servers, which use TLS and have no
// token. The expiry in its answer and later revocations by the account apply to connected clients.
func TestCalloutInAClusterWithSignedAccounts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		system, auth, app := o.SystemAccount(), o.Account("AUTH"), o.Account("APP")
		service := auth.User("service")
		auth.Claims.Authorization.AuthUsers.Add(service.Public)
		auth.Claims.Authorization.AllowedAccounts.Add(jwt.AnyAccount)
		sentinel := auth.User("sentinel", func(c *jwt.UserClaims) { c.BearerToken = true; c.Tags.Add("zone:1") })
		ca := tlstest.NewCA(t, "CA")
		cert := ca.Server(t)
		c := servertest.StartClusterWith(t, 2, fmt.Sprintf("tls { cert_file: %q, key_file: %q }\ndefault_sentinel: %s\n%s",
			cert.CertFile, cert.KeyFile, sentinel.Token, o.Config(system, auth, app)))
		secure := nats.Secure(&tls.Config{RootCAs: ca.Pool})
		answerLogins(t, signIn(t, c.Servers[1], service, secure), auth, map[string]*operatortest.Account{"AUTH": auth, "APP": app})

		enter := func(i int, name, account string) *servertest.Watched {
			t.Helper()
			return servertest.WatchClient(t, c.Servers[i], secure, nats.UserInfo(name, account))
		}
		stays, soon, revoked := enter(0, "joe", "AUTH"), enter(0, "10s", "APP"), enter(1, "jim", "APP")
		for nc, want := range map[*servertest.Watched][2]string{stays: {"joe", auth.Public}, soon: {"10s", app.Public}, revoked: {"jim", app.Public}} {
			if info := servertest.InfoOf(t, nc.Conn).Data; info.User != want[0] || info.Account != want[1] {
				t.Errorf("%s is %+v", want[0], info)
			}
		}
		soon.ExpectError(t, "expired", nats.ErrAuthExpired)
		soon.ExpectEnd(t, "expired")
		app.Claims.Revoke(jwt.All)
		subject := "$SYS.REQ.ACCOUNT." + app.Public + ".CLAIMS.UPDATE"
		if _, err := signIn(t, c.Servers[0], system.User("admin"), secure).Request(subject, []byte(app.Token()), basetest.Patience); err != nil {
			t.Fatal(err)
		}
		revoked.ExpectError(t, "revoked", nats.ErrAuthRevoked)
		revoked.ExpectEnd(t, "revoked")
		if !servertest.Flushed(stays.Conn) {
			t.Error("a user of another account is disconnected")
		}
	})
}

// TestLoginsAreForTheServiceOnly checks that a user whom the callout service places in the
// service's own account cannot see the login requests of other clients, either through a
// subscription of any kind or through a stream.
func TestLoginsAreForTheServiceOnly(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		issuer := operatortest.NewKey(t, nkeys.CreateAccount)
		s := servertest.Start(t, fmt.Sprintf(`listen: "127.0.0.1:-1", server_name: s, jetstream: {}
		accounts { AUTH { jetstream: enabled, users: [ { user: service, password: pw } ] } }
		authorization { auth_callout { issuer: %s, account: AUTH, auth_users: [ service ] } }`, issuer.Public))
		service := servertest.Connect(t, s, "service")
		_, err := service.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
			request, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
			if err != nil {
				t.Error(err)
				return
			}
			user, answer := jwt.NewUserClaims(request.UserNkey), jwt.NewAuthorizationResponseClaims(request.UserNkey)
			user.Audience, answer.Audience = "AUTH", request.Server.ID
			answer.Jwt, err = user.Encode(issuer.KeyPair)
			token, signErr := answer.Encode(issuer.KeyPair)
			if err := errors.Join(err, signErr, m.Respond([]byte(token))); err != nil {
				t.Error(err)
			}
		})
		if err := errors.Join(err, service.Flush()); err != nil {
			t.Fatal(err)
		}
		curious := servertest.WatchClient(t, s, nats.UserInfo("curious", "pw"))
		for _, subj := range []string{"$SYS.REQ.USER.AUTH", "$SYS._INBOX.>"} {
			if _, err := curious.QueueSubscribeSync(subj, "q"); err != nil {
				t.Fatal(err)
			}
			curious.ExpectError(t, subj, nats.ErrPermissionViolation)
		}
		everything, err := curious.SubscribeSync(">")
		if err != nil {
			t.Fatal(err)
		}
		js, err := service.JetStream(nats.MaxWait(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.AddStream(&nats.StreamConfig{Name: "S", Subjects: []string{">"}, NoAck: true}); err != nil {
			t.Fatal(err)
		}
		joe := servertest.WatchClient(t, s, nats.UserInfo("joe", "secret"))
		if err := joe.Publish("done", nil); err != nil {
			t.Fatal(err)
		}
		for {
			m, err := everything.NextMsg(basetest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			if m.Subject == "done" {
				break
			}
			if strings.HasPrefix(m.Subject, "$SYS.REQ.USER.AUTH") || strings.HasPrefix(m.Subject, "$SYS._INBOX.") {
				t.Errorf("another user's login: %s", m.Subject)
			}
		}
		basetest.Until(t, "the last message is stored", func() bool { _, err := js.GetLastMsg("S", "done"); return err == nil })
		for _, subj := range []string{"$SYS.REQ.USER.AUTH", "$SYS._INBOX.>"} {
			if m, err := js.GetLastMsg("S", subj); err == nil {
				t.Errorf("another user's login is stored: %s", m.Subject)
			}
		}
	})
}
