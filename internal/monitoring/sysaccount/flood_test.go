package sysaccount

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/router"
)

// idle is a server without streams.
func idle() monitor.Source {
	return monitor.Source{
		Server:       func() *monitor.Varz { return &monitor.Varz{} },
		VisitStreams: func(func(account, stream string, lastSeq uint64)) {},
		Consumers:    func(func([]problems.Consumer)) {},
	}
}

// newService returns the service of a server that has the account APP besides the system account.
func newService(t *testing.T, source monitor.Source) *Service {
	t.Helper()
	cfg, err := config.Parse(`accounts { APP { users = [{user: app, password: pw}] } }`, "test", func(*config.Config) {})
	if err != nil {
		t.Fatal(err)
	}
	accounts, err := account.NewRegistry(cfg)
	if err != nil {
		t.Fatal(err)
	}
	clock, log := base.SystemClock, base.NopLogger{}
	source.Server, source.VisitStreams, source.Consumers = idle().Server, idle().VisitStreams, idle().Consumers
	return New(Config{
		JetStream: func() bool { return true }, Identity: Identity{ID: "ID"}, Accounts: accounts, Router: router.New(1), Clock: clock, Logger: log,
		Monitor: monitor.New(source, monitor.Options{Clock: clock, Logger: log}), FarNodes: func() int { return 0 },
	})
}

// A flood of monitoring requests from an ordinary account uses limited memory and does not delay
// the requests of the system account.
func TestFloodOfAccountRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, monitor.Source{})
		accounts, rt := s.cfg.Accounts, s.cfg.Router
		if err := s.Start(); err != nil {
			t.Fatal(err)
		}
		defer s.Stop()
		busy, release := make(chan struct{}), make(chan struct{})
		defer close(release)
		for range relays {
			s.relayed.add(0, func() { busy <- struct{}{}; <-release })
			<-busy
		}
		const size = 1 << 20
		ask := &router.Msg{Subject: []byte("$SYS.REQ.ACCOUNT.PING.CONNZ"), Reply: []byte("r"), Payload: make([]byte, size)}
		for range 2 * maxJobBytes / size {
			rt.Publish(accounts.Account("APP"), router.Requesting, ask)
		}
		if n := len(s.relayed.waiting); n != maxJobBytes/size {
			t.Errorf("%d requests of 1 MiB wait", n)
		}
		answered := make(chan struct{}, 1)
		if _, err := rt.Subscribe(accounts.System(), "answer", "", func(*router.Sub, router.Source, *router.Msg) { answered <- struct{}{} }, router.SubOptions{}); err != nil {
			t.Fatal(err)
		}
		rt.Publish(accounts.System(), router.Requesting, &router.Msg{Subject: []byte("$SYS.REQ.SERVER.PING.IDZ"), Reply: []byte("answer")})
		select {
		case <-answered:
		case <-time.After(time.Minute):
			t.Error("an operator's request waits")
		}
	})
}

// TestRemovedAccountsAreNotServed removes an account with one reload and restores it with another.
// Its requests are served only while it exists.
func TestRemovedAccountsAreNotServed(t *testing.T) {
	s := newService(t, monitor.Source{})
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	defer s.Stop()
	app := s.cfg.Accounts.Account("APP")
	for _, c := range []struct {
		text   string
		served bool
	}{{"", false}, {`accounts { APP { users = [{user: app, password: pw}] } }`, true}} {
		cfg, err := config.Parse(c.text, "test", func(*config.Config) {})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.cfg.Accounts.Update(cfg); err != nil {
			t.Fatal(err)
		}
		if err := s.ServeAccounts([]*account.Account{app}); err != nil {
			t.Fatal(err)
		}
		if served := s.cfg.Router.HasInterest(app, "$SYS.REQ.ACCOUNT.PING.CONNZ"); served != c.served || served != (len(s.subs[app]) > 0) {
			t.Errorf("with %q: served %v, %d subscriptions", c.text, served, len(s.subs[app]))
		}
	}
}
