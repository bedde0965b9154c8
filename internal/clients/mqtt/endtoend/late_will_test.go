package endtoend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// twoEdges is a cluster of two servers, n2 and n3, whose MQTT clients use the JetStream of the hub
// n1. So one of them can be slow to reach JetStream while they answer each other at once.
type twoEdges struct {
	*servertest.Cluster
	t *testing.T
}

func startTwoEdges(t *testing.T) *twoEdges {
	t.Helper()
	return startEdges(t, 2)
}

// startEdges is startTwoEdges for a cluster of n servers.
func startEdges(t *testing.T, n int) *twoEdges {
	t.Helper()
	at := virtualtest.FreeAddresses(t, n+1)
	configs := []string{fmt.Sprintf(`listen: "127.0.0.1:-1", server_name: hub, jetstream { store_dir: %q, domain: hub }
		leafnodes { listen: %q }`, t.TempDir(), at[0])}
	for i := 1; i <= n; i++ {
		configs = append(configs, fmt.Sprintf(`listen: "127.0.0.1:-1", server_name: edge%d
			mqtt { listen: "127.0.0.1:-1", js_domain: hub, stream_replicas: 1 }
			cluster { name: edges, listen: %q, routes: ["nats://%s", "nats://%s"] }
			leafnodes { remotes: [{url: "nats-leaf://%s"}] }`, i, at[i], at[1], at[2], at[0]))
	}
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, n+1), Configs: configs}
	c.StartAll()
	time.Sleep(time.Minute)
	for _, s := range c.Servers[1:] {
		mqtttest.Login(t, s.MQTTAddr(), clean).Disconnect()
	}
	return &twoEdges{c, t}
}

var online = packet.Publish{Topic: []byte("state/0"), Payload: []byte("online"), QoS: 1, ID: 1, Retain: true}

// connect connects the device to a server, where it reports that it is online.
func (e *twoEdges) connect(at int) *mqtttest.Client {
	e.t.Helper()
	c := connectDevice(e.t, e.Servers[at].MQTTAddr(), 0)
	if got := c.Next(); !strings.HasPrefix(got, "CONNACK 0") {
		e.t.Fatal(got)
	}
	return c.Publish(online).Want("PUBACK 1")
}

// wantState mends the lines, and checks the device's retained state when all is calm.
func (e *twoEdges) wantState(state string) {
	e.t.Helper()
	time.Sleep(time.Minute)
	network := virtualtest.Network(e.t)
	network.Heal()
	network.SetLine("n1", "n2", virtual.Line{})
	network.SetLine("n1", "n3", virtual.Line{})
	time.Sleep(time.Minute)
	wantStates(e.t, e.Servers[2].MQTTAddr(), 1, state)
}

// A device returns while its former server waits for JetStream, at any step of the connection's
// end. The will does not replace the device's message, and is published if the device stays away.
func TestWillOfSlowServer(t *testing.T) {
	for _, returnsTo := range []int{1, 2} {
		for after := 500 * time.Millisecond; after < 9*time.Second; after += time.Second {
			virtualtest.Case(t, fmt.Sprintf("returns to server %d after %v", returnsTo, after), func(t *testing.T) {
				e := startTwoEdges(t)
				old := e.connect(1)
				virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: 1400 * time.Millisecond})
				old.Close()
				time.Sleep(after)
				e.connect(returnsTo)
				e.wantState("online")
			})
		}
	}
	virtualtest.Case(t, "stays away", func(t *testing.T) {
		e := startTwoEdges(t)
		old := e.connect(1)
		virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: 1400 * time.Millisecond})
		old.Close()
		e.wantState("offline")
	})
}

// The device's next connection has stopped waiting for the will, and is still being opened when the
// former server decides. The will is published only if that connection is refused.
func TestWillAwaitsOutcomeOfNextConnection(t *testing.T) {
	for state, delay := range map[string]time.Duration{"online": 700 * time.Millisecond, "offline": 3 * time.Second} {
		virtualtest.Case(t, state, func(t *testing.T) {
			e := startTwoEdges(t)
			e.connect(1)
			watcher := mqtttest.Login(t, e.Servers[2].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
			watcher.Want(`PUBLISH state/0 "online" q0 retain`)
			virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: 1400 * time.Millisecond})
			virtualtest.Network(t).SetLine("n1", "n3", virtual.Line{Delay: delay})
			if state == "online" {
				e.connect(2)
			} else {
				connectDevice(t, e.Servers[2].MQTTAddr(), 0).Want("CONNACK 3")
			}
			watcher.Want(fmt.Sprintf("PUBLISH state/0 %q q0", state))
			e.wantState(state)
		})
	}
}

// A device returns to another server while its will is on the way to JetStream.
func TestNextConnectionAwaitsWillUnderWay(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startTwoEdges(t)
		watcher := mqtttest.Login(t, e.Servers[2].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
		old := e.connect(1)
		virtualtest.Network(t).SetLine("n1", "n2", farLine)
		old.Close()
		watcher.Want(`PUBLISH state/0 "online" q0`, `PUBLISH state/0 "offline" q0`)
		e.connect(2)
		e.wantState("online")
	})
}

// Devices move between two servers while the third is suspended. Each will comes first, and the
// devices wait for no server but the suspended one.
func TestDevicesMoveWhileThirdServerHangs(t *testing.T) {
	for _, how := range []string{"takeover", "close"} {
		virtualtest.Case(t, how, func(t *testing.T) {
			e := startEdges(t, 3)
			watcher := mqtttest.Login(t, e.Servers[2].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
			var devices []*mqtttest.Client
			for i := range 4 {
				devices = append(devices, connectDevice(t, e.Servers[1].MQTTAddr(), i).Want("CONNACK 0"))
			}
			suspended := e.Host(3).Clock()
			suspended.Suspend()
			defer suspended.Resume()
			for i, old := range devices {
				if how == "close" {
					old.Close()
				}
				began := time.Now()
				connectDevice(t, e.Servers[2].MQTTAddr(), i).Want("CONNACK 0 present")
				if took := time.Since(began); took > 2500*time.Millisecond {
					t.Errorf("device %d has waited for %v", i, took)
				}
				watcher.Ping().Want(fmt.Sprintf(`PUBLISH state/%d "offline" q0`, i), "PINGRESP")
			}
		})
	}
}

// A device moves to a server that its former one can no longer reach. The silence of the new server
// does not release the will.
func TestSilentNextServerKeepsWillBack(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startTwoEdges(t)
		e.connect(1)
		virtualtest.Network(t).SetCut("n2", "n3", true)
		e.connect(2)
		e.wantState("online")
	})
}

// The will of a device that moves between distant servers comes before its next message.
func TestDeviceMovesBetweenDistantServers(t *testing.T) {
	for _, how := range []string{"takeover", "close"} {
		virtualtest.Case(t, how, func(t *testing.T) {
			e := startTwoEdges(t)
			watcher := mqtttest.Login(t, e.Servers[2].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
			old := e.connect(1)
			watcher.Want(`PUBLISH state/0 "online" q0`)
			virtualtest.Network(t).SetLine("n2", "n3", virtual.Line{Delay: 600 * time.Millisecond})
			if how == "close" {
				old.Close()
			}
			e.connect(2)
			watcher.Want(`PUBLISH state/0 "offline" q0`, `PUBLISH state/0 "online" q0`)
			e.wantState("online")
		})
	}
}

// A server is suspended when the next connection has promised to wait for the will. The promise is
// over when the server reads it.
func TestServerIsSuspendedBeforeLastWord(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startTwoEdges(t)
		e.connect(1)
		virtualtest.Network(t).SetLine("n2", "n3", virtual.Line{Delay: 100 * time.Millisecond})
		next := connectDevice(t, e.Servers[2].MQTTAddr(), 0)
		time.Sleep(250 * time.Millisecond)
		suspended := e.Host(1).Clock()
		suspended.Suspend()
		defer suspended.Resume()
		next.Want("CONNACK 0 present").Publish(online).Want("PUBACK 1")
		suspended.Resume()
		e.wantState("online")
	})
}

// The line to JetStream stalls just as the will is sent, for longer than the device's next
// connection waits.
func TestWillOnAStalledLine(t *testing.T) {
	for state, returns := range map[string]bool{"online": true, "offline": false} {
		virtualtest.Case(t, state, func(t *testing.T) {
			e := startTwoEdges(t)
			old := e.connect(1)
			virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: 20 * time.Second})
			watcher := mqtttest.Login(t, e.Servers[2].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
			watcher.Want(`PUBLISH state/0 "online" q0 retain`)
			old.Close()
			if got := watcher.NextWithin(time.Minute); got != `PUBLISH state/0 "offline" q0` {
				t.Fatalf("the watcher gets %s", got)
			}
			if returns {
				e.connect(2)
			}
			e.wantState(state)
		})
	}
}

func TestWillReplacesTheMessageOfAnotherClient(t *testing.T) {
	for how, end := range map[string]func(*mqtttest.Client){
		"close":          (*mqtttest.Client).Close,
		"protocol error": func(c *mqtttest.Client) { c.Write([]byte{0, 0}) },
	} {
		virtualtest.Case(t, how, func(t *testing.T) {
			e := startTwoEdges(t)
			device := e.connect(1)
			mqtttest.Login(t, e.Servers[2].MQTTAddr(), clean).Publish(online).Want("PUBACK 1")
			end(device)
			e.wantState("offline")
		})
	}
}
