package endtoend

import (
	"strings"
	"testing"
	"time"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
)

// failSubscribe cuts the first edge's line after a device's SUBSCRIBE was stored, and before its
// consumer is made. What the edge sends meanwhile arrives after mend.
func failSubscribe(t *testing.T, e *twoEdges, filter string) (device *mqtttest.Client, mend func()) {
	t.Helper()
	network := virtualtest.Network(t)
	device = mqtttest.Login(t, e.Servers[1].MQTTAddr(), named(kept, "device"))
	time.Sleep(time.Second)
	network.SetLine("n1", "n2", virtual.Line{Delay: 200 * time.Millisecond})
	device.Subscribe(1, "1"+filter)
	time.Sleep(300 * time.Millisecond)
	network.SetCut("n2", "n1", true)
	device.Want("SUBACK 1 [128]")
	return device, func() {
		network.SetCut("n2", "n1", false)
		time.Sleep(time.Minute)
	}
}

func TestFailedSubscribeLeavesTheNextConnectionItsConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startTwoEdges(t)
		first, mend := failSubscribe(t, e, "cmd")
		first.Close()
		addr := e.Servers[2].MQTTAddr()
		second := mqtttest.Login(t, addr, named(kept, "device")).Subscribe(1, "1cmd").Want("SUBACK 1 [1]")
		mend()
		mqtttest.Login(t, addr, clean).Pub("cmd", "go", 1).Want("PUBACK 1")
		if got := second.NextWithin(time.Minute); !strings.HasPrefix(got, "PUBLISH cmd") {
			t.Errorf("got %s, want the message", got)
		}
	})
}

func TestFailedSubscribeLeavesNoConsumerBehind(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startTwoEdges(t)
		_, mend := failSubscribe(t, e, "cmd")
		mend()
		mqtttest.Login(t, e.Servers[1].MQTTAddr(), clean).Pub("cmd", "go", 1).Want("PUBACK 1")
		_, js := e.Connect(0)
		s, err := js.Stream(t.Context(), "$MQTT_msgs")
		if err != nil {
			t.Fatal(err)
		}
		if n := s.CachedInfo().State.Msgs; n > 0 {
			t.Errorf("%d messages are kept for the refused filter", n)
		}
	})
}

func TestFailedSubscribeLeavesAGroupItsConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startTwoEdges(t)
		addr := e.Servers[2].MQTTAddr()
		member := mqtttest.Login(t, addr, named(kept, "member")).Subscribe(1, "1$share/g/cmd").Want("SUBACK 1 [1]")
		_, mend := failSubscribe(t, e, "$share/g/cmd")
		mend()
		mqtttest.Login(t, addr, clean).Pub("cmd", "go", 1).Want("PUBACK 1")
		if got := member.NextWithin(time.Minute); !strings.HasPrefix(got, "PUBLISH cmd") {
			t.Errorf("got %s, want the message", got)
		}
	})
}
