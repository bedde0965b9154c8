package server_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A user's token lists each subject that the user may publish to, so it can be long. Long tokens
// are accepted up to a limit.
func TestLongUserTokensLogIn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A")
		text := o.Config(a, o.SystemAccount())
		r := servertest.StartReloaded(t, text)
		login := func(subjects int) string {
			u := a.User("joe", func(c *jwt.UserClaims) {
				for i := range subjects {
					c.Pub.Allow.Add(fmt.Sprintf("orders.of.customer.%d", i))
				}
			})
			nc, err := virtualtest.Connect(t, r.ClientURL(), servertest.UserOption(u))
			if err != nil {
				return err.Error()
			}
			nc.Close()
			return ""
		}
		const tooLong = "maximum control line exceeded"
		if err := login(200); err != "" {
			t.Errorf("a token with 200 subjects: %s", err)
		}
		if err := login(2000); !strings.Contains(err, tooLong) {
			t.Errorf("a token with 2,000 subjects: %q, want %q", err, tooLong)
		}
		r.MustChange("max_connect_line: 256KB\n" + text)
		if err := login(2000); err != "" {
			t.Errorf("a token with 2,000 subjects after the reload: %s", err)
		}
		if n := r.Monitor().Varz().MaxConnectLine; n != 256<<10 {
			t.Errorf("/varz has a max_connect_line of %d", n)
		}
	})
}

// A token with a post-quantum signature is refused, and the log gives that reason.
func TestPostQuantumUserToken(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		r := servertest.StartReloaded(t, o.Config(o.SystemAccount()))
		token := base64.RawURLEncoding.EncodeToString([]byte(`{"typ":"JWT","alg":"ML-DSA-44"}`)) + ".e30." + strings.Repeat("A", 10_000)
		nc, err := virtualtest.Connect(t, r.ClientURL(),
			nats.UserJWT(func() (string, error) { return token, nil }, func([]byte) ([]byte, error) { return []byte("x"), nil }))
		if err == nil {
			nc.Close()
		}
		if !errors.Is(err, nats.ErrAuthorization) || !r.Log.Has("post-quantum key") {
			t.Errorf("%v, and the log has %s", err, r.Log.All())
		}
	})
}

func TestDefaultConnectLine(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		operated := o.Config(o.SystemAccount())
		for _, test := range []struct {
			text string
			want int32
		}{
			{"", 4096},
			{"max_control_line: 8192", 8192},
			{operated, 65536},
			{"max_control_line: 100000\n" + operated, 100000},
			{"max_control_line: 2048\n" + operated, 2048},
		} {
			s := servertest.New(t, `listen: "127.0.0.1:-1"`+"\n"+test.text)
			if got := s.Monitor().Varz().MaxConnectLine; got != test.want {
				t.Errorf("%.30q: %d, want %d", test.text, got, test.want)
			}
		}
	})
}
