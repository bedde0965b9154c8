package endtoend

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// kinds of sessions, by how a client connects.
var (
	clean    = mqtttest.Connect{Clean: true}
	kept     = mqtttest.Connect{}
	clean5   = mqtttest.Connect{V5: true, Clean: true}
	resumes5 = mqtttest.Connect{V5: true} // and ends with the connection
	kept5    = mqtttest.Connect{V5: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 1000}}}
	starts5  = mqtttest.Connect{V5: true, Clean: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 1000}}}
)

func named(c mqtttest.Connect, id string) mqtttest.Connect {
	c.ID = id
	return c
}

// What a client publishes with QoS 2 belongs to its session: when the client comes back to that,
// PUBREL has the message delivered, and when it begins another one, that is over. A new message
// with the same identifier is never taken for an old one.
func TestUnreleasedMessages(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		const id = 7
		publish := func(topic, payload string, dup bool) packet.Publish {
			return packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 2, ID: id, Dup: dup}
		}
		number := 0
		for _, first := range []struct {
			name    string
			connect mqtttest.Connect
			present bool // the session is there for who does not start a new one
		}{
			{"clean", clean, false}, {"kept", kept, true}, {"clean 5", clean5, false}, {"kept 5", kept5, true}, {"no expiry 5", resumes5, false},
		} {
			for _, second := range []struct {
				name    string
				connect mqtttest.Connect
				starts  bool
			}{
				{"clean", clean, true}, {"kept", kept, false}, {"clean 5", clean5, true}, {"kept 5", kept5, false}, {"no expiry 5", resumes5, false}, {"starts 5", starts5, true},
			} {
				resumed := first.present && !second.starts
				for _, next := range []struct {
					name string
					send func(c *mqtttest.Client, topic string)
					want []string
				}{
					{"another message", func(c *mqtttest.Client, topic string) {
						c.Publish(publish(topic, "new", false)).Want("PUBREC 7").Ack(packet.PUBREL, id).Want("PUBCOMP 7")
					}, []string{"new"}},
					{"another message that is sent again", func(c *mqtttest.Client, topic string) {
						c.Publish(publish(topic, "new", true)).Want("PUBREC 7").Publish(publish(topic, "new", true)).Want("PUBREC 7")
						c.Ack(packet.PUBREL, id).Want("PUBCOMP 7")
					}, []string{"new"}},
					{"the same message", func(c *mqtttest.Client, topic string) {
						c.Publish(publish(topic, "old", true)).Want("PUBREC 7").Ack(packet.PUBREL, id).Want("PUBCOMP 7")
					}, []string{"old"}},
					{"only PUBREL", func(c *mqtttest.Client, _ string) {
						want := "PUBCOMP 7"
						if !resumed && second.connect.V5 {
							want += " code=0x92"
						}
						c.Ack(packet.PUBREL, id).Want(want)
					}, map[bool][]string{true: {"old"}}[resumed]},
				} {
					number++
					name := fmt.Sprintf("client%d", number)
					virtualtest.Step(t, first.name+", then "+second.name+": "+next.name, func() {
						l := listenMQTT(t, s.MQTTAddr(), "2"+name)
						c := mqtttest.Login(t, s.MQTTAddr(), named(first.connect, name))
						c.Publish(publish(name, "old", false)).Want("PUBREC 7").Close()
						c = mqtttest.Dial(t, s.MQTTAddr()).Connect(named(second.connect, name))
						if got := c.Next(); strings.Contains(got, "present") != resumed {
							t.Fatalf("got %s, want the session present: %v", got, resumed)
						}
						next.send(c, name)
						l.want(next.want...)
						c.Ping().Want("PINGRESP").Disconnect()
					})
				}
			}
		}
	})
}

// A client whose connection ended before PUBCOMP sends PUBREL again, and is not told that something
// is wrong.
func TestPubrelAfterReconnect(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		device := named(kept5, "device")
		c := mqtttest.Login(t, s.MQTTAddr(), device)
		c.Pub("a", "x", 2).Want("PUBREC 2").Ack(packet.PUBREL, 2).Want("PUBCOMP 2").Close()
		wantPresent(t, s, device, true).Ack(packet.PUBREL, 2).Want("PUBCOMP 2")
	})
}

// The server asks JetStream again to delete a message that was released, if the first answer was
// lost with another server. That the message is gone by then is no error, wherever it was.
func TestReleasedMessageIsGone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		js := s.connect()
		defer js.Conn().Close()
		c := mqtttest.Login(t, s.MQTTAddr(), named(kept5, "device"))
		for id := uint16(1); id <= 3; id++ {
			c.Publish(packet.Publish{Topic: []byte("a"), QoS: 2, ID: id}).Want(fmt.Sprintf("PUBREC %d", id))
		}
		received, err := js.Stream(t.Context(), "$MQTT_qos2in")
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []uint16{2, 1} {
			if err := received.DeleteMsg(t.Context(), uint64(id)); err != nil {
				t.Fatal(err)
			}
			c.Ack(packet.PUBREL, id).Want(fmt.Sprintf("PUBCOMP %d", id))
		}
	})
}

// A server that dies while it releases a message may have stored the copies for subscribers without
// deleting the message. The client then releases it again. No MQTT client gets it twice, and NATS
// clients are told that they may.
func TestReleasedByLostServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		js := s.connect()
		defer js.Conn().Close()
		c := mqtttest.Login(t, s.MQTTAddr(), named(kept5, "device"))
		c.Publish(packet.Publish{Topic: []byte("a"), Payload: []byte("old"), QoS: 2, ID: 1, Retain: true}).Want("PUBREC 1").Close()
		once := listenMQTT(t, s.MQTTAddr(), "2a")
		atMostOnce := mqtttest.Login(t, s.MQTTAddr(), clean).Subscribe(1, "0a").Want("SUBACK 1 [0]")
		atLeastOnce, err := js.Conn().SubscribeSync("a")
		if err == nil {
			err = js.Conn().Flush()
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, stream := range []string{"msgs", "rmsgs"} {
			copied := nats.NewMsg("$MQTT." + stream + ".a")
			copied.Data, copied.Header = []byte("old"), nats.Header{"Nats-Msg-Id": {"q2-1"}, "Nmqtt-Pub": {"21"}, "Nmqtt-RTopic": {"a"}, "Nmqtt-RFlags": {"5"}}
			if _, err := js.PublishMsg(t.Context(), copied); err != nil {
				t.Fatal(err)
			}
		}
		mqtttest.Login(t, s.MQTTAddr(), clean).Publish(packet.Publish{Topic: []byte("a"), Payload: []byte("new"), QoS: 1, ID: 1, Retain: true}).Want("PUBACK 1")
		wantPresent(t, s, named(kept5, "device"), true).Ack(packet.PUBREL, 1).Want("PUBCOMP 1")
		once.want("old", "new")
		for _, want := range []string{"new", "old1"} {
			if m, err := atLeastOnce.NextMsg(basetest.Patience); err != nil || string(m.Data)+m.Header.Get("Nmqtt-Dup") != want {
				t.Fatalf("got %v, %v, want %s", m, err, want)
			}
		}
		atMostOnce.Ping().Want(`PUBLISH a "new" q0`, "PINGRESP")
		atMostOnce.Subscribe(1, "0a").Want("SUBACK 1 [0]", `PUBLISH a "new" q0 retain`)
	})
}

// However often a client sends PUBLISH and PUBREL of one message, and whether there is room for it
// in memory or not, it is delivered once; and the identifier is free for another one after that.
func TestRepeatedPackets(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		for name, connect := range map[string]mqtttest.Connect{"clean": clean, "kept": kept, "clean5-": clean5, "kept5-": kept5} {
			for _, size := range []int{1, 700 << 10} {
				name := fmt.Sprintf("%s%d", name, size)
				virtualtest.Step(t, name, func() {
					l := listenMQTT(t, s.MQTTAddr(), "2"+name)
					c := mqtttest.Login(t, s.MQTTAddr(), named(connect, name))
					for round := range basetest.Size(2, 3) {
						var want []string
						for id := uint16(1); id <= 4; id++ {
							payload := bytes.Repeat([]byte{'a' + byte(id) + byte(4*round)}, size)
							p := packet.Publish{Topic: []byte(name), Payload: payload, QoS: 2, ID: id}
							c.Publish(p)
							p.Dup = true
							c.Publish(p).Want(fmt.Sprintf("PUBREC %d", id), fmt.Sprintf("PUBREC %d", id))
							want = append(want, mqtttest.Payload(payload))
						}
						for id := uint16(1); id <= 4; id++ {
							c.Ack(packet.PUBREL, id).Ack(packet.PUBREL, id)
							for range 2 {
								if got := c.Next(); !strings.HasPrefix(got, fmt.Sprintf("PUBCOMP %d", id)) {
									t.Fatal(got)
								}
							}
						}
						l.want(want...)
					}
					c.Disconnect()
				})
			}
		}
		if n := s.stream("$MQTT_qos2in").State.Msgs; n != 0 {
			t.Errorf("%d messages are left", n)
		}
	})
}

// A message that is still on its way to its stream when the connection ends is there before the
// client's next connection begins. Otherwise it could come after the client has sent it again and
// released it.
func TestSessionWaitsForReceivedMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		js := s.connect()
		nc := js.Conn()
		defer nc.Close()
		// The stream gets its messages from this test, which is as slow as a stream without a
		// leader.
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "$MQTT_qos2in", Subjects: []string{"late.>"}, SubjectTransform: &jetstream.SubjectTransformConfig{Source: "late.>", Destination: ">"},
			MaxMsgsPerSubject: 1, Discard: jetstream.DiscardNew, DiscardNewPerSubject: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		pass := func(m *nats.Msg) {
			m.Subject = "late." + m.Subject
			if err := nc.PublishMsg(m); err != nil {
				t.Error(err)
			}
		}
		slow, isFirst := make(chan *nats.Msg, 1), true
		_, err = nc.Subscribe("$MQTT.qos2.in.>", func(m *nats.Msg) {
			if m.Subject == "$MQTT.qos2.in.device.1" && isFirst {
				isFirst = false
				slow <- m
			} else {
				pass(m)
			}
		})
		if err == nil {
			err = nc.Flush()
		}
		if err != nil {
			t.Fatal(err)
		}
		once := listenMQTT(t, s.MQTTAddr(), "2a")
		device, message := named(kept5, "device"), packet.Publish{Topic: []byte("a"), Payload: []byte("x"), QoS: 2, ID: 1}
		c := mqtttest.Login(t, s.MQTTAddr(), device)
		c.Publish(message)
		m := <-slow
		c.Close()
		c = mqtttest.Dial(t, s.MQTTAddr()).Connect(device)
		c.Silent()
		pass(m)
		if got := c.Next(); !strings.HasPrefix(got, "CONNACK 0 present") {
			t.Fatal(got)
		}
		message.Dup = true
		c.Publish(message).Want("PUBREC 1").Ack(packet.PUBREL, 1).Want("PUBCOMP 1")
		c.Pub("a", "y", 1).Want("PUBACK 1")
		once.want("x", "y")
	})
}

// Two connections of a client can get the same time: from a clock that was set back, or from two
// servers that count up from a clock that was ahead. Their messages are not duplicates.
func TestConnectionsWithTheSameTime(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		listener := named(kept, "listener")
		mqtttest.Login(t, s.MQTTAddr(), listener).Subscribe(1, "2a").Want("SUBACK 1 [2]").Disconnect()
		when := time.Now().Add(time.Second)
		for _, payload := range []string{"first", "second"} {
			s.cluster.Host(0).Clock().SetAhead(time.Until(when))
			c := mqtttest.Login(t, s.MQTTAddr(), named(clean, "device"))
			c.Pub("a", payload, 2).Want("PUBREC 2").Ack(packet.PUBREL, 2).Want("PUBCOMP 2").Disconnect()
			s.restart()
		}
		if n := s.stream("$MQTT_msgs").State.Msgs; n != 2 {
			t.Errorf("%d messages were stored, want 2", n)
		}
	})
}

// A device has missed PUBREC, and sends its message again in a connection whose session is not
// kept. The copy of the former connection must not be left for a repeated PUBREL.
func TestReleaseOfLastConnectionComesTwice(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		once := listenMQTT(t, s.MQTTAddr(), "2a")
		message := packet.Publish{Topic: []byte("a"), Payload: []byte("x"), QoS: 2, ID: 1}
		mqtttest.Login(t, s.MQTTAddr(), named(kept5, "device")).Publish(message).Want("PUBREC 1").Close()
		message.Dup = true
		c := wantPresent(t, s, named(resumes5, "device"), true).Publish(message).Want("PUBREC 1")
		c.Ack(packet.PUBREL, 1).Want("PUBCOMP 1").Ack(packet.PUBREL, 1).Want("PUBCOMP 1")
		c.Pub("a", "y", 1).Want("PUBACK 1")
		once.want("x", "y")
	})
}
