package endtoend

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/server/servertest"
)

// Reloads first add a new signing key to the operator and then remove the old key.
func TestReloadRenewsTheOperatorsToken(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		oldKey, newKey := operatortest.NewKey(t, nkeys.CreateOperator), operatortest.NewKey(t, nkeys.CreateOperator)
		o := operatortest.NewOperator(t, func(c *jwt.OperatorClaims) { c.SigningKeys.Add(oldKey.Public) })
		system, a, b := o.SystemAccount(), o.Account("A"), o.Account("B")
		a.Signer = oldKey
		r := servertest.StartReloaded(t, o.Config(system, a))
		x := &servertest.Operated{T: t, Server: r.Server, Operator: o, System: system}
		joe, admin := x.Watch(a.User("joe")), x.Watch(system.User("admin"))

		b.Signer = newKey
		o.Claims.SigningKeys.Add(newKey.Public)
		o.Renew()
		r.MustChange(o.Config(system, a, b))
		x.Connect(b.User("jim"))
		if !servertest.Flushed(joe.Conn) || !servertest.Flushed(admin.Conn) {
			t.Error("clients are disconnected")
		}

		o.Claims.SigningKeys.Remove(oldKey.Public)
		o.Renew()
		r.MustChange(o.Config(system, a, b))
		joe.ExpectEnd(t, "a client of an account that is signed with the old key")
		x.Refused("a user of that account", a.User("joe"))
		if !servertest.Flushed(admin.Conn) {
			t.Error("a client of another account is disconnected")
		}

		want := `config reload not supported for TrustedOperators: operator subject change from "` + o.Public + `" requires a server restart`
		stranger := operatortest.NewOperator(t, func(c *jwt.OperatorClaims) { c.SystemAccount = system.Public })
		if err := r.Change(stranger.Config(system)); err != want {
			t.Errorf("another operator: %s\nwant %s", err, want)
		}
	})
}

func TestExpiredOperator(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const day = 24 * time.Hour
		o := operatortest.NewOperator(t, func(c *jwt.OperatorClaims) { c.Expires = time.Now().Add(40 * day).Unix() })
		system, a := o.SystemAccount(), o.Account("A")
		r := servertest.StartReloaded(t, o.Config(system, a))
		x := &servertest.Operated{T: t, Server: r.Server, Operator: o, System: system}
		wantStatus := func(want string) {
			t.Helper()
			basetest.Until(t, "the status "+want, func() bool {
				titles := ""
				for _, g := range r.Monitor().Statusz(monitor.ProblemzOptions{}).Groups {
					if g.Kind == problems.Certificate {
						titles += g.Problems[0].Title
					}
				}
				return strings.HasSuffix(titles, want) && (titles == "") == (want == "")
			})
		}
		expireIn := func(d time.Duration) {
			o.Claims.Expires = time.Now().Add(d).Unix()
			o.Renew()
			r.MustChange(o.Config(system, a))
		}
		wantStatus("")
		expireIn(20 * day)
		wantStatus("expires soon")
		joe := x.Connect(a.User("joe"))
		expireIn(-time.Minute)
		wantStatus("has expired")
		x.Refused("a user", a.User("jim"))
		x.Refused("a user of the system account", system.User("admin"))
		if !servertest.Flushed(joe) || !r.Log.Has("The operator's token has expired: renew it and reload") {
			t.Error("a client is disconnected, or the log lacks the cure")
		}
		if !r.Log.Has("WRN Trusted operator \"O\" (" + o.Public + ") expired at ") {
			t.Error("the log has no warning")
		}
		probe := monitor.HealthzOptions{OperatorsValid: true}
		if z := r.Monitor().Healthz(probe); z.StatusCode != 503 || !strings.HasPrefix(z.Error, `trusted operator "`+o.Public+`" JWT expired at `) {
			t.Errorf("with operators-valid: %+v", z)
		}
		if z := r.Monitor().Healthz(monitor.HealthzOptions{}); z.StatusCode != 200 {
			t.Errorf("without: %+v", z)
		}
		o.Claims.Expires = 0
		o.Renew()
		r.MustChange(o.Config(system, a))
		x.Connect(a.User("jim"))
		wantStatus("")
		if z := r.Monitor().Healthz(probe); z.StatusCode != 200 {
			t.Errorf("after the renewal: %+v", z)
		}
	})
}
