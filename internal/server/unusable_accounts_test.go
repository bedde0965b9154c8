package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// unusable returns the text of the problem of an account without JetStream, or "" if the status has
// none.
func unusable(s *server.Server) string {
	groups := s.Monitor().Statusz(monitor.ProblemzOptions{}).Groups
	i := slices.IndexFunc(groups, func(g problems.Group) bool { return g.Kind == problems.AccountUnusable })
	if i < 0 {
		return ""
	}
	return groups[i].Title + ". " + groups[i].Cause + " " + groups[i].Action
}

func createOrders(t *testing.T, nc *nats.Conn) {
	t.Helper()
	if got := servertest.Ask(t, nc, "$JS.API.STREAM.CREATE.ORDERS", `{"name":"ORDERS"}`, "config", "name"); got != "ORDERS" {
		t.Fatal(got)
	}
}

func TestStreamsOfAnUnusableAccountAreNamed(t *testing.T) {
	basetest.Long(t)
	with := func(account, jetStream string) string {
		return fmt.Sprintf(`system_account: SYS, accounts { SYS { users: [{user: sys, password: pw}] }
			%s { jetstream: %s, users: [{user: app, password: pw}] } }`, account, jetStream)
	}
	for name, c := range map[string]struct{ before, after, account, want string }{
		"first account": {"authorization { users: [{user: app, password: pw}] }", with("A", "enabled"), "$G", `purge '$G'"`},
		"renamed":       {with("A", "enabled"), with("B", "enabled"), "A", "put the account back"},
		"turned off":    {with("A", "enabled"), with("A", "disabled"), "A", "enable JetStream"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			store := fmt.Sprintf("jetstream { store_dir: %q }\n", t.TempDir())
			r := servertest.StartReloaded(t, store+c.before, onDisk)
			createOrders(t, r.User("app"))
			if got := unusable(r.Server); got != "" {
				t.Errorf("before the change: %s", got)
			}
			r.Shutdown()
			r = servertest.LaunchReloaded(t, store+c.after, onDisk)
			time.Sleep(time.Minute)
			log := r.Log.All() // before a request for the status
			got := unusable(r.Server)
			if !strings.Contains(got, "room: ORDERS.") || !strings.Contains(got, c.want) || strings.Count(log, "WRN Account "+c.account+": "+got) != 1 {
				t.Fatalf("the status is %q, and the log:\n%s", got, log)
			}
			servertest.Request(r.User("sys"), "$JS.API.ACCOUNT.PURGE."+c.account)
			time.Sleep(time.Minute)
			if got := unusable(r.Server); got != "" {
				t.Errorf("after the purge: %s", got)
			}
		})
	}
}

func TestStreamsOfAnAccountWithoutATokenAreNamed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		system, a := o.SystemAccount(), o.Account("A", func(c *jwt.AccountClaims) { c.Limits.DiskStorage = 1 << 20 })
		store := fmt.Sprintf("jetstream { store_dir: %q }\n", t.TempDir())
		r := servertest.StartReloaded(t, store+o.Config(system, a), onDisk)
		createOrders(t, servertest.WatchClient(t, r.Server, servertest.UserOption(a.User("app"))).Conn)
		expect := func(when string, named bool) {
			t.Helper()
			time.Sleep(time.Minute)
			if got := unusable(r.Server); strings.Contains(got, "no valid JWT") != named {
				t.Errorf("%s: %q", when, got)
			}
		}
		r.MustChange(store + o.Config(system))
		expect("after a reload without the account", true)
		r.Shutdown()
		r = servertest.LaunchReloaded(t, store+o.Config(system), onDisk)
		expect("after a restart", true)
		r.MustChange(store + o.Config(system, a))
		expect("with the account", false)
	})
}
