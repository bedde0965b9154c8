package callout

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/account"
	"weir/internal/config"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// serve subscribes a service that answers each request with what reply returns; nil: not at all.
func (w *world) serve(t *testing.T, reply func(*jwt.AuthorizationRequestClaims) []byte) {
	t.Helper()
	r, in := w.configured.requester.cfg.Router, w.configured.accounts.Account("AUTH")
	_, err := r.Subscribe(in, requestSubject, "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
		from, _ := wire.GetHeader(m.Header, "Nats-Server-Xkey")
		token, err := w.xkey.Open(m.Payload, string(from))
		if err != nil {
			t.Errorf("request is not encrypted for the service: %v", err)
			return
		}
		request := must(jwt.DecodeAuthorizationRequestClaims(string(token)))
		if payload := reply(request); payload != nil {
			r.Publish(in, router.Internal, &router.Msg{Subject: slices.Clone(m.Reply), Payload: payload})
		}
	}, router.SubOptions{})
	if err != nil {
		t.Fatal(err)
	}
}

// answerTo is what a service says that lets everybody in.
func (w *world) answerTo(r *jwt.AuthorizationRequestClaims) []byte {
	w.asked.userKey, w.asked.server = r.UserNkey, r.Issuer
	return w.answer().encode()
}

func TestLogins(t *testing.T) {
	for name, c := range map[string]struct {
		credentials account.Credentials
		service     func(w *world, r *jwt.AuthorizationRequestClaims) []byte
		name        string        // of the user; empty: refused
		took        time.Duration // until then
		reason      string        // of the event; "none" without one
	}{
		"the service decides": {
			account.Credentials{User: "joe", Password: "x"}, (*world).answerTo, "joe", 0, "none",
		},
		"the service itself": {
			account.Credentials{User: "auth", Password: "p"}, nil, "auth", 0, "none",
		},
		"the service's user with another password": {
			account.Credentials{User: "auth", Password: "wrong"}, (*world).answerTo, "", 0, "none",
		},
		"a service that says nothing": {
			account.Credentials{User: "joe"}, func(*world, *jwt.AuthorizationRequestClaims) []byte { return nil }, "", 2 * time.Second, "",
		},
		"no service": {
			account.Credentials{User: "joe"}, nil, "", 2 * time.Second, "",
		},
		"a bad answer": {
			account.Credentials{User: "joe"}, func(*world, *jwt.AuthorizationRequestClaims) []byte { return []byte("x") }, "", 0, "Expected 3 chunks",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				if c.service != nil {
					w.serve(t, func(r *jwt.AuthorizationRequestClaims) []byte { return c.service(w, r) })
				}
				start := time.Now()
				u, err := w.configured.Authenticate(t.Context(), &c.credentials)
				if took := time.Since(start); took != c.took {
					t.Errorf("took %v, want %v", took, c.took)
				}
				refusal := account.ErrUnauthorized
				if c.took > 0 {
					refusal = account.ErrNoService
				}
				switch {
				case c.name == "" && !errors.Is(err, refusal):
					t.Errorf("got %v, %v", u, err)
				case c.name != "" && (err != nil || u.Name != c.name):
					t.Errorf("got %v, %v, want %s", u, err, c.name)
				}
				if w.reason() != c.reason {
					t.Errorf("the event says %q, want %q", w.reason(), c.reason)
				}
			})
		})
	}
}

// With allowed_accounts the service decides on users of these only; others come in while there is
// no service.
func TestUsersOfOtherAccountsNeedNoService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.configured.callout.AllowedAccounts = []string{"APP"}
		for _, c := range []struct {
			user, password string
			comesIn        bool
		}{{"other", "p", true}, {"app", "p", false}, {"other", "wrong", false}, {"", "", false}} {
			u, err := w.configured.Authenticate(t.Context(), &account.Credentials{User: c.user, Password: c.password})
			if (err == nil) != c.comesIn || c.comesIn && u.Account.Name() != "OTHER" {
				t.Errorf("user %q with password %q: %+v, %v", c.user, c.password, u, err)
			}
		}
	})
}

func TestLoginWaitsForAServiceThatComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		time.AfterFunc(time.Second, func() { w.serve(t, w.answerTo) })
		if u, err := w.configured.Authenticate(t.Context(), w.client); err != nil {
			t.Fatal(u, err)
		}
	})
}

func TestReasonsStayOnOneLineOfTheLog(t *testing.T) {
	if got, want := printable("it's \"no\"\n[1] über\x1b[0m"), `it's "no"\n[1] über\x1b[0m`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestUserStaysWhileItsAccountDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve(t, w.answerTo)
		u := must(w.configured.Authenticate(t.Context(), w.client))
		accounts := w.configured.accounts
		for _, c := range []struct {
			config string
			end    account.End
		}{
			{"accounts { AUTH {}, APP { users: [ { user: new, password: p } ] } }", account.Stays},
			{"accounts { AUTH {} }", account.EndRemoved},
		} {
			if err := accounts.Update(must(config.Parse(c.config, ""))); err != nil {
				t.Fatal(err)
			}
			if now, end := accounts.Recheck(u, w.client); end != c.end || end == account.Stays && now != u {
				t.Errorf("after %s: %v, %v", c.config, now, end)
			}
		}
	})
}

func TestClientThatHangsUpEndsItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve(t, func(*jwt.AuthorizationRequestClaims) []byte { return nil })
		ctx, hangUp := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, hangUp)
		start := time.Now()
		if _, err := w.configured.Authenticate(ctx, w.client); !errors.Is(err, context.Canceled) || time.Since(start) != time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		if reason := w.reason(); reason != "none" {
			t.Errorf("a login that the client gave up is reported as refused: %s", reason)
		}
	})
}

func TestRequestsUnderWayAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var requests atomic.Int32
		w.serve(t, func(*jwt.AuthorizationRequestClaims) []byte { requests.Add(1); return nil })
		w.configured.requester.slots = make(chan struct{}, 1)
		done := make(chan struct{})
		for range 3 {
			go func() {
				_, _ = w.configured.Authenticate(t.Context(), w.client)
				done <- struct{}{}
			}()
		}
		synctest.Wait()
		if n := requests.Load(); n != 1 {
			t.Errorf("%d requests, want 1 at a time", n)
		}
		for range 3 {
			<-done
		}
	})
}

func TestRequestDescribesTheClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		var got *jwt.AuthorizationRequestClaims
		w.serve(t, func(r *jwt.AuthorizationRequestClaims) []byte { got = r; return nil })
		now := time.Now()
		_, _ = w.configured.Authenticate(t.Context(), &account.Credentials{
			User: "joe", Password: "secret", Signature: "sig", Nonce: []byte("nonce"),
			Client: account.ClientFacts{ID: 7, Host: "192.0.2.7", Type: "nats", Name: "app", Lang: "go", Version: "1.2", Protocol: 1},
		})
		keys := w.configured.requester.cfg.Keys
		if got.Issuer != keys.ID || got.Subject != publicKey(w.issuer) || got.Audience != audience || got.Expires != now.Add(2*time.Second).Unix() {
			t.Errorf("claims %+v", got.ClaimsData)
		}
		if got.Server.Name != "here" || got.Server.XKey != keys.XKey {
			t.Errorf("server %+v", got.Server)
		}
		if want := (jwt.ClientInformation{Host: "192.0.2.7", ID: 7, User: "joe", Name: "app", Kind: "Client", Type: "nats", Nonce: "nonce"}); got.ClientInformation.Host != want.Host ||
			got.ClientInformation.ID != want.ID || got.ClientInformation.User != want.User || got.ClientInformation.Nonce != want.Nonce {
			t.Errorf("client %+v, want %+v", got.ClientInformation, want)
		}
		if want := (jwt.ConnectOptions{Username: "joe", Password: "secret", SignedNonce: "sig", Name: "app", Lang: "go", Version: "1.2", Protocol: 1}); got.ConnectOptions != want {
			t.Errorf("options %+v, want %+v", got.ConnectOptions, want)
		}
	})
}
