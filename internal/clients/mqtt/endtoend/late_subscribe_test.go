package endtoend

import (
	"strings"
	"testing"
	"time"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
)

// A line stalls after a SUBSCRIBE was stored, and before its consumer is made. The device moves to
// another server. What the first server has sent meanwhile arrives after that.
func TestFailedSubscribeLeavesTheNextConnectionItsConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e, network := startTwoEdges(t), virtualtest.Network(t)
		first := mqtttest.Login(t, e.Servers[1].MQTTAddr(), named(kept, "device"))
		network.SetLine("n1", "n2", virtual.Line{Delay: 200 * time.Millisecond})
		first.Subscribe(1, "1cmd")
		time.Sleep(300 * time.Millisecond)
		network.SetCut("n2", "n1", true)
		if got := first.Next(); got == "SUBACK 1 [1]" {
			t.Fatal("the consumer was made before the line stalled")
		}
		first.Close()

		addr := e.Servers[2].MQTTAddr()
		second := mqtttest.Login(t, addr, named(kept, "device")).Subscribe(1, "1cmd").Want("SUBACK 1 [1]")
		network.SetCut("n2", "n1", false)
		time.Sleep(time.Minute)
		mqtttest.Login(t, addr, clean).Pub("cmd", "go", 1).Want("PUBACK 1")
		if got := second.NextWithin(time.Minute); !strings.HasPrefix(got, "PUBLISH cmd") {
			t.Errorf("got %s, want the message", got)
		}
	})
}
