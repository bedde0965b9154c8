package server_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// sharedAccounts has keys and jobs that acme shares with globex. The users acme and leaf, and
// the account B, may use only the subjects of acme.
const sharedAccounts = `
OWN: ["keys.acme.>", "keys.*", "jobs.acme.>", "later.acme.>"]
accounts {
	A {
		jetstream: enabled
		users: [
			{user: app, password: pw}
			{user: acme, password: pw, permissions: {publish: $OWN}}
			{user: leaf, password: pw, permissions: {publish: $OWN}}
			{user: keeper, password: pw, permissions: {publish: ["keys.*", "jobs.acme.>", "later.acme.>",
				"$JS.API.STREAM.PURGE.KEYS", "$JS.API.STREAM.PURGE.JOBS", "$JS.API.STREAM.MSG.GET.JOBS"]}}
			{user: owner, password: pw, permissions: {subscribe: ["_INBOX.>", mine, "mine.>"], publish: ["$JS.API.STREAM.*.MINE", "$JS.API.CONSUMER.*.MINE.>", "$JS.API.CONSUMER.MSG.NEXT.MINE.*",
				mine, "mine.>", "out.>", "keys.acme.>", "$JS.API.CONSUMER.CREATE.JOBS.*.jobs.acme.>", "$JS.API.CONSUMER.RESET.JOBS.copy"]}}
			{user: ops, password: pw, permissions: {publish: {allow: ">", deny: ["$SYS.>", "$JS.API.STREAM.PURGE.>"]}}}
			{user: partial, password: pw, permissions: {publish: {allow: "$JS.API.STREAM.>", deny: "$JS.API.STREAM.UPDATE.AUDIT"}}}
			{user: reader, password: pw, permissions: {publish: "$JS.API.STREAM.*.MINE", subscribe: {allow: ">", deny: "_INBOX.boss.>"}}}
			{user: tool, password: pw, permissions: {subscribe: "_INBOX.>", publish: {allow: "$JS.API.STREAM.>", deny: ["keys.globex.>", "$JS.API.CONSUMER.*.KEYS"]}}}
			{user: blind, password: pw, permissions: {publish: ["$JS.API.STREAM.CREATE.*", "$JS.API.CONSUMER.CREATE.KEYS", "$JS.API.CONSUMER.CREATE.FEED", "calls.>"],
				subscribe: {allow: "_INBOX.>", deny: "calls.boss"}}}
			{user: unseeing, password: pw, permissions: {subscribe: {deny: ["calls.boss", "$KV.pay.>"]}}}
			{user: restorer, password: pw, permissions: {publish: "$JS.API.STREAM.RESTORE.*"}}
		]
		exports: [{service: ">"}, {stream: seen}]
		imports: [{stream: {account: D, subject: "jobs.d.>"}}]
	}
	D { users: [{user: exporter, password: pw}], exports: [{stream: "jobs.d.>"}] }
	B {
		users: [{user: importer, password: pw}]
		imports: [
			{service: {account: A, subject: "keys.acme.>"}}, {service: {account: A, subject: "keys.*"}}
			{service: {account: A, subject: "jobs.acme.>"}}, {service: {account: A, subject: "later.acme.>"}}
			{service: {account: A, subject: "$JS.API.STREAM.CREATE.MINE"}}, {service: {account: A, subject: mine}}
		]
	}
	E {
		users: [
			{user: guest, password: pw, permissions: {publish: ["a.STREAM.CREATE.MINE", "keys.>", "out.>"]}}
			{user: host, password: pw, permissions: {publish: {deny: "out.x.y"}}}
		]
		imports: [{service: {account: A, subject: "$JS.API.>"}, to: "a.>"}, {service: {account: A, subject: "out.>"}}, {stream: {account: A, subject: seen}}]
	}
	C {
		users: [{user: renamed, password: pw, permissions: {publish: {allow: "a.>", deny: "a.jobs.globex.>"}}}]
		imports: [{service: {account: A, subject: "jobs.>"}, to: "a.jobs.>"}, {service: {account: A, subject: "later.>"}, to: "a.later.>"}]
	}
}`

type shared struct {
	t   *testing.T
	hub *server.Server
	app *nats.Conn
}

const farAway = "Nats-Schedule: @at 2099-01-01T00:00:00Z"

func startShared(t *testing.T) *shared {
	x := &shared{t: t, hub: servertest.Start(t, `server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }`+sharedAccounts)}
	x.app = x.connect("app")
	mustAPI(t, x.app, "STREAM.CREATE.KEYS", `{"name":"KEYS","subjects":["keys.>"],"allow_rollup_hdrs":true,"allow_atomic":true}`)
	mustAPI(t, x.app, "STREAM.CREATE.JOBS", `{"name":"JOBS","subjects":["jobs.>","later.>"],"allow_msg_schedules":true}`)
	request(t, x.app, "keys.globex.key", "private")
	request(t, x.app, "jobs.globex.mail", "private")
	x.publish(x.app, "later.globex.1", farAway, "Nats-Schedule-Target: jobs.globex.mail")
	return x
}

func (x *shared) connect(user string) *nats.Conn { return servertest.Connect(x.t, x.hub, user) }

// edge returns a client of a leaf node that logs in to the hub as hubUser.
func (x *shared) edge(hubUser, permissions string) *nats.Conn {
	edge := servertest.Start(x.t, fmt.Sprintf(`server_name: edge, leafnodes { remotes: [{url: "nats-leaf://%s:pw@%s"}] }
		authorization { users: [{user: app, password: pw, permissions: {%s}}] }`, hubUser, x.hub.Leaves().Addr(), permissions))
	basetest.Until(x.t, "the edge knows the streams", func() bool {
		acc := edge.Accounts().Account("$G")
		return edge.Router().HasInterest(acc, "later.acme.1") && edge.Router().HasInterest(acc, "keys.acme.1")
	})
	return servertest.Connect(x.t, edge, "app")
}

// publish returns the stream's error, or "".
func (x *shared) publish(nc *nats.Conn, subj string, headers ...string) string {
	x.t.Helper()
	m := nats.NewMsg(subj)
	for _, line := range headers {
		name, value, _ := strings.Cut(line, ": ")
		m.Header.Add(name, value)
	}
	answer, err := nc.RequestMsg(m, basetest.Patience)
	if err != nil {
		x.t.Fatalf("%s %q: %v", subj, headers, err)
	}
	return errorIn(x.t, answer)
}

// unharmed checks that globex has its key, its job and its schedule, and no more.
func (x *shared) unharmed() {
	x.t.Helper()
	for name, want := range map[string]string{"KEYS": "map[keys.globex.key:1]", "JOBS": "map[jobs.globex.mail:1 later.globex.1:1]"} {
		filter := map[string]string{"KEYS": "keys.globex.>", "JOBS": "*.globex.>"}[name]
		info := mustAPI(x.t, x.app, "STREAM.INFO."+name, fmt.Sprintf(`{"subjects_filter":%q}`, filter))
		if got := servertest.Pick(x.t, info, "state", "subjects"); got != want {
			x.t.Errorf("globex has %s in %s", got, name)
		}
	}
}

func TestHeadersNeedTheRightsOfTheirActs(t *testing.T) {
	for name, connect := range map[string]func(*shared) *nats.Conn{
		"client":   func(x *shared) *nats.Conn { return x.connect("acme") },
		"importer": func(x *shared) *nats.Conn { return x.connect("importer") },
		"leaf":     func(x *shared) *nats.Conn { return x.edge("leaf", "") },
		"client of a leaf": func(x *shared) *nats.Conn {
			return x.edge("app", `publish: ["keys.acme.>", "keys.*", "jobs.acme.>", "later.acme.>"]`)
		},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			x := startShared(t)
			nc := connect(x)
			const own, ends = "Nats-Schedule-Target: jobs.acme.mail", "Nats-Schedule-Next: purge"
			for _, c := range []struct {
				subj, needs string
				headers     []string
			}{
				{"keys.acme.1", "$JS.API.STREAM.PURGE.", []string{"Nats-Rollup: all"}},
				{"keys.acme.1", "$JS.API.STREAM.PURGE.", []string{"Nats-Rollup: ALL", "Nats-Rollup: sub", "Nats-Stream: KEYS"}},
				{"keys.acme.1", "$JS.API.STREAM.PURGE.", []string{"Nats-Rollup: all", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1"}},
				{"keys.acme.1", "$JS.API.STREAM.PURGE.", []string{"Nats-Rollup: all\u00a0"}},
				{"keys.>", "keys.>", []string{"Nats-Rollup: sub"}},
				{"later.acme.1", "jobs.globex.refund", []string{farAway, "Nats-Schedule-Target: jobs.globex.refund"}},
				{"later.acme.1", "$JS.API.STREAM.MSG.GET.", []string{farAway, own, "Nats-Schedule-Source: jobs.globex.mail"}},
				{"jobs.acme.mail", "later.globex.1", []string{"Nats-Scheduler: later.globex.1", ends}},

				{"keys.acme.1", "", []string{"Nats-Rollup: sub", "KV-Operation: PURGE"}},
				{"keys.acme.>", "", []string{"Nats-Rollup: sub"}},
				{"later.acme.1", "", []string{farAway, own, "Nats-Schedule-Rollup: sub"}},
				{"jobs.acme.mail", "", []string{"Nats-Scheduler: later.acme.1", ends}},
			} {
				if name == "leaf" && c.subj == "keys.>" {
					continue // a leaf node does not take the wildcard for a token that its rule allows
				}
				if name == "leaf" && slices.Contains(c.headers, "Nats-Stream: KEYS") {
					c.needs = "" // it is stored as a copy, without its order
				}
				got := x.publish(nc, c.subj, c.headers...)
				if (got == "") != (c.needs == "") || (got != "" && !strings.Contains(got, "no permission to publish to "+c.needs)) {
					t.Errorf("%s with %q gets %q", c.subj, c.headers, got)
				}
			}
			x.unharmed()
		})
	}
}

func TestHeadersWorkWithTheRightsOfTheirActs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		keeper, renamed := x.connect("keeper"), x.connect("renamed")
		for _, got := range []string{
			x.publish(keeper, "later.acme.1", farAway, "Nats-Schedule-Target: jobs.acme.mail", "Nats-Schedule-Source: jobs.globex.mail"),
			x.publish(keeper, "jobs.acme.mail", "Nats-Scheduler: later.globex.1", "Nats-Schedule-Next: purge"),
			x.publish(keeper, "keys.>", "Nats-Rollup: sub"),
			x.publish(keeper, "keys.key", "Nats-Rollup: all"),
			x.publish(x.edge("keeper", `publish: ["keys.>", "$JS.API.STREAM.PURGE.KEYS"]`), "keys.key", "Nats-Rollup: all", "Nats-Expected-Stream: KEYS"),
			x.publish(renamed, "a.later.acme.1", farAway, "Nats-Schedule-Target: jobs.acme.mail"),
		} {
			if got != "" {
				t.Error(got)
			}
		}
		if got := x.publish(renamed, "a.later.acme.1", farAway, "Nats-Schedule-Target: jobs.globex.mail"); !strings.HasSuffix(got, "to a.jobs.globex.mail") {
			t.Errorf("a target that is denied under its imported name gets %q", got)
		}
	})
}

// TestStoredHeadersGiveNoOrders lets the server publish a rollup that its own stream has permitted.
func TestStoredHeadersGiveNoOrders(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		owner := x.connect("owner")
		mustAPI(t, owner, "STREAM.CREATE.MINE", `{"name":"MINE","subjects":["mine"],"allow_rollup_hdrs":true,"republish":{"dest":"keys.acme.>"}}`)
		if got := x.publish(owner, "mine", "Nats-Rollup: all"); got != "" {
			t.Fatal(got)
		}
		untilMessages(t, x.app, "KEYS", 2)
		mustAPI(t, owner, "CONSUMER.CREATE.MINE.P", `{"stream_name":"MINE","config":{"name":"P","ack_policy":"none"}}`)
		published(t, owner, &nats.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.MINE.P", Reply: "keys.acme.pulled"})
		untilMessages(t, x.app, "KEYS", 3)
		x.unharmed()

		reader := servertest.Subscribe(t, x.app, "reader", "")
		mustAPI(t, x.app, "CONSUMER.CREATE.MINE.R", `{"stream_name":"MINE","config":{"name":"R","ack_policy":"none","deliver_subject":"reader"}}`)
		if m, err := reader.NextMsg(time.Second); err != nil || m.Header.Get("Nats-Rollup") != "all" {
			t.Errorf("a reader gets %v, %v", m, err)
		}
	})
}

func TestStreamsReachOnlyWhatTheirAuthorsMay(t *testing.T) {
	const (
		toGlobex = `"subjects":["mine"],"republish":{"src":"mine","dest":"keys.globex.key"}`
		toJobs   = `"subjects":["mine.*"],"republish":{"src":"mine.*","dest":"jobs.{{wildcard(1)}}.mail"}`
		allJobs  = `"sources":[{"name":"JOBS"}]`
		inboxes  = `"subjects":["_INBOX.*.*"],"no_ack":true`

		toService  = `"subjects":["mine.>"],"republish":`
		byConsumer = `"sources":[{"name":"JOBS","consumer":{"name":"copy","deliver_subject":`
		byPrefix   = `"name":"JOBS","filter_subject":"jobs.acme.>","external":{"api":"","deliver":`
	)
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		for _, c := range []struct{ user, verb, config, want string }{
			{"owner", "CREATE", toGlobex, "republish: no permission to publish to keys.globex.key"},
			{"owner", "CREATE", toJobs, "republish: no permission to publish to jobs.*.mail"},
			{"owner", "CREATE", `"Mirror":{"NAME":"KEYS"}`, "mirror: no permission to publish to $JS.API.CONSUMER.CREATE.KEYS"},
			{"owner", "CREATE", allJobs, "sources: no permission to publish to $JS.API.CONSUMER.CREATE.JOBS"},
			{"owner", "CREATE", `"sources":[{"name":"JOBS","subject_transforms":[{"src":"jobs.acme.>"},{"src":"later.>"}]}]`, "CREATE.JOBS.*.later.>"},
			{"owner", "CREATE", `"sources":[{"name":"JOBS","external":{"api":"$JS.hub.API"}}]`, "$JS.hub.API.CONSUMER.CREATE.JOBS"},
			{"owner", "CREATE", `"subjects":["mine"],"subject_transform":{"src":"mine","dest":"keys.globex.key"}`, "subject_transform: no permission"},
			{"owner", "CREATE", `"subjects":["mine"],"subject_transform":{"src":"mine","dest":"orders.delete"}`, "subject_transform: no permission"},
			{"owner", "CREATE", inboxes, "no permission to subscribe to _INBOX.*.*"},
			{"owner", "CREATE", `"subjects":["*.*.a.b"],"no_ack":true`, "no permission to subscribe to *.*.a.b"},
			{"reader", "CREATE", inboxes, "no permission to subscribe to _INBOX.*.*"},
			{"owner", "CREATE", toService + `{"src":"svc.>"}`, "republish: no permission to publish to svc.>"},
			{"owner", "CREATE", toService + `{}`, "republish: no permission to publish to >"},
			{"owner", "CREATE", `"sources":[{"name":"JOBS","subject_transforms":[{"src":"jobs.acme.>","dest":"keys.globex.>"}]}]`, "subject_transform: no permission"},
			{"owner", "CREATE", byConsumer + `"billing"}}]`, "consumer.deliver_subject: no permission to subscribe to billing"},
			{"owner", "CREATE", `"sources":[{` + byPrefix + `"jobs.globex"}}]`, "external.deliver: no permission to publish to jobs.globex.S.*"},
			{"owner", "CREATE", `"mirror":{` + byPrefix + `"jobs.globex"}}`, "external.deliver: no permission to publish to jobs.globex.M.*"},
			{"owner", "CREATE", `"sources":[{"name":"JOBS","consumer":{"name":"other","deliver_subject":"_INBOX.copy"}}]`, "CONSUMER.RESET.JOBS.other"},
			{"partial", "CREATE", toJobs, "republish: no permission"},
			{"tool", "CREATE", `"subjects":["mine.*"],"republish":{"src":"mine.*","dest":"{{wildcard(1)}}.globex.key"}`, "republish: no permission"},
			{"owner", "RESTORE", `"subjects":["mine"]`, "restore from a file: no permission to publish to $JS.API.STREAM.RESTORE.*"},
			{"owner", "CREATE", `"subjects":["mine","logins.>"]`, "subjects: no permission to subscribe to logins.>"},
			{"owner", "CREATE", `"max_msgs":1`, "subjects: no permission to subscribe to MINE"},
			{"importer", "CREATE", `"subjects":["logins"]`, "subjects: no permission to subscribe to logins"},
			{"blind", "CREATE", `"subjects":["calls.*"]`, "subjects: no permission to subscribe to calls.*"},
			{"blind", "CREATE", `"subjects":["$KV.prices.>"]`, "subjects: no permission"},
			{"blind", "CREATE", `"subjects":["calls.mine"]`, "subjects: no permission"},
			{"unseeing", "CREATE", `"subjects":["calls.*"]`, "subjects: no permission"},
			{"importer", "CREATE", `"subjects":["mine"]`, "subjects: no permission"},
			{"guest", "CREATE", `"subjects":["logins"]`, "subjects: no permission"},
			{"importer", "CREATE", allJobs, "sources: no permission"},
			{"tool", "CREATE", toGlobex, "republish: no permission"},
			{"tool", "CREATE", `"mirror":{"name":"KEYS"}`, "mirror: no permission"},

			{"owner", "CREATE", `"subjects":["mine"],"republish":{"dest":"out.>"},"subject_transform":{"src":"mine","dest":"mine.stored"}`, ""},
			{"owner", "CREATE", `"mirror":{"name":"JOBS","filter_subject":"jobs.acme.>"}`, ""},
			{"host", "CREATE", `"subjects":["logins"]`, ""},
			{"guest", "CREATE", `"subjects":["seen"]`, ""},
			{"owner", "CREATE", byConsumer + `"_INBOX.copy"}}]`, ""},
			{"owner", "CREATE", `"sources":[{` + byPrefix + `"copies"}}]`, ""},
			{"ops", "CREATE", `"subjects":["mine.*"],"republish":{"src":"mine.*","dest":"done.{{wildcard(1)}}"}`, ""},
			{"ops", "CREATE", `"subjects":["mine.>"],"republish":{"src":"mine.>","dest":">"}`, "republish: no permission"},
			{"unseeing", "CREATE", `"subjects":["calls.mine"]`, ""},
			{"reader", "CREATE", `"subjects":["logins.>"]`, ""},
			{"tool", "CREATE", `"subjects":["logins.>"]`, ""},
			{"tool", "CREATE", allJobs, ""},
			{"tool", "CREATE", toJobs, ""},
			{"restorer", "RESTORE", allJobs, ""},
		} {
			body := `{"name":"MINE",` + c.config + `}`
			if c.verb == "RESTORE" {
				body = `{"config":` + body + `}`
			}
			got := x.errorOf(c.user, "STREAM."+c.verb+".MINE", body)
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("%s with %s gets %q", c.user, c.config, got)
			}
			if got == "" && c.verb == "CREATE" {
				mustAPI(t, x.app, "STREAM.DELETE.MINE", "")
			}
		}
	})
}

// errorOf sends a request to the JetStream of A, and returns the description of the error.
func (x *shared) errorOf(user, req, body string) string {
	prefix := "$JS.API."
	if user == "guest" || user == "host" {
		prefix = "a."
	}
	return errorIn(x.t, request(x.t, x.connect(user), prefix+req, body))
}

func TestImportersRepublishOnlyToWhatTheyImport(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		for _, c := range []struct {
			user, dest string
			isRefused  bool
		}{{"importer", "keys.globex.key", true}, {"importer", "jobs.acme.x", false}, {"guest", "keys.globex.key", true}, {"guest", "out.x", false}, {"host", "{{wildcard(1)}}.x.y", true}} {
			mustAPI(t, x.app, "STREAM.CREATE.MINE", `{"name":"MINE","subjects":["mine"]}`)
			got := x.errorOf(c.user, "STREAM.CREATE.MINE", `{"name":"MINE","subjects":["mine"],"republish":{"src":"*","dest":"`+c.dest+`"}}`)
			if strings.HasPrefix(got, "republish: no permission") != c.isRefused {
				t.Errorf("%s with %s gets %q", c.user, c.dest, got)
			}
		}
	})
}

func TestStreamKeepsWhatItReaches(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		owner := x.connect("owner")
		const config = `{"name":"MINE","subjects":["mine"],"republish":{"src":"mine","dest":"books"},"sources":[{"name":"JOBS","filter_subject":"later.>"}%s]%s}`
		mustAPI(t, x.app, "STREAM.CREATE.MINE", fmt.Sprintf(config, "", ""))
		mustAPI(t, owner, "STREAM.CREATE.MINE", fmt.Sprintf(config, "", ""))
		mustAPI(t, owner, "STREAM.UPDATE.MINE", fmt.Sprintf(config, `,{"name":"JOBS","filter_subject":"jobs.acme.>"}`, `,"max_msgs":5`))
		for _, wider := range []string{fmt.Sprintf(config, `,{"name":"KEYS"}`, ""), strings.Replace(fmt.Sprintf(config, "", ""), "later.>", "*.globex.>", 1)} {
			if _, got := askAPI(t, owner, "STREAM.UPDATE.MINE", wider); !strings.Contains(got, "sources: no permission") {
				t.Errorf("%s gets %q", wider, got)
			}
		}
	})
}

func TestStreamKeepsItsSubjectsAndBucketsHaveTheirOwn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		owner := x.connect("owner")
		mustAPI(t, x.app, "STREAM.CREATE.MINE", `{"name":"MINE","subjects":["logins.>"]}`)
		mustAPI(t, owner, "STREAM.CREATE.MINE", `{"name":"MINE","subjects":["logins.>"]}`)
		mustAPI(t, owner, "STREAM.UPDATE.MINE", `{"set_alarms":{}}`)
		mustAPI(t, owner, "STREAM.UPDATE.MINE", `{"name":"MINE","subjects":["logins.eu"]}`)
		if _, got := askAPI(t, owner, "STREAM.UPDATE.MINE", `{"name":"MINE","subjects":["logins.>"]}`); !strings.Contains(got, "subjects: no permission") {
			t.Errorf("a wider subject gets %q", got)
		}
		blind := x.connect("blind")
		mustAPI(t, blind, "STREAM.CREATE.KV_prices", `{"name":"KV_prices","subjects":["$KV.prices.>"]}`)
		mustAPI(t, blind, "STREAM.CREATE.OBJ_files", `{"name":"OBJ_files","subjects":["$O.files.C.>","$O.files.M.>"]}`)
		mustAPI(t, blind, "STREAM.CREATE.DEAD_mail", `{"name":"DEAD_mail","subjects":["queue.mail.dead"]}`)
		mustAPI(t, x.connect("unseeing"), "STREAM.CREATE.KV_pay", `{"name":"KV_pay","subjects":["$KV.pay.>"]}`)
		if got := x.errorOf("blind", "STREAM.CREATE.DEAD_pay", `{"name":"DEAD_pay","subjects":["queue.pay.>"]}`); !strings.Contains(got, "subjects: no permission") {
			t.Errorf("further subjects get %q", got)
		}
	})
}

func TestNameInTheBodyUpdatesNoConsumerOfOthers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		blind := x.connect("blind")
		const reader = `{"stream_name":"KEYS","config":{"name":%q,"ack_policy":"explicit","filter_subject":%q}}`
		mustAPI(t, x.app, "CONSUMER.CREATE.KEYS.audit", fmt.Sprintf(reader, "audit", "keys.>"))
		mustAPI(t, blind, "CONSUMER.CREATE.KEYS", fmt.Sprintf(reader, "own", "keys.acme.>"))
		narrowed := fmt.Sprintf(reader, "audit", "keys.none")
		if _, got := askAPI(t, blind, "CONSUMER.CREATE.KEYS", narrowed); !strings.Contains(got, "already exists") {
			t.Errorf("the request gets %q", got)
		}
		update := strings.Replace(narrowed, "{", `{"action":"update",`, 1)
		if _, got := askAPI(t, blind, "CONSUMER.CREATE.KEYS", update); !strings.HasSuffix(got, "publish to $JS.API.CONSUMER.CREATE.KEYS.audit") {
			t.Errorf("the update gets %q", got)
		}
		mustAPI(t, x.connect("ops"), "CONSUMER.CREATE.KEYS", narrowed)
	})
}

func TestClientTakesOverNoConsumerOfACopy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		mustAPI(t, x.app, "STREAM.CREATE.FEED", `{"name":"FEED","subjects":["feed.*"],"retention":"interest"}`)
		const push = `"deliver_subject":"copy","flow_control":true,"idle_heartbeat":1000000000`
		mustAPI(t, x.app, "CONSUMER.CREATE.FEED.audit", `{"stream_name":"FEED","config":{"durable_name":"audit","ack_policy":"flow_control",`+push+`}}`)
		mustAPI(t, x.app, "STREAM.CREATE.COPY", `{"name":"COPY","mirror":{"name":"FEED"}}`)
		var names []any
		basetest.Until(t, "the mirror has its consumer", func() bool {
			var list struct{ Consumers []any }
			err := json.Unmarshal(request(t, x.app, "$JS.API.CONSUMER.NAMES.FEED", "").Data, &list)
			names = list.Consumers
			return err == nil && len(names) == 2
		})
		for _, name := range append(names, "namesake") {
			body := fmt.Sprintf(`{"stream_name":"FEED","config":{"name":%q,"filter_subject":"feed.none","direct":true,"sourcing":true,"ack_policy":"none",%s}}`, name, push)
			if got := x.errorOf("blind", "CONSUMER.CREATE.FEED", body); got == "" {
				t.Errorf("the client has changed %s", name)
			}
		}
	})
}

// errorIn returns the description of the error in an answer of JetStream, or "".
func errorIn(t *testing.T, m *nats.Msg) string {
	t.Helper()
	var answer struct{ Error struct{ Description string } }
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		t.Fatalf("%q: %v", m.Data, err)
	}
	return answer.Error.Description
}
