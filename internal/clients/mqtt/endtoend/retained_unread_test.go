package endtoend

import (
	"encoding/json"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// A client whose retained messages cannot be read loses its connection after the SUBACK, and gets
// them when it subscribes again or resumes its session.
func TestUnreadRetainedMessagesEndTheConnection(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		retain(t, s, []string{"r/0"}, 1, always(1))
		nc := servertest.Connect(t, s.Server, "")
		allowReads := func(allow bool) {
			t.Helper()
			var info api.StreamInfo
			m, err := nc.Request("$JS.API.STREAM.INFO.$MQTT_rmsgs", nil, basetest.Patience)
			if err != nil || json.Unmarshal(m.Data, &info) != nil {
				t.Fatal(err)
			}
			info.Config.AllowDirect = allow
			body, _ := json.Marshal(info.Config)
			if _, err := nc.Request("$JS.API.STREAM.UPDATE.$MQTT_rmsgs", body, basetest.Patience); err != nil {
				t.Fatal(err)
			}
		}
		c := mqtttest.Login(t, s.MQTTAddr(), clean)
		device := named(kept, "device")
		resumed := mqtttest.Login(t, s.MQTTAddr(), device)
		allowReads(false)
		resumed.Subscribe(1, "1r/#").Want("SUBACK 1 [1]", "closed")
		c.Subscribe(1, "0r/#").Want("SUBACK 1 [0]", "closed")
		allowReads(true)
		if got := nextTopic(t, wantPresent(t, s, device, true)); got != "r/0" {
			t.Errorf("the resumed session gets %s", got)
		}
		c = mqtttest.Login(t, s.MQTTAddr(), clean)
		c.Subscribe(1, "0r/#").Want("SUBACK 1 [0]")
		if nextTopic(t, c) != "r/0" {
			t.Error("another message has arrived")
		}
	})
}
