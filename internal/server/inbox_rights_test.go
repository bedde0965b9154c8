package server_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// refusalOf subscribes, and returns the server's error or "".
func refusalOf(t *testing.T, nc *nats.Conn, subj, queue string) string {
	t.Helper()
	nc.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	before := nc.LastError()
	servertest.Subscribe(t, nc, subj, queue)
	if err := nc.LastError(); err != before {
		return err.Error()
	}
	return ""
}

func TestRuleForInboxesAllowsOnlyNamedInboxes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		config := func(late string) string {
			return `accounts { A { users: [{user: app, password: pw}
				{user: tenant, password: pw, permissions: {subscribe: ["_INBOX.>", "_INBOX_x.>"]}}
				{user: stars, password: pw, permissions: {subscribe: ["_INBOX.*", "_INBOX.*.>", "_INBOX.> audit"]}}
				{user: audit, password: pw, permissions: {subscribe: ["_INBOX.>", ">"]}}
				{user: late, password: pw, permissions: {subscribe: "` + late + `"}}] } }`
		}
		r := servertest.StartReloaded(t, config(">"))
		app, tenant := servertest.Connect(t, r.Server, "app"), servertest.Connect(t, r.Server, "tenant")
		stars, audit := servertest.Connect(t, r.Server, "stars"), servertest.Connect(t, r.Server, "audit")
		for _, subj := range []string{"_INBOX.>", "_INBOX.*", "_INBOX.*.*", "_INBOX.*.1", "_INBOX.*.>"} {
			for _, queue := range []string{"", "audit"} {
				if got := refusalOf(t, tenant, subj, queue); !strings.Contains(got, "inboxes of other clients: name one") {
					t.Errorf("the tenant's subscription to %s %s gets %q", subj, queue, got)
				}
				if refusalOf(t, stars, subj, queue) == "" {
					t.Errorf("other rules for inboxes allow %s %s", subj, queue)
				}
				if got := refusalOf(t, audit, subj, queue); got != "" {
					t.Errorf("a user who may read all is refused: %s", got)
				}
			}
		}
		for _, subj := range []string{"_INBOX.id", "_INBOX.id.*", "_INBOX.id.>", "_INBOX_x.>"} {
			if got := refusalOf(t, tenant, subj, ""); got != "" {
				t.Errorf("the tenant is refused: %s", got)
			}
		}

		late := servertest.Connect(t, r.Server, "late")
		late.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
		all := servertest.Subscribe(t, late, "_INBOX.>", "")
		r.MustChange(config("_INBOX.>"))
		servertest.ServeText(t, app, "ask", "private")
		request(t, tenant, "ask", "")
		if m, err := all.NextMsg(time.Second); err == nil {
			t.Errorf("a subscription from before the reload reads %s", m.Data)
		}
	})
}

func TestLeafReadsOnlyTheInboxesThatItNames(t *testing.T) {
	for rules, overhears := range map[string]bool{`["_INBOX.>", news]`: false, `["_INBOX.>", ">"]`: true} {
		virtualtest.Case(t, rules, func(t *testing.T) {
			hub, edge := hubAndEdge(t, `subscribe: `+rules, "")
			listeners := []*nats.Subscription{
				servertest.Subscribe(t, edge, "_INBOX.>", ""), servertest.Subscribe(t, edge, "_INBOX.*.*", "audit"),
			}
			all := servertest.Subscribe(t, edge, ">", "")
			servertest.ServeText(t, hub, "own", "own")
			servertest.ServeText(t, hub, "private", "private")
			basetest.Until(t, "the edge gets its own answer", func() bool { return servertest.Request(edge, "own") == "own" })
			request(t, hub, "private", "")
			published(t, hub, &nats.Msg{Subject: "news", Data: []byte("news")})
			read := func(sub *nats.Subscription) (texts string) {
				for m, err := sub.NextMsg(time.Second); err == nil; m, err = sub.NextMsg(time.Second) {
					texts += string(m.Data) + " "
				}
				return texts
			}
			for _, sub := range append(listeners, all) {
				got := read(sub)
				if strings.Contains(got, "private") != overhears || (sub == all && !strings.Contains(got, "news")) {
					t.Errorf("the edge's subscription to %s reads %q", sub.Subject, got)
				}
			}
		})
	}
}

func TestListOfConnectionsHidesInboxes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, `accounts { A { users: [{user: app, password: pw}
			{user: tenant, password: pw, permissions: {subscribe: "_INBOX.>"}}
			{user: audit, password: pw, permissions: {subscribe: ">"}}] } }`)
		servertest.Subscribe(t, servertest.Connect(t, s, "app"), "_INBOX.secret.1", "")
		for user, want := range map[string]string{"tenant": `"_INBOX.hidden.1"`, "audit": `"_INBOX.secret.1"`, "app": `"_INBOX.secret.1"`} {
			nc := servertest.Connect(t, s, user)
			for subj, body := range map[string]string{"ACCOUNT": `{"subscriptions":true}`, "SERVER": `{"subscriptions_detail":true}`} {
				if got := request(t, nc, "$SYS.REQ."+subj+".PING.CONNZ", body).Data; !strings.Contains(string(got), want) || !json.Valid(got) {
					t.Errorf("%s gets %s", user, got)
				}
			}
		}
	})
}
