package server_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// This file has ordinary set-ups that the rules against hostile neighbours must leave alone.

func addWorkers(t *testing.T, nc *nats.Conn, stream, more string) {
	t.Helper()
	mustAPI(t, nc, "CONSUMER.CREATE."+stream+".W", fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"W",%s}}`, stream, more))
}

const explicitAcks = `"ack_policy":"explicit","ack_wait":3600000000000`

// shopAndOffice starts a server on which the shop imports the services from.shop and orders.> of
// its head office.
func shopAndOffice(t *testing.T, officeImports string) (shop, office *nats.Conn) {
	s := servertest.Start(t, `jetstream: enabled, accounts {
		SHOP { jetstream: enabled, users: [{user: shop, password: pw}], exports: [{service: "$JS.ACK.>"}]
			imports: [{service: {account: HQ, subject: from.shop}}, {service: {account: HQ, subject: "orders.>"}, to: "hq.orders.>"}] }
		HQ { jetstream: enabled, users: [{user: hq, password: pw}], exports: [{service: from.shop}, {service: "orders.>"}], imports: [`+officeImports+`] } }`)
	return servertest.Connect(t, s, "shop"), servertest.Connect(t, s, "hq")
}

// TestConsumerForwardsIntoAnotherAccount forwards an order, and then a message that would be stored
// under a subject which the shop does not import. That one stays in its stream, and is reported.
func TestConsumerForwardsIntoAnotherAccount(t *testing.T) {
	for _, forbidden := range []string{"$KV.cfg.price", "refunds"} {
		virtualtest.Case(t, forbidden, func(t *testing.T) {
			shop, office := shopAndOffice(t, "")
			mustAPI(t, office, "STREAM.CREATE.ALL", `{"name":"ALL","subjects":["from.shop","orders.>","`+forbidden+`"]}`)
			mustAPI(t, shop, "STREAM.CREATE.ORDERS", `{"name":"ORDERS","subjects":["orders.>","`+forbidden+`"],"retention":"interest"}`)
			addWorkers(t, shop, "ORDERS", `"deliver_subject":"from.shop","ack_policy":"none"`)
			request(t, shop, "orders.1", "")
			request(t, shop, forbidden, "")
			time.Sleep(time.Minute)
			untilMessages(t, office, "ALL", 1)
			untilMessages(t, shop, "ORDERS", 1)
			if status := request(t, shop, "$SYS.REQ.ACCOUNT.PING.STATUSZ", "").Data; !strings.Contains(string(status), "Stream ALL of account HQ") {
				t.Errorf("the status is %s", status)
			}
		})
	}
}

func TestPushThroughServiceImport(t *testing.T) {
	const acks = `{service: {account: SHOP, subject: "$JS.ACK.>"}}`
	for name, imports := range map[string]string{"acks imported": acks, "acks not imported": "", "namesake": "", "namesake, acks imported": acks} {
		virtualtest.Case(t, name, func(t *testing.T) {
			shop, office := shopAndOffice(t, imports)
			if strings.HasPrefix(name, "namesake") {
				holdJob(t, office, "own")
			}
			jobs := servertest.Subscribe(t, office, "from.shop", "")
			mustAPI(t, shop, "STREAM.CREATE.JOBS", `{"name":"JOBS","retention":"workqueue"}`)
			addWorkers(t, shop, "JOBS", `"deliver_subject":"from.shop",`+explicitAcks)
			request(t, shop, "JOBS", "")
			job, err := jobs.NextMsg(basetest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			request(t, office, job.Reply, "+WPI")
			request(t, office, job.Reply, "+ACK")
			untilMessages(t, shop, "JOBS", 0)
			if strings.HasPrefix(name, "namesake") {
				untilMessages(t, office, "JOBS", 1)
			}
			if _, err := job.Metadata(); err != nil && imports != "" {
				t.Errorf("%s: %v", job.Reply, err)
			}
		})
	}
}

// queueJob creates the work queue JOBS with the consumer W and one job.
func queueJob(t *testing.T, nc *nats.Conn, subj string) {
	t.Helper()
	mustAPI(t, nc, "STREAM.CREATE.JOBS", fmt.Sprintf(`{"name":"JOBS","subjects":[%q],"retention":"workqueue"}`, subj))
	addWorkers(t, nc, "JOBS", explicitAcks)
	request(t, nc, subj, "")
}

// holdJob is queueJob, and takes the job.
func holdJob(t *testing.T, nc *nats.Conn, subj string) *nats.Msg {
	t.Helper()
	queueJob(t, nc, subj)
	return request(t, nc, "$JS.API.CONSUMER.MSG.NEXT.JOBS.W", "1")
}

func TestHubPullsFromANamesakeAtTheEdge(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, edge := hubAndEdge(t, `publish: "_INBOX.>"`, "")
		holdJob(t, hub, "hub")
		queueJob(t, edge, "edge")
		job := request(t, hub, "$JS.edge.API.CONSUMER.MSG.NEXT.JOBS.W", "1")
		if meta, err := job.Metadata(); err != nil || meta.NumDelivered != 1 {
			t.Errorf("%s: %v, %v", job.Reply, meta, err)
		}
		request(t, hub, job.Reply, "+ACK")
		time.Sleep(time.Second)
		untilMessages(t, edge, "JOBS", 0)
		untilMessages(t, hub, "JOBS", 1)
	})
}

// TestAcksSpareNamesakes acknowledges a job of the edge while the hub has one of the same names and
// numbers. The ack first stays on the edge, and then goes to the hub for a listener there.
func TestAcksSpareNamesakes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, edge := hubAndEdge(t, `publish: ">"`, "")
		own := holdJob(t, hub, "hub")
		job := holdJob(t, edge, "edge")
		request(t, edge, own.Reply, "+ACK") // a mirror has even the same timestamps
		servertest.Subscribe(t, hub, "$JS.ACK.>", "")
		time.Sleep(time.Second)
		request(t, edge, job.Reply, "+ACK")
		time.Sleep(time.Second)
		untilMessages(t, hub, "JOBS", 1)
	})
}

// TestLeafAcknowledgesOverANewLink has a user without a permission for acks. Its leaf node gets a
// pushed job, and loses its link. The pulled job has never passed this hub's links, as after a
// restart.
func TestLeafAcknowledgesOverANewLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub := servertest.Start(t, `server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }
			accounts { A { jetstream: enabled, users: [{user: app, password: pw}
				{user: leaf, password: pw, permissions: {publish: "$JS.hub.API.CONSUMER.MSG.NEXT.JOBS.W"}}] } }`)
		line, address := startCable(t, hub.Leaves().Addr().String())
		edge := servertest.Start(t, fmt.Sprintf(`server_name: edge, leafnodes { remotes: [{url: "nats-leaf://leaf:pw@%s"}] }`, address))
		app, worker := servertest.Connect(t, hub, "app"), servertest.Connect(t, edge, "")
		pulled := holdJob(t, app, "jobs")
		mustAPI(t, app, "STREAM.CREATE.MAILS", `{"name":"MAILS","retention":"workqueue"}`)
		addWorkers(t, app, "MAILS", `"deliver_subject":"pushed",`+explicitAcks)
		request(t, app, "MAILS", "")
		pushed, err := servertest.Subscribe(t, worker, "pushed", "").NextMsg(basetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		for _, broken := range []bool{true, false} {
			line.set(broken)
			time.Sleep(10 * time.Second)
		}
		for stream, job := range map[string]*nats.Msg{"JOBS": pulled, "MAILS": pushed} {
			request(t, worker, job.Reply, "+ACK")
			untilMessages(t, app, stream, 0)
		}
	})
}

// TestInboxWithinAStream has a device whose inbox lies beside its data, and a service that may only
// answer there.
func TestInboxWithinAStream(t *testing.T) {
	const device = `publish: ["dev.d1.up.>", "$JS.hub.API.>"]`
	for _, way := range []string{"client", "leaf node"} {
		virtualtest.Case(t, way, func(t *testing.T) {
			hub := servertest.Start(t, `server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }
				accounts { A { jetstream: enabled, users: [{user: app, password: pw}, {user: device, password: pw, permissions: {`+device+`}}
					{user: service, password: pw, permissions: {publish: "dev.*.down.>"}}] } }`)
			entrance, app := hub, servertest.Connect(t, hub, "app")
			mustAPI(t, app, "STREAM.CREATE.DEV", `{"name":"DEV","subjects":["dev.>"]}`)
			addWorkers(t, app, "DEV", explicitAcks)
			servertest.ServeText(t, servertest.Connect(t, hub, "service"), "dev.*.up.>", "served")
			if way == "leaf node" {
				entrance = servertest.Start(t, fmt.Sprintf(`server_name: edge, leafnodes { remotes: [{url: "nats-leaf://device:pw@%s"}] }`, hub.Leaves().Addr()))
				time.Sleep(time.Second)
			}
			nc := servertest.Connect(t, entrance, "device")
			inbox := servertest.Subscribe(t, nc, "dev.d1.down.1", "")
			for _, subj := range []string{"dev.d1.up.heat", "$JS.hub.API.STREAM.INFO.DEV", "$JS.hub.API.CONSUMER.MSG.NEXT.DEV.W"} {
				published(t, nc, &nats.Msg{Subject: subj, Reply: inbox.Subject})
			}
			time.Sleep(time.Second)
			if n, _, _ := inbox.Pending(); n != 4 {
				t.Errorf("%d answers; want the ack, the service's answer, the info and a delivery", n)
			}
			untilMessages(t, app, "DEV", 1)
		})
	}
}

func TestAuditStreamLeavesSourcesAlone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, edge := hubAndEdge(t, `publish: ["$JSC.R.>", "$JS.S.>"], subscribe: ["$JS.edge.API.>", "$JS.FC.>"]`, "")
		mustAPI(t, edge, "STREAM.CREATE.DATA", `{"name":"DATA","subjects":["data","$KV.cfg.>"]}`)
		request(t, edge, "data", "")
		request(t, edge, "$KV.cfg.price", "")
		mustAPI(t, hub, "STREAM.CREATE.AUDIT", `{"name":"AUDIT","subjects":[">"],"no_ack":true,"max_msgs":100}`)
		mustAPI(t, hub, "STREAM.CREATE.COPY", `{"name":"COPY","sources":[{"name":"DATA","external":{"api":"$JS.edge.API"}}]}`)
		untilMessages(t, hub, "COPY", 2)
	})
}

// TestLeafMirrorsDespiteDenyRules copies 1 MB over a link that denies flow control, and the
// requests about streams without a domain.
func TestLeafMirrorsDespiteDenyRules(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, edge := hubAndEdge(t, `publish: {deny: ["$JS.FC.>", "$JS.API.STREAM.>"]}`, "")
		mustAPI(t, hub, "STREAM.CREATE.S", `{"name":"S"}`)
		for range 100 {
			request(t, hub, "S", strings.Repeat("x", 10_000))
		}
		mustAPI(t, edge, "STREAM.CREATE.M", `{"name":"M","mirror":{"name":"S","external":{"api":"$JS.hub.API"}}}`)
		untilMessages(t, edge, "M", 100)
		if m, err := edge.Request("$JS.hub.API.STREAM.DELETE.S", nil, time.Second); err == nil {
			t.Errorf("the leaf node deletes the stream: %s", m.Data)
		}
	})
}

func TestDenyRuleForOneStreamLeavesOthersAlone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, `jetstream: enabled, authorization { users: [{user: app, password: pw}
			{user: tool, password: pw, permissions: {publish: {allow: "$JS.API.>", deny: "$JS.API.STREAM.*.SECRET"}}}] }`)
		app, tool := servertest.Connect(t, s, "app"), servertest.Connect(t, s, "tool")
		for _, name := range []string{"FEED", "OPEN", "SECRET"} {
			mustAPI(t, app, "STREAM.CREATE."+name, `{"name":"`+name+`"}`)
		}
		for to, refused := range map[string]bool{"OPEN": false, "SECRET": true} {
			if _, refusal := askAPI(t, tool, "CONSUMER.CREATE.FEED", `{"stream_name":"FEED","config":{"deliver_subject":"`+to+`"}}`); refused != (refusal != "") {
				t.Errorf("a consumer into %s: %q", to, refusal)
			}
		}
	})
}

// TestImportedPullsShareAnInboxPrefix ends one inbox below a user's prefix, while another one
// waits.
func TestImportedPullsShareAnInboxPrefix(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, servertest.ImportAccounts)
		owner, worker := c.ConnectAs(0, "a"), c.ConnectAs(0, "b")
		holdJob(t, owner, "jobs")
		var inboxes []*nats.Subscription
		for _, inbox := range []string{"_inbox.app.stays", "_inbox.app.leaves"} {
			inboxes = append(inboxes, servertest.Subscribe(t, worker, inbox, ""))
			published(t, worker, &nats.Msg{Subject: "fromA.CONSUMER.MSG.NEXT.JOBS.W", Reply: inbox})
		}
		if err := errors.Join(inboxes[1].Unsubscribe(), worker.Flush()); err != nil {
			t.Fatal(err)
		}
		request(t, owner, "jobs", "")
		if _, err := inboxes[0].NextMsg(time.Second); err != nil {
			t.Error(err)
		}
	})
}
