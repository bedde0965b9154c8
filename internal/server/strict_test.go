package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func TestStrictDecidesOnUnknownFields(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const accounts = `
			accounts { A { jetstream: enabled, users: [{user: a, password: pw}] }, B { jetstream: enabled, users: [{user: b, password: pw}] } }`
		r := servertest.StartReloaded(t, "jetstream { strict: false }"+accounts)
		a := r.User("a")
		expect := func(nc *nats.Conn, subject, body, want string) {
			t.Helper()
			m, err := nc.Request("$JS.API."+subject, []byte(body), servertest.RequestTime)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(string(m.Data), want) {
				t.Errorf("%s %s: the answer lacks %s: %s", subject, body, want, m.Data)
			}
		}
		// Released clients send these fields.
		const create = `{"template_owner":null,"name":"S","subjects":["s"],"max_msgs":7,"max_mgs":5}`
		expect(a, "STREAM.CREATE.S", create, `"max_msgs":7`)
		expect(a, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"rate_limit":1,"name":"c","max_deliver":3}}`, `"max_deliver":3`)
		expect(a, "STREAM.CREATE.T", `{"template_owner":null,"Name":"T","metadata":{"k":"v"},"sources":[{"name":"S","deep":1}]}`, `"k":"v"`)
		expect(a, "STREAM.INFO.S", `{"total":0,"subjects_filter":">"}`, `"max_msgs":7`)
		expect(a, "STREAM.UPDATE.S", `{"template_owner":null,"name":"S","max_msgs":"many"}`, "cannot unmarshal string")
		expect(a, "CONSUMER.RETRY.S.c", `{"of_tomorrow":1}`, `unknown field \"of_tomorrow\""`)

		r.MustChange("jetstream: enabled" + accounts)
		expect(a, "STREAM.CREATE.S", create, `unknown field \"template_owner\". Upgrade the client, or set jetstream.strict`)
		b := r.User("b")
		for i := range 100 {
			expect(b, "STREAM.NAMES", fmt.Sprintf(`{"f%d":1}`, i), "10025")
		}
		for text, want := range map[string]int{
			`WRN Account A: the request "$JS.API.STREAM.CREATE.S" of client "" ("go ` + nats.Version + `", user "a", at `: 2,
			`unknown field "template_owner"`:                1,
			`unknown field "f0". The request is refused`:    1,
			`unknown field "max_mgs". The field is ignored`: 1,
			`unknown field "deep"`:                          1,
			"WRN Account A: the request":                    5,
			"WRN Account B: the request":                    50,
		} {
			if got := r.Log.Count(text); got != want {
				t.Errorf("%s was logged %d times, want %d:\n%s", text, got, want, r.Log.All())
			}
		}
	})
}
