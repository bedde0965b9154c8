package endtoend

import (
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

const sharedJobs = "1$share/g/jobs"

func joinJobs(t *testing.T, s *mqttServer, session mqtttest.Connect, id string) *mqtttest.Client {
	t.Helper()
	return mqtttest.Login(t, s.MQTTAddr(), named(session, id)).Subscribe(1, sharedJobs).Want("SUBACK 1 [1]")
}

// A member with a kept session is away for longer than a day, while others come and go.
func TestSharedGroupWaitsForAKeptSession(t *testing.T) {
	basetest.Slow(t)
	forAWeek := mqtttest.Connect{V5: true, Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 7 * 24 * 3600}}}
	for name, session := range map[string]mqtttest.Connect{"for ever": kept, "for a week": forAWeek} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startMQTT(t)
			joinJobs(t, s, clean, "earlier").Disconnect()
			joinJobs(t, s, session, "worker").Disconnect()
			joinJobs(t, s, clean, "later").Disconnect()
			joinJobs(t, s, kept, "retired").Unsubscribe(2, sharedJobs[1:]).Want("UNSUBACK 2 []").Disconnect()
			time.Sleep(time.Second)
			mqtttest.Login(t, s.MQTTAddr(), clean).Pub("jobs", "x", 1).Want("PUBACK 1").Disconnect()
			time.Sleep(25 * time.Hour)
			back := mqtttest.Dial(t, s.MQTTAddr()).Connect(named(session, "worker"))
			back.Next()
			if got := back.Next(); !strings.HasPrefix(got, `PUBLISH jobs "x"`) {
				t.Errorf("the worker gets %s", got)
			}
		})
	}
}

func TestSharedGroupEndsAfterItsLastKeptSession(t *testing.T) {
	basetest.Slow(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		joinJobs(t, s, kept, "one").Disconnect()
		joinJobs(t, s, kept, "two").Unsubscribe(2, sharedJobs[1:]).Want("UNSUBACK 2 []").Disconnect()
		time.Sleep(time.Hour)
		mqtttest.Login(t, s.MQTTAddr(), named(clean, "one")).Pub("jobs", "x", 1).Want("PUBACK 1").Disconnect()
		time.Sleep(25 * time.Hour)
		info := servertest.Request(servertest.Connect(t, s.Server, ""), "$JS.API.STREAM.INFO.$MQTT_msgs")
		if !strings.Contains(info, `"messages":0`) || !strings.Contains(info, `"consumer_count":0`) {
			t.Errorf("the group is left: %s", info)
		}
	})
}
