package weir_test

import (
	"testing"

	"github.com/nats-io/nats.go"

	"weir"
	"weir/internal/host/virtual/virtualtest"
)

func TestServerWithoutLoginStaysOnLoopback(t *testing.T) {
	for name, c := range map[string]struct {
		opts weir.Options
		want string
	}{
		"no options":       {weir.Options{}, "127.0.0.1:4222"},
		"a free port":      {weir.Options{Port: -1}, "127.0.0.1:0"},
		"a port":           {weir.Options{Port: 4222}, "0.0.0.0:4222"},
		"a host":           {weir.Options{Host: "0.0.0.0"}, "0.0.0.0:4222"},
		"a port in a file": {weir.Options{Config: "port: 4222"}, "0.0.0.0:4222"},
		"a login":          {weir.Options{Config: "authorization { token: t }"}, "0.0.0.0:4222"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			e := start(t, c.opts)
			if got := *e.listened; len(got) != 1 || got[0] != c.want {
				t.Errorf("the server listens on %v, want %s", got, c.want)
			}
			if said, want := len(e.log.with("To accept other machines")) > 0, c.want[0] == '1'; said != want {
				t.Errorf("the log says how to open the server: %v, want %v", said, want)
			}
		})
	}
}

// A reload moves no listener, so it must not leave one on the network without a login.
func TestReloadOpensNoDoor(t *testing.T) {
	const withLogin, without = "authorization { token: t }", "debug: false"
	refusesStrangers := func(t *testing.T, e *embedded) {
		t.Helper()
		if _, err := e.dial(); err == nil {
			t.Error("a client without the token is admitted")
		}
		if _, err := e.dial(nats.Token("t")); err != nil {
			t.Error(err)
		}
	}
	for text, reason := range map[string]string{
		without:                       "would admit every client",
		`authorization { token: "" }`: `key "token" must not be empty`,
		"authorization { users: [] }": `key "users" must not be empty`,
	} {
		virtualtest.Case(t, text, func(t *testing.T) {
			file := newConfigFile(t, withLogin)
			e := start(t, weir.Options{ConfigFile: string(file)})
			file.write(t, text)
			wantError(t, e.Reload(), reason)
			refusesStrangers(t, e)
		})
	}
	virtualtest.Case(t, "the first login", func(t *testing.T) {
		file := newConfigFile(t, without)
		e := start(t, weir.Options{ConfigFile: string(file)})
		file.write(t, withLogin)
		for range 2 {
			if err := e.Reload(); err != nil {
				t.Fatal(err)
			}
		}
		refusesStrangers(t, e)
		if len(e.log.with("on loopback until it restarts")) == 0 {
			t.Error("the log does not say that the listener stays")
		}
	})
}
