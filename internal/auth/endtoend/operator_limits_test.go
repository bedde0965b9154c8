package endtoend

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// The smallest of the limits of the user, the account and the server applies.
func TestLimitsOfClaims(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A", func(c *jwt.AccountClaims) { c.Limits.Subs, c.Limits.Payload = 2, 100 })
		none := o.Account("none", func(c *jwt.AccountClaims) { c.Limits = jwt.OperatorLimits{} })
		x := servertest.StartOperated(t, o, "max_payload: 1000", a, none)
		if nc, err := virtualtest.Connect(t, x.Server.ClientURL(), servertest.UserOption(none.User("joe"))); err == nil {
			nc.Close()
			t.Error("an account without limits in its claims allows a client")
		}
		w := x.Watch(a.User("joe"))
		for range 3 {
			if _, err := w.SubscribeSync("x"); err != nil {
				t.Fatal(err)
			}
		}
		w.ExpectError(t, "a third subscription", nats.ErrMaxSubscriptionsExceeded)
		if err := w.Flush(); err != nil {
			t.Errorf("after a third subscription: %v", err)
		}
		for want, edit := range map[int64]func(*jwt.UserClaims){
			100: func(c *jwt.UserClaims) { c.Limits.Payload = 500 },
			50:  func(c *jwt.UserClaims) { c.Limits.Payload = 50 },
		} {
			nc := x.Connect(a.User("joe", edit))
			basetest.Until(t, "the client hears of its limit", func() bool { return nc.MaxPayload() == want })
		}
		a.Claims.Limits.Payload = jwt.NoLimit
		a.Claims.Limits.Subs = 1
		x.Push(a)
		w.ExpectError(t, "more subscriptions than are allowed now", nats.ErrMaxSubscriptionsExceeded)
		w.ExpectEnd(t, "more subscriptions than are allowed now")
		if n := x.Connect(a.User("joe")).MaxPayload(); n != 1000 {
			t.Errorf("max_payload is %d, want the server's", n)
		}
	})
}

// When an account's connection limit is lowered, its newest clients are disconnected.
func TestLoweredConnectionLimitEndsTheNewest(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A")
		x := servertest.StartOperated(t, o, "", a)
		var clients []*servertest.Watched
		for range 3 {
			clients = append(clients, x.Watch(a.User("joe")))
		}
		a.Claims.Limits.Conn = 1
		x.Push(a)
		for _, w := range clients[1:] {
			w.ExpectEnd(t, "a newer client")
			if err := w.LastError(); !errors.Is(err, nats.ErrMaxAccountConnectionsExceeded) {
				t.Errorf("a newer client: %v", err)
			}
		}
		if !servertest.Flushed(clients[0].Conn) {
			t.Error("the oldest client is disconnected")
		}
	})
}

// An account and its limits apply on all servers, including servers on which none of its users has
// logged in.
func TestOperatorModeInACluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		system := o.SystemAccount()
		a := o.Account("A", func(c *jwt.AccountClaims) { c.Limits.Conn, c.Limits.DiskStorage = 2, 1<<20 })
		c := servertest.StartClusterWith(t, 3, o.Config(system, a))
		connect := func(i int, u *operatortest.User) (*nats.Conn, error) {
			nc, err := virtualtest.Connect(t, c.Servers[i].ClientURL(), servertest.UserOption(u), nats.NoReconnect())
			if err == nil {
				t.Cleanup(nc.Close)
			}
			return nc, err
		}
		first, err := connect(0, a.User("first"))
		if err != nil {
			t.Fatal(err)
		}
		js, err := jetstream.New(first)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), basetest.Patience)
		defer cancel()
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3}); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(ctx, "s", nil); err != nil {
			t.Fatal(err)
		}
		second, err := connect(1, a.User("second"))
		if err != nil {
			t.Fatal(err)
		}
		basetest.Until(t, "a third client is refused", func() bool {
			nc, err := connect(2, a.User("third"))
			if err == nil {
				nc.Close()
			}
			return err != nil
		})
		admin, err := connect(2, system.User("admin"))
		if err != nil {
			t.Fatal(err)
		}
		a.Claims.Limits.Conn = 1
		token := a.Token()
		if _, err := admin.Request("$SYS.REQ.ACCOUNT."+a.Public+".CLAIMS.UPDATE", []byte(token), basetest.Patience); err != nil {
			t.Fatal(err)
		}
		basetest.Until(t, "one client is left", func() bool { return first.IsClosed() || second.IsClosed() })
	})
}

// A private export needs a token of the exporter.
func TestPrivateExport(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		news := &jwt.Export{Subject: "news.>", Type: jwt.Stream, TokenReq: true}
		b := o.Account("B", func(c *jwt.AccountClaims) {
			c.Exports.Add(news, &jwt.Export{Subject: "ask", Type: jwt.Service})
		})
		im := &jwt.Import{Account: b.Public, Subject: "news.eu", LocalSubject: "eu", Type: jwt.Stream}
		a := o.Account("A", func(c *jwt.AccountClaims) {
			c.Imports.Add(im, &jwt.Import{Account: b.Public, Subject: "ask", LocalSubject: "b.ask", Type: jwt.Service})
		})
		x := servertest.StartOperated(t, o, "", a, b)
		reader, writer := x.Connect(a.User("reader")), x.Connect(b.User("writer"))
		sub, err := reader.SubscribeSync("eu")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := writer.Subscribe("ask", func(m *nats.Msg) { m.Respond([]byte("yes")) }); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(reader.Flush(), writer.Flush()); err != nil {
			t.Fatal(err)
		}
		if m, err := reader.Request("b.ask", nil, basetest.Patience); err != nil || string(m.Data) != "yes" {
			t.Errorf("an imported service: %v, %v", m, err)
		}
		// arrives publishes a message and reports whether the importer receives it.
		arrives := func() bool {
			if err := errors.Join(writer.Publish("news.eu", nil), writer.Flush(), reader.Flush()); err != nil {
				t.Fatal(err)
			}
			n, _, err := sub.Pending()
			for range n {
				if _, err := sub.NextMsg(basetest.Patience); err != nil {
					t.Fatal(err)
				}
			}
			return err == nil && n > 0
		}
		if arrives() {
			t.Error("a private export is imported without a token")
		}
		activation := jwt.NewActivationClaims(a.Public)
		activation.ImportSubject, activation.ImportType = "news.>", jwt.Stream
		activation.Expires = time.Now().Add(time.Hour).Unix()
		im.Token, err = activation.Encode(b.KeyPair)
		if err != nil {
			t.Fatal(err)
		}
		x.Push(a)
		if !arrives() {
			t.Error("a token does not activate the import")
		}
		news.Revoke(a.Public)
		x.Push(b)
		if arrives() {
			t.Error("the import still works after its token was revoked")
		}
	})
}

// A scoped user's info lists the subjects that the template allows, with the placeholders filled.
func TestScopedUser(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := operatortest.NewOperator(t)
		a := o.Account("A")
		template := &jwt.NewUserScope().Template
		template.Pub.Allow.Add("$SYS.REQ.USER.INFO", "from.{{name()}}.{{tag(team)}}")
		key := a.SigningKey(template)
		x := servertest.StartOperated(t, o, "", a)
		u := a.UserOf(key, "joe", operatortest.Scoped, func(c *jwt.UserClaims) { c.Tags.Add("team:x", "team:y") })
		allowed := servertest.InfoOf(t, x.Connect(u)).Data.Permissions.Publish.Allow
		if len(allowed) != 3 || allowed[1] != "from.joe.x" && allowed[2] != "from.joe.x" {
			t.Errorf("joe may publish to %v", allowed)
		}
		x.Refused("a key that is none of the account's", a.UserOf(operatortest.NewKey(t, nkeys.CreateAccount), "joe"))
	})
}
