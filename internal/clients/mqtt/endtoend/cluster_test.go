package endtoend

import (
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/links/websocket"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
)

// A session moves between three servers, and one server then stops. Pending and retained messages
// are available on every server.
func TestMQTTSessionMoves(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCluster(t)
		device := mqtttest.Connect{ID: "device"}
		old := mqtttest.Dial(t, c.Servers[0].MQTTAddr()).Connect(device).Want("CONNACK 0")
		old.Subscribe(1, "1a/#").Want("SUBACK 1 [1]")
		p := mqtttest.Login(t, c.Servers[0].MQTTAddr(), mqtttest.Connect{ID: "p", Clean: true})
		for i := range 4 {
			next := mqtttest.Dial(t, c.Servers[(i+1)%3].MQTTAddr()).Connect(device).Want("CONNACK 0 present")
			old.Want("closed")
			payload := fmt.Sprint(i)
			p.Publish(packet.Publish{Topic: []byte("a/b"), Payload: []byte(payload), QoS: 1, ID: 1, Retain: true}).Want("PUBACK 1")
			next.Ack(packet.PUBACK, wantMessage(t, next, fmt.Sprintf("a/b %q q1", payload))).Ping().Want("PINGRESP")
			reader := mqtttest.Login(t, c.Servers[(i+2)%3].MQTTAddr(), mqtttest.Connect{Clean: true})
			reader.Subscribe(1, "0a/+").Want("SUBACK 1 [0]", fmt.Sprintf("PUBLISH a/b %q q0 retain", payload))
			reader.Disconnect()
			old = next
		}
		old.Close()
		c.Stop(2)
		p.Pub("a/c", "meanwhile", 1).Want("PUBACK 1")
		again := mqtttest.Dial(t, c.Servers[1].MQTTAddr()).Connect(device).Want("CONNACK 0 present")
		// Messages whose acknowledgement was not stored in time arrive first.
		for got := again.Next(); !strings.Contains(got, "meanwhile"); got = again.Next() {
			again.Ack(packet.PUBACK, idIn(t, got))
		}
	})
}

// Only users with the connection type MQTT_WS may use MQTT over WebSocket, and monitoring shows
// them as MQTT clients.
func TestMQTTOverWebSocket(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startListening(t, `websocket { listen: "127.0.0.1:-1", no_tls: true }
		authorization { users [ {user: w, password: p, allowed_connection_types: [MQTT_WS]}, {user: m, password: p, allowed_connection_types: [MQTT]} ] }`)
		for user, want := range map[string]string{"w": "CONNACK 0", "m": "CONNACK 5"} {
			nc := dialMQTTOverWebSocket(t, s)
			mqtttest.On(t, nc).Connect(mqtttest.Connect{ID: "over " + user, Clean: true, User: user, Password: "p"}).Want(want)
		}
		doc, err := s.Monitor().Connz(monitor.ConnzOptions{MQTTClient: "over w"})
		if err != nil || len(doc.Conns) != 1 || doc.Conns[0].Type != "mqtt" || doc.Conns[0].MQTTClient != "over w" {
			t.Errorf("/connz: %+v, %v", doc, err)
		}
		if v := s.Monitor().Varz().MQTT; v.Port == 0 || v.Host != "127.0.0.1" {
			t.Errorf("/varz: %+v", v)
		}
	})
}

func dialMQTTOverWebSocket(t *testing.T, s *server.Server) net.Conn {
	t.Helper()
	nc := virtualtest.Dial(t, s.WebSocketAddr().String())
	client, err := websocket.Client(nc, &url.URL{Scheme: "ws", Host: nc.RemoteAddr().String(), Path: "/mqtt"}, websocket.Wishes{})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// Another server publishes the delayed will of a client whose server has stopped. No will is
// published for a client that had disconnected properly or moved to another server. Clients of
// version 5 are told the address of another server.
func TestMQTTServerGoes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCluster(t)
		listener := mqtttest.Login(t, c.Servers[0].MQTTAddr(), mqtttest.Connect{ID: "listener", Clean: true})
		listener.Subscribe(1, "1will/+").Want("SUBACK 1 [1]")
		device := func(id string) mqtttest.Connect {
			return mqtttest.Connect{
				ID: id, V5: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 1000}},
				Will: &packet.Will{Topic: "will/" + id, Payload: []byte("gone"), QoS: 1, Properties: packet.Properties{{ID: packet.WillDelay, Number: 1}}},
			}
		}
		leaving := c.Servers[2].MQTTAddr()
		connected := mqtttest.Login(t, leaving, device("connected"))
		polite := mqtttest.Login(t, leaving, device("polite"))
		polite.Disconnect()
		moved := device("back")
		moved.Will.Topic = "will/other"
		back := mqtttest.Login(t, leaving, device("back"))
		back.Close()
		mqtttest.Login(t, c.Servers[1].MQTTAddr(), moved)
		c.Stop(2)
		if got := connected.Next(); !strings.HasPrefix(got, "DISCONNECT 0x9c 28=127.0.0.1:") {
			t.Errorf("the client was told %s", got)
		}
		got := listener.Next()
		if !strings.HasPrefix(got, `PUBLISH will/connected "gone" q1`) {
			t.Fatalf("got %s, want the will of the client that was connected", got)
		}
		listener.Ack(packet.PUBACK, idIn(t, got))
		listener.Ping().Want("PINGRESP")
	})
}

// When a device's server stops, subscribers on other servers receive its will. They see the device
// as offline until it connects to another server.
func TestMQTTWillOfStoppedServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCluster(t)
		listener := mqtttest.Login(t, c.Servers[0].MQTTAddr(), mqtttest.Connect{Clean: true})
		listener.Subscribe(1, "0state").Want("SUBACK 1 [0]")
		device := mqtttest.Connect{ID: "device", Clean: true, Will: &packet.Will{Topic: "state", Payload: []byte("offline"), Retain: true}}
		mqtttest.Login(t, c.Servers[2].MQTTAddr(), device)
		c.Stop(2)
		listener.Want(`PUBLISH state "offline" q0`)
		late := mqtttest.Login(t, c.Servers[0].MQTTAddr(), mqtttest.Connect{Clean: true})
		late.Subscribe(1, "0state").Want("SUBACK 1 [0]", `PUBLISH state "offline" q0 retain`)
		back := mqtttest.Login(t, c.Servers[1].MQTTAddr(), device)
		back.Publish(packet.Publish{Topic: []byte("state"), Payload: []byte("online"), Retain: true, QoS: 1, ID: 1}).Want("PUBACK 1")
		listener.Want(`PUBLISH state "online" q0`)
	})
}

// A device's retained will says "offline", and its first message replaces that state. If the device
// loses its link and connects to another server, the will must come before that message, so that
// current and later subscribers see the device as online.
func TestMQTTWillComesBeforeNextConnection(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCluster(t)
		listener := mqtttest.Login(t, c.Servers[2].MQTTAddr(), mqtttest.Connect{Clean: true})
		listener.Subscribe(1, "0state").Want("SUBACK 1 [0]")
		device := mqtttest.Connect{Clean: true, Will: &packet.Will{Topic: "state", Payload: []byte("offline"), Retain: true}}
		for i := range 18 {
			// Each device connects three times, because a fourth connection would be delayed. The
			// previous connection has not noticed that its link is lost.
			device.ID = fmt.Sprint("device", i/3)
			d := mqtttest.Login(t, c.Servers[(i+i/3)%3].MQTTAddr(), device)
			d.Publish(packet.Publish{Topic: []byte("state"), Payload: fmt.Append(nil, i), Retain: true, QoS: 1, ID: 1}).Want("PUBACK 1")
			if i%3 > 0 {
				listener.Want(`PUBLISH state "offline" q0`)
			}
			listener.Want(fmt.Sprintf(`PUBLISH state "%d" q0`, i))
			late := mqtttest.Login(t, c.Servers[(i+i/3+1)%3].MQTTAddr(), mqtttest.Connect{Clean: true})
			late.Subscribe(1, "0state").Want("SUBACK 1 [0]", fmt.Sprintf(`PUBLISH state "%d" q0 retain`, i))
			late.Disconnect()
		}
	})
}

// A device leaves without an ack just as the server of its consumer dies, which has not replicated
// the delivery. The message must come again with DUP.
func TestConsumersServerDiesAsDeviceLeaves(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := startCluster(t)
		device := named(kept, "device")
		mqtttest.Login(t, c.Servers[0].MQTTAddr(), device).Subscribe(1, "1a").Want("SUBACK 1 [1]").Disconnect()
		_, js := c.Connect(0)
		stream, err := js.Stream(t.Context(), "$MQTT_msgs")
		if err != nil {
			t.Fatal(err)
		}
		runner := int((<-stream.ListConsumers(t.Context()).Info()).Cluster.Leader[1] - '1')
		other := c.Servers[(runner+1)%3].MQTTAddr()
		first := mqtttest.Dial(t, other).Connect(device).Want("CONNACK 0 present")
		mqtttest.Login(t, other, clean).Pub("a", "x", 1).Want("PUBACK 1")
		id := wantMessage(t, first, `a "x" q1`)
		virtualtest.Network(t).SetCut(c.Host((runner+1)%3).Name(), c.Host(runner).Name(), true) // loses the nak
		first.Close()
		c.Kill(runner)
		mqtttest.Dial(t, other).Connect(device).Want("CONNACK 0 present", fmt.Sprintf(`PUBLISH a "x" q1 id=%d dup`, id))
	})
}
