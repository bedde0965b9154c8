package endtoend

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// A device resumes its session while JetStream does not say whether its consumer exists. If it was
// deleted, the device must not stay connected without getting messages.
func TestConsumerCannotBeChecked(t *testing.T) {
	for _, isDeleted := range []bool{true, false} {
		virtualtest.Case(t, fmt.Sprint("deleted: ", isDeleted), func(t *testing.T) {
			var isDown atomic.Bool
			s, device := startLosing(t, "CONSUMER.INFO.", &isDown), named(kept, "device")
			mqtttest.Login(t, s.MQTTAddr(), device).Subscribe(1, "1a").Want("SUBACK 1 [1]").Disconnect()
			if isDeleted {
				stream, err := s.connect().Stream(t.Context(), "$MQTT_msgs")
				if err == nil {
					err = stream.DeleteConsumer(t.Context(), <-stream.ConsumerNames(t.Context()).Name())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			isDown.Store(true)
			c := wantPresent(t, s, device, true)
			time.Sleep(time.Minute)
			c.Ping().Want("PINGRESP")
			isDown.Store(false)
			if isDeleted {
				c.Want("closed")
				c = wantPresent(t, s, device, true)
			}
			time.Sleep(time.Minute)
			mqtttest.Login(t, s.MQTTAddr(), clean).Pub("a", "x", 1).Want("PUBACK 1")
			wantMessage(t, c, `a "x" q1`)
		})
	}
}

// The same holds for the consumer that repeats PUBREL, if its creation gets no answer.
func TestConsumerOfReleasesIsNotCreated(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var isDown atomic.Bool
		s, device := startLosing(t, "CONSUMER.CREATE.$MQTT_out", &isDown), named(kept, "device")
		isDown.Store(true)
		c := mqtttest.Login(t, s.MQTTAddr(), device).Subscribe(1, "2a").Want("SUBACK 1 [2]")
		isDown.Store(false)
		c.Want("closed")
		c = wantPresent(t, s, device, true)
		mqtttest.Login(t, s.MQTTAddr(), clean).Pub("a", "x", 2).Want("PUBREC 2").Ack(packet.PUBREL, 2).Want("PUBCOMP 2")
		id := wantMessage(t, c, `a "x" q2`)
		release := fmt.Sprint("PUBREL ", id)
		c.Ack(packet.PUBREC, id).Want(release).Close()
		wantPresent(t, s, device, true).Want(release)
	})
}
