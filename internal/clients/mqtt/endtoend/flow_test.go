package endtoend

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// Packets may come in one piece or byte by byte, and CONNACK is the first answer.
func TestMQTTPiecesOfPackets(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		connect := "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01p"
		rest := "\x82\x06\x00\x01\x00\x01a\x00" + "\x34\x06\x00\x01a\x00\x02x" + "\x62\x02\x00\x02" + "\xc0\x00"
		for _, step := range []int{1, len(connect) + len(rest)} {
			c := mqtttest.Dial(t, s.MQTTAddr())
			for all := connect + rest; all != ""; all = all[min(step, len(all)):] {
				c.Write([]byte(all[:min(step, len(all))]))
			}
			c.Want("CONNACK 0", "SUBACK 1 [0]").WantAnyOrder("PUBREC 2", "PUBCOMP 2", `PUBLISH a "x" q0`, "PINGRESP")
		}
	})
}

// A message with QoS 2 is delivered once, and retained if it has the flag, however often and over
// however many connections its packets are repeated.
func TestMQTTExactlyOnceIn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		c := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "subscriber", Clean: true})
		c.Subscribe(1, "2a").Want("SUBACK 1 [2]")
		publisher := mqtttest.Connect{ID: "publisher"}
		message := packet.Publish{Topic: []byte("a"), Payload: []byte("once"), QoS: 2, ID: 7, Retain: true}
		p := mqtttest.Login(t, s.MQTTAddr(), publisher)
		p.Publish(message).Want("PUBREC 7")
		message.Dup = true
		p.Publish(message).Want("PUBREC 7").Close()
		p = mqtttest.Login(t, s.MQTTAddr(), publisher)
		p.Publish(message).Want("PUBREC 7").Ack(packet.PUBREL, 7).Ack(packet.PUBREL, 7).Want("PUBCOMP 7", "PUBCOMP 7").Close()
		mqtttest.Login(t, s.MQTTAddr(), publisher).Ack(packet.PUBREL, 7).Want("PUBCOMP 7")
		c.Ack(packet.PUBREC, wantMessage(t, c, `a "once" q2`)).Want("PUBREL 1").Ack(packet.PUBCOMP, 1)
		c.Subscribe(2, "2a").Want("SUBACK 2 [2]")
		if got := c.Next(); !strings.HasSuffix(got, " retain") {
			t.Errorf("the retained message: %s", got)
		}
		c.Ping().Want("PINGRESP")
	})
}

// The server sends up to max_ack_pending unacknowledged messages and repeats them after ack_wait.
// Messages that were unacknowledged when their subscription ended do not count against the limit.
func TestMQTTMessagesUnderWay(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, "listen: '127.0.0.1:-1'\njetstream: {}\n"+`mqtt { listen: "127.0.0.1:-1", max_ack_pending: 3, ack_wait: "300ms" }`)
		c := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "c"})
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true})
		wantNew := func(payload string) uint16 {
			t.Helper()
			return wantMessage(t, c, fmt.Sprintf("a %q q1", payload))
		}
		for range 10 {
			c.Subscribe(1, "1a").Want("SUBACK 1 [1]")
			for i := range 5 {
				p.Pub("a", fmt.Sprint(i), 1).Want("PUBACK 1")
			}
			for i := range 3 {
				wantNew(fmt.Sprint(i))
			}
			c.Unsubscribe(2, "a").Want("UNSUBACK 2 []")
		}
		c.Subscribe(1, "1a").Want("SUBACK 1 [1]")
		p.Pub("a", "again", 1).Want("PUBACK 1")
		id := wantNew("again")
		c.Want(fmt.Sprintf(`PUBLISH a "again" q1 id=%d dup`, id)).Ack(packet.PUBACK, id)
		for i := range 20 {
			p.Pub("a", fmt.Sprint(i), 1).Want("PUBACK 1")
		}
		for i := range 20 {
			c.Ack(packet.PUBACK, wantNew(fmt.Sprint(i)))
		}
	})
}

// A client can have more subscriptions than nats-server allows an account, and receives its
// messages in order. Its consumers and messages are deleted when it disconnects.
func TestMQTTManySubscriptions(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		var filters []string
		for i := range 1100 {
			filters = append(filters, fmt.Sprintf("1many/%d", i))
		}
		c := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "many", Clean: true})
		if got := c.Subscribe(1, filters...).Next(); strings.Contains(got, "128") || strings.Count(got, "1") < len(filters) {
			t.Fatalf("refused: %s", got)
		}
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true})
		const count = 500
		for i := range count {
			p.Publish(packet.Publish{Topic: []byte("many/1000"), Payload: []byte(fmt.Sprint(i)), QoS: 1, ID: uint16(i + 1)})
		}
		for i := range count {
			c.Ack(packet.PUBACK, wantMessage(t, c, fmt.Sprintf("many/1000 %q q1", fmt.Sprint(i))))
			p.Want(fmt.Sprintf("PUBACK %d", i+1))
		}
		c.Disconnect()
		nc := servertest.Connect(t, s, "")
		js, err := jetstream.New(nc)
		if err != nil {
			t.Fatal(err)
		}
		basetest.Until(t, "nothing is left of the client", func() bool {
			stream, err := js.Stream(context.Background(), "$MQTT_msgs")
			return err == nil && stream.CachedInfo().State.Consumers == 0 && stream.CachedInfo().State.Msgs == 0
		})
	})
}

// A client of an account without JetStream is refused with CONNACK 3. A payload may be as large as
// max_payload minus the header.
func TestMQTTLimits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, `max_payload: 1000, accounts { A { users: [{user: a, password: p}] }, B { jetstream: enabled, users: [{user: b, password: p}] } }`)
		login := mqtttest.Connect{ID: "c", Clean: true, User: "a", Password: "p"}
		mqtttest.Dial(t, s.MQTTAddr()).Connect(login).Want("CONNACK 3", "closed")
		login.User = "b"
		topic := strings.Repeat("long/", 100)
		for qos := range byte(3) {
			c := mqtttest.Login(t, s.MQTTAddr(), login)
			c.Pub(topic, strings.Repeat("x", 975), qos)
			c.Want([]string{"PUBACK 1", "PUBREC 2"}[max(qos, 1)-1:][:min(qos, 1)]...)
			c.Ping().Want("PINGRESP")
			c.Pub(topic, strings.Repeat("x", 976), qos).Want("closed")
		}
	})
}

// After a restart, the first client receives all retained messages, and a resumed session receives
// its pending messages.
func TestMQTTRestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		device := mqtttest.Connect{ID: "device"}
		old := mqtttest.Login(t, s.MQTTAddr(), device)
		old.Subscribe(1, "1kept/#").Want("SUBACK 1 [1]").Disconnect()
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true})
		const count = 1500 // more than the server reads at once
		for i := range count {
			p.Publish(packet.Publish{Topic: fmt.Appendf(nil, "r/%d", i), Payload: []byte("x"), Retain: true, QoS: 1, ID: uint16(i + 1)})
		}
		for i := range count {
			p.Want(fmt.Sprintf("PUBACK %d", i+1))
		}
		p.Pub("kept/a", "stored", 1).Want("PUBACK 1")
		s.restart()
		reader := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true})
		reader.Subscribe(1, "0r/+").Want("SUBACK 1 [0]").Ping()
		var got []string
		for next := reader.Next(); next != "PINGRESP"; next = reader.Next() {
			got = append(got, next)
		}
		slices.Sort(got)
		if len(slices.Compact(got)) != count {
			t.Errorf("%d of %d retained messages after the restart", len(got), count)
		}
		again := mqtttest.Dial(t, s.MQTTAddr()).Connect(device).Want("CONNACK 0 present")
		wantMessage(t, again, `kept/a "stored" q1`)
	})
}

// A leaf without JetStream uses that of its hub, and sessions of two domains do not mix.
func TestMQTTOverLeaf(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		at := virtualtest.FreeAddresses(t, 1)[0]
		start := func(name, leafNodes, more string) *server.Server {
			t.Helper()
			return servertest.Start(t, fmt.Sprintf("listen: '127.0.0.1:-1', server_name: %s, leafnodes { %s }\nmqtt { listen: '127.0.0.1:-1' %s", name, leafNodes, more))
		}
		hub := start("hub", "listen: '"+at+"'", "}\njetstream: {domain: hub}")
		remote := "reconnect: '10ms', remotes: [ { url: 'nats-leaf://" + at + "' } ]"
		leaf := start("leaf", remote, ", js_domain: hub }")
		own := start("own", remote, "}\njetstream: {domain: own}")
		device := mqtttest.Connect{ID: "device"}
		awaitHub(t, leaf)
		c := mqtttest.Login(t, leaf.MQTTAddr(), device)
		c.Subscribe(1, "1a").Want("SUBACK 1 [1]")
		elsewhere := mqtttest.Dial(t, own.MQTTAddr()).Connect(device).Want("CONNACK 0")
		c.Ping().Want("PINGRESP")
		moved := mqtttest.Dial(t, hub.MQTTAddr()).Connect(device).Want("CONNACK 0 present")
		c.Want("closed")
		mqtttest.Login(t, leaf.MQTTAddr(), mqtttest.Connect{Clean: true}).Pub("a", "over the leaf", 1).Want("PUBACK 1")
		wantMessage(t, moved, `a "over the leaf" q1`)
		elsewhere.Ping().Want("PINGRESP")
	})
}

// Filters that begin with a wildcard do not match topics that begin with "$", whether the message
// is live, stored or retained.
func TestMQTTHiddenTopics(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		c := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "c", Clean: true})
		c.Subscribe(1, "2#", "1+/x").Want("SUBACK 1 [2 1]")
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true})
		for qos := range byte(2) {
			p.Publish(packet.Publish{Topic: []byte("$a/x"), Payload: []byte("hidden"), QoS: qos, ID: uint16(qos), Retain: true})
		}
		p.Want("PUBACK 1")
		c.Subscribe(2, "2#", "1+/x").Want("SUBACK 2 [2 1]").Subscribe(3, "0$a/#").Want("SUBACK 3 [0]", `PUBLISH $a/x "hidden" q0 retain`)
		p.Pub("b/x", "seen", 1).Want("PUBACK 1")
		wantMessage(t, c, `b/x "seen" q1`)
	})
}
