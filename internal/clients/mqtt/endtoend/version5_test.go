package endtoend

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

func login5(t *testing.T, s *server.Server, id string, props ...packet.Property) *mqtttest.Client {
	t.Helper()
	return mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: id, V5: true, Clean: true, Properties: props})
}

// Properties reach NATS clients as headers, and headers reach MQTT clients as properties.
func TestMQTTPropertiesAreHeaders(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		nc := servertest.Connect(t, s, "")
		sub, err := nc.SubscribeSync("a")
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		props := packet.Properties{
			{ID: packet.UserProperty, Name: "k", Text: "v"}, {ID: packet.UserProperty, Name: "k", Text: "w"},
			{ID: packet.UserProperty, Name: "Nats-Msg-Id", Text: "1"}, {ID: packet.UserProperty, Name: "odd: name", Text: " x\n"},
			{ID: packet.ContentType, Text: "\u00a0text/plain"}, {ID: packet.CorrelationData, Text: "\x00\n"}, {ID: packet.ResponseTopic, Text: "answers/1"},
		}
		const want = " k:v k:w Nats-Msg-Id:1 odd: name: x\n 3=\u00a0text/plain 9=\x00\n 8=answers/1"
		c := login5(t, s, "c")
		c.SubscribeWith(1, packet.Properties{{ID: packet.SubscriptionIdentifier, Number: 7}}, "0a").Want("SUBACK 1 [0]")
		stored := login5(t, s, "stored")
		stored.Subscribe(1, "1a").Want("SUBACK 1 [1]")
		c.Publish(packet.Publish{Topic: []byte("a"), Payload: []byte("x"), QoS: 1, ID: 1, Properties: props})
		c.WantAnyOrder("PUBACK 1", `PUBLISH a "x" q0`+want+" 11=7")
		stored.Want(`PUBLISH a "x" q1 id=1` + want)
		m, err := sub.NextMsg(basetest.Patience)
		if err != nil || m.Reply != "answers.1" || len(m.Header["k"]) != 2 || m.Header.Get("Nats-Msg-Id") != "" || m.Header.Get("Nmqtt-Content-Type") != "%C2%A0text%2Fplain" {
			t.Errorf("got %+v, %v", m, err)
		}
		if err := nc.PublishMsg(&nats.Msg{Subject: "a", Reply: "_INBOX.1", Header: nats.Header{"h": {"v"}}}); err != nil {
			t.Fatal(err)
		}
		c.Want(`PUBLISH a "" q0 h:v 8=_INBOX/1 11=7`)
	})
}

// An MQTT client can answer the requests of NATS clients.
func TestMQTTAnswersRequests(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		nc := servertest.Connect(t, s, "")
		c := login5(t, s, "service")
		c.Subscribe(1, "0question").Want("SUBACK 1 [0]")
		inbox := nc.NewInbox()
		sub, err := nc.SubscribeSync(inbox)
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.PublishRequest("question", inbox, nil); err != nil {
			t.Fatal(err)
		}
		topic := "_INBOX/" + inbox[len("_INBOX."):]
		c.Want(`PUBLISH question "" q0 8=` + topic)
		c.Pub(topic, "answer", 0)
		if m, err := sub.NextMsg(basetest.Patience); err != nil || string(m.Data) != "answer" {
			t.Errorf("got %v, %v", m, err)
		}
	})
}

// TestMQTTSubscriptionOptions checks the options no local, retain as published and retain handling,
// and shared subscriptions.
func TestMQTTSubscriptionOptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		a, b := login5(t, s, "a"), login5(t, s, "b")
		a.Subscribe(1, "4x", "8y").Want("SUBACK 1 [0 0]") // no local, and retain as published
		b.Publish(packet.Publish{Topic: []byte("y"), Payload: []byte("1"), Retain: true})
		a.Want(`PUBLISH y "1" q0 retain`)
		a.Pub("x", "mine", 0)
		b.Pub("x", "other", 0)
		a.Want(`PUBLISH x "other" q0`)
		a.Subscribe(2, string(rune('0'+1<<4))+"y").Want("SUBACK 2 [0]") // not a new subscription
		a.Ping().Want("PINGRESP")
		b.Subscribe(3, string(rune('0'+2<<4))+"y").Want("SUBACK 3 [0]")
		b.Ping().Want("PINGRESP")
		a.Subscribe(4, "1$share/g/s").Want("SUBACK 4 [1]")
		b.Subscribe(4, "1$share/g/s").Want("SUBACK 4 [1]")
		p := login5(t, s, "p")
		got := make(chan string, 20)
		for _, c := range []*mqtttest.Client{a, b} {
			go func() {
				for {
					text := c.Next()
					if text == "closed" {
						return
					}
					got <- text
				}
			}()
		}
		seen := map[string]bool{}
		for i := range 10 {
			payload := string(rune('a' + i))
			p.Pub("s", payload, 1).Want("PUBACK 1")
			seen[(<-got)[:13]] = true
		}
		if len(seen) != 10 {
			t.Errorf("of 10 messages %d came: %v", len(seen), seen)
		}
		a.Close()
		b.Close()
	})
}

// Sessions end when their expiry is over, and wills wait for their delay.
func TestMQTTExpiry(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		listener := login5(t, s, "listener")
		listener.Subscribe(1, "0will").Want("SUBACK 1 [0]")
		device := mqtttest.Connect{ID: "device", V5: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 1000}}}
		device.Will = &packet.Will{Topic: "will", Payload: []byte("late"), Properties: packet.Properties{{ID: packet.WillDelay, Number: 1}}}
		mqtttest.Login(t, s.MQTTAddr(), device).Close()
		listener.Want(`PUBLISH will "late" q0`)
		device.Will.Properties[0].Number = 1000
		again := mqtttest.Dial(t, s.MQTTAddr()).Connect(device)
		if got := again.Next(); got[:17] != "CONNACK 0 present" {
			t.Fatal(got)
		}
		device.Properties[0].Number = 1
		mqtttest.Login(t, s.MQTTAddr(), device).Close()
		listener.Want(`PUBLISH will "late" q0`) // sent when the session ends, before its delay
		if got := mqtttest.Dial(t, s.MQTTAddr()).Connect(device).Next(); strings.Contains(got, "present") {
			t.Errorf("after the expiry: %s", got)
		}
	})
}

// Clients of version 5 receive the reason codes of the standard for refusals and disconnections.
func TestMQTTReasonCodes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, `authorization { users [ {user: a, password: p, permissions: {publish: "ok", subscribe: "ok"}} ] }`)
		dial := func() *mqtttest.Client {
			return mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "a", V5: true, Clean: true, User: "a", Password: "p"})
		}
		c := dial()
		c.Pub("no", "", 1).Want("PUBACK 1 code=0x87")
		c.Pub("no", "", 2).Want("PUBREC 2 code=0x87")
		c.Ack(packet.PUBREL, 9).Want("PUBCOMP 9 code=0x92")
		c.Subscribe(1, "0no", "0a#", "1ok").Want("SUBACK 1 [135 143 1]")
		c.Unsubscribe(2, "ok", "ok").Want("UNSUBACK 2 [0 17]")
		dial()
		c.Want("DISCONNECT 0x8e", "closed")
		for _, x := range []struct {
			publish packet.Publish
			want    string
		}{
			{packet.Publish{Topic: []byte("a+")}, "DISCONNECT 0x81"},
			{packet.Publish{}, "DISCONNECT 0x82"},
			{packet.Publish{Topic: []byte("ok"), Properties: packet.Properties{{ID: packet.SubscriptionIdentifier, Number: 1}}}, "DISCONNECT 0x82"},
			{packet.Publish{Topic: []byte("ok"), Properties: packet.Properties{{ID: packet.ResponseTopic, Text: "a/#"}}}, "DISCONNECT 0x82"},
			{packet.Publish{Topic: []byte("ok"), Properties: packet.Properties{{ID: packet.TopicAlias, Number: 17}}}, "DISCONNECT 0x94"},
			{packet.Publish{Topic: []byte("ok"), Payload: make([]byte, 1<<20)}, "DISCONNECT 0x95"},
		} {
			dial().Publish(x.publish).Want(x.want, "closed")
		}
		c = dial()
		c.Subscribe(1, "0ok").Want("SUBACK 1 [0]")
		alias := packet.Properties{{ID: packet.TopicAlias, Number: 1}}
		c.Publish(packet.Publish{Topic: []byte("ok"), Properties: alias}).Publish(packet.Publish{Properties: alias}).Want(`PUBLISH ok "" q0`, `PUBLISH ok "" q0`)
		s.Shutdown()
		c.Want("DISCONNECT 0x8b", "closed")
	})
}

// A client whose filters overlap receives one copy of a stored message, with the highest QoS and
// the identifiers of all matching subscriptions.
func TestMQTTOverlapOfStoredMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		c := login5(t, s, "c")
		for i, filter := range []string{"1a", "2a/#", "0+"} {
			id := packet.Properties{{ID: packet.SubscriptionIdentifier, Number: uint32(i + 1)}}
			c.SubscribeWith(1, id, filter).Want(fmt.Sprintf("SUBACK 1 [%c]", filter[0]))
		}
		p := login5(t, s, "p")
		for range 10 {
			p.Pub("a", "x", 2).Want("PUBREC 2").Ack(packet.PUBREL, 2).Want("PUBCOMP 2")
			got := c.Next()
			id := idIn(t, got)
			for _, part := range []string{"q2", " 11=1", " 11=2", " 11=3"} {
				if !strings.Contains(got, part) {
					t.Fatalf("%s lacks%s", got, part)
				}
			}
			c.Ack(packet.PUBREC, id).Want(fmt.Sprintf("PUBREL %d", id)).Ack(packet.PUBCOMP, id)
		}
		c.Ping().Want("PINGRESP")
	})
}

// If a client accepts topic aliases, the server sends a topic's name once and then only its alias.
func TestMQTTServerUsesTopicAliases(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		c := login5(t, s, "c", packet.Property{ID: packet.TopicAliasMaximum, Number: 1})
		c.Subscribe(1, "1#").Want("SUBACK 1 [1]")
		p := login5(t, s, "p")
		p.Pub("a", "1", 0)
		c.Want(`PUBLISH a "1" q0 35=1`)
		p.Pub("a", "2", 1).Want("PUBACK 1")
		c.Want(`PUBLISH  "2" q1 id=1 35=1`).Ack(packet.PUBACK, 1)
		p.Pub("b", "3", 0)
		c.Want(`PUBLISH b "3" q0`)
	})
}

// A client is disconnected if it has more messages in flight than the server accepts, or if it
// sends the wrong kind of acknowledgement. The server accepts a few more messages than it
// advertises, because a Mosquitto bridge does not count the message that announces its connection.
func TestMQTTFlowIsChecked(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, "")
		c := mqtttest.Dial(t, s.MQTTAddr()).Connect(mqtttest.Connect{ID: "c", V5: true, Clean: true})
		if got := c.Next(); !strings.Contains(got, " 33=1000 ") {
			t.Fatal(got)
		}
		for i := range 1025 {
			c.Publish(packet.Publish{Topic: []byte("a"), QoS: 2, ID: uint16(i + 1)})
		}
		for i := range 1024 {
			c.Want(fmt.Sprintf("PUBREC %d", i+1))
		}
		c.Want("DISCONNECT 0x93", "closed")
		for _, answers := range [][]packet.Type{{packet.PUBACK}, {packet.PUBCOMP}, {packet.PUBREC, packet.PUBACK}} {
			c := login5(t, s, "c")
			c.Subscribe(1, "2b").Want("SUBACK 1 [2]")
			c.Pub("b", "", 2).Want("PUBREC 2").Ack(packet.PUBREL, 2).WantAnyOrder("PUBCOMP 2", `PUBLISH b "" q2 id=1`)
			for i, answer := range answers {
				c.Ack(answer, 1)
				if i+1 < len(answers) {
					c.Want("PUBREL 1")
				}
			}
			c.Want("DISCONNECT 0x82", "closed")
		}
	})
}
