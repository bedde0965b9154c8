package server_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestNeighboursChangeNothing has one case for each way in which a neighbour could reach the jobs
// and keys of the shop.
func TestNeighboursChangeNothing(t *testing.T) {
	basetest.Long(t)
	const price = "$KV.cfg.price"
	for name, try := range map[string]func(x *neighbours){
		"origin names an ack as stalled": func(x *neighbours) {
			x.raw("vendor", x.deliver, "", " 100 Idle Heartbeat\r\nNats-Last-Consumer: 0\r\nNats-Consumer-Stalled: "+x.jobs[0], "")
		},
		"origin asks for flow control on a key": func(x *neighbours) { x.raw("vendor", x.deliver, price, " 100 FlowControl Request", "") },
		"exporter asks for an ack on a key":     func(x *neighbours) { x.raw("vendor", "news", price, "", "") },
		"user asks for an ack on a key":         func(x *neighbours) { x.raw("clerk", "sales", price, "", "") },
		"leaf acknowledges":                     func(x *neighbours) { x.asLeaf("LMSG " + x.jobs[0] + " 0\r\n\r\n") },
		"leaf lets a service acknowledge":       func(x *neighbours) { x.asLeaf("LMSG sales " + x.jobs[0] + " 0\r\n\r\n") },
		"leaf traces to a key":                  func(x *neighbours) { x.asLeaf(withHeader("HMSG", "sales", "", "\r\nNats-Trace-Dest: "+price, "")) },
		"leaf leaves a number out of that ack": func(x *neighbours) {
			x.asLeaf("LMSG sales " + strings.Replace(x.jobs[0], "W.1.", "W..", 1) + " 0\r\n\r\n")
		},
		"leaf passes a job's ack subject to another leaf": func(x *neighbours) {
			other := servertest.Connect(x.t, servertest.Start(x.t, fmt.Sprintf(
				`server_name: other, leafnodes { remotes: [{url: "nats-leaf://leaf:pw@%s"}] }`, x.hub.Leaves().Addr())), "")
			servertest.Subscribe(x.t, other, "sales", "")
			time.Sleep(time.Second)
			x.asLeaf("LMSG sales " + x.jobs[0] + " 0\r\n\r\n")
			time.Sleep(time.Second)
			published(x.t, other, &nats.Msg{Subject: x.jobs[0]})
		},
		"importer delivers another key": func(x *neighbours) {
			mustAPI(x.t, x.partner, "STREAM.CREATE.OWN", `{"name":"OWN","subjects":["`+price+`"]}`)
			mustAPI(x.t, x.partner, "CONSUMER.CREATE.OWN.C", `{"stream_name":"OWN","config":{"durable_name":"C","ack_policy":"explicit"}}`)
			request(x.t, x.partner, price, "1")
			x.raw("partner", "$JS.API.CONSUMER.MSG.NEXT.OWN.C", "$KV.cfg.own.key", "", "1")
		},
		"mirror resets a consumer of its own domain": func(x *neighbours) {
			mustAPI(x.t, x.shop, "STREAM.CREATE.M", `{"name":"M","mirror":{"name":"BOOKS","external":{"api":"$JS.hub.API"},"consumer":{"name":"W","deliver_subject":"m"}}}`)
		},
		"will asks for an ack on a key": func(x *neighbours) {
			mqtttest.Login(x.t, x.hub.MQTTAddr(), mqtttest.Connect{
				ID: "device", User: "clerk", Password: "pw", V5: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 60}},
				Will: &packet.Will{Topic: "sales", Properties: append(responseTopic(price), willDelay)},
			}).Close()
			time.Sleep(time.Minute)
		},
		"user lets an MQTT session acknowledge": func(x *neighbours) {
			device := mqtttest.Login(x.t, x.hub.MQTTAddr(), mqtttest.Connect{ID: "device", User: "core", Password: "pw"})
			device.Subscribe(1, "2t").Want("SUBACK 1 [2]")
			// The user could also read the deliver subject from the session, by a subscription.
			deliver := regexp.MustCompile(`\$MQTT\.deliver[^"]+`).Find(mustAPI(x.t, x.shop, "CONSUMER.LIST.$MQTT_out", ""))
			x.raw("core", string(deliver), "", "\r\nNmqtt-PubRel: 1\r\nNmqtt-PubRel-Acks: "+x.jobs[0], "")
		},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			x := startNeighbours(t)
			try(x)
			x.unharmed("the attempt")
		})
	}
}

// TestGuardedReplyGivesNoRight reads the reply subject that the server has made for a forbidden
// one, and publishes there.
func TestGuardedReplyGivesNoRight(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startNeighbours(t)
		sales := servertest.Subscribe(t, x.clerk, "sales", "")
		x.raw("clerk", "sales", "books", "", "")
		sale, err := sales.NextMsg(time.Second)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		books := servertest.Subscribe(t, x.shop, "books", "")
		x.raw("core", sale.Reply, "", "", "user")
		x.asLeaf("LMSG " + sale.Reply + " 4\r\nleaf\r\n")
		for m, err := books.NextMsg(time.Second); err == nil; m, err = books.NextMsg(time.Second) {
			t.Errorf("the %s has reached a subscriber of books", m.Data)
		}
	})
}

// TestDestinationsNeedPermission creates consumers that write into other streams.
func TestDestinationsNeedPermission(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startNeighbours(t)
		create := func(nc *nats.Conn, name, field, to string) (refusal string) {
			_, refusal = askAPI(t, nc, "CONSUMER.CREATE.FEED", fmt.Sprintf(`{"stream_name":"FEED","config":{"name":%q,"ack_policy":"explicit",`+field+`}}`, name, to))
			return refusal
		}
		for i, field := range []string{`"metadata":{"weir.dead_letter":%q}`, `"deliver_subject":%q`} {
			for j, c := range []struct {
				user, to string
				refused  bool
			}{
				{"partner", "books", true}, {"partner", "$KV.cfg.price", true}, {"partner", "sales", false}, {"branch", "books", false},
				{"clerk", "books", true}, {"clerk", "sales", false}, {"tool", "books", false}, {"tool", "$KV.cfg.price", true},
			} {
				nc, name := x.connect(c.user), fmt.Sprint("C", i, "_", j)
				refusal := create(nc, name, field, c.to)
				if c.refused && !strings.HasSuffix(refusal, "no permission to publish to "+c.to) || !c.refused && refusal != "" {
					t.Errorf("%s with %s: %q", c.user, fmt.Sprintf(field, c.to), refusal)
				}
				if refusal := create(x.shop, name, field, c.to) + create(nc, name, field, c.to); refusal != "" {
					t.Errorf("%s cannot repeat the request for a consumer that exists: %s", c.user, refusal)
				}
			}
		}
	})
}

// TestStreamsMayRecordAnswers checks the two ways in which a stream gets the answers to a user who
// may not publish there: from a service, and as a record of all traffic.
func TestStreamsMayRecordAnswers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startNeighbours(t)
		mustAPI(t, x.shop, "STREAM.CREATE.AUDIT", `{"name":"AUDIT","subjects":["answers.>"],"no_ack":true}`)
		x.raw("clerk", "$KV.cfg.own.key", "answers.1", "", "")
		untilMessages(t, x.shop, "AUDIT", 1)
		mustAPI(t, x.shop, "STREAM.DELETE.SALES", "")
		time.Sleep(time.Second)
		x.raw("clerk", "sales", "books", "", "")
		untilMessages(t, x.shop, "BOOKS", 2)
	})
}

// TestLeafAcknowledgesOnlyItsConsumers has a worker on a leaf node whose user has no permission for
// acks, and one on the hub. Both take jobs from one stream.
func TestLeafAcknowledgesOnlyItsConsumers(t *testing.T) {
	for name, more := range map[string]string{"short subjects": "", "long subjects": "feature_flags { js_ack_fc_v2: true }"} {
		virtualtest.Case(t, name, func(t *testing.T) {
			hub, edge := hubAndEdge(t, `publish: ["SALES", "$JS.hub.API.CONSUMER.MSG.NEXT.JOBS.edge"]`, more)
			mustAPI(t, hub, "STREAM.CREATE.SALES", `{"name":"SALES"}`)
			mustAPI(t, hub, "STREAM.CREATE.JOBS", `{"name":"JOBS","subjects":["hub","edge"],"retention":"workqueue"}`)
			for _, name := range []string{"hub", "hub", "edge", "edge"} {
				mustAPI(t, hub, "CONSUMER.CREATE.JOBS."+name, fmt.Sprintf(`{"stream_name":"JOBS","config":{"durable_name":%q,"filter_subject":%[1]q,"ack_policy":"explicit"}}`, name))
				request(t, hub, name, "")
			}
			time.Sleep(time.Second)
			for _, c := range []struct {
				worker   *nats.Conn
				consumer string
			}{{edge, "edge"}, {hub, "hub"}} {
				job := func() string {
					return request(t, c.worker, "$JS.hub.API.CONSUMER.MSG.NEXT.JOBS."+c.consumer, "1").Reply
				}
				published(t, edge, &nats.Msg{Subject: job()})
				published(t, edge, &nats.Msg{Subject: "SALES", Header: nats.Header{"Weir-Ack": {job()}}})
				time.Sleep(time.Second)
				untilMessages(t, hub, "JOBS", 2)
				untilMessages(t, hub, "SALES", 1)
			}
		})
	}
}

func TestLeafPermissionsHoldWithTheDomain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, edge := hubAndEdge(t, `publish: {deny: "$JS.API.STREAM.DELETE.>"}`, "")
		mustAPI(t, hub, "STREAM.CREATE.S", `{"name":"S"}`)
		time.Sleep(time.Second)
		request(t, edge, "$JS.hub.API.STREAM.INFO.S", "")
		if m, err := edge.Request("$JS.hub.API.STREAM.DELETE.S", nil, time.Second); err == nil {
			t.Errorf("the leaf node gets %s", m.Data)
		}
		mustAPI(t, hub, "STREAM.INFO.S", "")
	})
}

func TestDeniedJetStreamIsNotListed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startNeighbours(t)
		core := x.connect("core")
		for _, document := range []string{"STREAMZ", "CONSUMERZ", "STATUSZ", "TRENDZ", "EVENTZ"} {
			subj := "$SYS.REQ.ACCOUNT.PING." + document
			request(t, x.shop, subj, "")
			if m, err := core.Request(subj, nil, basetest.Patience); err == nil {
				t.Errorf("%s: %.200s", document, m.Data)
			}
		}
		servertest.Ask(t, core, "$SYS.REQ.ACCOUNT.PING.CONNZ", "", "data")
	})
}
