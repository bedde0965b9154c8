package server_test

import (
	"bufio"
	"fmt"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// This file and imported_acks_test.go have one case for each rule of docs/developers/acks.md.
// TestAcksInAFleet combines them.

// unfinished returns how many messages the consumer w of ORDERS has not finished.
func unfinished(t *testing.T, nc *nats.Conn) (n int) {
	t.Helper()
	time.Sleep(time.Second)
	info := mustAPI(t, nc, "CONSUMER.INFO.ORDERS.w", "")
	for _, field := range []string{"num_pending", "num_ack_pending"} {
		var count int
		if _, err := fmt.Sscan(servertest.Pick(t, info, field), &count); err != nil {
			t.Fatal(err)
		}
		n += count
	}
	return n
}

func nextOrder(t *testing.T, nc *nats.Conn, prefix string) *nats.Msg {
	t.Helper()
	return request(t, nc, prefix+".CONSUMER.MSG.NEXT.ORDERS.w", "1")
}

// TestBacklogOutlastsAcksOfAnEdge restarts the hub or an edge, whose consumer has a backlog. Then
// another edge finishes the same messages of its mirror.
func TestBacklogOutlastsAcksOfAnEdge(t *testing.T) {
	for _, name := range []string{"hub", "edge"} {
		virtualtest.Case(t, name, func(t *testing.T) {
			f := startFleet(t, 0)
			f.fill()
			idle, busy := map[string]*site{"hub": f.hub, "edge": f.edges[0]}[name], f.edges[1]
			if idle != f.hub {
				mustAPI(t, f.hub.nc, "CONSUMER.DELETE.ORDERS.w", "")
			}
			f.restart(idle.server, false)
			request(t, f.hub.nc, "orders", "")
			for range 20 {
				request(t, busy.nc, nextOrder(t, busy.nc, "$JS.API").Reply, "+ACK")
			}
			if n := unfinished(t, idle.nc); n != fleetOrders+1 {
				t.Errorf("%d of %d messages are left", n, fleetOrders+1)
			}
		})
	}
}

// TestRemoteAckProvesNoDelivery has an ack with the right timestamp for a message that a restarted
// consumer has never delivered.
func TestRemoteAckProvesNoDelivery(t *testing.T) {
	for _, way := range []string{"ack", "header", "import"} {
		virtualtest.Case(t, way, func(t *testing.T) {
			f := startFleet(t, 0)
			mustAPI(t, f.tenant.nc, "STREAM.DELETE.ORDERS", "")
			for range 3 {
				request(t, f.hub.nc, "orders", "")
			}
			f.restart(f.hub.server, false)
			m := &nats.Msg{Subject: nextOrder(t, f.edges[0].nc, "$JS.API").Reply}
			from := map[string]*site{"ack": f.kiosk, "header": f.kiosk, "import": f.tenant}[way]
			if way == "header" {
				m = &nats.Msg{Subject: "out.hub", Header: nats.Header{"Weir-Ack": {m.Subject}}}
			}
			published(t, from.nc, m)
			if n := unfinished(t, f.hub.nc); n != 3 {
				t.Errorf("%d of 3 messages are left", n)
			}
		})
	}
}

// TestRemoteAckOfAnotherMessage has an ack whose numbers fit a running job, but not its timestamp.
func TestRemoteAckOfAnotherMessage(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		virtualtest.Case(t, fmt.Sprint("restart ", restarts), func(t *testing.T) {
			f := startFleet(t, 0)
			request(t, f.hub.nc, "orders", "")
			nextOrder(t, f.hub.nc, "$JS.API")
			time.Sleep(time.Second)
			if restarts {
				f.restart(f.hub.server, false)
			}
			const ack = "$JS.ACK.ORDERS.w.1.1.1.12345.0"
			published(t, f.kiosk.nc, &nats.Msg{Subject: ack})
			published(t, f.kiosk.nc, &nats.Msg{Subject: "out.hub", Header: nats.Header{"Weir-Ack": {ack}}})
			if unfinished(t, f.hub.nc) != 1 {
				t.Error("the job is finished")
			}
		})
	}
}

// TestOlderEdgeSendsItsOwnAcks plays an edge of nats-server, which announces its consumer, or of
// 0.5.0, which does not. Both send the acks of their own consumer wherever there is interest.
func TestOlderEdgeSendsItsOwnAcks(t *testing.T) {
	for _, announces := range []bool{true, false} {
		virtualtest.Case(t, fmt.Sprint("announces ", announces), func(t *testing.T) {
			f := startFleet(t, 0)
			request(t, f.hub.nc, "orders", "")
			job, owner := nextOrder(t, f.edges[0].nc, "$JS.API"), f.edges[0]
			interest := ""
			if announces {
				job, owner, interest = nextOrder(t, f.hub.nc, "$JS.API"), f.hub, "LS+ $JS.ACK.ORDERS.w.*.*.*.*.*\r\n"
			} else {
				for _, s := range []*site{f.edges[1], f.edges[2], f.tenant, f.far, f.hub} {
					mustAPI(t, s.nc, "STREAM.DELETE.ORDERS", "")
				}
				f.restart(f.hub.server, false)
			}
			asOlderEdge(t, f.Servers[0], interest+"LMSG "+job.Reply+" 0\r\n\r\n")
			if unfinished(t, owner.nc) != 1 {
				t.Errorf("the job of %s is finished", owner.name)
			}
		})
	}
}

// asOlderEdge sends text on a new leaf node connection, which lasts until the end of the test.
func asOlderEdge(t *testing.T, hub *server.Server, text string) net.Conn {
	nc := virtualtest.Dial(t, hub.Leaves().Addr().String())
	t.Cleanup(func() { nc.Close() })
	fmt.Fprint(nc, `CONNECT {"user":"app","pass":"pw","name":"older","server_id":"older","headers":true}`+"\r\n"+text)
	return nc
}

// TestOlderEdgeAcknowledgesAfterRestart has such an edge without a stream of its own. The hub knows
// of no delivery to it.
func TestOlderEdgeAcknowledgesAfterRestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := startFleet(t, 0)
		request(t, f.hub.nc, "orders", "")
		asOlderEdge(t, f.Servers[0], "LMSG "+nextOrder(t, f.hub.nc, "$JS.API").Reply+" 0\r\n\r\n")
		if unfinished(t, f.hub.nc) != 0 {
			t.Error("the job is not finished")
		}
	})
}

// TestAckPassesAnEdgeWithEdges has a namesake on an edge, and the consumer on a leaf node of that.
func TestAckPassesAnEdgeWithEdges(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var chain []*nats.Conn
		remote := ""
		for _, name := range []string{"top", "middle", "bottom"} {
			s := servertest.Start(t, fmt.Sprintf(`server_name: %s, jetstream { domain: %[1]s }, leafnodes { listen: "127.0.0.1:-1" %s }`, name, remote))
			remote = fmt.Sprintf(`, remotes: [{url: "nats-leaf://%s"}]`, s.Leaves().Addr())
			nc := servertest.Connect(t, s, "")
			queueJob(t, nc, name)
			chain = append(chain, nc)
		}
		time.Sleep(time.Second)
		request(t, chain[1], "$JS.API.CONSUMER.MSG.NEXT.JOBS.W", "1")
		request(t, chain[0], request(t, chain[0], "$JS.bottom.API.CONSUMER.MSG.NEXT.JOBS.W", "1").Reply, "+ACK")
		request(t, chain[2], request(t, chain[2], "$JS.top.API.CONSUMER.MSG.NEXT.JOBS.W", "1").Reply, "+ACK")
		for i, left := range []int{0, 1, 0} {
			untilMessages(t, chain[i], "JOBS", left)
		}
	})
}

// TestHubWorksForEqualEdges has no stream on the hub. Its worker holds a job of each edge.
func TestHubWorksForEqualEdges(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := startFleet(t, 0)
		request(t, f.hub.nc, "orders", "")
		untilMessages(t, f.edges[1].nc, "ORDERS", 1)
		for _, s := range []*site{f.tenant, f.far, f.hub} {
			mustAPI(t, s.nc, "STREAM.DELETE.ORDERS", "")
		}
		time.Sleep(time.Second)
		job, plain := nextOrder(t, f.hub.nc, "$JS.edge0.API"), nextOrder(t, f.edges[1].nc, "$JS.API").Reply
		request(t, f.hub.nc, job.Reply, "+ACK")
		published(t, f.hub.nc, &nats.Msg{Subject: plain}) // it does not say which edge is meant
		if first, second := unfinished(t, f.edges[0].nc), unfinished(t, f.edges[1].nc); first != 0 || second != 1 {
			t.Errorf("the edges have %d and %d jobs, want 0 and 1", first, second)
		}
	})
}

// TestLeafWithoutRightFinishesNoJob has the hub's worker hold a job, whose ack the kiosk guesses.
func TestLeafWithoutRightFinishesNoJob(t *testing.T) {
	const pull = "$JS.hub.API.CONSUMER.MSG.NEXT.ORDERS.w"
	for name, c := range map[string]struct {
		worked      bool // the kiosk has taken a job while it had all of these rights
		allow, deny []string
		knowsTime   bool
	}{
		"revoked":            {worked: true, allow: []string{"out.hub"}, knowsTime: true},
		"denied":             {worked: true, allow: []string{"out.hub", pull}, deny: []string{"$JS.ACK.>"}, knowsTime: true},
		"cannot pull":        {allow: []string{"out.hub", "$JS.API.>"}, knowsTime: true},
		"has not pulled":     {allow: []string{"out.hub", "$JS.hub.API.CONSUMER.>"}},
		"is denied the pull": {allow: []string{"out.hub", pull}, deny: []string{"$JS.API.CONSUMER.MSG.NEXT.>"}, knowsTime: true},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			f := startFleet(t, 0)
			setRights := func(allow, deny []string) {
				f.kiosk.allow, f.kiosk.deny = allow, deny
				f.configure()
				time.Sleep(time.Minute)
			}
			request(t, f.hub.nc, "orders", "")
			request(t, f.hub.nc, "orders", "")
			if c.worked {
				setRights([]string{"out.hub", pull}, c.deny)
				nextOrder(t, f.kiosk.nc, "$JS.hub.API")
			}
			setRights(c.allow, c.deny)
			ack := nextOrder(t, f.hub.nc, "$JS.API").Reply
			acks := []string{ack}
			if !c.knowsTime {
				acks = []string{"$JS.ACK.ORDERS.w.1.1.1.0.0", "$JS.ACK.ORDERS.w.1.1.1.1x.0", "$JS.ACK.ORDERS.w.1.1.1.9999999999999999999.0",
					"$JS.ACK.ORDERS.w.1.1.1.-9223372036854775808.0"}
			}
			for _, ack := range acks {
				published(t, f.kiosk.nc, &nats.Msg{Subject: ack})
				published(t, f.kiosk.nc, &nats.Msg{Subject: "out.hub", Header: nats.Header{"Weir-Ack": {ack}}})
			}
			if n := unfinished(t, f.hub.nc); n != 2 {
				t.Errorf("%d of 2 jobs are left", n)
			}
		})
	}
}

func TestLeafThatIsDeniedTheAPIGetsNoAnswerUnderADomain(t *testing.T) {
	for _, allow := range []string{``, `allow: [sales, "$JS.>"]`, `allow: [sales, "$JS.*.API.>"]`} {
		virtualtest.Case(t, allow, func(t *testing.T) {
			hub, edge := hubAndEdge(t, `publish: {deny: "$JS.API.>", `+allow+`}`, "")
			mustAPI(t, hub, "STREAM.CREATE.S", `{"name":"S","subjects":["sales"],"allow_direct":true}`)
			mustAPI(t, hub, "CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`)
			servertest.ServeText(t, hub, "$JS.other.API.>", "another domain")
			basetest.Until(t, "the edge's sale is stored", func() bool { return strings.Contains(servertest.Request(edge, "sales"), `"seq"`) })
			for _, subj := range []string{
				"hub.API.INFO", "hub.API.STREAM.INFO.S", "hub.API.DIRECT.GET.S.sales", "hub.API.CONSUMER.MSG.NEXT.S.C",
				"hub.API.CONSUMER.DELETE.S.C", "other.API.STREAM.DELETE.S",
			} {
				if m, err := edge.Request("$JS."+subj, nil, time.Second); err == nil {
					t.Errorf("%s is answered: %s", subj, m.Data)
				}
			}
			mustAPI(t, hub, "CONSUMER.INFO.S.C", "")
		})
	}
}

// TestTypedPrefixPassesNoPermission lets a user type the form of a signed reply subject, and the
// long form of an ack that is denied.
func TestTypedPrefixPassesNoPermission(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, `accounts { A { jetstream: enabled, users: [{user: app, password: app}
			{user: clerk, password: clerk, permissions: {publish: {allow: [sales, "$JS.ACK.>"], deny: "$JS.ACK.JOBS.>"}}}] } }`)
		app, clerk := c.ConnectAs(0, "app"), c.ConnectAs(0, "clerk", nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		long := strings.Replace(holdJob(t, app, "jobs").Reply, "ACK.", "ACK._."+c.Servers[0].Accounts().Account("A").Hash()+".", 1)
		listeners := []*nats.Subscription{servertest.Subscribe(t, app, "_R_.>", ""), servertest.Subscribe(t, c.ConnectAs(1, "app"), "*.any.>", "")}
		time.Sleep(time.Second)
		published(t, clerk, &nats.Msg{Subject: "_R_.any.tokens.~x.sales"})
		published(t, clerk, &nats.Msg{Subject: long})
		mustAPI(t, app, "STREAM.CREATE.SALES", `{"name":"SALES","subjects":["sales"]}`)
		time.Sleep(time.Second)
		published(t, clerk, &nats.Msg{Subject: "sales", Header: nats.Header{"Weir-Ack": {long}}})
		for _, sub := range listeners {
			if m, err := sub.NextMsg(time.Second); err == nil {
				t.Errorf("a subscriber of %s gets %s", sub.Subject, m.Subject)
			}
		}
		untilMessages(t, app, "JOBS", 1)
	})
}

// TestStreamsOfAnEdgeAreNoSubscriptions has more streams with consumers than the hub allows
// subscriptions.
func TestStreamsOfAnEdgeAreNoSubscriptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, `server_name: hub, leafnodes { listen: "127.0.0.1:-1" }
			accounts { A { limits: {max_subscriptions: 60}, users: [{user: app, password: pw}] } }`)
		hub, edge := servertest.Connect(t, s, "app"), servertest.Connect(t, servertest.Start(t, fmt.Sprintf(
			`server_name: edge, jetstream { domain: edge }, leafnodes { remotes: [{url: "nats-leaf://app:pw@%s"}] }`, s.Leaves().Addr())), "")
		for i := range 35 {
			name := fmt.Sprint("S", i)
			mustAPI(t, edge, "STREAM.CREATE."+name, `{"name":"`+name+`"}`)
			addWorkers(t, edge, name, explicitAcks)
		}
		for range 20 {
			time.Sleep(time.Second / 3)
			request(t, hub, "$JS.edge.API.INFO", "")
		}
	})
}

// TestStampedPullKeepsToItsBytes counts as the stock Go client does, which drops what exceeds
// max_bytes.
func TestStampedPullKeepsToItsBytes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := startFleet(t, 0)
		f.fill()
		for worker, from := range map[*site]struct {
			owner  *site
			prefix string
		}{f.hub: {f.edges[0], "$JS.edge0.API"}, f.edges[1]: {f.hub, "$JS.hub.API"}, f.tenant: {f.hub, "fromA"}} {
			name := "all" + worker.name
			mustAPI(t, from.owner.nc, "CONSUMER.CREATE.ORDERS."+name, `{"stream_name":"ORDERS","config":{"durable_name":"`+name+`","ack_policy":"none"}}`)
			inbox, bytes := servertest.Subscribe(t, worker.nc, nats.NewInbox(), ""), 0
			published(t, worker.nc, &nats.Msg{Subject: from.prefix + ".CONSUMER.MSG.NEXT.ORDERS." + name, Reply: inbox.Subject, Data: []byte(`{"batch":100,"max_bytes":3000}`)})
			for m, err := inbox.NextMsg(time.Second); err == nil && m.Reply != ""; m, err = inbox.NextMsg(time.Second) {
				bytes += len(m.Subject) + len(m.Reply)
			}
			if bytes > 3000 || bytes < 2800 {
				t.Errorf("%s gets %d bytes for a pull of 3000", worker.name, bytes)
			}
		}
	})
}

// TestForgedStampFinishesNothing has a leaf node name a real stamped subject as its reply subject.
func TestForgedStampFinishesNothing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := startFleet(t, 0)
		f.kiosk.allow = []string{"sales"}
		f.configure()
		request(t, f.hub.nc, "orders", "")
		servertest.ServeText(t, f.hub.nc, "sales", "")
		time.Sleep(time.Minute)
		job := nextOrder(t, f.hub.nc, "$JS.edge0.API")
		nc := virtualtest.Dial(t, f.Servers[0].Leaves().Addr().String())
		defer nc.Close()
		fmt.Fprint(nc, `CONNECT {"user":"edge3","pass":"pw","name":"other","server_id":"other"}`+"\r\nLMSG sales "+job.Reply+" 0\r\n\r\n")
		if unfinished(t, f.edges[0].nc) != 1 {
			t.Error("the job is finished")
		}
	})
}

// TestStreamWithoutConsumersContestsItsName creates the edge's first consumer while its worker
// holds a job of the hub.
func TestStreamWithoutConsumersContestsItsName(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, edge := hubAndEdge(t, `publish: ">"`, "")
		queueJob(t, hub, "hub")
		mustAPI(t, edge, "STREAM.CREATE.JOBS", `{"name":"JOBS","subjects":["edge"],"retention":"workqueue"}`)
		job := request(t, edge, "$JS.hub.API.CONSUMER.MSG.NEXT.JOBS.W", "1")
		holdJob(t, edge, "edge")
		request(t, edge, job.Reply, "+ACK")
		untilMessages(t, hub, "JOBS", 0)
		untilMessages(t, edge, "JOBS", 1)
	})
}

// TestEdgeTellsItsHubsApart joins one account of an edge to two accounts of a hub.
func TestEdgeTellsItsHubsApart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, `server_name: hub, jetstream: enabled, leafnodes { listen: "127.0.0.1:-1" }
			accounts { X { jetstream: enabled, users: [{user: x, password: pw}] }, Y { jetstream: enabled, users: [{user: y, password: pw}] } }`)
		edge := servertest.Connect(t, servertest.Start(t, fmt.Sprintf(`server_name: edge, leafnodes { remotes: [
			{url: "nats-leaf://x:pw@%s"}, {url: "nats-leaf://y:pw@%[1]s"}] }`, s.Leaves().Addr())), "")
		x, y := servertest.Connect(t, s, "x"), servertest.Connect(t, s, "y")
		holdJob(t, y, "y")
		acks, jobs := servertest.Subscribe(t, y, "$JS.ACK.>", ""), servertest.Subscribe(t, edge, "pushed", "")
		time.Sleep(time.Second)
		mustAPI(t, x, "STREAM.CREATE.JOBS", `{"name":"JOBS","retention":"workqueue"}`)
		addWorkers(t, x, "JOBS", `"deliver_subject":"pushed",`+explicitAcks)
		request(t, x, "JOBS", "")
		job, err := jobs.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		request(t, edge, job.Reply, "+ACK")
		untilMessages(t, x, "JOBS", 0)
		if m, err := acks.NextMsg(time.Second); err == nil {
			t.Errorf("the other account hears %s", m.Subject)
		}
	})
}

// TestDenyRulesOfALinkStopAcks has a job on one side, and its worker on the other.
func TestDenyRulesOfALinkStopAcks(t *testing.T) {
	for _, key := range []string{"deny_exports", "deny_imports"} {
		virtualtest.Case(t, key, func(t *testing.T) {
			s := servertest.Start(t, `server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }`)
			owner, worker, prefix := servertest.Connect(t, s, ""), servertest.Connect(t, servertest.Start(t, fmt.Sprintf(
				`server_name: edge, jetstream { domain: edge }, leafnodes { remotes: [{url: "nats-leaf://%s", %s: "$JS.ACK.>"}] }`, s.Leaves().Addr(), key)), ""), "$JS.hub.API"
			if key == "deny_imports" {
				owner, worker, prefix = worker, owner, "$JS.edge.API"
			}
			queueJob(t, owner, "jobs")
			mustAPI(t, owner, "STREAM.CREATE.OUT", `{"name":"OUT"}`)
			time.Sleep(time.Second)
			job := request(t, worker, prefix+".CONSUMER.MSG.NEXT.JOBS.W", "1")
			published(t, worker, &nats.Msg{Subject: job.Reply})
			published(t, worker, &nats.Msg{Subject: "OUT", Header: nats.Header{"Weir-Ack": {job.Reply}}})
			time.Sleep(time.Second)
			untilMessages(t, owner, "JOBS", 1)
		})
	}
}

// TestResultAcknowledgesNoNamesake stores a result on the hub, for a job of an edge.
func TestResultAcknowledgesNoNamesake(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := startFleet(t, 0)
		request(t, f.hub.nc, "orders", "")
		nextOrder(t, f.hub.nc, "$JS.API")
		published(t, f.hub.nc, &nats.Msg{Subject: "out.hub", Header: nats.Header{"Weir-Ack": {nextOrder(t, f.hub.nc, "$JS.edge0.API").Reply}}})
		if unfinished(t, f.hub.nc) != 1 {
			t.Error("the hub's job is finished")
		}
	})
}

// TestAckInterestOfALeafIsBounded announces more streams than the leaf node may have subscriptions.
func TestAckInterestOfALeafIsBounded(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := servertest.Start(t, `leafnodes { listen: "127.0.0.1:-1" }
			accounts { A { limits: {max_subscriptions: 10}, users: [{user: app, password: pw}] } }`)
		var interest strings.Builder
		for i := range 100 {
			fmt.Fprintf(&interest, "LS+ $JS.ACK.S%d.*.*.*.*.*.>\r\n", i)
		}
		asOlderEdge(t, hub, interest.String())
		time.Sleep(time.Second)
		for stream, want := range map[string]bool{"S9": true, "S10": false} {
			if hub.Router().HasPeerInterest(hub.Accounts().Account("A"), "$JS.ACK."+stream+".w.1.1.1.1.1") != want {
				t.Errorf("interest in the acks of %s: %v", stream, !want)
			}
		}
	})
}

// TestTypedPrefixReachesNoOlderEdge has an edge that would give it to a subscriber of all subjects.
func TestTypedPrefixReachesNoOlderEdge(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := servertest.Start(t, `leafnodes { listen: "127.0.0.1:-1" }, authorization { users: [{user: app, password: pw}
			{user: clerk, password: pw, permissions: {publish: sales}}] }`)
		edge := asOlderEdge(t, hub, "LS+ >\r\n")
		time.Sleep(time.Second)
		clerk := servertest.Connect(t, hub, "clerk")
		published(t, clerk, &nats.Msg{Subject: "_R_.any.~x.sales"})
		published(t, clerk, &nats.Msg{Subject: "sales"})
		lines := bufio.NewScanner(edge)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "LMSG ") {
		}
		if lines.Text() != "LMSG sales 0" {
			t.Errorf("the edge first gets %q", lines.Text())
		}
	})
}

// TestAckLeavesByAServerWithoutJetStream has the edge's link on such a server, which does not know
// the hub's stream of the same name.
func TestAckLeavesByAServerWithoutJetStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		hub, _ := c.Connect(0)
		mustAPI(t, hub, "STREAM.CREATE.JOBS", `{"name":"JOBS","num_replicas":1}`)
		routes := regexp.MustCompile(`routes: .*\]`).FindString(c.Configs[0])
		core := servertest.Start(t, `server_name: core, leafnodes { listen: "127.0.0.1:-1" }, cluster { name: test, listen: "127.0.0.1:-1", `+routes+" }")
		edge := servertest.Connect(t, servertest.Start(t, fmt.Sprintf(
			`server_name: edge, jetstream { domain: edge }, leafnodes { remotes: [{url: "nats-leaf://%s"}] }`, core.Leaves().Addr())), "")
		queueJob(t, edge, "edge")
		time.Sleep(5 * time.Second)
		request(t, hub, request(t, hub, "$JS.edge.API.CONSUMER.MSG.NEXT.JOBS.W", "1").Reply, "+ACK")
		untilMessages(t, edge, "JOBS", 0)
	})
}

// The ack of an older edge takes a way of its own through the link. Its reply subject must not let
// the confirmation write to a key that the user may not write to.
func TestAckOfAnOlderEdgeIsAuthorized(t *testing.T) {
	for allowed, left := range map[string]int{"$KV.prices.tea": 0, "other": 1} {
		virtualtest.Case(t, allowed, func(t *testing.T) {
			hub := servertest.Start(t, `jetstream: enabled, leafnodes { listen: "127.0.0.1:-1" }, accounts { A { jetstream: enabled, users: [
				{user: shop, password: pw}, {user: app, password: pw, permissions: {publish: ["$JS.ACK.>", "`+allowed+`"]}}] } }`)
			shop := servertest.Connect(t, hub, "shop")
			mustAPI(t, shop, "STREAM.CREATE.KV_prices", `{"name":"KV_prices","subjects":["$KV.prices.>"]}`)
			asOlderEdge(t, hub, "LMSG "+holdJob(t, shop, "jobs").Reply+" $KV.prices.tea 0\r\n\r\n")
			time.Sleep(time.Second)
			untilMessages(t, shop, "JOBS", left)
			untilMessages(t, shop, "KV_prices", 1-left)
		})
	}
}
