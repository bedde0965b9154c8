package server_test

import (
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestBareLineFeedHidesNoOrder writes the protocol itself, as stock clients send no such header.
func TestBareLineFeedHidesNoOrder(t *testing.T) {
	for _, user := range []string{"acme", "importer"} {
		virtualtest.Case(t, user, func(t *testing.T) {
			x := startShared(t)
			conn, err := x.hub.InProcessConn()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			go io.Copy(io.Discard, conn)
			fmt.Fprintf(conn, "CONNECT {\"user\":%q,\"pass\":\"pw\",\"headers\":true}\r\n", user)
			send := func(subj, lines string) {
				block := "NATS/1.0\r\n" + lines + "\r\n\r\n"
				fmt.Fprintf(conn, "HPUB %s %d %d\r\n%s\r\n", subj, len(block), len(block), block)
			}
			for _, removed := range []string{"Nats-Request-Info", "Weir-Dead-Letter", "Weir-Returned-To", "Nats-Trace-Hop"} {
				send("keys.acme.1", removed+": x\nNats-Rollup: all")
				send("keys.acme.1", "Nats-Rollup: all\n"+removed+": x")
				send("later.acme.1", removed+": x\n"+farAway+"\r\nNats-Schedule-Target: jobs.globex.refund")
			}
			send("keys.acme.last", "A: b")
			send("jobs.acme.last", "A: b")
			untilMessages(t, x.app, "KEYS", 2)
			untilMessages(t, x.app, "JOBS", 3)
			x.unharmed()
		})
	}
}

// ownerAtEdge returns a client of a leaf node who owns only the stream MINE there.
func (x *shared) ownerAtEdge() *nats.Conn {
	edge := servertest.Start(x.t, fmt.Sprintf(`server_name: edge, jetstream { domain: edge }
		leafnodes { remotes: [{url: "nats-leaf://app:pw@%s"}] }
		authorization { users: [{user: app, password: pw, permissions: {
			publish: ["$JS.API.STREAM.*.MINE", "$JS.API.CONSUMER.*.MINE.>", "$JS.API.CONSUMER.MSG.NEXT.MINE.*", mine, "keys.acme.>"]}}] }`,
		x.hub.Leaves().Addr()))
	basetest.Until(x.t, "the edge knows KEYS", func() bool { return edge.Router().HasInterest(edge.Accounts().Account("$G"), "keys.acme.1") })
	return servertest.Connect(x.t, edge, "app")
}

func TestRollupOfAnEdgeStaysInItsStream(t *testing.T) {
	const mine = `{"name":"MINE","allow_rollup_hdrs":true,"allow_atomic":true,"subjects":`
	virtualtest.Case(t, "republished and pulled", func(t *testing.T) {
		x := startShared(t)
		owner := x.ownerAtEdge()
		mustAPI(t, owner, "STREAM.CREATE.MINE", mine+`["mine"],"republish":{"src":"mine","dest":"keys.acme.1"}}`)
		if got := x.publish(owner, "mine", "Nats-Rollup: all"); got != "" {
			t.Fatal(got)
		}
		untilMessages(t, x.app, "KEYS", 2)
		mustAPI(t, owner, "CONSUMER.CREATE.MINE.P", `{"stream_name":"MINE","config":{"name":"P","ack_policy":"none"}}`)
		published(t, owner, &nats.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.MINE.P", Reply: "keys.acme.pulled"})
		untilMessages(t, x.app, "KEYS", 3)
		x.unharmed()
	})
	virtualtest.Case(t, "the same subject", func(t *testing.T) {
		x := startShared(t)
		owner := x.ownerAtEdge()
		mustAPI(t, owner, "STREAM.CREATE.MINE", mine+`["keys.acme.1"]}`)
		request(t, owner, "keys.acme.1", "")
		x.publish(owner, "keys.acme.1", "Nats-Rollup: all")
		x.publish(owner, "keys.acme.1", "Nats-Rollup: all", "Nats-Expected-Stream: KEYS")
		x.publish(owner, "keys.acme.1", "Nats-Rollup: all", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1")
		request(t, owner, "keys.acme.2", "") // the hub has had the others
		untilMessages(t, owner, "MINE", 1)
		x.unharmed()
	})
}

func TestCopyFromALinkGivesNoOrders(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		nc := x.edge("app", "")
		const copied = "Nats-Stream: OTHER"
		for _, got := range []string{
			x.publish(nc, "keys.acme.1", copied, "Nats-Rollup: all"),
			x.publish(nc, "jobs.acme.mail", copied, "Nats-Scheduler: later.globex.1", "Nats-Schedule-Next: purge"),
		} {
			if got != "" {
				t.Error(got)
			}
		}
		if got := x.publish(nc, "later.acme.1", copied, farAway, "Nats-Schedule-Target: jobs.globex.refund"); got == "" {
			t.Error("the copy of a schedule is stored")
		}
		x.unharmed()
	})
}

func TestExporterGivesOrdersOnlyForItsSubjects(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		exporter := x.connect("exporter")
		const due = "@at 2000-01-01T00:00:00Z"
		for n, header := range []nats.Header{
			{"Nats-Rollup": {"all"}},
			{"Nats-Schedule": {due}, "Nats-Schedule-Target": {"jobs.globex.refund"}},
			{"Nats-Schedule": {due}, "Nats-Schedule-Target": {"jobs.d.copy"}, "Nats-Schedule-Source": {"jobs.globex.mail"}},
			{"Nats-Rollup": {"all"}, "Nats-Stream": {"D"}},
			{"Nats-Schedule": {due}, "Nats-Schedule-Target": {"jobs.d.own"}},
		} {
			published(t, exporter, &nats.Msg{Subject: fmt.Sprint("jobs.d.from", n), Header: header})
		}
		basetest.Until(t, "the exporter has its own job and the copy", func() bool {
			info := mustAPI(t, x.app, "STREAM.INFO.JOBS", `{"subjects_filter":"jobs.d.>"}`)
			return servertest.Pick(t, info, "state", "subjects") == "map[jobs.d.from3:1 jobs.d.own:1]"
		})
		x.unharmed()
	})
}

func TestRollupOfASourceSparesOtherMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		const source = `"allow_rollup_hdrs":true,"sources":[{"name":"MINE","filter_subject":"mine.*"}]}`
		mustAPI(t, x.app, "STREAM.CREATE.MINE", `{"name":"MINE","subjects":["mine.*"],"allow_rollup_hdrs":true}`)
		mustAPI(t, x.app, "STREAM.CREATE.ALL", `{"name":"ALL","subjects":["mine.not.his"],`+source)
		mustAPI(t, x.app, "STREAM.CREATE.COPY", `{"name":"COPY",`+source)
		request(t, x.app, "mine.not.his", "")
		for _, c := range []struct{ subj, rollup, all, only string }{
			{"mine.a", "sub", "map[mine.a:1 mine.not.his:1]", "map[mine.a:1]"},
			{"mine.b", "all", "map[mine.a:1 mine.b:1 mine.not.his:1]", "map[mine.b:1]"},
			{"mine.*", "sub", "map[mine.*:1 mine.a:1 mine.b:1 mine.not.his:1]", "map[mine.*:1]"},
			{"mine.>", "sub", "map[mine.*:1 mine.>:1 mine.a:1 mine.b:1 mine.not.his:1]", "map[mine.>:1]"},
		} {
			x.publish(x.app, c.subj, "Nats-Rollup: "+c.rollup)
			for name, want := range map[string]string{"ALL": c.all, "COPY": c.only} {
				basetest.Until(t, name+" has "+want, func() bool {
					return servertest.Pick(t, mustAPI(t, x.app, "STREAM.INFO."+name, `{"subjects_filter":">"}`), "state", "subjects") == want
				})
			}
		}
	})
}

func TestRequestWithTooManyForbiddenOriginsIsRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		owner := startShared(t).connect("owner")
		owner.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
		body := `{"name":"MINE","sources":[` + strings.Repeat(`{"name":"KEYS"},`, 1000) + `{"name":"KEYS"}]}`
		published(t, owner, &nats.Msg{Subject: "$JS.API.STREAM.CREATE.MINE", Data: []byte(body)})
		if got := fmt.Sprint(owner.LastError()); !strings.Contains(got, "CONSUMER.CREATE.KEYS") {
			t.Errorf("the owner gets %s", got)
		}
	})
}

func TestDenyRuleForTheAPIHoldsUnderOtherDomains(t *testing.T) {
	isAnswered := func(nc *nats.Conn, domain string) bool {
		nc.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
		_, err := nc.Request("$JS."+domain+".API.STREAM.NAMES", nil, time.Second)
		return err == nil
	}
	for rules, want := range map[string]bool{
		`deny: "$JS.API.>"`: false,
		`deny: "$JS.API.>", allow: [">", "$JS.*.API.>", "$JS.other.API.>"]`: false,
		`deny: "$JS.API.>", allow: "$JS.hub.API.>"`:                         true,
		`deny: "$JS.API.*"`: true,
	} {
		virtualtest.Case(t, "client "+rules, func(t *testing.T) {
			if got := isAnswered(startShared(t).edge("app", "publish: {"+rules+"}"), "hub"); got != want {
				t.Errorf("the hub answers: %t", got)
			}
		})
	}
	for rule, want := range map[string]bool{"$JS.API.>": false, "$JS.API.*": true} {
		virtualtest.Case(t, "leaf "+rule, func(t *testing.T) {
			hub, edge := hubAndEdge(t, fmt.Sprintf(`publish: {deny: %q}, subscribe: {deny: %[1]q}`, rule), "")
			servertest.ServeText(t, hub, "at.hub", "here")
			servertest.ServeText(t, edge, "at.edge", "here")
			basetest.Until(t, "both sides know the interest", func() bool {
				return servertest.Request(edge, "at.hub") == "here" && servertest.Request(hub, "at.edge") == "here"
			})
			if up, down := isAnswered(edge, "hub"), isAnswered(hub, "edge"); up != want || down != want {
				t.Errorf("the hub answers: %t, and the edge: %t", up, down)
			}
		})
	}
}

func TestMonitoringPortHidesInboxes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		servertest.Subscribe(t, x.app, "_INBOX.secret.1", "")
		mustAPI(t, x.app, "CONSUMER.CREATE.KEYS.P", `{"stream_name":"KEYS","config":{"name":"P","deliver_subject":"_INBOX.secret.1"}}`)
		for _, path := range []string{"/connz?subs=1", "/connz?subs=detail", "/subsz?subs=1", "/jsz?consumers=1&config=1"} {
			answer := httptest.NewRecorder()
			x.hub.MonitorHandler().ServeHTTP(answer, httptest.NewRequest("GET", path, nil))
			if got := answer.Body.String(); strings.Contains(got, "_INBOX.secret") || !strings.Contains(got, "_INBOX.hidden.1") {
				t.Errorf("%s has %s", path, got)
			}
		}
	})
}

// TestPinsTellNothingOfOtherIDs: ids that are counted up share their beginning.
func TestPinsTellNothingOfOtherIDs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		var pins []string
		for _, name := range []string{"A", "B"} {
			mustAPI(t, x.app, "CONSUMER.CREATE.KEYS."+name, `{"stream_name":"KEYS","config":{"name":"`+name+
				`","ack_policy":"explicit","priority_groups":["g"],"priority_policy":"pinned_client"}}`)
			pins = append(pins, request(t, x.app, "$JS.API.CONSUMER.MSG.NEXT.KEYS."+name, `{"batch":1,"group":"g"}`).Header.Get("Nats-Pin-Id"))
		}
		if len(pins[0]) != 22 || strings.HasPrefix(pins[1], pins[0][:12]) {
			t.Errorf("the pins are %q", pins)
		}
	})
}

func TestRollupOfASourceIsJudgedAfterItsTransform(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startShared(t)
		mustAPI(t, x.app, "STREAM.CREATE.MINE", `{"name":"MINE","subjects":["mine.*"],"allow_rollup_hdrs":true}`)
		mustAPI(t, x.app, "STREAM.CREATE.ALL", `{"name":"ALL","subjects":["t.own.*"],"allow_rollup_hdrs":true,
			"sources":[{"name":"MINE","subject_transforms":[{"src":"mine.*","dest":"t.{{split(1,-)}}"}]}]}`)
		request(t, x.app, "t.own.a", "")
		x.publish(x.app, "mine.own->", "Nats-Rollup: sub")
		basetest.Until(t, "the stream has both messages", func() bool {
			info := mustAPI(t, x.app, "STREAM.INFO.ALL", `{"subjects_filter":">"}`)
			return servertest.Pick(t, info, "state", "subjects") == "map[t.own.>:1 t.own.a:1]"
		})
	})
}
