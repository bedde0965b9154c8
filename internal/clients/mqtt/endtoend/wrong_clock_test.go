package endtoend

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// A device moves between a server whose clock is wrong by two hours and another server. It keeps
// its session of one hour, and gets the messages that expire in ten minutes.
func TestServerWithWrongClock(t *testing.T) {
	for _, ahead := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		virtualtest.Case(t, fmt.Sprint(ahead), func(t *testing.T) {
			cluster := startCluster(t)
			cluster.Host(0).Clock().SetAhead(ahead)
			basetest.Until(t, "the server knows that its clock is wrong", cluster.Servers[0].Node().Services().Clocks.IsWrong)
			wrong, right := cluster.Servers[0].MQTTAddr(), cluster.Servers[1].MQTTAddr()
			device := mqtttest.Connect{ID: "device", V5: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 3600}}}
			c := mqtttest.Login(t, right, device).Subscribe(1, "1orders").Want("SUBACK 1 [1]")
			publisher := mqtttest.Login(t, right, mqtttest.Connect{ID: "publisher", V5: true, Clean: true})
			for i, to := range []net.Addr{wrong, right} {
				c.Disconnect()
				time.Sleep(time.Second) // the server stores when the device left
				publisher.Publish(packet.Publish{
					Topic: []byte("orders"), Payload: []byte("open"), QoS: 1, ID: 1, Properties: packet.Properties{{ID: packet.MessageExpiry, Number: 600}},
				}).Want("PUBACK 1")
				time.Sleep(5500 * time.Millisecond)
				c = mqtttest.Dial(t, to).Connect(device)
				if got := c.Next(); !strings.HasPrefix(got, "CONNACK 0 present") {
					t.Fatalf("move %d: %s", i, got)
				}
				var id uint16
				got := c.Next()
				if _, err := fmt.Sscanf(got, `PUBLISH orders "open" q1 id=%d`, &id); err != nil || !strings.Contains(got, "595") {
					t.Fatalf("move %d: %s, want a message with 595 seconds left", i, got)
				}
				c.Ack(packet.PUBACK, id).Ping().Want("PINGRESP")
			}
		})
	}
}
