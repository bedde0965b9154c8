package endtoend

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

const apiTimeout = 5 * time.Second

// slowLine makes JetStream as slow as a server that is too small for a fleet. Work itself takes no
// virtual time.
var slowLine = virtual.Line{Rate: 12_000}

// edge is a leaf node whose MQTT clients use the JetStream of a hub, in the accounts a and b.
type edge struct {
	*servertest.Cluster
	t *testing.T
}

func startEdge(t *testing.T, line virtual.Line) *edge {
	t.Helper()
	const accounts = `listen: "127.0.0.1:-1", no_auth_user: a
		accounts { A { %[1]s users: [{user: a, password: p}] }, B { %[1]s users: [{user: b, password: p}] } }
		`
	at := virtualtest.FreeAddresses(t, 1)[0]
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 2), Configs: []string{
		fmt.Sprintf(accounts+`server_name: hub, jetstream { store_dir: %q, domain: hub }
			leafnodes { listen: %q, compression: off }`, "jetstream: on,", t.TempDir(), at),
		fmt.Sprintf(accounts+`server_name: edge, mqtt { listen: "127.0.0.1:-1", js_domain: hub }
			leafnodes { remotes: [{url: "nats-leaf://a:p@%[2]s", account: A}, {url: "nats-leaf://b:p@%[2]s", account: B}] }`, "", at),
	}}
	c.StartAll()
	e := &edge{c, t}
	for _, user := range []string{"a", "b"} { // the first client creates the streams
		mqtttest.Login(t, e.addr(), mqtttest.Connect{Clean: true, User: user, Password: "p"}).Disconnect()
	}
	virtualtest.Network(t).SetLine("n1", "n2", line)
	return e
}

func (e *edge) addr() net.Addr { return e.Servers[1].MQTTAddr() }

// connectDevice sends the CONNECT of a device with a kept session and a retained will.
func connectDevice(t *testing.T, addr net.Addr, i int) *mqtttest.Client {
	will := &packet.Will{Topic: fmt.Sprint("state/", i), Payload: []byte("offline"), QoS: 1, Retain: true}
	return mqtttest.Dial(t, addr).Connect(mqtttest.Connect{ID: fmt.Sprint("device", i), Will: will})
}

// startFleet connects n devices at once. Each subscribes and reports that it is online. A device
// that gets no CONNACK within patience tries again; a refusal fails the test. wait returns the
// devices.
func startFleet(t *testing.T, addr net.Addr, n int, patience time.Duration) (wait func() []*mqtttest.Client) {
	fleet, began := make([]*mqtttest.Client, n), time.Now()
	var all sync.WaitGroup
	for i := range fleet {
		all.Go(func() {
			c := connectDevice(t, addr, i)
			got := c.NextWithin(patience)
			for got == mqtttest.Nothing && time.Since(began) < 3*basetest.Patience {
				c.Close()
				time.Sleep(time.Second + time.Duration(i)*time.Second/time.Duration(n))
				c = connectDevice(t, addr, i)
				got = c.NextWithin(patience)
			}
			online := packet.Publish{Topic: fmt.Append(nil, "state/", i), Payload: []byte("online"), QoS: 1, ID: 1, Retain: true}
			if strings.HasPrefix(got, "CONNACK 0") {
				got = c.Subscribe(1, fmt.Sprint("1cmd/", i)).Next()
			}
			if got == "SUBACK 1 [1]" {
				got = c.Publish(online).Next()
			}
			if got != "PUBACK 1" {
				t.Errorf("device %d got %s", i, got)
			}
			fleet[i] = c
		})
	}
	return func() []*mqtttest.Client {
		t.Helper()
		all.Wait()
		if t.Failed() {
			t.FailNow()
		}
		return fleet
	}
}

// wantStates fails the test unless the retained state of n devices is as given.
func wantStates(t *testing.T, addr net.Addr, n int, state string) {
	t.Helper()
	c := mqtttest.Login(t, addr, clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
	for range n {
		if got := c.Next(); !strings.Contains(got, state) {
			t.Fatalf("got %s, want the state %s", got, state)
		}
	}
	c.Disconnect()
}

// A fleet that is too large for its JetStream gets in without a refusal. Meanwhile a connected
// client stays connected, and a client of another account does not wait for the fleet.
func TestFleetGetsIn(t *testing.T) {
	for _, patience := range []time.Duration{time.Hour, 4 * time.Second} {
		virtualtest.Case(t, fmt.Sprint("devices wait for ", patience), func(t *testing.T) {
			const n = 300
			e := startEdge(t, slowLine)
			resident := mqtttest.Login(t, e.addr(), named(kept, "resident"))
			wait := startFleet(t, e.addr(), n, patience)
			defer wait()
			for i := range 4 {
				time.Sleep(time.Second)
				began := time.Now()
				resident.Subscribe(1, fmt.Sprint("1news/", i)).Want("SUBACK 1 [1]").Pub("a", "x", 1).Want("PUBACK 1")
				between := time.Now()
				mqtttest.Login(t, e.addr(), mqtttest.Connect{ID: "other", User: "b", Password: "p"}).Disconnect()
				if own, other := between.Sub(began), time.Since(between); own > 2*apiTimeout || other > apiTimeout/2 {
					t.Errorf("the connected client waited for %v, and the other account for %v", own, other)
				}
			}
			wait()
			if e.Logged("wait for their turn") == 0 || e.Logged("[ERR]") > 0 {
				t.Error("the log does not say that clients wait, or it has errors")
			}
		})
	}
}

// farLine has the round trip of a satellite link.
var farLine = virtual.Line{Delay: 300 * time.Millisecond}

// loginCrowd connects n devices with clean sessions and retained wills, one after the other.
func loginCrowd(t *testing.T, addr net.Addr, n int) (crowd []*mqtttest.Client) {
	for i := range n {
		will := &packet.Will{Topic: fmt.Sprint("state/", i), Payload: []byte("offline"), QoS: 1, Retain: true}
		crowd = append(crowd, mqtttest.Login(t, addr, mqtttest.Connect{ID: fmt.Sprint("device", i), Clean: true, Will: will}))
	}
	return crowd
}

// subscribeCrowd makes each device ask for a consumer. It returns when the server has read that.
func subscribeCrowd(crowd []*mqtttest.Client) {
	for i, c := range crowd {
		c.Subscribe(1, fmt.Sprint("1cmd/", i))
		time.Sleep(time.Microsecond)
	}
	time.Sleep(time.Millisecond)
}

// When all connections of a fleet end at once, neither the wills nor a stop wait for one device
// after the other. A server that stops accepts no more connections meanwhile.
func TestFleetLeaves(t *testing.T) {
	for _, how := range []string{"cut off", "stop"} {
		virtualtest.Case(t, how, func(t *testing.T) {
			const n = 200
			e := startEdge(t, virtual.Line{})
			fleet := loginCrowd(t, e.addr(), n)
			subscribeCrowd(fleet)
			for _, c := range fleet {
				c.Want("SUBACK 1 [1]")
			}
			watcher := mqtttest.Login(t, e.addr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
			virtualtest.Network(t).SetLine("n1", "n2", farLine)
			began := time.Now()
			if how == "stop" {
				addr := e.addr()
				var stopping sync.WaitGroup
				stopping.Go(e.Servers[1].Shutdown)
				fleet[0].Want("closed")
				if _, err := virtualtest.Dialer(t).Dial("tcp", addr.String()); err == nil {
					t.Error("the server accepts connections while it stops")
				}
				stopping.Wait()
			} else {
				for _, c := range fleet {
					c.Close()
				}
				for range n {
					if got := watcher.Next(); !strings.Contains(got, "offline") {
						t.Fatalf("got %s, want a will", got)
					}
				}
			}
			if took := time.Since(began); took > 6*farLine.Delay {
				t.Errorf("it took %v, which is more than three round trips", took)
			}
			if how == "stop" {
				e.Start(1)
			}
			time.Sleep(time.Minute)
			virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{})
			wantStates(t, e.addr(), n, "offline")
			if e.Logged("does not answer") > 0 {
				t.Error("requests have timed out")
			}
		})
	}
}

// A stop does not wait for the deletion of a clean session's consumer, which expires by itself.
func TestStoppedServerReportsNoTimeout(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startEdge(t, virtual.Line{})
		mqtttest.Login(t, e.addr(), clean).Subscribe(1, "1news").Want("SUBACK 1 [1]")
		virtualtest.Network(t).SetCut("n1", "n2", true)
		e.Stop(1)
		time.Sleep(time.Minute)
		if e.Logged("does not answer") > 0 {
			t.Error("the server has logged a warning after its end")
		}
	})
}

// A fleet that is too large for its JetStream is cut off. Its wills are stored, however late.
func TestFleetLeavesSlowJetStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const n = 300
		e := startEdge(t, virtual.Line{})
		fleet := startFleet(t, e.addr(), n, time.Hour)()
		virtualtest.Network(t).SetLine("n1", "n2", slowLine)
		for _, c := range fleet {
			c.Close()
		}
		time.Sleep(time.Minute)
		virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{})
		wantStates(t, e.addr(), n, "offline")
	})
}

// A client whose packets store nothing does not wait for the turns of others.
func TestFleetDelaysNoPlainSubscription(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startEdge(t, virtual.Line{})
		crowd := loginCrowd(t, e.addr(), 100)
		resident := mqtttest.Login(t, e.addr(), clean)
		virtualtest.Network(t).SetLine("n1", "n2", farLine)
		measure := func() time.Duration {
			began := time.Now()
			resident.Subscribe(1, "0news").Want("SUBACK 1 [0]").Unsubscribe(2, "news").Ping().Next()
			resident.Want("PINGRESP")
			return time.Since(began)
		}
		alone := measure()
		subscribeCrowd(crowd)
		if took := measure(); took > alone+farLine.Delay {
			t.Errorf("the client waited for %v, and for %v without the fleet", took, alone)
		}
	})
}

// A server that stops refuses the waiting clients at once, so that they try another server.
func TestFleetWaitsForNoStoppingServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startEdge(t, virtual.Line{})
		virtualtest.Network(t).SetCut("n1", "n2", true)
		for i := range 50 {
			connectDevice(t, e.addr(), i)
		}
		time.Sleep(100 * time.Millisecond)
		waiting := connectDevice(t, e.addr(), 50)
		time.Sleep(100 * time.Millisecond)
		var stopping sync.WaitGroup
		stopping.Go(e.Servers[1].Shutdown)
		defer stopping.Wait()
		if got := waiting.NextWithin(time.Second); !strings.HasPrefix(got, "CONNACK 3") {
			t.Errorf("got %s, want a refusal", got)
		}
	})
}

// A device moves to another server while its SUBSCRIBE waits for a turn. The old connection ends
// without that turn, so that its will comes before the device is back.
func TestQueuedSubscribeDelaysNoTakeover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const n = 500
		c := startCluster(t)
		crowd := loginCrowd(t, c.Servers[0].MQTTAddr(), n+1)
		watcher := mqtttest.Login(t, c.Servers[0].MQTTAddr(), clean).Subscribe(1, "0state/+").Want("SUBACK 1 [0]")
		mqtttest.Login(t, c.Servers[1].MQTTAddr(), named(clean, "first")).Disconnect()
		for _, pair := range [][2]string{{"n1", "n2"}, {"n1", "n3"}, {"n2", "n3"}} {
			// Behind a longer line, all devices would soon have a turn.
			virtualtest.Network(t).SetLine(pair[0], pair[1], virtual.Line{Delay: 2 * time.Millisecond})
		}
		subscribeCrowd(crowd)
		moved := connectDevice(t, c.Servers[1].MQTTAddr(), n)
		if got := watcher.Next(); !strings.Contains(got, "offline") {
			t.Fatalf("got %s, want the will", got)
		}
		if got := crowd[n-1].NextWithin(time.Millisecond); got != mqtttest.Nothing {
			t.Errorf("the will came after the device ahead in the queue got %s", got)
		}
		moved.Want("CONNACK 0")
	})
}

// The distance of JetStream does not make a fleet queue: the number of turns grows.
func TestFleetFarFromJetStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		e := startEdge(t, virtual.Line{Delay: 100 * time.Millisecond})
		began := time.Now()
		startFleet(t, e.addr(), 1, time.Hour)()
		one := time.Since(began)
		startFleet(t, e.addr(), 500, time.Hour)()
		if all := time.Since(began) - one; all > 4*one {
			t.Errorf("one device takes %v, and the fleet %v", one, all)
		}
	})
}

// A fleet behind a long line takes at most thrice as long as one device, with new sessions and when
// it returns to them. The log does not speak of an overload.
func TestFleetBehindLongLine(t *testing.T) {
	for _, delay := range []time.Duration{farLine.Delay, time.Second} {
		virtualtest.Case(t, fmt.Sprint(delay), func(t *testing.T) {
			e := startEdge(t, virtual.Line{Delay: delay})
			measure := func(n int) time.Duration {
				began := time.Now()
				fleet := startFleet(t, e.addr(), n, time.Hour)()
				took := time.Since(began)
				for _, c := range fleet {
					c.Close()
				}
				time.Sleep(time.Minute)
				return took
			}
			one := measure(1)
			for _, sessions := range []string{"new", "stored"} {
				if all := measure(basetest.Size(400, 1000)); all > 3*one {
					t.Errorf("one device takes %v, and the fleet with %s sessions %v", one, sessions, all)
				}
			}
			if e.Logged("wait for their turn") > 0 {
				t.Error("the log says that JetStream is too slow")
			}
		})
	}
}

// A line that is long and narrow is not flooded: the fleet gets in without a refusal. That holds
// also if the line stalls at first, so that all answers come late and together.
func TestFleetBehindLongNarrowLine(t *testing.T) {
	basetest.Slow(t)
	for _, rate := range []int{slowLine.Rate, 120_000} {
		for _, stall := range []time.Duration{0, 3 * time.Second} {
			virtualtest.Case(t, fmt.Sprint(rate, " after ", stall), func(t *testing.T) {
				e := startEdge(t, virtual.Line{Delay: farLine.Delay, Rate: rate})
				virtualtest.Network(t).Stall("n1", "n2", stall)
				startFleet(t, e.addr(), 300, time.Hour)()
			})
		}
	}
}

// Without JetStream, a fleet is refused about as soon as one device is, so that it tries another
// server. The stop does not wait for one will after the other, and the log sums up.
func TestFleetWithoutJetStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const n = 200
		e := startEdge(t, virtual.Line{})
		startFleet(t, e.addr(), n, time.Hour)()
		virtualtest.Network(t).SetCut("n1", "n2", true)
		began := time.Now()
		var late []*mqtttest.Client
		for i := range n {
			late = append(late, connectDevice(t, e.addr(), n+i))
		}
		for _, c := range late {
			c.Want("CONNACK 3")
		}
		refused := time.Now()
		e.Stop(1)
		// All wills time out together. Closing the silent link takes a second.
		if refusal, stop := refused.Sub(began), time.Since(refused); refusal > apiTimeout+time.Second || stop > apiTimeout+2*time.Second {
			t.Errorf("the refusals took %v, and the stop %v", refusal, stop)
		}
		if e.Logged("[ERR]")+e.Logged("[WRN]") > 30 || e.Logged(fmt.Sprint(n-5, " more lines like this one were left out: Unable to open")) != 1 {
			t.Error("the log does not sum up")
		}
	})
}

// A fleet connects again without closing its connections, to the same server and then to another
// one. No new connection waits for an old one that waits for a turn, and the wills come first.
func TestFleetReplacesItsConnections(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const n = 100
		c := startCluster(t)
		for _, at := range []int{0, 0, 1} {
			began := time.Now()
			startFleet(t, c.Servers[at].MQTTAddr(), n, time.Hour)()
			if took := time.Since(began); took > time.Second {
				t.Errorf("the fleet took %v", took)
			}
			time.Sleep(time.Minute)
			wantStates(t, c.Servers[2].MQTTAddr(), n, "online")
		}
	})
}

// A CONNECT that has waited for its turn does not end the connection that its device has made
// since, even if the server cannot see that the device has given it up.
func TestQueuedConnectEndsNoLaterConnection(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const n = 100
		e := startEdge(t, slowLine)
		defer startFleet(t, e.addr(), n/2, time.Hour)()
		time.Sleep(time.Millisecond)
		abandoned := connectDevice(t, e.addr(), 2*n)
		time.Sleep(time.Millisecond)
		for i := range n { // the newest goes first, so these keep the two turns apart
			connectDevice(t, e.addr(), n+i)
		}
		time.Sleep(time.Millisecond)
		current := connectDevice(t, e.addr(), 2*n).Want("CONNACK 0")
		abandoned.Want("CONNACK 3")
		current.Ping().Want("PINGRESP")
	})
}

// A device that is busy with a message when its server stops gets time to close its side.
func TestStopWaitsForABusyDevice(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startMQTT(t)
		device := mqtttest.Login(t, s.MQTTAddr(), named(clean, "device")).Subscribe(1, "1a").Want("SUBACK 1 [1]")
		mqtttest.Login(t, s.MQTTAddr(), clean).Pub("a", "x", 1)
		if got := device.Next(); !strings.HasPrefix(got, "PUBLISH") {
			t.Fatalf("got %s, want the message", got)
		}
		began := time.Now()
		s.Shutdown()
		if took := time.Since(began); took < time.Second {
			t.Errorf("the device had %v", took)
		}
	})
}
