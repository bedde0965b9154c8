package main

import (
	"encoding/base64"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/operator/operatortest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func TestLoginsOfAContext(t *testing.T) {
	withContexts(t)
	dir := t.TempDir()
	virtualtest.Run(t, func(t *testing.T) {
		d, o := newDesk(t), operatortest.NewOperator(t)
		account := o.Account("A")
		url, user := servertest.StartOperated(t, o, "", account).Server.ClientURL(), account.User("u")
		creds, err := jwt.FormatUserConfig(user.Token, []byte(user.Seed))
		if err != nil {
			t.Fatal(err)
		}
		file, encoded := d.write(filepath.Join(dir, "u.creds"), string(creds)), base64.StdEncoding.EncodeToString(creds)
		t.Setenv("FOLDER", dir)
		t.Setenv("CREDS", string(creds))
		for _, c := range []struct {
			context settings
			refusal string
		}{
			{settings{"creds": file, "description": "mine", "tls_first": false, "windows_ca_certs_match": nil, "nsc": ""}, ""},
			{settings{"creds": "file://" + file, "nsc": "nsc://O/A/u"}, ""},
			{settings{"creds": "$FOLDER/u.creds"}, ""},
			{settings{"creds": "env://CREDS"}, ""},
			{settings{"creds": "data:;base64," + encoded}, ""},
			{settings{"user_jwt": user.Token, "user_seed": user.Seed}, ""},
			{settings{"creds": "data:;base64," + encoded + "!"}, "not valid base64"},
			{settings{"creds": "data:text/plain;base64," + encoded}, "names no file"},
			{settings{"creds": string(creds)}, "names no file"},
			{settings{"creds": file, "cert": user.Seed, "key": user.Seed}, "names no file"},
			{settings{"creds": file, "socks_proxy": "socks5://me:" + user.Seed + "/@host"}, "must be a URL"},
			{settings{"creds": "op://vault/item/field"}, "cannot read"},
			{settings{"nsc": "nsc://O/A/u"}, `sets "nsc"`},
			{settings{"creds": file, "of_a_later_release": user.Seed}, `sets "of_a_later_release"`},
		} {
			c.context["url"] = url
			d.saveContext("c", c.context)
			status, out := d.run("status --context c")
			if (status == 0) != (c.refusal == "") || !strings.Contains(out, c.refusal) || strings.Contains(out, user.Seed) || strings.Contains(out, encoded[:40]) {
				t.Errorf("%v: status %d, %s", c.context, status, out)
			}
		}
		t.Setenv("NATS_JWT", user.Token)
		t.Setenv("NATS_SEED", user.Seed)
		d.want("status -s "+url, 0, "OK")
	})
}

// serveProxy is a SOCKS5 proxy for one connection, which it always leads to one address.
func serveProxy(t *testing.T, to string) string {
	l := virtualtest.Listen(t)
	go func() {
		client, err := l.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		for _, answer := range []string{"\x05\x00", "\x05\x00\x00\x01\x00\x00\x00\x00\x00\x00"} {
			if _, err := client.Read(make([]byte, 300)); err == nil {
				io.WriteString(client, answer)
			}
		}
		var server net.Conn
		if server, err = virtualtest.Host(t).Dial(t.Context(), to); err != nil {
			return
		}
		defer server.Close()
		go io.Copy(client, server)
		io.Copy(server, client)
	}()
	return "socks5://" + l.Addr().String()
}

// A prefix and a proxy lead to other streams of the same name.
func TestContextReachesTheStreamsThatNatsReaches(t *testing.T) {
	withContexts(t)
	virtualtest.Run(t, func(t *testing.T) {
		d := newDesk(t)
		s := servertest.Start(t, `jetstream: enabled, accounts {
			OWNER { jetstream: enabled, users: [{user: owner, password: pw}], exports: [{service: "$JS.API.>"}] }
			GUEST { jetstream: enabled, users: [{user: guest, password: pw}], imports: [{service: {account: OWNER, subject: "$JS.API.>"}, to: "owner.API.>"}] }
		}`)
		for user, wait := range map[string]string{"owner": "1h", "guest": "2h"} {
			servertest.Ask(t, servertest.Connect(t, s, user), "$JS.API.STREAM.CREATE.S", `{"name":"S","metadata":{"weir.max_wait":"`+wait+`"}}`)
		}
		d.saveContext("prefix", settings{"url": s.ClientURL(), "user": "guest", "password": "pw", "jetstream_api_prefix": "owner.API"})
		t.Setenv("NATS_JWT", "of.another.cluster")
		d.want("alarms S --context prefix", 0, "1h")
		d.want("alarms S --context prefix --may-skip", 0, "API prefix owner.API", "1h")
		d.want("alarms S --context prefix --js-api-prefix $JS.API", 0, "2h")
		for key, value := range map[string]string{"jetstream_api_prefix": "owner.API", "socks_proxy": "socks5://127.0.0.1:4299", "nsc": "nsc://O/A/u"} {
			d.saveContext("other", settings{"url": "127.0.0.1:4299", "user": "guest", "password": "pw", key: value})
			d.selectContext("other")
			if key == "jetstream_api_prefix" {
				d.want("alarms S -s "+s.ClientURL(), 1, "has an API prefix", "--no-context")
				d.want("alarms S --context other -s "+s.ClientURL(), 0, "1h")
				continue
			}
			d.want("alarms S -s "+s.ClientURL(), 0, "2h")
		}

		direct := startAt(t, "direct", 4223).Servers[0]
		proxy := serveProxy(t, strings.TrimPrefix(s.ClientURL(), "nats://"))
		d.saveContext("proxy", settings{"url": direct.ClientURL(), "user": "owner", "password": "pw", "socks_proxy": proxy})
		d.want("alarms S --context proxy", 0, "1h")
	})
}
