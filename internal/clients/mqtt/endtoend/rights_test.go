package endtoend

import (
	"regexp"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A retained message is hidden from users who may not subscribe to it, and is deleted when its
// publisher loses the permission to publish it.
func TestMQTTRetainedAndRights(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		users := func(may string) string {
			return `server_name: s, jetstream: {}, mqtt { listen: "127.0.0.1:-1" }, authorization { users [
			{user: p, password: p, permissions: {publish: "` + may + `"}}, {user: s, password: s, permissions: {subscribe: {deny: "r.secret"}}} ] }`
		}
		s := servertest.StartReloaded(t, users("r.>"))
		publisher := mqtttest.Connect{Clean: true, User: "p", Password: "p"}
		p := mqtttest.Login(t, s.MQTTAddr(), publisher)
		for _, name := range []string{"r/open", "r/secret", "r/left"} {
			p.Publish(packet.Publish{Topic: []byte(name), Payload: []byte("x"), QoS: 1, ID: 1, Retain: true}).Want("PUBACK 1")
		}
		c := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{Clean: true, User: "s", Password: "s"})
		c.Subscribe(1, "0r/+").Want("SUBACK 1 [0]", `PUBLISH r/open "x" q0 retain`, `PUBLISH r/left "x" q0 retain`)
		if err := s.Change(users("r.open")); err != "" {
			t.Fatal(err)
		}
		c.Subscribe(2, "0r/+").Want("SUBACK 2 [0]", `PUBLISH r/open "x" q0 retain`).Ping().Want("PINGRESP")
		if err := s.Change(users("r.>")); err != "" {
			t.Fatal(err)
		}
		c.Subscribe(3, "0r/+").Want("SUBACK 3 [0]", `PUBLISH r/open "x" q0 retain`).Ping().Want("PINGRESP")
	})
}

// Permissions cannot be bypassed through a wildcard, a stored message, a session that another user
// has created, or a will.
func TestMQTTRightsOfSessions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, `authorization { users [
		{user: all, password: p}, {user: some, password: p, permissions: {publish: "x.ok", subscribe: {allow: "x.>", deny: "x.secret"}}} ] }`)
		login := func(id, user string, clean bool) mqtttest.Connect {
			return mqtttest.Connect{ID: id, User: user, Password: "p", Clean: clean}
		}
		c := mqtttest.Login(t, s.MQTTAddr(), login("device", "all", false))
		c.Subscribe(1, "1x/#", "1y").Want("SUBACK 1 [1 1]").Disconnect()
		p := mqtttest.Login(t, s.MQTTAddr(), login("p", "all", true))
		for _, name := range []string{"x/secret", "y", "x", "x/a"} {
			p.Pub(name, "stored", 1).Want("PUBACK 1")
		}
		other := mqtttest.Dial(t, s.MQTTAddr()).Connect(login("device", "some", false)).Want("CONNACK 0 present")
		other.Ack(packet.PUBACK, wantMessage(t, other, `x/a "stored"`))
		for _, name := range []string{"x/secret", "x/b"} {
			p.Pub(name, "live", 0)
			p.Pub(name, "live", 1).Want("PUBACK 1")
		}
		other.Want(`PUBLISH x/b "live" q0`)
		other.Ack(packet.PUBACK, wantMessage(t, other, `x/b "live" q1`))
		other.Ping().Want("PINGRESP")
		watcher := mqtttest.Login(t, s.MQTTAddr(), login("watcher", "all", true))
		watcher.Subscribe(1, "0#").Want("SUBACK 1 [0]")
		for _, name := range []string{"forbidden", "x/ok"} {
			will := login("will", "some", true)
			will.Will = &packet.Will{Topic: name, Retain: true}
			mqtttest.Login(t, s.MQTTAddr(), will).Close()
		}
		watcher.Want(`PUBLISH x/ok "" q0`)
	})
}

// Subscriptions with QoS 1 also receive messages that were mapped, imported from another account,
// republished by a stream, or stored by a NATS client.
func TestMQTTMessagesFromElsewhere(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, `accounts {
		A { jetstream: enabled, users: [{user: a, password: pw}], exports: [{stream: "shared.>"}], mappings: {"old.*": "new.$1"} }
		B { jetstream: enabled, users: [{user: b, password: pw}], imports: [{stream: {account: A, subject: "shared.>"}}] } }`)
		client := func(user string) *mqtttest.Client {
			return mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: user, Clean: true, User: user, Password: "pw"})
		}
		nc := servertest.Connect(t, s, "a")
		js, err := nc.JetStream()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.AddStream(&nats.StreamConfig{Name: "R", Subjects: []string{"in.*"}, RePublish: &nats.RePublish{Source: "in.*", Destination: "out.{{wildcard(1)}}"}}); err != nil {
			t.Fatal(err)
		}
		a, b := client("a"), client("b")
		a.Subscribe(1, "1new/+", "1out/+", "1sleeping").Want("SUBACK 1 [1 1 1]")
		b.Subscribe(1, "1shared/#").Want("SUBACK 1 [1]")
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "p", Clean: true, User: "a", Password: "pw"})
		p.Pub("old/x", "mapped", 1).Want("PUBACK 1")
		a.Ack(packet.PUBACK, wantMessage(t, a, `new/x "mapped" q1`))
		p.Pub("in/x", "republished", 1).Want("PUBACK 1")
		a.Want(`PUBLISH out/x "republished" q0`)
		p.Pub("shared/x", "imported", 2).Want("PUBREC 2").Ack(packet.PUBREL, 2).Want("PUBCOMP 2")
		b.Want(`PUBLISH shared/x "imported" q0`)
		if _, err := js.PublishMsg(&nats.Msg{Subject: "$MQTT.msgs.sleeping", Header: nats.Header{"Nmqtt-Pub": {"1"}}, Data: []byte("stored")}, nats.AckWait(10*time.Second)); err != nil {
			t.Fatal(err)
		}
		wantMessage(t, a, `sleeping "stored" q1`)
	})
}

// TestMQTTSharedSubscriptionsAreQueueGroups checks that a user who may only join a queue group
// receives messages in the shared subscription of that name, and in no other way.
func TestMQTTSharedSubscriptionsAreQueueGroups(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, `authorization { users: [ {user: all, password: p}, {user: u, password: p, permissions: {subscribe: ["jobs workers", end]}} ] }`)
		c := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "u", Clean: true, User: "u", Password: "p"})
		c.Subscribe(1, "0jobs", "1jobs", "0$share/others/jobs", "1$share/others/jobs", "0#", "0end").Want("SUBACK 1 [128 128 128 128 128 0]")
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "p", Clean: true, User: "all", Password: "p"})
		p.Pub("jobs", "1", 0).Pub("end", "", 0)
		c.Want(`PUBLISH end "" q0`)
		c.Subscribe(2, "0$share/workers/jobs").Want("SUBACK 2 [0]")
		p.Pub("jobs", "2", 0)
		c.Want(`PUBLISH jobs "2" q0`)
	})
}

// A rule for inboxes lets a device read only an inbox whose name it knows.
func TestMQTTInboxesArePrivate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		users := func(may string) string {
			return `server_name: s, jetstream: {}, mqtt { listen: "127.0.0.1:-1" }, authorization { users [
			{user: all, password: p}, {user: u, password: p, permissions: {subscribe: "` + may + `"}} ] }`
		}
		s := servertest.StartReloaded(t, users(">"))
		early := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "early", Clean: true, User: "u", Password: "p"})
		early.Subscribe(1, "1_INBOX/#").Want("SUBACK 1 [1]")
		s.MustChange(users("_INBOX.>"))
		connect := func(clean bool) (c *mqtttest.Client, inbox string) {
			c = mqtttest.Dial(t, s.MQTTAddr()).Connect(mqtttest.Connect{ID: "device", V5: true, Clean: clean, User: "u", Password: "p",
				Properties: packet.Properties{{ID: packet.RequestResponseInfo, Number: 1}, {ID: packet.SessionExpiry, Number: 60}}})
			return c, regexp.MustCompile(`_INBOX/\w+`).FindString(c.Next())
		}
		c, inbox := connect(true)
		c.Subscribe(1, "0_INBOX/#", "1_INBOX/+/+", "1$share/g/_INBOX/+", "0"+inbox+"/#").Want("SUBACK 1 [135 135 135 0]")
		p := mqtttest.Login(t, s.MQTTAddr(), mqtttest.Connect{ID: "p", Clean: true, User: "all", Password: "p"})
		p.Pub(inbox+"/1", "private", 1).Want("PUBACK 1")
		c.Want(`PUBLISH ` + inbox + `/1 "private" q0`).Disconnect()
		early.Silent()

		c, kept := connect(false)
		c.Disconnect()
		if _, fresh := connect(true); kept != inbox || fresh == inbox {
			t.Errorf("after %s, the session has %s, and a new session of that id %s", inbox, kept, fresh)
		}
	})
}
