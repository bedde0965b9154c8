package endtoend

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// On earlier releases, a replica without a leader answers direct gets, and it may lack the newest
// messages. Such an answer must not lose a client's session or a message that it has published with
// QoS 2, and must not leave its will stored.
func TestReplicaIsBehind(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, _ := startBehind(t, func(request string, body []byte) (string, []byte) {
			if request == "DIRECT.GET.$MQTT_sess" || request == "DIRECT.GET.$MQTT_qos2in" {
				body = []byte(`{"last_by_subj": "none"}`)
			}
			return request, body
		})
		subscriber := listenMQTT(t, s.MQTTAddr(), "2a")
		device := named(kept5, "device")
		device.Will = &packet.Will{Topic: "will", Properties: packet.Properties{{ID: packet.WillDelay, Number: 1000}}}
		c := mqtttest.Login(t, s.MQTTAddr(), device)
		c.Publish(packet.Publish{Topic: []byte("a"), Payload: []byte("x"), QoS: 2, ID: 1}).Want("PUBREC 1").Close()
		c = wantPresent(t, s, named(resumes5, "device"), true)
		c.Ack(packet.PUBREL, 1).Want("PUBCOMP 1")
		subscriber.want("x")
		basetest.Until(t, "the session and its will are deleted", func() bool { return s.stream("$MQTT_sess").State.Msgs == 0 })
	})
}

// A replica that is behind may return an earlier message with the same packet identifier, which
// must not be delivered in place of the current message.
func TestReplicaHasFormerMessage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, js := startBehind(t, func(request string, body []byte) (string, []byte) {
			return strings.Replace(request, "DIRECT.GET.$MQTT_qos2in", "DIRECT.GET.behind", 1), body
		})
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "behind", Subjects: []string{"behind.>"}, SubjectTransform: &jetstream.SubjectTransformConfig{Source: "behind.>", Destination: ">"}, AllowDirect: true, AllowMsgTTL: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		copied := make(chan error, 1)
		_, err = js.Conn().Subscribe("$MQTT.qos2.in.device.1", func(m *nats.Msg) {
			if string(m.Data) == "old" {
				m.Subject = "behind." + m.Subject
				_, err := js.PublishMsg(context.Background(), m)
				copied <- err
			}
		})
		if err == nil {
			err = js.Conn().Flush()
		}
		if err != nil {
			t.Fatal(err)
		}
		subscriber := listenMQTT(t, s.MQTTAddr(), "2a")
		c := mqtttest.Login(t, s.MQTTAddr(), named(kept5, "device"))
		c.Publish(packet.Publish{Topic: []byte("a"), Payload: []byte("old"), QoS: 2, ID: 1}).Want("PUBREC 1")
		if err := <-copied; err != nil {
			t.Fatal(err)
		}
		c.Ack(packet.PUBREL, 1).Want("PUBCOMP 1")
		c.Publish(packet.Publish{Topic: []byte("a"), Payload: []byte("new"), QoS: 2, ID: 1}).Want("PUBREC 1").Close()
		wantPresent(t, s, named(kept5, "device"), true).Ack(packet.PUBREL, 1).Want("PUBCOMP 1")
		subscriber.want("old", "new")
	})
}

// A replica that is behind may have a record by which the session has expired, although the client
// has resumed it since. The session's messages must not be deleted for that.
func TestReplicaHasExpiredSession(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var isBehind atomic.Bool
		s, js := startBehind(t, func(request string, body []byte) (string, []byte) {
			if request == "DIRECT.GET.$MQTT_sess" && isBehind.Swap(false) {
				request = "DIRECT.GET.behind"
			}
			return request, body
		})
		device := named(kept5, "device")
		mqtttest.Login(t, s.MQTTAddr(), device).Subscribe(1, "1a").Want("SUBACK 1 [1]").Disconnect()
		time.Sleep(time.Second)
		sessions, err := js.Stream(t.Context(), "$MQTT_sess")
		if err != nil {
			t.Fatal(err)
		}
		record, err := sessions.GetLastMsgForSubject(t.Context(), "$MQTT.sess.>")
		if err != nil {
			t.Fatal(err)
		}
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "behind", Subjects: []string{"behind.>"}, AllowDirect: true,
			SubjectTransform: &jetstream.SubjectTransformConfig{Source: "behind.>", Destination: ">"},
		})
		if err == nil {
			_, err = js.Publish(t.Context(), "behind."+record.Subject, record.Data)
		}
		if err != nil {
			t.Fatal(err)
		}
		c := wantPresent(t, s, device, true)
		time.Sleep(1001 * time.Second) // the session's expiry
		c.Disconnect()
		mqtttest.Login(t, s.MQTTAddr(), clean).Pub("a", "x", 1).Want("PUBACK 1")
		isBehind.Store(true)
		wantMessage(t, wantPresent(t, s, device, true), `a "x" q1`)
	})
}

// startBehind starts a server that simulates replicas that are behind. The function change rewrites
// each request from MQTT to JetStream, or returns "" to lose it.
func startBehind(t *testing.T, change func(request string, body []byte) (string, []byte)) (*mqttServer, jetstream.JetStream) {
	t.Helper()
	s := startMQTTConfig(t, fmt.Sprintf(`jetstream { store_dir: %q }, mqtt { listen: "127.0.0.1:-1", js_domain: behind }`, t.TempDir()))
	js := s.connect()
	t.Cleanup(js.Conn().Close)
	t.Cleanup(func() { s.Shutdown() }) // before the connection closes, as shutdown needs its answers
	nc := js.Conn()
	_, err := nc.Subscribe("$JS.behind.API.>", func(m *nats.Msg) {
		request, body := change(strings.TrimPrefix(m.Subject, "$JS.behind.API."), m.Data)
		if request != "" {
			_ = nc.PublishRequest("$JS.API."+request, m.Reply, body)
		}
	})
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	return s, js
}
