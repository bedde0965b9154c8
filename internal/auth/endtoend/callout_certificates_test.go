package endtoend

import (
	"crypto/tls"
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestCalloutServiceSeesOptionalCertificates checks that the callout service decides on clients
// with and without a certificate, and that it receives the verified chain if there is a
// certificate.
func TestCalloutServiceSeesOptionalCertificates(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		issuer, err := nkeys.CreateAccount(nkeys.AlgEd25519)
		if err != nil {
			t.Fatal(err)
		}
		public, err := issuer.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		ca := tlstest.NewCA(t, "CA")
		cert, shown := ca.Server(t), ca.Client(t, "joe")
		s := servertest.Start(t, fmt.Sprintf(`tls { cert_file: %q, key_file: %q, ca_file: %q, verify: optional }
		accounts { AUTH { users: [ {user: service, password: pw} ] }, APP {} }
		authorization { auth_callout { issuer: %s, account: AUTH, auth_users: [ service ] } }`, cert.CertFile, cert.KeyFile, ca.File, public))
		connect := func(user string, certificates ...tls.Certificate) *nats.Conn {
			t.Helper()
			nc, err := virtualtest.Connect(t, s.ClientURL(), nats.UserInfo(user, "pw"),
				nats.Secure(&tls.Config{RootCAs: ca.Pool, Certificates: certificates}))
			if err != nil {
				t.Fatalf("%s: %v", user, err)
			}
			t.Cleanup(nc.Close)
			return nc
		}
		chains := make(chan int, 2)
		service := connect("service")
		_, err = service.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
			request, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
			if err != nil {
				t.Error(err)
				return
			}
			chains <- len(request.TLS.VerifiedChains)
			user := jwt.NewUserClaims(request.UserNkey)
			user.Audience = "APP"
			answer := jwt.NewAuthorizationResponseClaims(request.UserNkey)
			answer.Audience = request.Server.ID
			answer.Jwt, err = user.Encode(issuer)
			token, signErr := answer.Encode(issuer)
			if err := errors.Join(err, signErr, m.Respond([]byte(token))); err != nil {
				t.Error(err)
			}
		})
		if err := errors.Join(err, service.Flush()); err != nil {
			t.Fatal(err)
		}
		connect("joe", shown.Certificate)
		if n := <-chains; n != 1 {
			t.Errorf("the service gets %d chains of a client with a certificate", n)
		}
		connect("ann")
		if n := <-chains; n != 0 {
			t.Errorf("the service gets %d chains of a client without a certificate", n)
		}
	})
}
