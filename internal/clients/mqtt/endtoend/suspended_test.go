package endtoend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
)

// Devices leave a suspended server and connect to another server. When the suspended server
// resumes, it publishes only the will of the device that has not reconnected.
func TestServerWasSuspended(t *testing.T) {
	// The devices leave either at once or after the other servers have closed their links to the
	// suspended server.
	for _, before := range []time.Duration{0, 20 * time.Second} {
		for _, after := range []time.Duration{0, 2 * time.Second, time.Minute} {
			virtualtest.Case(t, fmt.Sprintf("%v before they leave, %v after", before, after), func(t *testing.T) {
				suspendServerOfDevices(t, before, after)
			})
		}
	}
}

func suspendServerOfDevices(t *testing.T, before, after time.Duration) {
	cluster := startCluster(t)
	listener := mqtttest.Login(t, cluster.Servers[1].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
	device := func(i int) mqtttest.Connect {
		name := fmt.Sprint("device", i)
		return mqtttest.Connect{ID: name, Clean: i%2 == 0, Will: &packet.Will{Topic: "state/" + name, Payload: []byte("offline"), Retain: true}}
	}
	const count = 10
	var all []*mqtttest.Client
	for i := range count + 1 {
		all = append(all, mqtttest.Login(t, cluster.Servers[0].MQTTAddr(), device(i)))
	}
	suspended := cluster.Host(0).Clock()
	suspended.Suspend()
	defer suspended.Resume() // otherwise the server cannot shut down if the test fails
	time.Sleep(before)
	for i, c := range all {
		c.Close()
		if i < count {
			back := mqtttest.Login(t, cluster.Servers[1+i%2].MQTTAddr(), device(i))
			back.Publish(packet.Publish{Topic: []byte("state/" + device(i).ID), Payload: []byte("online"), Retain: true, QoS: 1, ID: 1}).Want("PUBACK 1")
			listener.Want(fmt.Sprintf(`PUBLISH state/device%d "online" q0`, i))
		}
	}
	time.Sleep(after)
	suspended.Resume()
	listener.Want(fmt.Sprintf(`PUBLISH state/device%d "offline" q0`, count))
	time.Sleep(15 * time.Second) // longer than a will waits for the other servers
	listener.Ping().Want("PINGRESP")
	late := mqtttest.Login(t, cluster.Servers[0].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
	for range count + 1 {
		if got := late.Next(); !strings.HasPrefix(got, "PUBLISH state/") || strings.Contains(got, "offline") != strings.Contains(got, fmt.Sprint("device", count)) {
			t.Error(got)
		}
	}
}

func deviceWithWill(clean bool) mqtttest.Connect {
	return mqtttest.Connect{ID: "device", Clean: clean, Will: &packet.Will{Topic: "state", Payload: []byte("offline")}}
}

// A server is suspended after it has asked whether a device is back, while the answers are on their
// way. They are outdated when it reads them.
func TestServerIsSuspendedWhileItAsks(t *testing.T) {
	for step := range 12 {
		virtualtest.Case(t, fmt.Sprint(step), func(t *testing.T) {
			c, device := startCluster(t), deviceWithWill(step%2 == 0)
			listener := mqtttest.Login(t, c.Servers[1].MQTTAddr(), clean).Subscribe(1, "0state").Want("SUBACK 1 [0]")
			old := mqtttest.Login(t, c.Servers[0].MQTTAddr(), device)
			for _, other := range []int{1, 2} {
				virtualtest.Network(t).SetDelay(c.Host(other).Name(), c.Host(0).Name(), 40*time.Millisecond)
			}
			old.Close()
			time.Sleep(time.Duration(step) * 10 * time.Millisecond)
			suspended := c.Host(0).Clock()
			suspended.Suspend()
			defer suspended.Resume()
			mqtttest.Login(t, c.Servers[1].MQTTAddr(), device).Pub("state", "online", 0)
			if listener.Next() == `PUBLISH state "offline" q0` { // from before the suspension
				listener.Want(`PUBLISH state "online" q0`)
			}
			suspended.Resume()
			time.Sleep(30 * time.Second)
			listener.Ping().Want("PINGRESP")
		})
	}
}

// A device moves between two servers that cannot reach each other. Only its session tells the first
// server so.
func TestDeviceMovesAcrossBrokenRoute(t *testing.T) {
	for _, isClean := range []bool{true, false} {
		virtualtest.Case(t, fmt.Sprint("clean: ", isClean), func(t *testing.T) {
			c, device := startCluster(t), deviceWithWill(isClean)
			listener := mqtttest.Login(t, c.Servers[2].MQTTAddr(), clean).Subscribe(1, "0state").Want("SUBACK 1 [0]")
			mqtttest.Login(t, c.Servers[1].MQTTAddr(), clean)
			old := mqtttest.Login(t, c.Servers[0].MQTTAddr(), device)
			virtualtest.Network(t).SetCut(c.Host(0).Name(), c.Host(1).Name(), true)
			virtualtest.Network(t).SetCut(c.Host(1).Name(), c.Host(0).Name(), true)
			time.Sleep(time.Minute)
			next := mqtttest.Login(t, c.Servers[1].MQTTAddr(), device)
			old.Close()
			time.Sleep(time.Minute)
			listener.Ping().Want("PINGRESP")
			next.Close()
			time.Sleep(15 * time.Second)
			listener.Want(`PUBLISH state "offline" q0`)
		})
	}
}

// A device gives up several attempts to connect to a suspended server, which then reads them in any
// order. None ends the device's last connection.
func TestAbandonedConnectEndsNoConnection(t *testing.T) {
	for last := range 2 {
		virtualtest.Case(t, fmt.Sprint("the last attempt goes to server ", last), func(t *testing.T) {
			c := startCluster(t)
			for _, s := range c.Servers {
				mqtttest.Login(t, s.MQTTAddr(), clean)
			}
			suspended := c.Host(0).Clock()
			suspended.Suspend()
			defer suspended.Resume()
			for range 3 {
				mqtttest.Dial(t, c.Servers[0].MQTTAddr()).Connect(deviceWithWill(true)).Close()
			}
			live := mqtttest.Dial(t, c.Servers[last].MQTTAddr()).Connect(deviceWithWill(true))
			time.Sleep(time.Second)
			suspended.Resume()
			time.Sleep(30 * time.Second)
			live.Ping().Want("CONNACK 0", "PINGRESP")
		})
	}
}
