package endtoend

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
)

const willDelay = 20 * time.Second

func deviceWithDelayedWill() mqtttest.Connect {
	device := named(kept5, "device")
	delay := packet.Properties{{ID: packet.WillDelay, Number: uint32(willDelay / time.Second)}}
	device.Will = &packet.Will{Topic: "state", Payload: []byte("offline"), Properties: delay}
	return device
}

// watchState subscribes to the topic of the will.
func watchState(t *testing.T, s *mqttServer) *mqtttest.Client {
	return mqtttest.Login(t, s.MQTTAddr(), clean).Subscribe(1, "0state").Want("SUBACK 1 [0]")
}

// setSessionsDeaf makes $MQTT_sess take no writes, or take them again. It still answers reads, as a
// replica without a leader does.
func (s *mqttServer) setSessionsDeaf(isDeaf bool) {
	s.t.Helper()
	cfg := s.stream("$MQTT_sess").Config
	cfg.Subjects = []string{"$MQTT.sess.>"}
	if isDeaf {
		cfg.Subjects = []string{"nothing"}
	}
	js := s.connect()
	defer js.Conn().Close()
	if _, err := js.UpdateStream(s.t.Context(), cfg); err != nil {
		s.t.Fatal(err)
	}
}

// A will with a delay is published once, when JetStream works again. A server that cannot claim the
// will does not publish it, as the device may be back elsewhere.
func TestDelayedWillOutlastsOutage(t *testing.T) {
	for _, when := range []string{"the device leaves", "the will is due"} {
		virtualtest.Case(t, when, func(t *testing.T) {
			s := startMQTT(t)
			watcher := watchState(t, s)
			c := mqtttest.Login(t, s.MQTTAddr(), deviceWithDelayedWill())
			if when != "the device leaves" {
				c.Close()
				time.Sleep(time.Second)
			}
			s.setSessionsDeaf(true)
			c.Close()
			time.Sleep(3 * willDelay)
			watcher.Ping().Want("PINGRESP")
			s.setSessionsDeaf(false)
			time.Sleep(willDelay)
			watcher.Ping().Want(`PUBLISH state "offline" q0`, "PINGRESP")
		})
	}
}

// A CONNECT that is refused does not cancel the will.
func TestRefusedConnectKeepsDelayedWill(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var isDown atomic.Bool
		s := startLosing(t, "DIRECT.GET.$MQTT_sess", &isDown)
		watcher := watchState(t, s)
		mqtttest.Login(t, s.MQTTAddr(), deviceWithDelayedWill()).Close()
		time.Sleep(time.Second)
		isDown.Store(true)
		if got := mqtttest.Dial(t, s.MQTTAddr()).Connect(deviceWithDelayedWill()).Next(); !strings.HasPrefix(got, "CONNACK 136") {
			t.Fatalf("got %s, want a refusal", got)
		}
		time.Sleep(willDelay)
		watcher.Ping().Want(`PUBLISH state "offline" q0`, "PINGRESP")
	})
}

// A device returns just before its will is due, and JetStream is slow to open its session.
func TestDelayedWillAwaitsSlowConnect(t *testing.T) {
	for _, returnsTo := range []int{1, 2} {
		virtualtest.Case(t, []string{1: "same server", 2: "other server"}[returnsTo], func(t *testing.T) {
			e := startTwoEdges(t)
			watcher := mqtttest.Login(t, e.Servers[1].MQTTAddr(), clean).Subscribe(1, "0state").Want("SUBACK 1 [0]")
			mqtttest.Login(t, e.Servers[1].MQTTAddr(), deviceWithDelayedWill()).Close()
			time.Sleep(willDelay - 100*time.Millisecond)
			virtualtest.Network(t).SetLine("n1", e.Host(returnsTo).Name(), virtual.Line{Delay: time.Second})
			mqtttest.Login(t, e.Servers[returnsTo].MQTTAddr(), deviceWithDelayedWill())
			time.Sleep(time.Minute)
			watcher.Ping().Want("PINGRESP")
		})
	}
}

// The will of a device that has sent DISCONNECT is deleted when JetStream answers again. Otherwise
// the server would publish it after its restart.
func TestDiscardedWillIsDeletedLater(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var isDown atomic.Bool
		s := startLosing(t, "STREAM.MSG.DELETE.$MQTT_sess", &isDown)
		c := mqtttest.Login(t, s.MQTTAddr(), deviceWithDelayedWill())
		isDown.Store(true)
		c.Disconnect()
		time.Sleep(3 * apiTimeout)
		isDown.Store(false)
		time.Sleep(3 * apiTimeout)
		if n := s.stream("$MQTT_sess").State.Msgs; n != 1 {
			t.Errorf("%d messages are stored, want only the session", n)
		}
	})
}

// startLosing starts a server whose JetStream gives no answer to the requests that begin with
// prefix, while isDown is set.
func startLosing(t *testing.T, prefix string, isDown *atomic.Bool) *mqttServer {
	t.Helper()
	s, _ := startBehind(t, func(request string, body []byte) (string, []byte) {
		if isDown.Load() && strings.HasPrefix(request, prefix) {
			return "", nil
		}
		return request, body
	})
	return s
}

// A device returns while its former server, which has just claimed the will, is suspended.
func TestDeviceReturnsWhileWillIsClaimed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startTwoEdges(t)
		watcher := mqtttest.Login(t, e.Servers[2].MQTTAddr(), clean).Subscribe(1, "0state").Want("SUBACK 1 [0]")
		mqtttest.Login(t, e.Servers[1].MQTTAddr(), deviceWithDelayedWill()).Close()
		time.Sleep(willDelay - time.Second)
		virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: 200 * time.Millisecond})
		time.Sleep(1100 * time.Millisecond)
		suspended := e.Host(1).Clock()
		suspended.Suspend()
		defer suspended.Resume()
		mqtttest.Login(t, e.Servers[2].MQTTAddr(), deviceWithDelayedWill())
		suspended.Resume()
		time.Sleep(time.Minute)
		watcher.Ping().Want("PINGRESP")
	})
}

// A device whose will cannot be deleted is refused, or the will would follow its connection.
func TestConnectIsRefusedWhileWillIsStored(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var isDown atomic.Bool
		s := startLosing(t, "STREAM.MSG.DELETE.$MQTT_sess", &isDown)
		watcher := watchState(t, s)
		mqtttest.Login(t, s.MQTTAddr(), deviceWithDelayedWill()).Close()
		time.Sleep(time.Second)
		isDown.Store(true)
		if got := mqtttest.Dial(t, s.MQTTAddr()).Connect(named(kept5, "device")).Next(); !strings.HasPrefix(got, "CONNACK 136") {
			t.Fatalf("got %s, want a refusal", got)
		}
		time.Sleep(willDelay)
		watcher.Ping().Want(`PUBLISH state "offline" q0`, "PINGRESP")
	})
}
